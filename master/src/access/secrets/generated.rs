//! Records which secrets were generated for a stack, so that they go with its data.
//!
//! The records are keys `v1/SECRET` in a namespace of the framework state, with JSON values. A record holds only while its secret
//! has the time in it, so a secret that a user has put belongs to no stack.

use libprocess::http::Response;
use mesos_access::{balancers::StoredName, secrets::SecretName};
use mesos_protocol::{messages::state::Write, roles::Role};
use serde::{Deserialize, Serialize};

use crate::{
    access::{Services, stacks::KEYS_PER_COMMIT},
    framework_state::records::RecordWriter,
    replicated::Replicated,
};

pub(crate) const NAMESPACE: &str = "mesos.generated-secrets";
const PREFIX: &str = "v1/";

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Record {
    secret: SecretName,
    /// The stack has the secret's role.
    stack: String,
    /// When the secret was stored, in milliseconds since the Unix epoch.
    updated: u64,
}

impl Record {
    fn key(&self) -> String {
        format!("{PREFIX}{}", self.secret)
    }

    fn holds(&self, state: &Replicated) -> bool {
        state.access.secrets.updated(&StoredName::OfRole(self.secret.clone())) == Some(self.updated)
    }
}

fn records(state: &Replicated) -> impl Iterator<Item = Record> {
    state.store.scan(NAMESPACE, PREFIX).filter_map(|(_, value)| serde_json::from_slice(value).ok())
}

/// Also deletes records that no longer hold, so that there are no more records than secrets.
pub(super) async fn record(services: &Services, secret: SecretName, stack: &str, updated: u64) -> Result<(), Response> {
    let mut writes = services.replica.read(|state| {
        let outdated = records(state).filter(|record| !record.holds(state));
        Vec::from_iter(outdated.take(KEYS_PER_COMMIT).map(|record| Write::delete(record.key())))
    });
    let record = Record { secret, stack: format!("{stack:.100}"), updated };
    writes.push(Write::put(record.key(), serde_json::json!(record).to_string()));
    Ok(RecordWriter::new(&services.node, services.replica.clone(), NAMESPACE).commit(writes).await?)
}

/// Removes the secrets that were generated for a stack, but for those in `kept`.
pub(in crate::access) async fn remove(
    services: &Services,
    role: &Role,
    stack: &str,
    kept: &[String],
) -> Result<(), Response> {
    let is_own = |record: &Record| record.stack == stack && record.secret.role() == role;
    let is_kept = |record: &Record| kept.iter().any(|name| name.parse().is_ok_and(|name: SecretName| name == record.secret));
    let mut writer = RecordWriter::new(&services.node, services.replica.clone(), NAMESPACE);
    for record in services.replica.read(|state| Vec::from_iter(records(state).filter(is_own))) {
        if !is_kept(&record) {
            services.vault.remove_if_unchanged(StoredName::OfRole(record.secret.clone()), record.updated).await?;
        }
        writer.commit(vec![Write::delete(record.key())]).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_is_unchanged() {
        let fixture = include_str!("../../../../tests/fixtures/generated-secrets-1.json");
        let stored: serde_json::Value = serde_json::from_str(fixture).unwrap();
        let record = Record { secret: "eng/db.password".parse().unwrap(), stack: "db".into(), updated: 1_800_000_000_000 };
        assert_eq!(stored, serde_json::json!({ record.key(): record }));
    }
}
