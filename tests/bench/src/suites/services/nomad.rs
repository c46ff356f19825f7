//! One Nomad server and one client. These rounds run inside Nomad's network namespace.

use std::time::Instant;

use libprocess::{
    http::Client,
    time::{millis, secs},
};
use serde_json::{Value, json};

use super::{Scenario, call};
use crate::suites::{
    durable,
    ha::daemons::{Outcome, wait_for},
    isolation, nomad,
};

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
    isolation::require()?;
    let (directory, client) = (durable::folder()?, Client::start()?);
    let get = |path| call(&client, 4000, "GET", path, &Value::Null).ok();
    let _server = nomad::start(directory.path(), 0, &[("server", json!({ "enabled": true, "bootstrap_expect": 1 }))])?;
    wait_for("a Nomad leader", || get("/v1/status/leader").filter(|leader| leader != ""))?;
    let _client = nomad::start_client(directory.path(), 1)?;
    wait_for("the Nomad client", || get("/v1/nodes").filter(|nodes| nodes[0]["Status"] == "ready"))?;

    let submit = |instances, command: &str| {
        call(&client, 4000, "POST", "/v1/jobs", &nomad::job("app", kind, instances, command)).map(drop)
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
