//! Masters and agents as processes on loopback.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use libprocess::{http::Request, keys::ClusterKey, os::blocking::wait, prelude::*};
use mesos_conformance::ports;
use mesos_driver::state::Store;
use nix::{
    sys::signal::{Signal, kill},
    time::ClockId,
};
use serde_json::Value;

use crate::suites::{durable, tasks};

pub(crate) type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

/// Polls for up to a minute.
pub(crate) fn wait_for<T>(what: &str, poll: impl FnMut() -> Option<T>) -> Outcome<T> {
    wait_within(mins(1), what, poll)
}

pub(crate) fn wait_within<T>(timeout: Duration, what: &str, mut poll: impl FnMut() -> Option<T>) -> Outcome<T> {
    let started = Instant::now();
    while started.elapsed() < timeout {
        if let Some(value) = poll() {
            return Ok(value);
        }
        sleep(millis(10));
    }
    Err(format!("timed out waiting for {what}").into())
}

/// The CPU time that all threads of a process have used.
pub(crate) fn cpu_seconds(pid: u32) -> Outcome<f64> {
    let clock = ClockId::pid_cpu_clock_id(nix::unistd::Pid::from_raw(pid.cast_signed()))?;
    Ok(Duration::from(clock.now()?).as_secs_f64())
}

/// A child that gets SIGTERM when dropped, on which an agent with `--no-keep_tasks` ends its tasks.
pub(crate) struct Process(Child);

impl Process {
    pub(crate) fn spawn(command: &mut Command) -> Outcome<Process> {
        Ok(Process(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?))
    }

    /// The child's errors go to this process's stderr.
    pub(crate) fn spawn_with_stderr(command: &mut Command) -> Outcome<Process> {
        Ok(Process(command.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?))
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    /// Waits for the exit, and fails unless its status is 0.
    pub(crate) fn succeed(&mut self) -> Outcome<()> {
        let status = self.0.wait()?;
        if status.success() { Ok(()) } else { Err(format!("a command failed with {status}").into()) }
    }

    pub(crate) fn signal(&self, signal: Signal) -> Outcome<()> {
        Ok(kill(nix::unistd::Pid::from_raw(self.0.id().cast_signed()), signal)?)
    }

    pub(crate) fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Ok(None) = self.0.try_wait() {
            let _ = self.signal(Signal::SIGTERM);
            let _ = wait_for("a process to exit", || self.0.try_wait().ok()?);
            self.kill();
        }
    }
}

pub(crate) struct Cluster {
    masters: BTreeMap<usize, Process>,
    addresses: Vec<SocketAddr>,
    list: String,
    master_flags: Vec<String>,
    agent_port: u16,
    client: Node,
    directory: tempfile::TempDir,
}

impl Cluster {
    pub(crate) fn start(masters: usize) -> Outcome<Cluster> {
        Cluster::start_with(masters, Vec::new())
    }

    pub(crate) fn start_with(masters: usize, master_flags: Vec<String>) -> Outcome<Cluster> {
        let (directory, key) = (durable::folder()?, ClusterKey::generate());
        key.write(directory.path().join("key"))?;
        let client = wait(Node::builder().bind("127.0.0.1:0").role(Role::Operator).key(key).start())?;
        let addresses: Vec<SocketAddr> = (0..masters).map(|_| ([127, 0, 0, 1], ports::free()).into()).collect();
        let list = addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",");
        let mut cluster = Cluster {
            masters: BTreeMap::new(),
            addresses,
            list,
            master_flags,
            agent_port: ports::free(),
            client,
            directory,
        };
        (0..masters).try_for_each(|n| cluster.start_master(n))?;
        Ok(cluster)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Starts `mesos` in the cluster's directory. `command` may have several words.
    pub(crate) fn spawn(&self, command: &str, arguments: &[&str]) -> Outcome<Process> {
        let mut mesos = tasks::mesos()?;
        // The default of two a second is too coarse for timing.
        mesos.env("LIBPROCESS_METRICS_SNAPSHOT_ENDPOINT_RATE_LIMIT", "");
        Process::spawn(mesos.current_dir(&self.directory).args(command.split(' ')).arg("--cluster-key=key").args(arguments))
    }

    pub(crate) fn start_master(&mut self, n: usize) -> Outcome<()> {
        let (port, work_dir) = (format!("--port={}", self.addresses[n].port()), format!("--work_dir=master{n}"));
        let mut arguments = vec!["--ip=127.0.0.1", &port, &work_dir, "--masters", &self.list];
        arguments.extend(self.master_flags.iter().map(String::as_str));
        let master = self.spawn("master", &arguments)?;
        self.masters.insert(n, master);
        Ok(())
    }

    pub(crate) fn kill_master(&mut self, n: usize) {
        self.masters.entry(n).and_modify(Process::kill);
    }

    pub(crate) fn signal_master(&self, n: usize, signal: Signal) -> Outcome<()> {
        self.masters[&n].signal(signal)
    }

    pub(crate) fn start_agent(&self) -> Outcome<Process> {
        self.start_agent_with(1000)
    }

    /// The agent has resources for `slots` tasks of [`Cluster::run`].
    pub(crate) fn start_agent_with(&self, slots: u32) -> Outcome<Process> {
        self.spawn_agent(slots, &[])
    }

    /// For isolated rounds: a user namespace with one user cannot switch users.
    pub(crate) fn start_isolated_agent(&self) -> Outcome<Process> {
        self.spawn_agent(1000, &["--no-switch_user"])
    }

    pub(crate) fn spawn_agent(&self, slots: u32, flags: &[&str]) -> Outcome<Process> {
        let port = format!("--port={}", self.agent_port);
        let resources = format!("--resources=cpus:{};mem:65536", f64::from(slots) / 10.0);
        let common = ["--ip=127.0.0.1", &port, "--work_dir=agent", "--no-keep_tasks", &resources, "--master", &self.list];
        self.spawn("agent", &[&common, flags].concat())
    }

    pub(crate) fn start_marathon(&self, port: u16) -> Outcome<Process> {
        self.spawn("marathon", &[&format!("--http_port={port}"), "--master", &self.list])
    }

    /// The value of `--master`.
    /// A node with the cluster key.
    pub(crate) fn client(&self) -> &Node {
        &self.client
    }

    pub(crate) fn list(&self) -> &str {
        &self.list
    }

    pub(crate) fn master(&self, n: usize) -> SocketAddr {
        self.addresses[n]
    }

    pub(crate) fn master_pid(&self, n: usize) -> u32 {
        self.masters[&n].id()
    }

    pub(crate) fn run(&self, instances: usize, command: &str) -> Outcome<Process> {
        self.spawn("run", &["--master", &self.list, &format!("--instances={instances}"), "--cpus=0.1", "--mem=32", command])
    }

    pub(crate) fn store(&self) -> Outcome<Store> {
        Ok(Store::new(&self.client, &self.list, "bench")?)
    }

    pub(crate) fn get(&self, master: usize, path: &str) -> Option<Value> {
        self.fetch(self.addresses[master], path)
    }

    pub(crate) fn post(&self, master: usize, path: &str, body: &Value) -> Outcome<()> {
        let response = wait(self.client.fetch(self.addresses[master], Request::post(path, body), secs(30)))?;
        match response.is_success() {
            true => Ok(()),
            false => Err(format!("{path}: {}", String::from_utf8_lossy(&response.body)).into()),
        }
    }

    /// Waits until the agent is active at this master.
    pub(crate) fn wait_for_agent(&self, master: usize) -> Outcome<()> {
        wait_for("the agent", || (self.get(master, "/master/slaves")?["slaves"][0]["active"] == true).then_some(()))
    }

    pub(crate) fn agent_port(&self) -> u16 {
        self.agent_port
    }

    /// A metric of the first master, without the prefix `master/`.
    pub(crate) fn master_metric(&self, name: &str) -> Option<f64> {
        self.get(0, "/metrics/snapshot")?[format!("master/{name}")].as_f64()
    }

    pub(crate) fn agent_metrics(&self) -> Option<Value> {
        self.fetch(([127, 0, 0, 1], self.agent_port).into(), "/metrics/snapshot")
    }

    pub(crate) fn fetch(&self, node: SocketAddr, path: &str) -> Option<Value> {
        serde_json::from_slice(&wait(self.client.fetch(node, Request::get(path), secs(5))).ok()?.body).ok()
    }

    /// Waits until every master is up to date, and returns the leader.
    pub(crate) fn settled_leader(&self) -> Outcome<usize> {
        let leads = |n: &usize| {
            let group = self.get(*n, "/master/masters").unwrap_or_default();
            let members = group["masters"].as_array().into_iter().flatten();
            members.filter(|member| member["lag"] == 0 && member["reachable"] == true).count() == self.addresses.len()
        };
        wait_for("the masters to settle", || (0..self.addresses.len()).find(leads))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        wait(self.client.shut_down(secs(1)));
    }
}

pub(crate) fn resident_bytes(pid: u32) -> Outcome<f64> {
    status_bytes(pid, "VmRSS:")
}

/// A size in `/proc/PID/status`.
pub(crate) fn status_bytes(pid: u32, label: &str) -> Outcome<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let kibibytes = status.lines().find_map(|line| line.strip_prefix(label)?.split_whitespace().next());
    Ok(kibibytes.ok_or("the process has exited")?.parse::<f64>()? * 1024.0)
}
