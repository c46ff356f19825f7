//! The addresses of stateful dependencies that a task got in its variables. It is restarted when one of them changes.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::Collect;
use mesos_framework::volumes::inventory::ActiveTask;
use mesos_protocol::values::Labels;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::members::{Dependencies, Member};
use crate::revision::Spec;

/// The label in a task's discovery information that has its addresses. A restored state may lack the task's record.
const LABEL: &str = "mesos.addresses";

/// A digest of each instance's first address, by the dependency's alias and the instance's index. For the first instance of
/// a dependency with a URL, it is the digest of that URL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Addresses(BTreeMap<String, BTreeMap<u32, String>>);

impl Addresses {
    pub(crate) fn of(spec: &Spec, dependencies: &Dependencies) -> Addresses {
        let digest = |text: &str| format!("{:.8}", hex::encode(Sha256::digest(text)));
        let mut addresses = BTreeMap::new();
        for (alias, dependency) in dependencies.iter().filter(|(_, dependency)| dependency.is_stateful) {
            // A reload changes files, but a URL is in a variable.
            if spec.reloads_dependencies() && dependency.url.is_none() {
                continue;
            }
            let of_member = |member: &Member| (member.index, digest(member.first_address().unwrap_or(&member.host)));
            let mut digests: BTreeMap<u32, String> = dependency.instances.iter().map(of_member).collect_map();
            if let Some((first, url)) = dependency.instances.first().zip(dependency.url.as_ref()) {
                digests.insert(first.index, digest(&url.text()));
            }
            addresses.insert(alias.clone(), digests);
        }
        Addresses(addresses)
    }

    /// Empty for a task of release 0.6.0, which has no label.
    pub(crate) fn of_found_task(task: &ActiveTask) -> Addresses {
        let label = task.discovery.as_ref().and_then(|discovery| discovery.labels.get(LABEL));
        label.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    pub(crate) fn labels(&self) -> Labels {
        if self.is_empty() { Labels::none() } else { Labels::none().with(LABEL, json!(self).to_string()) }
    }

    /// Leaves out these instances of a dependency.
    pub(crate) fn remove(&mut self, alias: &str, indexes: &BTreeSet<u32>) {
        if let Some(digests) = self.0.get_mut(alias) {
            digests.retain(|index, _| !indexes.contains(index));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether an instance has moved, or has got the place that it lacked. Scaling counts only if it began at 0.
    pub(crate) fn are_outdated_by(&self, current: &Addresses) -> bool {
        self.0.iter().any(|(alias, had)| {
            let Some(has) = current.0.get(alias) else { return false };
            let has_moved = had.iter().any(|(index, old)| has.get(index).is_some_and(|new| new != old));
            let last = had.keys().next_back().unwrap_or(&u32::MAX);
            let fills_gap = has.keys().any(|index| index < last && !had.contains_key(index));
            has_moved || fills_gap
        })
    }
}
