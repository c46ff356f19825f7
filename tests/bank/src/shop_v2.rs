//! The next version of the example `shop`. Its cart has another message type, and its handlers pay with reqwest.

macro_rules! wire {
    ($type:ty, $name:literal) => {
        impl libprocess::Wire for $type {
            const NAME: &'static str = $name;
            const VERSION: u16 = 1;
        }
    };
}

#[path = "../../../frameworks/task/keyed/examples/shop/cart.rs"]
mod cart;
#[path = "../../../frameworks/task/keyed/examples/shop/cart_v2.rs"]
mod cart_v2;
#[expect(dead_code, reason = "it has another client for payments")]
#[path = "../../../frameworks/task/keyed/examples/shop/order.rs"]
mod order;
#[path = "../../../frameworks/task/keyed/examples/shop/stock.rs"]
mod stock;

use std::{process::ExitCode, sync::Arc};

use libprocess::prelude::*;
use mesos_http_client::Proxy;
use mesos_keyed::{Config, Keyed};

fn payments(node: &Node, url: String) -> Result<order::Payments, Exit> {
    let client = mesos_http_client::builder(Proxy::None).timeout(secs(10)).build()?;
    let charges = node.metrics().counter("shop/charges");
    Ok(Arc::new(move |request| {
        charges.increment();
        let sending = client.post(format!("{url}{}", request.path)).body(request.body).send();
        Box::pin(async { Ok(sending.await.map_err(|error| error.to_string())?.status().as_u16()) })
    }))
}

fn main() -> ExitCode {
    mesos_keyed::main(async |node| {
        let payments = payments(node, std::env::var("PAYMENTS_URL")?)?;
        Keyed::<cart_v2::Cart>::start(node, "cart").await?.accept_json()?;
        Keyed::<stock::Stock>::start(node, "stock").await?.accept_json()?;
        Keyed::<order::Clerk>::start_with(node, "order", payments, Config::new()).await?.accept_json()
    })
}
