//! An order, whose id is its key. It reserves its items one after another, and then charges the customer.
//!
//! There are no transactions across keys. So an order that fails undoes its own work, and releases what it has reserved.

use libprocess::{Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext, KeyedContext, KeyedName};

use crate::{
    payments::{Charge, Payments, Verdict},
    stock::{self, STOCK},
};

pub(crate) const ORDERS: KeyedName<Message> = KeyedName::new("order");

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "shop.order.message", version = 1)]
pub(crate) enum Message {
    /// From a cart, with at least one item.
    Place(Vec<Item>),
    /// From the stock of the item that the order waits for.
    Reserved,
    /// From the same stock, if it has too few units.
    SoldOut,
    /// From the order itself, once all items are reserved.
    Charge,
    /// Replies with the order's items and status.
    Get(Reply<Details>),
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "shop.order.event", version = 1)]
pub(crate) enum Event {
    Placed(Vec<Item>),
    ItemReserved,
    SoldOut,
    Paid,
    Declined,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Item {
    pub(crate) article: String,
    pub(crate) count: u16,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum Status {
    /// There is no such order, or the cart's message is still on its way.
    #[default]
    NotPlaced,
    /// It is reserving its items, or waits for the payment service.
    Pending,
    SoldOut,
    Paid,
    Declined,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Details {
    pub(crate) items: Vec<Item>,
    pub(crate) status: Status,
}

pub(crate) struct Order<P> {
    items: Vec<Item>,
    /// The first this many items have been reserved.
    reserved: usize,
    status: Status,
    /// It is not stored. Each order gets a clone when it starts.
    payments: P,
}

impl<P: Payments> Durable for Order<P> {
    type Event = Event;

    fn apply(&mut self, event: &Event) {
        match event {
            Event::Placed(items) => {
                self.items = items.clone();
                self.status = Status::Pending;
            }
            Event::ItemReserved => self.reserved += 1,
            Event::SoldOut => self.status = Status::SoldOut,
            Event::Paid => self.status = Status::Paid,
            Event::Declined => self.status = Status::Declined,
        }
    }
}

impl<P: Payments> Actor for Order<P> {
    type Args = P;
    type Message = Message;

    async fn start(payments: P, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Order { items: Vec::new(), reserved: 0, status: Status::NotPlaced, payments }).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Place(items) => ctx.commit(self, Self::place(items, ctx.key())).await?,
            Message::Reserved => ctx.commit(self, self.on_reserved(ctx.key())).await?,
            Message::SoldOut => ctx.commit(self, self.release_items().event(Event::SoldOut)).await?,
            Message::Charge => self.charge(ctx).await?,
            Message::Get(reply) => reply.send(Details { items: self.items.clone(), status: self.status }),
        }
        Ok(())
    }
}

impl<P: Payments> Order<P> {
    fn place(items: Vec<Item>, order_id: &str) -> Commit<Self> {
        Self::reserve_or_charge(items.first(), order_id).event(Event::Placed(items))
    }

    fn on_reserved(&self, order_id: &str) -> Commit<Self> {
        // `self.reserved` does not count this item yet, since events are applied once they are stored.
        let next_item = self.items.get(self.reserved + 1);
        Self::reserve_or_charge(next_item, order_id).event(Event::ItemReserved)
    }

    /// A commit with the message for the next step.
    fn reserve_or_charge(next_item: Option<&Item>, order_id: &str) -> Commit<Self> {
        match next_item {
            Some(Item { article, count }) => {
                let reserve = stock::Message::Reserve { order_id: order_id.to_owned(), count: *count };
                Commit::new().send_to(STOCK, article, reserve)
            }
            None => Commit::new().send_to(ORDERS, order_id, Message::Charge),
        }
    }

    /// If the payment service fails, or this host crashes before the commit, the order gets `Charge` again. The message's id is
    /// the same each time, so the service recognises the repeat, and charges the customer once.
    async fn charge(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let id = ctx.message_id().ok_or_else(|| Exit::failed("Charge must be sent in a commit"))?;
        let charge = Charge { id, order_id: ctx.key().to_owned(), items: self.items.clone() };
        let commit = match self.payments.charge(charge).await? {
            Verdict::Accepted => Commit::new().event(Event::Paid),
            Verdict::Declined => self.release_items().event(Event::Declined),
        };
        Ok(ctx.commit(self, commit).await?)
    }

    /// A commit that returns the reserved items to the stock.
    fn release_items(&self) -> Commit<Self> {
        let mut commit = Commit::new();
        for Item { article, count } in &self.items[..self.reserved] {
            commit = commit.send_to(STOCK, article, stock::Message::Release { count: *count });
        }
        commit
    }
}
