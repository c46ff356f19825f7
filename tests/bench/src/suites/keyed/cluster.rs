//! Three processes with keyed counters, and a node in this process that calls them.

use std::{net::SocketAddr, path::PathBuf};

use libprocess::{http::Request, keys::ClusterKey, os::blocking::wait, prelude::*};
use libprocess_keyed::Keys;
use mesos_conformance::ports;
use mesos_http_client::Proxy;
use serde_json::Value;

use super::{
    CALL_TIMEOUT, NODES,
    application::{Handler, Server},
    hosts::Hosts,
    load::{Counters, Readable},
    node::{self, Message, Settings, Variant},
};
use crate::suites::{
    durable,
    ha::daemons::{Outcome, Process, cpu_seconds, status_bytes, wait_for},
};

pub(super) struct Cluster {
    /// For each type.
    counters: Vec<Keys<Message>>,
    addresses: Vec<SocketAddr>,
    http: reqwest::Client,
    key_file: PathBuf,
    client: Node,
    processes: Vec<Process>,
    hosts: Hosts,
    _directory: tempfile::TempDir,
}

impl Cluster {
    pub(super) async fn start(variant: Variant) -> Outcome<Cluster> {
        Cluster::start_on(Hosts::Loopback, variant).await
    }

    pub(super) async fn start_on(hosts: Hosts, variant: Variant) -> Outcome<Cluster> {
        let directory = durable::folder()?;
        let key_file = directory.path().join("key");
        ClusterKey::generate().write(&key_file)?;
        let addresses: Vec<SocketAddr> =
            (0..NODES).map(|instance| (hosts.server_ip(instance), ports::free()).into()).collect();
        let mut processes = Vec::new();
        for instance in 0..NODES {
            let settings = Settings {
                instance,
                addresses: addresses.clone(),
                key_file: key_file.clone(),
                directory: directory.path().join(instance.to_string()),
                variant,
            };
            let mut command = hosts.command(instance, std::env::current_exe()?);
            command.args(["keyed", "--round", node::ROUND, &serde_json::to_string(&settings)?]);
            processes.push(Process::spawn_with_stderr(&mut command)?);
        }
        let client = start_client(&hosts, key_file.clone()).await?;
        wait_for_all(&client, &addresses, "the partitions to form", |types| {
            let is_ready = |state: &Value| state["waiting_for"].is_null() && state["is_on_disk"] == true;
            types.len() == variant.type_names().len() && types.iter().all(is_ready)
        })?;
        let mut counters = Vec::new();
        for name in variant.type_names() {
            counters.push(Keys::connect(&client, name, addresses.clone()).await.map_err(|exit| exit.to_string())?);
        }
        let http = mesos_http_client::builder(Proxy::None).timeout(CALL_TIMEOUT).build()?;
        Ok(Cluster { counters, addresses, http, key_file, client, processes, hosts, _directory: directory })
    }

    /// Starts another node that calls the counters.
    pub(super) async fn add_client(&self) -> Outcome<(Node, Keys<Message>)> {
        let client = start_client(&self.hosts, self.key_file.clone()).await?;
        let counters = Keys::connect(&client, node::TYPE_NAME, self.addresses.clone()).await;
        Ok((client, counters.map_err(|exit| exit.to_string())?))
    }

    async fn ask(&self, key: usize, request: impl FnOnce(Reply<u64>) -> Message) -> Outcome<u64> {
        let counters = &self.counters[key % self.counters.len()];
        Ok(counters.pid(key.to_string()).ask(request, CALL_TIMEOUT).await?)
    }

    pub(super) async fn append_to(&self, key: usize, item: String) -> Outcome<()> {
        Ok(self.counters[0].pid(key.to_string()).ask(|reply| Message::Append(item, reply), CALL_TIMEOUT).await?)
    }

    /// Consecutive numbers get the nodes in turn.
    pub(super) fn address(&self, number: usize) -> SocketAddr {
        self.addresses[number % self.addresses.len()]
    }

    pub(super) fn wait_until_all_keys_sleep(&self) -> Outcome<()> {
        let is_asleep = |partitions: &Vec<Value>| partitions.iter().all(|partition| partition["active"] == 0);
        wait_for_all(&self.client, &self.addresses, "all keys to sleep", |types| {
            types.iter().all(|state| state["partitions"].as_array().is_some_and(is_asleep))
        })
    }

    pub(super) fn cpu_seconds(&self) -> Outcome<f64> {
        self.processes.iter().map(|process| cpu_seconds(process.id())).sum()
    }

    pub(super) fn kill_first_node(&mut self) {
        self.processes[0].kill();
    }

    pub(super) fn anonymous_bytes(&self) -> Outcome<Vec<f64>> {
        self.processes.iter().map(|process| status_bytes(process.id(), "RssAnon:")).collect()
    }
}

async fn start_client(hosts: &Hosts, key_file: PathBuf) -> Outcome<Node> {
    Ok(Node::builder().bind(format!("{}:0", hosts.caller_ip())).cluster_key(key_file).threads(1).start().await?)
}

/// Waits until each node's state of the keyed types meets a condition.
fn wait_for_all(client: &Node, addresses: &[SocketAddr], what: &str, condition: impl Fn(&[Value]) -> bool) -> Outcome<()> {
    for address in addresses {
        wait_for(what, || {
            let response = wait(client.fetch(*address, Request::get("/inspect/state/keyed"), secs(5))).ok()?;
            let state: Value = serde_json::from_slice(&response.body).ok()?;
            condition(state["types"].as_array()?).then_some(())
        })?;
    }
    Ok(())
}

impl Counters for Cluster {
    async fn increment(&self, key: usize) -> Outcome<u64> {
        self.ask(key, |reply| Message::Add(1, reply)).await
    }
}

/// Counters that queue their commits.
pub(super) struct Queued<'a>(pub(super) &'a Cluster);

impl Counters for Queued<'_> {
    async fn increment(&self, key: usize) -> Outcome<u64> {
        self.0.ask(key, |reply| Message::AddQueued(1, reply)).await
    }
}

impl Readable for Queued<'_> {
    async fn read(&self, key: usize) -> Outcome<u64> {
        self.0.ask(key, Message::Get).await
    }
}

impl Server for Cluster {
    fn request(&self, key: usize, handler: Handler) -> reqwest::RequestBuilder {
        let message = match handler {
            Handler::Add => "AddOnce",
            Handler::Transfer => "Transfer",
        };
        let address = self.address(key);
        self.http.post(format!("http://{address}/call/{}/{key}/{message}", node::TYPE_NAME))
    }
}
