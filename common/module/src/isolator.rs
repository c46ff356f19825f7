//! Isolators prepare an agent's containers with mounts and variables, check limits, and clean up.
//!
//! The module's process may be restarted between any two requests, so derive what you create from the container's id.

use std::{collections::BTreeMap, fmt, path::PathBuf};

use libprocess::prelude::*;
pub use mesos_protocol::ids::ContainerId;
use mesos_protocol::{
    container::{Volume, VolumeMode},
    ids::FrameworkId,
    resources::Resources,
};

/// A request of the agent. Each may arrive more than once.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.module.isolator", version = 1)]
#[non_exhaustive]
pub enum Request {
    /// A container is about to start. An error fails its launch.
    Prepare(Box<Container>, Reply<Result<Setup, String>>),
    /// Sent at an interval while the container runs. To end the container, reply with the limit that it has exceeded.
    Check(ContainerId, Reply<Option<String>>),
    /// The container is gone, or has never started. The agent repeats this until it succeeds, also after a restart.
    CleanUp(ContainerId, Reply<Result<(), String>>),
}

/// The container of an executor, a nested container such as a task of a group, or a standalone container.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Container {
    /// A valid file name. That of a nested container starts with its parent's id.
    pub id: ContainerId,
    /// Set for the container of an executor.
    pub framework_id: Option<FrameworkId>,
    /// The user that the container asks for. Without one, it has its parent's user or the agent's.
    pub user: Option<String>,
    /// The resources at its launch.
    pub resources: Resources,
}

impl Container {
    /// A container without a framework, a user or resources.
    pub fn new(id: ContainerId) -> Container {
        Container { id, framework_id: None, user: None, resources: Resources::none() }
    }
}

/// What an isolator adds to a container.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[must_use]
pub struct Setup {
    volumes: Vec<Volume>,
    variables: BTreeMap<String, String>,
}

impl Setup {
    /// Adds nothing.
    pub fn new() -> Setup {
        Setup::default()
    }

    /// Mounts an absolute path of the host. `target` is absolute, or relative to the sandbox. The agent needs
    /// `filesystem/linux`.
    pub fn mount(self, source: impl Into<PathBuf>, target: impl Into<String>) -> Setup {
        self.volume(source.into(), target.into(), VolumeMode::ReadWrite)
    }

    /// Like [`mount`](Self::mount), but the container cannot write to it.
    pub fn mount_read_only(self, source: impl Into<PathBuf>, target: impl Into<String>) -> Setup {
        self.volume(source.into(), target.into(), VolumeMode::ReadOnly)
    }

    /// Sets a variable. The task's own variables take precedence.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Setup {
        self.variables.insert(name.into(), value.into());
        self
    }

    fn volume(mut self, source: PathBuf, container_path: String, mode: VolumeMode) -> Setup {
        let host_path = Some(source.to_string_lossy().into_owned());
        self.volumes.push(Volume { mode, container_path, host_path, image: None, source: None });
        self
    }
}

/// Omits the values of variables, because mailbox views and traces print messages.
impl fmt::Debug for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setup").field("volumes", &self.volumes).field("variables", &self.variables.keys()).finish()
    }
}

#[doc(hidden)]
pub mod daemon {
    use super::{BTreeMap, Setup, Volume};
    use crate::daemon::launch::check_variable;

    /// Validates an isolator's reply, and returns its volumes and variables.
    pub fn unpack(setup: Setup) -> Result<(Vec<Volume>, BTreeMap<String, String>), String> {
        for (name, value) in &setup.variables {
            check_variable(name, value)?;
        }
        let mut sources = setup.volumes.iter().filter_map(|volume| volume.host_path.as_ref());
        match sources.find(|source| !source.starts_with('/')) {
            Some(source) => Err(format!("it mounts the relative path {source:?}")),
            None => Ok((setup.volumes, setup.variables)),
        }
    }
}
