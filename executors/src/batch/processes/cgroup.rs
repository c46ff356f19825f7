//! The cgroup of a runner's current item. The container's supervisor creates it, and passes its control files.
//!
//! Items that use little memory pass a cgroup on, because a new one costs about as much as a short item.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::{
        fd::{AsFd, AsRawFd, BorrowedFd},
        unix::fs::FileExt,
    },
    time::Duration,
};

use mesos_os::context;
use mesos_protocol::units::display_bytes;

use super::{Failure, Request};
use crate::{
    batch::protocol::{Cause, Usage},
    supervisor,
};

/// A cgroup that has ever used more is replaced. This bounds the error of the next item's peak, and the memory that it inherits.
const REUSE_BYTES: u64 = 4 << 20;
/// An allocation can fail this far below the limit.
const LIMIT_TOLERANCE: u64 = 2 << 20;

pub(super) struct Cgroup {
    files: BTreeMap<String, File>,
    memory_limit: Option<u64>,
    /// What earlier items have used.
    earlier_cpu: Duration,
}

impl Cgroup {
    /// Replaces the runner's cgroup, and kills the processes of the old one. `None` means that the agent has no such isolator.
    pub(super) fn renew(runner: u16, request: &Request) -> io::Result<Option<Cgroup>> {
        let Some(cpus) = request.cpus else { return Ok(None) };
        let memory = request.memory;
        let files = supervisor::renew_cgroup(runner, cpus, memory).map_err(context("cannot create the task's cgroup"))?;
        Ok((!files.is_empty()).then_some(Cgroup { files, memory_limit: memory, earlier_cpu: Duration::ZERO }))
    }

    /// For `CLONE_INTO_CGROUP`, in v2.
    pub(super) fn directory(&self) -> Option<BorrowedFd<'_>> {
        self.files.get("directory").map(File::as_fd)
    }

    /// A process joins by writing 0 to each.
    pub(super) fn join_files(&self) -> Vec<BorrowedFd<'_>> {
        self.files.iter().filter(|(name, _)| name.starts_with("join ")).map(|(_, file)| file.as_fd()).collect()
    }

    /// Also true if that is unknown.
    pub(super) fn has_processes(&self) -> bool {
        let Some(file) = self.files.get("cgroup.procs") else { return true };
        // It is opened again, because v1 caches the list for an open file.
        !fs::read(format!("/proc/self/fd/{}", file.as_raw_fd())).is_ok_and(|list| list.is_empty())
    }

    /// Overwrites what this cgroup measures. To be called once after each item.
    pub(super) fn take_usage(&mut self, usage: &mut Usage) {
        let v1 = self.number("cpuacct.usage", "").map(Duration::from_nanos);
        let v2 = self.number("cpu.stat", "usage_usec ").map(Duration::from_micros);
        if let Some(total) = v1.or(v2) {
            usage.cpu = total.saturating_sub(self.earlier_cpu);
            self.earlier_cpu = total;
        }
        if let Some(peak) = self.peak() {
            usage.peak_memory = peak;
        }
    }

    /// Fails if the kernel has killed any of the item's processes for lack of memory.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let kills = self.number("memory.oom_control", "oom_kill ").or(self.number("memory.events", "oom_kill "));
        if kills.unwrap_or(0) == 0 {
            return Ok(());
        }
        let Some(memory_limit) = self.memory_limit else {
            let message = "the agent ran out of memory, and the task had no limit; raise --mem".to_owned();
            return Err(Failure { cause: Some(Cause::Memory), message });
        };
        let is_own_limit = match self.number("memory.events", "oom ") {
            Some(events) => events > 0,
            None => self.peak().is_some_and(|peak| peak + LIMIT_TOLERANCE >= memory_limit),
        };
        let limit = display_bytes(memory_limit);
        if is_own_limit {
            let message = format!("the task exceeded its memory limit of {limit}; raise --mem");
            return Err(Failure { cause: Some(Cause::Memory), message });
        }
        let message = format!(
            "the task was killed below its memory limit of {limit}: the agent is out of memory, or earlier tasks have \
             left files in a tmpfs such as /dev/shm; let each task remove its files there"
        );
        Err(Failure { cause: Some(Cause::Executor), message })
    }

    pub(super) fn is_reusable(&self) -> bool {
        let used = self.peak().or_else(|| self.number("memory.current", ""));
        used.unwrap_or(0) <= REUSE_BYTES && !self.has_processes()
    }

    /// v2 has it from Linux 5.19 on.
    fn peak(&self) -> Option<u64> {
        self.number("memory.max_usage_in_bytes", "").or(self.number("memory.peak", ""))
    }

    fn number(&self, file: &str, prefix: &str) -> Option<u64> {
        number_after(self.files.get(file)?, prefix)
    }
}

/// The number that follows `prefix` on one of the first lines of a kernel's file.
pub(super) fn number_after(file: &File, prefix: &str) -> Option<u64> {
    let mut text = [0; 512];
    let length = file.read_at(&mut text, 0).ok()?;
    str::from_utf8(&text[..length]).ok()?.lines().find_map(|line| line.strip_prefix(prefix)?.parse().ok())
}
