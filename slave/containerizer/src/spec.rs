//! What runs in a container, and with which resources.

use mesos_protocol::container::ContainerInfo;
use mesos_protocol::resources::{ResourceLimits, Resources};
use mesos_protocol::task::{CommandInfo, Uri};

/// The contents of a container. The default is a command executor without limits.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ContainerSpec {
    /// The container's first process.
    pub executor: ExecutorProgram,
    /// The command of a command task. An image's entry point and user apply where it names none.
    pub command: Option<CommandInfo>,
    /// Files to fetch into the sandbox before the executor starts.
    pub uris: Vec<Uri>,
    /// The task's container settings for a command task, otherwise the executor's.
    pub container: Option<ContainerInfo>,
    /// The resources of the executor and its tasks, including persistent volumes.
    pub resources: Resources,
    /// Upper limits, where they differ from `resources`.
    pub limits: ResourceLimits,
    /// The principal of the executor's framework, which is recorded with the sandbox.
    pub principal: Option<String>,
    /// It runs until it is stopped, so its output is a log and no result.
    pub is_service: bool,
}

impl ContainerSpec {
    /// What the agent adds to a command task's resources and limits for its executor.
    pub fn command_executor_resources() -> Resources {
        Resources::none().cpus(0.1).mem(mesos_protocol::values::MiB(32))
    }
}

/// The program that runs as a container's executor.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub enum ExecutorProgram {
    /// The built-in executor for one command task.
    #[default]
    Command,
    /// The built-in executor for task groups.
    Default,
    /// A framework's own program.
    Custom(CommandInfo),
    /// The built-in executor for the items of a batch job. [`ContainerSpec::command`] has their user and environment.
    Batch,
    /// The built-in executor for the processes of an Aurora task. [`ContainerSpec::command`] has their user and environment.
    Thermos,
}
