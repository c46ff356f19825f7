//! What the replicas with tables on one node share.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use libprocess::Node;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// For all copies and backups that a node receives.
const TRANSFER_BYTES_PER_SECOND: f64 = (64 << 20) as f64;
/// An incoming copy holds a running transaction, the next one, and a batch in transit.
const INCOMING_COPY_BYTES: u64 = 3 << 20;
const MAX_INCOMING_COPIES: u64 = 8;

/// A sum with a limit. Its users decide what to do at the limit.
#[derive(Debug)]
pub struct Pool {
    pub limit: u64,
    used: AtomicU64,
}

impl Pool {
    pub fn new(limit: u64) -> Arc<Pool> {
        Arc::new(Pool { limit, used: AtomicU64::new(0) })
    }

    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    pub fn is_exceeded(&self) -> bool {
        self.used() > self.limit
    }

    pub fn charge(self: &Arc<Self>, amount: u64) -> Charge {
        self.used.fetch_add(amount, Relaxed);
        Charge { pool: self.clone(), amount: amount.into() }
    }
}

/// One user's part of a pool, until it is dropped.
#[derive(Debug)]
pub struct Charge {
    pool: Arc<Pool>,
    amount: AtomicU64,
}

impl Charge {
    pub fn get(&self) -> u64 {
        self.amount.load(Relaxed)
    }

    pub fn set(&self, amount: u64) {
        let before = self.amount.swap(amount, Relaxed);
        self.pool.used.fetch_add(amount.wrapping_sub(before), Relaxed);
    }

    pub(crate) fn add(&self, amount: u64) {
        self.amount.fetch_add(amount, Relaxed);
        self.pool.used.fetch_add(amount, Relaxed);
    }

    pub(crate) fn is_pool_exceeded(&self) -> bool {
        self.pool.is_exceeded()
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

pub struct Budget {
    /// The bytes of log entries that no table's file has yet. Their buffered rows take about as much again.
    pub unsaved: Arc<Pool>,
    /// The bytes of older entries, which save a returning member from copying the whole table.
    pub retained: Arc<Pool>,
    /// The bytes of changes that copies have yet to fetch.
    pub exports: Arc<Pool>,
    pub(crate) replicas: Arc<Pool>,
    /// One copy mostly waits for the leader's scattered reads, so several run at once. They may use as much memory as `exports`.
    pub(crate) incoming_copies: Arc<Semaphore>,
    /// A replica holds it while it has a second copy of its state on the disk.
    pub(crate) second_copy: Arc<Semaphore>,
    /// A replica holds it while it verifies its file.
    pub(crate) scrubbing: Semaphore,
    next_transfer: Mutex<Duration>,
}

impl Budget {
    pub fn new(unsaved: u64, retained: u64, exports: u64) -> Arc<Budget> {
        Arc::new(Budget {
            unsaved: Pool::new(unsaved),
            retained: Pool::new(retained),
            exports: Pool::new(exports),
            replicas: Pool::new(u64::MAX),
            incoming_copies: Arc::new(
                Semaphore::new((exports / INCOMING_COPY_BYTES).clamp(1, MAX_INCOMING_COPIES) as usize),
            ),
            second_copy: Arc::new(Semaphore::new(1)),
            scrubbing: Semaphore::new(1),
            next_transfer: Mutex::default(),
        })
    }

    /// A replica writes its buffer at this size. Half of the pool is left for the entries that arrive meanwhile.
    pub(crate) fn flush_bytes(&self) -> u64 {
        self.unsaved.limit / self.replicas.used().max(4) / 2
    }

    /// A replica may retain more than this while the pool has capacity.
    pub(crate) fn retained_share(&self) -> u64 {
        self.retained.limit / self.replicas.used().max(4)
    }

    /// What each replica retains, even if no member needs it.
    pub(crate) fn always_retained_bytes(&self) -> u64 {
        self.retained_share() / 4
    }

    /// Waits until the rate limit allows for `bytes` that were just transferred.
    pub async fn pace_transfer(&self, node: &Node, bytes: usize) {
        let now = node.clock().now();
        let start = {
            let mut next = self.next_transfer.lock();
            let start = now.max(*next);
            *next = start + Duration::from_secs_f64(bytes as f64 / TRANSFER_BYTES_PER_SECOND);
            start
        };
        node.sleep(start - now).await;
    }
}
