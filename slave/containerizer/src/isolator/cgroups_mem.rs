//! `cgroups/mem`: a soft limit at the request and a hard one at the limit. `oom.rs` detects the excess.

use std::io;

use mesos_protocol::{resources::Name, values::Scalar};

use super::{Container, Isolator, NewContainer, posix::host_memory};
use crate::{
    cgroup::Cgroup,
    control::Usage,
    item_cgroups,
    plan::{Allocation, Plan, bytes},
};

const MINIMUM: u64 = 32 << 20;

pub(super) struct Memory;

impl Isolator for Memory {
    fn controllers(&self) -> &'static [&'static str] {
        &["memory"]
    }

    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        let borrowing_parent = new.parent.filter(|parent| is_borrower(&parent.allocation));
        plan.oom_score_adj = oom_score_adj(&borrowing_parent.unwrap_or(&plan.layout).allocation);
        Ok(())
    }

    fn update(&self, container: &Container, previous: Option<&Allocation>) -> io::Result<()> {
        let Some(cgroup) = container.cgroup("memory") else { return Ok(()) };
        let allocation = container.allocation;
        let request = allocation.request(&Name::MEM).map_or(0, bytes).max(MINIMUM);
        // Linux is removing the soft limit of v1.
        let soft = cgroup.by_version("memory.soft_limit_in_bytes", "memory.low");
        if cgroup.file(soft).exists() {
            // Borrowed memory is reclaimed first.
            cgroup.set_limit(soft, Some(if allocation.is_revocable(&Name::MEM) { 0 } else { request }))?;
            update_parent_protection(cgroup);
        }
        let extra = if container.layout.item_limits.is_some() { item_cgroups::EXTRA_BYTES } else { 0 };
        let limit = match allocation.limits.get(&Name::MEM) {
            Some(limit) if limit == Scalar::MAX => None,
            limit => Some(limit.map_or(0, bytes).max(request).saturating_add(extra)),
        };
        // Lowering the hard limit could kill the remaining tasks.
        if previous.is_some() && limit.unwrap_or(u64::MAX) <= hard_limit(cgroup).unwrap_or(u64::MAX) {
            return Ok(());
        }
        set_hard_limit(cgroup, limit, container.flags.cgroups_limit_swap)
    }

    fn usage(&self, container: &Container, usage: &mut Usage) {
        let Some(cgroup) = container.cgroup("memory") else { return };
        let stat = cgroup.table("memory.stat");
        usage.mem_total_bytes = cgroup.number(cgroup.by_version("memory.usage_in_bytes", "memory.current"));
        usage.mem_anon_bytes = stat.get(cgroup.by_version("total_rss", "anon"));
        usage.mem_file_bytes = stat.get(cgroup.by_version("total_cache", "file"));
        usage.mem_mapped_file_bytes = stat.get(cgroup.by_version("total_mapped_file", "file_mapped"));
        usage.mem_cache_bytes = usage.mem_file_bytes;
        usage.mem_rss_bytes = usage.mem_anon_bytes.unwrap_or(0);
        usage.mem_shared_bytes = stat.get(cgroup.by_version("total_shmem", "shmem")).unwrap_or(0);
        usage.mem_peak_bytes = peak_bytes(cgroup).unwrap_or(0);
    }
}

/// The most memory that a cgroup can have needed. Cached files are not subtracted: a spike may have come before them, or
/// have displaced them.
pub(crate) fn peak_bytes(cgroup: &Cgroup) -> Option<u64> {
    cgroup.number(cgroup.by_version("memory.max_usage_in_bytes", "memory.peak"))
}

/// A failure does not fail the container, because the files of a delegated `--cgroups_root` may be read-only.
pub(crate) fn update_parent_protection(cgroup: &Cgroup) {
    if let Err(error) = cgroup.update_parent_protection() {
        tracing::warn!(%error, "cannot update the containers' protection from memory reclaim");
    }
}

fn is_borrower(allocation: &Allocation) -> bool {
    allocation.is_revocable(&Name::CPUS) || allocation.is_revocable(&Name::MEM)
}

/// When the host runs out of memory, borrowers are killed first, and then containers that may exceed their request.
pub(crate) fn oom_score_adj(allocation: &Allocation) -> Option<u64> {
    if is_borrower(allocation) {
        return Some(1000);
    }
    let request = allocation.request(&Name::MEM).filter(|request| allocation.limits.get(&Name::MEM) > Some(*request))?;
    // The kernel adds the thousandths of memory in use. Rounding up keeps a container within its request below any borrower.
    Some(1000 - (bytes(request).min(host_memory()) * 1000).div_ceil(host_memory()))
}

fn hard_limit_file(cgroup: &Cgroup) -> &'static str {
    cgroup.by_version("memory.limit_in_bytes", "memory.max")
}

pub(crate) fn hard_limit(cgroup: &Cgroup) -> Option<u64> {
    cgroup.number(hard_limit_file(cgroup))
}

pub(crate) fn set_hard_limit(cgroup: &Cgroup, limit: Option<u64>, includes_swap: bool) -> io::Result<()> {
    let mut limits = vec![(hard_limit_file(cgroup), limit)];
    if includes_swap {
        // In v1, the limit with swap may never be below the one without.
        let swap = cgroup.by_version(("memory.memsw.limit_in_bytes", limit), ("memory.swap.max", Some(0)));
        let is_lowered = limit.unwrap_or(u64::MAX) < hard_limit(cgroup).unwrap_or(u64::MAX);
        limits.insert(usize::from(is_lowered), swap);
    }
    limits.into_iter().try_for_each(|(file, limit)| cgroup.set_limit(file, limit))
}
