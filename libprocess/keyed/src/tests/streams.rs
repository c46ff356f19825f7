//! Streams that a stored message feeds into its actor's mailbox.

use futures_util::{StreamExt, stream};
use libprocess::Durable;

use super::*;
use crate::{Commit, CommitContext, KeyedName, Site, SiteConfig};

const IMPORTS: KeyedName<Message> = KeyedName::new("import");

thread_local! {
    static HAS_FAILED: Cell<bool> = const { Cell::new(false) };
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.import.message", version = 1)]
enum Message {
    /// Sends `Run` to its own key.
    Begin(Plan, Reply<()>),
    /// Streams the missing numbers, one a second.
    Run(Plan),
    Item(u32, Plan),
    End,
    Read(Reply<Vec<u32>>),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Plan {
    length: u32,
    /// The handler of this number fails once.
    fails_at: Option<u32>,
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "test.import.event", version = 1)]
struct Imported(u32);

struct Import(Vec<u32>);

impl Durable for Import {
    type Event = Imported;

    fn apply(&mut self, Imported(number): &Imported) {
        self.0.push(*number);
    }
}

impl Actor for Import {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Import(Vec::new())).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Begin(plan, reply) => {
                ctx.commit(self, Commit::new().send_to(IMPORTS, "a", Message::Run(plan)).reply(reply, ())).await?;
            }
            Message::Run(plan) => {
                let node = ctx.node();
                let numbers = stream::iter(self.0.len() as u32..plan.length).then(move |number| {
                    let node = node.clone();
                    async move {
                        node.sleep(secs(1)).await;
                        number
                    }
                });
                ctx.pipe_stream("numbers", numbers, move |number| Message::Item(number, plan), Message::End);
            }
            Message::Item(number, plan) if plan.fails_at == Some(number) && !HAS_FAILED.replace(true) => {
                return Err(Exit::failed("on purpose"));
            }
            Message::Item(number, _) => ctx.persist(self, Imported(number)).await?,
            Message::End => {}
            Message::Read(reply) => reply.send(self.0.clone()),
        }
        Ok(())
    }
}

async fn expect_whole_import(sim: &Sim, plan: Plan) {
    HAS_FAILED.set(false);
    let node = sim.node("10.0.0.1:5050").start().await;
    node.join(libprocess::membership::Seed::NONE).unwrap();
    Site::open(&node, SiteConfig::new(0, 1, "/keyed")).await.unwrap();
    let mut config = Config::new().partitions(1).idle_after(secs(2));
    config.limits.job_time = secs(10);
    let imports = IMPORTS.start_with::<Import>(&node, (), config).await.unwrap().keys();
    imports.pid("a").ask(|reply| Message::Begin(plan, reply), secs(30)).await.unwrap();

    node.sleep(secs(u64::from(plan.length) + 30)).await;
    assert_eq!(node.metrics().snapshot()["keyed/inbox_messages"], 0.0);
    assert_eq!(imports.pid("a").ask(Message::Read, secs(5)).await, Ok(Vec::from_iter(0..plan.length)));
    assert_eq!(HAS_FAILED.get(), plan.fails_at.is_some());
}

#[test]
fn message_is_delivered_again_if_its_stream_is_interrupted() {
    simulate(few_seeds(), async |sim| expect_whole_import(&sim, Plan { length: 10, fails_at: Some(3) }).await);
}

#[test]
fn stream_with_items_outlasts_the_limit_for_piped_work() {
    simulate(few_seeds(), async |sim| expect_whole_import(&sim, Plan { length: 40, fails_at: None }).await);
    simulate(few_seeds(), async |sim| expect_whole_import(&sim, Plan { length: 40, fails_at: Some(35) }).await);
}
