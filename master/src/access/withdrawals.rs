//! Makes removals and revocations outlast the restore of an older backup.
//!
//! The leader notes each *withdrawal* of access as a key of the state store, so a backup has those that preceded it. A signed
//! [`record`] of all of them is kept outside the log: [`copies`] puts it on the masters' disks and on some agents. Restored
//! masters [`merge`] the records that they find, by applying the withdrawals that their state lacks. Until they
//! have found one, a [`hold`] keeps the users out.

pub(super) mod copies;
pub(crate) mod hold;
pub(crate) mod merge;
mod record;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use libprocess::wire::address::escape;
use mesos_access::policy::Grant;
use mesos_protocol::messages::state::Write;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::users::{Change, Edit};
use super::{Services, stacks::KEYS_PER_COMMIT};
use crate::replicated::Replicated;

pub(crate) const NAMESPACE: &str = "mesos.withdrawals";

/// Each kind has its own limit, so that members, who can revoke their own tokens, cannot displace the removal of a user.
const MAX_PER_KIND: usize = 4096;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Withdrawal {
    /// Empty for a call token of a cluster without users.
    pub(super) user: String,
    pub(super) what: Withdrawn,
    /// In milliseconds since the Unix epoch.
    pub(super) time: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Withdrawn {
    User,
    /// The passwords that were set earlier.
    Password,
    Grant(Grant),
    /// By its id.
    CallToken(String),
}

impl Withdrawn {
    fn prefix(&self) -> &'static str {
        match self {
            Withdrawn::User => "v1/user/",
            Withdrawn::Password => "v1/password/",
            Withdrawn::Grant(_) => "v1/grant/",
            Withdrawn::CallToken(_) => "v1/call-token/",
        }
    }
}

impl Withdrawal {
    /// What an edit of a user takes away.
    pub(super) fn of_edit(Edit { name, time, change }: &Edit) -> Vec<Withdrawal> {
        let withdrawn = match change {
            Change::Remove { .. } => vec![Withdrawn::User],
            Change::SetPassword(_) => vec![Withdrawn::Password],
            Change::Revoke(grants) => grants.iter().flat_map(by_unix_user).map(Withdrawn::Grant).collect(),
            Change::Add { .. } | Change::Grant(_) => Vec::new(),
        };
        withdrawn.into_iter().map(|what| Withdrawal { user: name.clone(), what, time: *time }).collect()
    }

    /// A later withdrawal of the same thing replaces the earlier one.
    fn key(&self) -> String {
        let digest = Sha256::digest(serde_json::to_vec(&self.what).unwrap_or_default());
        format!("{}{}/{}", self.what.prefix(), escape(&self.user), hex::encode(&digest[..8]))
    }

    /// When the same thing was last withdrawn, as far as the state knows.
    fn known_time(&self, state: &Replicated) -> Option<u64> {
        let entry = state.store.get(NAMESPACE, &self.key())?;
        Some(serde_json::from_slice::<Withdrawal>(&entry.value).ok()?.time)
    }
}

/// One grant for each run-as user, because a restored user may have only some of them.
fn by_unix_user(grant: &Grant) -> Vec<Grant> {
    let only = |name: &String| BTreeSet::from([name.clone()]);
    match grant {
        Grant::Member { role, run_as } if !run_as.is_empty() => {
            run_as.iter().map(|name| Grant::Member { role: role.clone(), run_as: only(name) }).collect()
        }
        Grant::Deployer { role, run_as } if !run_as.is_empty() => {
            run_as.iter().map(|name| Grant::Deployer { role: role.clone(), run_as: only(name) }).collect()
        }
        _ => vec![grant.clone()],
    }
}

fn stored<'a>(state: &'a Replicated, prefix: &'a str) -> impl Iterator<Item = Withdrawal> {
    state.store.scan(NAMESPACE, prefix).filter_map(|(_, value)| serde_json::from_slice(value).ok())
}

/// The writes that store these withdrawals, and delete what exceeds the limits.
fn writes(state: &Replicated, new: &[Withdrawal]) -> Vec<Write> {
    let mut writes = Vec::from_iter(new.iter().map(|one| Write::put(one.key(), serde_json::json!(one).to_string())));
    for prefix in BTreeSet::from_iter(new.iter().map(|one| one.what.prefix())) {
        let added = new.iter().filter(|one| one.what.prefix() == prefix);
        if state.store.scan(NAMESPACE, prefix).count() + added.clone().count() > MAX_PER_KIND {
            let by_key = BTreeMap::from_iter(stored(state, prefix).chain(added.cloned()).map(|one| (one.key(), one)));
            writes.extend(surplus(&by_key).into_iter().map(Write::delete));
        }
    }
    writes
}

/// The keys beyond the limit of one kind. The user with the most entries loses the oldest, so that nobody displaces another's.
fn surplus(by_key: &BTreeMap<String, Withdrawal>) -> Vec<&str> {
    let mut oldest_last = Vec::from_iter(by_key);
    oldest_last.sort_by_key(|(_, withdrawal)| Reverse(withdrawal.time));
    let mut by_user = BTreeMap::<&str, Vec<(u64, &str)>>::new();
    for (key, withdrawal) in oldest_last {
        by_user.entry(withdrawal.user.as_str()).or_default().push((withdrawal.time, key.as_str()));
    }
    let mut keys = Vec::new();
    for _ in MAX_PER_KIND..by_key.len() {
        let fullest = by_user.values_mut().max_by_key(|own| (own.len(), Reverse(own.last().map(|(time, _)| *time))));
        keys.extend(fullest.and_then(Vec::pop).map(|(_, key)| key));
    }
    keys
}

/// Notes withdrawals that have been committed. A failure is only logged, because they hold already.
pub(super) async fn remember(services: &Services, mut withdrawals: Vec<Withdrawal>) {
    if withdrawals.is_empty() {
        return;
    }
    let mut writer = services.withdrawal_writer.lock().await;
    let writes = services.replica.read(|state| {
        // A backup that has the earlier time must not pass for having this withdrawal, whatever the clocks say.
        for withdrawal in &mut withdrawals {
            if let Some(earlier) = withdrawal.known_time(state) {
                withdrawal.time = withdrawal.time.max(earlier + 1);
            }
        }
        writes(state, &withdrawals)
    });
    for batch in writes.chunks(KEYS_PER_COMMIT) {
        if let Err(error) = writer.commit(batch.to_vec()).await {
            return tracing::warn!(%error, "cannot note a withdrawal of access, so a restore may undo it; take a new backup");
        }
    }
}
