//! Replicated framework state: a key-value store in the masters' Raft log. The leader serves it at the actor [`ACTOR`].
//!
//! A namespace holds versioned keys and one lease. Reads are linearizable. Every request is safe to retry, and the client
//! does so after a timeout, a lost connection, [`StateError::NotLeader`], [`StateError::Busy`] or
//! [`StateError::Unavailable`].

use std::time::Duration;

use libprocess_wire::{Reply, Wire};
use serde::{Deserialize, Serialize};

use crate::values::Blob;

/// Name of the actor that replies. It runs on the leader only.
pub const ACTOR: &str = "state";
/// Maximum bytes of a namespace name, a key or a lease holder's name.
pub const MAX_NAME_BYTES: usize = 1024;
/// Maximum bytes of the keys and values of one batch, and so of one value.
pub const MAX_BATCH_BYTES: usize = 1 << 20;
/// Maximum writes in one batch.
pub const MAX_BATCH_WRITES: usize = 1024;
/// Maximum bytes of one namespace. Each key counts with its value and 64 bytes of overhead.
pub const MAX_NAMESPACE_BYTES: usize = 64 << 20;
/// Maximum bytes of all namespaces together.
pub const MAX_TOTAL_BYTES: usize = 256 << 20;
/// Maximum number of namespaces that hold a key or a lease.
pub const MAX_NAMESPACES: usize = 1024;
/// A commit's sequence number must be less than this far above its `completed_below`.
pub const COMMIT_WINDOW: u64 = 256;
/// Shortest time to live of a lease.
pub const MIN_LEASE_TTL: Duration = Duration::from_secs(1);
/// Longest time to live of a lease.
pub const MAX_LEASE_TTL: Duration = Duration::from_secs(3600);

/// A request to the leader.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Request {
    /// Reads one key.
    Get {
        /// The namespace.
        namespace: String,
        /// The key.
        key: String,
        /// `None` if the key does not exist.
        reply: Reply<Result<Option<Entry>, StateError>>,
    },
    /// Reads one page of keys, in ascending order.
    List {
        /// The namespace.
        namespace: String,
        /// Only keys that start with this.
        prefix: String,
        /// The last key of the previous page.
        after: Option<String>,
        /// The entries, and whether more follow.
        reply: Reply<Result<(Vec<Entry>, bool), StateError>>,
    },
    /// Applies all writes or none. Conditions are checked against the state before the batch.
    Commit {
        /// The namespace.
        namespace: String,
        /// Lets the masters apply a retried commit once.
        id: CommitId,
        /// The token of the namespace's lease, or `None` while it has no lease.
        token: Option<u64>,
        /// The batch.
        writes: Vec<Write>,
        /// The new version of every key that the batch put.
        reply: Reply<Result<u64, StateError>>,
    },
    /// Takes the lease if it is free, or renews it if `session` holds it.
    ///
    /// The lease lasts for at least `ttl` from the moment the request was sent. A new leader restarts that time.
    Acquire {
        /// The namespace.
        namespace: String,
        /// A random id of the contender.
        session: u128,
        /// The contender's name or address, shown to the other contenders.
        holder: String,
        /// Time to live.
        ttl: Duration,
        /// The fencing token, which is higher for each new grant; or [`StateError::LeaseHeld`].
        reply: Reply<Result<u64, StateError>>,
    },
    /// Frees the lease if it still has this token.
    Release {
        /// The namespace.
        namespace: String,
        /// The token from `Acquire`.
        token: u64,
        /// Also `Ok` if the lease had already ended.
        reply: Reply<Result<(), StateError>>,
    },
}

impl Wire for Request {
    const NAME: &'static str = "mesos.state";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

/// Identifies a commit across retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CommitId {
    /// A random id of the client.
    pub session: u128,
    /// Counts the session's commits.
    pub sequence: u64,
    /// The client no longer waits for lower sequence numbers. The masters forget their results and refuse late copies.
    pub completed_below: u64,
}

impl CommitId {
    /// Creates an id.
    pub const fn new(session: u128, sequence: u64, completed_below: u64) -> CommitId {
        CommitId { session, sequence, completed_below }
    }
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The value.
    pub value: Blob,
    /// Grows with each write, also across a deletion. Never 0.
    pub version: u64,
}

impl Entry {
    /// Creates an entry.
    pub const fn new(key: String, value: Blob, version: u64) -> Entry {
        Entry { key, value, version }
    }
}

/// One write of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Write {
    /// The key.
    pub key: String,
    /// The new value, or `None` to delete the key.
    pub value: Option<Blob>,
    /// The version that the key must have; 0 means that it must not exist.
    pub expected: Option<u64>,
}

impl Write {
    /// Sets a key.
    pub fn put(key: impl Into<String>, value: impl AsRef<[u8]>) -> Write {
        Write { key: key.into(), value: Some(value.as_ref().into()), expected: None }
    }

    /// Deletes a key, if it exists.
    pub fn delete(key: impl Into<String>) -> Write {
        Write { key: key.into(), value: None, expected: None }
    }

    /// Compare-and-swap: fails the batch unless the key has this version.
    #[must_use]
    pub fn if_version(self, version: u64) -> Write {
        Write { expected: Some(version), ..self }
    }

    /// Fails the batch if the key exists.
    #[must_use]
    pub fn if_absent(self) -> Write {
        self.if_version(0)
    }
}

/// Why a request failed. Except after `NotLeader`, it changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// The master lost its leadership. A write may or may not have been committed.
    #[error("the master is not the leader; retry at the new leader")]
    NotLeader,
    /// The leader's request queue is full.
    #[error("the leader has too many pending state requests; retry later")]
    Busy,
    /// A compare-and-swap failed.
    #[error("key {key:?} has version {actual}, not the expected one; read it again and retry")]
    Conflict {
        /// The first key whose condition failed.
        key: String,
        /// Its version; 0 if it does not exist.
        actual: u64,
    },
    /// The write does not carry the token of the current lease.
    #[error("the writer does not hold the namespace's lease; acquire the lease and reload the state")]
    Fenced,
    /// Another session holds the lease.
    #[error("the lease is held by {holder:?}")]
    LeaseHeld {
        /// The name that the holder gave.
        holder: String,
    },
    /// The request is malformed or exceeds a limit.
    #[error("{0}")]
    Invalid(String),
    /// The leader cannot write at present, for example because its disk is full.
    #[error("{0}")]
    Unavailable(String),
}
