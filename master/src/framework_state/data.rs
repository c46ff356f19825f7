//! Framework state as a deterministic state machine.
//!
//! Every master replays the log with this code, so its rules and limits are part of the log format. The serialised types are
//! stored by position: add variants at the end, and change none.

use std::collections::BTreeMap;
use std::iter::once;
use std::ops::Bound;
use std::time::Duration;

use mesos_protocol::messages::state::{
    CommitId, Entry, MAX_NAMESPACE_BYTES, MAX_NAMESPACES, MAX_TOTAL_BYTES, StateError, Write,
};
use mesos_protocol::values::Blob;
use serde::{Deserialize, Serialize};

use super::sessions::{Session, Sessions};

/// A page of a listing ends once it has reached this size.
const PAGE_BYTES: usize = 256 << 10;

/// A version or a fencing token.
pub(crate) type Outcome = Result<u64, StateError>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Operation {
    pub(crate) namespace: String,
    pub(crate) action: Action,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    Commit {
        id: CommitId,
        token: Option<u64>,
        writes: Vec<Write>,
    },
    Acquire {
        session: u128,
        holder: String,
        ttl: Duration,
    },
    Release {
        token: u64,
    },
    /// Frees the lease, unless it was renewed after this revision.
    Expire {
        renewed: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(super) session: u128,
    pub(super) holder: String,
    pub(super) ttl: Duration,
    token: u64,
    /// The revision of the latest renewal.
    pub(super) renewed: u64,
}

/// One frame of a snapshot.
#[derive(Serialize, Deserialize)]
pub(crate) enum Record {
    Revision(u64),
    Session(u128, Session),
    Namespace(String, Option<Lease>),
    /// A key of the preceding namespace.
    Key(String, Versioned),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Versioned {
    value: Blob,
    version: u64,
}

#[derive(Debug, Default, PartialEq)]
struct Namespace {
    keys: BTreeMap<String, Versioned>,
    lease: Option<Lease>,
    bytes: usize,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Store {
    /// Counts operations. Versions and tokens are revisions, so none is ever reused.
    revision: u64,
    /// Only those that hold a key or a lease.
    namespaces: BTreeMap<String, Namespace>,
    sessions: Sessions,
    bytes: usize,
}

/// What a key counts towards the size limits.
pub(crate) fn footprint(key: &str, value: &[u8]) -> usize {
    key.len() + value.len() + 64
}

impl Store {
    pub(crate) fn apply(&mut self, Operation { namespace: name, action }: Operation) -> Outcome {
        self.revision += 1;
        let mut namespace = self.namespaces.remove(&name).unwrap_or_default();
        self.bytes -= namespace.bytes;
        let outcome = self.apply_to(&mut namespace, action);
        self.bytes += namespace.bytes;
        if !namespace.keys.is_empty() || namespace.lease.is_some() {
            self.namespaces.insert(name, namespace);
        }
        outcome
    }

    /// `namespace` is detached: `self` counts only the others.
    fn apply_to(&mut self, namespace: &mut Namespace, action: Action) -> Outcome {
        let revision = self.revision;
        match action {
            Action::Commit { id, token, writes } => self.sessions.replay(id).unwrap_or_else(|| {
                let available = MAX_TOTAL_BYTES.saturating_sub(self.bytes);
                let outcome = self.check_count().and_then(|()| namespace.commit(token, writes, revision, available));
                self.sessions.record(id, revision, outcome.clone());
                outcome
            }),
            Action::Acquire { session, holder, ttl } => {
                self.check_count()?;
                let token = match &namespace.lease {
                    Some(lease) if lease.session == session => lease.token,
                    Some(lease) => return Err(StateError::LeaseHeld { holder: lease.holder.clone() }),
                    None => revision,
                };
                namespace.lease = Some(Lease { session, holder, ttl, token, renewed: revision });
                Ok(token)
            }
            Action::Release { token } => {
                namespace.lease.take_if(|lease| lease.token == token);
                Ok(revision)
            }
            Action::Expire { renewed } => {
                namespace.lease.take_if(|lease| lease.renewed == renewed);
                Ok(revision)
            }
        }
    }

    fn check_count(&self) -> Result<(), StateError> {
        match self.namespaces.len() < MAX_NAMESPACES {
            true => Ok(()),
            false => Err(StateError::Invalid(format!(
                "the cluster has reached its limit of {MAX_NAMESPACES} namespaces; delete all keys of an unused one"
            ))),
        }
    }

    pub(crate) fn get(&self, namespace: &str, key: &str) -> Option<Entry> {
        self.namespaces.get(namespace)?.keys.get_key_value(key).map(entry)
    }

    /// One page of keys, and whether more follow.
    pub(super) fn list(&self, namespace: &str, prefix: &str, after: Option<&str>) -> (Vec<Entry>, bool) {
        let start = after.filter(|after| *after >= prefix).map_or(Bound::Included(prefix), Bound::Excluded);
        let keys = self.namespaces.get(namespace).map(|namespace| namespace.keys.range::<str, _>((start, Bound::Unbounded)));
        let (mut page, mut bytes) = (Vec::new(), 0);
        for (key, stored) in keys.into_iter().flatten().take_while(|(key, _)| key.starts_with(prefix)) {
            if bytes >= PAGE_BYTES {
                return (page, true);
            }
            bytes += footprint(key, &stored.value);
            page.push(entry((key, stored)));
        }
        (page, false)
    }

    /// The keys of one namespace that start with `prefix`, in ascending order, with their values.
    pub(crate) fn scan<'a>(&'a self, namespace: &'a str, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a Blob)> {
        let range = (Bound::Included(prefix), Bound::Unbounded);
        let keys =
            self.namespaces.get(namespace).into_iter().flat_map(move |namespace| namespace.keys.range::<str, _>(range));
        keys.take_while(move |(key, _)| key.starts_with(prefix)).map(|(key, stored)| (key.as_str(), &stored.value))
    }

    /// The keys of all namespaces that start with `prefix`, each as its namespace, key and value.
    pub(crate) fn entries_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str, &'a Blob)> {
        self.namespaces
            .keys()
            .flat_map(move |name| self.scan(name, prefix).map(move |(key, value)| (name.as_str(), key, value)))
    }

    pub(super) fn lease(&self, namespace: &str) -> Option<&Lease> {
        self.namespaces.get(namespace)?.lease.as_ref()
    }

    pub(crate) fn lease_holder(&self, namespace: &str) -> Option<&str> {
        Some(&self.lease(namespace)?.holder)
    }

    /// `None` for a namespace without keys and lease.
    pub(crate) fn bytes_of(&self, namespace: &str) -> Option<usize> {
        Some(self.namespaces.get(namespace)?.bytes)
    }

    /// Name, number of keys and bytes of each namespace.
    pub(crate) fn namespaces(&self) -> impl Iterator<Item = (&str, usize, usize)> {
        self.namespaces.iter().map(|(name, namespace)| (name.as_str(), namespace.keys.len(), namespace.bytes))
    }

    /// Skips revisions and invalidates every token, so that lease holders reload a restored state.
    pub(crate) fn skip_to(&mut self, revision: u64) {
        self.revision = revision.max(self.revision + 1);
        for lease in self.namespaces.values_mut().filter_map(|namespace| namespace.lease.as_mut()) {
            lease.token = self.revision;
        }
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Record> {
        let sessions = self.sessions.iter().map(|(id, session)| Record::Session(*id, session.clone()));
        let namespaces = self.namespaces.iter().flat_map(|(name, namespace)| {
            let keys = namespace.keys.iter().map(|(key, stored)| Record::Key(key.clone(), stored.clone()));
            once(Record::Namespace(name.clone(), namespace.lease.clone())).chain(keys)
        });
        once(Record::Revision(self.revision)).chain(sessions).chain(namespaces)
    }

    pub(crate) fn from_records(records: Vec<Record>) -> Store {
        let mut store = Store::default();
        for record in records {
            match record {
                Record::Revision(revision) => store.revision = revision,
                Record::Session(id, session) => store.sessions.insert(id, session),
                Record::Namespace(name, lease) => store.namespaces.entry(name).or_default().lease = lease,
                // Namespaces are written in ascending order, so the preceding one is the last.
                Record::Key(key, stored) => {
                    if let Some(namespace) = store.namespaces.values_mut().next_back() {
                        namespace.bytes += footprint(&key, &stored.value);
                        namespace.keys.insert(key, stored);
                    }
                }
            }
        }
        store.bytes = store.namespaces.values().map(|namespace| namespace.bytes).sum();
        store
    }
}

impl Namespace {
    /// `available` is what the other namespaces leave of the total limit.
    fn commit(&mut self, token: Option<u64>, writes: Vec<Write>, version: u64, available: usize) -> Outcome {
        if token != self.lease.as_ref().map(|lease| lease.token) {
            return Err(StateError::Fenced);
        }
        // The last write of a key wins.
        let mut changes = BTreeMap::new();
        for Write { key, value, expected, .. } in writes {
            let actual = self.keys.get(&key).map_or(0, |stored| stored.version);
            if expected.is_some_and(|expected| expected != actual) {
                return Err(StateError::Conflict { key, actual });
            }
            changes.insert(key, value);
        }
        let mut bytes = self.bytes;
        for (key, value) in &changes {
            bytes += value.as_ref().map_or(0, |value| footprint(key, value));
            bytes -= self.keys.get(key).map_or(0, |stored| footprint(key, &stored.value));
        }
        let exceeds =
            |what, limit: usize| StateError::Invalid(format!("{what} would exceed {} MiB; delete keys", limit >> 20));
        if bytes > MAX_NAMESPACE_BYTES {
            return Err(exceeds("the namespace", MAX_NAMESPACE_BYTES));
        }
        if bytes > available {
            return Err(exceeds("the state of all frameworks", MAX_TOTAL_BYTES));
        }
        self.bytes = bytes;
        for (key, value) in changes {
            match value {
                Some(value) => self.keys.insert(key, Versioned { value, version }),
                None => self.keys.remove(&key),
            };
        }
        Ok(version)
    }
}

fn entry((key, stored): (&String, &Versioned)) -> Entry {
    Entry::new(key.clone(), stored.value.clone(), stored.version)
}
