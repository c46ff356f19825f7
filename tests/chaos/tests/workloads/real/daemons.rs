//! The daemons of the real cluster: their addresses, and how they start.

use std::path::PathBuf;

use serde_json::json;

use super::{RealCluster, SPEED_UP};
use crate::workloads::world::Scheduler;

pub(super) const MASTERS: usize = 3;
const SCHEDULER_INSTANCES: usize = 2;
/// Tasks listen on all addresses, because their checks connect to 127.0.0.1. So each agent offers other ports.
const PORTS_PER_AGENT: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Daemon {
    Master(usize),
    Agent(usize),
    Scheduler(Scheduler, usize),
    Balancer,
}

impl Daemon {
    pub(super) fn masters() -> impl Iterator<Item = Daemon> {
        (0..MASTERS).map(Daemon::Master)
    }

    pub(super) fn instances_of(scheduler: Scheduler) -> impl DoubleEndedIterator<Item = Daemon> {
        (0..SCHEDULER_INSTANCES).map(move |instance| Daemon::Scheduler(scheduler, instance))
    }

    pub(super) fn ip(self) -> String {
        match self {
            Daemon::Master(index) => format!("127.0.1.{}", index + 1),
            Daemon::Agent(number) => format!("127.0.2.{}", number + 1),
            Daemon::Scheduler(_, instance) => format!("127.0.3.{}", instance + 1),
            Daemon::Balancer => "127.0.4.1".to_owned(),
        }
    }

    fn port(self) -> u16 {
        match self {
            Daemon::Master(_) => 5050,
            Daemon::Agent(_) => 5051,
            Daemon::Scheduler(scheduler, _) => 7000 + scheduler as u16,
            Daemon::Balancer => 9090,
        }
    }

    pub(super) fn address(self) -> String {
        format!("{}:{}", self.ip(), self.port())
    }
}

pub(super) fn first_port(agent_number: usize) -> usize {
    20000 + PORTS_PER_AGENT * agent_number
}

fn address_list(daemons: impl Iterator<Item = Daemon>) -> String {
    Vec::from_iter(daemons.map(Daemon::address)).join(",")
}

impl RealCluster {
    pub(super) fn work_dir(&self, daemon: Daemon) -> PathBuf {
        self.testbed.path(&format!("{}.work", daemon.ip()))
    }

    /// Starts the masters, agents and schedulers that do not run.
    pub(super) fn start_missing_daemons(&mut self) {
        let mut wanted = Vec::from_iter(Daemon::masters());
        wanted.extend(self.agents.iter().copied().map(Daemon::Agent));
        wanted.extend(self.schedulers.iter().copied().flat_map(Daemon::instances_of));
        for daemon in wanted {
            if !self.daemons.contains_key(&daemon) {
                self.start_daemon(daemon);
            }
        }
    }

    pub(super) fn start_daemon(&mut self, daemon: Daemon) {
        let line = self.command_line(daemon);
        let program = self.testbed.start(&Vec::from_iter(line.split_whitespace()));
        self.daemons.insert(daemon, program);
    }

    /// Sends SIGKILL, and waits until the process has ended.
    pub(super) fn kill_daemon(&mut self, daemon: Daemon) {
        drop(self.daemons.remove(&daemon));
    }

    fn command_line(&self, daemon: Daemon) -> String {
        let masters = address_list(Daemon::masters());
        let ip = daemon.ip();
        let port = daemon.port();
        let work_dir = self.work_dir(daemon).display().to_string();
        match daemon {
            Daemon::Master(_) => {
                let ping_seconds = 6 / SPEED_UP;
                format!(
                    "master --masters={masters} --ip={ip} --port={port} --work_dir={work_dir} \
                     --agent_ping_timeout={ping_seconds}secs"
                )
            }
            Daemon::Agent(number) => {
                let first_port = self.first_ports[number];
                let last_port = first_port + PORTS_PER_AGENT - 1;
                let variables = json!({ "STORY_DIRECTORY": self.testbed.path(""), "STORY_HOST": ip });
                format!(
                    "agent --master={masters} --ip={ip} --port={port} --work_dir={work_dir} --hostname_lookup=false \
                     --resources=cpus:4;mem:4096;disk:4096;ports:[{first_port}-{last_port}] --no-switch_user \
                     --registration_backoff_factor=100ms --gc_disk_headroom=0 --executor_environment_variables={variables}"
                )
            }
            Daemon::Scheduler(Scheduler::Services, _) => {
                format!("start services --master={masters} --ip={ip} --port={port}")
            }
            Daemon::Scheduler(Scheduler::Marathon, _) => {
                format!("marathon --master={masters} --http_address={ip} --http_port={port} --mesos_role=apps")
            }
            Daemon::Scheduler(Scheduler::Chronos, _) => {
                format!("chronos --master={masters} --http_address={ip} --http_port={port}")
            }
            Daemon::Balancer => {
                let file = self.balancer_file().display().to_string();
                let mut line = format!("lb --group=external --haproxy-config={file} --bind-addr={ip} --stats-port={port}");
                for (scheduler, flag) in [(Scheduler::Services, "services"), (Scheduler::Marathon, "marathon")] {
                    if self.schedulers.contains(&scheduler) {
                        line += &format!(" --{flag}={}", address_list(Daemon::instances_of(scheduler)));
                    }
                }
                line
            }
        }
    }
}
