//! Faults on real processes: whatever is killed, nothing of a task outlives it, and its framework learns what became of it.

pub(crate) mod actors;
mod ending;
mod kills;
mod pauses;
mod sandbox;

use mesos_conformance::processes::{self, Process};
use mesos_conformance::{Program, TIMEOUT, Testbed, ports};

pub(crate) const SMALL: &str = "cpus:2;mem:512;disk:1024";

/// A test's processes, identified by their sleep duration and killed on drop.
pub(crate) struct Naps(String);

impl Naps {
    pub(crate) fn new() -> Naps {
        // The fraction is unique, because a port is not handed out twice at a time.
        Naps(format!("sleep 8640.{:05}{:07}", ports::free(), std::process::id()))
    }

    /// The command line of each.
    pub(crate) fn command(&self) -> &str {
        &self.0
    }

    pub(crate) fn running(&self) -> Vec<Process> {
        let sleeps = processes::with(&self.0).into_iter();
        sleeps.filter(|process| process.command == self.0).collect()
    }

    pub(crate) fn are_gone(&self, testbed: &Testbed) {
        assert!(testbed.eventually(TIMEOUT, || self.running().is_empty()), "left: {:#?}", self.running());
    }
}

impl Drop for Naps {
    fn drop(&mut self) {
        self.running().iter().for_each(Process::kill);
    }
}

/// A master and an agent in one test environment.
pub(crate) struct Cluster {
    pub(crate) testbed: Testbed,
    pub(crate) master: Program,
    pub(crate) address: String,
    pub(crate) agent: Program,
    pub(crate) agent_port: u16,
}

impl Cluster {
    /// With an agent of two processors.
    pub(crate) fn small() -> Cluster {
        let testbed = Testbed::default();
        let (master, address) = testbed.master();
        let agent_port = ports::free();
        let agent = testbed.agent_at(agent_port, &address, SMALL, 1);
        Cluster { testbed, master, address, agent, agent_port }
    }

    /// With an agent that checkpoints no task, so that all tasks end with it.
    pub(crate) fn without_recovery() -> Cluster {
        let mut cluster = Cluster::small();
        cluster.restart_agent_with(&["--recovery_timeout=0secs"]);
        cluster
    }

    /// Starts a command as a task.
    pub(crate) fn run(&self, command: &str) -> Program {
        self.testbed.start(&["run", "--master", &self.address, command])
    }

    /// The ids of the agents that the master lists.
    pub(crate) fn agents(&self) -> Vec<String> {
        let list = self.testbed.json(&["agents", "--master", &self.address]).unwrap_or_default();
        let agents = list["slaves"].as_array().cloned().unwrap_or_default();
        agents.iter().filter_map(|agent| agent["id"].as_str().map(str::to_owned)).collect()
    }

    /// Replaces the dead agent, and waits until the new one is registered.
    pub(crate) fn restart_agent(&mut self) {
        self.restart_agent_with(&[]);
    }

    fn restart_agent_with(&mut self, flags: &[&str]) {
        self.agent.signal(nix::sys::signal::Signal::SIGKILL);
        assert!(self.testbed.eventually(TIMEOUT, || !self.agent.runs()));
        self.agent = self.testbed.start(&[&self.agent.words(), flags].concat());
        self.agent.wait_for("registered", TIMEOUT);
    }

    /// The processes below the agent that go by that name.
    pub(crate) fn of_agent(&self, name: &str) -> Vec<Process> {
        let below = processes::descendants(self.agent.pid()).into_iter();
        below.filter(|process| process.command.starts_with(name)).collect()
    }

    /// The one process below the agent that goes by that name.
    pub(crate) fn one_of_agent(&self, name: &str) -> Process {
        // A forked process keeps its parent's name until it calls exec.
        assert!(self.testbed.eventually(TIMEOUT, || self.of_agent(name).len() == 1), "{name}: {:#?}", self.of_agent(name));
        self.of_agent(name).remove(0)
    }
}
