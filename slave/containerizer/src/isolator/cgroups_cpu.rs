//! `cgroups/cpu`: a CPU weight in proportion to the request, and a quota at the limit.

use std::io;

use mesos_protocol::{resources::Name, values::Scalar};

use super::{Container, Isolator, posix::ticks_per_second};
use crate::{
    cgroup::Cgroup,
    control::Usage,
    flags::ContainerFlags,
    plan::{Allocation, Layout},
};

/// The kernel's default period.
const PERIOD_MICROS: f64 = 100_000.0;

pub(super) struct Cpu;

impl Isolator for Cpu {
    fn controllers(&self) -> &'static [&'static str] {
        &["cpu", "cpuacct"]
    }

    fn update(&self, container: &Container, previous: Option<&Allocation>) -> io::Result<()> {
        let Some(cgroup) = container.cgroup("cpu") else { return Ok(()) };
        let Container { allocation, flags, .. } = container;
        // The kernel refuses to set the weight of an idle cgroup.
        if previous.is_some() {
            set_idle(cgroup, false)?;
        }
        set_weight(cgroup, weight(flags, allocation))?;
        if has_low_priority(flags, allocation) {
            set_idle(cgroup, true)?;
        }
        let capped = flags.cgroups_enable_cfs || allocation.limits.get(&Name::CPUS).is_some();
        let limit = allocation.limit(&Name::CPUS).filter(|_| capped);
        if limit.is_none() && previous.is_none() {
            return Ok(());
        }
        match set_quota(cgroup, limit) {
            // v1 refuses a quota below that of a child, even for a moment after the child is removed.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput && previous.is_some() => {
                tracing::warn!(%error, "keeping a container's previous CPU quota");
                Ok(())
            }
            set => set,
        }
    }

    fn usage(&self, container: &Container, usage: &mut Usage) {
        let Some(cgroup) = container.cgroup("cpu") else { return };
        let stat = cgroup.table("cpu.stat");
        let (user, system, unit) = if cgroup.unified {
            (stat.get("user_usec"), stat.get("system_usec"), 1e6)
        } else {
            let ticks = cgroup.table("cpuacct.stat");
            (ticks.get("user"), ticks.get("system"), ticks_per_second())
        };
        usage.cpus_user_time_secs = user.unwrap_or(0) as f64 / unit;
        usage.cpus_system_time_secs = system.unwrap_or(0) as f64 / unit;
        usage.cpus_nr_periods = stat.get("nr_periods").map(|count| count as u32);
        usage.cpus_nr_throttled = stat.get("nr_throttled").map(|count| count as u32);
        let (key, unit) = cgroup.by_version(("throttled_time", 1e9), ("throttled_usec", 1e6));
        usage.cpus_throttled_time_secs = stat.get(key).map(|time| time as f64 / unit);
    }
}

fn has_low_priority(flags: &ContainerFlags, allocation: &Allocation) -> bool {
    flags.revocable_cpu_low_priority && allocation.is_revocable(&Name::CPUS)
}

/// A container's weight in CPUs. Zero stands for the lowest weight.
pub(crate) fn weight(flags: &ContainerFlags, allocation: &Allocation) -> f64 {
    match allocation.request(&Name::CPUS) {
        Some(cpus) if !has_low_priority(flags, allocation) => cpus.as_f64(),
        _ => 0.0,
    }
}

pub(super) fn set_weight(cgroup: &Cgroup, cpus: f64) -> io::Result<()> {
    match cgroup.unified {
        true => cgroup.set("cpu.weight", ((cpus * 100.0).round() as u64).clamp(1, 10_000)),
        false => cgroup.set("cpu.shares", ((cpus * 1024.0) as u64).max(2)),
    }
}

/// An idle cgroup loses the CPU as soon as a sibling wakes up. Linux has this since 5.15.
fn set_idle(cgroup: &Cgroup, is_idle: bool) -> io::Result<()> {
    if cgroup.file("cpu.idle").exists() { cgroup.set("cpu.idle", u8::from(is_idle)) } else { Ok(()) }
}

/// A killed process needs CPU time to exit and free its memory. At the lowest weight, it gets almost none on a busy host.
pub(crate) fn raise_weight_for_exit(layout: &Layout) -> io::Result<()> {
    match layout.own_cgroup() {
        Some(cgroup) if cgroup.has("cpu") && layout.allocation.is_revocable(&Name::CPUS) => {
            set_idle(cgroup, false)?;
            set_weight(cgroup, 1.0)
        }
        _ => Ok(()),
    }
}

/// `limit` is in CPUs, and `None` is unlimited.
pub(crate) fn set_quota(cgroup: &Cgroup, limit: Option<Scalar>) -> io::Result<()> {
    let quota = limit.map(|cpus| ((cpus.as_f64() * PERIOD_MICROS).round() as u64).clamp(1000, 1 << 40));
    cgroup.set_limit(cgroup.by_version("cpu.cfs_quota_us", "cpu.max"), quota)
}
