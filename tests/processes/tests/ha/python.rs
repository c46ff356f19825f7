//! Python clients of the v1 scheduler and executor APIs.

use mesos_conformance::{skip, workspace};

use super::*;

/// Starts a script of this repository with the interpreter that has the packages of `tests/clients/requirements.txt`.
pub(crate) fn python(testbed: &Testbed, script: &str, arguments: &[&str]) -> Option<Program> {
    let Some(python) = std::env::var_os("MESOS_TEST_PYTHON") else {
        skip::skip("needs MESOS_TEST_PYTHON, which tests/run sets");
        return None;
    };
    let script = workspace::root().join(script);
    let mut command = testbed.command_at(python, &[&["-B", script.to_str().unwrap()], arguments].concat());
    command.env("no_proxy", "*");
    Some(testbed.launch(command))
}

#[test]
fn mesoshttp_runs_tasks_through_a_follower() {
    let group = Group::new(1);
    let follower = &group.addresses[(group.leader() + 1) % 3];
    let Some(client) = python(&group.testbed, "tests/clients/mesoshttp_tasks.py", &[follower, &group.path("output")]) else {
        return;
    };
    let ended = client.wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
    for update in ["finishes TASK_FINISHED", "fails TASK_FAILED", "killed TASK_RUNNING", "killed TASK_KILLED"] {
        assert!(ended.stdout.contains(update), "{}", ended.stdout);
    }
    assert_eq!(group.read("output"), "ran\n");
    group.wait("the framework is torn down", || group.view("frameworks").is_empty());
}

#[test]
fn scheduler_and_executor_survive_a_leader_change_and_an_agent_restart() {
    let mut group = Group::new(1);
    let command = format!("echo $$ >>{}; {}", group.path("pids"), group.gate("go"));
    // Two tasks fit at a time, so the others start after the failures.
    let Some(mut framework) = python(&group.testbed, "sdk/python/test-framework", &[&group.list, "--command", &command])
    else {
        return;
    };
    for task in 0..2 {
        framework.wait_for(&format!("Task {task} is in state TASK_RUNNING"), TIMEOUT);
    }
    group.wait("both tasks write their pid", || group.read("pids").lines().count() == 2);

    group.kill_leader();
    framework.wait_until("it subscribes again", TIMEOUT, |it| it.stdout().matches("Registered with").count() >= 2);
    group.await_agents();
    kill(&mut group.agents[0]);
    assert!(group.read("pids").lines().all(is_running));
    group.open_gate("go");
    group.wait("both tasks exit without an agent", || !group.read("pids").lines().any(is_running));
    group.agents[0] = group.start(&group.agents[0].words());

    let ended = framework.wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{}{}", ended.stdout, ended.stderr);
    assert!(ended.stdout.contains("All tasks done, and all messages received"), "{}", ended.stdout);
    assert_eq!(group.read("pids").lines().count(), 5, "each task ran once");
}
