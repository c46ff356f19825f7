//! Lists the bound pods page by page, and then watches them from the list's version.
//!
//! A watch that ends is resumed from the last version seen. Status 410, for a watch or for a page, means that the version has
//! expired, and the list starts again. Only a complete list says that a pod is gone.

use std::collections::BTreeSet;

use futures_util::StreamExt;
use libprocess::{Exit, Node, time::secs};
use mesos_driver::Backoff;
use mesos_framework::Handle;
use serde_json::Value;

use crate::{
    Kubernetes,
    client::{self, Client, MAX_OBJECT_BYTES, escape},
    model::Pod,
};

const BOUND_PODS: &str = "pods?fieldSelector=spec.nodeName%21%3D";
const PAGE_SIZE: usize = 100;
const WATCH_SECONDS: u64 = 300;
const GONE: u16 = 410;

#[derive(Clone)]
pub(crate) struct Watcher {
    pub(crate) node: Node,
    pub(crate) client: Client,
    pub(crate) bridge: Handle<Kubernetes>,
}

impl Watcher {
    pub(crate) async fn run(self) -> Result<(), Exit> {
        let mut version = None;
        let mut backoff = Backoff::new(secs(1), 2.0, secs(8));
        loop {
            if let Err(cause) = self.follow(&mut version).await {
                let cause = match cause {
                    Exit::Failed(message) => message.to_string(),
                    other => other.to_string(),
                };
                tracing::warn!("cannot watch the pods: {cause}");
                self.bridge.apply(move |bridge, _| bridge.watch_error = Some(cause)).await?;
            }
            self.node.sleep(backoff.fail(self.node.clock().now())).await;
        }
    }

    /// Returns the list's version.
    async fn list(&self) -> Result<String, Exit> {
        let mut listed = BTreeSet::new();
        let mut token = String::new();
        loop {
            let mut fetch = self.client.request("GET", &format!("{BOUND_PODS}&limit={PAGE_SIZE}&continue={token}"), None);
            fetch.max_bytes = PAGE_SIZE * MAX_OBJECT_BYTES;
            fetch.timeout = secs(60);
            let page = client::object(fetch.send().await).map_err(Exit::failed)?.filter(|page| page["kind"] == "PodList");
            let page = page.ok_or_else(|| Exit::failed("the response is no list of pods; check --api_servers"))?;
            let pods: Vec<Pod> = page["items"].as_array().into_iter().flatten().map(Pod::parse).collect::<Result<_, _>>()?;
            listed.extend(pods.iter().map(Pod::key));
            let applied = self.bridge.apply(|bridge, step| {
                for pod in pods {
                    bridge.on_pod(pod, step);
                }
            });
            applied.await?;

            // A page may be short or empty without being the last.
            token = escape(page["metadata"]["continue"].as_str().unwrap_or_default());
            if token.is_empty() {
                self.bridge.apply(move |bridge, step| bridge.on_listed(&listed, step)).await?;
                return version_of(&page).ok_or_else(|| Exit::failed("the list of pods has no version"));
            }
        }
    }

    /// Runs one watch, after a list if there is no version.
    async fn follow(&self, version: &mut Option<String>) -> Result<(), Exit> {
        let from = match version {
            Some(version) => escape(version),
            None => escape(version.insert(self.list().await?)),
        };
        let query = format!("watch=true&allowWatchBookmarks=true&timeoutSeconds={WATCH_SECONDS}&resourceVersion={from}");
        let mut fetch = self.client.request("GET", &format!("{BOUND_PODS}&{query}"), None);
        fetch.timeout = secs(WATCH_SECONDS + 30);
        let mut response = fetch.open().await.map_err(Exit::failed)?;
        if response.status != 200 {
            // Status 504 says that the server is behind this version, as after a restore of etcd.
            if matches!(response.status, GONE | 504) {
                *version = None;
            }
            return client::object(Ok(response.read(MAX_OBJECT_BYTES).await)).map(drop).map_err(Exit::failed);
        }
        self.bridge.apply(|bridge, _| bridge.watch_error = None).await?;

        let mut lines = Lines::default();
        while let Some(chunk) = response.body.next().await {
            let chunk = chunk.map_err(Exit::failed)?;
            match self.deliver(&mut lines, &chunk).await {
                Ok(None) => {}
                Ok(latest) => *version = latest,
                Err(cause) => {
                    // Resuming would bring the same event again.
                    *version = None;
                    return Err(cause);
                }
            }
        }
        Ok(())
    }

    /// Applies the events that a chunk completes, and returns the version of the last.
    async fn deliver(&self, lines: &mut Lines, chunk: &[u8]) -> Result<Option<String>, Exit> {
        let mut version = None;
        let mut changes = Vec::new();
        for line in lines.push(chunk)? {
            let event: Value = serde_json::from_slice(&line)?;
            match event["type"].as_str() {
                Some("ADDED" | "MODIFIED") => changes.push((Pod::parse(&event["object"])?, true)),
                Some("DELETED") => changes.push((Pod::parse(&event["object"])?, false)),
                Some("BOOKMARK") => {}
                _ => return Err(Exit::failed(format!("{}; listing them again", event["object"]["message"]))),
            }
            version = version_of(&event["object"]);
        }
        let applied = self.bridge.apply(|bridge, step| {
            for (pod, exists) in changes {
                if exists { bridge.on_pod(pod, step) } else { bridge.on_pod_gone(&pod.key(), step) }
            }
        });
        applied.await.map(|()| version)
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
