//! The size of a table's file, which keeps the pages of deleted rows until it is rewritten.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::Notify;

/// The application knows how much data its rows have, so it decides when a rewrite is worth its cost.
#[derive(Default)]
pub struct Space {
    file_bytes: AtomicU64,
    rewrite: Notify,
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

    pub(crate) fn set_file_bytes(&self, bytes: u64) {
        self.file_bytes.store(bytes, Relaxed);
    }

    pub(crate) async fn rewrite_requested(&self) {
        self.rewrite.notified().await;
    }
}
