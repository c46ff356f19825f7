//! Three copies in the simulator. Each seed gives another order of events, and a failure prints its seed.

use std::net::SocketAddr;

use libprocess::{
    prelude::*,
    testing::{pin_layout, seeds, simulate},
};
use mesos_task::testing;

use crate::{counter::Request, pinger::GetPeers, start};

async fn peers_of(node: &Node) -> Vec<SocketAddr> {
    let pinger = node.pid::<GetPeers>(&Address::new("pinger", node.address()));
    pinger.ask(GetPeers, secs(1)).await.unwrap().into_iter().collect()
}

/// Fails if `Request` changes so that running copies would refuse it. Commit the file.
#[test]
fn request_stays_compatible() {
    pin_layout::<Request>(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/ping/request.layout"));
}

#[test]
fn each_copy_reaches_the_others() {
    simulate(seeds(10), async |sim| {
        let nodes = testing::group(&sim, 3, start).await;
        sim.clock().advance(secs(3)).await;
        for node in &nodes {
            assert_eq!(peers_of(node).await.len(), 2);
        }
    });
}

#[test]
fn stopped_and_crashed_copies_are_dropped() {
    simulate(seeds(10), async |sim| {
        let nodes = testing::group(&sim, 3, start).await;
        sim.clock().advance(secs(3)).await;
        testing::stop(&nodes[2]).await;
        assert_eq!(peers_of(&nodes[0]).await, [nodes[1].address()]);

        sim.crash(&nodes[1]);
        sim.clock().advance(secs(20)).await;
        assert_eq!(peers_of(&nodes[0]).await, []);
    });
}
