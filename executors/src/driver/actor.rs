//! The actor between an executor and its agent. It outlives the executor until the last update is acknowledged.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    time::Duration,
};

use libprocess::{CapacityNotice, Outbox, prelude::*};
use mesos_protocol::{
    ids::{TaskId, UpdateUuid},
    messages::agent_executor::{ToAgent, ToExecutor},
    status::{Source, TaskState, TaskStatus},
    task::TaskInfo,
    values::Blob,
};

use super::{
    EXECUTOR, Event, Subscription,
    blocked::{self, LiveTasks},
};
use crate::{
    command::{ACKNOWLEDGE_MAX, RESEND_EVERY},
    entry::Identity,
    session::{ABANDONED, Session},
};

/// The limit for unhandled events, and for unacknowledged updates.
const QUEUE_MAX: usize = 100_000;

/// How long a repeated launch may still be in the network.
const LATE_LAUNCH: Duration = secs(60);

const DRAIN: &str = "drain";

#[derive(Debug)]
pub(crate) enum Message {
    /// The executor has started. The reply is the driver's exit reason.
    Attach(Reply<Exit>),
    Agent(Sender, ToExecutor),
    /// The HTTP event stream has ended.
    Disconnected(Exit),
    Update(Box<TaskStatus>),
    /// The reply follows the agent's acknowledgement.
    AwaitedUpdate(Box<TaskStatus>, Reply<()>),
    Send(Blob),
    Register,
    Resend,
    Forget(TaskId),
    /// A killed task should have ended by now.
    Overdue(TaskId),
    Probed {
        task_id: TaskId,
        is_blocked: bool,
    },
    GiveUp(Exit),
    AgentCapacity(CapacityNotice),
    ExecutorCapacity(CapacityNotice),
}

pub(super) struct DriverActor<M: From<Event> + Debug + Send + 'static> {
    session: Session<Self>,
    executor: Outbox<Self, M>,
    monitor: Option<u64>,
    /// Tasks whose launch the agent may repeat.
    tasks: BTreeSet<TaskId>,
    live_tasks: LiveTasks,
    awaited: BTreeMap<UpdateUuid, Reply<()>>,
    shutdown_grace_period: Duration,
    executor_exit: Option<Exit>,
    /// Why the agent will accept no more updates.
    abandoned: Option<Exit>,
    done: Option<Reply<Exit>>,
}

impl<M: From<Event> + Debug + Send + 'static> Actor for DriverActor<M> {
    type Args = (Identity, Vec<(String, String)>, Pid<ToAgent>);
    type Message = Message;

    async fn start((identity, environment, agent): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(Message::Agent);
        ctx.every(RESEND_EVERY, "resend", || Message::Resend);
        let ids = (identity.framework_id, identity.executor_id, identity.container_id);
        Ok(DriverActor {
            session: Session::<Self>::new(ids, &environment, agent, || Message::Register, Message::AgentCapacity)?,
            executor: Outbox::new(QUEUE_MAX, Message::ExecutorCapacity),
            monitor: None,
            tasks: BTreeSet::new(),
            live_tasks: LiveTasks::default(),
            awaited: BTreeMap::new(),
            shutdown_grace_period: Duration::ZERO,
            executor_exit: None,
            abandoned: None,
            done: None,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Attach(done) => {
                self.done = Some(done);
                let executor =
                    ctx.node().find::<M>(EXECUTOR).ok_or_else(|| Exit::failed("the executor exited while starting"))?;
                self.monitor = Some(ctx.monitor(&executor));
                self.executor.set_receiver(Some(executor));
                self.session.register(ctx);
            }
            Message::Agent(sender, message) if self.session.is_agent(&sender) => self.on_agent(message, ctx)?,
            Message::Agent(sender, _) => tracing::warn!(?sender, "ignoring a message that is not from an agent"),
            Message::Disconnected(cause) => self.disconnect(Session::on_disconnected, &cause, ctx),
            Message::Update(status) => self.update(*status, None, ctx),
            Message::AwaitedUpdate(status, reply) => self.update(*status, Some(reply), ctx),
            Message::Overdue(task_id) if self.live_tasks.contains(&task_id) => {
                ctx.pipe(blocked::probe(ctx.node()), |is_blocked| Message::Probed { task_id, is_blocked });
            }
            Message::Probed { task_id, is_blocked: true } if self.live_tasks.contains(&task_id) => {
                self.give_up_on(task_id, ctx)
            }
            Message::Probed { task_id, is_blocked: false } => {
                ctx.after(blocked::PROBE_INTERVAL, ("overdue", &task_id), Message::Overdue(task_id.clone()));
            }
            Message::Overdue(_) | Message::Probed { .. } => {}
            Message::Send(data) => drop(self.session.agent.post(ToAgent::Message { data }, ctx)),
            Message::Register if self.monitor.is_none() || self.abandoned.is_some() => {}
            Message::Register if self.session.is_abandoned(ctx) => self.abandon(Exit::failed(ABANDONED), ctx),
            Message::Register => self.session.register(ctx),
            Message::Resend => self.session.resend(ctx),
            Message::Forget(task_id) => drop(self.tasks.remove(&task_id)),
            Message::GiveUp(cause) => return Err(cause),
            Message::AgentCapacity(notice) => self.session.agent.resume(notice, ctx),
            Message::ExecutorCapacity(notice) => self.executor.resume(notice, ctx),
        }
        if self.session.updates.len().max(self.executor.waiting().len()) >= QUEUE_MAX {
            return Err(Exit::failed(format!("the executor has {QUEUE_MAX} unacknowledged updates or unhandled events")));
        }
        self.exit_if_done(ctx);
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match notice.relation {
            Relation::Monitor(monitor) if Some(monitor) == self.monitor => {
                self.executor_exit = Some(notice.reason);
                self.limit_drain(ctx);
            }
            Relation::Monitor(_) => self.disconnect(Session::on_agent_down, &notice.reason, ctx),
            Relation::Link | Relation::Child => {}
        }
        self.exit_if_done(ctx);
        Ok(())
    }

    async fn stop(&mut self, why: &Exit, _ctx: &mut Context<Self>) {
        self.done.take().into_iter().for_each(|done| done.send(why.clone()));
    }

    fn inspect(&self) -> Inspection {
        let (subscribed, updates) = (self.session.registered, self.session.updates.len());
        Inspection(
            serde_json::json!({ "subscribed": subscribed, "tasks": self.tasks.len(), "unacknowledged_updates": updates }),
        )
    }
}

impl<M: From<Event> + Debug + Send + 'static> DriverActor<M> {
    fn update(&mut self, status: TaskStatus, acknowledged: Option<Reply<()>>, ctx: &mut Context<Self>) {
        if status.state.is_terminal() {
            self.live_tasks.remove(&status.task_id);
        }
        let status = self.session.stamp(status, ctx);
        self.awaited.extend(status.uuid.zip(acknowledged));
        self.session.update(status, ctx);
    }

    /// A thread can be ended only with its process. The agent then reports the other tasks as failed.
    fn give_up_on(&mut self, task_id: TaskId, ctx: &mut Context<Self>) {
        let why = "the executor's thread was blocked after the grace period of a kill, so the executor exits";
        tracing::error!(task = %task_id, "{why}");
        self.update(TaskStatus::new(task_id, TaskState::Killed, Source::Executor).message(why), None, ctx);
        self.executor_exit = Some(Exit::failed(why));
        self.limit_drain(ctx);
    }

    fn on_agent(&mut self, message: ToExecutor, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let registered = self.session.registered;
        let event = match message {
            ToExecutor::Registered { .. } if registered => None,
            ToExecutor::Registered { framework, executor, agent_id, hostname, container_id, shutdown_grace_period } => {
                self.session.on_registered(&container_id, ctx)?;
                self.shutdown_grace_period = shutdown_grace_period;
                self.limit_drain(ctx);
                let (framework, executor) = (*framework, *executor);
                Some(Event::Subscribed(Box::new(Subscription {
                    framework,
                    executor,
                    agent_id,
                    hostname,
                    shutdown_grace_period,
                })))
            }
            // The agent repeats launches after the next registration.
            ToExecutor::Launch { .. } | ToExecutor::LaunchGroup { .. } if !registered => None,
            ToExecutor::Launch { task, .. } => self.add_task(&task).then_some(Event::Launch(task)),
            ToExecutor::LaunchGroup { mut tasks, .. } => {
                tasks.retain(|task| self.add_task(task));
                (!tasks.is_empty()).then_some(Event::LaunchGroup(tasks))
            }
            ToExecutor::Kill { task_id, kill_policy } => {
                if let Some(grace) = self.live_tasks.on_kill(&task_id, kill_policy, ctx.clock().now()) {
                    ctx.after(grace, ("overdue", &task_id), Message::Overdue(task_id.clone()));
                }
                self.tasks.contains(&task_id).then_some(Event::Kill { task_id, kill_policy })
            }
            ToExecutor::Acknowledged { task_id, uuid } => {
                if let Some(reply) = self.awaited.remove(&uuid) {
                    reply.send(());
                }
                if self.session.on_acknowledged(&task_id, uuid, ctx).is_some_and(|status| status.state.is_terminal()) {
                    // The HTTP client, which is on this node, never repeats a launch.
                    if self.session.agent.receiver().is_some_and(|agent| agent.address().node == ctx.node().address()) {
                        self.tasks.remove(&task_id);
                    } else {
                        ctx.after(LATE_LAUNCH, ("forget", &task_id), Message::Forget(task_id.clone()));
                    }
                }
                self.limit_drain(ctx);
                None
            }
            ToExecutor::Message { data } => Some(Event::Message(data)),
            ToExecutor::Shutdown if registered => Some(Event::Shutdown),
            ToExecutor::Shutdown => {
                self.abandon(Exit::Normal, ctx);
                None
            }
            ToExecutor::Error { message } => return Err(Exit::failed(format!("the agent reported an error: {message}"))),
            ToExecutor::Heartbeat => None,
        };
        if let Some(event) = event {
            self.executor.post(event.into(), ctx);
        }
        Ok(())
    }

    /// Returns whether the task is new.
    fn add_task(&mut self, task: &TaskInfo) -> bool {
        let is_new =
            self.tasks.insert(task.task_id.clone()) && self.session.unacknowledged_tasks.insert(task.task_id.clone());
        if is_new {
            self.live_tasks.insert(task);
        }
        is_new
    }

    fn disconnect(
        &mut self,
        reconnect: impl FnOnce(&mut Session<Self>, &Exit, &mut Context<Self>) -> Result<(), Exit>,
        cause: &Exit,
        ctx: &mut Context<Self>,
    ) {
        ctx.cancel(DRAIN);
        if self.session.registered {
            self.executor.post(Event::Disconnected.into(), ctx);
        }
        if let Err(cause) = reconnect(&mut self.session, cause, ctx) {
            self.abandon(cause, ctx);
        }
    }

    /// Shuts the executor down without an agent to enforce the grace period.
    fn abandon(&mut self, cause: Exit, ctx: &mut Context<Self>) {
        if self.abandoned.is_none() {
            self.abandoned = Some(cause.clone());
            self.executor.post(Event::Shutdown.into(), ctx);
            ctx.after(self.shutdown_grace_period, "shutdown", Message::GiveUp(cause));
        }
    }

    fn limit_drain(&self, ctx: &mut Context<Self>) {
        if self.executor_exit.is_some() && self.session.registered {
            ctx.after(
                ACKNOWLEDGE_MAX,
                DRAIN,
                Message::GiveUp(Exit::failed("the agent did not acknowledge the final update")),
            );
        }
    }

    fn exit_if_done(&self, ctx: &mut Context<Self>) {
        match (&self.executor_exit, &self.abandoned) {
            (Some(_), Some(cause)) => ctx.exit(cause.clone()),
            // The executor's last updates may still be in the mailbox.
            (Some(exit), None) if self.session.updates.is_empty() && ctx.mailbox_len() == 0 => ctx.exit(exit.clone()),
            _ => {}
        }
    }
}
