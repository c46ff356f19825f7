use libprocess::{Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext, KeyedContext};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Replies with the new balance.
    Deposit {
        amount: u64,
        reply: Reply<u64>,
    },
    /// Replies with the new balance.
    Transfer {
        to: String,
        amount: u64,
        reply: Reply<u64>,
    },
    /// Sets two reminders that each credit the amount: one with a commit, and one with `ctx.remind`.
    DepositTwiceLater {
        amount: u64,
        seconds: u64,
        reply: Reply<()>,
    },
    /// Sends `Poison`, and then a credit, which has to wait behind it.
    SendPoison {
        to: String,
        amount: u64,
        reply: Reply<()>,
    },
    Balance(Reply<u64>),
    Credit(u64),
    /// Its handler always fails.
    Poison,
}

impl Wire for Message {
    const NAME: &'static str = "ledger.account.message";
    const VERSION: u16 = 1;
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Event {
    Credited(u64),
    Debited(u64),
}

impl Wire for Event {
    const NAME: &'static str = "ledger.account.event";
    const VERSION: u16 = 1;
}

#[derive(Default)]
pub(crate) struct Account {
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
                Commit::new().event(Event::Credited(amount)).reply(reply, self.balance + amount)
            }
            Message::Transfer { to, amount, reply } => {
                let rest = self.balance.checked_sub(amount).ok_or_else(|| Exit::failed("the balance is too low"))?;
                Commit::new().event(Event::Debited(amount)).send("account", to, Message::Credit(amount)).reply(reply, rest)
            }
            Message::DepositTwiceLater { amount, seconds, reply } => {
                ctx.remind("plain", secs(seconds), Message::Credit(amount)).await?;
                Commit::new().remind("committed", secs(seconds), Message::Credit(amount)).reply(reply, ())
            }
            Message::SendPoison { to, amount, reply } => {
                let poison = Commit::new().send("account", &to, Message::Poison);
                poison.send("account", &to, Message::Credit(amount)).reply(reply, ())
            }
            Message::Balance(reply) => {
                reply.send(self.balance);
                return Ok(());
            }
            Message::Credit(amount) => Commit::new().event(Event::Credited(amount)),
            Message::Poison => return Err(Exit::failed("this message always fails")),
        };
        Ok(ctx.commit(self, commit).await?)
    }
}
