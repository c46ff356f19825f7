//! Marathon on real processes with default flags, beside Nomad. The quick mode uses a tenth of each size.

mod nomad;
pub(super) mod stub_agent;

use std::{fs, path::Path, thread::sleep, time::Instant};

use libprocess::{
    http::{Client, Request},
    os::blocking::wait,
    time::{millis, secs},
};
use mesos_conformance::{ports, processes};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::{Value, json};

use super::ha::daemons::{Cluster, Outcome, Process, wait_for};
use crate::figure::{Figure, Goal, median};

/// Submits a service with this many instances of a shell command.
type Submit<'a> = &'a dyn Fn(u64, &str) -> Outcome<()>;
/// Takes a file for the instances' pids and a size, and returns seconds.
type Scenario = fn(Submit<'_>, &Path, u64) -> Outcome<f64>;

const SCENARIOS: [(&str, Scenario, u64, f64); 2] = [("deploy_200", deploy, 200, 0.2), ("replace", replace, 10, 0.5)];

pub(super) fn figures(quick: bool, only: &str) -> Result<Vec<Figure>, String> {
    measure(if quick { 10 } else { 1 }, only).map_err(|error| error.to_string())
}

/// The round in which Nomad runs a batch job of `true` tasks.
pub(super) const NOMAD_BATCH: &str = "nomad_batch";

pub(super) fn round(name: &str, size: u64) -> Option<Result<Vec<f64>, String>> {
    if name == NOMAD_BATCH {
        return Some(nomad::batch(size).map(|seconds| vec![seconds]).map_err(|error| error.to_string()));
    }
    let (_, scenario, ..) = SCENARIOS.into_iter().find(|(known, ..)| name.strip_prefix("nomad_") == Some(known))?;
    Some(nomad::run(scenario, size).map(|seconds| vec![seconds]).map_err(|error| error.to_string()))
}

fn measure(divisor: u64, only: &str) -> Outcome<Vec<Figure>> {
    let figure = |name: &str, ours, unit, peer, goals| Figure {
        name: name.into(),
        ours,
        unit,
        peer,
        goals,
        growth: Vec::new(),
        setting: None,
    };
    let mut figures = Vec::new();
    for (name, scenario, size, ratio) in SCENARIOS.into_iter().filter(|(name, ..)| name.starts_with(only)) {
        let ours = Marathon::start()?.run(scenario, size / divisor)?;
        let peer = super::nomad::measure(&format!("nomad_{name}"), size / divisor)?
            .map(|times| ("nomad".to_owned(), median(times) * 1e3));
        let goals = peer.iter().map(|_| Goal::WithinPeer(ratio)).collect();
        figures.push(figure(name, ours * 1e3, "ms", peer, goals));
    }
    if ["app_growth", "app_bytes"].iter().any(|name| name.starts_with(only)) {
        let (few, many) = (1000 / divisor, 10_000 / divisor);
        let marathon = Marathon::start()?;
        let _agents = stub_agent::start(&marathon.cluster, 10, "cpus:12;mem:65536;ports:[31000-32200]")?;
        let resident = || processes::resident(marathon.process.id().cast_signed()) as f64;
        let idle = resident();
        let (among_few, among_many) = (marathon.grow_and_update(0, few)?, marathon.grow_and_update(few, many)?);
        figures.push(figure(
            "app_growth",
            among_many,
            "ms",
            Some((format!("{few} apps"), among_few)),
            vec![Goal::WithinPeer(2.0)],
        ));
        figures.push(figure("app_bytes", (resident() - idle) / many as f64 / 1e3, "KB", None, vec![Goal::AtMost(30.0)]));
    }
    Ok(figures)
}

/// Waits until `count` instances have started, and returns their pids.
pub(super) fn started(file: &Path, count: u64) -> Outcome<Vec<i32>> {
    let begun = Instant::now();
    while begun.elapsed() < secs(300) {
        let pids: Vec<i32> =
            fs::read_to_string(file).unwrap_or_default().lines().filter_map(|line| line.parse().ok()).collect();
        if pids.len() as u64 >= count {
            return Ok(pids);
        }
        sleep(millis(1) + begun.elapsed() / 200);
    }
    Err("timed out waiting for the instances to start".into())
}

pub(super) fn deploy(submit: Submit<'_>, file: &Path, instances: u64) -> Outcome<f64> {
    let begun = Instant::now();
    submit(instances, &format!("echo $$ >> '{}'; exec sleep 600", file.display()))?;
    started(file, instances)?;
    Ok(begun.elapsed().as_secs_f64())
}

fn replace(submit: Submit<'_>, file: &Path, instances: u64) -> Outcome<f64> {
    deploy(submit, file, instances)?;
    // Both systems count an instance as stable after 10 s.
    sleep(secs(12));
    let mut times = Vec::new();
    for (pid, count) in started(file, instances)?.into_iter().zip(instances + 1..) {
        let begun = Instant::now();
        kill(Pid::from_raw(pid), Signal::SIGKILL)?;
        started(file, count)?;
        times.push(begun.elapsed().as_secs_f64());
        sleep(millis(1300));
    }
    Ok(median(times))
}

pub(super) fn call(client: &Client, port: u16, method: &str, path: &str, body: &Value) -> Outcome<Value> {
    let request = if body.is_null() { Request::get(path) } else { Request::post(path, body) };
    let response =
        wait(client.request(&format!("http://127.0.0.1:{port}"), Request { method: method.into(), ..request }, secs(30)))?;
    if !response.is_success() {
        return Err(format!("{method} {path}: {}", String::from_utf8_lossy(&response.body)).into());
    }
    Ok(serde_json::from_slice(&response.body)?)
}

pub(super) struct Marathon {
    process: Process,
    pub(super) cluster: Cluster,
    client: Client,
    port: u16,
}

impl Marathon {
    pub(super) fn start() -> Outcome<Marathon> {
        let (cluster, client, port) = (Cluster::start(1)?, Client::start()?, ports::free());
        let process = cluster.start_marathon(port)?;
        let info = || call(&client, port, "GET", "/v2/info", &Value::Null).ok();
        wait_for("Marathon to subscribe", || info().filter(|info| info["frameworkId"].is_string()))?;
        Ok(Marathon { process, cluster, client, port })
    }

    fn put(&self, apps: impl IntoIterator<Item = u64>, instances: u64, command: &str) -> Outcome<Value> {
        let app = |n| json!({ "id": format!("app{n}"), "cmd": command, "instances": instances, "cpus": 0.01, "mem": 32 });
        call(&self.client, self.port, "PUT", "/v2/apps", &apps.into_iter().map(app).collect())
    }

    pub(super) fn run(&self, scenario: Scenario, size: u64) -> Outcome<f64> {
        let _agent = self.cluster.start_agent()?;
        self.cluster.wait_for_agent(0)?;
        scenario(&|instances, command| self.put([0], instances, command).map(drop), &self.cluster.path("pids"), size)
    }

    /// Milliseconds from a request to the end of its deployment.
    pub(super) fn deploy(&self, apps: impl IntoIterator<Item = u64>, instances: u64, command: &str) -> Outcome<f64> {
        let begun = Instant::now();
        let path =
            format!("/v2/deployments/{}", self.put(apps, instances, command)?["deploymentId"].as_str().unwrap_or_default());
        while call(&self.client, self.port, "GET", &path, &Value::Null)?["state"] != "succeeded" {
            if begun.elapsed() > secs(120) {
                return Err("a deployment did not finish".into());
            }
            sleep(begun.elapsed() / 20);
        }
        Ok(begun.elapsed().as_secs_f64() * 1e3)
    }

    /// Adds apps with one instance each, and returns the median time of a rolling update of one.
    fn grow_and_update(&self, from: u64, to: u64) -> Outcome<f64> {
        (from..to).step_by(100).try_for_each(|first| self.deploy(first..first + 100, 1, "serve").map(drop))?;
        let update = |n| {
            sleep(millis(200));
            self.deploy([n], 1, "serve again")
        };
        Ok(median((from..from + 21).map(update).collect::<Outcome<_>>()?))
    }
}
