//! A replica's files keep deleted data until they are rewritten. The application asks for that, to free space or to erase it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The application knows how much data its rows have, so it decides when a rewrite is worth its cost.
#[derive(Default)]
pub struct Space {
    file_bytes: AtomicU64,
    rewrite: Notify,
    erasure: Mutex<Erasure>,
}

/// The erasure of what the commands up to a log index have deleted. It is not stored, so a restarted replica repeats it.
#[derive(Clone, Copy, Default)]
pub struct Erasure {
    /// The index of the one in progress.
    pub running: Option<u64>,
    /// The highest index for which one has succeeded.
    pub done: u64,
}

impl Space {
    /// What the file takes on the disk. 0 while the table is in memory.
    pub fn file_bytes(&self) -> u64 {
        self.file_bytes.load(Relaxed)
    }

    /// Makes the replica copy its rows into a new file, unless it is doing so already. Commands go on meanwhile.
    pub fn request_rewrite(&self) {
        self.rewrite.notify_waiters();
    }

    /// Makes the replica rewrite its table and its log, unless an erasure is in progress. It must have applied `index`.
    pub fn request_erasure(&self, index: u64) {
        self.erasure.lock().running.get_or_insert(index);
        self.rewrite.notify_waiters();
    }

    pub fn erasure(&self) -> Erasure {
        *self.erasure.lock()
    }

    pub(crate) fn end_erasure(&self, has_succeeded: bool) {
        let mut erasure = self.erasure.lock();
        if let Some(index) = erasure.running.take()
            && has_succeeded
        {
            erasure.done = erasure.done.max(index);
        }
    }

    pub(crate) fn set_file_bytes(&self, bytes: u64) {
        self.file_bytes.store(bytes, Relaxed);
    }

    pub(crate) async fn rewrite_requested(&self) {
        let requested = self.rewrite.notified();
        if self.erasure().running.is_none() {
            requested.await;
        }
    }
}
