//! Fault injection and counters for a simulated disk.

use std::path::Path;

use super::Faults;
use crate::runtime::os::files::simulated::SimDisk;

/// Fault injection and counters for a simulated disk.
pub struct DiskFaults {
    pub(super) disk: SimDisk,
    pub(super) faults: Faults,
}

impl DiskFaults {
    /// Makes syncs fail with this probability, from 0 to 1.
    pub fn fail_syncs(&self, share: f64) {
        self.faults.ask("failed syncs", share > 0.0);
        self.disk.fail_syncs(share);
    }

    /// The next sync fails.
    pub fn fail_next_sync(&self) {
        self.faults.ask("failed syncs", true);
        self.disk.fail_next_sync();
    }

    /// The next reading of a file fails.
    pub fn fail_next_read(&self) {
        self.fail_next("read", "failed reads");
    }

    /// Number of whole-file reads so far.
    pub fn reads(&self) -> u64 {
        self.disk.reads()
    }

    /// Number of file syncs so far.
    pub fn syncs(&self) -> u64 {
        self.disk.syncs()
    }

    /// The next removal of a file or folder fails.
    pub fn fail_next_removal(&self) {
        self.fail_next("removed", "failed removals");
    }

    fn fail_next(&self, verb: &'static str, kind: &'static str) {
        self.faults.ask(kind, true);
        self.disk.fail_next(verb, kind);
    }

    /// Makes every operation hang, until it is called with `false`.
    pub fn stall(&self, is_stalled: bool) {
        self.faults.ask("calls to a stalled disk", is_stalled);
        self.disk.stall(is_stalled);
    }

    /// Flips a bit, zeroes a block or the end, or truncates the file, at a random place that holds data. Returns what it did.
    ///
    /// # Panics
    /// If the file does not exist.
    #[doc(hidden)]
    pub fn damage(&self, path: &Path) -> String {
        self.faults.note("damaged files");
        self.disk.damage(path)
    }

    /// Limits the disk's size in bytes. `None` removes the limit.
    pub fn limit(&self, bytes: Option<u64>) {
        self.faults.ask("writes to a full disk", bytes.is_some());
        self.disk.limit(bytes);
    }
}
