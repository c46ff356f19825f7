//! User tokens, subjects and origins.

use futures_util::FutureExt;
use parking_lot::Mutex;

use super::*;
use crate::management::http::{
    calls::user_tokens::{ParentKey, TokenError},
    jwt, pipe,
};

/// A call token, and a user token that the Python code of `docs/end-users.md` has derived from it at [`ISSUED`].
const FIXTURE: &str = include_str!("../../../../../../tests/fixtures/user-token-1.txt");
const ISSUED: Duration = secs(1_800_000_000);

fn fixture() -> (&'static str, &'static str) {
    FIXTURE.trim().split_once('\n').unwrap()
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "calls.chat", version = 1)]
enum ChatMessage {
    Say {
        text: String,
        by: Subject,
        reply: Reply<(Subject, String)>,
    },
    Pair(Reply<(Subject, String)>, String, Subject),
    Who(Subject, Reply<Subject>),
    #[serde(rename = "stream")]
    Stream(Reply<()>),
    Nested(Vec<Subject>, Reply<()>),
}

struct Chat;

impl Actor for Chat {
    type Args = ();
    type Message = ChatMessage;

    async fn start((): (), _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Chat)
    }

    async fn handle(&mut self, message: ChatMessage, _: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            ChatMessage::Say { text, by, reply } | ChatMessage::Pair(reply, text, by) => reply.send((by, text)),
            ChatMessage::Who(subject, reply) => reply.send(subject),
            ChatMessage::Stream(reply) | ChatMessage::Nested(_, reply) => reply.send(()),
        }
        Ok(())
    }
}

/// Serves the keyed types `chat` and `document`, and the named actor `lobby`. Returns the idempotency keys of the calls.
async fn serve_chat(node: &Node) -> Arc<Mutex<Vec<String>>> {
    let chat = node.spawn::<Chat>("lobby", ()).await.unwrap();
    node.accept_json::<ChatMessage>("lobby").unwrap();
    let idempotency_keys = Arc::new(Mutex::new(Vec::new()));
    for name in ["chat", "document"] {
        let (chat, seen) = (chat.clone(), idempotency_keys.clone());
        let find = move |_: &Node, call: &Call| {
            seen.lock().extend(call.idempotency_key.clone());
            Ok((chat.clone(), Box::new(|_| None) as Diagnosis))
        };
        add::<ChatMessage>(node, name, true, find).unwrap();
        let writers = Mutex::new(Vec::new());
        add_stream(node, name, move |key, request| {
            let response = if request.query.contains_key("limit") {
                Response::json(&json!({ "key": key, "query": request.query }))
            } else {
                let (writer, reader) = pipe();
                writers.lock().push(writer);
                Response::stream("text/event-stream", reader)
            };
            Box::pin(async { Ok(response) })
        });
    }
    idempotency_keys
}

/// A token for ann that lasts a minute and opens every key, with these claims added or replaced.
fn token(now: Duration, changes: Value) -> String {
    let mut claims = json!({ "prefixes": { "chat": [""], "document": [""], "lobby": [""] } });
    claims.as_object_mut().unwrap().extend(changes.as_object().cloned().unwrap());
    bare_token(now, claims)
}

/// Like [`token`], but it opens only the keys in `changes`.
fn bare_token(now: Duration, changes: Value) -> String {
    let parent = fixture().0;
    let mut claims = json!({ "parent": parent.rsplit_once('.').unwrap().0, "sub": "ann", "exp": now.as_secs() + 60 });
    let claims = claims.as_object_mut().unwrap();
    claims.extend(changes.as_object().cloned().unwrap());
    format!("user1.{}", jwt::sign_with_secret(parent.as_bytes(), claims))
}

/// `line` is a method and a path below `/call/`.
fn request_with(token: &str, line: &str, body: &str) -> Request {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = Request { method: method.into(), body: body.into(), ..Request::get(&format!("/call/{path}")) };
    if !token.is_empty() {
        request.headers.insert("authorization".into(), format!("Bearer {token}"));
    }
    request
}

async fn send(node: &Node, token: &str, line: &str, body: &str) -> (u16, Value) {
    let response = node.handle_request(request_with(token, line, body)).await;
    (response.status, serde_json::from_slice(&response.body).unwrap())
}

#[test]
fn format_1_is_unchanged_and_bound_to_its_parent() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        sim.set_date(&node, ISSUED);
        let (parent, token) = fixture();
        let claims = Claims::read(token, ISSUED).unwrap();
        assert_eq!((claims.subject.as_str(), claims.expires), ("ann", 1_800_000_900.0));
        assert_eq!(ParentKey::of(parent).verify(token, node.clock()), Ok(()));
        assert!(ParentKey::of(&claims.parent).verify(token, node.clock()).is_err());
        assert_eq!(claims.scope("1"), "user1.532de838d581f7786503cd66311ac209a7a2a357e282b2e822ed55508f3f5c22");
    });
}

#[test]
fn doubtful_claims_are_refused() {
    let read = |changes| Claims::read(&token(ISSUED, changes), ISSUED);
    let now = ISSUED.as_secs();
    assert!(read(json!({ "iat": now, "iss": "shop", "jti": "1", "nbf": now, "exp": now as f64 + 3600.5 })).is_ok());
    for (changes, cause) in [
        (json!({ "key": "ann" }), "unknown field `key`"),
        (json!({ "aud": "shop" }), "unknown field `aud`"),
        (json!({ "keys": null }), "keys: invalid type"),
        (json!({ "keys": ["ann"] }), "keys: invalid type"),
        (json!({ "messages": "Say" }), "messages: invalid type"),
        (json!({ "prefixes": { "chat": ["ann"] } }), "separator"),
        (json!({ "sub": "" }), "subject has 0 bytes"),
        (json!({ "sub": "a".repeat(129) }), "subject has 129 bytes"),
        (json!({ "exp": now }), "expired"),
        (json!({ "exp": now + 3661 }), "more than an hour"),
        (json!({ "parent": fixture().0 }), "revoke that token"),
        (json!({ "parent": fixture().1.rsplit_once('.').unwrap().0 }), "not a call token"),
    ] {
        let error = read(changes).unwrap_err().to_string();
        assert!(error.contains(cause) && !error.contains("eyJ"), "{cause}: {error}");
    }
    assert_eq!(Claims::read(fixture().0, ISSUED), Err(TokenError::Malformed));
}

#[test]
fn mutated_tokens_are_read_or_refused() {
    use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

    let (parent, token) = fixture();
    let clock = crate::Clock::new(Arc::new(crate::runtime::engine::ClockSource::simulated()));
    let valid = self::token(clock.since_epoch(), json!({}));
    crate::mutations::mutate_text(&[&valid], |text| {
        let is_valid =
            Claims::read(text, clock.since_epoch()).is_ok() && ParentKey::of(parent).verify(text, clock.clone()).is_ok();
        assert_eq!(is_valid, text == valid);
        is_valid
    });
    crate::mutations::mutate_text(&[jwt::unverified_claims(&token["user1.".len()..]).unwrap()], |text| {
        let token = format!("user1.a.{}.c", URL_SAFE_NO_PAD.encode(text));
        let Ok(claims) = Claims::read(&token, ISSUED) else { return false };
        // The port finds a stream's parent in this way.
        assert_eq!(user_tokens::parent_of(&token), Ok(claims.parent));
        assert!(!claims.subject.is_empty() && claims.expires <= ISSUED.as_secs_f64() + 3660.0);
        true
    });
}

#[test]
fn one_user_cannot_take_all_places_for_followers() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        serve_chat(&node).await;
        let follow = async |subject: &str| {
            let token = token(node.clock().since_epoch(), json!({ "sub": subject }));
            let mut request = request_with(&token, "GET chat/ann/stream", "");
            request.headers.insert(crate::management::http::OVER_HTTP.into(), String::new());
            node.handle_request(request).await
        };
        let mut open = Vec::new();
        for _ in 0..64 {
            open.push(follow("ann").await);
        }
        assert!(open.iter().all(|response| response.status == 200));
        assert_eq!((follow("ann").await.status, follow("bob").await.status), (429, 200));
        open.pop();
        node.sleep(secs(1)).await;
        assert_eq!(follow("ann").await.status, 200);
    });
}

#[test]
fn token_is_limited_to_its_keys_and_messages() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        serve_chat(&node).await;
        let own = json!({ "keys": { "chat": ["ann"] }, "prefixes": { "document": ["ann/"] } });
        let sending = |messages: Value| json!({ "keys": { "chat": ["ann"] }, "messages": messages });
        for (limits, line, status) in [
            (&json!({}), "POST lobby/Who", 403),
            (&json!({}), "POST chat/ann/Who", 403),
            (&json!({}), "GET chat/ann/stream?limit=1", 403),
            (&json!({ "messages": ["Who"] }), "POST chat/ann/Who", 403),
            (&json!({ "prefixes": { "chat": [""] } }), "POST chat/bob/stream", 200),
            (&own, "POST chat/ann/Who", 200),
            (&own, "POST chat/Who?key=ann", 200),
            (&own, "POST document/ann/notes/Who", 200),
            (&own, "GET chat/ann/stream?limit=1", 200),
            (&own, "POST chat/anna/Who", 403),
            (&own, "POST chat/ann/notes/Who", 403),
            (&own, "POST document/ann/Who", 403),
            (&own, "POST document/anna/notes/Who", 403),
            (&own, "POST lobby/Who", 403),
            (&own, "GET chat/stream?key=bob&limit=1", 403),
            (&own, "GET chat/stream?key=bob&key=ann&limit=1", 400),
            (&own, "GET chat/ann/stream?key=bob&limit=1", 400),
            (&json!({ "keys": { "lobby": [""] } }), "POST lobby/Who", 200),
            (&json!({ "keys": {} }), "POST chat/ann/Who", 403),
            (&sending(json!([])), "POST chat/ann/Who", 403),
            (&sending(json!(["Who"])), "POST chat/ann/Who", 200),
            (&sending(json!(["Who"])), "GET chat/ann/stream?limit=1", 403),
            (&sending(json!(["stream"])), "GET chat/ann/stream?limit=1", 200),
            (&sending(json!(["stream"])), "POST chat/ann/stream", 403),
            (&json!({ "nbf": 9e9 }), "POST chat/ann/Who", 401),
            (&json!({ "exp": 1 }), "GET chat/ann/stream?limit=1", 401),
        ] {
            let (actual, body) = send(&node, &bare_token(node.clock().since_epoch(), limits.clone()), line, "").await;
            assert_eq!(actual, status, "{line} with {limits}: {body}");
        }
    });
}

#[test]
fn subject_comes_only_from_the_token() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        serve_chat(&node).await;
        let ann = token(node.clock().since_epoch(), json!({}));
        assert_eq!(send(&node, &ann, "POST chat/a/Say", r#"{"text": "hi"}"#).await, (200, json!(["ann", "hi"])));
        assert_eq!(send(&node, &ann, "POST chat/a/Pair", r#""hi""#).await, (200, json!(["ann", "hi"])));
        assert_eq!(send(&node, &ann, "POST lobby/Who", "").await, (200, json!("ann")));
        assert_eq!(send(&node, "", "POST lobby/Who", "{}").await, (200, json!(null)));
        for (line, body, cause) in [
            ("POST chat/a/Say", r#"{"text": "hi", "by": "bob"}"#, "is its Subject"),
            ("POST chat/a/Who", r#""bob""#, "no fields"),
            ("POST chat/a/Nested", r#"["bob"]"#, "inside another value"),
        ] {
            let (_, failure) = send(&node, &ann, line, body).await;
            assert!(failure["message"].as_str().unwrap().contains(cause), "{failure}");
        }

        let Interface { methods, .. } = Interface::of::<ChatMessage>("chat").unwrap();
        assert_eq!(methods["Say"].request.as_ref().unwrap()["properties"], json!({ "text": { "type": "string" } }));
        assert_eq!(methods["Pair"].request, Some(json!({ "type": "string" })));
        assert_eq!(methods["Who"].request, None);

        let bytes = crate::codec::encode(&Subject::new("ann")).unwrap();
        assert_eq!(bytes, crate::codec::encode(&Some("ann")).unwrap());
        assert_eq!(crate::codec::decode::<Subject>(&bytes).unwrap().name(), Some("ann"));
    });
}

#[test]
fn users_share_no_idempotency_key() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let seen = serve_chat(&node).await;
        let long = "x".repeat(128);
        for (user, key) in [("ann", "a1"), ("ann", "a1"), ("bob", "a1"), ("anna", "1"), (&long, &long)] {
            let mut request =
                request_with(&token(node.clock().since_epoch(), json!({ "sub": user })), "POST chat/a/Who", "");
            request.headers.insert(IDEMPOTENCY_KEY.into(), key.into());
            assert_eq!(node.handle_request(request).await.status, 200);
        }
        let seen = seen.lock();
        assert_eq!(seen[0], seen[1]);
        assert_eq!(std::collections::BTreeSet::from_iter(seen.iter()).len(), 4);
        assert!(seen.iter().all(|key| key.len() <= 128));
    });
}

#[test]
fn only_a_user_token_may_be_in_a_url_and_nothing_shows_it() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        serve_chat(&node).await;
        let ann = bare_token(node.clock().since_epoch(), json!({ "keys": { "chat": ["ann"] } }));
        let line = format!("GET chat/stream?key=ann&token={ann}&limit=1");
        assert_eq!(send(&node, "", &line, "").await, (200, json!({ "key": "ann", "query": { "limit": "1" } })));
        assert!(!format!("{:?}", request_with("", &line, "")).contains("eyJ"));
        for (header, line, status) in [
            ("", format!("POST chat/bob/Who?token={ann}"), 403),
            ("", format!("POST chat/ann/Who?token={}", fixture().0), 400),
            ("", format!("POST chat/ann/Who?token={ann}&token={ann}"), 400),
            (fixture().0, format!("POST chat/ann/Who?token={ann}"), 400),
            ("", format!("GET chat/ann/stream?token={ann}"), 400),
        ] {
            let (actual, failure) = send(&node, header, &line, "").await;
            assert!(actual == status && !failure.to_string().contains("eyJ"), "{line}: {actual} {failure}");
        }
    });
}

#[test]
fn stream_holds_no_permit_and_ends_with_its_token() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        serve_chat(&node).await;
        // The second round starts the job again.
        for _ in 0..2 {
            let mut request = request_with(&token(node.clock().since_epoch(), json!({})), "GET chat/ann/stream", "");
            request.headers.insert(crate::management::http::OVER_HTTP.into(), String::new());
            let stream = node.handle_request(request).await.stream.unwrap();
            sim.clock().advance(secs(58)).await;
            assert_eq!(node.core.http().calls.in_progress.available_permits(), MAX_IN_PROGRESS);
            assert!(stream.read().now_or_never().is_none());
            sim.clock().advance(secs(3)).await;
            assert!(stream.read().now_or_never().unwrap().is_err());
        }
    });
}

#[tokio::test]
async fn only_allowed_origins_may_call_and_read_responses() {
    const ALLOWED: &str = "access-control-allow-origin: https://app.test\r\n";
    let node = Node::builder().threads(1).start().await.unwrap();
    serve_chat(&node).await;
    node.allow_origins(["https://app.test"]).unwrap();
    assert!(node.allow_origins(["https://app.test/"]).unwrap_err().to_string().contains("final slash"));
    let address = crate::management::http::tests::listen(&node, AnonymousAccess::All);
    let from = async |origin: &str, line: &str| {
        let head = format!("{line} HTTP/1.1\r\nOrigin: {origin}\r\nContent-Length: 0");
        let marked =
            crate::management::http::tests::over_tcp(address, format!("{head}\r\nSec-Fetch-Site: cross-site")).await;
        // Browsers send that header only to secure origins.
        let unmarked = crate::management::http::tests::over_tcp(address, head).await;
        assert_eq!(marked[..12], unmarked[..12], "{line}");
        marked
    };

    for (line, status) in
        [("POST /call/lobby/Who", 200), ("GET /call/chat/a/stream?limit=1", 200), ("POST /call/lobby/Nothing", 404)]
    {
        let response = from("https://app.test", line).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
        assert!(response.contains(ALLOWED) && response.contains("vary: origin"), "{response}");
        assert!(!response.contains("allow-credentials"));

        let refusal = from("https://app.test.other.test", line).await;
        assert!(refusal.starts_with("HTTP/1.1 403") && refusal.contains("Node::allow_origins"), "{refusal}");
        assert!(!refusal.contains("access-control") && refusal.contains("vary: origin"), "{refusal}");
    }
    let elsewhere = from("https://app.test", "POST /logging/toggle").await;
    assert!(elsewhere.starts_with("HTTP/1.1 403") && !elsewhere.contains("access-control"), "{elsewhere}");

    node.set_authenticator("libprocess-readwrite", crate::http::Jwt::new("chat", &[7; 32], node.clock()).unwrap());
    let preflight = from("https://app.test", "OPTIONS /call/lobby/Who").await;
    assert!(preflight.starts_with("HTTP/1.1 204") && preflight.contains(ALLOWED), "{preflight}");
    assert!(
        ["authorization", "content-type", "idempotency-key", "last-event-id"].iter().all(|name| preflight.contains(name))
    );
    assert!(from("https://other.test", "OPTIONS /call/lobby/Who").await.starts_with("HTTP/1.1 403"));
    let refusal = from("https://app.test", &format!("POST /call/lobby/Who?token={}", fixture().1)).await;
    assert!(refusal.starts_with("HTTP/1.1 401") && refusal.contains(ALLOWED), "{refusal}");
    assert!(refusal.contains(r#"{"message":"the token's "#), "{refusal}");
    node.shut_down(secs(1)).await;
}
