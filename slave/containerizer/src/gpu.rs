//! Assigns GPUs exclusively. A top-level container takes them from the host, and a nested one from its parent.

mod cdi;
mod discovery;

use std::{collections::BTreeMap, io, path::PathBuf, pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use mesos_protocol::{container::ContainerInfo, ids::ContainerId, resources::Name};
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) use self::cdi::{Device, Edits};
use crate::{
    isolator::{cgroups_devices, refuse},
    monitor::Monitor,
    order::Order,
    plan::{Allocation, Kind, Layout},
    record::{self, Line},
    spec::ExecutorProgram,
};

const VISIBLE_DEVICES: &str = "CUDA_VISIBLE_DEVICES";

/// The master offers a task's GPUs again when the task ends, which is before its container is gone.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(45);

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct GpuFlags {
    /// The GPUs that gpu/nvidia assigns, as indexes or UUIDs separated by commas [default: all].
    #[arg(long = "nvidia_gpu_devices", env = "MESOS_NVIDIA_GPU_DEVICES", value_name = "LIST", value_delimiter = ',')]
    pub(crate) nvidia_gpu_devices: Vec<String>,

    /// Directories of Container Device Interface files, separated by colons. A later one takes precedence.
    #[arg(
        long = "cdi_spec_dirs",
        env = "MESOS_CDI_SPEC_DIRS",
        value_name = "DIRS",
        value_delimiter = ':',
        default_value = "/etc/cdi:/var/run/cdi"
    )]
    cdi_spec_dirs: Vec<PathBuf>,
}

#[derive(Clone, Debug)]
struct Gpu {
    uuid: String,
    /// Includes what all GPUs have in common, such as the control devices.
    edits: Edits,
    /// Otherwise the driver's libraries are unknown.
    has_cdi: bool,
}

/// The GPUs of the host.
pub(crate) struct Gpus {
    all: Vec<Gpu>,
    /// The UUIDs of each container that has any.
    held: Mutex<BTreeMap<ContainerId, Vec<String>>>,
    released: Notify,
}

fn requested(allocation: &Allocation) -> io::Result<usize> {
    match allocation.request(&Name::GPUS).map_or(0.0, |gpus| gpus.as_f64()) {
        count if count.fract() == 0.0 => Ok(count as usize),
        count => refuse(format!("cannot assign {count} GPUs; ask for a whole number")),
    }
}

impl Gpus {
    /// Blocks.
    pub(crate) fn discover(flags: &GpuFlags) -> io::Result<Gpus> {
        let driver = "/proc/driver/nvidia/gpus".as_ref();
        discovery::load_uvm("nvidia-modprobe".as_ref(), driver, "/dev".as_ref())?;
        let all = discovery::find(flags, driver, "/dev".as_ref())?;
        tracing::info!(gpus = ?Vec::from_iter(all.iter().map(|gpu| &gpu.uuid)), "found GPUs");
        Ok(Gpus { all, held: Mutex::default(), released: Notify::new() })
    }

    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    fn of(&self, id: &ContainerId) -> Vec<String> {
        self.held.lock().get(id).cloned().unwrap_or_default()
    }

    pub(crate) fn set(&self, id: &ContainerId, uuids: Vec<String>) {
        let mut held = self.held.lock();
        let previous = if uuids.is_empty() { held.remove(id) } else { held.insert(id.clone(), uuids) };
        if previous.is_some() {
            self.released.notify_waiters();
        }
    }

    fn named<'a>(&'a self, uuids: &'a [String]) -> impl Iterator<Item = &'a Gpu> {
        self.all.iter().filter(|gpu| uuids.contains(&gpu.uuid))
    }

    /// Gives a new container its GPUs, and returns what they need. Must run on the reactor.
    pub(crate) async fn assign(&self, order: &Order, info: &ContainerInfo, layout: &mut Layout) -> io::Result<Edits> {
        let count = requested(&layout.allocation)?;
        layout.gpus = match order.id.parent() {
            _ if order.kind == Kind::Session => return Ok(Edits::default()),
            // As in Mesos, for an executor that launches nested containers itself.
            Some(parent) if count == 0 && !order.graceful => self.of(&parent),
            _ => self.grow(&order.id, count, None).await?,
        };
        // The tasks of a group get their own variables.
        if order.spec.executor == ExecutorProgram::Default {
            return Ok(Edits::default());
        }
        let has_image = info.image.is_some() || info.docker.is_some();
        let mut edits = Edits::default();
        for gpu in self.named(&layout.gpus).filter(|_| has_image) {
            if !gpu.has_cdi {
                return refuse(format!(
                    "an image needs a CDI file for {}; run `nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml`, and \
                     restart the agent",
                    gpu.uuid
                ));
            }
            edits.add(&gpu.edits);
        }
        // A task of a group may share its cgroup with one that has GPUs.
        if !layout.gpus.is_empty() || order.graceful {
            edits.variables.insert(VISIBLE_DEVICES.into(), layout.gpus.join(","));
        }
        layout.has_fixed_gpus = has_image || !layout.gpus.is_empty();
        Ok(edits)
    }

    /// Waits until the container has `count` GPUs, all of them among `allowed`. Returns them.
    #[allow(clippy::disallowed_methods, reason = "real containers are never simulated")]
    async fn grow(&self, id: &ContainerId, count: usize, allowed: Option<&[String]>) -> io::Result<Vec<String>> {
        let wait = async {
            loop {
                let released = self.released.notified();
                if let Some(uuids) = self.try_grow(id, count, allowed)? {
                    return Ok(uuids);
                }
                released.await;
            }
        };
        let busy = |_| refuse(format!("cannot assign {count} GPUs: other containers still have them"));
        tokio::time::timeout(RELEASE_TIMEOUT, wait).await.unwrap_or_else(busy)
    }

    /// Returns `None` if too few are free now.
    fn try_grow(&self, id: &ContainerId, count: usize, allowed: Option<&[String]>) -> io::Result<Option<Vec<String>>> {
        if count == 0 {
            return Ok(Some(Vec::new()));
        }
        let (mut held, parent) = (self.held.lock(), id.parent());
        let mut candidates: Vec<_> = match &parent {
            Some(parent) => held.get(parent).cloned().unwrap_or_default(),
            None => self.all.iter().map(|gpu| gpu.uuid.clone()).collect(),
        };
        if candidates.len() < count {
            let owner = if parent.is_some() { "parent container" } else { "agent" };
            return refuse(format!("cannot assign {count} GPUs: the {owner} has {}", candidates.len()));
        }
        candidates.retain(|uuid| allowed.is_none_or(|allowed| allowed.contains(uuid)));
        if candidates.len() < count {
            return refuse("cannot add GPUs to this executor, which knows only those of its launch; start another executor");
        }
        let peers = held.iter().filter(|(other, _)| other.parent() == parent);
        let taken: Vec<_> = peers.flat_map(|(_, uuids)| uuids).collect();
        let free = candidates.iter().filter(|uuid| !taken.contains(uuid));
        let uuids: Vec<_> = held.get(id).into_iter().flatten().chain(free).take(count).cloned().collect();
        if uuids.len() < count {
            return Ok(None);
        }
        held.insert(id.clone(), uuids.clone());
        Ok(Some(uuids))
    }

    /// The `count` GPUs that a shrinking container keeps, and any others that its nested containers still have.
    fn kept(&self, id: &ContainerId, count: usize) -> Vec<String> {
        let held = self.held.lock();
        let is_used =
            |uuid: &String| held.iter().any(|(other, uuids)| other.parent().as_ref() == Some(id) && uuids.contains(uuid));
        let (mut kept, idle): (Vec<_>, Vec<_>) = held.get(id).into_iter().flatten().cloned().partition(is_used);
        kept.extend(idle.into_iter().take(count.saturating_sub(kept.len())));
        kept
    }
}

impl Monitor {
    /// Changes the GPUs of a running executor to the number in its resources. Must run on the reactor.
    pub(crate) async fn resize_gpus(self: &Arc<Self>, wanted: &Allocation) -> io::Result<()> {
        let (Some(gpus), Some(layout)) = (&self.work_dir.shared.gpus, self.layout.get()) else { return Ok(()) };
        let (count, current) = (requested(wanted)?, gpus.of(&self.id).len());
        let uuids = if count > current {
            let grown = gpus.grow(&self.id, count, layout.has_fixed_gpus.then_some(&layout.gpus));
            match select(pin!(grown), pin!(self.wait_for(|reports| reports.exited.as_ref().map(drop)))).await {
                Either::Left((grown, _)) => grown?,
                Either::Right(_) => return Ok(()),
            }
        } else if count < current {
            gpus.kept(&self.id, count)
        } else {
            return Ok(());
        };
        // A GPU is free only after its last holder has lost access.
        let apply = move |monitor: &Monitor| {
            record::append(&monitor.work_dir.record(&monitor.id), &Line::Gpus(uuids.clone()))?;
            monitor.restrict_gpus(&uuids).map(|()| uuids)
        };
        gpus.set(&self.id, self.offload(apply).await?);
        Ok(())
    }

    /// Lets the container's cgroup open these GPUs and no others. Blocks.
    pub(crate) fn restrict_gpus(&self, uuids: &[String]) -> io::Result<()> {
        let shared = &self.work_dir.shared;
        let (Some(gpus), Some(cgroup)) = (&shared.gpus, self.layout.get().and_then(Layout::own_cgroup)) else {
            return Ok(());
        };
        // An agent with other isolators may have created it.
        if !cgroup.unified && !cgroup.has("devices") {
            return Ok(());
        }
        let rules = |gpu: &Gpu| Vec::from_iter(gpu.edits.devices.iter().map(|device| device.rule));
        let granted: Vec<_> = gpus.named(uuids).flat_map(rules).collect();
        let assignable: Vec<_> = gpus.all.iter().flat_map(rules).collect();
        cgroups_devices::assign(cgroup, &shared.flags, &granted, &assignable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_never_share_a_gpu() {
        let gpu = |uuid: &str| Gpu { uuid: uuid.into(), edits: Edits::default(), has_cdi: false };
        let gpus = Gpus { all: ["a", "b", "c"].map(gpu).into(), held: Mutex::default(), released: Notify::new() };
        let id = |name: &str| ContainerId::new(name).unwrap();
        let take = |name: &str, count| gpus.try_grow(&id(name), count, None).map(|uuids| uuids.map(|uuids| uuids.concat()));
        assert_eq!(take("one", 1).unwrap().unwrap(), "a");
        assert_eq!(take("pod", 2).unwrap().unwrap(), "bc");
        assert_eq!(take("two", 1).unwrap(), None);
        assert!(take("two", 4).unwrap_err().to_string().contains("the agent has 3"));
        assert_eq!([take("pod.x", 1), take("pod.y", 1)].map(|taken| taken.unwrap().unwrap()), ["b", "c"]);
        assert_eq!(take("pod.z", 1).unwrap(), None);

        gpus.set(&id("pod.x"), Vec::new());
        assert_eq!(gpus.kept(&id("pod"), 1), ["c"]);
        gpus.set(&id("pod"), gpus.kept(&id("pod"), 1));
        assert!(gpus.try_grow(&id("one"), 2, Some(&["a".into()])).is_err());
        assert_eq!(take("one", 2).unwrap().unwrap(), "ab");
    }
}
