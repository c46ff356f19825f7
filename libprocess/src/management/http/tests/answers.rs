//! Response order, failure reasons and compression: scenarios 50 and 53.

use super::*;

#[tokio::test]
async fn pipelined_requests_are_answered_in_their_order() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let (first, _) = site(&node, "first").await;
    let (_, second_calls) = site(&node, "second").await;
    let address = listen(&node, AnonymousAccess::All);
    let (told, tell) = std::sync::mpsc::channel();
    let client = tokio::task::spawn_blocking(move || {
        let mut stream = TcpStream::connect(address).unwrap();
        let end = "\r\nConnection: close";
        let two = ["/first/held", "/second/x"].map(|path| (path, if path == "/second/x" { end } else { "" }));
        let request: String = two.map(|(path, end)| format!("GET {path} HTTP/1.1\r\nHost: localhost{end}\r\n\r\n")).concat();
        stream.write_all(request.as_bytes()).unwrap();
        told.send(()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    });
    tell.recv().unwrap();
    // The second actor could respond at once. `Give` releases the first only after its request has arrived.
    loop {
        first.send(ToSite::Give).await.unwrap();
        if second_calls.load(Ordering::Relaxed) > 0 {
            break;
        }
        // Leave mailbox capacity for the request.
        node.sleep(millis(1)).await;
    }
    let answer = client.await.unwrap();
    let (one, two) = (answer.find("held /first/held").unwrap(), answer.find("|/x|nobody").unwrap());
    assert!(one < two, "{answer}");
}

#[tokio::test]
async fn a_handler_that_fails_gives_500_with_its_reason() {
    let node = Node::builder().threads(1).start().await.unwrap();
    site(&node, "site").await;
    assert_eq!(body(&node, "/site/fail").await, (500, "failed: the disk is full\n".into()));
}

/// Serves bodies of a given length: `/bodies/1023`.
struct Bodies;

#[derive(Debug)]
struct Wanted(Request, Reply<Response>);

impl Actor for Bodies {
    type Args = ();
    type Message = Wanted;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.route("/bodies", Access::Read, "bodies by length", Wanted);
        Ok(Bodies)
    }

    async fn handle(&mut self, Wanted(request, reply): Wanted, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        let length: usize = request.rest.trim_start_matches('/').parse().unwrap();
        reply.send(Response::text("abc ".repeat(length).chars().take(length).collect::<String>()));
        Ok(())
    }
}

#[tokio::test]
async fn longer_answers_are_compressed_for_clients_that_accept_it() {
    let node = Node::builder().threads(1).start().await.unwrap();
    node.spawn::<Bodies>("bodies", ()).await.unwrap();
    let address = listen(&node, AnonymousAccess::All);
    let asked = tokio::task::spawn_blocking(move || {
        let get = |length: u32, accept: &str| {
            let mut stream = TcpStream::connect(address).unwrap();
            let head = format!("GET /bodies/{length} HTTP/1.1\r\nHost: localhost\r\n{accept}Connection: close\r\n\r\n");
            stream.write_all(head.as_bytes()).unwrap();
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer).unwrap();
            let at = answer.windows(4).position(|window| window == b"\r\n\r\n").unwrap();
            let head = String::from_utf8(answer[..at].to_vec()).unwrap().to_lowercase();
            (head, answer[at + 4..].to_vec())
        };
        for (length, accept) in [(1023, "gzip"), (5000, "gzip;q=0"), (5000, "br;q=1"), (5000, "identity, gzip;q=0.5")] {
            let (head, body) = get(length, &format!("Accept-Encoding: {accept}\r\n"));
            assert!(head.starts_with("http/1.1 200") && !head.contains("content-encoding"), "{length} {accept}: {head}");
            assert_eq!(body.len(), length as usize);
        }
        assert!(!get(5000, "").0.contains("content-encoding"));
        for accept in ["gzip", "deflate;q=0.5, gzip", "br, gzip;q=0.8, *;q=0.1"] {
            let (head, body) = get(1_000_000, &format!("Accept-Encoding: {accept}\r\n"));
            assert!(head.contains("content-encoding: gzip") && head.contains("vary: accept-encoding"), "{accept}: {head}");
            let mut text = String::new();
            flate2::read::GzDecoder::new(body.as_slice()).read_to_string(&mut text).unwrap();
            assert!(text.len() == 1_000_000 && text.starts_with("abc abc ") && body.len() < 20_000, "{}", body.len());
        }
    });
    asked.await.unwrap();
}
