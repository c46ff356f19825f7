//! One Nomad server and one client, in a network namespace that has only loopback, with all outside probes off.

use std::time::Instant;

use libprocess::{
    http::Client,
    time::{millis, secs},
};
use serde_json::{Value, json};

use super::{Scenario, call};
use crate::suites::{
    durable,
    ha::{
        daemons::{Outcome, wait_for},
        nomad::{require_isolation, start_as},
    },
};

const PROBES: &str = "env_aws,env_gce,env_azure,env_digitalocean,env_hetzner,consul,vault";

/// Seconds until a batch job of `true` tasks is complete.
pub(super) fn batch(tasks: u64) -> Outcome<f64> {
    let scenario: Scenario = |submit, _, tasks| {
        let (client, begun) = (Client::start()?, Instant::now());
        submit(tasks, "true")?;
        while call(&client, 4000, "GET", "/v1/job/app/summary", &Value::Null)?["Summary"]["group"]["Complete"] != tasks {
            if begun.elapsed() > secs(300) {
                return Err("Nomad's batch job did not complete".into());
            }
            std::thread::sleep(millis(100));
        }
        Ok(begun.elapsed().as_secs_f64())
    };
    run_job("batch", scenario, tasks)
}

pub(super) fn run(scenario: Scenario, size: u64) -> Outcome<f64> {
    run_job("service", scenario, size)
}

fn run_job(kind: &str, scenario: Scenario, size: u64) -> Outcome<f64> {
    require_isolation()?;
    let (directory, client) = (durable::folder()?, Client::start()?);
    let get = |path| call(&client, 4000, "GET", path, &Value::Null).ok();
    let _server = start_as(directory.path(), 0, &[("server", json!({ "enabled": true, "bootstrap_expect": 1 }))])?;
    wait_for("a Nomad leader", || get("/v1/status/leader").filter(|leader| leader != ""))?;
    let worker = json!({
        "enabled": true, "servers": ["127.0.0.1:4100"], "network_interface": "lo", "gc_max_allocs": 1000,
        "cpu_total_compute": 100_000, "memory_total_mb": 65_536,
        "options": { "driver.allowlist": "raw_exec", "fingerprint.denylist": PROBES },
    });
    let plugin = json!([{ "raw_exec": [{ "config": [{ "enabled": true }] }] }]);
    let _worker = start_as(directory.path(), 1, &[("client", worker), ("plugin", plugin)])?;
    wait_for("the Nomad client", || get("/v1/nodes").filter(|nodes| nodes[0]["Status"] == "ready"))?;

    let submit = |instances, command: &str| {
        let task = json!({
            "Name": "task", "Driver": "raw_exec", "Config": { "command": "/bin/sh", "args": ["-c", command] },
            "Resources": { "CPU": 10, "MemoryMB": 32 }, "LogConfig": { "MaxFiles": 1, "MaxFileSizeMB": 1 },
        });
        let group = json!({
            "Name": "group", "Count": instances, "EphemeralDisk": { "SizeMB": 10 }, "Tasks": [task],
            "RestartPolicy": { "Attempts": 100, "Delay": 0 },
        });
        let job = json!({ "Job": { "ID": "app", "Type": kind, "Datacenters": ["*"], "TaskGroups": [group] } });
        call(&client, 4000, "POST", "/v1/jobs", &job).map(drop)
    };
    let seconds = scenario(&submit, &directory.path().join("pids"), size);
    // Tasks would outlive the client.
    let stopped = call(&client, 4000, "DELETE", "/v1/job/app", &Value::Null).and_then(|_| {
        let has_ended = |one: &Value| one["ClientStatus"] != "running" && one["ClientStatus"] != "pending";
        wait_for("Nomad's tasks to end", || {
            get("/v1/allocations?task_states=false")?.as_array()?.iter().all(has_ended).then_some(())
        })
    });
    seconds.and_then(|seconds| stopped.map(|()| seconds))
}
