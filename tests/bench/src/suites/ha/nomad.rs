//! Failover of three Nomad servers with default timing. These rounds run inside Nomad's network namespace.

use std::{
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

use libprocess::{
    http::{Client, Request},
    os::blocking::wait,
    time::{mins, secs},
};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::daemons::{Outcome, Process, wait_for, wait_within};
use crate::suites::{durable, isolation, nomad};

pub(crate) const KILLED: &str = "nomad_failover";
pub(crate) const FROZEN: &str = "nomad_failover_silent";

const SERVERS: usize = 3;

struct Servers {
    processes: Vec<Process>,
    client: Client,
    directory: tempfile::TempDir,
}

impl Servers {
    fn start() -> Outcome<Servers> {
        isolation::require()?;
        let directory = durable::folder()?;
        let processes = (0..SERVERS).map(|n| start_server(directory.path(), n)).collect::<Outcome<_>>()?;
        Ok(Servers { processes, client: Client::start()?, directory })
    }

    /// The body of a successful response.
    fn send(&self, server: usize, request: Request, timeout: Duration) -> Option<Value> {
        let response = wait(self.client.request(&format!("http://127.0.0.1:{}", 4000 + server), request, timeout)).ok()?;
        response.is_success().then(|| serde_json::from_slice(&response.body).unwrap_or_default())
    }

    /// Waits until all servers are healthy, and returns the leader. Asking the server that failed proves that it is back.
    fn settled_leader(&self, via: usize) -> Outcome<usize> {
        wait_for("Nomad to settle", || {
            let health = self.send(via, Request::get("/v1/operator/autopilot/health"), secs(10))?;
            let servers = health["Servers"].as_array().filter(|_| health["FailureTolerance"] == 1)?;
            let leader = servers.iter().find(|server| server["Leader"] == true)?;
            (0..SERVERS).find(|n| leader["Name"] == format!("server{n}.global"))
        })
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.processes.iter_mut().for_each(Process::kill);
    }
}

fn start_server(directory: &Path, n: usize) -> Outcome<Process> {
    let join = json!({ "retry_interval": "1s", "retry_join": ["127.0.0.1:4200", "127.0.0.1:4201"] });
    nomad::start(directory, n, &[("server", json!({ "enabled": true, "bootstrap_expect": SERVERS, "server_join": join }))])
}

/// For each round, the seconds from SIGKILL of the leader to the next committed write.
pub(super) fn killed(rounds: u64) -> Outcome<Vec<f64>> {
    let mut servers = Servers::start()?;
    let mut times = Vec::new();
    let mut leader = 0;
    for round in 0..rounds {
        leader = servers.settled_leader(leader)?;
        let write = Request::post("/v1/namespace/bench", &json!({ "Name": "bench", "Description": round.to_string() }));
        let killed = Instant::now();
        servers.processes[leader].kill();
        wait_for("Nomad to commit", || servers.send((leader + 1) % SERVERS, write.clone(), secs(10)))?;
        times.push(killed.elapsed().as_secs_f64());
        servers.processes[leader] = start_server(servers.directory.path(), leader)?;
        sleep(secs(3));
    }
    Ok(times)
}

/// For each round, the seconds from SIGSTOP of the leader until a task that is submitted then has started.
pub(super) fn frozen(rounds: u64) -> Outcome<Vec<f64>> {
    let servers = Servers::start()?;
    let mut leader = servers.settled_leader(0)?;
    let _client = nomad::start_client(servers.directory.path(), SERVERS)?;
    let mut times = Vec::new();
    for round in 0..rounds {
        leader = servers.settled_leader(leader)?;
        wait_for("the Nomad client", || {
            servers.send(leader, Request::get("/v1/nodes"), secs(10)).filter(|nodes| nodes[0]["Status"] == "ready")
        })?;
        let id = format!("started{round}");
        let marker = servers.directory.path().join(&id);
        let submit = Request::post("/v1/jobs", &nomad::job(&id, "batch", 1, &format!("touch '{}'", marker.display())));
        let frozen = Instant::now();
        servers.processes[leader].signal(Signal::SIGSTOP)?;
        // A request that was forwarded to the frozen leader hangs, so it is repeated after a short timeout.
        wait_for("Nomad to accept the job", || servers.send((leader + 1) % SERVERS, submit.clone(), secs(2)))?;
        wait_within(mins(5), "Nomad's task to start", || marker.exists().then_some(()))?;
        times.push(frozen.elapsed().as_secs_f64());
        servers.processes[leader].signal(Signal::SIGCONT)?;
        sleep(secs(3));
    }
    Ok(times)
}
