//! Faults, and an operator's changes, on real processes.

use std::{fs, time::Duration};

use libprocess::time::secs;
use mesos_conformance::{TIMEOUT, processes};
use mesos_protocol::ids::TaskId;
use nix::sys::signal::{Signal, kill};

use super::{
    RealCluster, SPEED_UP,
    daemons::{self, Daemon},
};
use crate::workloads::{
    steps::{Absence, Replicated},
    world::{Answer, Scheduler},
};

const CUTS_TABLE: &str = "table ip cuts";

impl RealCluster {
    pub(in crate::workloads) fn take_away(&mut self, agent: usize, absence: Absence) {
        let number = self.agents[agent];
        let daemon = Daemon::Agent(number);
        match absence {
            Absence::Paused => self.daemons[&daemon].signal(Signal::SIGSTOP),
            Absence::Killed => self.kill_daemon(daemon),
            Absence::PowerCut => self.switch_off(number),
            Absence::CutFromLeader => self.cut_between(daemon, Daemon::Master(self.leading_master().unwrap_or(0))),
            Absence::CutFromMasters => {
                for master in Daemon::masters() {
                    self.cut_between(daemon, master);
                }
            }
        }
        self.absent.insert(number, absence);
    }

    /// Kills an agent, its executors and its tasks. Unlike after a real power cut, the host's boot id stays, no write is
    /// lost, and connections to its address are refused at once.
    fn switch_off(&mut self, number: usize) {
        self.kill_daemon(Daemon::Agent(number));
        let work_dir = self.work_dir(Daemon::Agent(number));
        self.wait_until("a host's processes have ended", || {
            let left = processes::of(&work_dir.to_string_lossy(), &work_dir);
            for process in &left {
                process.kill();
            }
            left.is_empty()
        });
    }

    fn cut_between(&self, one: Daemon, other: Daemon) {
        let rules = format!("ip saddr {0} ip daddr {1} drop; ip saddr {1} ip daddr {0} drop;", one.ip(), other.ip());
        self.nft(&format!("{CUTS_TABLE} {{ chain input {{ type filter hook input priority 0; {rules} }}; }}"));
    }

    fn nft(&self, script: &str) {
        let ended = self.testbed.launch(self.testbed.command_at("nft", &[script])).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{ended:?}");
    }

    pub(in crate::workloads) fn crash_task(&self, task: &TaskId) {
        if let Some(pid) = self.ledger.process_of(task) {
            // It may have just ended by itself.
            let _ = kill(pid, Signal::SIGKILL);
        }
        // A dying process can still accept a connection, which no load balancer could then retry.
        self.wait_until("a killed task has ended", || self.ledger.process_of(task).is_none());
    }

    pub(in crate::workloads) fn drain(&mut self, agent: usize) -> bool {
        let Some(id) = self.id_of(agent) else { return false };
        let is_refused = matches!(self.request_to_master("POST", "/master/drain?deadline=1hrs", &id), Answer::Refused(..));
        if !is_refused {
            self.drained.push(id);
        }
        !is_refused
    }

    /// Gives an agent's place to a new host, and returns that host's daemon, which does not run yet.
    fn add_host(&mut self, agent: usize, first_port: usize) -> Daemon {
        self.agents[agent] = self.first_ports.len();
        self.first_ports.push(first_port);
        Daemon::Agent(self.agents[agent])
    }

    fn start_empty_host(&mut self, agent: usize) {
        let new = self.add_host(agent, daemons::first_port(self.first_ports.len()));
        self.start_daemon(new);
    }

    pub(in crate::workloads) fn mark_gone(&mut self, agent: usize, unreachable_after: Duration) -> bool {
        let Some(id) = self.id_of(agent) else { return false };
        self.take_away(agent, Absence::CutFromMasters);
        self.pass(unreachable_after / SPEED_UP);
        self.wait_until("an agent is marked gone", || {
            matches!(self.call_master("MARK_AGENT_GONE", id.clone()), Answer::Accepted(_))
        });
        self.gone.push(id);
        self.absent.remove(&self.agents[agent]);
        self.doomed.push(self.agents[agent]);
        self.start_empty_host(agent);
        true
    }

    pub(in crate::workloads) fn lose_host(&mut self, agent: usize) {
        self.switch_off(self.agents[agent]);
        self.start_empty_host(agent);
    }

    pub(in crate::workloads) fn move_host(&mut self, agent: usize) -> bool {
        let Some(id) = self.id_of(agent) else { return false };
        let old = self.agents[agent];
        self.switch_off(old);
        // The new agent must offer the ports that its volumes' instances have reserved.
        let new = self.add_host(agent, self.first_ports[old]);
        fs::create_dir_all(self.work_dir(new).join("meta")).unwrap();
        for part in ["meta/resources.json", "volumes"] {
            let source = self.work_dir(Daemon::Agent(old)).join(part);
            if source.exists() {
                fs::rename(source, self.work_dir(new).join(part)).unwrap();
            }
        }
        self.start_daemon(new);
        self.pass(secs(60) / SPEED_UP);
        self.call_master("MARK_AGENT_GONE", id.clone());
        self.gone.push(id);
        true
    }

    pub(in crate::workloads) fn kill_schedulers(&mut self, which: Replicated) {
        for scheduler in self.schedulers.clone() {
            let path = if scheduler == Scheduler::Marathon { "/v2/leader" } else { "/framework" };
            let status = self.get(scheduler, path).unwrap_or_default();
            for instance in Daemon::instances_of(scheduler) {
                if which == Replicated::All || status["leader"] == instance.address() {
                    self.kill_daemon(instance);
                }
            }
        }
    }

    fn chosen_masters(&self, which: Replicated) -> Vec<usize> {
        match which {
            Replicated::Leader => Vec::from_iter(self.leading_master()),
            Replicated::All => self.running_masters(),
        }
    }

    pub(in crate::workloads) fn kill_masters(&mut self, which: Replicated) {
        for index in self.chosen_masters(which) {
            self.kill_daemon(Daemon::Master(index));
        }
    }

    pub(in crate::workloads) fn pause_masters(&mut self, which: Replicated) {
        for index in self.chosen_masters(which) {
            self.daemons[&Daemon::Master(index)].signal(Signal::SIGSTOP);
            self.paused_masters.insert(index);
        }
    }

    pub(in crate::workloads) fn back_up_masters(&self) -> Option<Vec<u8>> {
        let is_written = self.run_on_master(&["registry", "backup", "masters.backup"]);
        is_written.then(|| fs::read(self.testbed.path("masters.backup")).unwrap())
    }

    pub(in crate::workloads) fn restore_masters(&mut self, backup: &[u8]) {
        self.paused_masters.clear();
        for master in Daemon::masters() {
            self.kill_daemon(master);
            // A master that was killed right after the last restore has none.
            if self.work_dir(master).exists() {
                fs::remove_dir_all(self.work_dir(master)).unwrap();
            }
        }
        fs::write(self.testbed.path("masters.backup"), backup).unwrap();
        let work_dir = format!("--work_dir={}", self.work_dir(Daemon::Master(0)).display());
        let ended = self.testbed.run(&["registry", "restore", "masters.backup", &work_dir], TIMEOUT);
        assert_eq!(ended.status, 0, "{ended:?}");
        for master in Daemon::masters() {
            self.start_daemon(master);
        }
    }

    pub(in crate::workloads) fn heal(&mut self) {
        for number in std::mem::take(&mut self.doomed) {
            self.switch_off(number);
        }
        // Deleting a table that does not exist would fail.
        self.nft(&format!("add {CUTS_TABLE}; delete {CUTS_TABLE}"));
        for program in self.daemons.values() {
            program.signal(Signal::SIGCONT);
        }
        self.paused_masters.clear();
        self.absent.clear();
        self.start_missing_daemons();
    }

    pub(in crate::workloads) fn reactivate_agents(&self) {
        for id in &self.gone {
            self.call_master("MARK_AGENT_GONE", id.clone());
        }
        for id in &self.drained {
            self.call_master("REACTIVATE_AGENT", id.clone());
        }
    }
}
