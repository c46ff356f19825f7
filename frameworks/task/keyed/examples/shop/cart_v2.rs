//! For the tests: the next version of the cart, whose message has another layout.

use libprocess::{Conversions, Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext, CommitError};

use crate::{cart as v1, order};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Expire,
    Checkout(Reply<Option<String>>),
    Add { count: u16, gift_note: Option<String>, article: String, reply: Reply<bool> },
}

impl Wire for Message {
    const NAME: &'static str = v1::Message::NAME;
    const VERSION: u16 = 2;

    fn conversions() -> Conversions<Self> {
        let up = |message| match message {
            v1::Message::Add { article, count, reply } => Message::Add { count, gift_note: None, article, reply },
            v1::Message::Checkout(reply) => Message::Checkout(reply),
            v1::Message::Expire => Message::Expire,
        };
        Conversions::new().up(up).down(|message| {
            Ok(match message {
                Message::Add { count, article, reply, .. } => v1::Message::Add { article, count, reply },
                Message::Checkout(reply) => v1::Message::Checkout(reply),
                Message::Expire => v1::Message::Expire,
            })
        })
    }
}

pub(crate) struct Cart(Vec<(String, u16)>);

impl Durable for Cart {
    type Event = v1::Cart;

    fn apply(&mut self, next: &v1::Cart) {
        self.0 = next.0.clone();
    }
}

impl Actor for Cart {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Cart(Vec::new())).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let commit = match message {
            Message::Add { article, count, reply, .. } => {
                let cart = v1::Cart([self.0.clone(), vec![(article, count)]].concat());
                Commit::new().event(cart).remind("expire", mins(30), Message::Expire).reply(reply, true)
            }
            Message::Checkout(reply) if self.0.is_empty() => Commit::new().reply(reply, None),
            Message::Checkout(reply) => {
                let id = format!("{:016x}", ctx.random().bits());
                let emptied = Commit::new().event(v1::Cart::default()).cancel_reminder("expire");
                let placed = emptied.send("order", &id, order::Message::Place(self.0.clone()));
                // While orders pile up, the customer is told to try again later.
                return Ok(ctx.commit_and_reply(self, placed, reply, Some(id)).await.or_else(CommitError::push_back)?);
            }
            Message::Expire => Commit::new().event(v1::Cart::default()),
        };
        Ok(ctx.commit(self, commit).await?)
    }
}
