//! Keeps the files of running pods up to date with their ConfigMaps, Secrets, labels and annotations.
//!
//! Each round reads every mounted object once. A watch would need the right to list all Secrets.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use libprocess::{Exit, Node, collections::LookupMap};
use mesos_executors::lifecycle::{FileUpdate, Receipt};
use mesos_framework::{Handle, fetch::Fetch, prelude::*};
use mesos_protocol::ids::ExecutorId;

use super::Entry;
use crate::{
    Kubernetes, client,
    launch::{Objects, Reference, files::Sources},
    status::Problem,
};

const INTERVAL: Duration = secs(10);

#[derive(Default)]
pub(super) struct Delivered {
    /// The version of each task's files that its executor has confirmed.
    versions: LookupMap<TaskId, u64>,
    /// The subject of the last event.
    errors: Vec<String>,
}

/// The work of one round in one namespace.
#[derive(Default)]
struct Round {
    pods: Vec<String>,
    reads: BTreeMap<String, Fetch>,
}

pub(crate) async fn run((node, bridge): (Node, Handle<Kubernetes>)) -> Result<(), Exit> {
    loop {
        node.sleep(INTERVAL).await;
        for Round { pods, reads } in bridge.apply(|bridge, _| bridge.plan_refresh()).await? {
            let mut objects = Objects::default();
            for (reference, fetch) in reads {
                objects.insert(&reference, client::object(fetch.execute().await.map_err(|error| error.to_string())));
            }
            let objects = Arc::new(objects);
            for key in pods {
                let objects = objects.clone();
                bridge.apply(move |bridge, step| bridge.refresh(&key, &objects, step)).await?;
            }
        }
    }
}

impl Kubernetes {
    fn plan_refresh(&self) -> Vec<Round> {
        let mut rounds = BTreeMap::<&str, Round>::new();
        for (key, Entry { pod, .. }) in &self.pods {
            let volumes = Vec::from_iter(pod.spec.volumes.iter().filter(|volume| volume.is_refreshed()));
            if volumes.is_empty() || self.records.get(key).is_none_or(|record| record.has_ended()) {
                continue;
            }
            let round = rounds.entry(&pod.metadata.namespace).or_default();
            round.pods.push(key.clone());
            for source in volumes.iter().flat_map(|volume| volume.sources()) {
                if let Some((reference, _)) = Reference::either(&source.config_map, &source.secret) {
                    round.reads.entry(reference.to_string()).or_insert_with(|| self.client.read(pod, &reference));
                }
            }
        }
        rounds.into_values().collect()
    }

    /// Sends each container's files, unless it has them. A lost message is sent again in the next round.
    fn refresh(&mut self, key: &str, objects: &Objects, step: &mut Step) {
        let (Some(Entry { pod, progress }), Some(record)) = (self.pods.get_mut(key), self.records.get(key)) else { return };
        let Some(agent) = self.nodes.get(&pod.spec.node_name).and_then(|node| node.agent.as_ref()) else { return };
        let mut errors = Vec::new();
        for (spec, container) in pod.spec.all_containers().zip(&record.containers) {
            if container.result.is_some() || !container.report.is_pod {
                continue;
            }
            let volumes = Sources { pod, agent, objects }.refreshed(spec, &mut errors);
            let mut hasher = DefaultHasher::new();
            volumes.hash(&mut hasher);
            let receipt = Receipt { task: container.task.clone(), version: hasher.finish() };
            if !volumes.is_empty() && progress.files.versions.get(&receipt.task) != Some(&receipt.version) {
                progress.files.versions.remove(&receipt.task);
                let update = serde_json::to_vec(&FileUpdate { receipt, volumes }).expect("all keys are text");
                step.send(&agent.id, &record.executor, update);
            }
        }
        let reported = std::mem::replace(&mut progress.files.errors, errors.clone());
        if let Some(error) = errors.iter().find(|error| !reported.contains(error)) {
            self.warn(key, &Problem::new("FailedMount", error), step);
        }
    }

    pub(crate) fn on_receipt(&mut self, executor: &ExecutorId, data: &[u8], step: &Step) {
        let Ok(Receipt { task, version }) = serde_json::from_slice(data) else { return };
        if let Some(key) = step.task(&task).map(|task| &task.owner)
            && self.records.get(key).is_some_and(|record| record.executor == *executor)
            && let Some(entry) = self.pods.get_mut(key)
        {
            entry.progress.files.versions.insert(task, version);
        }
    }
}
