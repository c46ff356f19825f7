//! Messages between agent and executor.

use std::time::Duration;

use libprocess_wire::Wire;
use serde::{Deserialize, Serialize};

use crate::executor::ExecutorInfo;
use crate::framework::FrameworkInfo;
use crate::ids::{AgentId, ContainerId, ExecutorId, FrameworkId, TaskId, UpdateUuid};
use crate::status::TaskStatus;
use crate::task::{KillPolicy, TaskInfo};
use crate::values::Blob;

/// A message from an executor to its agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToAgent {
    /// Registers the executor. Retried by the executor every second until it gets a reply, and after each disconnection.
    Register {
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor.
        executor_id: ExecutorId,
        /// The sender's container. An older run of the executor is rejected.
        container_id: ContainerId,
        /// Tasks without an acknowledged update. The agent resends launches that are missing from this list.
        unacknowledged_tasks: Vec<TaskId>,
        /// Updates that the agent has not acknowledged yet, oldest first.
        unacknowledged_updates: Vec<TaskStatus>,
    },
    /// A task status update with a uuid. Retried by the executor until acknowledged; the agent deduplicates by uuid. Only
    /// one is in flight at a time, which preserves order.
    Update {
        /// The status update.
        status: Box<TaskStatus>,
    },
    /// The executor is exiting with no updates pending. Not retried: the agent sees the process exit.
    Exiting,
    /// An opaque message from an executor to its framework. Not retried: a sender that needs a reply must request one.
    Message {
        /// The payload.
        data: Blob,
    },
    /// A liveness signal. Not retried: the next heartbeat follows.
    Heartbeat,
}

impl Wire for ToAgent {
    const NAME: &'static str = "mesos.executor-to-agent";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

/// A message from an agent to an executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToExecutor {
    /// Confirms registration. If it is lost, the executor registers again and gets the same reply.
    Registered {
        /// The executor's framework.
        framework: Box<FrameworkInfo>,
        /// The executor's description from the framework.
        executor: Box<ExecutorInfo>,
        /// The executor's agent.
        agent_id: AgentId,
        /// The agent's machine.
        hostname: String,
        /// The container of the addressed executor run.
        container_id: ContainerId,
        /// The time that the executor has to shut down.
        shutdown_grace_period: Duration,
    },
    /// Starts a task. Sent again by the agent when the executor registers again and does not know it; the executor starts
    /// each task once.
    Launch {
        /// The task.
        task: Box<TaskInfo>,
        /// The framework's current description.
        framework: Box<FrameworkInfo>,
    },
    /// Kills a task. Sent again by the agent when the executor reregisters, until the task is terminal.
    Kill {
        /// The task to kill.
        task_id: TaskId,
        /// Overrides the task's kill policy.
        kill_policy: Option<KillPolicy>,
    },
    /// The agent has taken responsibility for an update. If it is lost, the executor resends the update and the agent only
    /// acknowledges the duplicate.
    Acknowledged {
        /// The update's task.
        task_id: TaskId,
        /// The acknowledged update.
        uuid: UpdateUuid,
    },
    /// Shuts down the executor and its tasks within the grace period. Not sent again: after that period the agent destroys
    /// the container.
    Shutdown,
    /// Starts tasks together, all or none. Sent again by the agent when the executor registers again and does not know them;
    /// the executor starts each group once.
    LaunchGroup {
        /// At least one.
        tasks: Vec<TaskInfo>,
        /// The framework's current description.
        framework: Box<FrameworkInfo>,
    },
    /// An opaque message from a framework to its executor. Not retried: a sender that needs a reply must request one.
    Message {
        /// The payload.
        data: Blob,
    },
    /// A fatal error. Not retried: the executor exits, or its container is destroyed.
    Error {
        /// A human-readable explanation.
        message: String,
    },
    /// A liveness signal. Not retried: the next heartbeat follows.
    Heartbeat,
}

impl Wire for ToExecutor {
    const NAME: &'static str = "mesos.agent-to-executor";
    const VERSION: u16 = 1;

    precompiled_codec!();
}
