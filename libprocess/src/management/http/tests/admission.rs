//! Authentication and authorisation: scenarios 46, 47, 51 and 55.

use super::*;
use crate::testing::Probe;

#[tokio::test]
async fn a_realm_is_open_without_an_authenticator_and_asks_for_credentials_with_one() {
    let node = Node::builder().threads(1).realms("looks", "steers").start().await.unwrap();
    site(&node, "site").await;
    let address = listen(&node, AnonymousAccess::All);
    let open = over_tcp(address, "GET /site/a HTTP/1.1").await;
    assert!(open.starts_with("HTTP/1.1 200") && open.ends_with("/a||nobody"), "{open}");
    node.set_authenticator("looks", Basic::new("looks", [("ada".to_owned(), "s3cret:x".to_owned())]));
    let none = over_tcp(address, "GET /site/a HTTP/1.1").await;
    assert!(none.starts_with("HTTP/1.1 401") && none.contains("www-authenticate: Basic realm=\"looks\""), "{none}");
    for wrong in ["YWRhOndyb25n", "bm9ib2R5OnMzY3JldDp4", "%%%", "YWRh"] {
        let answer = over_tcp(address, format!("GET /site/a HTTP/1.1\r\nAuthorization: Basic {wrong}")).await;
        assert!(answer.starts_with("HTTP/1.1 401"), "{wrong}: {answer}");
    }
    let right = over_tcp(address, "GET /site/a HTTP/1.1\r\nAuthorization: Basic YWRhOnMzY3JldDp4").await;
    assert!(right.starts_with("HTTP/1.1 200") && right.ends_with("/a||ada"), "{right}");
    // The other realm has no authenticator, and endpoints without a realm need no credentials.
    assert!(over_tcp(address, "POST /site/set HTTP/1.1\r\nContent-Length: 0").await.starts_with("HTTP/1.1 200"));
    assert!(over_tcp(address, "GET /health HTTP/1.1").await.starts_with("HTTP/1.1 200"));
    node.unset_authenticator("looks");
    assert!(over_tcp(address, "GET /site/a HTTP/1.1").await.starts_with("HTTP/1.1 200"));
}

/// Accepts `Bearer <name>`. Delays `slow`, so that other requests can be authenticated first.
struct Slow;

impl Authenticator for Slow {
    fn scheme(&self) -> String {
        "Bearer".to_owned()
    }

    fn authenticate(&self, request: &Request) -> BoxedFuture<Authentication> {
        let name = request.headers.get("authorization").and_then(|value| value.strip_prefix("Bearer "));
        let Some(name) = name.map(str::to_owned) else {
            return Box::pin(std::future::ready(Authentication::Unauthorized("Bearer".into())));
        };
        Box::pin(async move {
            let turns = if name == "slow" { 1000 } else { 0 };
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
            match name.as_str() {
                "banned" => Authentication::Forbidden("you know why".into()),
                "broken" => Authentication::Failed("the directory is down".into()),
                _ => Authentication::Principal(Principal { value: Some(name), ..Principal::default() }),
            }
        })
    }
}

#[tokio::test]
async fn an_authenticator_of_ones_own_may_forbid_fail_and_open_what_is_closed_to_the_unproved() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let (_, calls) = site(&node, "site").await;
    let ask = |name: &'static str| {
        let mut request = Request::get("/site/a");
        request.headers.insert("authorization".into(), format!("Bearer {name}"));
        let core = node.core.clone();
        async move {
            let response = core.serve(request, AnonymousAccess::Nothing).await;
            (response.status, String::from_utf8(response.body).unwrap())
        }
    };
    assert_eq!(ask("eve").await.0, 403, "off loopback nobody looks without a proof");
    node.set_authenticator("libprocess-readonly", Slow);
    assert_eq!(ask("eve").await, (200, "/a||eve".into()));
    assert_eq!(ask("banned").await, (403, "you know why\n".into()));
    assert_eq!(ask("broken").await, (500, "the directory is down\n".into()));
    assert_eq!(calls.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn handlers_run_in_request_order_whoever_authenticates_first() {
    let node = Node::builder().threads(1).start().await.unwrap();
    site(&node, "site").await;
    node.set_authenticator("libprocess-readonly", Slow);
    let address = listen(&node, AnonymousAccess::All);
    let client = tokio::task::spawn_blocking(move || {
        let mut stream = TcpStream::connect(address).unwrap();
        let get = |path: &str, name: &str, end: &str| {
            format!("GET /site{path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {name}{end}\r\n\r\n")
        };
        let two = get("/1", "slow", "") + &get("/2", "quick", "\r\nConnection: close");
        stream.write_all(two.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    });
    let answer = client.await.unwrap();
    let (one, two) = answer.split_once("|/1|slow").unwrap();
    assert!(one.contains("calls-before: 0\r\n") && two.contains("calls-before: 1\r\n"), "{answer}");
    assert!(two.ends_with("|/2|quick"), "{answer}");
}

#[tokio::test]
async fn a_callback_decides_over_each_request_whoever_asks() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let (_, calls) = site(&node, "site").await;
    node.authorize("/site/a", |request| {
        let may = request.role == Some(Role::Operator);
        Box::pin(async move { may })
    });
    node.authorize("/inspect/mailbox", |_| Box::pin(async { false }));
    assert_eq!(body(&node, "/site/a/x").await.0, 403);
    assert_eq!(body(&node, "/site/a/b").await.0, 200, "that is another endpoint");
    assert_eq!(body(&node, "/inspect/mailbox/site").await.0, 403, "contents are shown to nobody whom the callback refuses");
    assert_eq!(calls.load(Ordering::Relaxed), 1);
    let operator = Request { role: Some(Role::Operator), ..Request::get("/site/a") };
    assert_eq!(node.core.clone().serve(operator, AnonymousAccess::Nothing).await.status, 200);
    node.unset_authorizations();
    assert_eq!(body(&node, "/site/a").await.0, 200);
}

#[tokio::test]
async fn endpoints_that_show_messages_obey_their_own_callback_and_that_of_mailboxes() {
    let node = Node::builder().threads(1).start().await.unwrap();
    site(&node, "site").await;
    // Each endpoint, and the endpoints whose authorisation callbacks guard it.
    let shows: [(&str, &[&str]); 6] = [
        ("/inspect/mailbox/site", &["/inspect/mailbox"]),
        ("/inspect/trace/site", &["/inspect/trace", "/inspect/mailbox"]),
        ("/inspect/deadletters", &["/inspect/deadletters", "/inspect/mailbox"]),
        ("/inspect/deadletters/follow", &["/inspect/deadletters/follow", "/inspect/deadletters", "/inspect/mailbox"]),
        ("/__processes__", &["/__processes__", "/inspect/mailbox"]),
        ("/inspect/state/site", &["/inspect/state"]),
    ];
    for (_, guards) in shows {
        node.authorize(&format!("{}/", guards[0]), |_| Box::pin(async { false }));
        for (path, asked) in shows {
            let expected = if asked.contains(&guards[0]) { 403 } else { 200 };
            let status = node.handle_request(Request::get(path)).await.status;
            assert_eq!(status, expected, "{path}, where {} is closed", guards[0]);
        }
        node.unset_authorizations();
    }
}

/// The first bytes of the response to a possibly incomplete request.
async fn first_words(address: std::net::SocketAddr, request: String) -> String {
    let asked = tokio::task::spawn_blocking(move || {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(secs(30))).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        let mut piece = [0; 512];
        let count = stream.read(&mut piece).unwrap();
        String::from_utf8_lossy(&piece[..count]).into_owned()
    });
    asked.await.unwrap()
}

#[tokio::test]
async fn no_body_is_waited_for_of_who_is_not_admitted_or_where_nobody_wants_it() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let (_, calls) = site(&node, "site").await;
    let address = listen(&node, AnonymousAccess::Nothing);
    node.install_firewall(vec![Arc::new(DisabledEndpoints::new(["/site/a"]))]);
    for (path, status) in [("/site/set", 403), ("/site/a", 403), ("/nothing", 404), ("/health", 200)] {
        let head = format!("POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4000000");
        let answer = first_words(address, format!("{head}\r\n\r\nits first words")).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{path}: {answer}");
    }
    assert_eq!(calls.load(Ordering::Relaxed), 0);
}

/// A remote message type.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.hello", version = 1)]
struct Hello(String);

#[tokio::test]
async fn messages_as_libprocess_of_mesos_posts_them_are_refused_since_anybody_could_sign_them() {
    let node = Node::builder().bind("127.0.0.1:0").threads(1).start().await.unwrap();
    let mut probe = Probe::<Hello>::with_port(&node, "probe").await;
    let (_, calls) = site(&node, "site").await;
    // The node's own port, and one that treats callers as remote.
    let (own, open) = (node.address(), listen(&node, AnonymousAccess::Nothing));
    let from = "Libprocess-From: slave(1)@127.0.0.1:5051";
    for (address, to, status) in [(own, "probe", 404), (open, "probe", 404), (open, "site", 403)] {
        for from in [from.to_owned(), format!("User-Agent: libprocess/slave(1)@127.0.0.1:5051\r\n{from}")] {
            let head = format!("POST /{to}/test.hello HTTP/1.1\r\n{from}\r\nConnection: Keep-Alive\r\nHost: {address}");
            let post = format!("{head}\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n");
            let answer = first_words(address, post).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{to}: {answer}");
        }
    }
    assert_eq!(calls.load(Ordering::Relaxed), 0);
    probe.pid().tell(Hello("the first".into())).unwrap();
    assert_eq!(probe.next(HANG_TIMEOUT).await.0, "the first");
    node.shut_down(secs(1)).await;
}

#[tokio::test]
async fn a_page_that_had_its_own_name_pointed_here_learns_and_changes_nothing() {
    let node = Node::builder().threads(1).start().await.unwrap();
    site(&node, "site").await;
    let address = listen(&node, AnonymousAccess::All);
    let port = address.port();
    for method in ["GET", "HEAD", "POST"] {
        for (host, status) in [("evil.example", 403), ("LocalHost", 200), ("127.0.0.1", 200)] {
            let request = format!("{method} /site/a HTTP/1.1\r\nHost: {host}:{port}\r\nConnection: close\r\n\r\n");
            let answer = first_words(address, request).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{method} {host}: {answer}");
        }
    }
    let health = first_words(address, "GET /health HTTP/1.1\r\nHost: proxy\r\nConnection: close\r\n\r\n".to_owned()).await;
    assert!(health.contains(" 200 "), "what everybody may know is told by any name: {health}");
    let without = first_words(address, "GET /site/a HTTP/1.0\r\n\r\n".to_owned()).await;
    assert!(without.contains(" 200 "), "no browser asks without a name: {without}");
}

#[tokio::test]
async fn a_page_of_another_site_changes_nothing_by_an_image() {
    let node = Node::builder().threads(1).start().await.unwrap();
    site(&node, "site").await;
    let ask = async |path: &str, site: Option<&str>| {
        let mut request = Request::get(path);
        request.headers.extend(site.map(|site| ("sec-fetch-site".to_owned(), site.to_owned())));
        node.handle_request(request).await.status
    };
    // An admitted request gets 400 for the invalid level.
    let toggle = "/logging/toggle?level=loud&duration=1secs";
    for (site, status) in
        [(Some("cross-site"), 403), (Some("same-site"), 403), (Some("same-origin"), 400), (Some("none"), 400), (None, 400)]
    {
        assert_eq!(ask(toggle, site).await, status, "{site:?}");
    }
    assert_eq!(ask("/site/a", Some("cross-site")).await, 200, "its page may not see what it only looks at");
}

#[tokio::test]
async fn whoever_looks_inside_sees_no_credentials_of_others() {
    let node = Node::builder().threads(1).start().await.unwrap();
    site(&node, "site").await;
    let mut trace = node.trace(crate::TraceFilter::default()).unwrap();
    let headers = BTreeMap::from([("authorization".to_owned(), "Bearer secret".to_owned())]);
    assert_eq!(node.handle_request(Request { headers, ..Request::get("/site/a") }).await.status, 200);
    let text = trace.next().await.unwrap().text;
    assert!(text.contains("/site/a") && text.contains("authorization") && !text.contains("secret"), "{text}");
}
