//! A fan-out that fills both the inbox and the outbox of its one partition.

use libprocess::{Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext};

const HUBS: u8 = 32;
const LEAVES: u16 = 1000;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Sends `Spread` to each hub.
    Start(Reply<()>),
    /// Sends `Count`, with this number of the hub, to each leaf.
    Spread(u8),
    Count(u8),
}

impl Wire for Message {
    const NAME: &'static str = "ledger.tally.message";
    const VERSION: u16 = 1;
}

/// A leaf has had the message of this hub.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Counted(u8);

impl Wire for Counted {
    const NAME: &'static str = "ledger.tally.event";
    const VERSION: u16 = 1;
}

/// Only its events matter.
pub(crate) struct Tally;

impl Durable for Tally {
    type Event = Counted;

    fn apply(&mut self, _: &Counted) {}
}

impl Actor for Tally {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Tally).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let mut commit = Commit::new();
        match message {
            Message::Start(reply) => {
                for hub in 0..HUBS {
                    commit = commit.send("tally", format!("hub-{hub}"), Message::Spread(hub));
                }
                commit = commit.reply(reply, ());
            }
            Message::Spread(hub) => {
                for leaf in 0..LEAVES {
                    commit = commit.send("tally", format!("leaf-{leaf}"), Message::Count(hub));
                }
            }
            Message::Count(hub) => commit = commit.event(Counted(hub)),
        }
        Ok(ctx.commit(self, commit).await?)
    }
}
