//! Presents each agent as a Node. What other frameworks use is not allocatable.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use libprocess::collections::Collect;
use mesos_framework::{capacity::Agent, maintenance::Phase, prelude::*, table::Budget};
use mesos_protocol::resources::Name;
use serde_json::{Value, json};

use crate::{
    Config, claims,
    client::{Client, timestamp},
    launch::{DEFAULT_REQUEST, EXECUTOR},
    quantity::Size,
    record::Record,
    subnets::{self, Subnets},
};

pub(crate) const POLL_INTERVAL: Duration = secs(3);
/// Kubernetes gives up on a Node after 50 s without one.
const HEARTBEAT_INTERVAL: Duration = secs(15);
/// Longer than the restart of an agent, or the failover of a master.
const NOT_READY_AFTER: Duration = secs(40);
const DELETE_AFTER: Duration = mins(15);
const MAX_NODES: usize = 1000;
const MAX_PODS: u64 = 110;
const DEFAULT_AGENT_PORT: u16 = 5051;
/// Names are stored, so that a later leader deletes the Nodes of agents that it has never seen.
const KEY_PREFIX: &str = "node/";

pub(crate) struct Nodes {
    /// The API server reaches the kubelet of every Node here.
    pub(crate) kubelet: SocketAddr,
    client: Client,
    /// Those of the namespaces.
    pub(crate) roles: BTreeSet<Role>,
    /// kube-proxy and the routes need the address of each agent.
    has_services: bool,
    subnets: Subnets,
    by_name: BTreeMap<String, Node>,
    names: BTreeMap<AgentId, String>,
}

#[derive(Default)]
pub(crate) struct Node {
    /// `None` if the master does not list it.
    pub(crate) agent: Option<Agent>,
    pub(crate) is_ready: bool,
    /// Its pods have to leave.
    pub(crate) is_draining: bool,
    readiness_changed_at: Duration,
    connected_at: Duration,
    allocatable: Size,
    allocatable_pods: u64,
    sent_metadata: Value,
    /// Without the time of the heartbeat.
    sent_status: Value,
    sent_at: Duration,
    is_deleting: bool,
}

impl Node {
    fn new(now: Duration) -> Node {
        Node { is_ready: true, readiness_changed_at: now, connected_at: now, ..Node::default() }
    }

    fn ip(&self) -> Option<IpAddr> {
        Some(self.agent.as_ref()?.address.ip())
    }

    fn status(&self, kubelet: SocketAddr, own_ip: Option<IpAddr>) -> Value {
        // The API server prefers this type of address, and so reaches the bridge.
        let mut addresses = vec![json!({ "type": "InternalDNS", "address": kubelet.ip() })];
        addresses.extend(own_ip.map(|ip| json!({ "type": "InternalIP", "address": ip })));
        let amounts = |size: Size, pods: u64| {
            let memory = format!("{}Mi", size.mebibytes);
            json!({ "cpu": format!("{}m", size.millicpus), "memory": memory, "pods": pods.to_string() })
        };
        let mut status = json!({
            "allocatable": amounts(self.allocatable, self.allocatable_pods),
            "addresses": addresses,
            "daemonEndpoints": { "kubeletEndpoint": { "Port": kubelet.port() } },
            "nodeInfo": { "operatingSystem": "linux", "kubeletVersion": concat!("mesos-", env!("CARGO_PKG_VERSION")) },
            "conditions": [{
                "type": "Ready",
                "status": if self.is_ready { "True" } else { "False" },
                "reason": if self.is_ready { "AgentConnected" } else { "AgentDisconnected" },
                "message": null,
                "lastTransitionTime": timestamp(self.readiness_changed_at),
            }],
        });
        if let Some(agent) = &self.agent {
            status["capacity"] = amounts(Size::of(&agent.total), MAX_PODS);
        }
        status
    }

    /// Kubernetes subtracts the requests of the Node's pods, so those that run are added to what is unused.
    fn measure(&mut self, roles: &BTreeSet<Role>, records: &Table<Record>, step: &Step) {
        self.allocatable_pods = 0;
        let Some(agent) = self.agent.as_ref().filter(|agent| agent.is_active) else { return };
        let mut unused = Size::of(&agent.unused.unreserved());
        for (owner, reserved) in agent.unused.reservations() {
            if roles.iter().any(|role| role.is_within(&owner)) {
                unused = unused + Size::of(&reserved);
            }
        }
        let pods = BTreeSet::from_iter(step.tasks_on(&agent.id).map(|task| &task.owner));
        let requested: Size = pods.iter().filter_map(|key| records.get(key)).map(|record| record.requests).sum();
        self.allocatable = requested + unused.combine(EXECUTOR, u64::saturating_sub);
        // This limits the pods without requests, which Kubernetes takes to be free.
        self.allocatable_pods = (pods.len() as u64 + unused.count(EXECUTOR + DEFAULT_REQUEST)).min(MAX_PODS);
    }
}

impl Nodes {
    pub(crate) fn load(config: &Config, stored: &Snapshot, step: &Step) -> Result<Nodes, LoadError> {
        Ok(Nodes {
            kubelet: (Ipv4Addr::LOCALHOST, 0).into(),
            client: Client(config.service.clone()),
            roles: BTreeSet::new(),
            has_services: config.cluster_dns.is_some() || config.pod_cidr.is_some(),
            subnets: Subnets::load(config.pod_cidr, stored)?,
            by_name: stored.list::<()>(KEY_PREFIX)?.into_keys().map(|name| (name, Node::new(step.now()))).collect_map(),
            names: BTreeMap::new(),
        })
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Node> {
        self.by_name.get(name)
    }

    pub(crate) fn count(&self) -> usize {
        self.by_name.len()
    }

    /// Takes the master's list. Returns the Nodes whose agent, readiness or drain has changed.
    pub(crate) fn update(&mut self, mut agents: Vec<Agent>, records: &Table<Record>, step: &mut Step) -> BTreeSet<String> {
        // The master offers agents with GPUs only to frameworks that use them.
        agents.retain(|agent| agent.total.scalar(&Name::GPUS).is_none());
        // A host may be listed under an old id too. The later entry wins.
        agents.sort_by_key(|agent| agent.is_connected);
        let mut agents = agents.into_iter().map(|agent| (name_of(&agent), agent)).collect_map();
        self.names = agents.iter().map(|(name, agent)| (agent.id.clone(), name.clone())).collect_map();
        for (name, agent) in &agents {
            if agent.is_connected && !self.by_name.contains_key(name) && self.by_name.len() < MAX_NODES {
                if let Err(cause) = step.put(format!("{KEY_PREFIX}{name}"), &(), Budget::AcceptedWork) {
                    tracing::warn!(node = %name, %cause, "cannot present an agent as a Node");
                    continue;
                }
                self.by_name.insert(name.clone(), Node::new(step.now()));
                if self.by_name.len() == MAX_NODES {
                    tracing::warn!("the bridge has its limit of {MAX_NODES} Nodes, and leaves further agents out");
                }
            }
        }

        let mut changed = BTreeSet::new();
        for (name, node) in &mut self.by_name {
            let agent = agents.remove(name);
            if agent.as_ref().map(|agent| &agent.id) != node.agent.as_ref().map(|agent| &agent.id) {
                changed.insert(name.clone());
            }
            if agent.as_ref().is_some_and(|agent| agent.is_connected) {
                node.connected_at = step.now();
            }
            if node.is_ready != (step.now() < node.connected_at + NOT_READY_AFTER) {
                node.is_ready = !node.is_ready;
                node.readiness_changed_at = step.now();
                changed.insert(name.clone());
            }
            if node.is_draining != agent.as_ref().is_some_and(|agent| is_draining(agent, step.now())) {
                node.is_draining = !node.is_draining;
                changed.insert(name.clone());
            }
            node.agent = agent;
            node.measure(&self.roles, records, step);
        }
        for name in Vec::from_iter(self.by_name.keys().cloned()) {
            if self.subnets.is_missing(&name)
                && let Some(ip) = self.by_name[&name].ip()
            {
                let on_same_host = self.by_name.iter().filter(|(_, other)| other.ip() == Some(ip));
                self.subnets.assign(&name, on_same_host.map(|(name, _)| name), step);
            }
            self.publish(&name, step);
        }
        changed
    }

    /// Closes the Node at once, so that the replacements of its pods are bound elsewhere.
    pub(crate) fn on_lost(&mut self, agent: &AgentId, step: &mut Step) {
        let Some(name) = self.names.remove(agent) else { return };
        let Some(node) = self.by_name.get_mut(&name) else { return };
        node.agent = None;
        node.allocatable_pods = 0;
        self.publish(&name, step);
    }

    pub(crate) fn on_written(&mut self, name: &str, result: Result<Option<Value>, String>, step: &mut Step) {
        let Some(node) = self.by_name.get_mut(name) else { return };
        let was_deleting = std::mem::take(&mut node.is_deleting);
        match result {
            Ok(_) if was_deleting => {
                self.by_name.remove(name);
                self.subnets.release(name, step);
                step.delete(format!("{KEY_PREFIX}{name}"));
            }
            Ok(Some(_)) => self.publish(name, step),
            // The next poll sends everything again, which also brings back a Node that a user has deleted.
            Ok(None) | Err(_) => {
                node.sent_metadata = Value::Null;
                node.sent_status = Value::Null;
            }
        }
    }

    /// Sends the next request that the Node needs, if any.
    fn publish(&mut self, name: &str, step: &mut Step) {
        let key = format!("node {name}");
        if step.is_fetching(&key) {
            return;
        }
        let Some(node) = self.by_name.get_mut(name) else { return };
        if node.agent.is_none() && step.now() >= node.connected_at + DELETE_AFTER {
            node.is_deleting = true;
            return step.fetch(key, self.client.request("DELETE", &format!("nodes/{name}"), None));
        }
        if let Some(agent) = &node.agent {
            let mut metadata = json!({ "name": name, "labels": labels(name, agent, step) });
            if let Some(subnet) = self.subnets.get(name) {
                metadata["annotations"] = json!({ subnets::ANNOTATION: subnet.to_string() });
            }
            if metadata != node.sent_metadata {
                node.sent_metadata = metadata;
                return step.fetch(key, self.client.apply_node(name, &node.sent_metadata));
            }
        }
        if self.subnets.is_missing(name) {
            node.allocatable_pods = 0;
        }
        let own_ip = if self.has_services { node.ip() } else { Some(self.kubelet.ip()) };
        let mut status = node.status(self.kubelet, own_ip);
        if status != node.sent_status || step.now().abs_diff(node.sent_at) >= HEARTBEAT_INTERVAL {
            node.sent_status = status.clone();
            node.sent_at = step.now();
            status["conditions"][0]["lastHeartbeatTime"] = timestamp(step.now()).into();
            step.fetch(key, self.client.set_node_status(name, status));
        }
    }
}

/// The master lists a drain as a deactivation with a maintenance window that has begun.
fn is_draining(agent: &Agent, now: Duration) -> bool {
    let phase = agent.unavailability.and_then(|window| Phase::of(window, now, Duration::ZERO));
    agent.is_connected && !agent.is_active && phase == Some(Phase::Begun)
}

/// The host name, or the IP address if Kubernetes would refuse that. It outlasts a change of the agent's id.
fn name_of(agent: &Agent) -> String {
    let port = agent.address.port();
    let suffix = if port == DEFAULT_AGENT_PORT { String::new() } else { format!("-{port}") };
    let name = format!("{}{suffix}", agent.hostname.to_ascii_lowercase());
    if is_label_text(&name) && !name.contains('_') && name.split('.').all(is_label_text) {
        return name;
    }
    format!("ip-{}-{port}", agent.address.ip()).replace(':', "-")
}

fn is_label_text(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    text.len() <= 63
        && text.starts_with(is_plain)
        && text.ends_with(is_plain)
        && text.chars().all(|c| is_plain(c) || "-_.".contains(c))
}

fn labels(name: &str, agent: &Agent, step: &Step) -> Value {
    let mut labels = BTreeMap::from([
        ("kubernetes.io/hostname".to_owned(), name.to_owned()),
        ("kubernetes.io/os".to_owned(), "linux".to_owned()),
        ("mesos.apache.org/agent".to_owned(), agent.id.to_string()),
    ]);
    if let Some(domain) = &agent.domain {
        labels.insert("topology.kubernetes.io/region".into(), domain.region.clone());
        labels.insert("topology.kubernetes.io/zone".into(), domain.zone.clone());
    }
    for attribute in agent.attributes.iter().filter(|attribute| is_label_text(attribute.name())) {
        labels.insert(format!("attribute.mesos.apache.org/{}", attribute.name()), attribute.value().to_string());
    }
    for volume in claims::volumes_on(agent, step).into_keys().filter(|volume| is_label_text(volume)) {
        labels.insert(claims::node_label(&volume), "true".to_owned());
    }
    labels.retain(|_, value| is_label_text(value));
    json!(labels)
}
