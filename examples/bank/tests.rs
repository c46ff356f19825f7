//! Three instances in the simulator. Each seed gives another order of events, and a failure prints its seed.

use std::cell::Cell;

use libprocess::{
    prelude::*,
    testing::{pin_layout, seeds, simulate},
};
use mesos_keyed::{Keys, testing::Program};

use crate::account::{ACCOUNTS, Event, Message, start};

async fn deposit(accounts: &Keys<Message>, reference: &str, key: &str, amount: u32) -> u64 {
    accounts.call(key, reference, |reply| Message::Deposit { amount, reply }, mins(1)).await.unwrap()
}

async fn transfer(accounts: &Keys<Message>, reference: &str, from: &str, to: &str, amount: u32) -> Option<u64> {
    accounts.call(from, reference, |reply| Message::Transfer { to: to.into(), amount, reply }, mins(1)).await.unwrap()
}

async fn balance(accounts: &Keys<Message>, key: &str) -> u64 {
    accounts.call(key, "balance", Message::Balance, mins(1)).await.unwrap()
}

/// Fails if a type changes so that running instances or stored events would be refused. Commit the files.
#[test]
fn types_stay_compatible() {
    pin_layout::<Message>(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/bank/message.layout"));
    pin_layout::<Event>(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/bank/event.layout"));
}

#[test]
fn refused_transfer_stays_refused() {
    simulate(seeds(3).quick(1), async |sim| {
        let program = Program::start(&sim, start).await;
        let accounts = program.keys_of(ACCOUNTS).await;
        assert_eq!(transfer(&accounts, "rent", "ann", "bob", 150).await, None);
        assert_eq!(deposit(&accounts, "salary", "ann", 200).await, 200);
        assert_eq!(transfer(&accounts, "rent", "ann", "bob", 150).await, None);
    });
}

#[test]
fn transfers_take_effect_once_through_faults() {
    simulate(seeds(3).quick(1).once(), async |sim| {
        let program = Program::start(&sim, start).await;
        let accounts = program.keys_of(ACCOUNTS).await;
        deposit(&accounts, "opening", "ann", 10_000).await;
        let transfers = Cell::new(0);
        let pay = async || {
            transfers.set(transfers.get() + 1);
            transfer(&accounts, &transfers.get().to_string(), "ann", "bob", 1).await.unwrap();
        };
        program.with_faults(pay).await;
        assert_eq!(balance(&accounts, "bob").await, transfers.get());
        assert_eq!(balance(&accounts, "ann").await, 10_000 - transfers.get());
    });
}
