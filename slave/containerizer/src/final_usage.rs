//! The last measurement of a container. Its supervisor takes it, because the agent may be down, or too late for the cgroup.

use std::time::{Duration, UNIX_EPOCH};

use nix::sys::{
    resource::{UsageWho, getrusage},
    time::TimeValLike,
};
use serde::{Deserialize, Serialize};

use crate::{cgroup::Cgroup, isolator::cgroups_mem::peak_bytes, plan::Layout};

/// What a container had used when its last process exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalUsage {
    /// Since the Unix epoch.
    pub time: Duration,
    /// User and system time.
    pub cpu: Duration,
    /// An estimate of its peak memory. In a cgroup, it includes cached files.
    pub peak_bytes: u64,
}

impl FinalUsage {
    /// Call it after reaping all processes, and before removing the cgroup.
    pub(crate) fn measure(layout: &Layout) -> Option<FinalUsage> {
        let time = UNIX_EPOCH.elapsed().ok()?;
        if layout.docker.is_some() {
            // The reaped processes were only the engine's clients.
            return Some(FinalUsage { time, cpu: Duration::ZERO, peak_bytes: 0 });
        }
        let reaped = getrusage(UsageWho::RUSAGE_CHILDREN).ok()?;
        let reaped_cpu = Duration::from_micros((reaped.user_time() + reaped.system_time()).num_microseconds() as u64);
        let cgroup = |controller| layout.own_cgroup().filter(|cgroup| cgroup.has(controller));
        let peak = cgroup("memory").and_then(peak_bytes);
        Some(FinalUsage {
            time,
            cpu: cgroup("cpu").and_then(cpu_time).unwrap_or(reaped_cpu),
            peak_bytes: peak.unwrap_or((reaped.max_rss() as u64) << 10),
        })
    }
}

/// Unlike the samples, it is not rounded to clock ticks, which are longer than many tasks.
fn cpu_time(cgroup: &Cgroup) -> Option<Duration> {
    match cgroup.unified {
        true => cgroup.table("cpu.stat").get("usage_usec").map(Duration::from_micros),
        false => cgroup.number("cpuacct.usage").map(Duration::from_nanos),
    }
}
