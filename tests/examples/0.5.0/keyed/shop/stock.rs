use libprocess::{Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Restock { count: u32, reply: Reply<u64> },
    Reserve { order: String, count: u16 },
    Release(u16),
}
wire!(Message, "shop.stock.message");

#[derive(Serialize, Deserialize)]
pub(crate) struct Stock(u64);
wire!(Stock, "shop.stock");

impl Durable for Stock {
    type Event = Stock;
    fn apply(&mut self, next: &Stock) {
        self.0 = next.0;
    }
    fn compact(&self) -> Option<Vec<Stock>> {
        Some(vec![Stock(self.0)])
    }
}

impl Actor for Stock {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Stock(0)).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let commit = match message {
            Message::Restock { count, reply } => Commit::new().event(Stock(self.0 + u64::from(count))).reply(reply, self.0),
            Message::Reserve { order, count } => match self.0.checked_sub(count.into()) {
                Some(left) => Commit::new().event(Stock(left)).send("order", order, crate::order::Message::Reserved),
                None => Commit::new().send("order", order, crate::order::Message::SoldOut),
            },
            Message::Release(count) => Commit::new().event(Stock(self.0 + u64::from(count))),
        };
        Ok(ctx.commit(self, commit).await?)
    }
}
