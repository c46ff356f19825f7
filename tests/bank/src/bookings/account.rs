use std::{collections::VecDeque, time::Duration};

use libprocess::{Durable, prelude::*};
use mesos_keyed::{Keyed, KeyedContext};

pub(crate) async fn start(node: &Node) -> Result<(), Exit> {
    Keyed::<Account>::start(node, "account").await?;
    Ok(())
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Deposits, or withdraws a negative amount, once for each number. Replies with the new balance, or `None` to refuse.
    Book { number: u64, amount: i64, reply: Reply<Option<u64>> },
    /// Books after a delay, even if the account's host is lost meanwhile.
    BookLater { number: u64, amount: i64, delay: Duration, reply: Reply<()> },
    /// The reminder that `BookLater` sets.
    Due { number: u64, amount: i64 },
    /// A new account has 0.
    Balance(Reply<u64>),
}

impl Wire for Message {
    const NAME: &'static str = "bank.message";
    const VERSION: u16 = 1;
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) number: u64,
    pub(crate) is_accepted: bool,
    pub(crate) balance: u64,
}

impl Wire for Event {
    const NAME: &'static str = "bank.event";
    const VERSION: u16 = 1;
}

/// The last 1,000 bookings of one key, newest first.
struct Account(VecDeque<Event>);

impl Durable for Account {
    type Event = Event;

    fn apply(&mut self, event: &Event) {
        self.0.push_front(event.clone());
        self.0.truncate(1000);
    }

    fn compact(&self) -> Option<Vec<Event>> {
        Some(self.0.iter().rev().cloned().collect())
    }
}

impl Actor for Account {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Account(VecDeque::new())).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let balance = self.0.front().map_or(0, |last| last.balance);
        let mut book = async |number, amount| -> Result<Option<u64>, Exit> {
            if let Some(earlier) = self.0.iter().find(|event| event.number == number) {
                return Ok(earlier.is_accepted.then_some(earlier.balance));
            }
            let after = balance.checked_add_signed(amount);
            ctx.persist(self, Event { number, is_accepted: after.is_some(), balance: after.unwrap_or(balance) }).await?;
            Ok(after)
        };
        match message {
            Message::Book { number, amount, reply } => reply.send(book(number, amount).await?),
            Message::BookLater { number, amount, delay, reply } => {
                ctx.remind(&number.to_string(), delay, Message::Due { number, amount }).await?;
                reply.send(());
            }
            Message::Due { number, amount } => _ = book(number, amount).await?,
            Message::Balance(reply) => reply.send(balance),
        }
        Ok(())
    }
}
