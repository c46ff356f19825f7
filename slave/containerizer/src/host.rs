//! What an agent needs from its machine, by subject. Each value belongs to one work directory.

use std::{net::IpAddr, path::PathBuf, sync::Arc, time::Duration};

use mesos_protocol::{container::Image, ids::ContainerId, roles::Role};

pub use crate::gc::ResultRetention;
use crate::{
    actors::Client,
    control::{ContainerError, ContainerIo, ContainerLaunch, ContainerSummary, Privileges, Termination, Usage},
    files::{Chunk, Entry, FileError},
    launcher::{Boxed, Collected, LaunchError, Launcher, Machine, SandboxPath},
    log_spool::LogSpool,
};

/// The subjects of one machine.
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
    /// Keeps the launcher alive, because dropping it ends its containers.
    pub(crate) _launcher: Arc<dyn Launcher>,
}

/// The machine's hardware, names and users.
pub trait System: Send + Sync {
    /// Detects the machine's resources.
    fn machine(&self) -> Boxed<Result<Machine, LaunchError>>;
    /// The number of GPUs, if the agent assigns them.
    fn gpus(&self) -> Option<usize>;
    /// The host name of a local address, if it resolves.
    fn name_of(&self, address: IpAddr) -> Boxed<Option<String>>;
    /// Changes with every boot of the machine.
    fn boot_id(&self) -> Option<String>;
    /// The name of the agent's own user, if known. Tasks run as this user unless the agent switches.
    fn user(&self) -> Option<String>;
    /// Whether containers can run as other users.
    fn can_switch_user(&self) -> bool;
    /// Whether a task whose `mem` is only a default may use free memory.
    fn shares_free_memory(&self) -> bool {
        false
    }
    /// Why the memory of containers is not limited, as a clause about the agent.
    fn why_unlimited(&self) -> Option<String> {
        None
    }
    /// The privileges of a user of this machine, or without a name those of the agent's own user.
    fn user_privileges(&self, name: Option<String>) -> Boxed<Result<Privileges, ContainerError>>;
    /// The names of a file's user and group, if they have any.
    fn owner_names(&self, uid: u32, gid: u32) -> Boxed<(Option<String>, Option<String>)>;
}

/// The files of running and exited containers.
pub trait Sandboxes: Send + Sync {
    /// Reads at most `length` bytes of a file from `offset` on. Without an offset, it returns only the file's size.
    fn read(&self, file: SandboxPath, offset: Option<u64>, length: usize) -> Boxed<Result<Chunk, FileError>>;
    /// The entries of a directory in a sandbox.
    fn browse(&self, folder: SandboxPath) -> Boxed<Result<Vec<Entry>, FileError>>;
    /// The run that a path names, and the role that it was launched in. The record lasts as long as the sandbox.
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
    /// Removes the sandboxes that were released longer ago than `max_age(disk usage)`. The usage is between 0 and 1.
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
pub trait Volumes: Send + Sync {
    /// Prepares the directory of a new volume. The path is absolute, or relative to the work directory.
    fn create(&self, directory: PathBuf) -> Boxed<Result<(), LaunchError>>;
    /// Removes the data of a destroyed volume, and may keep it elsewhere for a while. If this returns false, the caller
    /// deletes the data. `is_mount` says that the directory is the root of a MOUNT disk.
    fn destroy(&self, directory: PathBuf, is_mount: bool) -> Boxed<Result<bool, LaunchError>>;
}

/// Inspection of all containers, and control of nested and standalone ones.
pub trait Containers: Send + Sync {
    /// The running containers of every kind.
    fn running(&self) -> Vec<ContainerSummary>;
    /// The privileges of a running or exited container.
    ///
    /// # Errors
    /// [`ContainerError::NotFound`] if the container is unknown or never ran. Another error while it is being launched.
    fn privileges(&self, id: &ContainerId) -> Result<Privileges, ContainerError>;
    /// Measures a running container.
    fn usage(&self, id: &ContainerId) -> Boxed<Result<Usage, ContainerError>>;
    /// Starts a nested or standalone container. The caller must authorize its user and host volumes.
    fn launch(&self, launch: ContainerLaunch) -> Boxed<Result<(), ContainerError>>;
    /// Waits for a container's end. The result is kept until the container is removed or its parent is released.
    fn wait(&self, id: &ContainerId) -> Boxed<Result<Termination, ContainerError>>;
    /// Signals a container's command. SIGKILL destroys the container, as does any signal before the command runs.
    fn signal(&self, id: &ContainerId, signal: i32) -> Boxed<Result<(), ContainerError>>;
    /// Deletes the sandbox and exit status of an exited nested or standalone container. An unknown id is not an error.
    fn remove(&self, id: &ContainerId) -> Boxed<Result<(), ContainerError>>;
    /// Connects to a container's standard streams. The handles of a session share one output, which starts at its first
    /// byte. For other containers, each handle gets the output from now on.
    fn attach(&self, id: &ContainerId) -> Boxed<Result<Arc<dyn ContainerIo>, ContainerError>>;
    /// Removes the cached images that no container uses, except `excluded`.
    fn prune_images(&self, excluded: Vec<Image>) -> Boxed<Result<(), ContainerError>>;
    /// The `containerizer/*` metrics.
    fn metrics(&self) -> Vec<(&'static str, f64)>;
}
