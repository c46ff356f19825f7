//! Agents that run no processes and a scheduler that fills them. Both speak the real protocol over QUIC.

use std::collections::BTreeSet;

use libprocess::{metrics::Counter, prelude::*};
use mesos_protocol::{
    container::ContainerStatus,
    ids::ContainerId,
    messages::{
        master_agent::{self, ToAgent},
        master_scheduler::{ToMaster, ToScheduler},
        operations,
    },
    prelude::*,
    status::StatusUpdate,
};

pub(super) const TASKS_PER_AGENT: u64 = 100;

/// Reports each task as running.
pub(super) struct Agent {
    master: Pid<master_agent::ToMaster>,
    id: Option<AgentId>,
    tasks: Vec<(FrameworkId, TaskId)>,
    total: Resources,
}

#[derive(Debug)]
pub(super) enum AgentMessage {
    Master(ToAgent),
    Command(operations::ToAgent),
}

impl Actor for Agent {
    type Args = Address;
    type Message = AgentMessage;

    async fn start(master: Address, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, message| AgentMessage::Master(message));
        ctx.port(|_, command| AgentMessage::Command(command));
        let master = ctx.node().pid(&master);
        let info = Box::new(AgentInfo::named(ctx.name().to_string()).cpus(16).mem(MiB(65_536)).build());
        let total = info.resources.clone();
        master.send(master_agent::ToMaster::Register { info, version: "1.11.0".into() }).await?;
        Ok(Agent { master, id: None, tasks: Vec::new(), total })
    }

    async fn handle(&mut self, message: AgentMessage, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let message = match message {
            AgentMessage::Master(message) => message,
            AgentMessage::Command(operations::ToAgent { position, .. }) => {
                if let Some(agent_id) = self.id.clone() {
                    let report =
                        operations::Report { agent_id, position, total: self.total.clone(), operations: Vec::new() };
                    ctx.node().pid(&self.master.address()).send(report).await?;
                }
                return Ok(());
            }
        };
        match (message, self.id.clone()) {
            (ToAgent::Registered { agent_id, .. }, _) => self.id = Some(agent_id),
            (ToAgent::Ping { seq, .. }, Some(agent_id)) => {
                self.master.send(master_agent::ToMaster::Pong { agent_id, seq, tasks: self.tasks.clone() }).await?;
            }
            (ToAgent::RunTask { framework, task, .. }, Some(agent_id)) => {
                let framework_id = framework.id.ok_or_else(|| Exit::failed("a framework has no id"))?;
                self.tasks.push((framework_id.clone(), task.task_id.clone()));
                let (uuid, now) = (UpdateUuid::from_random(ctx.random().bytes()), ctx.clock().since_epoch());
                let mut status = TaskStatus::new(task.task_id, TaskState::Running, Source::Executor).uuid(uuid).at(now);
                let container_id = ContainerId::new(uuid.to_string().as_str()).ok();
                status.container_status = Some(Box::new(ContainerStatus { container_id, ..Default::default() }));
                let update = Box::new(StatusUpdate { framework_id, status, latest_state: Some(TaskState::Running) });
                self.master.send(master_agent::ToMaster::StatusUpdate { agent_id, update }).await?;
            }
            _ => {}
        }
        Ok(())
    }
}

#[derive(Clone, Default)]
pub(super) struct Progress {
    pub(super) running: Counter,
    pub(super) declined: Counter,
}

#[derive(Debug)]
pub(super) enum Message {
    Master(ToScheduler),
    /// From now on, decline offers so that they come back at once.
    Cycle,
}

/// Launches [`TASKS_PER_AGENT`] tasks on each agent, and declines all other offers.
pub(super) struct Scheduler {
    master: Pid<ToMaster>,
    progress: Progress,
    id: Option<FrameworkId>,
    filled: BTreeSet<AgentId>,
    filters: Filters,
}

impl Actor for Scheduler {
    type Args = (Address, Progress);
    type Message = Message;

    async fn start((master, progress): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, event| Message::Master(event));
        let master = ctx.node().pid(&master);
        master.send(ToMaster::Subscribe { info: Box::new(FrameworkInfo::named("bench")), suppressed_roles: vec![] }).await?;
        Ok(Scheduler { master, progress, id: None, filled: BTreeSet::new(), filters: Filters::forever() })
    }

    async fn handle(&mut self, message: Message, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match (message, self.id.clone()) {
            (Message::Master(ToScheduler::Subscribed { framework_id, .. }), _) => self.id = Some(framework_id),
            (Message::Master(ToScheduler::Offers { offers, .. }), _) => {
                for offer in offers {
                    let call = self.answer(offer);
                    self.master.send(call).await?;
                }
            }
            (Message::Master(ToScheduler::Update { status, .. }), Some(framework_id)) => {
                if let TaskStatus { task_id, agent_id: Some(agent_id), uuid: Some(uuid), .. } = *status {
                    self.master.send(ToMaster::Acknowledge { framework_id, agent_id, task_id, uuid }).await?;
                    self.progress.running.increment();
                }
            }
            (Message::Cycle, Some(framework_id)) => {
                self.filters = Filters::none();
                self.master.send(ToMaster::Revive { framework_id, roles: vec![] }).await?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl Scheduler {
    fn answer(&mut self, Offer { id, framework_id, agent_id, hostname, .. }: Offer) -> ToMaster {
        let (offer_ids, filters) = (vec![id], self.filters);
        if !self.filled.insert(agent_id.clone()) {
            self.progress.declined.increment();
            return ToMaster::Decline { framework_id, offer_ids, filters };
        }
        let ids = (0..TASKS_PER_AGENT).filter_map(|n| format!("{hostname}.{n}").parse::<TaskId>().ok());
        let tasks = ids.map(|id| TaskInfo::command("sleep 1000").cpus(0.1).mem(MiB(32)).on(agent_id.clone(), id));
        ToMaster::Accept { framework_id, offer_ids, operations: vec![Operation::launch(tasks)], filters }
    }
}
