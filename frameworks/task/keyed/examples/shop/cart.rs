use libprocess::{Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext, CommitError};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Add { article: String, count: u16, reply: Reply<bool> },
    Checkout(Reply<Option<String>>),
    Expire,
}
wire!(Message, "shop.cart.message");

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Cart(pub(crate) Vec<(String, u16)>);
wire!(Cart, "shop.cart");

impl Durable for Cart {
    type Event = Cart;
    fn apply(&mut self, next: &Cart) {
        *self = next.clone();
    }
}

impl Actor for Cart {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Cart::default()).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let commit = match message {
            Message::Add { article, reply, .. } if article.len() > 128 => Commit::new().reply(reply, false),
            Message::Add { article, count, reply } => {
                let cart = Cart([self.0.clone(), vec![(article, count)]].concat());
                Commit::new().event(cart).remind("expire", mins(30), Message::Expire).reply(reply, true)
            }
            Message::Checkout(reply) if self.0.is_empty() => Commit::new().reply(reply, None),
            Message::Checkout(reply) => {
                let id = format!("{:016x}", ctx.random().bits());
                let emptied = Commit::new().event(Cart::default()).cancel_reminder("expire");
                let placed = emptied.send("order", &id, crate::order::Message::Place(self.0.clone()));
                // While orders pile up, the customer is told to try again later.
                return Ok(ctx.commit_and_reply(self, placed, reply, Some(id)).await.or_else(CommitError::push_back)?);
            }
            Message::Expire => Commit::new().event(Cart::default()),
        };
        Ok(ctx.commit(self, commit).await?)
    }
}
