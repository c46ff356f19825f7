//! Streams over HTTP.

use std::sync::Arc;

use libprocess::http::{Reader, Request};

use super::*;
use crate::stream::http::Server;

fn server(journals: &Journals, instance: u32) -> Arc<Server> {
    let site = journals.program.site(instance);
    let started = site.started.lock()["account"].clone();
    Server::new(&started.gateway, started.keyed.streams().unwrap().clone(), site.budget.followers.clone())
}

async fn open(server: &Arc<Server>, query: &str) -> Reader {
    server.clone().serve("ann".to_owned(), Request::get(&format!("/stream?{query}"))).await.unwrap().stream.unwrap()
}

/// What arrives until there is a pause of two seconds, or the response ends.
async fn received(sim: &Sim, reader: &Reader) -> String {
    let mut bytes = Vec::new();
    while let Some(Ok(Some(piece))) = sim.test_node().within(secs(2), reader.read()).await {
        bytes.extend(piece);
    }
    String::from_utf8(bytes).unwrap()
}

#[test]
fn any_instance_sends_items_gaps_and_heartbeats() {
    simulate(few_seeds(), async |sim| {
        let journals = Journals::start(&sim, 3, with_lines(1)).await;
        let other = (journals.program.leader_of("ann").await + 1) % 3;
        let server = server(&journals, other);
        journals.append("ann", "a").await;
        let reader = open(&server, "last=0").await;
        assert_eq!(received(&sim, &reader).await, "retry: 1000\n\nid: 1\n\n");
        journals.append("ann", "b\n\nid:9").await;
        assert_eq!(received(&sim, &reader).await, "id: 2\ndata: \"b\\n\\nid:9\"\n\n");
        journals.program.wait(secs(10)).await;
        assert_eq!(received(&sim, &reader).await, ":\n\n");
        journals.ask("ann", |reply| Message::KeepLast(0, reply)).await;
        assert_mentions(received(&sim, &open(&server, "after=1").await).await, "event: trimmed");
        journals.ask("ann", Message::Forget).await;
        assert_eq!(received(&sim, &reader).await, "event: reset\nid: 0\ndata: {}\n\nid: 0\n\n");

        journals.append("ann", "c d").await;
        let page = server.clone().serve("ann".to_owned(), Request::get("/stream?limit=1")).await.unwrap();
        let expected = r#"{"gap":null,"items":[{"number":3,"item":"c"}],"after":3,"is_at_end":false}"#;
        assert_eq!(String::from_utf8(page.body).unwrap(), expected);
    });
}

#[test]
fn stalled_client_holds_one_page_and_a_place() {
    simulate(few_seeds(), async |sim| {
        let mut program = Program::new(&sim, 1, with_lines(1));
        program.memory_bytes = Some(16 << 20);
        let journals = Journals::start_as(program).await;
        let server = server(&journals, 0);
        let mut readers = Vec::new();
        for _ in 0..64 {
            readers.push(open(&server, "").await);
        }
        for reader in &readers[..2] {
            received(&sim, reader).await;
        }
        let refusal = server.clone().serve("ann".to_owned(), Request::get("/stream")).await.unwrap_err();
        assert_eq!((refusal.status, journals.metric("keyed/followers")), (429, 64));

        assert_eq!(journals.try_append("ann", vec!["x".repeat(1000); 200]).await, Ok(true));
        assert_eq!(received(&sim, &readers[0]).await.matches("data: ").count(), 200);
        let mut held = 0;
        while let Some(piece) = readers[1].read().now_or_never() {
            held += piece.unwrap().unwrap().len();
        }
        assert!((10_000..20_000).contains(&held), "{held}");

        readers.clear();
        journals.program.until("the end of the followers", || journals.metric("keyed/followers") == 0).await;
        let budget = journals.program.site(0).budget;
        journals.program.until("the end of their reads", || budget.open_stream_reads.used() == 0).await;
    });
}
