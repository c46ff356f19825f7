//! Builds the requests to the API server. The library sends them.

use std::{sync::Arc, time::Duration};

use mesos_framework::fetch::{Fetch, Fetched, Service};
use serde_json::{Value, json};

use crate::{launch::Reference, model::Pod, status::Problem};

/// The API server extends a token with exactly this lifetime to a year, for clients that do not renew theirs.
pub(crate) const TOKEN_SECONDS: u64 = 3607;
/// The API server takes objects of up to 3 MiB.
pub(crate) const MAX_OBJECT_BYTES: usize = 8 << 20;
const COMPONENT: &str = "mesos-kubernetes";
const STRATEGIC_MERGE: &str = "application/strategic-merge-patch+json";

#[derive(Clone)]
pub(crate) struct Client(pub(crate) Option<Arc<dyn Service>>);

impl Client {
    /// A relative path is in the core API group.
    pub(crate) fn request(&self, method: &'static str, path: &str, body: Option<Value>) -> Fetch {
        let group = if path.starts_with('/') { "" } else { "/api/v1/" };
        let mut fetch = Fetch::new(method, format!("{group}{path}"));
        fetch.service = self.0.clone();
        fetch.max_bytes = MAX_OBJECT_BYTES;
        fetch.body = body;
        fetch
    }

    pub(crate) fn patch(&self, path: &str, content_type: &'static str, body: Value) -> Fetch {
        let mut fetch = self.request("PATCH", path, Some(body));
        fetch.content_type = content_type;
        fetch
    }

    /// Changes labels or annotations of an object.
    pub(crate) fn set_metadata(&self, path: &str, metadata: &Value) -> Fetch {
        self.patch(path, STRATEGIC_MERGE, json!({ "metadata": metadata }))
    }

    /// Creates a Node, or sets the bridge's labels and annotations on it. Others stay.
    pub(crate) fn apply_node(&self, name: &str, metadata: &Value) -> Fetch {
        let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": metadata });
        self.patch(&format!("nodes/{name}?fieldManager={COMPONENT}&force=true"), "application/apply-patch+yaml", node)
    }

    pub(crate) fn set_node_status(&self, name: &str, status: Value) -> Fetch {
        self.patch(&format!("nodes/{name}/status"), STRATEGIC_MERGE, json!({ "status": status }))
    }

    /// The uid makes it fail for a later pod of the same name.
    pub(crate) fn set_pod_status(&self, pod: &Pod, status: Value) -> Fetch {
        let body = json!({ "metadata": { "uid": pod.metadata.uid }, "status": status });
        self.patch(&format!("{}/status", beside(pod, "pods", &pod.metadata.name)), STRATEGIC_MERGE, body)
    }

    pub(crate) fn finish_deletion(&self, pod: &Pod) -> Fetch {
        let options = json!({ "gracePeriodSeconds": 0, "preconditions": { "uid": pod.metadata.uid } });
        self.request("DELETE", &beside(pod, "pods", &pod.metadata.name), Some(options))
    }

    /// Deletes the pod, unless a disruption budget forbids that.
    pub(crate) fn evict(&self, pod: &Pod) -> Fetch {
        let metadata = &pod.metadata;
        let eviction = json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": { "namespace": metadata.namespace, "name": metadata.name },
            "deleteOptions": { "preconditions": { "uid": metadata.uid } },
        });
        self.request("POST", &format!("{}/eviction", beside(pod, "pods", &metadata.name)), Some(eviction))
    }

    pub(crate) fn read(&self, pod: &Pod, reference: &Reference) -> Fetch {
        match reference {
            Reference::ConfigMap(name) => self.request("GET", &beside(pod, "configmaps", name), None),
            Reference::Secret(name) => self.request("GET", &beside(pod, "secrets", name), None),
            Reference::Token => {
                let account = beside(pod, "serviceaccounts", &pod.spec.service_account_name);
                let owner = json!({ "apiVersion": "v1", "kind": "Pod", "name": pod.metadata.name, "uid": pod.metadata.uid });
                let body = json!({ "spec": { "expirationSeconds": TOKEN_SECONDS, "boundObjectRef": owner } });
                self.request("POST", &format!("{account}/token"), Some(body))
            }
        }
    }

    pub(crate) fn warn(&self, pod: &Pod, problem: &Problem, now: Duration) -> Fetch {
        let metadata = &pod.metadata;
        let subject = json!({
            "apiVersion": "v1", "kind": "Pod", "namespace": metadata.namespace, "name": metadata.name, "uid": metadata.uid,
        });
        self.warn_about(&subject, problem, now)
    }

    pub(crate) fn warn_about(&self, subject: &Value, problem: &Problem, now: Duration) -> Fetch {
        let event = json!({
            "metadata": { "generateName": format!("{}-", text(&subject["uid"])) },
            "involvedObject": subject,
            "type": "Warning",
            "reason": problem.reason,
            "message": problem.message,
            "source": { "component": COMPONENT },
            "count": 1,
            "firstTimestamp": timestamp(now),
            "lastTimestamp": timestamp(now),
        });
        self.request("POST", &format!("namespaces/{}/events", text(&subject["namespace"])), Some(event))
    }
}

/// The path of an object in a pod's namespace.
fn beside(pod: &Pod, kind: &str, name: &str) -> String {
    format!("namespaces/{}/{kind}/{}", pod.metadata.namespace, escape(name))
}

/// A JSON string, or an empty one.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The subject of an event about an object. The items of a list do not have their kind.
pub(crate) fn subject(api_version: &str, kind: &str, object: &Value) -> Value {
    let [namespace, name, uid] = ["namespace", "name", "uid"].map(|member| &object["metadata"][member]);
    json!({ "apiVersion": api_version, "kind": kind, "namespace": namespace, "name": name, "uid": uid })
}

pub(crate) fn escape(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

pub(crate) fn timestamp(since_epoch: Duration) -> String {
    jiff::Timestamp::from_second(since_epoch.as_secs() as i64).unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// The object in a response, or `None` for status 404.
pub(crate) fn object(result: Result<Fetched, String>) -> Result<Option<Value>, String> {
    let response = result.map_err(|cause| format!("cannot reach the API server: {cause}"))?;
    if response.status == 404 {
        return Ok(None);
    }
    let body = serde_json::from_str::<Value>(&response.body);
    if response.is_success() {
        return body.map(Some).map_err(|error| format!("the API server's response is incomplete: {error}"));
    }
    let body = body.unwrap_or_default();
    let message = body["message"].as_str().unwrap_or(&response.body);
    Err(format!("the API server responded with status {}: {message:.500}", response.status))
}
