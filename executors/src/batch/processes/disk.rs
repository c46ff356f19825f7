//! Enforces the disk limit of each item. docs/batch-limits.md says what counts.

#![allow(clippy::disallowed_methods, reason = "measures real files at real intervals")]

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    fs::File,
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use libprocess::os::process::{descendants, look_up};
use mesos_protocol::units::display_bytes;
use nix::{sys::time::TimeSpec, time::ClockId, unistd::Pid};
use parking_lot::Mutex;

use super::{Failure, cgroup::number_after, directories::files_below};
use crate::batch::{collected::is_executors_own, protocol::Cause};

/// The unit of `st_blocks` and `ru_oublock`.
pub(super) const BLOCK_BYTES: u64 = 512;
/// An excess of the shared files must last for this many measurements, so that the item that has caused it is found first.
const EXCESSES_MAX: u32 = 3;
const TOTAL_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// What all items of the executor share.
pub(super) struct Quota {
    sandbox: PathBuf,
    /// For each item, in bytes.
    limit: u64,
    interval: Duration,
    /// By how much the shared files may have grown. This bounds what cannot be attributed to an item.
    allowance: AtomicU64,
    total: Mutex<Option<Total>>,
}

/// The measurements of all shared files.
struct Total {
    /// Uploaded and fetched files.
    initial: u64,
    measured: Instant,
    excesses: u32,
}

impl Quota {
    pub(super) fn new(sandbox: PathBuf, limit: u64, interval: Duration) -> Quota {
        Quota { sandbox, limit, interval, allowance: AtomicU64::new(0), total: Mutex::new(None) }
    }

    /// To be called just before an item starts.
    pub(super) fn meter<'a>(&'a self, own_directory: Option<&'a Path>) -> io::Result<Meter<'a>> {
        let measured = Instant::now();
        self.total.lock().get_or_insert_with(|| Total { initial: self.shared_size(None), measured, excesses: 0 });
        self.allowance.fetch_add(self.limit, Ordering::Relaxed);
        // File times come from this clock.
        let started = ClockId::CLOCK_REALTIME_COARSE.now()?;
        Ok(Meter { quota: self, own_directory, inputs: own_size(own_directory), started, measured, excused: 0 })
    }

    fn shared_size(&self, changed_since: Option<TimeSpec>) -> u64 {
        size(&self.sandbox, |name| !is_executors_own(name), changed_since)
    }

    fn check_total(&self) -> Result<(), Failure> {
        let Some(total) = &mut *self.total.lock() else { return Ok(()) };
        if total.measured.elapsed() >= self.interval.max(TOTAL_INTERVAL_MIN) {
            let growth = self.shared_size(None).saturating_sub(total.initial);
            total.excesses = if growth > self.allowance.load(Ordering::Relaxed) { total.excesses + 1 } else { 0 };
            total.measured = Instant::now();
        }
        if total.excesses < EXCESSES_MAX {
            return Ok(());
        }
        let limit = display_bytes(self.limit);
        let message =
            format!("the files in the shared sandbox exceed the disk limit of {limit} for each task; raise --disk");
        Err(Failure { cause: Some(Cause::Disk), message })
    }
}

/// Measures one item.
pub(super) struct Meter<'a> {
    quota: &'a Quota,
    own_directory: Option<&'a Path>,
    /// The size of that directory at the start.
    inputs: u64,
    started: TimeSpec,
    measured: Instant,
    /// What it has added to [`Quota::allowance`] by failing.
    excused: u64,
}

impl Meter<'_> {
    pub(super) fn is_due(&self) -> bool {
        self.measured.elapsed() >= self.quota.interval
    }

    /// `output` is the size of the item's stdout and stderr, and `written` what its processes have written to any file.
    pub(super) fn check(&mut self, output: u64, written: u64) -> Result<(), Failure> {
        let limit = self.quota.limit;
        let own = own_size(self.own_directory).saturating_sub(self.inputs);
        // Both what it has written elsewhere and what has changed are upper bounds of its part of the shared files.
        let mut shared = written.saturating_sub(own);
        if output + own + shared > limit {
            shared = shared.min(self.quota.shared_size(Some(self.started)));
        }
        self.measured = Instant::now();
        let used = output + own + shared;
        if used <= limit {
            return self.quota.check_total();
        }
        // Its shared files stay, and must not count against the other items.
        self.quota.allowance.fetch_add(shared.saturating_sub(self.excused), Ordering::Relaxed);
        self.excused = self.excused.max(shared);
        let message = format!(
            "the task exceeded its disk limit of {} with {}; raise --disk",
            display_bytes(limit),
            display_bytes(used.next_multiple_of(1 << 20))
        );
        Err(Failure { cause: Some(Cause::Disk), message })
    }
}

/// The bytes that a running process and its descendants have written to files.
pub(super) fn written_by(leader: Pid) -> u64 {
    let Ok(Some(leader)) = look_up(leader.as_raw()) else { return 0 };
    let below = descendants(leader.id).unwrap_or_default();
    let written = |pid: i32| number_after(&File::open(format!("/proc/{pid}/io")).ok()?, "write_bytes: ");
    // Parents come first, because reaping a child adds its count to theirs.
    std::iter::once(&leader).chain(&below).filter_map(|process| written(process.id.pid)).sum()
}

/// How much may go to files that the job can do without: a quarter of the free space.
pub(super) fn spare_bytes(sandbox: &Path) -> io::Result<u64> {
    let disk = nix::sys::statvfs::statvfs(sandbox)?;
    Ok(disk.blocks_available() * disk.fragment_size() / 4)
}

/// Whether less than a fifth is free. By default, the agent deletes all ended sandboxes at a tenth.
pub(super) fn is_nearly_full(sandbox: &Path) -> io::Result<bool> {
    let disk = nix::sys::statvfs::statvfs(sandbox)?;
    Ok(disk.blocks_available() < (disk.blocks() - disk.blocks_free() + disk.blocks_available()) / 5)
}

fn own_size(directory: Option<&Path>) -> u64 {
    directory.map_or(0, |directory| size(directory, |_| true, None))
}

/// The allocated bytes of files. Hard links count once, and other file systems not at all.
fn size(root: &Path, includes: fn(&OsStr) -> bool, changed_since: Option<TimeSpec>) -> u64 {
    let Ok(device) = root.metadata().map(|root| root.dev()) else { return 0 };
    let mut linked = BTreeSet::new();
    let mut blocks = 0;
    for file in files_below(root, includes).filter_map(|entry| entry.metadata().ok()) {
        let has_changed = changed_since.is_none_or(|since| TimeSpec::new(file.ctime(), file.ctime_nsec()) >= since);
        if has_changed && file.dev() == device && (file.nlink() == 1 || linked.insert(file.ino())) {
            blocks += file.blocks();
        }
    }
    blocks * BLOCK_BYTES
}
