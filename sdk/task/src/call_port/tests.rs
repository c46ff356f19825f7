use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use futures_util::{FutureExt, future::join_all};
use libprocess::{
    Subject,
    http::{Response, calls::user_tokens::ParentKey, pipe},
    testing::{Sim, seeds, simulate},
};
use mesos_protocol::messages::task_nodes::{self, VerificationKey};
use parking_lot::Mutex;

use super::*;
use crate::UserToken;

const PARENT: &str = "call1.header.claims.a-signature-that-makes-the-whole-text-longer-than-64-bytes";

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "call_port.message", version = 1)]
enum Message {
    Who(Subject, Reply<Subject>),
}

struct Chat;

impl Actor for Chat {
    type Args = ();
    type Message = Message;

    async fn start((): (), _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Chat)
    }

    async fn handle(&mut self, Message::Who(subject, reply): Message, _: &mut Context<Self>) -> Result<(), Exit> {
        reply.send(subject);
        Ok(())
    }
}

#[derive(Clone, Copy)]
enum Leader {
    Accepts,
    HasRevoked,
    Absent,
    Insecure,
}

impl Leader {
    fn check(self, request: task_nodes::Request, node: &Node) -> Result<task_nodes::Response, Refusal> {
        let (principal, expires, key) = ("shop".to_owned(), Duration::MAX, ParentKey::of(PARENT));
        match (self, request) {
            (Leader::Absent, _) => Err(Refusal::Unavailable("no master leads".into())),
            (Leader::HasRevoked, _) => Err(Refusal::Denied("the token is revoked".into())),
            (Leader::Insecure, task_nodes::Request::CheckUserToken(_)) => {
                Ok(task_nodes::Response::Parent { principal, expires, key: None })
            }
            (Leader::Insecure, _) => Ok(task_nodes::Response::Caller { principal, expires }),
            (_, task_nodes::Request::CheckUserToken(token)) if key.verify(&token.0, node.clock()).is_ok() => {
                Ok(task_nodes::Response::Parent { principal, expires, key: Some(VerificationKey(key.0)) })
            }
            (_, task_nodes::Request::CheckCallToken(token)) if token.0 == PARENT => {
                Ok(task_nodes::Response::Caller { principal, expires })
            }
            _ => Err(Refusal::Denied("the signature is wrong".into())),
        }
    }
}

struct Port {
    node: Node,
    tokens: Arc<Tokens>,
    leader: Arc<Mutex<Leader>>,
    checks: Arc<AtomicUsize>,
}

impl Port {
    async fn start(sim: &Sim, leader: Leader) -> Port {
        let node = sim.node("10.0.0.1:5050").start().await;
        let chat = node.spawn::<Chat>("chat", ()).await.unwrap();
        calls::add::<Message>(&node, "chat", true, move |_, _| Ok((chat.clone(), Box::new(|_| None)))).unwrap();
        let writers = Mutex::new(Vec::new());
        calls::add_stream(&node, "chat", move |_, _| {
            let (writer, reader) = pipe();
            writers.lock().push(writer);
            Box::pin(async { Ok(Response::stream("text/event-stream", reader)) })
        });

        let leader = Arc::new(Mutex::new(leader));
        let checks = Arc::new(AtomicUsize::new(0));
        let shared = (sim.test_node().clone(), leader.clone(), checks.clone());
        let tokens = Tokens::new(node.clock(), move |request, _| {
            let (master, leader, checks) = shared.clone();
            Box::pin(async move {
                checks.fetch_add(1, Ordering::Relaxed);
                let response = leader.lock().check(request, &master);
                master.sleep(millis(10)).await;
                response
            })
        });
        let authenticator = CallTokens::of(&node, tokens);
        let tokens = authenticator.0.clone();
        node.set_authenticator("libprocess-readwrite", authenticator);
        Port { node, tokens, leader, checks }
    }

    fn token(&self, user: &str, parent: &str, lifetime: Duration) -> String {
        UserToken::new(user).keys("chat", [user]).issued_at(self.node.clock().since_epoch()).sign(parent, lifetime).unwrap()
    }

    async fn send(&self, method: &str, path: &str, token: &str) -> Response {
        let mut request = Request { method: method.into(), ..Request::get(path) };
        request.headers.insert("authorization".into(), format!("Bearer {token}"));
        request.headers.insert(":over-http".into(), String::new());
        self.node.handle_request(request).await
    }

    async fn call(&self, key: &str, token: &str) -> u16 {
        self.send("POST", &format!("/call/chat/{key}/Who"), token).await.status
    }

    async fn call_as(&self, user: &str) -> u16 {
        self.call(user, &self.token(user, PARENT, mins(1))).await
    }

    async fn follow(&self, key: &str, token: &str) -> Response {
        let response = self.send("GET", &format!("/call/chat/{key}/stream"), token).await;
        assert_eq!(response.status, 200);
        response
    }

    fn checks(&self) -> usize {
        self.checks.load(Ordering::Relaxed)
    }
}

fn has_ended(response: &Response) -> bool {
    response.stream.as_ref().unwrap().read().now_or_never().is_some()
}

#[test]
fn leader_is_asked_once_for_all_users_of_a_parent() {
    simulate(seeds(3), async |sim| {
        let port = Port::start(&sim, Leader::Accepts).await;
        let users = Vec::from_iter((0..50).map(|number| format!("user{number}")));
        for round in 1..=3 {
            assert_eq!(join_all(users.iter().map(|user| port.call_as(user))).await, [200; 50]);
            assert_eq!(port.checks(), round);
            // The first user's token has expired by then.
            sim.clock().advance(mins(2)).await;
        }
        *port.leader.lock() = Leader::Absent;
        assert_eq!(port.call_as("newcomer").await, 200);
    });
}

#[test]
fn wrong_signature_is_refused_and_harms_no_sibling() {
    simulate(seeds(1), async |sim| {
        let port = Port::start(&sim, Leader::Accepts).await;
        let wrong = port.token("ann", &format!("{PARENT}x"), mins(1));
        for _ in ["unknown parent", "known parent"] {
            let refusal = port.send("POST", "/call/chat/ann/Who", &wrong).await;
            assert_eq!(refusal.status, 401);
            assert!(refusal.headers["www-authenticate"].contains("signature"), "{:?}", refusal.headers);
            assert_eq!(port.call_as("ann").await, 200);
        }
        assert_eq!(port.checks(), 2);

        let unsigned = PARENT.rsplit_once('.').unwrap().0;
        assert_eq!(port.call("ann", unsigned).await, 403, "every user can read that");
        assert_eq!(port.call("ann", &ParentKey::of(PARENT).proof(unsigned)).await, 401);
    });
}

#[test]
fn revocation_ends_calls_and_streams_within_five_seconds() {
    simulate(seeds(3), async |sim| {
        let port = Port::start(&sim, Leader::Accepts).await;
        let token = port.token("ann", PARENT, mins(60));
        let mut streams = join_all((0..50).map(|_| port.follow("ann", &token))).await;
        streams.push(port.follow("bob", PARENT).await);
        sim.clock().advance(secs(30) + sim.random().duration(secs(5))).await;
        assert!(port.checks() <= 2 * 13, "{} checks", port.checks());

        *port.leader.lock() = Leader::Absent;
        sim.clock().advance(secs(30)).await;
        assert!(!streams.iter().any(has_ended));

        *port.leader.lock() = Leader::HasRevoked;
        sim.clock().advance(secs(5)).await;
        assert!(streams.iter().all(has_ended));
        assert_eq!(port.call("bob", PARENT).await, 403);
        let before = port.checks();
        assert_eq!(join_all((0..50).map(|_| port.call("ann", &token))).await, [401; 50]);
        assert!(port.checks() <= before + 1);

        *port.leader.lock() = Leader::Absent;
        sim.clock().advance(secs(30)).await;
        assert_eq!((port.call("ann", &token).await, port.call("bob", PARENT).await), (401, 500));
    });
}

#[test]
fn limits_apply_in_an_insecure_cluster() {
    simulate(seeds(1), async |sim| {
        let port = Port::start(&sim, Leader::Insecure).await;
        let token = port.token("ann", "call1.no.parent.needed", secs(10));
        assert_eq!(port.send("POST", "/call/chat/ann/Who", &token).await.body, br#""ann""#);
        assert_eq!((port.call("bob", &token).await, port.call("bob", "").await), (403, 200));
        let streams = [port.follow("ann", &token).await, port.follow("ann", "").await];
        sim.clock().advance(secs(11)).await;
        assert_eq!(streams.each_ref().map(has_ended), [true, false]);
        assert_eq!(port.call("ann", &token).await, 401);
    });
}

#[test]
fn full_cache_drops_a_token_whose_stream_still_ends() {
    simulate(seeds(1), async |sim| {
        let port = Port::start(&sim, Leader::Insecure).await;
        let stream = port.follow("ann", "a").await;
        for number in 0..tokens::MAX_KNOWN {
            port.tokens.principal_of(&format!("b{number}")).await.unwrap();
        }
        assert_eq!(port.tokens.count(), tokens::MAX_KNOWN);
        assert!(port.tokens.admitted("a").is_none() && !has_ended(&stream));
        *port.leader.lock() = Leader::HasRevoked;
        sim.clock().advance(secs(5)).await;
        assert!(has_ended(&stream));
    });
}

#[test]
fn builder_makes_the_claims_of_the_fixture() {
    let (parent, fixture) = include_str!("../../../../tests/fixtures/user-token-1.txt").trim().split_once('\n').unwrap();
    let now = secs(1_800_000_000);
    let builder = UserToken::new("ann").keys("chat", ["ann"]).prefixes("document", ["ann/"]).messages(["Say", "stream"]);
    let token = builder.clone().issued_at(now).sign(&format!("{parent}\n"), mins(15)).unwrap();
    assert_eq!(user_tokens::Claims::read(&token, now).unwrap(), user_tokens::Claims::read(fixture, now).unwrap());

    let bare = UserToken::new("ann").issued_at(now).sign(parent, mins(15)).unwrap();
    assert_eq!(user_tokens::Claims::read(&bare, now).unwrap().keys, Some(user_tokens::ByType::new()));

    for (signed, cause) in [
        (builder.sign(parent, mins(60) + secs(1)), "more than an hour"),
        (builder.sign(fixture, mins(1)), "not a call token"),
        (builder.sign("", mins(1)), "not a call token"),
        (builder.clone().prefixes("chat", ["ann"]).sign(parent, mins(1)), "separator"),
        (builder.clone().keys("chat", ["k".repeat(4096)]).sign(parent, mins(1)), "use a prefix"),
        (UserToken::new("").sign(parent, mins(1)), "subject"),
    ] {
        assert!(signed.as_ref().is_err_and(|error| error.to_string().contains(cause)), "{cause}: {signed:?}");
    }
}
