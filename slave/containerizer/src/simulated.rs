//! A [`Launcher`] for tests, whose machine only has to start executors. The agent's actors for containers run as usual.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt, future::Shared};
use libprocess::wire::Answer;
use mesos_protocol::{
    container::Image,
    ids::ContainerId,
    resources::{ResourceLimits, Resources},
    roles::Role,
    status::TaskStatus,
};
use parking_lot::Mutex;

use crate::{
    actors::{Client, Transfer, Transfers},
    control::{ContainerError, ContainerIo, ContainerLaunch, ContainerSummary, Privileges, Termination, Usage},
    files::{Chunk, Entry, FileError},
    host::{Containers, Host, ResultRetention, Sandboxes, System, Volumes},
    launcher::{
        Boxed, Collected, ContainerConfig, Ended, LaunchError, Launched, Launcher, Machine, Recovered, SandboxPath,
        unsupported,
    },
    order::Order,
    plan::Allocation,
    runtime::{Instance, Outcome, Runtime},
    spec::ContainerSpec,
};

/// A machine without processes. It has no users, volumes, images or nested containers.
pub trait SimulatedMachine: Send + Sync + 'static {
    /// Its resources. Each start of an agent calls this once.
    fn machine(&self) -> Machine;

    /// What the fetcher and the provisioner should do before the next launch.
    fn downloads(&self) -> Vec<Transfer> {
        Vec::new()
    }

    /// Starts an executor. A machine that [keeps containers](Self::keeps_containers) starts each container id once, and
    /// returns another handle for a container that it has not released.
    fn launch(&self, config: ContainerConfig, spec: ContainerSpec) -> Boxed<Result<Box<dyn Run>, LaunchError>>;

    /// Applies new totals to an executor's container.
    ///
    /// # Errors
    /// The test wants the update to fail.
    fn update(&self, _id: &ContainerId, _resources: Resources, _limits: ResourceLimits) -> Result<(), LaunchError> {
        Ok(())
    }

    /// See [`Containers::usage`].
    ///
    /// # Errors
    /// The container does not run.
    fn usage(&self, _id: &ContainerId) -> Result<Usage, ContainerError> {
        Err(ContainerError::Unsupported)
    }

    /// See [`Sandboxes::read`].
    ///
    /// # Errors
    /// There is no such file.
    fn read(&self, file: SandboxPath, _offset: Option<u64>, _length: usize) -> Result<Chunk, FileError> {
        Err(FileError::Missing(file.to_string()))
    }

    /// See [`Sandboxes::browse`].
    fn browse(&self, _folder: SandboxPath) -> Vec<Entry> {
        Vec::new()
    }

    /// See [`System::boot_id`].
    fn boot_id(&self) -> Option<String> {
        None
    }

    /// Whether [checkpointed](ContainerConfig::is_checkpointed) containers outlive their [`Run`] and the agent.
    fn keeps_containers(&self) -> bool {
        false
    }

    /// From now on, all containers end with the agent.
    fn stop_keeping_containers(&self) {}

    /// Destroys and releases all containers but the `wanted` ones, and returns those that are left.
    fn recover(&self, _wanted: BTreeSet<ContainerId>) -> BTreeSet<ContainerId> {
        BTreeSet::new()
    }

    /// The terminal status update that the executor of an exited, checkpointed container left behind.
    fn saved_status(&self, _id: &ContainerId) -> Option<TaskStatus> {
        None
    }

    /// Forgets an exited container.
    fn release(&self, _id: &ContainerId) {}
}

/// A container that was started. Dropping it destroys it, unless the machine [keeps](SimulatedMachine::keeps_containers) it.
pub trait Run: Send + 'static {
    /// The executor's process id, if any.
    fn pid(&self) -> Option<i32>;

    /// Resolves, once, after the container's last process has exited.
    fn ended(&mut self) -> Boxed<Ended>;

    /// Kills all processes immediately. Idempotent, and allowed after termination.
    fn destroy(&self);
}

/// A container's pending termination, for [`Run::ended`].
pub struct Ending(Option<Answer<Ended>>);

impl Ending {
    /// Resolves through the matching [`Reply`](libprocess::Reply). Dropping that reply reports a termination without
    /// details.
    pub fn told_by(ended: Answer<Ended>) -> Ending {
        Ending(Some(ended))
    }

    /// Takes the future. Later calls resolve immediately, without details.
    pub fn take(&mut self) -> Boxed<Ended> {
        let ended = self.0.take();
        Box::pin(async move {
            match ended {
                Some(ended) => ended.await.unwrap_or_default(),
                None => Ended::default(),
            }
        })
    }
}

impl<M: SimulatedMachine> Launcher for M {
    fn open(self: Arc<Self>, _work_dir: PathBuf) -> Boxed<Result<Host, LaunchError>> {
        let subjects = Arc::new(Subjects(self.clone()));
        ready(Ok(Host {
            system: subjects.clone(),
            sandboxes: subjects.clone(),
            volumes: subjects.clone(),
            containers: subjects.clone(),
            actors: Client::new(Arc::default(), subjects),
            _launcher: self,
        }))
    }
}

fn ready<T: Send + 'static>(value: T) -> Boxed<T> {
    Box::pin(std::future::ready(value))
}

struct Subjects(Arc<dyn SimulatedMachine>);

impl System for Subjects {
    fn machine(&self) -> Boxed<Result<Machine, LaunchError>> {
        ready(Ok(self.0.machine()))
    }

    fn gpus(&self) -> Option<usize> {
        None
    }

    fn name_of(&self, _address: IpAddr) -> Boxed<Option<String>> {
        ready(None)
    }

    fn boot_id(&self) -> Option<String> {
        self.0.boot_id()
    }

    fn user(&self) -> Option<String> {
        None
    }

    fn can_switch_user(&self) -> bool {
        true
    }

    fn user_privileges(&self, _name: Option<String>) -> Boxed<Result<Privileges, ContainerError>> {
        unsupported()
    }

    fn owner_names(&self, _uid: u32, _gid: u32) -> Boxed<(Option<String>, Option<String>)> {
        ready((None, None))
    }
}

impl Sandboxes for Subjects {
    fn read(&self, file: SandboxPath, offset: Option<u64>, length: usize) -> Boxed<Result<Chunk, FileError>> {
        ready(self.0.read(file, offset, length))
    }

    fn browse(&self, folder: SandboxPath) -> Boxed<Result<Vec<Entry>, FileError>> {
        ready(Ok(self.0.browse(folder)))
    }

    fn role(&self, path: SandboxPath) -> Boxed<Result<(ContainerId, Option<Role>), FileError>> {
        ready(Err(FileError::Missing(path.to_string())))
    }

    fn collect_garbage(
        self: Arc<Self>,
        _max_age: Box<dyn FnOnce(f64) -> Duration + Send>,
        _results: ResultRetention,
    ) -> Boxed<Collected> {
        ready(Collected::default())
    }
}

impl Volumes for Subjects {
    fn create(&self, _directory: PathBuf) -> Boxed<Result<(), LaunchError>> {
        ready(Ok(()))
    }

    fn destroy(&self, _directory: PathBuf, _is_mount: bool) -> Boxed<Result<bool, LaunchError>> {
        ready(Ok(false))
    }
}

impl Containers for Subjects {
    fn running(&self) -> Vec<ContainerSummary> {
        Vec::new()
    }

    fn privileges(&self, _id: &ContainerId) -> Result<Privileges, ContainerError> {
        Err(ContainerError::Unsupported)
    }

    fn usage(&self, id: &ContainerId) -> Boxed<Result<Usage, ContainerError>> {
        ready(self.0.usage(id))
    }

    fn launch(&self, _launch: ContainerLaunch) -> Boxed<Result<(), ContainerError>> {
        unsupported()
    }

    fn wait(&self, _id: &ContainerId) -> Boxed<Result<Termination, ContainerError>> {
        unsupported()
    }

    fn signal(&self, _id: &ContainerId, _signal: i32) -> Boxed<Result<(), ContainerError>> {
        unsupported()
    }

    fn remove(&self, _id: &ContainerId) -> Boxed<Result<(), ContainerError>> {
        unsupported()
    }

    fn attach(&self, _id: &ContainerId) -> Boxed<Result<Arc<dyn ContainerIo>, ContainerError>> {
        unsupported()
    }

    fn prune_images(&self, _excluded: Vec<Image>) -> Boxed<Result<(), ContainerError>> {
        unsupported()
    }

    fn metrics(&self) -> Vec<(&'static str, f64)> {
        Vec::new()
    }
}

impl Runtime for Subjects {
    fn keeps_containers(&self) -> bool {
        self.0.keeps_containers()
    }

    fn stop_keeping_containers(&self) {
        self.0.stop_keeping_containers();
    }

    fn create(self: Arc<Self>, order: &Order, detached: bool) -> Result<Arc<dyn Instance>, ContainerError> {
        let sandbox = &order.executor.as_ref().ok_or(ContainerError::Unsupported)?.sandbox;
        Ok(Arc::new(Executor {
            machine: self.0.clone(),
            id: sandbox.container_id.clone(),
            path: sandbox.path(),
            detached,
            stage: Mutex::new(Stage::Idle),
        }))
    }

    fn sweep(self: Arc<Self>, wanted: BTreeSet<ContainerId>, _strict: bool) -> Boxed<Result<Recovered, LaunchError>> {
        ready(Ok(Recovered { containers: self.0.recover(wanted), errors: 0 }))
    }
}

/// The container of an executor.
struct Executor {
    machine: Arc<dyn SimulatedMachine>,
    id: ContainerId,
    path: PathBuf,
    detached: bool,
    stage: Mutex<Stage>,
}

enum Stage {
    Idle,
    Ordered(Box<(ContainerConfig, ContainerSpec)>),
    Running(Box<dyn Run>, Shared<Boxed<Ended>>),
}

impl Instance for Executor {
    fn sandbox(&self) -> &Path {
        &self.path
    }

    fn prepare(self: Arc<Self>, order: Option<Box<Order>>, transfers: Transfers) -> Option<Boxed<Result<(), LaunchError>>> {
        if let Some(order) = order {
            *self.stage.lock() = Stage::Ordered(Box::new((order.executor?, order.spec)));
        }
        let Stage::Ordered(_) = &*self.stage.lock() else { return None };
        let downloads = self.machine.downloads();
        if downloads.is_empty() {
            return None;
        }
        Some(Box::pin(async move {
            for download in downloads {
                let done = transfers.run(download.subject, &download.source, &*download.run).await;
                done.map_err(|error| LaunchError(error.to_string()))?;
            }
            Ok(())
        }))
    }

    fn start(self: Arc<Self>) -> Boxed<Result<Launched, LaunchError>> {
        let mut stage = self.stage.lock();
        let (config, spec) = match std::mem::replace(&mut *stage, Stage::Idle) {
            Stage::Ordered(order) => {
                // Only a machine that keeps containers promises to start each of them once.
                if self.detached {
                    *stage = Stage::Ordered(order.clone());
                }
                *order
            }
            Stage::Running(run, ended) => {
                let launched = Launched { pid: run.pid() };
                *stage = Stage::Running(run, ended);
                return Box::pin(async move { Ok(launched) });
            }
            Stage::Idle => return Box::pin(async { Err(LaunchError("the container's actor failed".into())) }),
        };
        drop(stage);
        Box::pin(async move {
            let mut run = self.machine.launch(config, spec).await?;
            let (pid, ended) = (run.pid(), run.ended().shared());
            *self.stage.lock() = Stage::Running(run, ended);
            Ok(Launched { pid })
        })
    }

    fn exited(self: Arc<Self>) -> Boxed<Outcome> {
        let Stage::Running(_, ended) = &*self.stage.lock() else { return Box::pin(async { Outcome::default() }) };
        let executor = self.clone();
        let ended = ended.clone();
        Box::pin(async move {
            let ended = ended.await;
            Outcome { ended, saved_status: executor.machine.saved_status(&executor.id).map(Box::new), ..Outcome::default() }
        })
    }

    fn destroy(&self) {
        if let Stage::Running(run, _) = &*self.stage.lock() {
            run.destroy();
        }
    }

    fn release(self: Arc<Self>) -> Boxed<()> {
        self.machine.release(&self.id);
        ready(())
    }

    fn update(self: Arc<Self>, wanted: Arc<Allocation>, _applied: Arc<Allocation>) -> Boxed<Result<(), LaunchError>> {
        ready(self.machine.update(&self.id, wanted.resources.clone(), wanted.limits.clone()))
    }
}
