//! A shop with carts that expire, stock, orders and an outside payment service. The guide is `docs/shop.md`.

macro_rules! wire {
    ($type:ty, $name:literal) => {
        impl libprocess::Wire for $type {
            const NAME: &'static str = $name;
            const VERSION: u16 = 1;
        }
    };
}

mod cart;
mod order;
mod stock;
#[cfg(test)]
mod tests;

use mesos_keyed::{Config, Keyed};

async fn start(node: &libprocess::Node, payments: order::Payments) -> Result<(), libprocess::Exit> {
    Keyed::<cart::Cart>::start(node, "cart").await?.accept_json()?;
    Keyed::<stock::Stock>::start(node, "stock").await?.accept_json()?;
    Keyed::<order::Clerk>::start_with(node, "order", payments, Config::new()).await?.accept_json()
}

fn main() -> std::process::ExitCode {
    mesos_keyed::main(async |node| start(node, order::payments_at(std::env::var("PAYMENTS_URL")?)?).await)
}
