//! An MPI program outlasts the batch scheduler and the leading master, and ends with an agent.

use mesos_conformance::TIMEOUT;

use super::{Group, kill};
use crate::mpi::{assert_sum, await_no_processes, await_ranks, compile};

fn survives_failovers(implementation: &str) {
    let mut group = Group::new(2);
    let Some(()) = compile(&group.testbed, implementation) else { return };
    let list = group.list.clone();
    let start_scheduler = ["start", "batch", "--master", &list, "--port=0"];
    let shows = |group: &Group, words: &[&str], text: &str| {
        let ended = group.start(&[&["batch"], words, &["--json", "--master", &list]].concat()).wait(TIMEOUT);
        ended.status == 0 && ended.stdout.contains(text)
    };
    let mut scheduler = group.start(&start_scheduler);
    group.wait("the scheduler answers", || shows(&group, &["list"], ""));

    let mut client = group.start(&["mpi", "--master", &list, "-n4", "./allreduce", "wait", &group.path("gate")]);
    await_ranks(&mut client);
    kill(&mut scheduler);
    group.kill_leader();
    let _scheduler = group.start(&start_scheduler);
    group.wait("the new scheduler has the job", || shows(&group, &["show", "1"], ""));
    group.open_gate("gate");
    assert_sum(&client.wait(TIMEOUT), 0, 10);
    group.wait("the job has succeeded", || shows(&group, &["show", "1"], r#""state": "succeeded""#));

    let mut client = group.start(&["mpi", "--master", &list, "-n4", "./allreduce", "wait", "/nonexistent"]);
    await_ranks(&mut client);
    group.agents[0].signal(nix::sys::signal::Signal::SIGUSR1);
    let lost = client.wait(TIMEOUT);
    assert!(lost.status != 0 && lost.stderr.contains("mesos: "), "{lost:?}");
    let has_ended = |state: &str| shows(&group, &["show", "2"], &format!(r#""state": "{state}""#));
    group.wait("the job has ended", || has_ended("failed") || has_ended("cancelled"));
    await_no_processes(&group.testbed);
}

#[test]
fn mpich_survives_failovers() {
    survives_failovers("mpich");
}

#[test]
fn open_mpi_survives_failovers() {
    // The default run has the simulated `contract::batch_gang_keeps_the_contract`, and the test with MPICH.
    if !mesos_conformance::skip::needs_full_run() {
        return;
    }
    survives_failovers("openmpi");
}
