//! The default executor, which runs task groups.
//!
//! Each task gets a child [`command::Executor`] for which this actor plays the agent, so checks and kills work the same way in
//! a group. When a task fails or is killed, the rest of its group is killed. The executor exits with its last task.

use std::{collections::BTreeMap, sync::Arc};

use libprocess::prelude::*;
use mesos_protocol::{
    ids::{ContainerId, TaskId, UpdateUuid},
    messages::agent_executor::{ToAgent, ToExecutor},
    status::{TaskState, TaskStatus},
    task::TaskInfo,
};

use crate::{
    command,
    driver::{self, Driver, Event, Subscription},
    entry::Identity,
    runner::Runners,
};

/// Runs the default executor on a node that reaches the agent, with the `environment` that the agent has set.
pub async fn run(node: &Node, environment: Vec<(String, String)>, runners: Arc<dyn Runners>) -> Exit {
    driver::run::<DefaultExecutor>(node, environment.clone(), |driver| (driver, environment, runners)).await
}

#[derive(Debug)]
enum Message {
    Event(Event),
    Task(Sender, ToAgent),
}

impl From<Event> for Message {
    fn from(event: Event) -> Message {
        Message::Event(event)
    }
}

struct Member {
    actor: Pid<ToExecutor>,
    container_id: ContainerId,
    group: u64,
    /// It has been told to exit, with a grace period that the end of a sibling must not shorten.
    killing: bool,
    /// The task whose failure has killed this one.
    killed_by: Option<TaskId>,
}

struct DefaultExecutor {
    driver: Driver,
    identity: Identity,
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
        environment.retain(|(name, _)| name == "PATH");
        environment.push(("MESOS_CONTAINER_IP".into(), identity.agent.ip().to_string()));
        let port = ctx.port_for(&[], Message::Task);
        Ok(DefaultExecutor {
            driver,
            identity,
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
                if let Some(task) = self.tasks.get_mut(&task_id) {
                    task.killing = true;
                    task.actor.send(ToExecutor::Kill { task_id, kill_policy }).await?;
                }
            }
            Message::Event(Event::Shutdown) if self.tasks.is_empty() => ctx.exit(Exit::Normal),
            Message::Event(Event::Shutdown) => {
                for task in self.tasks.values_mut() {
                    task.killing = true;
                    task.actor.send(ToExecutor::Shutdown).await?;
                }
            }
            Message::Task(sender, ToAgent::Update { status }) => self.on_update(&sender, *status, ctx).await?,
            Message::Event(Event::Disconnected | Event::Message(_)) | Message::Task(..) => {}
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
        let Some(subscription) = &self.subscription else { return Ok(()) };
        self.groups += 1;
        for task in tasks {
            let name = UpdateUuid::from_random(ctx.random().bytes()).to_string();
            let container_id = self.identity.container_id.child(&name).map_err(Exit::failed)?;
            let task_id = task.task_id.clone();
            let sandbox = self.identity.sandbox.join("tasks").join(task_id.as_str());
            let mut environment = self.environment.clone();
            environment.push(("MESOS_SANDBOX".into(), sandbox.to_string_lossy().into_owned()));
            let args = command::Args {
                framework_id: self.identity.framework_id.clone(),
                executor_id: task_id.clone().into(),
                container_id: container_id.clone(),
                agent: self.port.clone(),
                runner: self.runners.for_task(&task, &container_id),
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
            actor.send(ToExecutor::Launch { task: Box::new(task), framework: Box::new(framework) }).await?;
            self.tasks.insert(task_id, Member { actor, container_id, group: self.groups, killing: false, killed_by: None });
        }
        Ok(())
    }

    async fn on_update(&mut self, sender: &Sender, mut status: TaskStatus, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let (task_id, state) = (status.task_id.clone(), status.state);
        let from = sender.pid.as_ref().map(|pid| pid.address().with_life(None));
        let task = self.tasks.get(&task_id).filter(|task| Some(task.actor.address().with_life(None)) == from);
        let Some((task, uuid)) = task.zip(status.uuid) else { return Ok(()) };
        status.container_status.get_or_insert_default().container_id = Some(task.container_id.clone());
        if let (Some(cause), Some(message), TaskState::Killed) = (&task.killed_by, &mut status.message, state) {
            *message = format!("{message}; task {cause} of its group has ended");
        }
        self.driver.update(status).await?;
        task.actor.send(ToExecutor::Acknowledged { task_id: task_id.clone(), uuid }).await?;
        if !state.is_terminal() {
            return Ok(());
        }
        let failed_group = (state != TaskState::Finished).then_some(task.group);
        self.tasks.remove(&task_id);
        for (id, sibling) in &mut self.tasks {
            if Some(sibling.group) == failed_group && !sibling.killing {
                sibling.killing = true;
                sibling.killed_by = Some(task_id.clone());
                sibling.actor.send(ToExecutor::Kill { task_id: id.clone(), kill_policy: None }).await?;
            }
        }
        if self.tasks.is_empty() {
            ctx.exit(Exit::Normal);
        }
        Ok(())
    }
}
