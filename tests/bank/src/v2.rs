//! The next version of `bank-bookings`. Its event has another layout, which is converted in both directions.

#[expect(dead_code, reason = "only the types of the first version are needed")]
#[path = "bookings/account.rs"]
mod v1;

use std::{collections::BTreeMap, process::ExitCode};

use libprocess::{Conversions, Durable, prelude::*};
use mesos_keyed::{Keyed, KeyedContext};

use self::v1::Message;

#[derive(Debug, Serialize, Deserialize)]
enum Event {
    Accepted { balance: u64, number: u64 },
    Refused { balance: u64, number: u64 },
}

impl Wire for Event {
    const NAME: &'static str = v1::Event::NAME;
    const VERSION: u16 = 2;

    fn conversions() -> Conversions<Self> {
        Conversions::new().up(from_v1).down(|event| Ok(to_v1(&event)))
    }
}

fn from_v1(v1::Event { number, is_accepted, balance }: v1::Event) -> Event {
    if is_accepted { Event::Accepted { balance, number } } else { Event::Refused { balance, number } }
}

fn to_v1(event: &Event) -> v1::Event {
    match *event {
        Event::Accepted { balance, number } => v1::Event { number, is_accepted: true, balance },
        Event::Refused { balance, number } => v1::Event { number, is_accepted: false, balance },
    }
}

#[derive(Default)]
struct Account {
    balance: u64,
    replies: BTreeMap<u64, Option<u64>>,
}

impl Durable for Account {
    type Event = Event;

    fn apply(&mut self, event: &Event) {
        let v1::Event { number, is_accepted, balance } = to_v1(event);
        self.balance = balance;
        self.replies.insert(number, is_accepted.then_some(balance));
    }
}

impl Actor for Account {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Account::default()).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Book { number, amount, reply } => reply.send(self.book(number, amount, ctx).await?),
            Message::BookLater { number, amount, delay, reply } => {
                ctx.remind(&number.to_string(), delay, Message::Due { number, amount }).await?;
                reply.send(());
            }
            Message::Due { number, amount } => _ = self.book(number, amount, ctx).await?,
            Message::Balance(reply) => reply.send(self.balance),
        }
        Ok(())
    }
}

impl Account {
    async fn book(&mut self, number: u64, amount: i64, ctx: &mut Context<Self>) -> Result<Option<u64>, Exit> {
        if !self.replies.contains_key(&number) {
            let event = match self.balance.checked_add_signed(amount) {
                Some(balance) => Event::Accepted { balance, number },
                None => Event::Refused { balance: self.balance, number },
            };
            ctx.persist(self, event).await?;
        }
        Ok(self.replies[&number])
    }
}

fn main() -> ExitCode {
    mesos_keyed::main(async |node| {
        Keyed::<Account>::start(node, "account").await?;
        Ok(())
    })
}
