//! Streamed bodies: scenario 52, over TCP and between nodes.

use std::time::Duration;

use super::*;
use crate::{
    management::http::routes::AnonymousAccess,
    testing::{seeds, simulate},
};

/// Streams numbers until the reader is dropped, and counts the bytes of request bodies.
struct Tap;

#[derive(Debug)]
enum ToTap {
    Numbers(Reply<Response>),
    Count(Request, Reply<Response>),
    Watch(Reply<()>),
}

impl Actor for Tap {
    type Args = ();
    type Message = ToTap;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.route("/tap/numbers", Access::Read, "numbers for ever", |_, reply| ToTap::Numbers(reply));
        ctx.route_streaming("/tap/count", Access::Write, "counts what it is sent", ToTap::Count);
        Ok(Tap)
    }

    async fn handle(&mut self, message: ToTap, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            ToTap::Numbers(reply) => {
                let (writer, reader) = pipe();
                reply.send(Response::stream("text/plain", reader));
                let node = ctx.node();
                node.clone().spawn_future(async move {
                    let mut n = 0u64;
                    while writer.write(format!("{n}\n")).await.is_ok() {
                        n += 1;
                        node.sleep(millis(10)).await;
                    }
                    writer.reader_closed().await;
                    node.metrics().counter("tap/readers_gone").increment();
                });
            }
            ToTap::Count(request, reply) => {
                ctx.node().spawn_future(async move {
                    let Some(stream) = request.stream else { return reply.send(Response::error(400, "no stream")) };
                    let (mut bytes, mut pieces) = (0, 0);
                    loop {
                        match stream.read().await {
                            Ok(Some(piece)) => {
                                bytes += piece.len();
                                pieces += 1;
                            }
                            Ok(None) => {
                                return reply.send(Response::text(format!("{bytes} bytes, streamed {}", pieces > 1)));
                            }
                            Err(why) => return reply.send(Response::error(400, &why)),
                        }
                    }
                });
            }
            ToTap::Watch(reply) => reply.send(()),
        }
        Ok(())
    }
}

#[test]
fn the_writer_of_a_stream_learns_that_its_reader_on_another_node_has_gone() {
    simulate(seeds(50), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        node.spawn::<Tap>("tap", ()).await.unwrap();
        let other = sim.node("10.0.0.2:5050").role(Role::Operator).start().await;
        let answer = other.fetch_stream(node.address(), Request::get("/tap/numbers"), secs(5)).await.unwrap();
        let stream = answer.stream.clone().unwrap();
        let mut text = String::new();
        while text.lines().count() < 30 {
            text.push_str(&String::from_utf8(stream.read().await.unwrap().unwrap()).unwrap());
        }
        assert!(text.starts_with("0\n1\n2\n3\n"), "{text}");
        assert_eq!(node.metrics().counter("tap/readers_gone").value(), 0);
        drop((answer, stream));
        sim.clock().advance(secs(2)).await;
        assert_eq!(node.metrics().counter("tap/readers_gone").value(), 1);
        assert!(!other.list_actors().iter().any(|actor| actor.id.starts_with("stream(")), "its taker is gone too");
    });
}

#[test]
fn a_stream_whose_reading_node_crashes_ends_for_its_writer() {
    simulate(seeds(30), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        node.spawn::<Tap>("tap", ()).await.unwrap();
        let other = sim.node("10.0.0.2:5050").role(Role::Operator).start().await;
        let answer = other.fetch_stream(node.address(), Request::get("/tap/numbers"), secs(5)).await.unwrap();
        answer.stream.as_ref().unwrap().read().await.unwrap().unwrap();
        sim.crash(&other);
        sim.clock().advance(secs(30)).await;
        assert_eq!(node.metrics().counter("tap/readers_gone").value(), 1);
    });
}

#[test]
fn a_reader_learns_that_the_node_that_sends_a_stream_is_gone() {
    simulate(seeds(30), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        node.spawn::<Tap>("tap", ()).await.unwrap();
        let other = sim.node("10.0.0.2:5050").role(Role::Operator).start().await;
        let answer = other.fetch_stream(node.address(), Request::get("/tap/numbers"), secs(5)).await.unwrap();
        let stream = answer.stream.unwrap();
        stream.read().await.unwrap().unwrap();
        sim.crash(&node);
        let why = loop {
            match stream.read().await {
                Ok(Some(_)) => {}
                Ok(None) => panic!("an end that was none"),
                Err(why) => break why,
            }
        };
        assert!(why.starts_with("the node that sent this stream is gone"), "{why}");
    });
}

#[test]
fn who_fetches_waits_no_longer_than_it_said_and_the_work_for_it_ends_then() {
    simulate(seeds(10), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        node.spawn::<Tap>("tap", ()).await.unwrap();
        let other = sim.node("10.0.0.2:5050").role(Role::Operator).start().await;
        for asker in [&node, &other] {
            let begun = sim.clock().now();
            // Fetching an endless stream as a whole times out.
            let answer = asker.fetch(node.address(), Request::get("/inspect/trace/tap"), secs(2)).await;
            assert_eq!(answer.err(), Some(AskError::TimedOut));
            assert!(sim.clock().now() - begun < secs(3));
            sim.clock().advance(secs(1)).await;
            assert!(node.core.observers.traces.is_empty(), "it is read on for nobody");
        }
        let late = node.fetch_stream(node.address(), Request::get("/metrics/snapshot"), secs(2));
        node.metrics().ask("tap/late", std::future::pending);
        assert_eq!(late.await.err(), Some(AskError::TimedOut));
    });
}

#[test]
fn an_answer_that_is_whole_comes_whole_when_a_stream_was_asked_for() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let other = sim.node("10.0.0.2:5050").role(Role::Operator).start().await;
        let answer = other.fetch_stream(node.address(), Request::get("/health"), secs(5)).await.unwrap();
        assert_eq!((answer.stream, answer.body), (None, b"ok\n".to_vec()));
        sim.clock().advance(secs(1)).await;
        assert!(!other.list_actors().iter().any(|actor| actor.id.starts_with("stream(")));
    });
}

#[tokio::test]
async fn the_writer_of_a_stream_learns_that_its_http_client_has_gone() {
    let node = Node::builder().threads(1).start().await.unwrap();
    node.spawn::<Tap>("tap", ()).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let server = server::start(&node.core, listener, AnonymousAccess::All).unwrap();
    let seen = tokio::task::spawn_blocking(move || {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(b"GET /tap/numbers HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        let mut seen = String::new();
        let mut piece = [0; 256];
        while !seen.contains("20\n") {
            let count = stream.read(&mut piece).unwrap();
            seen.push_str(&String::from_utf8_lossy(&piece[..count]));
        }
        seen
    });
    let seen = seen.await.unwrap();
    assert!(seen.to_lowercase().contains("transfer-encoding: chunked"), "{seen}");
    let gone = node.metrics().counter("tap/readers_gone");
    while gone.value() == 0 {
        node.sleep(millis(10)).await;
    }
    server.stop().await;
}

#[tokio::test]
async fn a_long_body_is_handed_over_as_it_comes() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let tap = node.spawn::<Tap>("tap", ()).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let server = server::start(&node.core, listener, AnonymousAccess::All).unwrap();
    // Larger than the buffered body limit and the pipe's capacity.
    const LENGTH: usize = 8 << 20;
    let answers = tokio::task::spawn_blocking(move || {
        let post = |path: &str| {
            let mut stream = TcpStream::connect(address).unwrap();
            let head = format!("POST {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close");
            stream.write_all(format!("{head}\r\nContent-Length: {LENGTH}\r\n\r\n").as_bytes()).unwrap();
            // A server that refuses need not read to the end.
            let _ = stream.write_all(&vec![b'x'; LENGTH]);
            let mut answer = Vec::new();
            let _ = stream.read_to_end(&mut answer);
            String::from_utf8_lossy(&answer).into_owned()
        };
        (post("/tap/count"), post("/tap/numbers"))
    });
    let (counted, refused) = answers.await.unwrap();
    assert!(counted.ends_with(&format!("{LENGTH} bytes, streamed true")), "{counted}");
    assert!(refused.is_empty() || refused.starts_with("HTTP/1.1 413"), "{refused}");
    tap.ask(ToTap::Watch, HANG_TIMEOUT).await.unwrap();
    server.stop().await;
}

#[test]
fn an_actor_has_its_time_for_an_answer_anew_while_the_body_comes() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        node.spawn::<Tap>("tap", ()).await.unwrap();
        let upload = async |pause: Duration| {
            let (writer, reader) = pipe();
            let send = async {
                for _ in 0..4 {
                    // The reader is there until the end.
                    writer.write("piece").await.unwrap();
                    node.sleep(pause).await;
                }
                writer.close();
            };
            let request = Request { stream: Some(reader), ..Request::get("/tap/count") };
            let (answer, ()) = futures_util::future::join(node.handle_request(request), send).await;
            (answer.status, String::from_utf8(answer.body).unwrap())
        };
        assert_eq!(upload(secs(25)).await, (200, "20 bytes, streamed true".into()));
        assert_eq!(upload(mins(2)).await.0, 504, "one that stands still is not waited for");
    });
}

#[tokio::test]
async fn a_trace_is_streamed_and_ends_with_its_limit_and_with_its_reader() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let tap = node.spawn::<Tap>("tap", ()).await.unwrap();
    let answer = node.handle_request(Request::get("/inspect/trace/tap?type=Watch&limit=2")).await;
    for _ in 0..3 {
        tap.ask(ToTap::Watch, HANG_TIMEOUT).await.unwrap();
    }
    let text = String::from_utf8(answer.stream.unwrap().read_all(1 << 20).await.unwrap()).unwrap();
    let lines: Vec<crate::TraceRecord> =
        text.lines().filter(|line| !line.is_empty()).map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines.len(), 2);
    assert_eq!((lines[0].message.as_str(), lines[0].outcome.as_str(), lines[0].actor.as_str()), ("Watch", "handled", "tap"));
    while node.core.observers.look() {
        node.sleep(millis(10)).await;
    }
    let answer = node.handle_request(Request::get("/inspect/trace/tap")).await;
    assert!(node.core.observers.look());
    drop(answer);
    while node.core.observers.look() {
        node.sleep(millis(10)).await;
    }
    assert_eq!(node.handle_request(Request::get("/inspect/trace/nobody")).await.status, 404);
    assert_eq!(node.handle_request(Request::get("/inspect/trace/tap?sample=few")).await.status, 400);
}

#[tokio::test]
async fn the_writer_of_a_silent_stream_learns_that_its_client_has_gone() {
    let node = Node::builder().bind("127.0.0.1:0").key(crate::network::keys::ClusterKey::generate()).start().await.unwrap();
    let (writer, reader) = pipe();
    let reader = parking_lot::Mutex::new(Some(reader));
    node.core.route_fn("/quiet", Access::Read, "says little", move |_| {
        Response::stream("text/plain", reader.lock().take().unwrap())
    });
    writer.write("only this".to_owned()).await.unwrap();
    let mut client = TcpStream::connect(node.address()).unwrap();
    write!(client, "GET /quiet HTTP/1.1\r\nhost: {}\r\n\r\n", node.address()).unwrap();
    // Read everything: closing with unread data resets the connection, which is always detected.
    assert!(std::io::BufRead::lines(std::io::BufReader::new(client)).any(|line| line.unwrap() == "only this"));
    let gone = futures_util::FutureExt::map(writer.reader_closed(), Ok);
    assert_eq!(crate::node::within(&node.core, secs(20), gone).await, Ok(()));
}

/// Starts a server that answers one request with these bytes and keeps the connection open. Returns its URL.
fn answer_once(response: Vec<u8>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream.read_exact(&mut [0])?;
        stream.write_all(&response)?;
        stream.read_to_end(&mut Vec::new())
    });
    server
}

#[tokio::test]
async fn client_limits_the_body_and_follows_no_redirect() {
    let client = Client::start().unwrap();
    let server = answer_once(b"HTTP/1.1 302 Found\r\nlocation: /other\r\ncontent-length: 2\r\n\r\nhi".to_vec());
    let response = client.request(&server, Request::get("/"), secs(60)).await.unwrap();
    assert_eq!((response.status, response.body.as_slice()), (302, &b"hi"[..]));

    let server = answer_once([b"HTTP/1.1 200 OK\r\n\r\n".to_vec(), vec![0; 5 << 20]].concat());
    let error = client.request(&server, Request::get("/"), secs(60)).await.unwrap_err().to_string();
    assert!(error.contains("limit of 4 MB"), "{error}");
}

#[tokio::test]
async fn the_time_out_of_a_client_holds_for_a_body_that_stalls() {
    let server = answer_once(b"HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nsome".to_vec());
    let answer = Client::start().unwrap().request(&server, Request::get("/"), millis(300)).await;
    assert_eq!(answer.unwrap_err().to_string(), format!("{server}/ did not answer within 300ms"));
}

#[tokio::test]
async fn client_sends_dot_segments_unchanged() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = format!("http://{}/base", listener.local_addr().unwrap());
    let request_line = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let lines = std::io::BufRead::lines(std::io::BufReader::new(&stream)).map(Result::unwrap);
        let mut head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").unwrap();
        head.remove(0)
    });
    let response = Client::start().unwrap().request(&server, Request::get("/../a/./b"), secs(60)).await.unwrap();
    assert_eq!(response.status, 204);
    assert_eq!(request_line.join().unwrap(), "GET /base/../a/./b HTTP/1.1");
}
