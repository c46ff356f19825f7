//! Reads which uploads the state of frameworks refers to.

use std::collections::{BTreeMap, BTreeSet};

use mesos_access::Approver;
use mesos_protocol::uploads::{FileId, Files, REFERENCES_PREFIX};
use mesos_protocol::values::Blob;

use super::{Store, api};

/// The key `NAME/current` holds a number. Of the references `NAME/NUMBER`, only that one is in use.
const CURRENT: &str = "current";

/// Each referenced file, with the workloads that need it now as `NAMESPACE/NAME`. The file of an earlier revision has none.
pub(super) type References = BTreeMap<FileId, BTreeSet<String>>;

impl Store {
    pub(super) fn references(&self) -> References {
        let mut values = BTreeMap::new();
        let members = self.replica.read(|state| {
            for (namespace, key, value) in state.store.entries_with_prefix(REFERENCES_PREFIX) {
                values.insert((namespace.to_owned(), key[REFERENCES_PREFIX.len()..].to_owned()), value.clone());
            }
            state.access.member_namespaces.clone()
        });
        let approver = Approver::on(&self.node);
        let mut references = References::new();
        for ((namespace, key), value) in &values {
            let Ok(files) = serde_json::from_slice::<Files>(value) else { continue };
            // A member's own framework must not hold on to the share of another role.
            if let Some(member) = members.get(namespace)
                && api::authorize(&approver.for_principal(Some(member)), &files.role).is_err()
            {
                continue;
            }
            let workload = workload_in_use(&values, namespace, key);
            for file in files.ids() {
                references.entry(file).or_default().extend(workload.clone());
            }
        }
        references
    }
}

/// The workload of a reference, unless another revision of it is the current one.
fn workload_in_use(values: &BTreeMap<(String, String), Blob>, namespace: &str, key: &str) -> Option<String> {
    let Some((name, revision)) = key.rsplit_once('/') else { return Some(format!("{namespace}/{key}")) };
    let current = values.get(&(namespace.to_owned(), format!("{name}/{CURRENT}")));
    let current: Option<u64> = current.and_then(|value| serde_json::from_slice(value).ok());
    match current {
        Some(current) if revision.parse() != Ok(current) => None,
        _ => Some(format!("{namespace}/{name}")),
    }
}
