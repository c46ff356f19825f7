//! What an item has used according to `wait4`.

use std::time::Duration;

use nix::{
    libc::{rusage, timeval},
    sys::resource::{UsageWho, getrusage},
    unistd::{SysconfVar, sysconf},
};

use super::disk::BLOCK_BYTES;
use crate::batch::protocol::Usage;

/// The kernel's counts of resident memory are approximate.
const RESIDENT_TOLERANCE: u64 = 1 << 20;

/// The totals of an item's reaped processes, with the descendants that those have waited for.
#[derive(Default)]
pub(super) struct Reaped {
    cpu: Duration,
    /// Of the largest process, in bytes.
    resident: u64,
    page_faults: u64,
    /// To files, in bytes.
    pub(super) written: u64,
}

impl Reaped {
    pub(super) fn add(&mut self, process: &rusage) {
        let duration = |time: timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1000);
        self.cpu += duration(process.ru_utime) + duration(process.ru_stime);
        self.resident = self.resident.max((process.ru_maxrss as u64) << 10);
        self.page_faults += (process.ru_minflt + process.ru_majflt) as u64;
        self.written += process.ru_oublock as u64 * BLOCK_BYTES;
    }

    pub(super) fn usage(&self) -> Usage {
        // A child inherits the executor's peak. Below that size, the pages that it has touched are the better estimate.
        let inherited = getrusage(UsageWho::RUSAGE_THREAD).map_or(0, |own| (own.max_rss() as u64) << 10);
        let mut peak_memory = self.resident;
        if peak_memory <= inherited + RESIDENT_TOLERANCE
            && let Ok(Some(page_bytes)) = sysconf(SysconfVar::PAGE_SIZE)
        {
            peak_memory = peak_memory.min(self.page_faults * page_bytes as u64);
        }
        Usage { cpu: self.cpu, peak_memory }
    }
}
