//! The default executor, which runs task groups.
//!
//! Each task gets a child [`command::Executor`] for which this actor plays the agent, so checks and kills work the same way in
//! a group. When a task fails or is killed, the rest of its group is killed. The executor exits with its last task.
//! A task with a `Lifecycle` can wait for init tasks, and run several times.

mod files;
mod runs;
mod sidecars;

use std::{collections::BTreeMap, sync::Arc};

use libprocess::prelude::*;
use mesos_protocol::{
    ids::{ContainerId, TaskId, UpdateUuid},
    messages::{
        agent_executor::{ToAgent, ToExecutor},
        task_nodes::CREDENTIAL_VARIABLE,
    },
    status::{Source, TaskState, TaskStatus},
    task::TaskInfo,
};

use self::{runs::Runs, sidecars::Sidecar};
use crate::{
    command,
    driver::{self, Driver, Event, Subscription},
    entry::Identity,
    lifecycle::{self, File, Lifecycle, Receipt, Volumes},
    runner::{Runner, Runners},
    session::{name_nodes, variable},
};

const CONTAINER_IP: &str = "MESOS_CONTAINER_IP";
const RESTART: &str = "restart";

/// Runs the default executor on a node that reaches the agent, with the `environment` that the agent has set.
pub async fn run(node: &Node, environment: Vec<(String, String)>, runners: Arc<dyn Runners>) -> Exit {
    driver::run::<DefaultExecutor>(node, environment.clone(), |driver| (driver, environment, runners)).await
}

#[derive(Debug)]
enum Message {
    Event(Event),
    Task(Sender, ToAgent),
    Restart(TaskId),
    /// The sandbox of an earlier run has been deleted.
    Removed,
    FilesUpdated(Result<Receipt, String>),
}

impl From<Event> for Message {
    fn from(event: Event) -> Message {
        Message::Event(event)
    }
}

struct Member {
    info: TaskInfo,
    /// `None` before and between its runs.
    actor: Option<Pid<ToExecutor>>,
    /// That of its latest run.
    container_id: Option<ContainerId>,
    runner: Option<Arc<dyn Runner>>,
    group: u64,
    /// Its index in the group.
    position: usize,
    sidecar: Option<Sidecar>,
    files: Volumes<File>,
    /// It has been told to exit, with a grace period that the end of a sibling must not shorten.
    killing: bool,
    /// The task whose failure has killed this one.
    killed_by: Option<TaskId>,
    /// The init task that has to finish first, or the sidecar that has to start.
    waits_for: Option<TaskId>,
    runs: Option<Runs>,
}

impl Member {
    fn is_init(&self) -> bool {
        self.runs.as_ref().is_some_and(|runs| runs.lifecycle.is_init)
    }

    /// An update for a task that has no actor.
    fn status(&self, state: TaskState, message: &str) -> TaskStatus {
        let mut status = TaskStatus::new(self.info.task_id.clone(), state, Source::Executor).message(message);
        status.container_status.get_or_insert_default().container_id = self.container_id.clone();
        command::checks::Checks::default().annotate(&self.info, &mut status);
        if let Some(runs) = &self.runs {
            runs.report.attach(&mut status);
        }
        status
    }
}

struct DefaultExecutor {
    driver: Driver,
    identity: Identity,
    /// The address in its first network, or else the agent's.
    ip: String,
    environment: Vec<(String, String)>,
    runners: Arc<dyn Runners>,
    port: Pid<ToAgent>,
    subscription: Option<Box<Subscription>>,
    tasks: BTreeMap<TaskId, Member>,
    groups: u64,
}

impl Actor for DefaultExecutor {
    type Args = (Driver, Vec<(String, String)>, Arc<dyn Runners>);
    type Message = Message;

    async fn start((driver, mut environment, runners): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let identity = Identity::of(&environment).map_err(Exit::failed)?;
        let ip = variable(&environment, CONTAINER_IP).map_or_else(|| identity.agent.ip().to_string(), str::to_owned);
        environment.retain(|(name, _)| name == "PATH" || name == CREDENTIAL_VARIABLE);
        let port = ctx.port_for(&[], Message::Task);
        Ok(DefaultExecutor {
            driver,
            identity,
            ip,
            environment,
            runners,
            port,
            subscription: None,
            tasks: BTreeMap::new(),
            groups: 0,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Event(Event::Subscribed(subscription)) => self.subscription = Some(subscription),
            Message::Event(Event::Launch(task)) => self.launch(vec![*task], ctx).await?,
            Message::Event(Event::LaunchGroup(tasks)) => self.launch(tasks, ctx).await?,
            Message::Event(Event::Kill { task_id, kill_policy }) => {
                let kill = ToExecutor::Kill { task_id: task_id.clone(), kill_policy };
                if let Some(group) = self.end(&task_id, kill, ctx).await? {
                    self.kill_group(group, &task_id, ctx).await?;
                }
            }
            Message::Event(Event::Shutdown) if self.tasks.is_empty() => ctx.exit(Exit::Normal),
            Message::Event(Event::Shutdown) => {
                for task_id in Vec::from_iter(self.tasks.keys().cloned()) {
                    self.end(&task_id, ToExecutor::Shutdown, ctx).await?;
                }
            }
            Message::Restart(task_id) => self.run(task_id, ctx).await?,
            Message::Task(sender, ToAgent::Update { status }) => self.on_update(&sender, *status, ctx).await?,
            Message::Event(Event::Message(data)) => self.on_file_update(&data, ctx),
            Message::FilesUpdated(Ok(receipt)) => self.driver.send_message(serde_json::to_vec(&receipt)?.into()).await?,
            Message::FilesUpdated(Err(cause)) => tracing::warn!("cannot update the files of a task: {cause}"),
            Message::Event(Event::Disconnected) | Message::Task(..) | Message::Removed => {}
        }
        self.stop_sidecars(ctx).await?;
        if self.groups > 0 && self.tasks.is_empty() {
            ctx.exit(Exit::Normal);
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        if notice.relation == Relation::Child && notice.reason != Exit::Normal { Err(notice.reason) } else { Ok(()) }
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "tasks": self.tasks.len(), "groups_launched": self.groups }))
    }
}

impl DefaultExecutor {
    async fn launch(&mut self, tasks: Vec<TaskInfo>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.groups += 1;
        let mut last_init = None;
        for (position, mut info) in tasks.into_iter().enumerate() {
            let task_id = info.task_id.clone();
            let invalid =
                |error| Exit::failed(format!("the label {} of task {task_id} is invalid: {error}", lifecycle::LABEL));
            let runs = Lifecycle::of(&info).map_err(invalid)?.map(Runs::new);
            let files = runs.as_ref().map(|runs| files::extract(&mut info, &runs.lifecycle.files)).unwrap_or_default();
            let is_sidecar = runs.as_ref().is_some_and(|runs| runs.lifecycle.is_sidecar);
            let task = Member {
                info,
                runner: None,
                position,
                sidecar: is_sidecar.then_some(Sidecar::Serving),
                files,
                actor: None,
                container_id: None,
                group: self.groups,
                killing: false,
                killed_by: None,
                waits_for: last_init.clone(),
                runs,
            };
            if task.is_init() || is_sidecar {
                last_init = Some(task_id.clone());
            }
            if task.waits_for.is_some() {
                self.driver.update(task.status(TaskState::Starting, "Waiting for the init tasks of its group")).await?;
            }
            self.tasks.insert(task_id.clone(), task);
            self.run(task_id, ctx).await?;
        }
        Ok(())
    }

    /// Runs a task's command in a new container, unless the task waits for an init task.
    async fn run(&mut self, task_id: TaskId, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Some(subscription) = &self.subscription else { return Ok(()) };
        let Some(task) = self.tasks.get_mut(&task_id).filter(|task| task.waits_for.is_none()) else { return Ok(()) };
        let name = UpdateUuid::from_random(ctx.random().bytes()).to_string();
        let container_id = self.identity.container_id.child(&name).map_err(Exit::failed)?;
        let sandbox = self.identity.sandbox.join("tasks").join(task_id.as_str());
        let mut environment = self.environment.clone();
        name_nodes(&mut environment, &task.info.name);
        environment.push((CONTAINER_IP.into(), self.ip.clone()));
        environment.push(("MESOS_SANDBOX".into(), sandbox.to_string_lossy().into_owned()));
        if let Some(runs) = &mut task.runs {
            environment.extend(runs.lifecycle.address_variables.iter().map(|name| (name.clone(), self.ip.clone())));
            if let Some(old) = runs.begin(&name) {
                let old = self.identity.container_id.child(&old.container).map_err(Exit::failed)?;
                ctx.pipe(self.runners.remove(old), |()| Message::Removed);
            }
        }
        let runner = self.runners.for_task(&task.info, &container_id);
        if let Some(options) = task.runs.as_ref().and_then(|runs| runs.lifecycle.pod.as_ref()) {
            runner.prepare_pod(options, &task.files);
        }
        task.runner = Some(runner.clone());
        let args = command::Args {
            framework_id: self.identity.framework_id.clone(),
            executor_id: task_id.into(),
            container_id: container_id.clone(),
            agent: self.port.clone(),
            runner,
            environment,
            sandbox,
        };
        let child = ctx.spawn::<command::Executor>(format!("task({name})"), args).await?;
        let actor = ctx.node().pid::<ToExecutor>(&child.address());
        let Subscription { framework, executor, agent_id, hostname, shutdown_grace_period } =
            Subscription::clone(subscription);
        let registered = ToExecutor::Registered {
            framework: Box::new(framework.clone()),
            executor: Box::new(executor),
            agent_id,
            hostname,
            container_id: container_id.clone(),
            shutdown_grace_period,
        };
        actor.send(registered).await?;
        actor.send(ToExecutor::Launch { task: Box::new(task.info.clone()), framework: Box::new(framework) }).await?;
        task.actor = Some(actor);
        task.container_id = Some(container_id);
        Ok(())
    }

    /// Passes a kill or a shutdown to a task's actor. A task without one ends at once, and its group is returned.
    async fn end(&mut self, task_id: &TaskId, message: ToExecutor, ctx: &mut Context<Self>) -> Result<Option<u64>, Exit> {
        if let ToExecutor::Kill { kill_policy, .. } = &message
            && let Some(group) = self.defer_kill(task_id, *kill_policy, ctx.clock().now())
        {
            return Ok(Some(group));
        }
        let Some(task) = self.tasks.get_mut(task_id) else { return Ok(None) };
        task.killing = true;
        if let Some(actor) = &task.actor {
            actor.send(message).await?;
            return Ok(None);
        }
        ctx.cancel((RESTART, task_id));
        let state = if task.sidecar == Some(Sidecar::Dismissed) { TaskState::Finished } else { TaskState::Killed };
        self.driver.update(task.status(state, "Killed while it waited to run")).await?;
        Ok(self.tasks.remove(task_id).map(|task| task.group))
    }

    async fn kill_group(&mut self, group: u64, cause: &TaskId, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let mut siblings = Vec::new();
        for (id, task) in self.tasks.iter_mut().filter(|(_, task)| task.group == group && !task.killing) {
            task.killed_by = Some(cause.clone());
            siblings.push(id.clone());
        }
        for id in siblings {
            self.end(&id, ToExecutor::Kill { task_id: id.clone(), kill_policy: None }, ctx).await?;
        }
        Ok(())
    }

    async fn on_update(&mut self, sender: &Sender, mut status: TaskStatus, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let task_id = status.task_id.clone();
        let from = sender.pid.as_ref().map(|pid| pid.address().with_incarnation(None));
        let Some((task, uuid)) = self.tasks.get_mut(&task_id).zip(status.uuid) else { return Ok(()) };
        let Some(actor) = task.actor.clone().filter(|actor| Some(actor.address().with_incarnation(None)) == from) else {
            return Ok(());
        };
        status.container_status.get_or_insert_default().container_id = task.container_id.clone();
        if let (Some(cause), Some(message), TaskState::Killed) = (&task.killed_by, &mut status.message, status.state) {
            *message = format!("{message}; task {cause} of its group has ended");
        }
        if task.sidecar == Some(Sidecar::Dismissed) && status.state.is_terminal() {
            status.state = TaskState::Finished;
        }
        let mut has_sidecar_started = false;
        if let Some(runs) = task.runs.as_mut().filter(|_| status.state != TaskState::Starting) {
            runs.count_pull(task.runner.as_ref().is_some_and(|runner| runner.has_pull_failed()));
            let has_passed = runs.lifecycle.startup_check.is_none() || status.healthy == Some(true);
            has_sidecar_started = task.sidecar.is_some() && status.state == TaskState::Running && has_passed;
        }
        if let Some(runs) = &mut task.runs
            && let Some(delay) = runs.on_update(&mut status, task.killing, ctx.clock().since_epoch())
        {
            task.actor = None;
            ctx.after(delay, (RESTART, &task_id), Message::Restart(task_id.clone()));
        }
        let state = status.state;
        self.driver.update(status).await?;
        actor.send(ToExecutor::Acknowledged { task_id: task_id.clone(), uuid }).await?;
        if has_sidecar_started {
            self.release(&task_id, ctx).await?;
        }
        if state.is_terminal() { self.on_ended(&task_id, state, ctx).await } else { Ok(()) }
    }

    async fn on_ended(&mut self, task_id: &TaskId, state: TaskState, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Some(task) = self.tasks.remove(task_id) else { return Ok(()) };
        if state != TaskState::Finished {
            let ends_alone = task.runs.is_some() && !task.is_init() && !task.killing;
            return if ends_alone { Ok(()) } else { self.kill_group(task.group, task_id, ctx).await };
        }
        self.release(task_id, ctx).await
    }

    /// Runs the tasks that wait for this one.
    async fn release(&mut self, task_id: &TaskId, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let mut released = Vec::new();
        for (id, next) in self.tasks.iter_mut().filter(|(_, next)| next.waits_for.as_ref() == Some(task_id)) {
            next.waits_for = None;
            released.push(id.clone());
        }
        for id in released {
            self.run(id, ctx).await?;
        }
        Ok(())
    }
}
