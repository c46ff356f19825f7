//! The interface between the containers' actors, which decide, and the operating system, which executes.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use libprocess::os::process::ProcessId;
use mesos_protocol::{
    container::{Image, NetworkInfo},
    ids::ContainerId,
    images::{ImageDigest, Resolution},
    status::TaskStatus,
};

use crate::{
    actors::{Transfers, table::State},
    control::{ContainerError, ContainerIo, Limitation, Privileges, Usage},
    final_usage::FinalUsage,
    launcher::Launched,
    launcher::{Boxed, Ended, LaunchError, Recovered, unsupported},
    order::Order,
    plan::{Allocation, Kind},
};

/// How a container ended.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// Its exit status.
    pub ended: Ended,
    /// The limit that it exceeded.
    pub limitation: Option<Limitation>,
    /// The terminal status update that its executor left behind.
    pub saved_status: Option<Box<TaskStatus>>,
    /// What it has used, if that is known.
    pub usage: Option<FinalUsage>,
}

/// A container that an earlier agent launched.
pub(crate) struct Adopted {
    pub(crate) id: ContainerId,
    pub(crate) kind: Kind,
    pub(crate) instance: Arc<dyn Instance>,
    pub(crate) state: State,
}

/// Creates and finds the containers of one work directory.
pub(crate) trait Runtime: Send + Sync {
    /// Whether checkpointed and standalone containers outlive the agent.
    fn keeps_containers(&self) -> bool;

    fn stop_keeping_containers(&self);

    /// Returns the handle of a new top-level container. Nothing is created on the machine yet.
    fn create(self: Arc<Self>, order: &Order, detached: bool) -> Result<Arc<dyn Instance>, ContainerError>;

    /// The first step of recovery. Returns the containers that are not in the table, and the number of skipped errors.
    fn adopt(self: Arc<Self>, _strict: bool) -> Boxed<Result<(Vec<Adopted>, u64), LaunchError>> {
        Box::pin(async { Ok((Vec::new(), 0)) })
    }

    /// The last step of recovery, after the table's unwanted containers are gone. Removes what belongs to no container.
    fn sweep(self: Arc<Self>, wanted: BTreeSet<ContainerId>, strict: bool) -> Boxed<Result<Recovered, LaunchError>>;

    /// The interval of [`Instance::watch`], if that is needed.
    fn watch_interval(&self) -> Option<Duration> {
        None
    }

    /// Deletes the sandbox of a nested or standalone container, if it exists.
    fn remove_sandbox(&self, _id: ContainerId, _parent_sandbox: Option<PathBuf>) -> Boxed<Result<(), ContainerError>> {
        unsupported()
    }

    fn prune_images(self: Arc<Self>, _excluded: Vec<Image>) -> Boxed<Result<(), ContainerError>> {
        unsupported()
    }

    fn resolve_image(self: Arc<Self>, _name: String) -> Boxed<Resolution> {
        Box::pin(async { Resolution::Disabled })
    }

    fn metrics(&self) -> Vec<(&'static str, f64)> {
        Vec::new()
    }
}

/// The handle of one container. It outlives the container's actor, so each step may be repeated.
pub(crate) trait Instance: Send + Sync {
    fn sandbox(&self) -> &Path;

    /// Like [`Runtime::create`], for a nested container.
    fn create_child(self: Arc<Self>, _order: &Order, _detached: bool) -> Result<Arc<dyn Instance>, ContainerError> {
        Err(ContainerError::Unsupported)
    }

    /// Gets everything that the container needs before its first process starts. Returns `None` if there is nothing to get.
    /// Only the first call has the order.
    fn prepare(self: Arc<Self>, order: Option<Box<Order>>, transfers: Transfers) -> Option<Boxed<Result<(), LaunchError>>>;

    fn start(self: Arc<Self>) -> Boxed<Result<Launched, LaunchError>>;

    /// Waits until its last process is gone. Ready at once if it never started.
    fn exited(self: Arc<Self>) -> Boxed<Outcome>;

    /// Cancels its preparation, or kills its processes.
    fn destroy(&self);

    /// Frees what an exited container holds, except for its sandbox and exit status.
    fn clean_up(self: Arc<Self>) -> Boxed<()> {
        Box::pin(async {})
    }

    /// Forgets its exit status. Its sandbox becomes garbage.
    fn release(self: Arc<Self>) -> Boxed<()>;

    fn update(self: Arc<Self>, wanted: Arc<Allocation>, applied: Arc<Allocation>) -> Boxed<Result<(), LaunchError>>;

    /// Its first process.
    fn process(&self) -> Option<ProcessId> {
        None
    }

    /// The networks that it has joined, with its addresses.
    fn networks(&self) -> Vec<NetworkInfo> {
        Vec::new()
    }

    /// That of the image that it runs in.
    fn image_digest(&self) -> Option<ImageDigest> {
        None
    }

    /// What its first process gets in place of SIGTERM.
    fn stop_signal(&self) -> Option<i32> {
        None
    }

    /// Replaces files in the volumes of a pod's container.
    fn update_files(self: Arc<Self>, _files: crate::pod::files::Volumes) -> Boxed<Result<(), ContainerError>> {
        Box::pin(async { Err(ContainerError::Unsupported) })
    }

    /// The progress, while its program is being installed.
    fn installation(&self) -> Option<String> {
        None
    }

    /// `None` until it starts.
    fn privileges(&self) -> Option<Privileges> {
        None
    }

    /// Adds current measurements to those of the last [`watch`](Instance::watch).
    fn usage(self: Arc<Self>, _allocation: Arc<Allocation>, _watched: Usage) -> Boxed<Result<Usage, ContainerError>> {
        unsupported()
    }

    /// Takes the slow measurements, and records an exceeded limit.
    fn watch(self: Arc<Self>, _allocation: Arc<Allocation>) -> Boxed<(Usage, Option<Limitation>)> {
        Box::pin(async { Default::default() })
    }

    fn attach(self: Arc<Self>) -> Boxed<Result<Arc<dyn ContainerIo>, ContainerError>> {
        unsupported()
    }
}
