//! The part of the Kubernetes API that the bridge calls, in memory. `tests/systems/kubernetes` uses the real server.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

use futures_util::{StreamExt, future::BoxFuture, stream};
use libprocess::{Reply, http::Request};
use mesos_framework::fetch::{Fetch, FetchError, Opened, Service};
use serde_json::{Value, json};

const PAGE_SIZE: usize = 2;

#[derive(Clone, Debug, Default)]
pub(super) struct ApiServer(Arc<Mutex<State>>);

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) pods: BTreeMap<String, Value>,
    pub(super) nodes: BTreeMap<String, Value>,
    pub(super) events: Vec<Value>,
    /// The watch events. A version is a length of this.
    pub(super) history: Vec<Value>,
    /// Older versions have expired.
    pub(super) oldest_version: usize,
    /// This many requests for a later page get status 410.
    pub(super) expired_pages: usize,
    /// The snapshot and version of each list that was started.
    pub(super) lists: Vec<(Vec<Value>, usize)>,
    is_down: bool,
    watchers: Vec<Reply<()>>,
}

impl State {
    pub(super) fn create(&mut self, name: &str, spec: Value) {
        let metadata = json!({ "namespace": "default", "name": name, "uid": format!("uid-{}", self.history.len()) });
        self.store(name, json!({ "metadata": metadata, "spec": spec, "status": { "phase": "Pending" } }));
    }

    pub(super) fn change(&mut self, name: &str, change: impl FnOnce(&mut Value)) {
        if let Some(mut pod) = self.pods.get(name).cloned() {
            change(&mut pod);
            self.store(name, pod);
        }
    }

    pub(super) fn delete(&mut self, name: &str, grace_seconds: u64) {
        if grace_seconds > 0 {
            self.change(name, |pod| pod["metadata"]["deletionGracePeriodSeconds"] = grace_seconds.into());
        } else if let Some(mut pod) = self.pods.remove(name) {
            self.announce("DELETED", &mut pod);
        }
    }

    pub(super) fn set_down(&mut self, is_down: bool) {
        self.is_down = is_down;
        self.end_watches();
    }

    pub(super) fn end_watches(&mut self) {
        self.watchers.clear();
    }

    fn store(&mut self, name: &str, mut pod: Value) {
        self.announce(if self.pods.contains_key(name) { "MODIFIED" } else { "ADDED" }, &mut pod);
        self.pods.insert(name.to_owned(), pod);
    }

    fn announce(&mut self, kind: &str, pod: &mut Value) {
        pod["metadata"]["resourceVersion"] = (self.history.len() + 1).to_string().into();
        self.history.push(json!({ "type": kind, "object": pod }));
        self.watchers.drain(..).for_each(|watcher| watcher.send(()));
    }

    fn page(&mut self, token: &str) -> (u16, Value) {
        let (list, offset) = match token.split_once('+') {
            Some(_) if self.expired_pages > 0 => {
                self.expired_pages -= 1;
                return (410, json!({ "message": "the continue token is too old" }));
            }
            Some((list, offset)) => (list.parse().unwrap(), offset.parse().unwrap()),
            None => {
                self.lists.push((self.pods.values().cloned().collect(), self.history.len()));
                (self.lists.len() - 1, 0)
            }
        };
        let (pods, version) = &self.lists[list];
        let end = pods.len().min(offset + PAGE_SIZE);
        let next = (end < pods.len()).then(|| format!("{list}+{end}"));
        let metadata = json!({ "resourceVersion": version.to_string(), "continue": next });
        (200, json!({ "kind": "PodList", "metadata": metadata, "items": pods[offset..end] }))
    }

    fn respond(&mut self, method: &str, request: &Request, body: Value) -> (u16, Value) {
        let has_uid = |name: &str, uid: &Value| self.pods.get(name).is_some_and(|pod| pod["metadata"]["uid"] == *uid);
        match (method, &Vec::from_iter(request.path.split('/').skip(3))[..]) {
            ("GET", ["pods"]) => return self.page(&request.query["continue"]),
            ("PATCH", ["nodes", name]) => {
                self.nodes.entry((*name).into()).or_default()["metadata"] = body["metadata"].clone()
            }
            ("PATCH", ["nodes", name, "status"]) if self.nodes.contains_key(*name) => {
                self.nodes.get_mut(*name).unwrap()["status"] = body["status"].clone();
            }
            ("DELETE", ["nodes", name]) => drop(self.nodes.remove(*name)),
            ("PATCH", [.., "pods", name, "status"]) if has_uid(name, &body["metadata"]["uid"]) => {
                self.change(name, |pod| pod["status"] = body["status"].clone());
            }
            ("DELETE", [.., "pods", name]) if has_uid(name, &body["preconditions"]["uid"]) => self.delete(name, 0),
            ("POST", [.., "events"]) => self.events.push(body),
            _ => return (404, json!({})),
        }
        (200, json!({}))
    }
}

impl ApiServer {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Waits for the event after a version. `None` ends the watch.
    async fn event_after(&self, version: usize) -> Option<Value> {
        loop {
            let (watcher, changed) = Reply::pair();
            {
                let mut state = self.lock();
                if version < state.oldest_version {
                    return Some(
                        json!({ "type": "ERROR", "object": { "code": 410, "message": "too old resource version" } }),
                    );
                }
                if let Some(event) = state.history.get(version) {
                    return Some(event.clone());
                }
                state.watchers.push(watcher);
            }
            changed.await.ok()?;
        }
    }
}

impl Service for ApiServer {
    fn open(&self, fetch: Fetch) -> BoxFuture<'_, Result<Opened, FetchError>> {
        Box::pin(async move {
            if self.lock().is_down {
                return Err(FetchError::Unreachable { cause: "connection refused".to_owned() });
            }
            let request = Request::get(&fetch.url);
            let (status, values) = if request.query.contains_key("watch") {
                let start = (self.clone(), request.query["resourceVersion"].parse().unwrap());
                let next = |(server, version): (ApiServer, usize)| async move {
                    Some((server.event_after(version).await?, (server, version + 1)))
                };
                (200, stream::unfold(start, next).boxed())
            } else {
                let (status, body) = self.lock().respond(fetch.method, &request, fetch.body.unwrap_or_default());
                (status, stream::iter([body]).boxed())
            };
            let body = values.map(|value| Ok(format!("{value}\n").into_bytes())).boxed();
            Ok(Opened { status, content_type: "application/json".into(), body })
        })
    }
}
