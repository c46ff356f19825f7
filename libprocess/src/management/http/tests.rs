use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

mod admission;
mod answers;
mod firewall;
mod json;
mod metrics;
mod operators;
mod paths;
mod streams;

use super::{
    routes::{AnonymousAccess, admits},
    *,
};
use crate::{prelude::*, testing::HANG_TIMEOUT};

/// Serves `/echo` and `/echo/deep`; answers with its own path and the rest.
struct Echo;

#[derive(Debug)]
enum Message {
    Asked(&'static str, Request, Reply<Response>),
}

impl Actor for Echo {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.route("/echo", Access::Read, "echo", |request, reply| Message::Asked("/echo", request, reply));
        // A trailing slash is ignored.
        ctx.route("/echo/deep/", Access::Read, "deep", |request, reply| Message::Asked("/echo/deep", request, reply));
        Ok(Echo)
    }

    async fn handle(&mut self, message: Message, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Message::Asked(route, request, reply) = message;
        match request.rest.as_str() {
            "/panic" => panic!("asked to"),
            "/drop" => {}
            rest => reply.send(Response::text(format!("{route}|{rest}|{:?}", request.query.get("q")))),
        }
        Ok(())
    }
}

/// Serves `/<its name>/…`. Holds the response to `/<its name>/held` until it gets `Give`.
struct Site {
    held: Vec<(Request, Reply<Response>)>,
    calls: Arc<AtomicU32>,
}

#[derive(Debug)]
enum ToSite {
    Asked(&'static str, Request, Reply<Response>),
    Give,
}

impl Actor for Site {
    type Args = Arc<AtomicU32>;
    type Message = ToSite;

    async fn start(calls: Arc<AtomicU32>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let name = ctx.name().to_string();
        for (route, access) in [("", Access::Read), ("/a", Access::Read), ("/a/b", Access::Read), ("/set", Access::Write)] {
            ctx.route(&format!("/{name}{route}"), access, "a page of the site", move |request, reply| {
                ToSite::Asked(route, request, reply)
            });
        }
        Ok(Site { held: Vec::new(), calls })
    }

    async fn handle(&mut self, message: ToSite, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            ToSite::Asked(_, request, reply) if request.rest == "/held" => self.held.push((request, reply)),
            ToSite::Asked(_, request, _) if request.rest == "/fail" => return Err(Exit::failed("the disk is full")),
            ToSite::Asked(route, request, reply) => {
                let before = self.calls.fetch_add(1, Ordering::Relaxed);
                let who = request.principal.map_or_else(|| "nobody".to_owned(), |principal| principal.to_string());
                let mut response = Response::text(format!("{route}|{}|{who}", request.rest));
                response.headers.insert("calls-before".into(), before.to_string());
                reply.send(response);
            }
            ToSite::Give => {
                for (request, reply) in self.held.drain(..) {
                    reply.send(Response::text(format!("held {}", request.path)));
                }
            }
        }
        Ok(())
    }
}

async fn site(node: &Node, name: &'static str) -> (Pid<ToSite>, Arc<AtomicU32>) {
    let calls = Arc::default();
    (node.spawn::<Site>(name, Arc::clone(&calls)).await.unwrap(), calls)
}

async fn body(node: &Node, path: &str) -> (u16, String) {
    let response = node.handle_request(Request::get(path)).await;
    (response.status, String::from_utf8(response.body).unwrap())
}

#[tokio::test]
async fn the_longest_prefix_of_whole_elements_serves() {
    let node = Node::builder().threads(1).start().await.unwrap();
    node.spawn::<Echo>("echo", ()).await.unwrap();
    assert_eq!(body(&node, "/echo?q=1&q=a%20b").await, (200, "/echo||Some(\"a b\")".into()));
    assert_eq!(body(&node, "/echo/deep/x/").await, (200, "/echo/deep|/x|None".into()));
    assert_eq!(body(&node, "/echo/deeper").await, (200, "/echo|/deeper|None".into()));
    assert_eq!(body(&node, "/echoes").await.0, 404);
    assert_eq!(body(&node, "/echo/../etc").await.0, 404);
}

#[tokio::test]
async fn a_failed_or_forgotten_answer_is_an_error_and_routes_end_with_their_actor() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let echo = node.spawn::<Echo>("echo", ()).await.unwrap().pin();
    assert_eq!(body(&node, "/echo/drop").await, (500, "the actor dropped the request without replying\n".into()));
    assert_eq!(body(&node, "/echo/panic").await, (500, "panic: asked to\n".into()));
    // The reply is dropped while the panic unwinds, a moment before the name is free.
    node.wait_for_exit(&echo).await;
    assert_eq!(body(&node, "/echo").await.0, 404);
    node.spawn::<Echo>("echo", ()).await.unwrap();
    assert_eq!(body(&node, "/echo").await.0, 200);
}

#[tokio::test]
async fn reads_off_loopback_need_a_proof() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let fetch = |path: &'static str, role| {
        let request = Request { role, ..Request::get(path) };
        let core = node.core.clone();
        async move { core.serve(request, AnonymousAccess::Nothing).await.status }
    };
    assert_eq!(fetch("/health", None).await, 200);
    assert_eq!(fetch("/version", None).await, 200);
    assert_eq!(fetch("/inspect/tree", None).await, 403);
    assert_eq!(fetch("/inspect/tree", Some(Role::Executor)).await, 403);
    assert_eq!(fetch("/inspect/tree", Some(Role::Operator)).await, 200);
}

#[test]
fn who_proves_nothing_steers_on_this_machine_only_and_looks_where_nobody_proves_anything() {
    let may = |access, anonymous| admits(access, None, anonymous);
    assert!(may(Access::Open, AnonymousAccess::Nothing) && !may(Access::Read, AnonymousAccess::Nothing));
    assert!(may(Access::Read, AnonymousAccess::Read) && !may(Access::Write, AnonymousAccess::Read));
    assert!(may(Access::Write, AnonymousAccess::All));
    assert!(admits(Access::Write, Some(Role::Operator), AnonymousAccess::Nothing));
    assert!(!admits(Access::Write, Some(Role::Framework), AnonymousAccess::Nothing));
}

fn http(address: std::net::SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

pub(super) fn listen(node: &Node, anonymous: AnonymousAccess) -> std::net::SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let server = server::start(&node.core, listener, anonymous).unwrap();
    node.core.http().server.get_or_init(|| server);
    address
}

/// Sends a request over TCP from a blocking thread.
pub(super) async fn over_tcp(address: std::net::SocketAddr, request: impl Into<String>) -> String {
    let request = request.into();
    tokio::task::spawn_blocking(move || http(address, &format!("{request}\r\nHost: {address}\r\nConnection: close\r\n\r\n")))
        .await
        .unwrap()
}

#[tokio::test]
async fn http_clients_get_the_same_answers() {
    let node = Node::builder().threads(1).start().await.unwrap();
    node.spawn::<Echo>("echo", ()).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let server = server::start(&node.core, listener, AnonymousAccess::All).unwrap();
    let answers = tokio::task::spawn_blocking(move || {
        // gorealis repeats this header.
        [
            "GET /echo/deep HTTP/1.1\r\nContent-Type: a/b\r\nContent-Type: a/b",
            "GET /nothing HTTP/1.1",
            "POST /echo HTTP/1.1\r\nOrigin: http://elsewhere",
            "GARBAGE",
        ]
        .map(|first| http(address, &format!("{first}\r\nHost: {address}\r\nConnection: close\r\n\r\n")))
    });
    let [deep, nothing, foreign, garbage] = answers.await.unwrap();
    assert!(deep.starts_with("HTTP/1.1 200") && deep.ends_with("/echo/deep||None"), "{deep}");
    assert!(nothing.starts_with("HTTP/1.1 404"), "{nothing}");
    assert!(foreign.starts_with("HTTP/1.1 403"), "{foreign}");
    assert!(garbage.starts_with("HTTP/1.1 400"), "{garbage}");
    let send = move |host| http(address, &format!("GET /echo HTTP/1.1\r\n{host}\r\nConnection: close\r\n\r\n"));
    let answers = tokio::task::spawn_blocking(move || ["Host: elsewhere", "Host: ", "Host:"].map(send)).await.unwrap();
    let [elsewhere, spaced, empty] = answers.each_ref().map(|answer| &answer[.."HTTP/1.1 200".len()]);
    assert_eq!([spaced, empty], [elsewhere; 2]);
    assert_ne!(elsewhere, "HTTP/1.1 400");
    server.stop().await;
}

#[tokio::test]
async fn a_browser_is_shown_pages_where_command_lines_get_json() {
    let node = Node::builder().threads(1).start().await.unwrap();
    node.spawn::<Echo>("a <b>", ()).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let server = server::start(&node.core, listener, AnonymousAccess::All).unwrap();
    let answers = tokio::task::spawn_blocking(move || {
        ["*/*", "text/html,application/xhtml+xml,*/*;q=0.8"].map(|accepted| {
            let head = format!("Host: {address}\r\nAccept: {accepted}\r\nConnection: close");
            http(address, &format!("GET /inspect/tree HTTP/1.1\r\n{head}\r\n\r\n"))
        })
    });
    let [curl, browser] = answers.await.unwrap();
    assert!(curl.contains("application/json") && curl.contains("\"id\":\"a <b>\""), "{curl}");
    assert!(browser.contains("text/html") && browser.contains("</html>"), "{browser}");
    assert!(browser.contains("<a href=\"/inspect/mailbox/a%20%3Cb%3E\">a &lt;b&gt;</a>"), "{browser}");
    server.stop().await;
}

#[tokio::test]
async fn a_stuck_actor_shows_its_message_and_what_waits() {
    #[derive(Debug)]
    enum Work {
        Hang(Reply<()>),
        Later { n: u32 },
    }
    struct Stuck;
    impl Actor for Stuck {
        type Args = ();
        type Message = Work;
        async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
            Ok(Stuck)
        }
        async fn handle(&mut self, message: Work, _ctx: &mut Context<Self>) -> Result<(), Exit> {
            match message {
                Work::Hang(reply) => {
                    let (never, answer) = Reply::<()>::pair();
                    reply.send(());
                    let _ = answer.await;
                    drop(never);
                }
                Work::Later { n } => assert!(n < 30),
            }
            Ok(())
        }
    }
    let node = Node::builder().threads(1).start().await.unwrap();
    let stuck = node.spawn::<Stuck>("stuck", ()).await.unwrap();
    stuck.ask(Work::Hang, HANG_TIMEOUT).await.unwrap();
    for n in 0..30 {
        stuck.tell(Work::Later { n }).unwrap();
    }
    let (status, text) = body(&node, "/inspect/mailbox/stuck").await;
    let seen: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(status, 200);
    assert_eq!(seen["actor"]["current"], "Hang");
    assert!(seen["actor"]["current_ms"].is_f64(), "{text}");
    assert_eq!(seen["actor"]["queue"], 30);
    assert_eq!(seen["messages"].as_array().unwrap().len(), 20);
    assert_eq!(seen["messages"][3]["text"], "Later { n: 3 }");
    assert_eq!(body(&node, "/inspect/mailbox/nobody").await.0, 404);
    let processes: Vec<BTreeMap<String, serde_json::Value>> =
        serde_json::from_str(&body(&node, "/__processes__").await.1).unwrap();
    assert!(processes.iter().any(|process| process["id"] == "stuck"));
}

#[test]
fn mutated_queries_are_read_as_they_are_written() {
    use libprocess_wire::address::escape;
    crate::mutations::mutate_text(&["/master/tasks?limit=3&order=a%20b+c&all", "/", "?%C3%A4=%25&=x"], |text| {
        let read = Request::get(text);
        let query = read.query.iter().map(|(key, value)| format!("&{}={}", escape(key), escape(value)));
        let again = Request::get(&format!("{}?{}", escape(&read.path), query.collect::<String>()));
        assert_eq!((again.path, again.query), (read.path, read.query));
        true
    });
}
