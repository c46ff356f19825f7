//! The load generator against three real masters, at the smallest sizes. The suite fails on any lost update, task or agent.

use std::process::Command;

fn figure(name: &str) -> f64 {
    let output =
        Command::new(env!("CARGO_BIN_EXE_mesos-bench")).args(["scale", "--quick", "--tsv", "--only", name]).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().split('\t').nth(1).unwrap().parse().unwrap()
}

#[test]
fn all_tasks_are_replaced_after_exiting_at_once() {
    assert!(figure("overload") > 0.0);
    assert!(figure("burst_separate") > 0.0);
}

#[test]
fn all_agents_return_after_a_failover() {
    assert!(figure("separate_reregister") > 0.0);
}

#[test]
fn members_launch_under_a_policy() {
    assert!(figure("launch_with_policy") > 0.0);
}

#[test]
fn tasks_launch_through_a_hook() {
    assert!(figure("hook_cost") > 0.0);
}
