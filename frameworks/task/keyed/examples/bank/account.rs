use libprocess::{Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext, Config, Keyed};

pub(crate) async fn start(node: &Node) -> Result<(), Exit> {
    // Each idempotency key takes about 300 bytes for this long. So the volume holds those of 100 calls a second.
    let config = Config::new().keep_idempotency_keys(mins(60));
    Keyed::<Account>::start_with(node, "account", (), config).await?.accept_json()
}

#[derive(Debug, Serialize, Deserialize)]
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

impl Wire for Message {
    const NAME: &'static str = "bank.message";
    const VERSION: u16 = 1;
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Event {
    Credited(u64),
    Debited(u64),
}

impl Wire for Event {
    const NAME: &'static str = "bank.event";
    const VERSION: u16 = 1;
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
        let commit = match message {
            Message::Deposit { amount, reply } => {
                Commit::new().event(Event::Credited(amount.into())).reply(reply, self.balance + u64::from(amount))
            }
            Message::Transfer { to, amount, reply } => match self.balance.checked_sub(amount.into()) {
                Some(rest) => Commit::new()
                    .event(Event::Debited(amount.into()))
                    .send("account", to, Message::Credit(amount))
                    .reply(reply, Some(rest)),
                // The refusal is stored too, so that a repeated call cannot succeed later.
                None => Commit::new().reply(reply, None),
            },
            Message::Credit(amount) => Commit::new().event(Event::Credited(amount.into())),
            Message::Balance(reply) => {
                reply.send(self.balance);
                return Ok(());
            }
        };
        Ok(ctx.commit(self, commit).await?)
    }

    fn inspect(&self) -> Inspection {
        Inspection::of(self)
    }
}
