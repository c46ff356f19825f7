//! High availability on real processes: three masters, their agents and their clients.

mod batch;
mod failover;
mod frameworks;
mod mpi;
pub(crate) mod python;
mod state;

use std::{fs, process::Command, time::Duration};

use libprocess::keys::ClusterKey;
use mesos_conformance::{Program, TIMEOUT, Testbed, clusters::Masters, http, ports};
use nix::sys::signal::Signal;
use serde_json::Value;

/// Three masters and their agents.
struct Group {
    masters: Vec<Program>,
    agents: Vec<Program>,
    addresses: Vec<String>,
    /// The value for `--master`.
    list: String,
    testbed: Testbed,
}

impl Group {
    fn new(agents: usize) -> Group {
        let testbed = Testbed::default();
        ClusterKey::generate().write(testbed.path("key")).unwrap();
        let Masters { programs, addresses, list } = testbed.masters((0..3).map(|_| ports::free()), &[]);
        let mut group = Group { masters: programs, agents: Vec::new(), list, addresses, testbed };
        group.leader();
        (0..agents).for_each(|_| group.add_agent(&group.list.clone()));
        group
    }

    fn launch(&self, mut command: Command) -> Program {
        command.env("MESOS_CLUSTER_KEY", self.testbed.path("key"));
        self.testbed.launch(command)
    }

    fn start(&self, words: &[&str]) -> Program {
        self.launch(self.testbed.command(words))
    }

    fn add_agent(&mut self, master: &str) {
        let words = ["agent", "--master", master, "--resources=cpus:2;mem:512", "--registration_backoff_factor=10ms"];
        self.agents.push(self.testbed.daemon(ports::free(), &words));
        self.await_agents();
    }

    fn await_agents(&self) {
        let active = || self.view("slaves").iter().filter(|agent| agent["active"] == true).count();
        self.wait("all agents are registered", || active() == self.agents.len());
    }

    #[track_caller]
    fn wait(&self, what: &str, condition: impl FnMut() -> bool) {
        assert!(self.testbed.eventually(TIMEOUT, condition), "timed out waiting until {what}");
    }

    fn get(&self, master: usize, view: &str) -> Option<http::Answer> {
        http::get(&self.addresses[master], &format!("/master/{view}"), Duration::from_secs(1)).ok()
    }

    fn status(&self, master: usize) -> Option<u16> {
        self.get(master, "slaves").map(|answer| answer.status)
    }

    /// Waits for a leader, and returns its index and one of its views.
    fn ask_leader(&self, view: &str) -> (usize, Value) {
        let mut found = None;
        self.wait("a master leads", || {
            found = (0..3).find_map(|master| Some((master, self.get(master, view).filter(|answer| answer.status == 200)?)));
            found.is_some()
        });
        found.map(|(master, answer)| (master, serde_json::from_str(&answer.body).unwrap())).unwrap()
    }

    fn leader(&self) -> usize {
        self.ask_leader("slaves").0
    }

    /// The leader's `slaves`, `tasks` or `frameworks`.
    fn view(&self, view: &str) -> Vec<Value> {
        self.ask_leader(view).1[view].as_array().unwrap().clone()
    }

    fn kill_leader(&mut self) -> usize {
        let leader = self.leader();
        kill(&mut self.masters[leader]);
        leader
    }

    fn restart_master(&mut self, master: usize) {
        self.masters[master] = self.start(&self.masters[master].words());
    }

    fn crash_and_restart_masters(&mut self) {
        self.masters.iter().for_each(|master| master.signal(Signal::SIGKILL));
        self.masters.iter_mut().for_each(kill);
        (0..3).for_each(|master| self.restart_master(master));
    }

    /// The output of a command that must succeed.
    #[track_caller]
    fn mesos(&self, words: &[&str]) -> String {
        let ended = self.start(words).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{words:?}: {}", ended.stderr);
        ended.stdout
    }

    fn path(&self, name: &str) -> String {
        self.testbed.path(name).display().to_string()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.testbed.path(name)).unwrap_or_default()
    }

    /// A shell command that waits for [`Group::open_gate`].
    fn gate(&self, name: &str) -> String {
        format!("until [ -e {} ]; do sleep 0.2; done", self.path(name))
    }

    fn open_gate(&self, name: &str) {
        fs::write(self.testbed.path(name), "").unwrap();
    }
}

fn kill(program: &mut Program) {
    program.signal(Signal::SIGKILL);
    program.wait_until("it has exited", TIMEOUT, |program| !program.runs());
}

fn is_running(pid: &str) -> bool {
    fs::read_to_string(format!("/proc/{}/stat", pid.trim())).is_ok_and(|stat| !stat.contains(") Z "))
}
