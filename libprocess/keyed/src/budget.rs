//! How the keyed types of one node share its memory and its volume.
//!
//! | Share of the memory | For |
//! |---|---|
//! | 1/4 | The caches and queues of the replicas |
//! | 1/8 | Awake actors, with the large writes that they wait for |
//! | 1/8 | Log entries that are kept for an absent instance |
//! | 1/16 | Large calls that are not answered yet, and calls that wait for their keys to wake |
//! | 1/32, and as much again | Log entries and their rows, until they are in a table's file |
//! | 1/64, and a few copies | Large writes that are not committed yet |
//! | 1/32 | Changes that copies and backups have yet to fetch |
//! | 1/32 | The rows of copies that this node receives, until they are in their files |

use std::{collections::BTreeMap, sync::Arc};

use libprocess::{metrics::Counter, prelude::*};
use libprocess_raft::internal::table::{self, Pool};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{SiteConfig, protocol::Usage};

const DEFAULT_MEMORY_BYTES: u64 = 1 << 30;
/// What a replica's write-ahead log and empty files count against the volume.
pub(crate) const REPLICA_DISK_BYTES: u64 = 1 << 20;
/// A key may have 4 MiB, and its size is known only after it is read.
const MEMORY_BYTES_PER_READ: u64 = 32 << 20;
const MAX_READS: u64 = 8;
/// Beyond this many actors that wait for their events, calls start no more.
const MAX_WAKING: u64 = 512;
/// Calls and writes up to this size are limited only by their number.
pub(crate) const SMALL_BYTES: usize = 4 << 10;

pub(crate) struct Budget {
    pub(crate) tables: Arc<table::Budget>,
    pub(crate) awake: Arc<Pool>,
    /// The number of partitions that this node owns.
    pub(crate) owners: Arc<Pool>,
    /// The number of actors that wait for their events.
    pub(crate) waking: Arc<Pool>,
    pub(crate) requests: Arc<Pool>,
    pub(crate) reads: Semaphore,
    writes: Semaphore,
    max_write_bytes: usize,
    /// Of the counted sizes.
    capacity: u64,
    by_type: Mutex<BTreeMap<Arc<str>, Stored>>,
    pub(crate) refused_writes: Counter,
}

/// The counted size of one type's replicas.
#[derive(Clone, Copy, Default)]
pub(crate) struct Stored {
    pub(crate) total: u64,
    pub(crate) largest: u64,
}

impl Budget {
    pub(crate) fn new(node: &Node, config: &SiteConfig) -> Budget {
        let memory = config.memory_bytes.unwrap_or(DEFAULT_MEMORY_BYTES);
        // The logs are on the volume too.
        let for_logs = config.disk_bytes.map_or(memory, |disk| memory.min(disk / 2));
        let unsaved = for_logs / 32;
        let retained = for_logs / 8;
        // Pages are at least half full, and some are free. Those of a log are too.
        let capacity = config.disk_bytes.map_or(u64::MAX, |disk| (disk - 2 * (unsaved + retained)) / 9 * 4);
        let max_write_bytes = (memory / 64).min(1 << 30) as usize;
        Budget {
            tables: table::Budget::new(unsaved, retained, memory / 32),
            awake: Pool::new(memory / 8),
            owners: Pool::new(u64::MAX),
            waking: Pool::new(MAX_WAKING),
            requests: Pool::new(memory / 16),
            reads: Semaphore::new((memory / MEMORY_BYTES_PER_READ).clamp(1, MAX_READS) as usize),
            writes: Semaphore::new(max_write_bytes),
            max_write_bytes,
            capacity,
            by_type: Mutex::default(),
            refused_writes: node.metrics().counter("keyed/refused_writes"),
        }
    }

    /// Waits until a write fits. One above the limit goes alone.
    pub(crate) async fn admit_write(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        if bytes <= SMALL_BYTES {
            return None;
        }
        self.writes.acquire_many(bytes.min(self.max_write_bytes) as u32).await.ok()
    }

    /// Whether an owner whose actors count `own` bytes must put some to sleep. It starts early, so that keys that wake need not wait.
    pub(crate) fn should_evict(&self, own: u64) -> bool {
        let target = self.awake.limit / 4 * 3;
        // Waiting writes can fill the pool while every owner is within its share.
        self.awake.is_exceeded() || (self.awake.used() > target && own > target / self.owners.used().max(1))
    }

    /// The memory that the runtime accounts for now, without that of the replicas themselves.
    pub(crate) fn memory_used(&self) -> u64 {
        let tables = &self.tables;
        self.awake.used() + self.requests.used() + 2 * tables.unsaved.used() + tables.retained.used() + tables.exports.used()
    }

    pub(crate) fn set_stored(&self, name: &Arc<str>, stored: Stored) {
        self.by_type.lock().insert(name.clone(), stored);
    }

    fn stored(&self) -> Stored {
        let by_type = self.by_type.lock();
        Stored {
            total: by_type.values().map(|stored| stored.total).sum(),
            largest: by_type.values().map(|stored| stored.largest).max().unwrap_or(0),
        }
    }

    /// The largest partition counts twice, because a replica that falls behind keeps its state until it has a new copy.
    pub(crate) fn usage(&self) -> Usage {
        let Stored { total, largest } = self.stored();
        Usage { used: total + largest, capacity: self.capacity }
    }

    /// Whether the volume can take another replica. It may use the space that is kept for a copy.
    pub(crate) fn has_space_for(&self, bytes: u64) -> bool {
        bytes == 0 || self.stored().total + REPLICA_DISK_BYTES + bytes <= self.capacity
    }

    /// Whether so many replicas leave any of the capacity for data. The largest one counts twice.
    pub(crate) fn has_space_for_replicas(&self, replicas: u64) -> bool {
        (replicas + 1) * REPLICA_DISK_BYTES < self.capacity
    }
}

/// The size that a partition may grow to, and what sets it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit {
    pub(crate) bytes: u64,
    pub(crate) cause: LimitCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LimitCause {
    /// The partition has not moved to disk.
    InMemory,
    MaxStateBytes,
    /// The volume of this instance.
    Volume(u32),
}

impl Limit {
    pub(crate) fn explain(self) -> String {
        let reached = format!("the partition is at or near its limit of {} bytes", self.bytes);
        let delete = "delete keys with ctx.forget";
        match self.cause {
            LimitCause::InMemory => format!(
                "{reached}, which holds until all instances run release 0.5.0 or later and have space to move it to disk; \
                 {delete}, finish the update, or raise the service's volume"
            ),
            LimitCause::MaxStateBytes => {
                format!("{reached}; {delete}, or raise max_state_bytes (with Mesos, upgrade the scheduler `services`)")
            }
            LimitCause::Volume(instance) => format!(
                "the volume of instance {instance} is full or nearly full; raise the service's volume (without Mesos, \
                 disk_bytes), add instances, or {delete}"
            ),
        }
    }
}
