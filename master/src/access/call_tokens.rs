//! The masters' records of call tokens. A token with an id is valid only while its record exists.
//!
//! The records are keys `v1/USER/ID` in a namespace of the framework state, with JSON values. Masters of older releases
//! replicate them too, so issuing a token does not depend on the other masters' release.

pub(super) mod api;
#[cfg(test)]
mod tests;

use std::time::Duration;

use libprocess::time::millis;
use libprocess::wire::address::escape;
use mesos_access::call_tokens::CallToken;
use mesos_protocol::{messages::state::Write, roles::Role};
use serde::{Deserialize, Serialize};

use super::withdrawals::{Withdrawal, Withdrawn};
use crate::replicated::Replicated;

pub(crate) const NAMESPACE: &str = "mesos.call-tokens";

const PREFIX: &str = "v1/";

/// A user's further tokens share one record, because a script may ask for a new token at each run.
const MAX_SINGLE_RECORDS: usize = 256;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Record {
    id: String,
    /// `None` in a cluster without users.
    user: Option<String>,
    /// The stable name of the nodes that the token may call. `None` in a shared record.
    name: Option<String>,
    /// How many tokens have this id.
    count: u64,
    /// In seconds since the Unix epoch, like `expires`. A shared record has the first and the last time of its tokens.
    issued: u64,
    expires: u64,
    /// The user's latest revocation when the record was made. The next one ends the record, whatever the clocks say.
    previous_revocation: Option<u64>,
}

fn prefix_of(user: Option<&str>) -> String {
    format!("{PREFIX}{}/", escape(user.unwrap_or_default()))
}

/// `user` is empty in a cluster without users.
pub(super) fn key_of(user: &str, id: &str) -> String {
    prefix_of(Some(user)) + id
}

fn latest_revocation(state: &Replicated, user: Option<&str>) -> Option<u64> {
    state.identities.revoked.get(user?).copied()
}

fn records<'a>(state: &'a Replicated, prefix: &'a str) -> impl Iterator<Item = Record> {
    state.store.scan(NAMESPACE, prefix).filter_map(|(_, value)| serde_json::from_slice(value).ok())
}

impl Record {
    fn key(&self) -> String {
        prefix_of(self.user.as_deref()) + &self.id
    }

    fn put(&self) -> Write {
        Write::put(self.key(), serde_json::json!(self).to_string())
    }

    fn withdrawal(&self, now: Duration) -> Withdrawal {
        let user = self.user.clone().unwrap_or_default();
        Withdrawal { user, what: Withdrawn::CallToken(self.id.clone()), time: now.as_millis() as u64 }
    }

    /// Whether its token names this stack, or one of its services or instances. A shared record names none.
    fn names_stack(&self, role: &Role, stack: &str) -> bool {
        let Some(name) = &self.name else { return false };
        let (has_role, nodes) = match name.rsplit_once(':') {
            Some((named, nodes)) => (named == role.as_str(), nodes),
            None => (true, name.as_str()),
        };
        has_role && nodes.split('.').next() == Some(stack)
    }

    fn is_revoked(&self, state: &Replicated) -> bool {
        latest_revocation(state, self.user.as_deref()) != self.previous_revocation
    }

    fn is_valid(&self, state: &Replicated, now: Duration) -> bool {
        now.as_secs() < self.expires && !self.is_revoked(state)
    }
}

/// The token's signature and expiry are checked elsewhere.
pub(crate) fn is_revoked(state: &Replicated, token: &CallToken) -> bool {
    let user = token.principal.as_deref();
    let Some(id) = &token.id else {
        return latest_revocation(state, user).is_some_and(|time| token.issued <= millis(time));
    };
    let stored = state.store.get(NAMESPACE, &(prefix_of(user) + id));
    let record = stored.and_then(|entry| serde_json::from_slice::<Record>(&entry.value).ok());
    record.is_none_or(|record| record.is_revoked(state))
}

/// Gives a new token its id. Returns the writes that store it, and delete its user's records that are no longer valid.
fn record(state: &Replicated, token: &mut CallToken, new_id: String) -> Vec<Write> {
    let user = token.principal.as_deref();
    let prefix = prefix_of(user);
    let (valid, ended): (Vec<_>, Vec<_>) = records(state, &prefix).partition(|record| record.is_valid(state, token.issued));
    let (single, mut shared): (Vec<_>, Vec<_>) = valid.into_iter().partition(|record| record.name.is_some());
    let empty = Record {
        id: new_id,
        user: token.principal.clone(),
        name: None,
        count: 0,
        issued: token.issued.as_secs(),
        expires: 0,
        previous_revocation: latest_revocation(state, user),
    };
    let mut record = if single.len() < MAX_SINGLE_RECORDS {
        Record { name: Some(token.name.clone()), ..empty }
    } else {
        shared.pop().unwrap_or(empty)
    };
    record.count += 1;
    record.expires = record.expires.max(token.expires.as_secs());

    let mut writes = Vec::from_iter(ended.iter().map(|ended| Write::delete(ended.key())));
    writes.push(record.put());
    token.id = Some(record.id);
    writes
}
