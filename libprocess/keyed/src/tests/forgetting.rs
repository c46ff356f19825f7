//! Commits that delete their key.

use libprocess::Durable;

use super::*;
use crate::{Commit, CommitContext, CommitErrorKind, KeyedName, Site, SiteConfig};

const PURSES: KeyedName<Message> = KeyedName::new("purse");

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.purse.message", version = 1)]
enum Message {
    /// Also sets a reminder that adds the amount again.
    Fill(u32, Reply<()>),
    Add(u32),
    /// Gives the balance to another key, and replies with it.
    Close(String, Reply<u32>),
    /// Replies with the error.
    ForgetWithEvent(Reply<String>),
    ForgetWithReminder(Reply<String>),
    Read(Reply<u32>),
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "test.purse.event", version = 1)]
struct Added(u32);

struct Purse(u32);

impl Durable for Purse {
    type Event = Added;

    fn apply(&mut self, Added(amount): &Added) {
        self.0 += amount;
    }
}

impl Actor for Purse {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Purse(0)).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let forget = Commit::new().forget();
        let (invalid, reply) = match message {
            Message::Fill(amount, reply) => {
                let commit = Commit::new().event(Added(amount)).remind("again", secs(20), Message::Add(amount));
                return Ok(ctx.commit(self, commit.reply(reply, ())).await?);
            }
            Message::Add(amount) => return Ok(ctx.persist(self, Added(amount)).await?),
            Message::Close(heir, reply) => {
                let commit = forget.send_to(PURSES, heir, Message::Add(self.0)).reply(reply, self.0);
                return Ok(ctx.commit(self, commit).await?);
            }
            Message::Read(reply) => {
                reply.send(self.0);
                return Ok(());
            }
            Message::ForgetWithEvent(reply) => (forget.event(Added(1)), reply),
            Message::ForgetWithReminder(reply) => (forget.remind("again", secs(1), Message::Add(1)), reply),
        };
        let error = ctx.commit_and_reply(self, invalid, reply, String::new()).await.unwrap_err();
        assert_eq!(error.kind(), CommitErrorKind::Other);
        let text = error.to_string();
        error.into_reply().send(text);
        Ok(())
    }
}

async fn filled_purse(sim: &Sim) -> (Node, Keys<Message>) {
    let node = sim.node("10.0.0.1:5050").start().await;
    node.join(libprocess::membership::Seed::NONE).unwrap();
    Site::open(&node, SiteConfig::new(0, 1, "/keyed")).await.unwrap();
    let purses = PURSES.start_with::<Purse>(&node, (), two_partitions()).await.unwrap().keys();
    purses.pid("ann").ask(|reply| Message::Fill(5, reply), secs(30)).await.unwrap();
    (node, purses)
}

#[test]
fn commit_forgets_events_and_reminders_but_keeps_its_message_and_reply() {
    simulate(few_seeds(), async |sim| {
        let (node, purses) = filled_purse(&sim).await;
        let close = async || purses.call("ann", "close", |reply| Message::Close("bob".into(), reply), secs(5)).await;
        assert_eq!(close().await, Ok(5));
        assert_eq!(close().await, Ok(5));

        // The read is queued behind the commit, so it must go to the next incarnation.
        let cy = purses.pid("cy");
        cy.ask(|reply| Message::Fill(2, reply), secs(5)).await.unwrap();
        let closed = cy.ask(|reply| Message::Close("bob".into(), reply), secs(5));
        let read = cy.ask(Message::Read, secs(5));
        assert_eq!([closed.await, read.await], [Ok(2), Ok(0)]);

        node.sleep(secs(30)).await;
        assert_eq!(purses.pid("bob").ask(Message::Read, secs(5)).await, Ok(7));
        let listed = purses.list("", None, secs(5)).await.unwrap().keys;
        assert_eq!(Vec::from_iter(listed.iter().map(|summary| &summary.key)), ["bob"]);
    });
}

#[test]
fn commit_that_forgets_and_adds_stores_nothing() {
    simulate(few_seeds(), async |sim| {
        let (_node, purses) = filled_purse(&sim).await;
        for request in [Message::ForgetWithEvent, Message::ForgetWithReminder] {
            assert_mentions(purses.pid("ann").ask(request, secs(5)).await, "cannot add events, reminders or items");
            assert_eq!(purses.pid("ann").ask(Message::Read, secs(5)).await, Ok(5));
        }
    });
}
