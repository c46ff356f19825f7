//! The part of YARN's REST API that Myriad uses, with one application. Each container has one virtual core.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream};
use mesos_framework::fetch::{Fetch, FetchError, Opened, Service};
use serde_json::{Value, json};

const CONTAINER_MEM: i64 = 256;

#[derive(Debug, Default)]
pub(super) struct NodeManager {
    pub(super) task: String,
    pub(super) capacity: i64,
    pub(super) containers: i64,
    pub(super) has_shuffle_data: bool,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// By IP address.
    pub(super) nodes: BTreeMap<String, NodeManager>,
    pub(super) pending: i64,
    /// The node of the application's first container.
    pub(super) master: Option<String>,
    pub(super) is_down: bool,
    pub(super) refuses_resizes: bool,
    /// Containers and shuffle data that were destroyed.
    pub(super) losses: i64,
}

fn size(vcores: i64) -> Value {
    json!({"vCores": vcores, "memory": vcores * CONTAINER_MEM})
}

impl State {
    pub(super) fn capacity(&self) -> i64 {
        self.nodes.values().map(|node| node.capacity).sum()
    }

    pub(super) fn containers(&self) -> i64 {
        self.nodes.values().map(|node| node.containers).sum()
    }

    pub(super) fn allocate(&mut self) {
        for (host, node) in &mut self.nodes {
            let count = self.pending.min(node.capacity - node.containers);
            if count > 0 {
                self.pending -= count;
                node.containers += count;
                node.has_shuffle_data = true;
                self.master.get_or_insert_with(|| host.clone());
            }
        }
    }

    /// Ends all containers but the application's master.
    pub(super) fn finish_maps(&mut self) {
        self.pending = 0;
        for (host, node) in &mut self.nodes {
            node.containers = i64::from(self.master.as_ref() == Some(host));
        }
    }

    pub(super) fn finish_application(&mut self) {
        self.master = None;
        self.finish_maps();
        self.nodes.values_mut().for_each(|node| node.has_shuffle_data = false);
    }

    fn reply(&mut self, fetch: &Fetch) -> Option<Value> {
        let (server, path) = fetch.url.strip_prefix("http://")?.split_once("/ws/v1/")?;
        let host = server.split(':').next()?;
        match Vec::from_iter(path.split('?').next()?.split('/'))[..] {
            ["cluster", ..] if self.is_down => None,
            ["cluster", "nodes"] => Some(json!({"nodes": {"node": Vec::from_iter(self.nodes.iter().map(report))}})),
            ["cluster", "apps"] if self.pending == 0 && self.master.is_none() => Some(json!({"apps": {}})),
            ["cluster", "apps"] => {
                let request = |name| json!({"resourceName": name, "capability": size(1), "numContainers": self.pending});
                let master = format!("{}:1", self.master.as_deref().unwrap_or_default());
                let requests = ["*", "/default-rack"].map(request);
                Some(json!({"apps": {"app": [{"state": "RUNNING", "masterNodeId": master, "resourceRequests": requests}]}}))
            }
            ["cluster", "nodes", id, "resource"] if !self.refuses_resizes => {
                let node = self.nodes.get_mut(id.strip_suffix(":1")?)?;
                let body = fetch.body.as_ref()?;
                node.capacity = body["resource"]["vCores"].as_i64()?;
                if body["overCommitTimeout"] == 0 && node.containers > node.capacity {
                    self.losses += node.containers - node.capacity;
                    node.containers = node.capacity;
                }
                Some(json!({}))
            }
            ["node", "info"] => self.nodes.get(host).map(|_| json!({"nodeInfo": {"id": format!("{host}:1")}})),
            ["node", "apps"] => {
                let state = if self.nodes.get(host)?.has_shuffle_data { "RUNNING" } else { "FINISHED" };
                Some(json!({"apps": {"app": [{"state": state}]}}))
            }
            _ => None,
        }
    }
}

fn report((host, node): (&String, &NodeManager)) -> Value {
    let free = node.capacity - node.containers;
    json!({
        "id": format!("{host}:1"), "state": "RUNNING", "numContainers": node.containers,
        "totalResource": size(node.capacity), "usedResource": size(node.containers),
        "availMemoryMB": free * CONTAINER_MEM, "availableVirtualCores": free,
    })
}

#[derive(Debug, Default)]
pub(super) struct Yarn(Mutex<State>);

impl Yarn {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

impl Service for Yarn {
    fn open(&self, fetch: Fetch) -> BoxFuture<'_, Result<Opened, FetchError>> {
        let reply = self.state().reply(&fetch);
        async move {
            let body =
                reply.ok_or(FetchError::Unreachable { cause: "connection refused".to_owned() })?.to_string().into_bytes();
            Ok(Opened { status: 200, content_type: "application/json".into(), body: stream::iter([Ok(body)]).boxed() })
        }
        .boxed()
    }
}
