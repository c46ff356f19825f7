//! A cgroup for each running item of a batch executor. The supervisor creates them, so that this works while the agent is down,
//! and the job's user owns none of their limits.
//!
//! They are `items/<runner>`, below the cgroup in which the executor has started. `items` has a lower memory limit than the
//! container, so the kernel never kills the executor for what the items use.

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    os::unix::{fs::chown, net::UnixStream},
    path::Path,
};

use libprocess::os::descriptors;
use mesos_protocol::values::Scalar;
use serde::{Deserialize, Serialize};

use crate::{
    cgroup::Cgroup,
    flags::ContainerFlags,
    handover,
    isolator::{cgroups_cpu, cgroups_mem},
    plan::Layout,
    record::cannot,
    sys,
};

const EXECUTOR_BYTES: u64 = 48 << 20;
/// Lets an item reach its own limit before the items reach their common one.
const SLACK_BYTES: u64 = 16 << 20;
/// What the container may use besides the memory of its slots.
pub(crate) const EXTRA_BYTES: u64 = EXECUTOR_BYTES + SLACK_BYTES;

/// Which limits apply to each item. They are fixed when the container starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ItemLimits {
    cpu_quota: bool,
    swap: bool,
    pub(crate) disk: bool,
}

impl ItemLimits {
    pub(crate) fn new(flags: &ContainerFlags) -> ItemLimits {
        ItemLimits {
            cpu_quota: flags.cgroups_enable_cfs,
            swap: flags.cgroups_limit_swap,
            disk: flags.enforce_container_disk_quota,
        }
    }
}

#[derive(Deserialize)]
struct Request {
    runner: u16,
    cpus: Scalar,
    /// In bytes. Without it, the item may use free memory.
    memory: Option<u64>,
}

/// Open control files by their names.
type Files = BTreeMap<String, File>;

pub(crate) struct ItemCgroups {
    container: Cgroup,
    items: Cgroup,
    limits: ItemLimits,
    uid: Option<u32>,
}

impl ItemCgroups {
    /// To be called once the executor has created its cgroup namespace, which must include the items' cgroups.
    pub(crate) fn create(layout: &Layout, executor: i32) -> io::Result<Option<ItemCgroups>> {
        let container = layout.own_cgroup().filter(|cgroup| cgroup.has("cpu") || cgroup.has("memory"));
        let Some((container, limits)) = container.zip(layout.item_limits) else { return Ok(None) };
        let parent = container.subdivide(executor, &["cpu", "cpuacct", "memory"])?;
        let items = parent.child("items");
        items.create_directories()?;
        let uid = layout.user.as_ref().map(|user| user.uid);
        if parent.unified {
            // CLONE_INTO_CGROUP needs this of the common ancestor.
            chown(parent.file("cgroup.procs"), uid, None)?;
        }
        Ok(Some(ItemCgroups { container: container.clone(), items, limits, uid }))
    }

    /// Destroys the runner's cgroup with its processes, and creates a new one.
    fn renew(&self, request: &[u8]) -> io::Result<Files> {
        let request: Request = serde_json::from_slice(request)?;
        let cgroup = self.items.child(&request.runner.to_string());
        cgroup.destroy()?;
        cgroup.create_directories()?;
        if cgroup.has("memory") {
            // The container's limit grows with its slots.
            if let Some(total) = cgroups_mem::hard_limit(&self.container) {
                self.limit_memory(&self.items, total.saturating_sub(EXECUTOR_BYTES))?;
            }
            if let Some(bytes) = request.memory {
                self.limit_memory(&cgroup, bytes)?;
            }
            if cgroup.unified {
                cgroup.set("memory.oom.group", 1)?;
            }
        }
        // The items have equal requests, so the default weight is right.
        if cgroup.has("cpu") && self.limits.cpu_quota {
            cgroups_cpu::set_quota(&cgroup, Some(request.cpus))?;
        }
        self.open(&cgroup)
    }

    fn limit_memory(&self, cgroup: &Cgroup, bytes: u64) -> io::Result<()> {
        // The container's protection from reclaim reaches only the descendants that claim it.
        if cgroup.unified {
            cgroup.set("memory.low", bytes)?;
        }
        cgroups_mem::set_hard_limit(cgroup, Some(bytes), self.limits.swap)
    }

    fn open(&self, cgroup: &Cgroup) -> io::Result<Files> {
        let read = |path: &Path| File::open(path).map_err(cannot("open", path));
        let mut files = Files::new();
        for (controller, directory) in cgroup.directories() {
            // In v1, moving just the calling thread skips a lock that waits for an RCU grace period.
            let path = directory.join(cgroup.by_version("tasks", "cgroup.procs"));
            files.insert(
                format!("join {controller}"),
                File::options().write(true).open(&path).map_err(cannot("open", &path))?,
            );
            files.insert("cgroup.procs".into(), read(&directory.join("cgroup.procs"))?);
        }
        let counters: &[&str] = cgroup.by_version(
            &["cpuacct.usage", "memory.max_usage_in_bytes", "memory.oom_control"][..],
            &["cpu.stat", "memory.current", "memory.peak", "memory.events"],
        );
        for name in counters {
            // Which of them exist depends on the isolators and on the kernel.
            match read(&cgroup.file(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => files.insert((*name).to_owned(), file?),
            };
        }
        // A detached mount, so that `..` does not lead to the host's files. Without it, items join by writing.
        if cgroup.unified
            && let Ok(directory) = sys::clone_tree(&read(&cgroup.directory(""))?)
        {
            chown(cgroup.file("cgroup.procs"), self.uid, None)?;
            files.insert("directory".into(), directory);
        }
        Ok(files)
    }
}

/// Replies with a frame of JSON, which has an error or the names of the descriptors that follow it.
pub(crate) fn serve(cgroups: Option<&ItemCgroups>, request: &[u8], mut executor: &UnixStream) -> io::Result<()> {
    let files = cgroups.map_or(Ok(Files::new()), |cgroups| cgroups.renew(request));
    let names = files.as_ref().map(|files| Vec::from_iter(files.keys())).map_err(ToString::to_string);
    handover::write(&mut executor, &names)?;
    files?.values().try_for_each(|file| descriptors::send(executor, file))
}
