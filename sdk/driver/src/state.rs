//! Replicated framework state: a key-value [`Store`] and a fenced [`Lease`], kept in the masters' Raft log.
//!
//! A write that returned `Ok` is on the disks of a majority of the masters. Requests are retried across leader changes, and
//! a retried write is applied once.
//!
//! An [`Update`](crate::Update) is acknowledged only after its handler returns `Ok`. So await the commit in that handler and
//! propagate its error: the update is then delivered again unless the state it changed was committed.
//! `examples/work_queue.rs` is a complete framework with a standby.

mod client;
mod lease;
mod sequence;

use std::{fmt, sync::Arc, time::Duration};

use libprocess::{Node, time::secs};
use mesos_detector::Detector;
use mesos_protocol::messages::state::Request;
pub use mesos_protocol::messages::state::{Entry, StateError, Write};

use crate::cluster;
use client::Client;
pub use lease::Lease;
use sequence::Sequencer;

const DEFAULT_TIMEOUT: Duration = secs(60);

/// Why a state request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The leader rejected the request, and nothing changed.
    #[error(transparent)]
    Rejected(#[from] StateError),
    /// No leader completed the request in time. A write may or may not have been committed.
    #[error("the framework state request timed out: {0}")]
    TimedOut(String),
    /// The master list is malformed, or the masters refused this node's credentials.
    #[error(transparent)]
    Masters(#[from] mesos_detector::Error),
    /// [`Store::joined`] was called before [`join`](crate::join).
    #[error("this node has not joined a cluster; call mesos_driver::join first, or use Store::new")]
    NotJoined,
}

/// One namespace of replicated state. Cheap to clone.
///
/// Requests may run concurrently, and are then applied in any order. A write whose future is dropped may still be committed.
#[derive(Clone)]
pub struct Store {
    client: Arc<Client>,
    sequencer: Arc<Sequencer>,
    namespace: Arc<str>,
    /// The fencing token, if the store came from a lease.
    token: Option<u64>,
    timeout: Duration,
}

impl Store {
    /// Opens a namespace without contacting the masters. `masters` has the syntax of `--master`.
    ///
    /// # Errors
    /// `masters` is malformed.
    pub fn new(node: &Node, masters: &str, namespace: &str) -> Result<Store, Error> {
        Ok(Store::open(node, Detector::new(masters)?, namespace))
    }

    /// Opens a namespace in the cluster that the node joined through [`main`](crate::main) or [`join`](crate::join).
    ///
    /// # Errors
    /// The node has not joined a cluster.
    pub async fn joined(node: &Node, namespace: &str) -> Result<Store, Error> {
        let cluster = node.find(cluster::NAME).ok_or(Error::NotJoined)?;
        let detector = cluster.ask(cluster::Message::Detector, DEFAULT_TIMEOUT).await;
        Ok(Store::open(node, detector.map_err(|cause| Error::TimedOut(cause.to_string()))?, namespace))
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    fn open(node: &Node, detector: Detector, namespace: &str) -> Store {
        Store {
            client: Arc::new(Client::new(node.clone(), detector)),
            sequencer: Arc::new(Sequencer::new(new_session(node))),
            namespace: namespace.into(),
            token: None,
            timeout: DEFAULT_TIMEOUT,
        }
    }

    /// Sets how long a request is retried before it fails with [`Error::TimedOut`]. The default is 60 s.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Store {
        Store { timeout, ..self }
    }

    /// Reads a key. The result includes every write that completed before the call.
    pub async fn get(&self, key: impl Into<String>) -> Result<Option<Entry>, Error> {
        let key = key.into();
        let request = |reply| Request::Get { namespace: self.namespace.to_string(), key: key.clone(), reply };
        self.client.call(self.deadline(), request).await
    }

    /// Reads all keys with a prefix, in ascending order. A long list is read in pages, so it is not an atomic snapshot.
    pub async fn list(&self, prefix: impl Into<String>) -> Result<Vec<Entry>, Error> {
        let (prefix, mut entries) = (prefix.into(), Vec::<Entry>::new());
        loop {
            let request = |reply| Request::List {
                namespace: self.namespace.to_string(),
                prefix: prefix.clone(),
                after: entries.last().map(|entry| entry.key.clone()),
                reply,
            };
            let (page, more) = self.client.call(self.deadline(), request).await?;
            entries.extend(page);
            if !more {
                return Ok(entries);
            }
        }
    }

    /// Sets a key and returns its new version.
    pub async fn put(&self, key: impl Into<String>, value: impl AsRef<[u8]>) -> Result<u64, Error> {
        self.commit(vec![Write::put(key, value)]).await
    }

    /// Deletes a key, if it exists.
    pub async fn delete(&self, key: impl Into<String>) -> Result<(), Error> {
        self.commit(vec![Write::delete(key)]).await.map(drop)
    }

    /// Applies all writes or none, and returns the new version of the keys that it set.
    ///
    /// # Errors
    /// [`StateError::Conflict`] if a condition fails. [`StateError::Fenced`] if the namespace has a lease and this store did
    /// not come from it, or if this store came from a lease that has ended.
    pub async fn commit(&self, writes: Vec<Write>) -> Result<u64, Error> {
        let deadline = self.deadline();
        let slot = self.sequencer.reserve(&self.client.node, deadline).await?;
        let request = |reply| Request::Commit {
            namespace: self.namespace.to_string(),
            id: slot.id(),
            token: self.token,
            writes: writes.clone(),
            reply,
        };
        self.client.call(deadline, request).await
    }

    fn deadline(&self) -> Duration {
        self.client.now().saturating_add(self.timeout)
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("namespace", &self.namespace).field("token", &self.token).finish_non_exhaustive()
    }
}

fn new_session(node: &Node) -> u128 {
    u128::from_le_bytes(node.random().bytes())
}
