//! Runs the copies of a program in the simulator.

use std::net::{Ipv4Addr, SocketAddr};

use libprocess::{prelude::*, testing::Sim};

/// Starts `count` nodes that form one group, each with a journal. `start` is the function that the program passes to
/// [`main`](crate::main). Call it once in a simulation.
///
/// # Panics
/// If `start` fails.
pub async fn group(sim: &Sim, count: u8, start: impl AsyncFn(&Node) -> Result<(), Exit>) -> Vec<Node> {
    let addresses = (1..=count).map(|host| SocketAddr::from((Ipv4Addr::new(10, 200, 0, host), 31000)));
    let mut nodes = Vec::new();
    for address in addresses {
        let node = sim.node(&address.to_string()).shut_down_on_failure(secs(5)).start().await;
        node.open_journal("/journal").await.expect("cannot open the journal");
        node.join(nodes.iter().map(Node::address)).expect("cannot join the group");
        start(&node).await.expect("the program failed to start");
        nodes.push(node);
    }
    nodes
}

/// Stops a node as SIGTERM stops a copy: it leaves the group, and drains its mailboxes.
pub async fn stop(node: &Node) {
    crate::program::stop(node, secs(5)).await;
}
