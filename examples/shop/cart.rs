//! A shopping cart. Its key is any id that the customer's client chooses.

use std::time::Duration;

use libprocess::{Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext, KeyedName};

use crate::order::{self, Item, ORDERS};

pub(crate) const CARTS: KeyedName<Message> = KeyedName::new("cart");

/// A cart is deleted this long after its last change.
pub(crate) const LIFETIME: Duration = mins(30);
const MAX_ITEMS: usize = 100;
/// An article's name is the key of its stock, and keys have this limit.
const MAX_ARTICLE_BYTES: usize = 128;

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "shop.cart.message", version = 1)]
pub(crate) enum Message {
    /// Replies with `false` if the cart is full, or the article's name is too long.
    Add { article: String, count: u16, reply: Reply<bool> },
    /// Turns the cart into an order, and replies with the order's id. An empty cart replies with `None`.
    ///
    /// The reply is stored too. A client that repeats the call with the same `Idempotency-Key` header gets the same id.
    Checkout(Reply<Option<String>>),
    /// The cart's own reminder.
    Expire,
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "shop.cart.event", version = 1)]
pub(crate) enum Event {
    Added(Item),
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
            Message::Add { article, count, reply } => ctx.commit(self, self.add(Item { article, count }, reply)).await?,
            Message::Checkout(reply) => self.check_out(reply, ctx).await?,
            Message::Expire => ctx.commit(self, Commit::new().forget()).await?,
        }
        Ok(())
    }
}

impl Cart {
    fn add(&self, item: Item, reply: Reply<bool>) -> Commit<Self> {
        if self.items.len() >= MAX_ITEMS || item.article.len() > MAX_ARTICLE_BYTES {
            return Commit::new().reply(reply, false);
        }
        // A reminder is a stored timer. This one replaces the previous one, which has the same name.
        Commit::new().event(Event::Added(item)).remind("expire", LIFETIME, Message::Expire).reply(reply, true)
    }

    async fn check_out(&mut self, reply: Reply<Option<String>>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if self.items.is_empty() {
            return Ok(ctx.commit(self, Commit::new().reply(reply, None)).await?);
        }
        let order_id = format!("{:016x}", ctx.random().bits());
        // `forget` deletes the cart and its reminder, in the same write that places the order.
        let commit = Commit::new().forget().send_to(ORDERS, &order_id, order::Message::Place(self.items.clone()));
        if let Err(error) = ctx.commit_and_reply(self, commit, reply, Some(order_id)).await {
            // While too many orders wait, nothing is stored, and the customer gets status 429. Other errors fail the handler.
            error.push_back()?;
        }
        Ok(())
    }
}
