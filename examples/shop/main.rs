//! A shop with carts, stock and orders, and an outside payment service. The guide is `docs/shop.md`.
//!
//! Each cart, article and order is a *keyed actor*: it starts at its first message, and its state is a list of events on three
//! hosts. A handler changes it with one `Commit`, which stores events, messages to other keys and the reply, all or nothing.
//! Each of those messages takes effect once, even if hosts crash, so this program needs no retry loop.
//!
//! ```text
//!   customer ── Add, Checkout ──▶ cart ── Place ──▶ order ── Reserve, Release ───▶ stock
//!                                                     │    ◀── Reserved, SoldOut ──
//!                                                     └── Charge ──▶ payment service
//! ```

mod cart;
mod order;
mod payments;
mod stock;
#[cfg(test)]
mod tests;

use std::{env, process::ExitCode};

use libprocess::prelude::*;
use mesos_keyed::Config;

use crate::{
    cart::{CARTS, Cart},
    order::{ORDERS, Order},
    payments::{HttpPayments, Payments},
    stock::{STOCK, Stock},
};

/// `accept_json` lets HTTP clients send those messages that have a `Reply`. Only the shop's own actors can send the others.
async fn start<P: Payments>(node: &Node, payments: P) -> Result<(), Exit> {
    CARTS.start::<Cart>(node).await?.accept_json()?;
    STOCK.start::<Stock>(node).await?.accept_json()?;
    ORDERS.start_with::<Order<P>>(node, payments, Config::new()).await?.accept_json()
}

fn main() -> ExitCode {
    mesos_keyed::main(async |node| {
        let url = env::var("PAYMENTS_URL").map_err(|_| Exit::failed("set PAYMENTS_URL to the payment service's URL"))?;
        start(node, HttpPayments::new(url)?).await
    })
}
