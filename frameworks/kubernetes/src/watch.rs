//! Lists a collection page by page, and then watches it from the list's version.
//!
//! Only a watch that has made progress and has reached its timeout is resumed. After any other end, etcd may have been restored
//! from a snapshot. The API server would then accept the old version without an error, so the list starts again.

use std::collections::BTreeSet;

use futures_util::StreamExt;
use libprocess::{Exit, Node, time::secs};
use mesos_driver::Backoff;
use serde_json::Value;

use crate::client::{self, Client, MAX_OBJECT_BYTES, escape, text};

const PAGE_SIZE: usize = 100;
const WATCH_SECONDS: u64 = 300;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Collection {
    BoundPods,
    Claims,
    EndpointSlices,
    NetworkPolicies,
    Nodes,
    Services,
    Volumes,
}

impl Collection {
    /// Further parameters can be appended.
    fn path(self) -> &'static str {
        match self {
            Collection::BoundPods => "pods?fieldSelector=spec.nodeName%21%3D&",
            Collection::Claims => "persistentvolumeclaims?",
            Collection::EndpointSlices => "/apis/discovery.k8s.io/v1/endpointslices?",
            Collection::NetworkPolicies => "/apis/networking.k8s.io/v1/networkpolicies?",
            Collection::Nodes => "nodes?",
            Collection::Services => "services?",
            Collection::Volumes => "persistentvolumes?",
        }
    }

    fn key(self, object: &Value) -> String {
        let [namespace, name, uid] = ["namespace", "name", "uid"].map(|member| text(&object["metadata"][member]));
        match self {
            Collection::BoundPods => format!("{namespace}/{name}/{uid}"),
            Collection::Nodes | Collection::Volumes => name.to_owned(),
            _ => format!("{namespace}/{name}"),
        }
    }
}

pub(crate) enum Change {
    /// A new or changed object, with its key.
    Put(String, Value),
    Gone(String),
    /// A list is complete, and has these keys. The other objects are gone.
    Listed(BTreeSet<String>),
    Watching,
    Failed(String),
}

pub(crate) trait Sink: Sync {
    fn deliver(&self, collection: Collection, changes: Vec<Change>) -> impl Future<Output = Result<(), Exit>> + Send;
}

#[derive(Clone)]
pub(crate) struct Watcher<S> {
    pub(crate) node: Node,
    pub(crate) client: Client,
    pub(crate) collection: Collection,
    pub(crate) sink: S,
}

impl<S: Sink> Watcher<S> {
    pub(crate) async fn run(self) -> Result<(), Exit> {
        let mut backoff = Backoff::new(secs(1), 2.0, secs(8));
        loop {
            if let Err(cause) = self.follow().await {
                let cause = mesos_daemon::describe(cause);
                tracing::warn!("cannot watch the {:?}: {cause}", self.collection);
                self.sink.deliver(self.collection, vec![Change::Failed(cause)]).await?;
            }
            self.node.sleep(backoff.fail(self.node.clock().now())).await;
        }
    }

    /// Returns when a new list is needed.
    async fn follow(&self) -> Result<(), Exit> {
        let mut version = self.list().await?;
        loop {
            let timeout = self.node.clock().now() + secs(WATCH_SECONDS - 1);
            match self.watch(&version).await? {
                Some(latest) if self.node.clock().now() >= timeout => version = latest,
                _ => return Ok(()),
            }
        }
    }

    /// Returns the list's version.
    async fn list(&self) -> Result<String, Exit> {
        let mut listed = BTreeSet::new();
        let mut token = String::new();
        loop {
            let path = format!("{}limit={PAGE_SIZE}&continue={token}", self.collection.path());
            let mut fetch = self.client.request("GET", &path, None);
            fetch.max_bytes = PAGE_SIZE * MAX_OBJECT_BYTES;
            fetch.timeout = secs(60);
            let mut page = client::object(fetch.execute().await.map_err(|error| error.to_string()))
                .map_err(Exit::failed)?
                .unwrap_or_default();
            if !text(&page["kind"]).ends_with("List") {
                return Err(Exit::failed("the response is no list; check --api_servers"));
            }
            let mut changes = Vec::new();
            for object in page["items"].as_array_mut().into_iter().flatten() {
                let key = self.collection.key(object);
                listed.insert(key.clone());
                changes.push(Change::Put(key, object.take()));
            }
            self.sink.deliver(self.collection, changes).await?;

            // A page may be short or empty without being the last.
            token = escape(text(&page["metadata"]["continue"]));
            if token.is_empty() {
                self.sink.deliver(self.collection, vec![Change::Listed(listed)]).await?;
                return version_of(&page).ok_or_else(|| Exit::failed("the list has no version"));
            }
        }
    }

    /// Runs one watch, and returns the version of its last event.
    async fn watch(&self, from: &str) -> Result<Option<String>, Exit> {
        let query = format!("watch=true&allowWatchBookmarks=true&timeoutSeconds={WATCH_SECONDS}");
        let path = format!("{}{query}&resourceVersion={}", self.collection.path(), escape(from));
        let mut fetch = self.client.request("GET", &path, None);
        fetch.timeout = secs(WATCH_SECONDS + 30);
        let mut response = fetch.open().await.map_err(Exit::failed)?;
        if response.status != 200 {
            return client::object(response.read(MAX_OBJECT_BYTES).await.map_err(|error| error.to_string()))
                .map(|_| None)
                .map_err(Exit::failed);
        }
        self.sink.deliver(self.collection, vec![Change::Watching]).await?;

        let mut lines = Lines::default();
        let mut version = None;
        while let Some(chunk) = response.body.next().await {
            let mut changes = Vec::new();
            for line in lines.push(&chunk.map_err(Exit::failed)?)? {
                let mut event: Value = serde_json::from_slice(&line)?;
                let object = event.get_mut("object").map(Value::take).unwrap_or_default();
                version = version_of(&object);
                match text(&event["type"]) {
                    "ADDED" | "MODIFIED" => changes.push(Change::Put(self.collection.key(&object), object)),
                    "DELETED" => changes.push(Change::Gone(self.collection.key(&object))),
                    "BOOKMARK" => {}
                    _ => return Err(Exit::failed(format!("{}; listing them again", object["message"]))),
                }
            }
            self.sink.deliver(self.collection, changes).await?;
        }
        Ok(version)
    }
}

fn version_of(object: &Value) -> Option<String> {
    object["metadata"]["resourceVersion"].as_str().map(str::to_owned)
}

/// Splits a stream into lines. It holds the incomplete one.
#[derive(Default)]
pub(crate) struct Lines(Vec<u8>);

impl Lines {
    pub(crate) fn push(&mut self, chunk: &[u8]) -> Result<Vec<Vec<u8>>, Exit> {
        let mut complete = Vec::new();
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.0.extend_from_slice(piece);
            if self.0.len() > MAX_OBJECT_BYTES {
                return Err(Exit::failed("an event is larger than 8 MiB"));
            }
            if piece.ends_with(b"\n") {
                complete.push(std::mem::take(&mut self.0));
            }
        }
        Ok(complete)
    }
}
