//! A running Singularity, ours or the original. Both get the same calls.

use std::{thread::sleep, time::Instant};

use libprocess::{http::Client, time::mins};
use mesos_conformance::ports;
use serde_json::{Value, json};

use crate::suites::{
    ha::daemons::{Cluster, Outcome, Process, wait_within},
    services::call,
};

pub(super) struct Scheduler {
    client: Client,
    port: u16,
    processes: Vec<Process>,
}

impl Scheduler {
    /// Starts ours, with default flags.
    pub(super) fn start(cluster: &Cluster) -> Outcome<Scheduler> {
        let port = ports::free();
        let flags = ["--ip=127.0.0.1", &format!("--port={port}"), "--master", cluster.list()];
        Scheduler::when_ready(cluster, port, vec![cluster.spawn("start singularity", &flags)?])
    }

    /// Waits until it has subscribed and serves its API.
    pub(super) fn when_ready(cluster: &Cluster, port: u16, processes: Vec<Process>) -> Outcome<Scheduler> {
        let scheduler = Scheduler { client: Client::start()?, port, processes };
        let is_ready = || cluster.master_metric("frameworks_active") == Some(1.0) && scheduler.is_idle();
        wait_within(mins(2), "Singularity to start", || is_ready().then_some(()))?;
        Ok(scheduler)
    }

    fn call(&self, method: &str, path: &str, body: &Value) -> Outcome<Value> {
        call(&self.client, self.port, method, &format!("/singularity/api{path}"), body)
    }

    /// Whether it answers, and has no pending deploy.
    pub(super) fn is_idle(&self) -> bool {
        self.call("GET", "/deploys/pending", &Value::Null).is_ok_and(|pending| pending == json!([]))
    }

    pub(super) fn create(&self, request: u64, instances: u64) -> Outcome<()> {
        let body = json!({ "id": format!("app{request}"), "requestType": "WORKER", "instances": instances });
        self.call("POST", "/requests", &body).map(drop)
    }

    pub(super) fn remove(&self, request: u64) -> Outcome<()> {
        self.call("DELETE", &format!("/requests/request/app{request}"), &Value::Null).map(drop)
    }

    /// An instance is healthy as soon as it runs.
    pub(super) fn submit(&self, request: u64, id: &str, command: &str) -> Outcome<()> {
        let deploy = json!({
            "requestId": format!("app{request}"), "id": id, "command": command,
            "resources": { "cpus": 0.01, "memoryMb": 32, "numPorts": 0 },
            "considerHealthyAfterRunningForSeconds": 0,
        });
        self.call("POST", "/deploys", &json!({ "deploy": deploy })).map(drop)
    }

    /// Submits a deploy, and waits until it is the active one.
    pub(super) fn deploy(&self, request: u64, id: &str, command: &str) -> Outcome<()> {
        let begun = Instant::now();
        self.submit(request, id, command)?;
        let path = format!("/requests/request/app{request}");
        loop {
            let state = self.call("GET", &path, &Value::Null)?["requestDeployState"].take();
            if state["activeDeploy"]["deployId"] == id {
                return Ok(());
            }
            if state["pendingDeploy"].is_null() || begun.elapsed() > mins(3) {
                return Err(format!("the deploy {id} of app{request} did not succeed").into());
            }
            sleep(begun.elapsed() / 20);
        }
    }
}

impl Drop for Scheduler {
    /// The original is slow to stop on SIGTERM.
    fn drop(&mut self) {
        self.processes.iter_mut().for_each(Process::kill);
    }
}
