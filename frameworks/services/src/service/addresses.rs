//! The addresses of stateful dependencies that a task got in its variables. It is restarted when one of them changes.

use std::collections::BTreeMap;

use libprocess::internal::collections::Collect;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::members::{Dependencies, Member};
use crate::revision::Spec;

/// A digest of each instance's first address, by the dependency's alias and the instance's index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Addresses(BTreeMap<String, BTreeMap<u32, String>>);

impl Addresses {
    pub(crate) fn of(spec: &Spec, dependencies: &Dependencies) -> Addresses {
        if spec.reloads_dependencies() {
            return Addresses::default();
        }
        let digest = |member: &Member| {
            let address = member.first_address().unwrap_or(&member.host);
            (member.index, format!("{:.8}", format!("{:x}", Sha256::digest(address))))
        };
        let stateful = dependencies.iter().filter(|(_, dependency)| dependency.is_stateful);
        Addresses(stateful.map(|(alias, one)| (alias.clone(), one.instances.iter().map(digest).collect_map())).collect_map())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether an instance has moved, or a dependency has got its first one. Other added and removed instances do not count.
    pub(crate) fn are_outdated_by(&self, current: &Addresses) -> bool {
        self.0.iter().any(|(alias, had)| {
            let Some(has) = current.0.get(alias) else { return false };
            let has_moved = had.iter().any(|(index, old)| has.get(index).is_some_and(|new| new != old));
            let has_none_left = !has.is_empty() && had.keys().all(|index| !has.contains_key(index));
            has_moved || has_none_left
        })
    }
}
