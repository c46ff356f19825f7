//! The API `metrics.k8s.io`, for `kubectl top` and autoscalers. Each request measures the agents that it concerns.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use futures_util::{StreamExt, stream};
use libprocess::{Exit, collections::Collect, http::Request};
use mesos_framework::prelude::*;
use mesos_v1::{
    ResourceStatistics,
    agent::{Call, call},
};
use serde_json::{Value, json};

use super::{Kubelet, session, target::stepped_down, until};
use crate::{
    Kubernetes,
    client::{self, escape, timestamp},
};

pub(super) const ROOT: &str = "/apis/metrics.k8s.io/v1beta1";
const VERSION: &str = "metrics.k8s.io/v1beta1";
const SERVICE: &str = "mesos-metrics";
const API_SERVICE: &str = "v1beta1.metrics.k8s.io";
/// Between the two samples that give the use of CPUs.
const WINDOW: Duration = secs(1);
const AGENT_TIMEOUT: Duration = secs(8);
const CONCURRENT_AGENTS: usize = 128;
const MAX_LIST_BYTES: usize = 128 << 20;
const REGISTER_INTERVAL: Duration = mins(1);

/// A Pod or a Node.
struct Subject {
    metadata: Value,
    agent: SocketAddr,
    /// The names in Kubernetes of its running containers, by those on the agent.
    containers: BTreeMap<String, String>,
}

struct Usage {
    cpus: f64,
    bytes: u64,
}

fn total<'a>(parts: impl IntoIterator<Item = &'a Usage>) -> Value {
    let (cpus, bytes) = parts.into_iter().fold((0.0, 0), |(cpus, bytes), part| (cpus + part.cpus, bytes + part.bytes));
    json!({ "cpu": format!("{:.0}u", cpus * 1e6), "memory": format!("{}Ki", bytes >> 10) })
}

fn discovery() -> Value {
    let resources = json!([
        { "name": "nodes", "kind": "NodeMetrics", "namespaced": false, "verbs": ["get", "list"] },
        { "name": "pods", "kind": "PodMetrics", "namespaced": true, "verbs": ["get", "list"] },
    ]);
    json!({ "apiVersion": "v1", "kind": "APIResourceList", "groupVersion": VERSION, "resources": resources })
}

impl Subject {
    fn find(metadata: Value, bridge: &Kubernetes, step: &Step) -> Option<Subject> {
        let name = metadata["name"].as_str()?;
        let (agent, pods) = match metadata["namespace"].as_str() {
            Some(namespace) => {
                let key = format!("{namespace}/{name}/{}", metadata["uid"].as_str()?);
                (bridge.records.get(&key).filter(|record| !record.has_ended())?.agent, BTreeSet::from([key]))
            }
            None => {
                let agent = bridge.nodes.get(name)?.agent.as_ref()?;
                (agent.address, step.tasks_on(&agent.id).map(|task| task.owner.clone()).collect_set())
            }
        };
        let all = pods.iter().filter_map(|key| bridge.records.get(key)).flat_map(|record| &record.containers);
        let containers =
            all.filter_map(|container| Some((container.running()?.to_owned(), container.name.clone()))).collect_map();
        Some(Subject { metadata, agent, containers })
    }

    fn describe(&self, kind: &str, usage: &BTreeMap<String, Usage>, now: Duration) -> Option<Value> {
        let mut item =
            json!({ "apiVersion": VERSION, "kind": kind, "timestamp": timestamp(now), "window": format!("{WINDOW:?}") });
        for member in ["name", "namespace", "labels"] {
            item["metadata"][member] = self.metadata[member].clone();
        }
        let measured = Vec::from_iter(self.containers.iter().filter_map(|(id, name)| Some((name, usage.get(id)?))));
        if self.metadata["namespace"].is_null() {
            item["usage"] = total(measured.iter().map(|(_, usage)| *usage));
        } else if measured.is_empty() {
            return None;
        } else {
            item["containers"] =
                measured.iter().map(|(name, usage)| json!({ "name": name, "usage": total([*usage]) })).collect();
        }
        Some(item)
    }
}

impl Kubelet {
    /// Points the API server to this leader. It does not force that, so another provider of the API stays.
    pub(crate) async fn register_metrics(self) -> Result<(), Exit> {
        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": { "name": SERVICE },
            "spec": { "type": "ExternalName", "externalName": self.node.address().ip() },
        });
        let api = json!({
            "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": { "name": API_SERVICE },
            "spec": {
                "group": "metrics.k8s.io", "version": "v1beta1", "groupPriorityMinimum": 100, "versionPriority": 100,
                "service": { "namespace": "kube-system", "name": SERVICE, "port": self.port()? },
                "caBundle": BASE64_STANDARD.encode(&self.authority),
            },
        });
        let mut reported = None;
        loop {
            let applied = async {
                self.apply(&format!("/api/v1/namespaces/kube-system/services/{SERVICE}"), &service).await?;
                self.apply(&format!("/apis/apiregistration.k8s.io/v1/apiservices/{API_SERVICE}"), &api).await
            };
            let failure = applied.await.err();
            if let Some(cause) = &failure
                && failure != reported
            {
                tracing::warn!("cannot register the API for `kubectl top`: {cause}");
            }
            reported = failure;
            self.node.sleep(REGISTER_INTERVAL).await;
        }
    }

    async fn apply(&self, path: &str, object: &Value) -> Result<(), String> {
        let fetch =
            self.client.patch(&format!("{path}?fieldManager={SERVICE}"), "application/apply-patch+yaml", object.clone());
        client::object(fetch.execute().await.map_err(|error| error.to_string())).map(drop)
    }

    /// `path` is below [`ROOT`]. The API server has authorised the request.
    pub(super) async fn metrics(&self, path: &[&str], request: &Request) -> Result<Value, ApiError> {
        if request.method != "GET" || request.query.contains_key("watch") {
            return Err(ApiError::new(405, "metrics can only be read and listed"));
        }
        let kind = match path {
            [] => return Ok(discovery()),
            ["nodes"] | ["nodes", _] => "NodeMetrics",
            ["pods"] | ["namespaces", _, "pods"] | ["namespaces", _, "pods", _] => "PodMetrics",
            _ => return Err(ApiError::not_found("only nodes and pods have metrics")),
        };
        let (collection, name) = match path {
            [collection @ .., name] if path.len().is_multiple_of(2) => (collection, Some(*name)),
            _ => (path, None),
        };
        let subjects = self.select(collection, name, request).await?;
        let agents = subjects.iter().map(|subject| subject.agent).collect_set();
        let measuring = stream::iter(agents)
            .map(|agent| async move { (agent, until(self.node.sleep(AGENT_TIMEOUT), self.measure(agent)).await.flatten()) });
        let usage: BTreeMap<_, _> = measuring.buffer_unordered(CONCURRENT_AGENTS).collect().await;
        let now = self.node.clock().since_epoch();
        let mut items = subjects.iter().filter_map(|subject| subject.describe(kind, usage[&subject.agent].as_ref()?, now));
        match name {
            Some(name) => items.next().ok_or_else(|| ApiError::not_found(format!("{name} is not running"))),
            None => Ok(json!({ "apiVersion": VERSION, "kind": format!("{kind}List"), "items": Vec::from_iter(items) })),
        }
    }

    /// The API server applies the selectors.
    async fn select(&self, collection: &[&str], name: Option<&str>, request: &Request) -> Result<Vec<Subject>, ApiError> {
        if collection.iter().any(|part| part.is_empty() || part.starts_with('.')) {
            return Err(ApiError::not_found("there is no such namespace"));
        }
        let selector = |name: &str| request.query.get(name).cloned().unwrap_or_default();
        let labels = escape(&selector("labelSelector"));
        let fields = escape(&name.map_or_else(|| selector("fieldSelector"), |name| format!("metadata.name={name}")));
        let path = Vec::from_iter(collection.iter().map(|part| escape(part))).join("/");
        let mut fetch = self.client.request("GET", &format!("{path}?labelSelector={labels}&fieldSelector={fields}"), None);
        fetch.max_bytes = MAX_LIST_BYTES;
        let list = client::object(fetch.execute().await.map_err(|error| error.to_string()))
            .map_err(|cause| ApiError::new(502, cause))?
            .unwrap_or_default();
        let listed = Vec::from_iter(list["items"].as_array().into_iter().flatten().map(|item| item["metadata"].clone()));
        let found = self
            .bridge
            .apply(|bridge, step| listed.into_iter().filter_map(|each| Subject::find(each, bridge, step)).collect());
        found.await.map_err(stepped_down)
    }

    /// By the names of the agent's containers.
    async fn measure(&self, agent: SocketAddr) -> Option<BTreeMap<String, Usage>> {
        let earlier = self.sample(agent).await?;
        self.node.sleep(WINDOW).await;
        let seconds = |sample: &ResourceStatistics| Some(sample.cpus_user_time_secs? + sample.cpus_system_time_secs?);
        let usage = |(name, now): (String, Box<ResourceStatistics>)| {
            let before = earlier.get(&name)?;
            let cpus = (seconds(&now)? - seconds(before)?) / (now.timestamp? - before.timestamp?);
            Some((name, Usage { cpus: cpus.max(0.0), bytes: now.mem_rss_bytes? }))
        };
        Some(self.sample(agent).await?.into_iter().filter_map(usage).collect_map())
    }

    async fn sample(&self, agent: SocketAddr) -> Option<BTreeMap<String, Box<ResourceStatistics>>> {
        let get_containers = Some(call::GetContainers { show_nested: Some(true), show_standalone: None });
        let request = mesos_http::session::request(call::Type::GetContainers, Call { get_containers, ..Call::default() });
        let response = session::ask(&self.node, agent, request).await;
        let listed =
            response.inspect_err(|error| tracing::warn!(%agent, "cannot measure the pods: {error}")).ok()?.get_containers?;
        Some(
            listed
                .containers
                .into_iter()
                .filter_map(|each| each.container_id?.value.zip(each.resource_statistics))
                .collect_map(),
        )
    }
}
