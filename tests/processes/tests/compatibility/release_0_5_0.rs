//! Opens the cluster that `tests/fixtures/0.5.0/README.md` describes.

use mesos_conformance::TIMEOUT;
use serde_json::{Value, json};

use super::{AGENT, MASTER, assert_rows, column, poll, running, unpack_cluster};

const BATCH: &str = "127.0.0.1:7070";
const SERVICES: &str = "127.0.0.1:7080";
const KEY: &str = "--cluster-key=key";

#[test]
fn cluster_opens() {
    open_cluster(false);
}

#[test]
fn cluster_backup_opens() {
    open_cluster(true);
}

/// To the agent, this is a reboot.
fn open_cluster(from_backup: bool) {
    let Some(testbed) = unpack_cluster("0.5.0", from_backup) else { return };
    let until = |address: &str, path: &str, holds: &dyn Fn(&Value) -> bool| poll(&testbed, &[], address, path, holds);
    let get = |address: &str, path: &str| until(address, path, &|_| true);
    let mesos = |line: &str| {
        let ended = testbed.run(&Vec::from_iter(line.split(' ').chain([KEY])), TIMEOUT);
        assert_eq!(ended.status, 0, "{ended:?}");
        ended.stdout
    };
    let agent_dir = format!("--work_dir={}", testbed.path("agent").display());
    let resources = "--resources=cpus:4;mem:2048;disk:1000";
    let _daemons = [
        testbed.start(&["master", KEY, "--work_dir=master"]),
        testbed.start(&["agent", KEY, "--master", MASTER, &agent_dir, "--hostname=node1", resources]),
        testbed.start(&["start", "services", KEY, "--master", MASTER]),
        testbed.start(&["start", "batch", KEY, "--master", MASTER]),
    ];

    // The agent reports the task in its journal as gone, and the scheduler replaces it. The stopped stack stays stopped.
    let tasks = until(MASTER, "/master/tasks", &|tasks| running(tasks).len() == 1 && tasks["tasks"][1].is_object());
    assert_rows(&testbed, &get(AGENT, "/state"), &running(&tasks)[0], "init\none\ntwo\ntwo\n");
    assert_eq!(get(AGENT, "/state")["id"], "ca53bdc3-c8ba-4147-8a05-38acb5a34a03-S0");
    let stacks = get(SERVICES, "/v1/stacks")["stacks"].take();
    assert_eq!(column(&stacks, "/name"), json!(["notes", "paused"]));
    assert_eq!(column(&stacks[0]["revisions"], "/created"), json!([1_799_073_162, 1_799_073_167]));
    assert_eq!(stacks[1]["state"], "down");
    let jobs = get(BATCH, "/v1/jobs")["jobs"].take();
    assert_eq!([column(&jobs, "/name"), column(&jobs, "/state")], [json!(["held"]), json!(["queued"])]);

    mesos("service up --name=paused --detach");
    mesos("batch limit held none");
    mesos("batch wait held");
    until(SERVICES, "/v1/stacks/paused", &|paused| paused["services"][0]["ready"] == 2);
    assert!(testbed.eventually(TIMEOUT, || mesos("logs paused").contains("Zürich")));
}
