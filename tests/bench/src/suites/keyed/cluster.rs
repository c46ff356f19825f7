//! Three processes with keyed counters, and a node in this process that calls them.

use std::{net::SocketAddr, process::Command, thread::sleep, time::Duration};

use libprocess::{http::Request, keys::ClusterKey, os::blocking::wait, prelude::*};
use libprocess_keyed::Keys;
use mesos_conformance::ports;
use serde_json::Value;

use super::{
    CALL_TIMEOUT, NODES,
    load::Counters,
    node::{self, Add, Settings},
};
use crate::suites::{
    durable,
    ha::daemons::{Outcome, Process, cpu_seconds, resident_bytes, wait_for},
};

/// The time that idle nodes get to return free memory to the system.
const SETTLE_TIME: Duration = Duration::from_secs(5);

pub(super) struct Cluster {
    counters: Keys<Add>,
    client: Node,
    addresses: Vec<SocketAddr>,
    processes: Vec<Process>,
    _directory: tempfile::TempDir,
}

impl Cluster {
    pub(super) async fn start(idle_after: Option<Duration>) -> Outcome<Cluster> {
        let directory = durable::folder()?;
        let key_file = directory.path().join("key");
        ClusterKey::generate().write(&key_file)?;
        let addresses: Vec<SocketAddr> = (0..NODES).map(|_| ([127, 0, 0, 1], ports::free()).into()).collect();
        let mut processes = Vec::new();
        for instance in 0..NODES {
            let settings = Settings {
                instance,
                addresses: addresses.clone(),
                key_file: key_file.clone(),
                directory: directory.path().join(instance.to_string()),
                idle_after,
            };
            let mut command = Command::new(std::env::current_exe()?);
            command.args(["keyed", "--round", node::ROUND, &serde_json::to_string(&settings)?]);
            processes.push(Process::spawn_with_stderr(&mut command)?);
        }
        let client = Node::builder().bind("127.0.0.1:0").cluster_key(key_file).threads(1).start().await?;
        wait_for_all(&client, &addresses, "the partitions to form", |state| state["waiting_for"].is_null())?;
        let counters = Keys::connect(&client, node::TYPE_NAME, addresses.clone()).await.map_err(|exit| exit.to_string())?;
        Ok(Cluster { counters, client, addresses, processes, _directory: directory })
    }

    pub(super) fn cpu_seconds(&self) -> Outcome<f64> {
        self.processes.iter().map(|process| cpu_seconds(process.id())).sum()
    }

    /// Each node's memory, once all keys sleep.
    pub(super) fn resident_bytes_asleep(&self) -> Outcome<Vec<f64>> {
        wait_for_all(&self.client, &self.addresses, "all keys to sleep", |state| {
            state["partitions"].as_array().is_some_and(|all| all.iter().all(|partition| partition["active"] == 0))
        })?;
        sleep(SETTLE_TIME);
        self.processes.iter().map(|process| resident_bytes(process.id())).collect()
    }
}

/// Waits until each node's state of the keyed type meets a condition.
fn wait_for_all(client: &Node, addresses: &[SocketAddr], what: &str, condition: impl Fn(&Value) -> bool) -> Outcome<()> {
    for address in addresses {
        wait_for(what, || {
            let response = wait(client.fetch(*address, Request::get("/inspect/state/keyed"), secs(5))).ok()?;
            let state: Value = serde_json::from_slice(&response.body).ok()?;
            condition(state["types"].get(0)?).then_some(())
        })?;
    }
    Ok(())
}

impl Counters for Cluster {
    async fn increment(&self, key: usize) -> Outcome<u64> {
        Ok(self.counters.pid(key.to_string()).ask(|reply| Add(1, reply), CALL_TIMEOUT).await?)
    }
}
