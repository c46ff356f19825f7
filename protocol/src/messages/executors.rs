//! Between master and agent: custom and default executors, whose resources the master accounts for.
//!
//! Command tasks use [`master_agent`] alone.

use libprocess_wire::Wire;
use serde::{Deserialize, Serialize};

use super::master_agent;
use crate::executor::ExecutorInfo;
use crate::framework::FrameworkInfo;
use crate::ids::{AgentId, ExecutorId, FrameworkId, Term};
use crate::task::TaskInfo;

/// One run of an executor. Frameworks reuse executor ids, so a late message must not affect a later run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RunId {
    /// The executor's framework.
    pub framework_id: FrameworkId,
    /// The executor.
    pub executor_id: ExecutorId,
    /// The term of the master that launched it.
    pub term: Term,
    /// Counts the executors that this master has launched.
    pub sequence: u64,
}

/// Tasks that start together, or not at all.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Launch {
    /// The last ping before this message, as in [`master_agent::ToAgent::RunTask`].
    pub after_ping: u64,
    /// The tasks' framework.
    pub framework: FrameworkInfo,
    /// The executor run that gets the tasks.
    pub run: RunId,
    /// Whether the run starts with this launch. Otherwise the tasks are dropped if it has exited.
    pub starts_executor: bool,
    /// The executor's description.
    pub executor: ExecutorInfo,
    /// One task, or the tasks of a group.
    pub tasks: Vec<TaskInfo>,
    /// Whether the tasks are a task group.
    pub is_group: bool,
}

/// From the master to an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ToAgent {
    /// Not retried: the next pong shows a lost launch.
    Launch {
        /// The master's term.
        term: Term,
        /// What to launch.
        launch: Box<Launch>,
    },
    /// Asks for [`ToMaster::Exited`] for each of these runs that the agent does not have. Sent after every pong.
    Reconcile {
        /// The master's term.
        term: Term,
        /// Runs whose launch is no longer in flight.
        runs: Vec<RunId>,
    },
}

impl Wire for ToAgent {
    const NAME: &'static str = "mesos.executors.master-to-agent";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

/// From an agent to the master.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ToMaster {
    /// Replaces [`master_agent::ToMaster::Reregister`] while the agent has executors, so that a new master never offers
    /// their resources.
    Reregister {
        /// The replaced message.
        registration: Box<master_agent::ToMaster>,
        /// The executors that have not exited.
        executors: Vec<(RunId, ExecutorInfo)>,
    },
    /// An executor has exited or never started. [`ToAgent::Reconcile`] repairs the loss of this message.
    Exited {
        /// The sender.
        agent_id: AgentId,
        /// The executor run.
        run: RunId,
        /// The wait status, or -1 if it is unknown.
        status: i32,
    },
}

impl Wire for ToMaster {
    const NAME: &'static str = "mesos.executors.agent-to-master";
    const VERSION: u16 = 1;

    precompiled_codec!();
}
