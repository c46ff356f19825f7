//! What an agent needs from its machine, by subject. Each value belongs to one work directory.

mod released;

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use mesos_protocol::{container::Image, ids::ContainerId, roles::Role};

pub(crate) use self::released::Released;
pub use crate::gc::ResultRetention;
use crate::{
    actors::Client,
    control::{ContainerError, ContainerIo, ContainerLaunch, ContainerSummary, Privileges, Termination, Usage},
    files::{Chunk, Entry, FileError},
    launcher::{Boxed, Collected, LaunchError, Launcher, Machine, SandboxPath},
    log_spool::LogSpool,
};

/// The subjects of one machine. Each method does what the [`Launcher`] method of the same purpose documents.
#[derive(Clone)]
pub struct Host {
    /// Hardware, names and users.
    pub system: Arc<dyn System>,
    /// Files of containers.
    pub sandboxes: Arc<dyn Sandboxes>,
    /// Directories of persistent volumes.
    pub volumes: Arc<dyn Volumes>,
    /// The calls of the operator API.
    pub containers: Arc<dyn Containers>,
    /// The containers' actors.
    pub actors: Client,
    /// Dropping a launcher ends its containers.
    pub(crate) owner: Option<Arc<dyn Launcher>>,
}

impl Host {
    /// Opens a work directory.
    ///
    /// # Errors
    /// The directory is unusable, or another agent has it.
    pub async fn open(launcher: Arc<dyn Launcher>, work_dir: &Path) -> Result<Host, LaunchError> {
        if let Some(opened) = launcher.host(work_dir) {
            let mut host = opened.await?;
            host.owner.get_or_insert(launcher);
            return Ok(host);
        }
        let released = Arc::new(Released { launcher, work_dir: work_dir.to_owned() });
        Ok(Host {
            system: released.clone(),
            sandboxes: released.clone(),
            volumes: released.clone(),
            containers: released.clone(),
            actors: Client::new(Arc::default(), released),
            owner: None,
        })
    }
}

/// The machine's hardware, names and users.
#[allow(missing_docs, clippy::missing_errors_doc, reason = "Launcher documents these methods")]
pub trait System: Send + Sync {
    fn machine(&self) -> Boxed<Result<Machine, LaunchError>>;
    /// The number of GPUs, if the agent assigns them.
    fn gpus(&self) -> Option<usize>;
    fn name_of(&self, address: IpAddr) -> Boxed<Option<String>>;
    fn boot_id(&self) -> Option<String>;
    fn user(&self) -> Option<String>;
    fn can_switch_user(&self) -> bool;
    /// Whether a task whose `mem` is only a default may use free memory.
    fn shares_free_memory(&self) -> bool {
        false
    }
    /// Why the memory of containers is not limited, as a clause about the agent.
    fn why_unlimited(&self) -> Option<String> {
        None
    }
    fn user_privileges(&self, name: Option<String>) -> Boxed<Result<Privileges, ContainerError>>;
    fn owner_names(&self, uid: u32, gid: u32) -> Boxed<(Option<String>, Option<String>)>;
}

/// The files of running and exited containers.
#[allow(missing_docs, reason = "Launcher documents these methods")]
pub trait Sandboxes: Send + Sync {
    fn read(&self, file: SandboxPath, offset: Option<u64>, length: usize) -> Boxed<Result<Chunk, FileError>>;
    fn browse(&self, folder: SandboxPath) -> Boxed<Result<Vec<Entry>, FileError>>;
    fn role(&self, path: SandboxPath) -> Boxed<Result<(ContainerId, Option<Role>), FileError>>;
    /// If the executor has sandboxes only under an earlier id of this agent, returns the path with that id.
    fn under_any_agent_id(&self, path: SandboxPath) -> Boxed<Result<SandboxPath, FileError>> {
        Box::pin(async { Ok(path) })
    }
    /// The principal of the framework that a sandbox was created for. The record lasts as long as the sandbox.
    fn principal(&self, _path: SandboxPath) -> Boxed<Option<String>> {
        Box::pin(async { None })
    }
    /// The Unix user of a batch job's sandbox, and `None` for other sandboxes. The record lasts as long as the sandbox.
    fn batch_user(&self, _path: SandboxPath) -> Boxed<Result<Option<String>, FileError>> {
        Box::pin(async { Ok(None) })
    }
    fn collect_garbage(
        self: Arc<Self>,
        max_age: Box<dyn FnOnce(f64) -> Duration + Send>,
        results: ResultRetention,
    ) -> Boxed<Collected>;
    /// Makes new containers keep their logs in `directory` until they are archived: up to `backlog` bytes per stream.
    fn spool_logs(&self, _directory: PathBuf, _backlog: u64) -> Boxed<Result<LogSpool, LaunchError>> {
        Box::pin(async { Err(LaunchError("this launcher cannot archive logs; remove --log_archive".into())) })
    }
}

/// The directories of persistent volumes.
#[allow(missing_docs, reason = "Launcher documents these methods")]
pub trait Volumes: Send + Sync {
    fn create(&self, directory: PathBuf) -> Boxed<Result<(), LaunchError>>;
    fn destroy(&self, directory: PathBuf, is_mount: bool) -> Boxed<Result<bool, LaunchError>>;
}

/// Inspection of all containers, and control of nested and standalone ones.
#[allow(missing_docs, clippy::missing_errors_doc, reason = "Launcher documents these methods")]
pub trait Containers: Send + Sync {
    fn running(&self) -> Vec<ContainerSummary>;
    fn privileges(&self, id: &ContainerId) -> Result<Privileges, ContainerError>;
    fn usage(&self, id: &ContainerId) -> Boxed<Result<Usage, ContainerError>>;
    fn launch(&self, launch: ContainerLaunch) -> Boxed<Result<(), ContainerError>>;
    fn wait(&self, id: &ContainerId) -> Boxed<Result<Termination, ContainerError>>;
    fn signal(&self, id: &ContainerId, signal: i32) -> Boxed<Result<(), ContainerError>>;
    fn remove(&self, id: &ContainerId) -> Boxed<Result<(), ContainerError>>;
    fn attach(&self, id: &ContainerId) -> Boxed<Result<Arc<dyn ContainerIo>, ContainerError>>;
    fn prune_images(&self, excluded: Vec<Image>) -> Boxed<Result<(), ContainerError>>;
    fn metrics(&self) -> Vec<(&'static str, f64)>;
}
