use super::*;
use crate::{
    prelude::*,
    testing::{seeds, simulate},
};

/// Starts the given number of children: `leaf-00`, `leaf-01` ….
struct Boss;

impl Actor for Boss {
    type Args = usize;
    type Message = ();

    async fn start(children: usize, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        for n in 0..children {
            ctx.spawn::<Leaf>(format!("leaf-{n:02}"), ()).await?;
        }
        Ok(Boss)
    }

    /// Sends a message to the first child.
    async fn handle(&mut self, (): (), ctx: &mut Context<Self>) -> Result<(), Exit> {
        let first = ctx.node().find::<Word>("leaf-00").ok_or_else(|| Exit::failed("it has no children"))?;
        first.tell(Word("hello".into())).map_err(Exit::from)
    }
}

struct Leaf;

#[derive(Debug)]
struct Word(String);

impl Actor for Leaf {
    type Args = ();
    type Message = Word;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Leaf)
    }

    async fn handle(&mut self, Word(text): Word, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        panic!("it stands still, and was told {text}")
    }
}

/// Takes ten seconds to stop.
struct Slow;

impl Actor for Slow {
    type Args = ();
    type Message = ();

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Slow)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }

    async fn stop(&mut self, _why: &Exit, ctx: &mut Context<Self>) {
        ctx.node().sleep(secs(10)).await;
    }
}

/// Starts a chain of nested actors of the given length.
struct Link;

impl Actor for Link {
    type Args = usize;
    type Message = ();

    async fn start(links: usize, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        if links > 1 {
            ctx.spawn::<Link>(format!("link-{}", links - 1), links - 1).await?;
        }
        Ok(Link)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

/// Queues `messages` messages for a suspended actor.
fn fill(node: &Node, name: &str, messages: usize) {
    let leaf = node.find::<Word>(name).unwrap();
    assert!(node.suspend(&leaf, true));
    (0..messages).for_each(|_| leaf.tell(Word("x".repeat(2000))).unwrap());
}

async fn seen(node: &Node, path: &str) -> (Response, Value) {
    let response = node.handle_request(Request::get(path)).await;
    let value = serde_json::from_slice(&response.body).unwrap_or_default();
    (response, value)
}

fn ids(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|actor| actor["id"].as_str().unwrap()).collect()
}

#[test]
fn of_many_actors_the_first_are_shown_and_the_others_counted() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        node.spawn::<Boss>("boss", 20).await.unwrap();
        fill(&node, "leaf-07", 3);
        fill(&node, "leaf-12", 5);
        let others = node.actors() - 2;
        let top = seen(&node, "/inspect/top?limit=2").await.1;
        assert_eq!(ids(&top["actors"]), ["leaf-12", "leaf-07"]);
        assert_eq!(top["left_out"], others);
        let by_name = seen(&node, "/inspect/top?limit=2&sort=name").await.1;
        assert_eq!(ids(&by_name["actors"]), ["boss", "http"]);
        let tree = seen(&node, "/inspect/tree?limit=2").await.1;
        assert_eq!((ids(&tree["tree"]), ids(&tree["tree"][0]["children"])), (vec!["boss"], vec!["leaf-12"]));
        assert_eq!(tree["left_out"], others);
        let (response, processes) = seen(&node, "/__processes__?limit=2").await;
        assert_eq!((ids(&processes), &response.headers["left-out"]), (vec!["leaf-12", "leaf-07"], &others.to_string()));
        assert_eq!(processes[0]["events"].as_array().unwrap().len(), 5);
        let all = seen(&node, "/inspect/top").await.1;
        assert_eq!((ids(&all["actors"]).len(), all["left_out"].as_u64()), (node.actors(), Some(0)));
        for wrong in ["sort=loudest", "limit=0", "limit=all"] {
            assert_eq!(seen(&node, &format!("/inspect/tree?{wrong}")).await.0.status, 400, "{wrong}");
        }
    });
}

#[test]
fn a_message_that_waits_is_shown_with_its_age_sender_and_size() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let boss = node.spawn::<Boss>("boss", 1).await.unwrap();
        assert!(node.suspend(&node.find::<Word>("leaf-00").unwrap(), true));
        sim.clock().advance(secs(1)).await;
        boss.tell(()).unwrap();
        sim.clock().advance(secs(2)).await;
        let mailbox = seen(&node, "/inspect/mailbox/leaf-00").await.1;
        let waits = &mailbox["messages"][0];
        let told = (waits["age_ms"].as_u64(), waits["from"].as_str(), waits["size"].as_u64());
        assert_eq!(told, (Some(2000), Some("boss"), Some(size_of::<Word>() as u64)), "{mailbox}");
    });
}

#[test]
fn of_actors_that_are_very_deep_down_the_tree_tells_how_many_they_are_and_where_to_look() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        node.spawn::<Link>("link-3000", 3000).await.unwrap();
        let levels = |tree: &Value| {
            let mut line = vec![tree.as_array().unwrap().iter().find(|actor| actor["id"] == "link-3000").unwrap()];
            while let Some(child) = line.last().unwrap()["children"].get(0) {
                line.push(child);
            }
            (line.len(), line.last().unwrap()["only_in_top"].as_u64())
        };
        // JSON parsers reject excessive nesting.
        let tree = seen(&node, "/inspect/tree").await.1;
        assert_eq!((levels(&tree["tree"]), tree["left_out"].as_u64()), ((50, Some(2950)), Some(0)));
        assert_eq!(levels(&serde_json::to_value(node.tree()).unwrap()), (50, Some(2950)));
        let short = seen(&node, "/inspect/tree?limit=20&sort=name").await.1;
        assert!(levels(&short["tree"]).0 > 10, "the upper part of a line that is longer than what is shown: {short}");
        let top = seen(&node, "/inspect/top").await.1;
        assert!(ids(&top["actors"]).contains(&"link-1"));
    });
}

#[test]
fn what_waits_for_very_many_actors_is_told_in_bounded_length() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        node.spawn::<Boss>("boss", 1100).await.unwrap();
        (100..600).for_each(|n| fill(&node, &format!("leaf-{n}"), 25));
        let (response, processes) = seen(&node, "/__processes__").await;
        assert!(response.body.len() < 2 * TEXTS_MAX, "{}", response.body.len());
        assert_eq!(ids(&processes).len(), node.actors(), "all are there");
        let waiting = processes.as_array().unwrap().iter().filter(|process| process["id"].as_str() > Some("leaf-"));
        let (mut told, mut left_out) = (0, 0);
        for process in waiting {
            told += process["events"].as_array().unwrap().len();
            left_out += process["left_out"].as_u64().unwrap();
        }
        assert!((8_000..9_000).contains(&told), "{told} texts of 1 KB");
        assert_eq!(told as u64 + left_out, 500 * 25);
    });
}

#[test]
fn an_answer_that_is_too_long_for_another_node_shows_fewer() {
    let show = |limit: usize| Response::text("x".repeat(limit));
    let length = |limit, most| fitting(limit, most, show).body.len();
    assert_eq!([length(1000, 1000), length(1000, 999), length(1000, 130), length(5, 0)], [1000, 500, 125, 1]);
}

#[test]
fn processes_are_listed_at_once_and_without_one_that_is_ending() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let slow = node.spawn::<Slow>("slow", ()).await.unwrap();
        let is_listed = async || {
            let begun = sim.clock().now();
            let (response, processes) = seen(&node, "/__processes__").await;
            assert_eq!((response.status, sim.clock().now()), (200, begun), "it waits for nobody");
            ids(&processes).contains(&"slow")
        };
        assert!(is_listed().await);
        let ending = node.clone();
        sim.test_node().spawn_future(async move { ending.stop(&slow, mins(1)).await });
        sim.clock().advance(secs(9)).await;
        assert!(node.list_actors().iter().any(|actor| actor.id == "slow"), "it has not ended yet");
        assert!(!is_listed().await);
    });
}
