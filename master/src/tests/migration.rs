//! Importing a registry file of format 1.

use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{Either, select};
use libprocess::prelude::*;
use libprocess::testing::{Sim, seeds, simulate};
use mesos_protocol::prelude::*;

use super::kit::{Stage, info};
use crate::registrar::registry::{Change, Registry};
use crate::{Flags, start};

fn flags() -> Flags {
    Flags { work_dir: Some("/m".into()), ..Flags::default() }
}

fn old_registry() -> Vec<u8> {
    let mut registry = Registry { term: Term(7), ..Registry::new(ClusterId::new("old").unwrap()) };
    registry.apply(&Change::Admit { id: AgentId::new("old-S0").unwrap(), info: Arc::new(info("a")) }).unwrap();
    registry.encode().unwrap()
}

async fn node_with(sim: &Sim, registry: &[u8]) -> Node {
    let node = sim.node("10.0.0.1:5050").start().await;
    node.disk().create_dir_all("/m".as_ref()).await.unwrap();
    node.disk().write_atomic("/m/registry".as_ref(), registry.to_vec()).await.unwrap();
    node
}

#[test]
fn migration_survives_a_crash_at_every_disk_step() {
    for seed in seeds(2).each() {
        let (finished, mut step) = (Cell::new(false), 0);
        while !finished.get() {
            step += 1;
            simulate(seed.clone(), async |sim| {
                let node = node_with(&sim, &old_registry()).await;
                if let Either::Right((started, _)) =
                    select(pin!(sim.crash_at_step(&node, step)), pin!(start(&node, flags().into()))).await
                {
                    finished.set(started.is_ok());
                    sim.crash(&node);
                }
                let stage = Stage::on(sim.restart(&node).await, flags()).await;
                let state = stage.read("/master/state").await;
                assert_eq!((&state["cluster_id"], &state["recovered_slaves"][0]["id"]), (&"old".into(), &"old-S0".into()));
                assert!(state["term"].as_u64().unwrap() > 7 + u64::from(finished.get()), "step {step}");
                assert_eq!(stage.node.disk().read("/m/registry.imported".as_ref()).await.unwrap(), old_registry());
            });
        }
        assert!(step > 10, "only {step} steps");
    }
}

#[test]
fn unreadable_registry_is_refused_and_kept() {
    for (file, cause, remedy) in [
        ("mesos registry 1 sha256:00\n{}", "bytes from 27 to 29", "move it away to begin a new cluster"),
        ("mesos registry 3 blake3:00\n", "format 3", "upgrade"),
    ] {
        simulate(seeds(1), async |sim| {
            let node = node_with(&sim, file.as_bytes()).await;
            let error = start(&node, flags().into()).await.err().unwrap().to_string();
            assert!(["/m/registry", cause, remedy].iter().all(|part| error.contains(part)), "{error}");
            assert_eq!(node.disk().read("/m/registry".as_ref()).await.unwrap(), file.as_bytes());
        });
    }
}

#[test]
fn missing_log_starts_no_new_cluster() {
    simulate(seeds(1), async |sim| {
        let stage = Stage::on(node_with(&sim, &old_registry()).await, flags()).await;
        sim.kill(&stage.node);
        let node = sim.restart(&stage.node).await;
        node.disk().remove("/m/raft".as_ref()).await.unwrap();
        let error = start(&node, flags().into()).await.err().unwrap().to_string();
        assert!(error.contains("/m/raft is missing") && error.contains("mesos registry restore"), "{error}");
    });
}
