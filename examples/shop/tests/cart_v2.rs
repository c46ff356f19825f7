//! The next version of the cart, whose message has another layout. The tests roll it out while customers check out.

use libprocess::{Conversions, Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext, KeyedName};

use crate::{
    cart::{self as v1, Event, LIFETIME},
    order::{self, Item, ORDERS},
};

pub(crate) const CARTS: KeyedName<Message> = KeyedName::new("cart");

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "shop.cart.message", version = 2, conversions = from_and_to_v1)]
pub(crate) enum Message {
    Expire,
    Checkout(Reply<Option<String>>),
    Add { count: u16, gift_note: Option<String>, article: String, reply: Reply<bool> },
}

fn from_and_to_v1() -> Conversions<Message> {
    let up = |message| match message {
        v1::Message::Add { article, count, reply } => Message::Add { count, gift_note: None, article, reply },
        v1::Message::Checkout(reply) => Message::Checkout(reply),
        v1::Message::Expire => Message::Expire,
    };
    let down = |message| match message {
        Message::Add { count, article, reply, .. } => Ok(v1::Message::Add { article, count, reply }),
        Message::Checkout(reply) => Ok(v1::Message::Checkout(reply)),
        Message::Expire => Ok(v1::Message::Expire),
    };
    Conversions::new().up(up).down(down)
}

#[derive(Default)]
pub(crate) struct Cart {
    items: Vec<Item>,
}

impl Durable for Cart {
    type Event = Event;

    fn apply(&mut self, event: &Event) {
        match event {
            Event::Added(item) => self.items.push(item.clone()),
        }
    }
}

impl Actor for Cart {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Cart::default()).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Add { article, count, reply, .. } => {
                let commit = Commit::new().event(Event::Added(Item { article, count }));
                ctx.commit(self, commit.remind("expire", LIFETIME, Message::Expire).reply(reply, true)).await?;
            }
            Message::Checkout(reply) if self.items.is_empty() => ctx.commit(self, Commit::new().reply(reply, None)).await?,
            Message::Checkout(reply) => {
                let order_id = format!("{:016x}", ctx.random().bits());
                let commit = Commit::new().forget().send_to(ORDERS, &order_id, order::Message::Place(self.items.clone()));
                if let Err(error) = ctx.commit_and_reply(self, commit, reply, Some(order_id)).await {
                    error.push_back()?;
                }
            }
            Message::Expire => ctx.commit(self, Commit::new().forget()).await?,
        }
        Ok(())
    }
}
