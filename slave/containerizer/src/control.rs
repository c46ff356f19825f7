//! Types for inspecting containers, and for controlling nested and standalone ones.

use std::{io, path::PathBuf};

use mesos_protocol::{
    container::ContainerInfo,
    ids::ContainerId,
    resources::{ResourceLimits, Resources},
    status::Reason,
    task::CommandInfo,
};
use serde::{Deserialize, Serialize};

use crate::launcher::Boxed;

/// A container that runs a command without an executor. It is nested if its id has a parent, and standalone otherwise.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ContainerLaunch {
    /// The new container.
    pub id: ContainerId,
    /// The program, environment and files. Without a user, it runs as the parent's user, or else as the agent's.
    pub command: CommandInfo,
    /// Image, volumes and Linux settings. With `tty`, the command gets a terminal.
    pub container: Option<ContainerInfo>,
    /// Enforced for a standalone container, and for a nested one with `share_cgroups` off.
    pub resources: Resources,
    /// Upper limits, where they differ from `resources`.
    pub limits: ResourceLimits,
    /// Makes it a debug container, which has its parent's namespaces, working directory and environment and ends with the
    /// agent. Its standard streams go to [`attach`](crate::host::Containers::attach) only, and wait there until they are read.
    pub session: bool,
    /// Records that `container` has options that need root. See [`Privileges::beyond_user`].
    pub privileged: bool,
}

impl ContainerLaunch {
    /// A container with default settings.
    pub fn new(id: ContainerId, command: CommandInfo) -> ContainerLaunch {
        let (resources, limits) = Default::default();
        ContainerLaunch { id, command, container: None, resources, limits, session: false, privileged: false }
    }
}

/// Why a call on a container failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ContainerError {
    /// This container is unknown, or has exited. For a launch, it is the parent.
    #[error("container {0} is not running on this agent")]
    NotFound(ContainerId),
    /// The id is in use.
    #[error("container {0} is already launched")]
    AlreadyLaunched(ContainerId),
    /// The launcher lacks the call.
    #[error("this agent's launcher does not support container calls")]
    Unsupported,
    /// The request cannot be met, for this reason.
    #[error("{0}")]
    Failed(String),
}

impl From<io::Error> for ContainerError {
    fn from(error: io::Error) -> ContainerError {
        ContainerError::Failed(error.to_string())
    }
}

/// The exceeded limit for which a container was destroyed. Its tasks end as `TASK_FAILED`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Limitation {
    /// The reason for status updates.
    pub reason: Reason,
    /// States the limit and the usage.
    pub message: String,
    /// The peak usage of the limited resource.
    pub resources: Resources,
}

impl Limitation {
    /// Describes an exceeded limit.
    pub fn new(reason: Reason, message: String, resources: Resources) -> Limitation {
        Limitation { reason, message, resources }
    }
}

/// How a container ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Termination {
    /// The command's wait status, if known.
    pub status: Option<i32>,
    /// An error of the launch or the supervisor.
    pub message: Option<String>,
    /// Set if the container exceeded a limit.
    pub limitation: Option<Limitation>,
}

/// A running container.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContainerSummary {
    /// Has a parent if the container is nested.
    pub id: ContainerId,
    /// The host pid of its first process.
    pub pid: Option<i32>,
    /// Its sandbox on the host.
    pub sandbox: PathBuf,
    /// Whether it has neither a parent nor an executor.
    pub standalone: bool,
}

/// What a container's processes may do on the host.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Privileges {
    /// The name of their user.
    pub user: String,
    /// Whether that user has uid 0, whatever its name.
    pub is_root: bool,
    /// Whether the container or an ancestor was launched as [`ContainerLaunch::privileged`].
    pub beyond_user: bool,
}

impl Privileges {
    pub(crate) fn of_user(name: &str, uid: u32) -> Privileges {
        Privileges { user: name.to_owned(), is_root: uid == 0, beyond_user: false }
    }
}

/// Resource usage, including nested containers. It serializes to the JSON of Mesos' `ResourceStatistics`.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields are those of ResourceStatistics")]
pub struct Usage {
    /// Seconds since the Unix epoch.
    pub timestamp: f64,
    pub processes: u32,
    pub threads: u32,
    pub cpus_user_time_secs: f64,
    pub cpus_system_time_secs: f64,
    pub mem_rss_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpus_limit: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpus_soft_limit: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpus_nr_periods: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpus_nr_throttled: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpus_throttled_time_secs: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mem_limit_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mem_soft_limit_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mem_total_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mem_anon_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mem_file_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mem_cache_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mem_mapped_file_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_limit_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_used_bytes: Option<u64>,
    /// Shared memory and tmpfs. The kernel counts them as cached files, but cannot drop them.
    #[serde(skip)]
    #[doc(hidden)]
    pub mem_shared_bytes: u64,
    /// The cgroup's high-water mark, which includes cached files.
    #[serde(skip)]
    #[doc(hidden)]
    pub mem_peak_bytes: u64,
}

/// A piece of a container's output. A terminal has only `Stdout`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerOutput {
    /// From standard output.
    Stdout(Vec<u8>),
    /// From standard error.
    Stderr(Vec<u8>),
}

/// The standard streams of a container. Only sessions and containers with a terminal take input.
pub trait ContainerIo: Send + Sync + 'static {
    /// The next output, or `None` at the end. Dropping the future loses nothing.
    fn read(&self) -> Boxed<Option<ContainerOutput>>;

    /// Writes to standard input, and waits while its buffer is full.
    fn write(&self, data: Vec<u8>) -> Boxed<io::Result<()>>;

    /// Closes standard input. A terminal gets the end-of-file character.
    fn close_input(&self);

    /// Sets the size of the terminal.
    ///
    /// # Errors
    /// The container has no terminal.
    fn resize(&self, rows: u16, columns: u16) -> io::Result<()>;
}
