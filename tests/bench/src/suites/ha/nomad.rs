//! Failover of three Nomad servers with default timing. They run in a network namespace that has only loopback, because
//! Nomad contacts other services by default.

use std::{fs, path::Path, process::Command, time::Instant};

use libprocess::{
    http::{Client, Request},
    os::blocking::wait,
    time::secs,
};
use serde_json::{Value, json};

use super::daemons::{Outcome, Process, wait_for};
use crate::suites::durable;

pub(super) const ROUND: &str = "nomad_failover";

/// Runs a round in a new network namespace and returns its numbers, or `None` if Nomad is not installed.
pub(crate) fn measure(round: &str, rounds: u64) -> Outcome<Option<Vec<f64>>> {
    if !std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).any(|path| path.join("nomad").is_file()) {
        eprintln!("{round}: no comparison, because nomad is not on PATH");
        return Ok(None);
    }
    let mut isolated = Command::new("unshare");
    isolated.args(["--net", "--map-root-user"]).arg(std::env::current_exe()?);
    let output = isolated.args(["ha", "--round", round, &rounds.to_string()]).output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    Ok(Some(String::from_utf8(output.stdout)?.split_whitespace().map(str::parse).collect::<Result<_, _>>()?))
}

pub(crate) fn require_isolation() -> Outcome<()> {
    if fs::read_to_string("/proc/self/net/route")?.lines().count() > 1 {
        return Err("this round must run in its own network namespace".into());
    }
    Command::new("ip").args(["link", "set", "lo", "up"]).status()?;
    Ok(())
}

/// Runs inside the namespace.
pub(super) fn failovers(rounds: u64) -> Outcome<Vec<f64>> {
    require_isolation()?;
    let (directory, client) = (durable::folder()?, Client::start()?);
    let send = |n: usize, request| {
        wait(client.send(&format!("http://127.0.0.1:{}", 4000 + n), request, secs(10)))
            .ok()
            .filter(|reply| reply.is_success())
    };
    let settled_leader = |via| {
        let health: Value = serde_json::from_slice(&send(via, Request::get("/v1/operator/autopilot/health"))?.body).ok()?;
        let servers = health["Servers"].as_array().filter(|_| health["FailureTolerance"] == 1)?;
        let leader = servers.iter().find(|server| server["Leader"] == true)?;
        (0..3).find(|n| leader["Name"] == format!("server{n}.global"))
    };
    let mut servers = (0..3).map(|n| start(directory.path(), n)).collect::<Outcome<Vec<_>>>()?;
    let (mut times, mut leader) = (Vec::new(), 0);
    for round in 0..rounds {
        // Asking the restarted server proves that it has rejoined.
        leader = wait_for("Nomad to settle", || settled_leader(leader))?;
        let write = Request::post("/v1/namespace/bench", &json!({ "Name": "bench", "Description": round.to_string() }));
        let killed = Instant::now();
        servers[leader].kill();
        wait_for("Nomad to commit", || send((leader + 1) % 3, write.clone()))?;
        times.push(killed.elapsed().as_secs_f64());
        servers[leader] = start(directory.path(), leader)?;
        std::thread::sleep(secs(3));
    }
    servers.iter_mut().for_each(Process::kill);
    Ok(times)
}

fn start(directory: &Path, n: usize) -> Outcome<Process> {
    let peers = ["127.0.0.1:4200", "127.0.0.1:4201"];
    let server =
        json!({ "enabled": true, "bootstrap_expect": 3, "server_join": { "retry_interval": "1s", "retry_join": peers } });
    start_as(directory, n, &[("server", server)])
}

/// Starts Nomad on the HTTP port 4000 + `n`, with these further sections in its configuration.
pub(crate) fn start_as(directory: &Path, n: usize, sections: &[(&str, Value)]) -> Outcome<Process> {
    let mut config = json!({
        "name": format!("server{n}"),
        "data_dir": directory.join(n.to_string()),
        "bind_addr": "127.0.0.1",
        "ports": { "http": 4000 + n, "rpc": 4100 + n, "serf": 4200 + n },
        "advertise": { "http": "127.0.0.1", "rpc": "127.0.0.1", "serf": "127.0.0.1" },
        "disable_update_check": true,
        "consul": { "auto_advertise": false, "server_auto_join": false, "client_auto_join": false },
    });
    sections.iter().for_each(|(name, section)| config[*name] = section.clone());
    let path = directory.join(format!("{n}.json"));
    fs::write(&path, config.to_string())?;
    // As root, a client would give its directories to `nobody`, who does not exist in this user namespace.
    Process::spawn(
        Command::new("unshare").args(["--map-user=1000", "--map-group=1000", "nomad", "agent", "-config"]).arg(path),
    )
}
