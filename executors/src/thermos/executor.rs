//! The executor's actor: takes its one task, starts its processes and checks its health. `stopping.rs` ends the task.

use std::{collections::VecDeque, process::ExitStatus, sync::Arc, time::Duration};

use futures_util::future::{AbortHandle, abortable};
use libprocess::{collections::Collect, os::process::describe_status, prelude::*};
use mesos_protocol::{
    container::Secret,
    ids::TaskId,
    status::{Source, TaskState, TaskStatus},
    task::{CommandInfo, SERVICE_OUTPUT_VARIABLE, TaskInfo, VariableValue},
};
use parking_lot::Mutex;

use super::{
    Data, Description, Host, Logs,
    description::{Destination, Logger, Rotation},
    health::{Health, Probe, Verdict},
    plan::{Plan, Stage},
    run::{self, Run},
    stopping::ShutdownRequest,
};
use crate::{
    command::task_environment,
    driver::{Driver, Event, Subscription},
    entry::Identity,
    kill_policy::SHUTDOWN_RESERVE,
    runner::TaskCommand,
    session::name_nodes,
};

/// The executor exits if a connected agent sends no task within this time.
const LAUNCH_TIMEOUT: Duration = secs(60);
const REAP_INTERVAL: Duration = secs(10);
/// How many runs of a service's process keep their files in `.logs`.
const KEPT_RUNS: u64 = 5;

const IDLE: &str = "idle";
const NEXT_RUN: &str = "next run";

#[derive(Debug)]
pub(super) enum Message {
    Event(Event),
    Idle,
    Reap,
    /// The pause before a run is over, or background work is done.
    Advance,
    /// A run of the process at this position has ended.
    Ended(usize, Result<ExitStatus, String>),
    /// A health probe has ended, with this failure.
    Probed(Option<String>),
    /// The task had this long to react to a shutdown request.
    Requested(Duration),
    Escalate,
    /// Nothing of the regular processes is left.
    Terminated,
    Deadline,
    /// Nothing of the task is left.
    Gone,
}

impl From<Event> for Message {
    fn from(event: Event) -> Message {
        Message::Event(event)
    }
}

/// In the order in which a task passes through them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Active,
    /// The HTTP shutdown protocol runs.
    Requesting,
    /// The regular processes have got SIGTERM.
    Terminating,
    Finalizing,
    /// Whatever is left gets SIGKILL.
    Killing,
}

pub(super) struct Task {
    pub(super) id: TaskId,
    instance: u32,
    pub(super) driver: Driver,
    pub(super) host: Arc<dyn Host>,
    pub(super) description: Description,
    /// The environment and the sandbox of all its commands.
    template: TaskCommand,
    pub(super) plan: Plan,
    pub(super) phase: Phase,
    health: Option<Health>,
    pub(super) probe: Option<AbortHandle>,
    has_reported_running: bool,
    pub(super) requests: VecDeque<ShutdownRequest>,
    /// When everything gets SIGKILL.
    pub(super) deadline: Option<Duration>,
    /// The terminal update, from when the task begins to stop.
    pub(super) end: Option<TaskStatus>,
}

pub(super) struct ThermosExecutor {
    driver: Driver,
    environment: Vec<(String, String)>,
    host: Arc<dyn Host>,
    subscription: Option<Box<Subscription>>,
    task: Option<Task>,
}

impl Actor for ThermosExecutor {
    type Args = (Driver, Vec<(String, String)>, Arc<Mutex<Option<Box<dyn Host>>>>);
    type Message = Message;

    async fn start((driver, mut environment, host): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let host = host.lock().take().ok_or_else(|| Exit::failed("the Thermos executor cannot restart"))?;
        environment.retain(|(name, _)| name != "MESOS_EXECUTOR_TYPE");
        ctx.every(REAP_INTERVAL, "reap", || Message::Reap);
        Ok(ThermosExecutor { driver, environment, host: host.into(), subscription: None, task: None })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match (message, &mut self.task) {
            (Message::Event(event), _) => self.on_event(event, ctx).await?,
            (Message::Idle, None) => ctx.exit(Exit::Normal),
            (Message::Reap, _) => ctx.pipe(self.host.has_processes(), |_| Message::Advance),
            (Message::Ended(position, ended), Some(task)) => task.on_ended(position, &ended, ctx),
            (Message::Probed(failure), Some(task)) => task.on_probed(failure, ctx).await?,
            (Message::Requested(wait), Some(task)) => task.on_requested(wait, ctx),
            (Message::Escalate, Some(task)) => task.escalate(ctx),
            (Message::Terminated, Some(task)) => task.on_terminated(),
            (Message::Deadline, Some(task)) => task.on_deadline(ctx),
            (Message::Gone, Some(task)) => task.on_gone(ctx).await?,
            (Message::Idle | Message::Advance, _) | (_, None) => {}
        }
        match &mut self.task {
            Some(task) => task.advance(ctx).await,
            None => Ok(()),
        }
    }

    async fn exited(&mut self, notice: ExitNotice, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match notice.reason {
            Exit::Normal => Ok(()),
            reason => Err(Exit::failed(format!("the actor of a process has exited: {reason}"))),
        }
    }

    async fn stop(&mut self, _why: &Exit, _ctx: &mut Context<Self>) {
        self.host.kill().await;
    }

    fn inspect(&self) -> Inspection {
        let Some(task) = &self.task else { return Inspection(serde_json::json!({ "task": null })) };
        let processes = task.plan.entries.iter().map(|entry| (&entry.process.name, entry)).collect_map();
        Inspection(serde_json::json!({
            "task": task.id.as_str(),
            "phase": format!("{:?}", task.phase).to_lowercase(),
            "processes": processes,
            "health": task.health.as_ref().map(Health::inspect),
        }))
    }
}

impl ThermosExecutor {
    async fn on_event(&mut self, event: Event, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match (event, &mut self.task, &self.subscription) {
            (Event::Subscribed(subscription), ..) => {
                self.subscription = Some(subscription);
                ctx.after(LAUNCH_TIMEOUT, IDLE, Message::Idle);
            }
            (Event::Disconnected, ..) => ctx.cancel(IDLE),
            (Event::Launch(info), None, Some(subscription)) => match self.prepare(&info, subscription) {
                Ok(task) => self.task.insert(task).begin(ctx).await?,
                Err(cause) => {
                    self.fail(&info, &cause).await?;
                    ctx.exit(Exit::Normal);
                }
            },
            (Event::Launch(info), ..) => self.fail(&info, "A Thermos executor runs only one task").await?,
            (Event::LaunchGroup(tasks), ..) => {
                for info in tasks {
                    self.fail(&info, "A Thermos executor runs no task groups").await?;
                }
            }
            (Event::Kill { task_id, kill_policy }, Some(task), Some(subscription)) if task_id == task.id => {
                task.kill(kill_policy.and_then(|policy| policy.grace_period), &subscription.framework, ctx).await?;
            }
            (Event::Shutdown, Some(task), Some(subscription)) => {
                let grace = subscription.shutdown_grace_period.saturating_sub(SHUTDOWN_RESERVE);
                task.kill(Some(grace), &subscription.framework, ctx).await?;
            }
            (Event::Shutdown, ..) => ctx.exit(Exit::Normal),
            (Event::Kill { .. } | Event::Message(_), ..) => {}
        }
        Ok(())
    }

    async fn fail(&self, info: &TaskInfo, cause: &str) -> Result<(), Exit> {
        self.driver.update(TaskStatus::new(info.task_id.clone(), TaskState::Failed, Source::Executor).message(cause)).await
    }

    fn prepare(&self, info: &TaskInfo, subscription: &Subscription) -> Result<Task, String> {
        let Data::V1(assignment) = serde_json::from_slice(info.data.as_deref().unwrap_or_default())
            .map_err(|error| format!("cannot read the Thermos task's data: {error}; the agent may need an upgrade"))?;
        let command = subscription.executor.command.clone().unwrap_or_else(|| CommandInfo::shell(""));
        for variable in &command.environment {
            if matches!(variable.value, VariableValue::Secret(Secret::Reference { .. })) {
                return Err(format!("the agent has no value for the secret in {}; launch again", variable.name));
            }
        }
        let user = command.user.as_ref().unwrap_or(&subscription.framework.user);
        let description = Description::bind(&assignment, user)?;

        let sandbox = Identity::of(&self.environment)?.sandbox;
        let mut environment = self.environment.clone();
        environment.push(("HOME".into(), sandbox.to_string_lossy().into_owned()));
        environment.extend(["USER", "LOGNAME"].map(|name| (name.to_owned(), user.clone())));
        let template = TaskCommand { environment: task_environment(&environment, &command, info), command, sandbox };

        let config = &description.job.health_check_config;
        let probe = match &config.health_checker.shell {
            Some(shell) => {
                Some(Probe::Shell(TaskCommand { command: CommandInfo::shell(&shell.shell_command), ..template.clone() }))
            }
            None => assignment.ports.get("health").copied().map(Probe::Http),
        };
        Ok(Task {
            id: info.task_id.clone(),
            instance: assignment.instance,
            driver: self.driver.clone(),
            host: self.host.clone(),
            template,
            plan: Plan::new(&description.job.task)?,
            phase: Phase::Active,
            health: probe.map(|probe| Health::new(config.clone(), probe)),
            probe: None,
            has_reported_running: false,
            requests: ShutdownRequest::all(&description.job.lifecycle, &assignment.ports),
            deadline: None,
            end: None,
            description,
        })
    }
}

impl Task {
    pub(super) fn status(&self, state: TaskState) -> TaskStatus {
        TaskStatus::new(self.id.clone(), state, Source::Executor)
    }

    async fn begin(&mut self, ctx: &mut Context<ThermosExecutor>) -> Result<(), Exit> {
        self.driver.report(&self.id, TaskState::Starting).await?;
        self.start_processes(Stage::Regular, ctx).await?;
        self.schedule_probe(ctx);
        if self.health.is_none() {
            self.driver.report(&self.id, TaskState::Running).await?;
        }
        Ok(())
    }

    /// Starts the processes that are due, or moves on to the next phase.
    async fn advance(&mut self, ctx: &mut Context<ThermosExecutor>) -> Result<(), Exit> {
        match self.phase {
            Phase::Active => match self.plan.outcome(Stage::Regular) {
                Some(has_succeeded) => self.on_complete(has_succeeded, ctx),
                None => self.start_processes(Stage::Regular, ctx).await?,
            },
            Phase::Requesting if !self.plan.is_busy() => self.terminate(ctx),
            Phase::Finalizing if self.plan.outcome(Stage::Final).is_some() => self.kill_the_rest(ctx),
            Phase::Finalizing => self.start_processes(Stage::Final, ctx).await?,
            Phase::Requesting | Phase::Terminating | Phase::Killing => {}
        }
        Ok(())
    }

    async fn start_processes(&mut self, stage: Stage, ctx: &mut Context<ThermosExecutor>) -> Result<(), Exit> {
        while let Some((position, ready_at)) = self.plan.next(stage) {
            let now = ctx.clock().now();
            if ready_at > now {
                ctx.after(ready_at - now, NEXT_RUN, Message::Advance);
                break;
            }
            let number = self.plan.start(position);
            let process = &self.plan.entries[position].process;
            let destination = process.logger.as_ref().map_or(Destination::Both, |logger| logger.destination);
            let has_files = matches!(destination, Destination::File | Destination::Both);
            let is_service = self.template.environment.iter().any(|(name, _)| name == SERVICE_OUTPUT_VARIABLE);
            let mut logs = Logs {
                directory: has_files.then(|| format!(".logs/{}/{number}", process.name)),
                console: matches!(destination, Destination::Console | Destination::Both),
                rotation: process.logger.as_ref().and_then(Logger::rotation),
                expired_directory: None,
            };
            if is_service {
                // This includes the mode `standard`, because Aurora's client fills it in for every logger.
                logs.rotation = logs.rotation.or(Some(Rotation::default()));
                logs.expired_directory = number.checked_sub(KEPT_RUNS).map(|run| format!(".logs/{}/{run}", process.name));
            }
            let mut command = TaskCommand { command: CommandInfo::shell(&process.cmdline), ..self.template.clone() };
            name_nodes(&mut command.environment, &format!("{}.{}", self.instance, process.name));
            let args = run::Args { executor: ctx.me(), position, host: self.host.clone(), command, logs };
            self.host.log(&format!("starting process {}, run {number}", process.name));
            ctx.spawn::<Run>(format!("process({}.{number})", process.name), args).await?;
        }
        Ok(())
    }

    fn on_ended(&mut self, position: usize, ended: &Result<ExitStatus, String>, ctx: &mut Context<ThermosExecutor>) {
        let process = &self.plan.entries[position].process;
        let result = match ended {
            Ok(status) => describe_status(*status),
            Err(cause) => format!("could not run: {cause}"),
        };
        self.host.log(&format!("process {} {result}", process.name));
        let counts = self.phase == if process.is_final { Phase::Finalizing } else { Phase::Active };
        let has_succeeded = counts.then(|| ended.as_ref().is_ok_and(ExitStatus::success));
        self.plan.end(position, has_succeeded, result, ctx.clock().now());
    }

    fn schedule_probe(&mut self, ctx: &mut Context<ThermosExecutor>) {
        let Some(health) = &self.health else { return };
        let (probe, abort) = abortable(health.probe(ctx.node(), self.host.clone()));
        ctx.pipe(probe, |outcome| outcome.map_or(Message::Advance, Message::Probed));
        self.probe = Some(abort);
    }

    async fn on_probed(&mut self, failure: Option<String>, ctx: &mut Context<ThermosExecutor>) -> Result<(), Exit> {
        let Some(health) = self.health.as_mut().filter(|_| self.phase == Phase::Active) else { return Ok(()) };
        match health.record(failure) {
            Verdict::Failed(cause) => {
                self.stop(TaskStatus { healthy: Some(false), ..self.status(TaskState::Failed).message(cause) }, ctx);
                return Ok(());
            }
            Verdict::Healthy if !self.has_reported_running => {
                self.has_reported_running = true;
                self.driver.update(TaskStatus { healthy: Some(true), ..self.status(TaskState::Running) }).await?;
            }
            Verdict::Healthy | Verdict::Undecided => {}
        }
        self.schedule_probe(ctx);
        Ok(())
    }
}
