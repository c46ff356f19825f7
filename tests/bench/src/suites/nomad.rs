//! Runs Nomad as a baseline. It runs in a network namespace that has only loopback and with its outside probes off, because
//! it contacts other services by default.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};

use super::{
    ha::daemons::{Outcome, Process},
    isolation,
};

const PROBES: &str = "env_aws,env_gce,env_azure,env_digitalocean,env_hetzner,consul,vault";

/// Runs a round in a new network namespace and returns its numbers, or `None` if Nomad is not installed.
pub(super) fn measure(round: &str, rounds: u64) -> Outcome<Option<Vec<f64>>> {
    if !crate::rounds::is_on_path("nomad") {
        eprintln!("{round}: no comparison, because nomad is not on PATH");
        return Ok(None);
    }
    isolation::run(round, rounds).map(Some)
}

/// Starts Nomad on the HTTP port 4000 + `n`, with these further sections in its configuration.
pub(super) fn start(directory: &Path, n: usize, sections: &[(&str, Value)]) -> Outcome<Process> {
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

/// Starts a client that runs plain processes for the servers `0..servers`.
pub(super) fn start_client(directory: &Path, servers: usize) -> Outcome<Process> {
    let addresses: Vec<String> = (0..servers).map(|n| format!("127.0.0.1:{}", 4100 + n)).collect();
    let client = json!({
        "enabled": true, "servers": addresses, "network_interface": "lo", "gc_max_allocs": 1000,
        "cpu_total_compute": 100_000, "memory_total_mb": 65_536,
        "options": { "driver.allowlist": "raw_exec", "fingerprint.denylist": PROBES },
    });
    let plugin = json!([{ "raw_exec": [{ "config": [{ "enabled": true }] }] }]);
    start(directory, servers, &[("client", client), ("plugin", plugin)])
}

/// The body of `POST /v1/jobs` for instances of a shell command. `kind` is `service` or `batch`.
pub(super) fn job(id: &str, kind: &str, instances: u64, command: &str) -> Value {
    let task = json!({
        "Name": "task", "Driver": "raw_exec", "Config": { "command": "/bin/sh", "args": ["-c", command] },
        "Resources": { "CPU": 10, "MemoryMB": 32 }, "LogConfig": { "MaxFiles": 1, "MaxFileSizeMB": 1 },
    });
    let group = json!({
        "Name": "group", "Count": instances, "EphemeralDisk": { "SizeMB": 10 }, "Tasks": [task],
        "RestartPolicy": { "Attempts": 100, "Delay": 0 },
    });
    json!({ "Job": { "ID": id, "Type": kind, "Datacenters": ["*"], "TaskGroups": [group] } })
}
