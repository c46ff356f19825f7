//! A handler that blocks its thread, on real nodes.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering::Relaxed},
};

use futures_util::future::join_all;
use libprocess::{Durable, conditions::Kind, os::blocking, testing::HANG_TIMEOUT};
use parking_lot::RwLock;

use super::*;
use crate::{Commit, CommitContext, Keyed, Site, SiteConfig, config::Limits};

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.blocking.message", version = 1)]
enum Message {
    /// Sends `Block` to the key "stuck".
    Send(Reply<()>),
    Block,
    Count(Reply<u32>),
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "test.blocking.event", version = 1)]
struct Counted;

#[derive(Default)]
struct Gate {
    /// `Block` waits while the test holds it.
    lock: RwLock<()>,
    entered: AtomicU32,
}

struct Counter {
    count: u32,
    gate: Arc<Gate>,
}

impl Durable for Counter {
    type Event = Counted;

    fn apply(&mut self, _: &Counted) {
        self.count += 1;
    }
}

impl Actor for Counter {
    type Args = Arc<Gate>;
    type Message = Message;

    async fn start(gate: Arc<Gate>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Counter { count: 0, gate }).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Send(reply) => {
                ctx.commit(self, Commit::new().send("counter", "stuck", Message::Block).reply(reply, ())).await?;
            }
            Message::Block => {
                self.gate.entered.fetch_add(1, Relaxed);
                drop(self.gate.lock.read());
                ctx.persist(self, Counted).await?;
            }
            Message::Count(reply) => reply.send(self.count),
        }
        Ok(())
    }
}

async fn until(node: &Node, what: &str, check: impl AsyncFn() -> bool) {
    let poll = async {
        while !check().await {
            node.sleep(millis(50)).await;
        }
    };
    node.within(HANG_TIMEOUT, poll).await.unwrap_or_else(|| panic!("timed out waiting for {what}"));
}

#[test]
#[expect(clippy::await_holding_lock, reason = "the lock is what blocks the handler")]
fn blocking_key_causes_one_handover_and_is_parked() {
    blocking::wait(async {
        let directory = tempfile::tempdir().unwrap();
        let new_node = async |_| Node::builder().bind("127.0.0.1:0").insecure(true).start().await.unwrap();
        let nodes = join_all((0..4).map(new_node)).await;
        let (client, instances) = nodes.split_last().unwrap();
        let seeds = Vec::from_iter(instances.iter().map(Node::address));
        let gate = Arc::<Gate>::default();
        let config = Config { limits: Limits { block_time: secs(2), ..Limits::DEFAULT }, ..Config::new().partitions(1) };
        for (instance, node) in (0..).zip(instances) {
            node.join(seeds.clone()).unwrap();
            Site::open(node, SiteConfig::new(instance, 3, directory.path().join(instance.to_string()))).await.unwrap();
            Keyed::<Counter>::start_with(node, "counter", gate.clone(), config.clone()).await.unwrap();
        }
        let keys = Keys::<Message>::connect(client, "counter", seeds).await.unwrap();
        let count = async |key: &str| keys.pid(key).ask(Message::Count, secs(2)).await;
        let messages = |kind: Kind| {
            let conditions = instances.iter().flat_map(|node| node.conditions().list());
            String::from_iter(conditions.filter(|condition| condition.kind == kind).map(|condition| condition.message))
        };

        let closed = gate.lock.write();
        until(client, "the commit", async || {
            keys.call("sender", "once", Message::Send, secs(2)).await.is_ok() || gate.entered.load(Relaxed) > 0
        })
        .await;
        let parked = r#""counter/stuck" is parked"#;
        until(client, "the parked key", async || messages(Kind::MessagesStuck).contains(parked)).await;
        assert_mentions(messages(Kind::ActorStuck), "counter/stuck");
        until(client, "another key", async || count("other").await == Ok(0)).await;
        until(client, "a refusal", async || count("stuck").await == Err(AskError::HandlerFailed)).await;
        assert_eq!(gate.entered.load(Relaxed), 1);

        drop(closed);
        until(client, "the retry", async || keys.retry_parked("stuck", secs(2)).await == Ok(true)).await;
        until(client, "the message", async || count("stuck").await == Ok(1)).await;
        until(client, "health", async || messages(Kind::MessagesStuck).is_empty() && messages(Kind::ActorStuck).is_empty())
            .await;
        join_all(nodes.iter().map(|node| node.shut_down(secs(5)))).await;
    });
}
