//! A cluster of real processes, with the methods of the simulated one. It needs a network namespace of its own.
//!
//! Each daemon has its own loopback address, so that nftables can cut the links between them.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

mod balancer;
mod daemons;
mod faults;
pub(super) mod files;
mod ledger;
mod secrets;
mod stories;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::ErrorKind,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use libprocess::http::Response;
use mesos_conformance::{Program, TIMEOUT, Testbed, http};
use serde_json::{Value, json};

use self::{
    daemons::{Daemon, MASTERS},
    ledger::Ledger,
};
use super::{
    steps::{AGENTS, Absence},
    world::{Answer, REQUEST_TIMEOUT, Scheduler, Task, answer_of},
};

/// The masters give an agent up this many times sooner than the simulated ones, and the stories wait as much less.
const SPEED_UP: u32 = 2;

pub(super) struct RealCluster {
    started: SystemTime,
    ledger: Ledger,
    /// Those that have not been killed.
    daemons: BTreeMap<Daemon, Program>,
    schedulers: BTreeSet<Scheduler>,
    /// The numbers of the agents whose hosts still exist.
    agents: Vec<usize>,
    /// The first port that each agent offers, by its number.
    first_ports: Vec<usize>,
    absent: BTreeMap<usize, Absence>,
    /// The agents that were marked gone. Their hosts are switched off when the faults are healed.
    doomed: Vec<usize>,
    drained: Vec<Value>,
    gone: Vec<Value>,
    paused_masters: BTreeSet<usize>,
    /// It ends the tasks and HAProxy. It comes last, so that the daemons cannot start them again.
    testbed: Testbed,
}

impl RealCluster {
    pub(super) fn start(schedulers: &BTreeSet<Scheduler>) -> RealCluster {
        let testbed = Testbed::default();
        let started = SystemTime::now();
        let mut cluster = RealCluster {
            started,
            ledger: Ledger::create(&testbed, started),
            daemons: BTreeMap::new(),
            schedulers: schedulers.clone(),
            agents: Vec::from_iter(0..AGENTS),
            first_ports: (0..AGENTS).map(daemons::first_port).collect(),
            absent: BTreeMap::new(),
            doomed: Vec::new(),
            drained: Vec::new(),
            gone: Vec::new(),
            paused_masters: BTreeSet::new(),
            testbed,
        };
        fs::create_dir(cluster.backup_directory()).unwrap();
        cluster.start_missing_daemons();
        cluster.wait_until("the agents are registered", || cluster.complete_agent_list().is_some());
        for scheduler in schedulers {
            cluster.wait_until("a scheduler leads", || cluster.get(*scheduler, "/framework/list").is_some());
        }
        cluster.wait_until("the secret is stored", || cluster.put_secret("initial"));
        cluster.start_daemon(Daemon::Balancer);
        cluster.wait_until("HAProxy runs", || cluster.balancer_configuration().is_some());
        cluster
    }

    fn wait_until(&self, what: &str, condition: impl FnMut() -> bool) {
        assert!(self.testbed.eventually(TIMEOUT, condition), "timed out waiting until {what}");
    }

    pub(super) fn now(&self) -> Duration {
        self.started.elapsed().unwrap_or_default()
    }

    pub(super) fn pass(&self, time: Duration) {
        std::thread::sleep(time);
    }

    pub(super) fn read_ledger(&mut self, tasks: &mut Vec<Task>) {
        self.ledger.update(tasks);
    }

    pub(super) fn backup_directory(&self) -> PathBuf {
        self.testbed.path("backups")
    }

    /// The index of the instance on which the hook `backup` ran last.
    pub(super) fn backed_up_instance(&self) -> u32 {
        fs::read_to_string(self.testbed.path(files::BACKED_UP_INSTANCE)).unwrap().trim().parse().unwrap()
    }

    pub(super) fn send(&self, scheduler: Scheduler, method: &str, path: &str, body: Value) -> Answer {
        match Daemon::instances_of(scheduler).rfind(|instance| self.daemons.contains_key(instance)) {
            Some(instance) => request(instance, method, path, &body),
            None => Answer::Refused(0, "connection refused".into()),
        }
    }

    pub(super) fn get(&self, scheduler: Scheduler, path: &str) -> Option<Value> {
        accepted(self.send(scheduler, "GET", path, Value::Null))
    }

    fn call_master(&self, call: &str, members: Value) -> Answer {
        self.request_to_master("POST", "/api/v1", &json!({ "type": call, call.to_lowercase(): members }))
    }

    fn request_to_master(&self, method: &str, path: &str, body: &Value) -> Answer {
        match self.leading_master() {
            Some(leader) => request(Daemon::Master(leader), method, path, body),
            None => Answer::Refused(0, "no master leads".into()),
        }
    }

    fn running_masters(&self) -> Vec<usize> {
        let is_running =
            |index: &usize| self.daemons.contains_key(&Daemon::Master(*index)) && !self.paused_masters.contains(index);
        (0..MASTERS).filter(is_running).collect()
    }

    /// As in the simulator, the operator leaves the masters alone while one is away.
    fn leading_master(&self) -> Option<usize> {
        if self.running_masters().len() < MASTERS {
            return None;
        }
        (0..MASTERS).find(|index| accepted(request(Daemon::Master(*index), "GET", "/master/offers", &Value::Null)).is_some())
    }

    /// Runs a command against the leading master, and returns whether it has succeeded.
    fn run_on_master(&self, words: &[&str]) -> bool {
        let Some(leader) = self.leading_master() else { return false };
        let flag = format!("--master={}", Daemon::Master(leader).address());
        self.testbed.run(&[words, &[&flag]].concat(), TIMEOUT).status == 0
    }

    fn agent_list(&self) -> Option<Value> {
        accepted(self.request_to_master("GET", "/master/slaves", &Value::Null))
    }

    pub(super) fn complete_agent_list(&self) -> Option<String> {
        let listing = self.agent_list()?;
        let is_active = |number: &usize| entry_of(&listing, *number).is_some_and(|agent| agent["active"] == true);
        self.agents.iter().all(is_active).then(|| listing.to_string())
    }

    fn id_of(&self, agent: usize) -> Option<Value> {
        let listing = self.agent_list()?;
        Some(json!({ "agent_id": { "value": entry_of(&listing, self.agents[agent])?["id"] } }))
    }

    pub(super) fn host(&self, agent: usize) -> String {
        Daemon::Agent(self.agents[agent]).ip()
    }

    pub(super) fn absence(&self, agent: usize) -> Option<Absence> {
        self.absent.get(&self.agents[agent]).copied()
    }
}

fn entry_of(listing: &Value, number: usize) -> Option<&Value> {
    let address = Daemon::Agent(number).address();
    listing["slaves"].as_array()?.iter().find(|agent| agent["agent_address"] == address)
}

fn request(daemon: Daemon, method: &str, path: &str, body: &Value) -> Answer {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    match http::request(&daemon.address(), method, path, &body, REQUEST_TIMEOUT) {
        Ok(response) => answer_of(Some(Response { status: response.status, ..Response::text(response.body) })),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Answer::Refused(0, error.to_string()),
        Err(_) => Answer::Unknown,
    }
}

fn accepted(answer: Answer) -> Option<Value> {
    match answer {
        Answer::Accepted(body) => Some(body),
        Answer::Refused(..) | Answer::Unknown => None,
    }
}
