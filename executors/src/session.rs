//! An executor's side of the agent protocol: registration, reconnection and reliable status updates.

use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

use libprocess::{CapacityNotice, Outbox, prelude::*};
use mesos_protocol::{
    ids::{ContainerId, ExecutorId, FrameworkId, TaskId, UpdateUuid},
    messages::{
        agent_executor::ToAgent,
        task_nodes::{CREDENTIAL_VARIABLE, NAME_VARIABLE, node_name},
    },
    status::{Reason, Source, TaskStatus},
    units::parse_duration,
};

use crate::command::REGISTER_EVERY;

/// Messages that wait for the agent's mailbox. Updates beyond this are resent later.
const WAITING_MAX: usize = 256;

const REGISTER: &str = "register";

pub(crate) const ABANDONED: &str = "the agent did not return within --recovery_timeout";

pub(crate) fn variable<'a>(environment: &'a [(String, String)], name: &str) -> Option<&'a str> {
    environment.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
}

/// Names the actor nodes of one of an executor's commands, if the executor is in a group.
pub(crate) fn name_nodes(environment: &mut Vec<(String, String)>, name: &str) {
    if variable(environment, CREDENTIAL_VARIABLE).is_some() {
        environment.push((NAME_VARIABLE.to_owned(), node_name(name)));
    }
}

/// Part of the state of the actor `A`.
pub(crate) struct Session<A: Actor> {
    ids: (FrameworkId, ExecutorId, ContainerId),
    pub(crate) agent: Outbox<A, ToAgent>,
    /// Makes the message on which `A` calls [`Session::register`].
    retry: fn() -> A::Message,
    monitoring: bool,
    pub(crate) registered: bool,
    /// Tasks without an acknowledged update.
    pub(crate) unacknowledged_tasks: BTreeSet<TaskId>,
    /// Unacknowledged updates. Only the first is in flight, which keeps their order.
    pub(crate) updates: VecDeque<TaskStatus>,
    /// How long to wait for a restarted agent. `None` without checkpointing.
    pub(crate) recovery_timeout: Option<Duration>,
    disconnected_at: Option<Duration>,
}

impl<A: Actor> Session<A> {
    pub(crate) fn new(
        ids: (FrameworkId, ExecutorId, ContainerId),
        environment: &[(String, String)],
        agent: Pid<ToAgent>,
        retry: fn() -> A::Message,
        notice: fn(CapacityNotice) -> A::Message,
    ) -> Result<Self, Exit> {
        let checkpoint = variable(environment, "MESOS_CHECKPOINT") == Some("1");
        let recovery_timeout = variable(environment, "MESOS_RECOVERY_TIMEOUT").filter(|_| checkpoint);
        Ok(Session {
            ids,
            agent: Outbox::new(WAITING_MAX, notice).to(agent),
            retry,
            monitoring: false,
            registered: false,
            unacknowledged_tasks: BTreeSet::new(),
            updates: VecDeque::new(),
            recovery_timeout: recovery_timeout.map(parse_duration).transpose().map_err(Exit::failed)?,
            disconnected_at: None,
        })
    }

    /// Whether the sender is an agent, or the actor on this node that stands in for it.
    pub(crate) fn is_agent(&self, sender: &Sender) -> bool {
        let pids = sender.pid.as_ref().zip(self.agent.receiver());
        matches!(sender.role, Role::Agent | Role::Anyone)
            || pids
                .is_some_and(|(from, agent)| from.address().with_incarnation(None) == agent.address().with_incarnation(None))
    }

    /// Whether the recovery timeout has expired.
    pub(crate) fn is_abandoned(&self, ctx: &Context<A>) -> bool {
        self.recovery_timeout.zip(self.disconnected_at).is_some_and(|(timeout, since)| ctx.clock().now() - since >= timeout)
    }

    pub(crate) fn register(&mut self, ctx: &mut Context<A>) {
        if self.registered {
            return;
        }
        self.monitor_agent(ctx);
        let (framework_id, executor_id, container_id) = self.ids.clone();
        let register = ToAgent::Register {
            framework_id,
            executor_id,
            container_id,
            unacknowledged_tasks: self.unacknowledged_tasks.iter().cloned().collect(),
            unacknowledged_updates: self.updates.iter().cloned().collect(),
        };
        self.agent.waiting().retain(|waiting| !matches!(waiting, ToAgent::Register { .. }));
        self.agent.post(register, ctx);
        ctx.after(REGISTER_EVERY, REGISTER, (self.retry)());
    }

    fn monitor_agent(&mut self, ctx: &mut Context<A>) {
        if let Some(agent) = self.agent.receiver().filter(|_| !self.monitoring) {
            ctx.monitor(agent);
            self.monitoring = true;
        }
    }

    pub(crate) fn on_registered(&mut self, container_id: &ContainerId, ctx: &mut Context<A>) -> Result<(), Exit> {
        if *container_id != self.ids.2 {
            return Err(Exit::failed(format!("the agent registered container {container_id}, but this is {}", self.ids.2)));
        }
        self.registered = true;
        // The monitor may have fired since the request. Without one, the executor would miss the agent's next restart.
        self.monitor_agent(ctx);
        ctx.cancel(REGISTER);
        if self.disconnected_at.take().is_some() {
            self.resend(ctx);
        }
        Ok(())
    }

    /// The agent's monitor has fired.
    pub(crate) fn on_agent_down(&mut self, reason: &Exit, ctx: &mut Context<A>) -> Result<(), Exit> {
        self.monitoring = false;
        self.on_disconnected(reason, ctx)
    }

    /// Starts reconnecting. Fails if the agent has exited and will not recover this executor.
    pub(crate) fn on_disconnected(&mut self, reason: &Exit, ctx: &mut Context<A>) -> Result<(), Exit> {
        if *reason != Exit::NodeLost && self.recovery_timeout.is_none() {
            return Err(Exit::failed(format!("the agent is gone: {reason}")));
        }
        if std::mem::take(&mut self.registered) {
            tracing::warn!("lost the connection to the agent; tasks keep running");
        }
        self.disconnected_at.get_or_insert(ctx.clock().now());
        // Hundreds of executors may wait for one agent, so they poll slowly. A restarted agent wakes them with a signal.
        let delay = REGISTER_EVERY + self.recovery_timeout.map_or(Duration::ZERO, |_| ctx.random().duration(REGISTER_EVERY));
        ctx.after(delay, REGISTER, (self.retry)());
        Ok(())
    }

    /// Fills in the fields that every update needs.
    pub(crate) fn stamp(&self, mut status: TaskStatus, ctx: &Context<A>) -> TaskStatus {
        status.source = Some(Source::Executor);
        status.timestamp.get_or_insert_with(|| ctx.clock().since_epoch());
        status.uuid.get_or_insert_with(|| UpdateUuid::from_random(ctx.random().bytes()));
        status.executor(self.ids.1.clone())
    }

    /// Queues a stamped update. A check result replaces a waiting one, so a flapping check cannot fill the queue.
    pub(crate) fn update(&mut self, status: TaskStatus, ctx: &mut Context<A>) {
        if matches!(status.reason, Some(Reason::TaskCheckStatusUpdated | Reason::TaskHealthCheckStatusUpdated)) {
            let older = self.updates.iter().rposition(|older| {
                older.task_id == status.task_id && (older.state, older.reason) == (status.state, status.reason)
            });
            if let Some(position) = older.filter(|position| *position > 0) {
                self.updates.remove(position);
            }
        }
        self.updates.push_back(status);
        if self.updates.len() == 1 {
            self.send_oldest(ctx);
        }
    }

    /// Returns the acknowledged update, unless the acknowledgement is a duplicate.
    pub(crate) fn on_acknowledged(
        &mut self,
        task_id: &TaskId,
        uuid: UpdateUuid,
        ctx: &mut Context<A>,
    ) -> Option<TaskStatus> {
        let position = self.updates.iter().position(|status| status.task_id == *task_id && status.uuid == Some(uuid))?;
        self.unacknowledged_tasks.remove(task_id);
        let status = self.updates.remove(position);
        self.send_oldest(ctx);
        status
    }

    pub(crate) fn resend(&mut self, ctx: &mut Context<A>) {
        if self.registered {
            self.send_oldest(ctx);
        }
    }

    fn send_oldest(&mut self, ctx: &mut Context<A>) {
        self.agent.waiting().retain(|waiting| !matches!(waiting, ToAgent::Update { .. }));
        if let Some(status) = self.updates.front() {
            self.agent.post(ToAgent::Update { status: Box::new(status.clone()) }, ctx);
        }
    }
}
