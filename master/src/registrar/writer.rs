//! Turns registry changes into log entries.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use libprocess::metrics::{Counter, Gauge, Timer};
use libprocess::prelude::*;
use libprocess::time::hours;
use libprocess::{codec, collections::Collect};
use libprocess_raft::Error;
use mesos_protocol::ids::{AgentId, ClusterId, UpdateUuid};

use super::registry::{Change, Refused, Registry};
use crate::replicated::{Command, Output, Replica};
use crate::{Flags, RegistryKind};

/// Maximum bytes of one log entry, and so of one change.
const MAX_ENTRY_BYTES: usize = 1 << 20;

/// Writes the registry for as long as this master leads. It outlives restarts of the registrar.
#[derive(Clone)]
pub(crate) struct Writer {
    node: Node,
    replica: Replica,
    location: Arc<str>,
    /// With `--registry=in_memory` the agents are kept here, and only the cluster id and the term are replicated.
    volatile: Option<Arc<Mutex<Option<Registry>>>>,
    fetches: Timer,
    stores: Timer,
    writes: Counter,
    size: Gauge,
}

impl Writer {
    pub(crate) fn new(node: &Node, replica: Replica, flags: &Flags) -> Writer {
        let metrics = node.metrics();
        let timer = |name| metrics.timer(name, hours(24), node.clock());
        let directory = flags.work_dir.as_ref().filter(|_| flags.registry == RegistryKind::ReplicatedLog);
        Writer {
            node: node.clone(),
            replica,
            location: directory.map_or("memory".into(), |directory| directory.display().to_string().into()),
            volatile: directory.is_none().then(Arc::default),
            fetches: timer("registrar/state_fetch_ms"),
            stores: timer("registrar/state_store_ms"),
            writes: metrics.counter("registrar/writes"),
            size: metrics.gauge("registrar/registry_size_bytes"),
        }
    }

    pub(super) fn location(&self) -> &str {
        &self.location
    }

    fn volatile(&self) -> Option<MutexGuard<'_, Option<Registry>>> {
        self.volatile.as_ref().map(|registry| registry.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Reads the committed registry; `None` before the first term.
    pub(super) fn read<R>(&self, read: impl FnOnce(&Registry) -> R) -> Option<R> {
        match self.volatile() {
            Some(registry) => registry.as_ref().map(read),
            None => self.replica.read(|state| state.registry.as_ref().map(read)),
        }
    }

    /// Commits a new term and returns the registry.
    pub(super) async fn lead(&self) -> Result<Registry, Exit> {
        let cluster_id = ClusterId::new(UpdateUuid::from_random(self.node.random().bytes()).to_string())?;
        self.fetches.time(self.commit(Command::Lead(cluster_id))).await?;
        let committed = self.replica.read(|state| state.registry.clone());
        let mut registry = committed.ok_or_else(|| Exit::failed("the replica restarted during recovery"))?;
        if let Some(mut volatile) = self.volatile() {
            let volatile = volatile.get_or_insert_with(|| Registry::new(registry.cluster_id.clone()));
            volatile.term = registry.term;
            registry = volatile.clone();
        }
        self.size.set(serde_json::to_vec(&registry)?.len() as f64);
        Ok(registry)
    }

    /// Commits the changes in as few entries as their size allows.
    pub(super) async fn apply(&self, changes: Vec<Change>) -> Result<Vec<Result<(), Refused>>, Exit> {
        let (mut outcomes, mut batch, mut batch_bytes) = (Vec::new(), Vec::new(), 0usize);
        for change in changes {
            let bytes = codec::encode(&change).map_or(usize::MAX, |encoded| encoded.len());
            if batch_bytes.saturating_add(bytes) > MAX_ENTRY_BYTES {
                outcomes.extend(self.apply_batch(std::mem::take(&mut batch)).await?);
                batch_bytes = 0;
            }
            if bytes > MAX_ENTRY_BYTES {
                outcomes.push(Err(Refused::TooLarge));
            } else {
                batch.push(change);
                batch_bytes += bytes;
            }
        }
        outcomes.extend(self.apply_batch(batch).await?);
        Ok(outcomes)
    }

    async fn apply_batch(&self, changes: Vec<Change>) -> Result<Vec<Result<(), Refused>>, Exit> {
        if changes.is_empty() {
            return Ok(Vec::new());
        }
        let agents: BTreeSet<&AgentId> = changes.iter().filter_map(Change::agent).collect_set();
        let size = || self.read(|registry| agents.iter().map(|id| registry.entry_bytes(id)).sum()).unwrap_or(0usize) as f64;
        let size_before = size();
        // An entry is committed even if it is empty: that proves that this master still leads.
        let logged = changes
            .iter()
            .filter(|change| self.volatile.is_none() || matches!(change, Change::Outdo { .. }))
            .cloned()
            .collect();
        let mut outcomes = self.commit(Command::Registry(logged)).await?.registry;
        if let Some(Some(registry)) = self.volatile().as_deref_mut() {
            outcomes = changes.iter().map(|change| registry.apply(change).map(drop)).collect();
        }
        self.size.change(size() - size_before);
        Ok(outcomes)
    }

    pub(super) fn is_disk_full(&self) -> bool {
        self.replica.status().disk_full.is_some()
    }

    async fn commit(&self, command: Command) -> Result<Output, Exit> {
        self.writes.increment();
        loop {
            match self.stores.time(self.replica.propose(command.clone())).await {
                Ok(output) => return Ok(output),
                Err(Error::Busy | Error::DiskFull(_)) => self.node.sleep(millis(500)).await,
                Err(error) => return Err(Exit::failed(format!("cannot write the registry in {}: {error}", self.location))),
            }
        }
    }
}
