//! The stock of one article, whose name is its key. It handles one message at a time, so two orders cannot take its last unit.
//!
//! All orders of a popular article meet here, so its commits are queued.

use libprocess::{Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext, KeyedName};

use crate::order::{self, ORDERS};

pub(crate) const STOCK: KeyedName<Message> = KeyedName::new("stock");

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "shop.stock.message", version = 1)]
pub(crate) enum Message {
    /// Adds units, and replies with the number that is available then.
    Restock { count: u32, reply: Reply<u64> },
    /// Replies with the number of available units.
    Get(Reply<u64>),
    /// Takes units for an order, and sends that order `Reserved` or `SoldOut`.
    Reserve { order_id: String, count: u16 },
    /// Returns units that an order had reserved.
    Release { count: u16 },
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "shop.stock.event", version = 1)]
pub(crate) enum Event {
    Added(u64),
    Removed(u64),
}

#[derive(Default)]
pub(crate) struct Stock {
    available: u64,
}

impl Durable for Stock {
    type Event = Event;

    fn apply(&mut self, event: &Event) {
        match event {
            Event::Added(count) => self.available += count,
            Event::Removed(count) => self.available -= count,
        }
    }

    /// An article is sold for years, so one event replaces its history from time to time.
    fn compact(&self) -> Option<Vec<Event>> {
        Some(vec![Event::Added(self.available)])
    }
}

impl Actor for Stock {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Stock::default()).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Restock { count, reply } => ctx.commit(self, self.restock(count.into(), reply)).await?,
            Message::Get(reply) => reply.send(self.available),
            Message::Reserve { order_id, count } => ctx.commit(self, self.reserve(&order_id, count.into())).await?,
            Message::Release { count } => ctx.commit(self, Commit::queued().event(Event::Added(count.into()))).await?,
        }
        Ok(())
    }
}

impl Stock {
    fn restock(&self, count: u64, reply: Reply<u64>) -> Commit<Self> {
        Commit::queued().event(Event::Added(count)).reply(reply, self.available + count)
    }

    fn reserve(&self, order_id: &str, count: u64) -> Commit<Self> {
        if count > self.available {
            return Commit::queued().send_to(ORDERS, order_id, order::Message::SoldOut);
        }
        Commit::queued().event(Event::Removed(count)).send_to(ORDERS, order_id, order::Message::Reserved)
    }
}
