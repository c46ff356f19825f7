//! A bank account. There is one actor for each account's name.

use libprocess::{Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext, KeyedName};

pub(crate) const ACCOUNTS: KeyedName<Message> = KeyedName::new("account");

pub(crate) async fn start(node: &Node) -> Result<(), Exit> {
    // Each idempotency key takes about 300 bytes for 24 hours. So a volume of 1,024 MiB holds those of 10 calls a second.
    ACCOUNTS.start::<Account>(node).await?.accept_json()
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "bank.message", version = 1)]
pub(crate) enum Message {
    /// Replies with the new balance.
    Deposit { amount: u32, reply: Reply<u64> },
    /// Replies with the new balance, or with `None` if it is too low.
    Transfer { to: String, amount: u32, reply: Reply<Option<u64>> },
    /// A new account has 0.
    Balance(Reply<u64>),
    /// The second half of a transfer. It has no `Reply`, so JSON cannot send it.
    Credit(u32),
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "bank.event", version = 1)]
pub(crate) enum Event {
    Credited(u64),
    Debited(u64),
}

#[derive(Default, Serialize)]
struct Account {
    balance: u64,
}

impl Durable for Account {
    type Event = Event;

    fn apply(&mut self, event: &Event) {
        match event {
            Event::Credited(amount) => self.balance += amount,
            Event::Debited(amount) => self.balance -= amount,
        }
    }

    /// One event replaces a long history.
    fn compact(&self) -> Option<Vec<Event>> {
        Some(vec![Event::Credited(self.balance)])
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
            Message::Deposit { amount, reply } => ctx.commit(self, self.deposit(amount, reply)).await?,
            Message::Transfer { to, amount, reply } => ctx.commit(self, self.transfer(&to, amount, reply)).await?,
            Message::Balance(reply) => reply.send(self.balance),
            Message::Credit(amount) => ctx.commit(self, Commit::queued().event(Event::Credited(amount.into()))).await?,
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection::of(self)
    }
}

impl Account {
    fn deposit(&self, amount: u32, reply: Reply<u64>) -> Commit<Self> {
        let new_balance = self.balance + u64::from(amount);
        Commit::queued().event(Event::Credited(amount.into())).reply(reply, new_balance)
    }

    fn transfer(&self, to: &str, amount: u32, reply: Reply<Option<u64>>) -> Commit<Self> {
        let Some(new_balance) = self.balance.checked_sub(amount.into()) else {
            // The refusal is stored too, so that a repeated call cannot succeed later.
            return Commit::queued().reply(reply, None);
        };
        Commit::queued()
            .event(Event::Debited(amount.into()))
            .send_to(ACCOUNTS, to, Message::Credit(amount))
            .reply(reply, Some(new_balance))
    }
}
