//! The next version of the example `shop`. Its cart has another message type, and its orders pay with reqwest.

#[expect(dead_code, reason = "the next version needs only its messages and events")]
#[path = "../../../examples/shop/cart.rs"]
mod cart;
#[path = "../../../examples/shop/tests/cart_v2.rs"]
mod cart_v2;
#[path = "../../../examples/shop/order.rs"]
mod order;
#[expect(dead_code, reason = "it has another client for payments")]
#[path = "../../../examples/shop/payments.rs"]
mod payments;
#[path = "../../../examples/shop/stock.rs"]
mod stock;

use std::process::ExitCode;

use libprocess::{metrics::Counter, prelude::*};
use mesos_http_client::Proxy;
use mesos_keyed::Config;

use crate::payments::{Charge, Payments, Verdict};

#[derive(Clone)]
struct ReqwestPayments {
    client: reqwest::Client,
    url: String,
    charges: Counter,
}

impl Payments for ReqwestPayments {
    async fn charge(&self, charge: Charge) -> Result<Verdict, Exit> {
        self.charges.increment();
        let response = self.client.post(format!("{}/charges", self.url)).json(&charge).send().await?;
        if response.status() == 402 {
            return Ok(Verdict::Declined);
        }
        response.error_for_status()?;
        Ok(Verdict::Accepted)
    }
}

fn main() -> ExitCode {
    mesos_keyed::main(async |node| {
        let client = mesos_http_client::builder(Proxy::None).timeout(secs(10)).build()?;
        let charges = node.metrics().counter("shop/charges");
        let payments = ReqwestPayments { client, url: std::env::var("PAYMENTS_URL")?, charges };
        cart_v2::CARTS.start::<cart_v2::Cart>(node).await?.accept_json()?;
        stock::STOCK.start::<stock::Stock>(node).await?.accept_json()?;
        order::ORDERS.start_with::<order::Order<ReqwestPayments>>(node, payments, Config::new()).await?.accept_json()
    })
}
