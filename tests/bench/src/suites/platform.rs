//! The services scheduler and a master as real processes, with emulated agents. The quick mode uses a tenth of each size.

mod singularity;

use std::{thread::sleep, time::Instant};

use libprocess::{
    Node,
    http::Client,
    os::blocking::wait,
    time::{millis, secs},
};
use mesos_conformance::{ports, processes};
use serde_json::{Value, json};

pub(super) use self::singularity::round;
use super::{
    ha::daemons::{Cluster, Outcome, Process, wait_for, wait_within},
    services::{call, stub_agent},
};
use crate::figure::{Figure, Goal};

const INSTANCES: usize = 50;
const AGENTS_PER_SERVICE: usize = 20;

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let mut figures = Vec::new();
    if ["stack_rollout", "rack_repair", "instance_bytes"].iter().any(|name| name.starts_with(only)) {
        figures.extend(stack_figures(quick, only)?);
    }
    figures.extend(singularity::figures(quick, only)?);
    Ok(figures)
}

fn stack_figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let (few, many) = if quick { (1, 10) } else { (10, 100) };
    let mut figures = Vec::new();
    let mut site = Site::start(many)?;
    let idle = site.resident();
    let deployment = site.roll_out("serve")?;
    let bytes = (site.resident() - idle) / (many * INSTANCES) as f64;
    let rollout = site.roll_out("serve again")?;
    let repair = site.lose_rack()?;
    drop(site);

    if "stack_rollout".starts_with(only) {
        let site = Site::start(few)?;
        site.roll_out("serve")?;
        let peer = site.roll_out("serve again")?;
        figures.push(
            Figure::new("stack_rollout", rollout, "ms").beside(format!("{few} services"), peer).goal(Goal::WithinPeer(12.0)),
        );
    }
    figures
        .push(Figure::new("rack_repair", repair, "ms").beside("first deployment", deployment).goal(Goal::WithinPeer(0.2)));
    figures.push(Figure::new("instance_bytes", bytes / 1e3, "KB").goal(Goal::AtMost(10.0)));
    figures.retain(|figure| figure.name.starts_with(only));
    Ok(figures)
}

/// Each service is a stack of its own.
struct Site {
    scheduler: Process,
    racks: Vec<Node>,
    cluster: Cluster,
    client: Client,
    port: u16,
    services: usize,
}

impl Site {
    fn start(services: usize) -> Outcome<Site> {
        let cluster = Cluster::start(1)?;
        let port = ports::free();
        let scheduler =
            cluster.spawn("start services", &["--ip=127.0.0.1", &format!("--port={port}"), "--master", cluster.list()])?;
        wait_for("the master", || cluster.get(0, "/master/slaves"))?;
        let agents = services * AGENTS_PER_SERVICE;
        let racks = stub_agent::start(&cluster, agents, "cpus:4;mem:8192;ports:[31000-32000]")?;
        let site = Site { scheduler, racks, cluster, client: Client::start()?, port, services };
        wait_within(secs(120), "the agents", || {
            (site.cluster.master_metric("slaves_active") == Some(agents as f64)).then_some(())
        })?;
        wait_for("the scheduler", || site.stacks().ok())?;
        // The new leader's search for unknown volumes has gone through the offers by then.
        sleep(secs(3));
        Ok(site)
    }

    fn resident(&self) -> f64 {
        processes::resident(self.scheduler.id().cast_signed()) as f64
    }

    fn stacks(&self) -> Outcome<Vec<Value>> {
        let mut listing = call(&self.client, self.port, "GET", "/v1/stacks", &Value::Null)?;
        Ok(serde_json::from_value(listing["stacks"].take())?)
    }

    /// Milliseconds from the first request until all stacks are ready. Nothing is watched, so no time is spent waiting.
    fn roll_out(&self, command: &str) -> Outcome<f64> {
        let service = json!({
            "command": command, "instances": INSTANCES, "cpus": 0.5, "ports": ["http"],
            "placement": { "spread": ["rack"] }, "update": { "batch": 10, "watch": "0s" },
        });
        let begun = Instant::now();
        for number in 0..self.services {
            let source = json!({ "name": format!("stack-{number}"), "services": { "web": service } });
            call(&self.client, self.port, "POST", "/v1/stacks", &json!({ "source": source.to_string() }))?;
        }
        self.until_ready(begun, || true)
    }

    fn until_ready(&self, begun: Instant, has_happened: impl Fn() -> bool) -> Outcome<f64> {
        while !(has_happened() && self.stacks()?.iter().all(|stack| stack["state"] == "ready")) {
            if begun.elapsed() > secs(600) {
                return Err("the stacks did not become ready".into());
            }
            sleep(millis(5) + begun.elapsed() / 50);
        }
        Ok(begun.elapsed().as_secs_f64() * 1e3)
    }

    /// Milliseconds until all instances are ready again. The rack's agents unregister, so that the master declares them lost
    /// together. It would notice silent agents one by one, over a ping interval.
    fn lose_rack(&mut self) -> Outcome<f64> {
        let rack = self.racks.pop().ok_or("there is no rack")?;
        let listing = call(&self.client, self.port, "GET", "/v1/instances", &Value::Null)?;
        let is_in_rack = |instance: &&Value| {
            let number = instance["hostname"].as_str().and_then(|name| name.strip_prefix("host-")?.parse::<usize>().ok());
            number.is_some_and(|number| number % stub_agent::RACKS == self.racks.len())
        };
        let lost = listing["instances"].as_array().into_iter().flatten().filter(is_in_rack).count();
        if lost == 0 {
            return Err("the rack has no instances".into());
        }
        let reported = || {
            let metrics = call(&self.client, self.port, "GET", "/metrics/snapshot", &Value::Null).unwrap_or_default();
            metrics["framework/tasks_lost"].as_f64().unwrap_or(0.0)
        };
        let begun = Instant::now();
        std::thread::spawn(move || wait(rack.shut_down(secs(5))));
        self.until_ready(begun, || reported() >= lost as f64)
    }
}
