//! How the keyed types of one node share its memory and its volume.
//!
//! The shares below, and a quarter for the replicas' caches and queues, add up to about three quarters of the memory.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use libprocess::{metrics::Counter, prelude::*};
use libprocess_raft::table::{self, Pool};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{SiteConfig, protocol::Usage};

/// A fraction of a size.
#[derive(Clone, Copy)]
struct Share {
    numerator: u64,
    denominator: u64,
}

impl Share {
    const fn one_in(denominator: u64) -> Share {
        Share { numerator: 1, denominator }
    }

    const fn of(self, bytes: u64) -> u64 {
        bytes / self.denominator * self.numerator
    }
}

/// Awake actors, with the large writes that they wait for and their large replies.
const AWAKE: Share = Share::one_in(8);
/// Small keys still wake while others use all of [`AWAKE`], as long as they use less than this.
const SMALL_KEYS: Share = Share::one_in(32);
/// The part of [`AWAKE`] above which actors pause after each large reply.
const REPLIES: Share = Share::one_in(32);
/// Large calls that are not answered yet, and calls that wait for their keys to wake.
const REQUESTS: Share = Share::one_in(16);
/// Large writes that are not committed yet. They take a few copies.
const WRITES: Share = Share::one_in(64);
/// Queued commits that are not durable yet. They take a few copies too.
const QUEUED: Share = Share::one_in(128);
/// Log entries that no table's file has yet.
const UNSAVED_LOG: Share = Share::one_in(32);
/// Log entries that are kept for an absent instance.
const RETAINED_LOG: Share = Share::one_in(8);
/// Changes that copies and backups have yet to fetch. The copies that this node receives take as much again.
const EXPORTS: Share = Share::one_in(32);

/// An unsaved log entry is in memory as itself, and as rows.
const UNSAVED_COPIES: u64 = 2;
/// The logs are on the volume too, so their shares are of at most this part of it.
const VOLUME_FOR_LOGS: Share = Share::one_in(2);
/// A log's pages are at least half full.
const LOG_PAGES_FACTOR: u64 = 2;
/// What the rest of the volume holds. A table's pages are at least half full, and some are free.
const VOLUME_FOR_ROWS: Share = Share { numerator: 4, denominator: 9 };
/// Eviction starts at this part of [`AWAKE`], so that keys that wake need not wait.
const EVICTION_THRESHOLD: Share = Share { numerator: 3, denominator: 4 };

const DEFAULT_MEMORY_BYTES: u64 = 1 << 30;
/// What a replica's write-ahead log and empty files count against the volume.
pub(crate) const REPLICA_DISK_BYTES: u64 = 1 << 20;
/// A key may have 4 MiB, and its size is known only after it is read.
const MEMORY_BYTES_PER_READ: u64 = 32 << 20;
const MAX_READS: u64 = 8;
/// The semaphore counts in 32 bits.
const MAX_WRITE_BYTES: u64 = 1 << 30;
/// Beyond this many actors that wait for their events, calls start no more.
const MAX_WAKING: u64 = 512;
/// Calls, replies and writes up to this size are limited only by their number.
pub(crate) const SMALL_BYTES: usize = 4 << 10;
/// The events of a small key.
pub(crate) const SMALL_KEY_BYTES: usize = 16 << 10;
/// An idle follower over HTTP takes an eighth of this, and one that has stopped reading about a quarter.
const MEMORY_BYTES_PER_FOLLOWER: u64 = 256 << 10;
/// A read of a stream takes a small part of this while it waits at its key's owner.
const MEMORY_BYTES_PER_OPEN_READ: u64 = 32 << 10;
/// Of those two, so that the connections and the owners' mailboxes suffice.
const MAX_FOLLOWERS: u64 = 16_000;
/// A lack of memory for awake actors is reported for this long.
const SHORTAGE_LIFETIME: Duration = mins(1);

pub(crate) struct Budget {
    pub(crate) tables: Arc<table::Budget>,
    pub(crate) awake: Arc<Pool>,
    /// These two count in `awake` too.
    pub(crate) small_keys: Arc<Pool>,
    pub(crate) replies: Arc<Pool>,
    /// The number of partitions that this node owns.
    pub(crate) owners: Arc<Pool>,
    /// The number of actors that wait for their events.
    pub(crate) waking: Arc<Pool>,
    pub(crate) requests: Arc<Pool>,
    pub(crate) queued: Arc<Pool>,
    pub(crate) reads: Semaphore,
    /// The number of followers that this node serves over HTTP.
    pub(crate) followers: Arc<Pool>,
    /// The number of reads of streams at this node's owners, and those of them that use the disk.
    pub(crate) open_stream_reads: Arc<Pool>,
    pub(crate) stream_reads: Semaphore,
    writes: Semaphore,
    max_write_bytes: usize,
    /// Of the counted sizes.
    capacity: u64,
    by_type: Mutex<BTreeMap<Arc<str>, Stored>>,
    /// The last actor that has waited long for memory, and when.
    shortage: Mutex<Option<(String, Duration)>>,
    pub(crate) refused_writes: Counter,
}

/// The counted size of one type's replicas.
#[derive(Clone, Copy, Default)]
pub(crate) struct Stored {
    pub(crate) total: u64,
    pub(crate) largest: u64,
    /// The part of `total` that idempotency keys take.
    pub(crate) receipts: u64,
}

impl Budget {
    pub(crate) fn new(node: &Node, config: &SiteConfig) -> Budget {
        let memory = config.memory_bytes.unwrap_or(DEFAULT_MEMORY_BYTES);
        let for_logs = config.disk_bytes.map_or(memory, |disk| memory.min(VOLUME_FOR_LOGS.of(disk)));
        let unsaved = UNSAVED_LOG.of(for_logs);
        let retained = RETAINED_LOG.of(for_logs);
        let logs_on_disk = LOG_PAGES_FACTOR * (unsaved + retained);
        let capacity = config.disk_bytes.map_or(u64::MAX, |disk| VOLUME_FOR_ROWS.of(disk - logs_on_disk));
        let max_write_bytes = WRITES.of(memory).min(MAX_WRITE_BYTES) as usize;
        Budget {
            tables: table::Budget::new(unsaved, retained, EXPORTS.of(memory)),
            awake: Pool::new(AWAKE.of(memory)),
            small_keys: Pool::new(SMALL_KEYS.of(memory)),
            replies: Pool::new(REPLIES.of(memory)),
            owners: Pool::new(u64::MAX),
            waking: Pool::new(MAX_WAKING),
            requests: Pool::new(REQUESTS.of(memory)),
            queued: Pool::new(QUEUED.of(memory)),
            reads: Semaphore::new((memory / MEMORY_BYTES_PER_READ).clamp(1, MAX_READS) as usize),
            followers: Pool::new((memory / MEMORY_BYTES_PER_FOLLOWER).min(MAX_FOLLOWERS)),
            open_stream_reads: Pool::new((memory / MEMORY_BYTES_PER_OPEN_READ).min(MAX_FOLLOWERS)),
            stream_reads: Semaphore::new(MAX_READS as usize),
            writes: Semaphore::new(max_write_bytes),
            max_write_bytes,
            capacity,
            by_type: Mutex::default(),
            shortage: Mutex::default(),
            refused_writes: node.metrics().counter("keyed/refused_writes"),
        }
    }

    /// Whether a key with so many bytes of events may wake now.
    pub(crate) fn may_wake(&self, bytes: usize) -> bool {
        !self.awake.is_exceeded() || (bytes <= SMALL_KEY_BYTES && !self.small_keys.is_exceeded())
    }

    pub(crate) fn note_shortage(&self, actor: String, now: Duration) {
        *self.shortage.lock() = Some((actor, now));
    }

    pub(crate) fn explain_shortage(&self, now: Duration) -> Option<String> {
        let shortage = self.shortage.lock();
        let (actor, _) = shortage.as_ref().filter(|(_, at)| now < *at + SHORTAGE_LIFETIME)?;
        Some(format!(
            "keys such as {actor:?} wait to wake, because busy keys use all {} MiB for awake keys; raise the service's mem \
             (without Mesos, memory_bytes), or split the large keys",
            self.awake.limit >> 20
        ))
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
        let target = EVICTION_THRESHOLD.of(self.awake.limit);
        // Waiting writes can fill the pool while every owner is within its share.
        self.awake.is_exceeded() || (self.awake.used() > target && own > target / self.owners.used().max(1))
    }

    /// The memory that the runtime accounts for now, without that of the replicas themselves.
    pub(crate) fn memory_used(&self) -> u64 {
        let tables = &self.tables;
        self.awake.used()
            + self.requests.used()
            + self.queued.used()
            + UNSAVED_COPIES * tables.unsaved.used()
            + tables.retained.used()
            + tables.exports.used()
    }

    pub(crate) fn set_stored(&self, name: &Arc<str>, stored: Stored) {
        self.by_type.lock().insert(name.clone(), stored);
    }

    fn stored(&self) -> Stored {
        let by_type = self.by_type.lock();
        Stored {
            total: by_type.values().map(|stored| stored.total).sum(),
            largest: by_type.values().map(|stored| stored.largest).max().unwrap_or(0),
            receipts: by_type.values().map(|stored| stored.receipts).sum(),
        }
    }

    /// The largest partition counts twice, because a replica that falls behind keeps its state until it has a new copy.
    pub(crate) fn usage(&self) -> Usage {
        let Stored { total, largest, .. } = self.stored();
        Usage { used: total + largest, capacity: self.capacity }
    }

    /// The size of the idempotency keys, if they are a large part of all.
    pub(crate) fn large_receipts(&self) -> Option<u64> {
        let Stored { total, receipts, .. } = self.stored();
        large_part(receipts, total)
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

/// `part`, if deleting it would make a difference to `total`.
pub(crate) fn large_part(part: u64, total: u64) -> Option<u64> {
    (part > Share::one_in(4).of(total)).then_some(part)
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
