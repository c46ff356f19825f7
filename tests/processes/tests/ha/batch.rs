//! A batch job, and the commands that wait for it, outlast the scheduler and the leading master.

use mesos_conformance::{Program, TIMEOUT, ports};

use super::{Group, kill};
use crate::batch::sorted_numbers;

const TASKS: u32 = 2000;

fn start_scheduler(group: &Group) -> Program {
    let port = format!("--port={}", ports::free());
    group.start(&["start", "batch", "--master", &group.list, &port, "--lease_ttl=3secs"])
}

fn batch(group: &Group, words: &[&str]) -> Program {
    group.start(&[&["batch"], words, &["--master", &group.list]].concat())
}

/// Submits an array whose second half waits for the gate `go`. Returns the waiting command once some tasks have ended.
fn submit_half(group: &Group) -> Program {
    let (gate, done) = (group.gate("go"), group.path("done"));
    let script = format!("[ $MESOS_ARRAY_INDEX -le {} ] || {gate}; echo $MESOS_ARRAY_INDEX >> {done}", TASKS / 2);
    let mut waiting = batch(group, &["submit", "--array", &format!("1-{TASKS}"), "--cpus", "1", "--wait", &script]);
    waiting.wait_until("tasks run", TIMEOUT, |_| group.read("done").lines().count() >= TASKS as usize / 10);
    waiting
}

fn expect_each_index_once(group: &Group, waiting: Program) {
    let ended = waiting.wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{ended:?}");
    assert_eq!(sorted_numbers(&group.read("done")), Vec::from_iter(1..=TASKS));
}

#[test]
fn killed_scheduler_reruns_nothing() {
    let group = Group::new(2);
    let mut scheduler = start_scheduler(&group);
    scheduler.wait_for("subscribed", TIMEOUT);
    let waiting = submit_half(&group);
    kill(&mut scheduler);
    group.open_gate("go");
    // The master still names the dead scheduler, and its successor has another port.
    let late = batch(&group, &["submit", "--after", "1", "--wait", "echo late"]);
    let _successor = start_scheduler(&group);
    expect_each_index_once(&group, waiting);
    let late = late.wait(TIMEOUT);
    assert_eq!((late.status, late.stdout.as_str()), (0, "2\n"), "{late:?}");
}

#[test]
fn killed_master_reruns_nothing() {
    // The default run has the simulated `batch::master_failover_reruns_nothing`.
    if !mesos_conformance::skip::needs_full_run() {
        return;
    }
    let mut group = Group::new(2);
    let mut scheduler = start_scheduler(&group);
    scheduler.wait_for("subscribed", TIMEOUT);
    let waiting = submit_half(&group);
    group.kill_leader();
    group.open_gate("go");
    let late = batch(&group, &["submit", "--after", "1", "--wait", "echo late"]);
    expect_each_index_once(&group, waiting);
    let late = late.wait(TIMEOUT);
    assert_eq!((late.status, late.stdout.as_str()), (0, "2\n"), "{late:?}");
    assert_eq!(batch(&group, &["logs", "2"]).wait(TIMEOUT).stdout, "late\n");
}
