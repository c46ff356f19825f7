//! Masters that meet a group which was restored or recovered without them.

use std::path::Path;

use libprocess::http::Request;
use libprocess::prelude::*;
use libprocess::testing::{Sim, seeds, simulate};
use libprocess_raft::StateMachine;

use super::kit::Stage;
use crate::replicated::{Recovery, Replicated, backup_file};
use crate::{Config, Flags, restore, start};

const GROUP: [&str; 3] = ["10.0.0.1:5050", "10.0.0.2:5050", "10.0.0.3:5050"];

fn alone() -> Config {
    Flags { work_dir: Some("/m".into()), ..Flags::default() }.into()
}

fn member() -> Config {
    alone().masters(GROUP.join(","))
}

async fn boot(sim: &Sim, address: &str) -> Node {
    sim.node(address).role(Role::Master).start().await
}

fn leaders(nodes: &[Node]) -> Vec<&Node> {
    nodes.iter().filter(|node| node.metrics().gauge("master/elected").value() > 0.0).collect()
}

async fn is_fenced(node: &Node) -> bool {
    node.disk().exists(Path::new("/m/raft/superseded")).await.unwrap()
}

/// Three running masters, and a backup of theirs.
async fn group(sim: &Sim) -> (Vec<Node>, Vec<u8>) {
    let mut nodes = Vec::new();
    for address in GROUP {
        let node = boot(sim, address).await;
        start(&node, member()).await.unwrap();
        nodes.push(node);
    }
    sim.clock().advance(secs(10)).await;
    // A master stores that an entry is committed only with a later write. Without one, it may restart without a registry, and
    // then waits for a quorum as an empty master does.
    let weights = Request::post("/master/weights", &serde_json::json!([{ "role": "eng", "weight": 2.0 }]));
    let response = leaders(&nodes)[0].handle_request(Request { method: "PUT".into(), ..weights }).await;
    assert!(response.is_success(), "{response:?}");
    sim.clock().advance(secs(1)).await;
    let request = Request { method: "POST".into(), ..Request::get("/master/registry/backup") };
    let backup = leaders(&nodes)[0].handle_request(request).await.stream.unwrap().read_all(1 << 20).await.unwrap();
    (nodes, backup)
}

#[test]
fn returning_majority_stops_after_a_restore() {
    simulate(seeds(3), async |sim| {
        let (nodes, backup) = group(&sim).await;
        nodes.iter().for_each(|node| sim.kill(node));
        let restored = sim.restart(&nodes[0]).await;
        restored.disk().remove(Path::new("/m")).await.unwrap();
        restore(&restored, Path::new("/m"), &backup).await.unwrap();
        start(&restored, alone()).await.unwrap();

        let mut returned = Vec::new();
        for node in &nodes[1..] {
            let node = sim.restart(node).await;
            start(&node, member()).await.unwrap();
            returned.push(node);
        }
        sim.clock().advance(secs(10)).await;
        assert!(leaders(&returned).is_empty());
        for node in &returned {
            sim.kill(node);
            let error = start(&sim.restart(node).await, member()).await.err().unwrap().to_string();
            assert!(error.contains("recovered without it") && error.contains(GROUP[0]), "{error}");
        }
        assert!(!is_fenced(&restored).await);
        // Too high for the old group to accept, should it meet an agent first.
        assert!(Stage { node: restored }.read("/master/state").await["term"].as_u64().unwrap() > 1 << 33);
    });
}

#[test]
fn recovered_copy_does_not_stop_a_working_group() {
    simulate(seeds(2), async |sim| {
        let (nodes, backup) = group(&sim).await;
        let mut state = Replicated::from_file(&backup).unwrap();
        state.recovery = Some(Recovery { time: 1, former_masters: GROUP.map(String::from).into() });
        let copy = boot(&sim, "10.0.0.9:5050").await;
        restore(&copy, Path::new("/m"), &backup_file(&state.snapshot().unwrap())).await.unwrap();
        start(&copy, alone()).await.unwrap();
        sim.clock().advance(secs(30)).await;
        assert_eq!(leaders(&nodes).len(), 1);
        for node in &nodes {
            assert!(!is_fenced(node).await);
        }

        // Once that group has lost its quorum, the recovered one replaces it.
        nodes[1..].iter().for_each(|node| sim.kill(node));
        sim.clock().advance(secs(30)).await;
        assert!(is_fenced(&nodes[0]).await);
    });
}

#[test]
fn format_5_opens() {
    let state = Replicated::from_file(include_bytes!("../../../tests/fixtures/registry-5.backup")).unwrap();
    assert_eq!(Replicated::restore(&state.snapshot().unwrap()).unwrap(), state);
    let (registry, recovery) = (state.registry.unwrap(), state.recovery.unwrap());
    assert_eq!((registry.agents.len(), registry.term.0), (2, recovery.time));
    assert_eq!(recovery.former_masters.len(), 1);
    assert!(state.store.namespaces().any(|(name, ..)| name == "test"));
}
