//! Daemon shutdown: graceful and within the timeout, or immediate on a second signal.

use std::time::{Duration, Instant};

use mesos_conformance::TIMEOUT;
use nix::sys::signal::Signal;

use super::{Cluster, Naps};

/// A task that traps SIGTERM and keeps running.
fn deaf(naps: &Naps) -> String {
    format!("trap 'echo asked' TERM; (trap '' TERM; exec {}) & while :; do wait; done", naps.command())
}

#[test]
fn a_master_that_is_told_to_end_ends_well_and_its_tasks_go_on_under_the_next() {
    let mut cluster = Cluster::small();
    let naps = Naps::new();
    let mut run = cluster.run(naps.command());
    run.wait_until("it runs", TIMEOUT, |_| naps.running().len() == 1);
    cluster.master.signal(Signal::SIGTERM);
    let port = cluster.address.rsplit_once(':').unwrap().1.parse().unwrap();
    assert!(cluster.testbed.eventually(TIMEOUT, || !cluster.master.runs()), "{}", cluster.master.stderr());
    let (next, _) = cluster.testbed.master_at(port);
    let ended = std::mem::replace(&mut cluster.master, next).wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
    assert!(ended.stderr.contains("no more offers"), "in phases: {}", ended.stderr);
    // The next master recovers the agent and the task, and can kill the task.
    let task = || {
        let tasks = cluster.testbed.json(&["tasks", "--master", &cluster.address])?;
        tasks["tasks"][0]["id"].as_str().map(str::to_owned)
    };
    assert!(cluster.testbed.eventually(TIMEOUT, || task().is_some()), "the agent is not back");
    assert_eq!(naps.running().len(), 1, "the task went on");
    assert!(run.runs());
    assert_eq!(cluster.testbed.run(&["kill", "--master", &cluster.address, &task().unwrap()], TIMEOUT).status, 0);
    let ended = run.wait(TIMEOUT);
    assert!(ended.stderr.contains("TASK_KILLED"), "{}", ended.stderr);
}

#[test]
fn an_agent_that_is_told_to_end_at_leisure_has_its_tasks_end_first() {
    let cluster = Cluster::small();
    let naps = Naps::new();
    let mut run = cluster.run(&deaf(&naps));
    run.wait_until("it runs", TIMEOUT, |_| naps.running().len() == 1);
    let begun = Instant::now();
    cluster.agent.signal(Signal::SIGUSR1);
    run.wait_until("it is asked to end", TIMEOUT, |it| it.stdout().contains("asked"));
    let ended = cluster.agent.wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
    assert!(begun.elapsed() >= Duration::from_secs(3), "a task has 3 s to end: {:?}", begun.elapsed());
    let ended = run.wait(TIMEOUT);
    assert!(ended.stderr.contains("TASK_KILLED") && !ended.stderr.contains("TASK_LOST"), "{}", ended.stderr);
    naps.are_gone(&cluster.testbed);
}

#[test]
fn an_agent_that_is_told_to_end_again_ends_at_once() {
    let cluster = Cluster::small();
    let naps = Naps::new();
    let mut run = cluster.run(&deaf(&naps));
    run.wait_until("it runs", TIMEOUT, |_| naps.running().len() == 1);
    cluster.agent.signal(Signal::SIGUSR1);
    run.wait_until("it is asked to end", TIMEOUT, |it| it.stdout().contains("asked"));
    cluster.agent.signal(Signal::SIGTERM);
    let ended = cluster.agent.wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
    naps.are_gone(&cluster.testbed);
    let ended = run.wait(TIMEOUT);
    assert!(ended.stderr.contains("TASK_LOST"), "{}", ended.stderr);
}

#[test]
fn daemons_whose_peers_stand_still_end_within_their_time_and_at_once_when_told_again() {
    let mut cluster = Cluster::small();
    let naps = Naps::new();
    let mut run = cluster.run(naps.command());
    run.wait_until("it runs", TIMEOUT, |_| naps.running().len() == 1);
    // No master can receive the task's terminal update.
    cluster.master.signal(Signal::SIGSTOP);
    naps.running().iter().for_each(mesos_conformance::processes::Process::kill);
    naps.are_gone(&cluster.testbed);
    cluster.agent.signal(Signal::SIGTERM);
    // Wait, because two pending signals would coalesce.
    cluster.agent.wait_for("the agent is shutting down", TIMEOUT);
    cluster.agent.signal(Signal::SIGTERM);
    let ended = cluster.agent.wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
    cluster.master.signal(Signal::SIGCONT);
    run.signal(Signal::SIGSTOP);
    cluster.master.signal(Signal::SIGTERM);
    cluster.master.wait_for("no more offers", TIMEOUT);
    cluster.master.signal(Signal::SIGTERM);
    let ended = cluster.master.wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
    run.signal(Signal::SIGKILL);
}
