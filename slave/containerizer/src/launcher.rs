//! [`Launcher`] gives an agent its machine. Real machines start processes, and simulated ones start actors.

use std::{
    collections::BTreeSet,
    fmt,
    future::Future,
    net::SocketAddr,
    path::{Path, PathBuf},
    pin::Pin,
    sync::Arc,
};

use mesos_protocol::ids::{AgentId, ContainerId, ExecutorId, FrameworkId};
use serde::{Deserialize, Serialize};

use crate::{control::ContainerError, host::Host};

/// A boxed future that can run outside an actor.
pub type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The machine of an agent: a [`ProcessLauncher`](crate::ProcessLauncher), or a [simulated](crate::simulated) one.
pub trait Launcher: Send + Sync + 'static {
    /// Opens a work directory, and creates it if it is missing.
    ///
    /// # Errors
    /// The directory is unusable, or another agent has it.
    fn open(self: Arc<Self>, work_dir: PathBuf) -> Boxed<Result<Host, LaunchError>>;
}

pub(crate) fn unsupported<T: 'static>() -> Boxed<Result<T, ContainerError>> {
    Box::pin(async { Err(ContainerError::Unsupported) })
}

/// The result of a recovery.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Recovered {
    /// The wanted containers that still run or have a recorded exit.
    pub containers: BTreeSet<ContainerId>,
    /// Errors that were skipped.
    pub errors: u64,
}

/// The result of a garbage collection, in numbers of sandboxes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Collected {
    /// Removed in this run.
    pub removed: u64,
    /// Could not be removed in this run.
    pub failed: u64,
    /// Left for later runs.
    pub pending: u64,
}

/// The detected properties of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    /// The host name.
    pub hostname: Option<String>,
    /// Online CPUs.
    pub cpus: Option<u64>,
    /// Memory, in bytes.
    pub mem: Option<u64>,
    /// Size of the file system that holds the work folder, in bytes.
    pub disk: Option<u64>,
}

/// The executor's process, once it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Launched {
    /// The process id, if any.
    pub pid: Option<i32>,
}

/// The container's launch configuration.
#[derive(Clone)]
pub struct ContainerConfig {
    /// The executor's framework.
    pub framework_id: FrameworkId,
    /// The executor.
    pub executor_id: ExecutorId,
    /// The container of this executor run.
    pub container_id: ContainerId,
    /// The executor's agent.
    pub agent_id: AgentId,
    /// Where the agent's node listens.
    pub agent: SocketAddr,
    /// The sandbox directory.
    pub sandbox: Sandbox,
    /// The user to run as. Default: the agent's user.
    pub user: Option<String>,
    /// All of the executor's environment.
    pub environment: Vec<(String, String)>,
    /// The credential that authenticates an executor to its agent.
    pub credential: Credential,
}

/// Omits environment values, which can be secrets.
impl std::fmt::Debug for ContainerConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names: Vec<_> = self.environment.iter().map(|(name, _)| name).collect();
        f.debug_struct("ContainerConfig")
            .field("framework_id", &self.framework_id)
            .field("executor_id", &self.executor_id)
            .field("container_id", &self.container_id)
            .field("user", &self.user)
            .field("environment", &names)
            .finish_non_exhaustive()
    }
}

impl ContainerConfig {
    /// Whether the executor waits for a restarted agent, which is when its environment has `MESOS_CHECKPOINT=1`.
    pub fn is_checkpointed(&self) -> bool {
        self.environment.iter().any(|(name, value)| name == "MESOS_CHECKPOINT" && value == "1")
    }
}

/// Authenticates an executor to its agent. Never printed; overwritten when it is dropped.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential(Vec<u8>);

impl Credential {
    /// Wraps `bytes`.
    pub fn new(bytes: Vec<u8>) -> Credential {
        Credential(bytes)
    }

    /// The bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credential({} bytes, hidden)", self.0.len())
    }
}

impl Drop for Credential {
    fn drop(&mut self) {
        self.0.fill(0);
        // Keeps the compiler from eliding the writes.
        std::hint::black_box(&self.0);
    }
}

/// Where a container keeps its files.
///
/// Below the agent's `--work_dir`: `slaves/<agent>/frameworks/<framework>/executors/<executor>/runs/<container>`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sandbox {
    /// The agent's `--work_dir`.
    pub work_dir: PathBuf,
    /// The agent that created the sandbox.
    pub agent_id: AgentId,
    /// The executor's framework.
    pub framework_id: FrameworkId,
    /// The executor.
    pub executor_id: ExecutorId,
    /// The container of this executor run.
    pub container_id: ContainerId,
}

impl Sandbox {
    /// The folder of all agents that worked in this work folder, and `latest`, a link to the newest.
    pub(crate) fn agents(&self) -> PathBuf {
        self.work_dir.join(AGENTS)
    }

    /// The folder that holds the runs of this executor, and `latest`, a link to the newest.
    pub fn runs(&self) -> PathBuf {
        runs_of(&self.work_dir, &self.agent_id, &self.framework_id, &self.executor_id)
    }

    /// The sandbox itself.
    pub fn path(&self) -> PathBuf {
        self.runs().join(self.container_id.as_str())
    }
}

/// The folder of agents below the work folder.
pub(crate) const AGENTS: &str = "slaves";

fn runs_of(work_dir: &Path, agent: &AgentId, framework: &FrameworkId, executor: &ExecutorId) -> PathBuf {
    let mut path = work_dir.to_owned();
    // Ids hold no separators and are neither `.` nor `..`.
    path.extend([AGENTS, agent.as_str(), "frameworks", framework.as_str(), "executors", executor.as_str(), "runs"]);
    path
}

/// A user-facing path in a sandbox.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SandboxPath {
    /// The agent's `--work_dir`.
    pub work_dir: PathBuf,
    /// The agent that created the sandbox.
    pub agent_id: AgentId,
    /// The executor's framework.
    pub framework_id: FrameworkId,
    /// The executor.
    pub executor_id: ExecutorId,
    /// Its run; the latest if absent.
    pub container_id: Option<ContainerId>,
    /// Below the sandbox, without a separator at its front; empty for the sandbox itself.
    pub rest: String,
}

impl SandboxPath {
    /// The folder that holds the runs of this executor.
    pub fn runs(&self) -> PathBuf {
        runs_of(&self.work_dir, &self.agent_id, &self.framework_id, &self.executor_id)
    }
}

/// How a container ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ended {
    /// Of the executor, as `wait` gives it; absent if it is not known.
    pub status: Option<i32>,
    /// Whether the agent destroyed it.
    pub destroyed: bool,
    /// Further human-readable details.
    pub message: Option<String>,
}

/// Why a container was not started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LaunchError(pub String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sandbox_lies_where_operators_look_for_it() {
        let sandbox = Sandbox {
            work_dir: "/var/lib/mesos".into(),
            agent_id: AgentId::new("c-S1").unwrap(),
            framework_id: FrameworkId::new("c-0001").unwrap(),
            executor_id: ExecutorId::new("web.1").unwrap(),
            container_id: ContainerId::new("run-1").unwrap(),
        };
        let path = "/var/lib/mesos/slaves/c-S1/frameworks/c-0001/executors/web.1/runs/run-1";
        assert_eq!(sandbox.path(), PathBuf::from(path));
    }

    #[test]
    fn a_credential_is_never_printed() {
        assert_eq!(format!("{:?}", Credential::new(vec![1, 2, 3])), "Credential(3 bytes, hidden)");
    }
}
