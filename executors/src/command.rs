//! Command executor: runs one task as a command and reports how it goes.
//!
//! Receives `Registered`, `Launch`, `Kill`, `Acknowledged` and `Shutdown` from the agent through its port, and task
//! lifecycle events from its background futures. Task groups fail; framework messages are requests to run commands.
//! Sends `Register` every second until it gets a reply, and again after the agent was silent. Sends only the oldest
//! unacknowledged update, retried every 5 s, which preserves order.
//! Fails when the agent has exited, and the task ends with it. A checkpointing executor reconnects instead, until its
//! recovery timeout expires.

pub(crate) mod checks;
mod hooks;
#[doc(hidden)]
pub mod requests;
mod task;
#[cfg(test)]
mod tests;

use std::{path::PathBuf, process::ExitStatus, sync::Arc, time::Duration};

use libprocess::{CapacityNotice, prelude::*};
use mesos_protocol::{
    ids::{ContainerId, ExecutorId, FrameworkId, TaskId, UpdateUuid},
    messages::agent_executor::{ToAgent, ToExecutor},
    status::{Reason, Source, TaskState, TaskStatus},
    task::TaskInfo,
};

pub(crate) use self::task::task_environment;
use crate::{
    command::task::Task,
    lifecycle,
    runner::{Runner, Started},
    session::{Session, variable},
};

/// `Register` is sent again after this time until it is answered.
pub const REGISTER_EVERY: Duration = secs(1);

/// Updates that the agent has not acknowledged are sent again after this time.
pub const RESEND_EVERY: Duration = secs(5);

/// Interval for reaping zombie processes.
const TIDY_EVERY: Duration = secs(10);

/// The executor exits if a connected agent does not acknowledge the final update within this time.
pub const ACKNOWLEDGE_MAX: Duration = secs(60);

const RESEND: &str = "resend";
const TIDY: &str = "tidy";
const GRACE: &str = "grace";
const COMPLETION: &str = "completion";
const LAST: &str = "last";

/// What an executor needs to start.
#[derive(Clone)]
pub struct Args {
    /// The executor's framework.
    pub framework_id: FrameworkId,
    /// The executor.
    pub executor_id: ExecutorId,
    /// The container of this executor run.
    pub container_id: ContainerId,
    /// The agent's port for executors.
    pub agent: Pid<ToAgent>,
    /// Runs the task.
    pub runner: Arc<dyn Runner>,
    /// Its own environment, which the task gets too.
    pub environment: Vec<(String, String)>,
    /// The task's working folder.
    pub sandbox: PathBuf,
}

/// The messages of the command executor.
#[derive(Debug)]
pub enum Message {
    /// A message from the agent.
    Agent(Sender, ToExecutor),
    /// It is time to register (again).
    Register,
    /// It is time to send updates again.
    Resend,
    /// Time to reap zombie processes.
    Tidy,
    /// The result of starting the task's command.
    Started(Result<Started, String>),
    /// The task's first process ended.
    Ended(Result<ExitStatus, String>),
    /// All remaining processes of the task have exited.
    Gone,
    /// The time between SIGTERM and SIGKILL is over.
    GraceOver,
    /// The task exceeded its maximum completion time.
    TooLong,
    /// The final update was not acknowledged in time.
    NeverAcknowledged,
    /// Background work has finished, such as a check's probe.
    Done,
    /// The outbox to the agent can send again.
    Room(CapacityNotice),
}

/// Runs one task.
pub struct Executor {
    session: Session<Executor>,
    runner: Arc<dyn Runner>,
    environment: Vec<(String, String)>,
    sandbox: PathBuf,
    /// How long the agent waits after `Shutdown`.
    shutdown_grace_period: Duration,
    task: Option<Task>,
    checks: checks::Checks,
    runs: requests::Runs,
    /// The recovery timeout has expired: the executor exits as soon as its task has ended.
    abandoned: bool,
    span: tracing::Span,
}

impl Actor for Executor {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(Message::Agent);
        ctx.every(RESEND_EVERY, RESEND, || Message::Resend);
        ctx.every(TIDY_EVERY, TIDY, || Message::Tidy);
        let agent_id = variable(&args.environment, "MESOS_SLAVE_ID");
        // A command executor has the id of its task.
        let span = tracing::info_span!("executor", task_id = %args.executor_id, framework_id = %args.framework_id, agent_id);
        let ids = (args.framework_id, args.executor_id, args.container_id);
        let mut executor = Executor {
            session: Session::<Self>::new(ids, &args.environment, args.agent, || Message::Register, Message::Room)?,
            abandoned: false,
            span,
            runner: args.runner,
            environment: args.environment,
            sandbox: args.sandbox,
            shutdown_grace_period: Duration::ZERO,
            task: None,
            checks: checks::Checks::default(),
            runs: requests::Runs::new(),
        };
        executor.on_register(ctx);
        Ok(executor)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let _span = self.span.clone().entered();
        match message {
            Message::Agent(sender, message) => return self.on_agent(&sender, message, ctx),
            Message::Register => self.on_register(ctx),
            Message::Resend => self.session.resend(ctx),
            Message::Tidy => self.on_tidy(ctx),
            Message::Started(outcome) => self.on_started(outcome, ctx),
            Message::Ended(outcome) => self.on_ended(outcome, ctx),
            Message::Gone => self.on_gone(ctx),
            Message::GraceOver => self.on_grace_over(ctx),
            Message::TooLong => self.on_too_long(ctx),
            Message::NeverAcknowledged => return Err(Exit::failed("the agent did not acknowledge the final update")),
            Message::Done => {
                self.on_probes_finished(ctx);
                self.send_replies(ctx);
            }
            Message::Room(notice) => self.session.agent.resume(notice, ctx),
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match notice.relation {
            Relation::Monitor(_) => {
                ctx.cancel(LAST);
                self.session.on_agent_down(&notice.reason, ctx)
            }
            Relation::Link | Relation::Child => Ok(()),
        }
    }

    async fn stop(&mut self, _why: &Exit, _ctx: &mut Context<Self>) {
        if self.task.as_ref().is_some_and(|task| !task.is_over()) {
            self.runner.kill().await;
        }
    }

    fn inspect(&self) -> Inspection {
        let task = self.task.as_ref().map(|task| format!("{} {:?}", task.info.task_id, task.phase));
        Inspection::of(&(task, self.session.updates.iter().map(|status| status.state).collect::<Vec<_>>()))
    }
}

impl Executor {
    fn on_agent(&mut self, sender: &Sender, message: ToExecutor, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if !self.session.is_agent(sender) {
            tracing::warn!(?sender, "ignoring a message that is not from an agent");
            return Ok(());
        }
        match message {
            ToExecutor::Registered { container_id, shutdown_grace_period, .. } => {
                self.on_registered(&container_id, shutdown_grace_period, ctx)
            }
            ToExecutor::Launch { task, framework } => self.on_launch(*task, &framework, ctx),
            ToExecutor::Kill { task_id, kill_policy } => {
                self.on_kill(&task_id, kill_policy, ctx);
                Ok(())
            }
            ToExecutor::Acknowledged { task_id, uuid } => {
                self.on_acknowledged(&task_id, uuid, ctx);
                Ok(())
            }
            ToExecutor::Shutdown => {
                self.on_shutdown(ctx);
                Ok(())
            }
            ToExecutor::LaunchGroup { tasks, .. } => {
                self.on_launch_group(tasks, ctx);
                Ok(())
            }
            ToExecutor::Message { data } => {
                self.on_request(&data, ctx);
                Ok(())
            }
            ToExecutor::Error { message } => Err(Exit::failed(format!("the agent reported an error: {message}"))),
            ToExecutor::Heartbeat => Ok(()),
        }
    }

    fn on_register(&mut self, ctx: &mut Context<Self>) {
        if self.session.is_abandoned(ctx) { self.abandon(ctx) } else { self.session.register(ctx) }
    }

    fn on_registered(&mut self, run: &ContainerId, grace: Duration, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.session.on_registered(run, ctx)?;
        self.shutdown_grace_period = grace;
        self.expect_last(ctx);
        Ok(())
    }

    /// Starts the timeout for a connected agent to acknowledge the final update.
    fn expect_last(&mut self, ctx: &mut Context<Self>) {
        if self.session.registered && self.task.as_ref().is_some_and(Task::is_over) {
            ctx.after(ACKNOWLEDGE_MAX, LAST, Message::NeverAcknowledged);
        }
    }

    /// Fails all tasks of the group, since this executor runs only one command.
    fn on_launch_group(&mut self, tasks: Vec<TaskInfo>, ctx: &mut Context<Self>) {
        for task in tasks {
            let why = "Attempted to run a group of tasks using a \"command\" executor".to_owned();
            self.report(task.task_id, TaskState::Failed, None, Some(why), ctx);
        }
    }

    fn on_acknowledged(&mut self, task_id: &TaskId, uuid: UpdateUuid, ctx: &mut Context<Self>) {
        let acknowledged = self.session.on_acknowledged(task_id, uuid, ctx).is_some();
        if acknowledged && self.session.updates.is_empty() && self.task.as_ref().is_some_and(Task::is_over) {
            self.session.agent.post(ToAgent::Exiting, ctx);
            ctx.exit(Exit::Normal);
        }
    }

    /// Keeps an update, and sends it as soon as the agent has those before it.
    fn report(
        &mut self,
        task_id: TaskId,
        state: TaskState,
        reason: Option<Reason>,
        message: Option<String>,
        ctx: &mut Context<Self>,
    ) {
        let status = TaskStatus { reason, message, ..TaskStatus::new(task_id, state, Source::Executor) };
        let mut status = self.session.stamp(status, ctx);
        tracing::debug!(%state, "sending a status update");
        if let Some(task) = self.task.as_ref().filter(|task| task.info.task_id == status.task_id) {
            self.checks.annotate(&task.info, &mut status);
            self.runner.annotate(&mut status);
            if let Some(code) = task.exit_code.filter(|_| task.info.labels.get(lifecycle::LABEL).is_some()) {
                status.labels = status.labels.with(lifecycle::EXIT_CODE_LABEL, code.to_string());
            }
            if task.is_over() {
                self.runner.save_status(&status);
            }
        }
        self.session.update(status, ctx);
    }
}
