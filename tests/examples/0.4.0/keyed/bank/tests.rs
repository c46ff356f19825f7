//! Three instances in the simulator. Each seed gives another order of events, and a failure prints its seed.

use libprocess::{
    prelude::*,
    testing::{Sim, pin_layout, seeds, simulate},
};
use mesos_keyed::{Keys, testing};

use crate::{
    account::{Event, Message, start},
    client::{ask, book, transfer},
};

/// A bank in which ann has 100.
async fn bank(sim: &Sim) -> (Vec<Node>, Keys<Message>) {
    let nodes = testing::group(sim, 3, start).await;
    let client = sim.node("10.0.0.100:4000").start().await;
    let accounts = Keys::connect(&client, "account", Vec::from_iter(nodes.iter().map(Node::address))).await.unwrap();
    book(&accounts, "ann", 0, 100).await.unwrap();
    (nodes, accounts)
}

/// Fails if a type changes so that running instances or stored events would be refused. Commit the files.
#[test]
fn types_stay_compatible() {
    pin_layout::<Message>(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/bank/message.layout"));
    pin_layout::<Event>(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/bank/event.layout"));
}

#[test]
fn refused_transfer_stays_refused() {
    simulate(seeds(3), async |sim| {
        let (_nodes, accounts) = bank(&sim).await;
        assert!(transfer(&accounts, 1, "ann", "bob", 150).await.is_err());
        book(&accounts, "ann", 2, 100).await.unwrap();
        assert!(transfer(&accounts, 1, "ann", "bob", 150).await.is_err());
        assert_eq!(ask(&accounts, "ann", Message::Balance).await, Ok(200));
    });
}

#[test]
fn transfers_and_reminders_survive_any_crash() {
    for victim in 0..3 {
        simulate(seeds(2), async move |sim| {
            let (nodes, accounts) = bank(&sim).await;
            transfer(&accounts, 1, "ann", "bob", 30).await.unwrap();
            ask(&accounts, "bob", |reply| Message::BookLater { number: 2, amount: 5, delay: secs(10), reply })
                .await
                .unwrap();

            sim.crash(&nodes[victim]);
            sim.clock().advance(secs(15)).await;
            assert_eq!(ask(&accounts, "bob", Message::Balance).await, Ok(35));

            transfer(&accounts, 1, "ann", "bob", 30).await.unwrap();
            assert_eq!(ask(&accounts, "ann", Message::Balance).await, Ok(70));
            assert_eq!(ask(&accounts, "bob", Message::Balance).await, Ok(35));
        });
    }
}
