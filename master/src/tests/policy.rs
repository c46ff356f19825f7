//! The stored forms of the operator's policy.

use libprocess::testing::{seeds, simulate};
use libprocess_raft::StateMachine;
use serde_json::json;

use super::kit::Stage;
use crate::replicated::Replicated;

/// It has an entry of every kind of edit, and ends with a gone agent.
const LOG: &[u8] = include_bytes!("../../../tests/fixtures/master-log-policy/raft/log");
const SNAPSHOT: &[u8] = include_bytes!("../../../tests/fixtures/master-log-policy/raft/snapshot");
/// The same cluster, while that agent was drained.
const BACKUP: &[u8] = include_bytes!("../../../tests/fixtures/registry-3.backup");

#[test]
fn log_and_backup_open() {
    let cases = [(vec![("/m/raft/log", LOG), ("/m/raft/snapshot", SNAPSHOT)], 1), (vec![("/m/registry", BACKUP)], 0)];
    for (files, gone) in cases {
        simulate(seeds(1), async |sim| {
            let node = sim.node("10.0.0.1:5050").start().await;
            node.disk().create_dir_all("/m/raft".as_ref()).await.unwrap();
            for (path, bytes) in &files {
                node.disk().write_atomic(path.as_ref(), bytes.to_vec()).await.unwrap();
            }
            let stage = Stage::on(node, crate::Flags { work_dir: Some("/m".into()), ..Default::default() }).await;
            let role = stage.read("/roles").await["roles"][0].take();
            assert_eq!((&role["weight"], &role["quota"]["limit"]), (&json!(2.5), &json!({ "cpus": 3.0, "gpus": 0.0 })));
            let machines = stage.read("/maintenance/status").await;
            assert_eq!(machines["down_machines"], json!([{ "hostname": "b", "ip": "10.0.0.2" }]));
            assert_eq!(machines["draining_machines"][0]["id"]["hostname"], "host-1");
            assert_eq!(stage.read("/registrar(1)/registry").await["gone"]["slaves"].as_array().unwrap().len(), gone);
        });
    }
}

#[test]
fn policy_survives_a_snapshot_and_newer_formats_are_refused() {
    let mut state = Replicated::from_file(BACKUP).unwrap();
    let mut snapshot = state.snapshot().unwrap();
    assert_eq!(Replicated::restore(&snapshot).unwrap(), state);
    let policy = std::mem::take(&mut state.registry.as_mut().unwrap().policy);
    assert!(policy.deactivated.values().next().unwrap().unwrap().drained);
    snapshot[0] = 99;
    assert!(Replicated::restore(&snapshot).unwrap_err().contains("newer release"));
}
