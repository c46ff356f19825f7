//! `posix/cpu` and `posix/mem`: measure the process tree, and enforce nothing.

use std::fs;

use mesos_protocol::resources::Name;
use nix::unistd::{SysconfVar, sysconf};

use super::{Container, Isolator};
use crate::{control::Usage, plan::bytes};

pub(super) struct Posix;

impl Isolator for Posix {
    fn usage(&self, container: &Container, usage: &mut Usage) {
        let allocation = container.allocation;
        if let Some(cpus) = allocation.request(&Name::CPUS) {
            let host = || system(SysconfVar::_NPROCESSORS_ONLN) as f64;
            usage.cpus_soft_limit = Some(cpus.as_f64());
            usage.cpus_limit = Some(allocation.limit(&Name::CPUS).map_or_else(host, |limit| limit.as_f64()));
        }
        if let Some(mem) = allocation.request(&Name::MEM) {
            usage.mem_soft_limit_bytes = Some(bytes(mem));
            usage.mem_limit_bytes = Some(allocation.limit(&Name::MEM).map_or_else(host_memory, bytes));
        }
        let mut pending: Vec<_> = container.processes.iter().map(|process| process.pid.to_string()).collect();
        while let Some(pid) = pending.pop() {
            let Ok(stat) = fs::read(format!("/proc/{pid}/stat")) else { continue };
            add_process(&String::from_utf8_lossy(&stat), usage);
            for thread in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
                let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
                pending.extend(children.split_whitespace().map(str::to_owned));
            }
        }
    }
}

/// The times include those of reaped children.
fn add_process(stat: &str, usage: &mut Usage) {
    let fields: Vec<_> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    // Numbered as in proc_pid_stat(5).
    let field = |number: usize| fields.get(number - 3).and_then(|field| field.parse::<u64>().ok()).unwrap_or(0);
    usage.processes += 1;
    usage.threads += field(20) as u32;
    usage.cpus_user_time_secs += (field(14) + field(16)) as f64 / ticks_per_second();
    usage.cpus_system_time_secs += (field(15) + field(17)) as f64 / ticks_per_second();
    usage.mem_rss_bytes += field(24) * system(SysconfVar::PAGE_SIZE);
}

fn system(variable: SysconfVar) -> u64 {
    sysconf(variable).ok().flatten().map_or(1, |value| value as u64)
}

pub(super) fn ticks_per_second() -> f64 {
    system(SysconfVar::CLK_TCK) as f64
}

pub(crate) fn host_memory() -> u64 {
    system(SysconfVar::_PHYS_PAGES) * system(SysconfVar::PAGE_SIZE)
}
