//! Without `--isolation`, an agent uses `cgroups/cpu` and `cgroups/mem` if they work on its host.

use std::{fs, io};

use super::{Isolator, cgroups_cpu, cgroups_mem, refuse};
use crate::{
    cgroup::Cgroup,
    flags::{ContainerFlags, LauncherKind},
    oom::OomWatch,
};

pub(super) const NAMES: [&str; 2] = ["cgroups/cpu", "cgroups/mem"];

const PROBE_BYTES: u64 = 64 << 20;

pub(super) fn are_wanted(flags: &ContainerFlags) -> bool {
    flags.isolation.is_none() && flags.launcher != Some(LauncherKind::Posix) && flags.docker.containerizers.mesos
}

/// Does with a cgroup of its own what each launch does. A mount of cgroups proves nothing: in a container it may be read-only,
/// unable to pass controllers on, or an imitation. Returns whether `--cgroups_root` is yet to be created.
pub(super) fn probe(flags: &ContainerFlags) -> io::Result<bool> {
    if !nix::unistd::geteuid().is_root() {
        return refuse("it does not run as root");
    }
    let controllers = [cgroups_cpu::Cpu.controllers(), cgroups_mem::Memory.controllers()].concat();
    let root = Cgroup::root(&flags.cgroups_hierarchy, flags.cgroups_root.as_ref(), &controllers)?;
    let is_new = !root.exists();
    // Agents in different pid namespaces can share the root.
    let unique = fs::read_to_string("/proc/sys/kernel/random/uuid")?;
    let cgroup = root.child(&format!("probe-{}", unique.trim()));
    let tried = try_limits(&cgroup);
    let removed = cgroup.destroy();
    if is_new {
        root.remove_if_unused();
    }
    tried.and(removed).map(|()| is_new)
}

fn try_limits(cgroup: &Cgroup) -> io::Result<()> {
    cgroup.create()?;
    cgroups_cpu::set_weight(cgroup, 1.0)?;
    cgroups_mem::set_hard_limit(cgroup, Some(PROBE_BYTES), false)?;
    OomWatch::open(cgroup).map(drop)
}
