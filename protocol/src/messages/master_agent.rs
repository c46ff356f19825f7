//! Messages between master and agent.

use std::time::Duration;

use libprocess_wire::Wire;
use serde::{Deserialize, Serialize};

use crate::agent::AgentInfo;
use crate::framework::FrameworkInfo;
use crate::ids::{AgentId, ClusterId, ExecutorId, FrameworkId, TaskId, Term, UpdateUuid};
use crate::status::StatusUpdate;
use crate::task::{KillPolicy, Task, TaskInfo};
use crate::values::Blob;

/// A message from an agent to the master.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToMaster {
    /// Registers a new agent. Retried by the agent with backoff until it gets a reply.
    Register {
        /// The agent's description, without an id.
        info: Box<AgentInfo>,
        /// The release version.
        version: String,
    },
    /// Reregisters an admitted agent. Retried by the agent with backoff until it gets a reply.
    Reregister {
        /// The agent's id.
        agent_id: AgentId,
        /// The cluster that admitted it.
        cluster_id: ClusterId,
        /// The agent's description.
        info: Box<AgentInfo>,
        /// The release version.
        version: String,
        /// All tasks that are not terminal, or whose last update is not acknowledged.
        tasks: Vec<Task>,
        /// The frameworks of these tasks.
        frameworks: Vec<FrameworkInfo>,
    },
    /// Answers a ping. Not sent again: the next ping brings the next one.
    Pong {
        /// The agent's id.
        agent_id: AgentId,
        /// The ping that is answered.
        seq: u64,
        /// All tasks that are not terminal, or whose last update is not acknowledged, when it answers. A task that was sent
        /// before this ping and is not among them never arrived, and never will: see `RunTask`.
        tasks: Vec<(FrameworkId, TaskId)>,
    },
    /// A task status update. Retried by the agent with backoff until the framework acknowledges it. Only the oldest
    /// unacknowledged update of each task is in flight.
    StatusUpdate {
        /// Where the task runs.
        agent_id: AgentId,
        /// The status update.
        update: Box<StatusUpdate>,
    },
    /// An executor exited. Not retried: its tasks have their own updates, and each reregistration lists what is running.
    ExecutorExited {
        /// The executor's agent.
        agent_id: AgentId,
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor.
        executor_id: ExecutorId,
        /// As returned by `wait`; -1 if it never ran.
        status: i32,
    },
    /// Unregisters the agent permanently. Not retried: if it is lost, the agent's pings time out.
    Unregister {
        /// The agent's id.
        agent_id: AgentId,
    },
    /// An opaque message from an executor to its framework. Not retried: a sender that needs a reply must request one.
    ExecutorMessage {
        /// The executor's agent.
        agent_id: AgentId,
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor.
        executor_id: ExecutorId,
        /// The payload.
        data: Blob,
    },
    /// The highest term that the agent has seen; it ignores masters with a lower one. Such a master has a stale registry and
    /// moves to a higher term. Sent by the agent before each `Reregister`.
    HeardTerm {
        /// Terms are comparable only within one cluster.
        cluster_id: ClusterId,
        /// The highest term seen.
        term: Term,
    },
}

impl Wire for ToMaster {
    const NAME: &'static str = "mesos.agent-to-master";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

/// A message from the master to an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToAgent {
    /// The agent is admitted. If it is lost, the agent registers again and gets the same answer.
    Registered {
        /// The master's term.
        term: Term,
        /// The cluster that it belongs to from now on.
        cluster_id: ClusterId,
        /// The assigned id.
        agent_id: AgentId,
        /// Time without a ping after which the agent considers itself disconnected: ping interval times allowed misses, 75 s
        /// by default.
        ping_timeout: Duration,
    },
    /// The agent is readmitted. If it is lost, the agent registers again and gets the same answer.
    Reregistered {
        /// The master's term.
        term: Term,
        /// The cluster that it belongs to.
        cluster_id: ClusterId,
        /// The agent's id.
        agent_id: AgentId,
        /// Time without a ping after which the agent considers itself disconnected.
        ping_timeout: Duration,
        /// Tasks that the master has on this agent but the agent did not list. The agent reports their state.
        reconcile: Vec<(FrameworkId, TaskId)>,
    },
    /// The agent is not admitted. If it is lost, the agent registers again and gets the same answer.
    Refused {
        /// The master's term.
        term: Term,
        /// A human-readable explanation.
        reason: String,
        /// Whether the agent must shut down with all its tasks instead of retrying later.
        shutdown: bool,
    },
    /// A liveness probe. Not retried: the next one follows after the ping interval.
    Ping {
        /// The master's term.
        term: Term,
        /// Counts the pings of this master to this agent, from 1.
        seq: u64,
        /// False if the master does not count the agent as connected: then it registers again.
        connected: bool,
    },
    /// Starts a task. Not sent again: if it is lost, the agent's next pong does not name the task and the master reports
    /// it as dropped. So that it cannot start after that, an agent that has answered a later ping than `after_ping`
    /// ignores it, and it starts each task once.
    RunTask {
        /// The master's term.
        term: Term,
        /// The last ping that the master sent before it; 0 if there was none.
        after_ping: u64,
        /// The task's framework.
        framework: Box<FrameworkInfo>,
        /// The task.
        task: Box<TaskInfo>,
    },
    /// Kills a task. The master sends it again when the agent registers again, and with each pong that still names the task.
    KillTask {
        /// The master's term.
        term: Term,
        /// The task's framework.
        framework_id: FrameworkId,
        /// The task to kill.
        task_id: TaskId,
        /// Overrides the task's kill policy.
        kill_policy: Option<KillPolicy>,
    },
    /// Acknowledges a status update. If it is lost, the agent resends the update and the framework only acknowledges the
    /// duplicate.
    Acknowledge {
        /// The master's term.
        term: Term,
        /// The task's framework.
        framework_id: FrameworkId,
        /// The update's task.
        task_id: TaskId,
        /// The acknowledged update.
        uuid: UpdateUuid,
    },
    /// A framework subscribed again: its description may be new, and the oldest update of each of its tasks should be
    /// sent at once. If it is lost, the updates come with the agent's next try, and the description with the next launch.
    UpdateFramework {
        /// The master's term.
        term: Term,
        /// The current description, with the id.
        framework: Box<FrameworkInfo>,
    },
    /// Ends all tasks and executors of a framework. The master sends it again when the agent registers again or names a
    /// task of that framework in a pong.
    ShutdownFramework {
        /// The master's term.
        term: Term,
        /// The framework to shut down.
        framework_id: FrameworkId,
    },
    /// Shuts down the agent and all its tasks. The master sends it again whenever that agent reconnects.
    Shutdown {
        /// The master's term.
        term: Term,
        /// A human-readable explanation.
        reason: String,
    },
    /// An opaque message from a framework to its executor. Not retried: a sender that needs a reply must request one.
    FrameworkMessage {
        /// The master's term.
        term: Term,
        /// The sending framework.
        framework_id: FrameworkId,
        /// The executor.
        executor_id: ExecutorId,
        /// The payload.
        data: Blob,
    },
    /// Shuts down an executor and its tasks. Not retried: the framework is notified of the exit, and otherwise repeats the
    /// call.
    ShutdownExecutor {
        /// The master's term.
        term: Term,
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor.
        executor_id: ExecutorId,
    },
}

impl Wire for ToAgent {
    const NAME: &'static str = "mesos.master-to-agent";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

impl ToAgent {
    /// The term of the master that sent it.
    pub const fn term(&self) -> Term {
        match self {
            ToAgent::Registered { term, .. }
            | ToAgent::Reregistered { term, .. }
            | ToAgent::Refused { term, .. }
            | ToAgent::Ping { term, .. }
            | ToAgent::RunTask { term, .. }
            | ToAgent::KillTask { term, .. }
            | ToAgent::Acknowledge { term, .. }
            | ToAgent::UpdateFramework { term, .. }
            | ToAgent::ShutdownFramework { term, .. }
            | ToAgent::Shutdown { term, .. }
            | ToAgent::FrameworkMessage { term, .. }
            | ToAgent::ShutdownExecutor { term, .. } => *term,
        }
    }
}
