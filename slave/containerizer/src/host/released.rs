//! Adapts any [`Launcher`] to the subjects and to the containers' actors.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt, future::Shared};
use mesos_protocol::{container::Image, ids::ContainerId, roles::Role};
use parking_lot::Mutex;

use super::{Containers, Sandboxes, System, Volumes};
use crate::{
    actors::Transfers,
    container::Launched,
    control::{ContainerError, ContainerIo, ContainerLaunch, ContainerSummary, Privileges, Termination, Usage},
    files::{Chunk, Entry, FileError},
    launcher::{
        Boxed, Collected, ContainerConfig, Ended, LaunchError, Launcher, Machine, Recovered, Run, Sandbox, SandboxPath,
    },
    order::Order,
    plan::Allocation,
    runtime::{Instance, Outcome, Runtime},
    spec::ContainerSpec,
};

pub(crate) struct Released {
    pub(crate) launcher: Arc<dyn Launcher>,
    pub(crate) work_dir: PathBuf,
}

impl System for Released {
    fn machine(&self) -> Boxed<Result<Machine, LaunchError>> {
        self.launcher.machine(self.work_dir.clone())
    }

    fn gpus(&self) -> Option<usize> {
        None
    }

    fn name_of(&self, address: IpAddr) -> Boxed<Option<String>> {
        self.launcher.name_of(address)
    }

    fn boot_id(&self) -> Option<String> {
        self.launcher.boot_id()
    }

    fn user(&self) -> Option<String> {
        self.launcher.user()
    }

    fn can_switch_user(&self) -> bool {
        self.launcher.can_switch_user()
    }

    fn user_privileges(&self, name: Option<String>) -> Boxed<Result<Privileges, ContainerError>> {
        self.launcher.user_privileges(name)
    }

    fn owner_names(&self, uid: u32, gid: u32) -> Boxed<(Option<String>, Option<String>)> {
        self.launcher.owner_names(uid, gid)
    }
}

impl Sandboxes for Released {
    fn read(&self, file: SandboxPath, offset: Option<u64>, length: usize) -> Boxed<Result<Chunk, FileError>> {
        self.launcher.read(file, offset, length)
    }

    fn browse(&self, folder: SandboxPath) -> Boxed<Result<Vec<Entry>, FileError>> {
        self.launcher.browse(folder)
    }

    fn role(&self, path: SandboxPath) -> Boxed<Result<(ContainerId, Option<Role>), FileError>> {
        self.launcher.sandbox_role(path)
    }

    fn collect_garbage(
        self: Arc<Self>,
        max_age: Box<dyn FnOnce(f64) -> Duration + Send>,
        _results: super::ResultRetention,
    ) -> Boxed<Collected> {
        self.launcher.collect_garbage(self.work_dir.clone(), max_age)
    }
}

impl Volumes for Released {
    fn create(&self, directory: PathBuf) -> Boxed<Result<(), LaunchError>> {
        self.launcher.create_volume(self.work_dir.clone(), directory)
    }

    fn destroy(&self, directory: PathBuf, is_mount: bool) -> Boxed<Result<bool, LaunchError>> {
        self.launcher.destroy_volume(self.work_dir.clone(), directory, is_mount)
    }
}

/// A launcher runs nested and standalone containers by itself.
impl Containers for Released {
    fn running(&self) -> Vec<ContainerSummary> {
        self.launcher.containers(&self.work_dir)
    }

    fn privileges(&self, id: &ContainerId) -> Result<Privileges, ContainerError> {
        self.launcher.container_privileges(&self.work_dir, id)
    }

    fn usage(&self, id: &ContainerId) -> Boxed<Result<Usage, ContainerError>> {
        self.launcher.usage(&self.work_dir, id)
    }

    fn launch(&self, launch: ContainerLaunch) -> Boxed<Result<(), ContainerError>> {
        self.launcher.launch_container(&self.work_dir, launch)
    }

    fn wait(&self, id: &ContainerId) -> Boxed<Result<Termination, ContainerError>> {
        self.launcher.wait_container(&self.work_dir, id)
    }

    fn signal(&self, id: &ContainerId, signal: i32) -> Boxed<Result<(), ContainerError>> {
        self.launcher.signal_container(&self.work_dir, id, signal)
    }

    fn remove(&self, id: &ContainerId) -> Boxed<Result<(), ContainerError>> {
        self.launcher.remove_container(&self.work_dir, id)
    }

    fn attach(&self, id: &ContainerId) -> Boxed<Result<Arc<dyn ContainerIo>, ContainerError>> {
        self.launcher.attach(&self.work_dir, id)
    }

    fn prune_images(&self, excluded: Vec<Image>) -> Boxed<Result<(), ContainerError>> {
        self.launcher.prune_images(&self.work_dir, excluded)
    }

    fn metrics(&self) -> Vec<(&'static str, f64)> {
        self.launcher.metrics(&self.work_dir)
    }
}

impl Runtime for Released {
    fn keeps_containers(&self) -> bool {
        self.launcher.keeps_containers()
    }

    fn stop_keeping_containers(&self) {
        self.launcher.stop_keeping_containers();
    }

    fn create(self: Arc<Self>, order: &Order, detached: bool) -> Result<Arc<dyn Instance>, ContainerError> {
        let sandbox = order.executor.as_ref().ok_or(ContainerError::Unsupported)?.sandbox.clone();
        Ok(Arc::new(Executor {
            launcher: self.launcher.clone(),
            path: sandbox.path(),
            sandbox,
            detached,
            is_released_by_caller: order.release_at_exit,
            stage: Mutex::new(Stage::Idle),
        }))
    }

    fn sweep(self: Arc<Self>, wanted: BTreeSet<ContainerId>, strict: bool) -> Boxed<Result<Recovered, LaunchError>> {
        self.launcher.recover(self.work_dir.clone(), wanted, strict)
    }
}

/// The container of an executor.
struct Executor {
    launcher: Arc<dyn Launcher>,
    sandbox: Sandbox,
    path: PathBuf,
    detached: bool,
    is_released_by_caller: bool,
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
        let Stage::Ordered(order) = &*self.stage.lock() else { return None };
        let downloads = self.launcher.downloads(&order.0, &order.1);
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
                // Only a launcher that keeps containers promises to start each of them once.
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
            let mut run = self.launcher.launch_with(config, spec).await?;
            let (pid, ended) = (run.pid(), run.ended().shared());
            *self.stage.lock() = Stage::Running(run, ended);
            Ok(Launched { pid })
        })
    }

    fn exited(self: Arc<Self>) -> Boxed<Outcome> {
        let Stage::Running(_, ended) = &*self.stage.lock() else { return Box::pin(async { Outcome::default() }) };
        let (executor, ended) = (self.clone(), ended.clone());
        Box::pin(async move {
            let ended = ended.await;
            let Executor { launcher, sandbox, .. } = &*executor;
            let limitation = launcher.limitation(sandbox).filter(|_| !executor.is_released_by_caller);
            Outcome { ended, limitation, saved_status: launcher.saved_status(sandbox).map(Box::new), usage: None }
        })
    }

    fn destroy(&self) {
        match &*self.stage.lock() {
            Stage::Running(run, _) => run.destroy(),
            _ => self.launcher.cancel_launch(&self.sandbox),
        }
    }

    fn release(self: Arc<Self>) -> Boxed<()> {
        if !self.is_released_by_caller {
            self.launcher.release(&self.sandbox);
        }
        Box::pin(async {})
    }

    fn update(self: Arc<Self>, wanted: Arc<Allocation>, _applied: Arc<Allocation>) -> Boxed<Result<(), LaunchError>> {
        self.launcher.update(&self.sandbox, wanted.resources.clone(), wanted.limits.clone())
    }
}
