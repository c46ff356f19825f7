//! Opens the cluster that `tests/fixtures/0.4.0/README.md` describes.

use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mesos_conformance::TIMEOUT;
use serde_json::{Value, json};

use super::{AGENT, MASTER, column, poll, running, unpack_cluster};

const BATCH: &str = "127.0.0.1:7070";
const SERVICES: &str = "127.0.0.1:7080";
const KEY: &str = "--cluster-key=key";

/// 2027-01-01 22:00 UTC, when all files were written.
const WRITTEN: Duration = Duration::from_secs(1_798_840_800);
const USAGE_RETENTION: Duration = Duration::from_hours(53 * 7 * 24);

/// `None` if this machine's clock is earlier.
fn fixture_age() -> Option<Duration> {
    SystemTime::now().duration_since(UNIX_EPOCH + WRITTEN).ok()
}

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
    let Some(testbed) = unpack_cluster("0.4.0", from_backup) else { return };
    let until = |address: &str, path: &str, holds: &dyn Fn(&Value) -> bool| poll(&testbed, &[], address, path, holds);
    let get = |address: &str, path: &str| until(address, path, &|_| true);
    let mesos = |words: &[&str]| {
        let ended = testbed.run(&[words, &[KEY]].concat(), TIMEOUT);
        assert_eq!(ended.status, 0, "{ended:?}");
    };
    let wait_for_log = |text: &str| {
        let read_log = || testbed.run(&["logs", "ping", KEY], TIMEOUT);
        assert!(testbed.eventually(TIMEOUT, || read_log().stdout.contains(text)), "{:?}", read_log());
    };

    let _master = testbed.start(&["master", KEY, "--work_dir=master"]);
    assert_eq!(get(MASTER, "/master/state")["cluster_id"], "d7173475-dba0-403d-8540-cfd0932c091c");
    assert_eq!(column(&get(MASTER, "/master/uploads")["uploads"], "/size"), json!([109, 57, 2560, 57]));
    // This comes before the agent starts, which would add to the usage.
    assert_usage(&get(MASTER, "/master/usage?since=53weeks&by=workload"));

    let _daemons = [
        testbed.start(&[
            "agent",
            KEY,
            "--master",
            MASTER,
            "--work_dir=agent",
            "--hostname=node1",
            "--resources=cpus:4;mem:2048;disk:1000",
        ]),
        testbed.start(&["start", "services", KEY, "--master", MASTER]),
        testbed.start(&["start", "batch", KEY, "--master", MASTER]),
    ];
    // The agent reports the task in its journal as gone, and the scheduler replaces it.
    let tasks = until(MASTER, "/master/tasks", &|tasks| running(tasks).len() == 1 && tasks["tasks"][1].is_object());
    let old = tasks["tasks"].as_array().unwrap().iter().find(|task| task["id"] == "ping-node-0.9700624aa499-6");
    assert_eq!(old.unwrap()["state"], "TASK_GONE");
    assert_eq!(get(AGENT, "/state")["id"], "55c91ce0-0430-41ce-8f42-74f95a60f758-S0");
    let ids = json!(["73499fb1-a11e-8170-805d-e9fcf9f3a713-0000", "942a1e4a-1292-81cc-a348-e062631e7e2f-0000"]);
    until(MASTER, "/master/frameworks", &|all| column(&all["frameworks"], "/id") == ids);

    // Each revision's line needs its uploaded script and the uploaded directory.
    let ping = get(SERVICES, "/v1/stacks/ping");
    assert_eq!(column(&ping["revisions"], "/created"), json!([1_798_836_437, 1_798_836_441]));
    assert_eq!(ping["services"][0]["every_agent"], true);
    wait_for_log("two Zürich");
    mesos(&["service", "rollback", "ping", "--to=1", "--detach"]);

    let jobs = get(BATCH, "/v1/jobs");
    assert_eq!(column(&jobs["jobs"], "/name"), json!(["held", "squares"]));
    assert_eq!(column(&jobs["jobs"], "/state"), json!(["queued", "succeeded"]));
    let squares = get(BATCH, "/v1/jobs/1/tasks");
    assert_eq!(column(&squares["tasks"], "/exit_code"), json!([0, 0, 0]));
    assert_eq!(column(&squares["tasks"], "/usage/seconds"), json!([2.014, 2.023, 2.012]));
    assert_eq!(get(BATCH, "/v1/jobs/1/outputs")["sandboxes"]["1"]["executor_id"], "1.ea38b53986b7-2");

    // With fewer CPUs, the waiting job runs its uploaded script and collects the result.
    mesos(&["batch", "cancel", "held"]);
    mesos(&["batch", "retry", "held", "--cpus=1", "--wait"]);
    mesos(&["batch", "get", "held"]);
    assert_eq!(fs::read_to_string(testbed.path("out/7.txt")).unwrap(), "49\n");
    wait_for_log("one Zürich");
}

/// The master shows the records only until they expire.
fn assert_usage(usage: &Value) {
    if fixture_age().is_none_or(|age| age > USAGE_RETENTION) {
        return;
    }
    assert_eq!(column(&usage["rows"], "/name"), json!(["ping.node", "squares"]));
    let cpu_seconds = [0, 1].map(|row| (usage["rows"][row]["cpu_hours_allocated"].as_f64().unwrap() * 3600.0).round());
    assert_eq!(cpu_seconds, [29.0, 6.0]);
}
