use libprocess::{Durable, http, prelude::*};
use mesos_keyed::{Commit, CommitContext, KeyedContext};

/// Sends a request to the payment service. Tests replace it.
pub(crate) type Payments = std::sync::Arc<dyn Fn(http::Request) -> http::Deciding<Result<u16, String>> + Send + Sync>;

pub(crate) fn payments_at(url: String) -> Result<Payments, Exit> {
    let client = http::Client::start()?;
    // Further orders wait here, where they do not time out. That slows their inboxes down, and in the end the checkouts.
    let slots = std::sync::Arc::new(tokio::sync::Semaphore::new(16));
    Ok(std::sync::Arc::new(move |request| {
        let (client, url, slots) = (client.clone(), url.clone(), slots.clone());
        Box::pin(async move {
            let _slot = slots.acquire().await;
            Ok(client.send(&url, request, secs(10)).await?.status)
        })
    }))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Place(Vec<(String, u16)>),
    Reserved,
    SoldOut,
    Get(Reply<Order>),
}
wire!(Message, "shop.order.message");

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) items: Vec<(String, u16)>,
    pub(crate) reserved: usize,
    pub(crate) is_paid: Option<bool>,
}
wire!(Order, "shop.order");

pub(crate) struct Clerk(Order, Payments);

impl Durable for Clerk {
    type Event = Order;
    fn apply(&mut self, next: &Order) {
        self.0 = next.clone();
    }
}

impl Actor for Clerk {
    type Args = Payments;
    type Message = Message;

    async fn start(payments: Payments, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Clerk(Order::default(), payments)).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let mut order = self.0.clone();
        match message {
            Message::Place(items) => order.items = items,
            Message::Reserved => order.reserved += 1,
            Message::SoldOut => order.is_paid = Some(false),
            Message::Get(reply) => {
                reply.send(order);
                return Ok(());
            }
        }
        let mut commit = Commit::new();
        if order.reserved == order.items.len() {
            let charge = http::Request::post("/charges", &(ctx.message_id(), ctx.key(), &order.items));
            order.is_paid = match self.1(charge).await.map_err(Exit::failed)? {
                status @ (200 | 402) => Some(status == 200),
                status => return Err(Exit::failed(format!("the payment service responded with {status}"))),
            };
        } else if order.is_paid.is_none() {
            let (article, count) = &order.items[order.reserved];
            commit =
                commit.send("stock", article, crate::stock::Message::Reserve { order: ctx.key().into(), count: *count });
        }
        if order.is_paid == Some(false) {
            for (article, count) in &order.items[..order.reserved] {
                commit = commit.send("stock", article, crate::stock::Message::Release(*count));
            }
        }
        Ok(ctx.commit(self, commit.event(order)).await?)
    }
}
