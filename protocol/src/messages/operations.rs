//! Between master and agent: reservations, persistent volumes, revocation and decommissioning.
//!
//! The agent owns its reservations and volumes, and registers with resources that include them. The master applies an
//! operation to its own copy first, and corrects that copy from the agent's [`Report`].

use libprocess_wire::Wire;
use serde::{Deserialize, Serialize};

use crate::ids::{AgentId, FrameworkId, OperationId, TaskId, Term, UpdateUuid};
use crate::operation::Operation;
use crate::resources::Resources;

/// Orders commands. An agent ignores a command that is not newer than the last one it handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The master's term.
    pub term: Term,
    /// Counts the commands of that master.
    pub sequence: u64,
}

/// An operation on an agent's resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Identifies the operation and its final status update.
    pub uuid: UpdateUuid,
    /// Absent for an operator's operation.
    pub framework_id: Option<FrameworkId>,
    /// Present if the framework wants feedback.
    pub id: Option<OperationId>,
    /// The operation, with unallocated resources.
    pub operation: Operation,
    /// Why the agent could not apply it.
    pub error: Option<String>,
}

/// From the master to an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ToAgent {
    /// The command's position.
    pub position: Position,
    /// What to do.
    pub command: Command,
}

impl Wire for ToAgent {
    const NAME: &'static str = "mesos.operations.master-to-agent";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

/// A command to an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Applies an operation and reports. Not retried: a later report shows that it was dropped.
    Apply(Box<Record>),
    /// Forgets these acknowledged operations and reports. Repeated while the master tracks operations on the agent.
    Sync(Vec<UpdateUuid>),
    /// Destroys the executor of a revoked task that outlived its grace period. Repeated until the task ends.
    Preempt(FrameworkId, TaskId),
    /// Kills all tasks and exits, for the given reason. Repeated when the agent tries to reregister.
    Terminate(String),
}

/// From an agent to the master: its checkpointed state after a command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The sender.
    pub agent_id: AgentId,
    /// The last command that the report reflects.
    pub position: Position,
    /// All resources, with reservations and volumes.
    pub total: Resources,
    /// Finished and failed operations that are not acknowledged, oldest first.
    pub operations: Vec<Record>,
}

impl Wire for Report {
    const NAME: &'static str = "mesos.operations.agent-to-master";
    const VERSION: u16 = 1;

    precompiled_codec!();
}
