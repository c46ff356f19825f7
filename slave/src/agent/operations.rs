//! Runs the master's operations, and holds back the launches that depend on them.

use std::collections::{BTreeSet, VecDeque};

use libprocess::prelude::*;
use mesos_access::secrets::Values;
use mesos_protocol::{
    ids::{AgentId, ContainerId, UpdateUuid},
    messages::{
        executors,
        master_agent::ToAgent,
        operations::{self, Command, Position, Record, Report},
    },
    resources::Resources,
    status::{Reason, TaskState},
};

use super::{Agent, Args, Message, Phase};
use crate::{
    reservations::{Reservations, is_checkpointed},
    state::Verdict,
    status_updates::TaskKey,
};

/// Further operations and launches are dropped, which the master detects.
const MAX_QUEUED: usize = 10_000;

pub(super) struct Operations {
    /// What is on disk.
    reservations: Reservations,
    /// The newest command.
    received: Position,
    /// The newest command that `reservations` reflects.
    applied: Position,
    /// The next batch.
    queued: Vec<Record>,
    acknowledged: BTreeSet<UpdateUuid>,
    is_writing: bool,
    held: VecDeque<Held>,
}

/// A message of the master that waits until `position` is applied.
struct Held {
    position: Position,
    launch: Launch,
    message: Message,
    values: Values,
}

#[derive(Default)]
struct Launch {
    tasks: Vec<TaskKey>,
    is_partition_aware: bool,
    /// Its dynamic reservations and volumes.
    needs: Resources,
}

impl Operations {
    pub(super) async fn load(args: &Args, node: Node) -> Result<Operations, Exit> {
        let configured = args.info.resources.clone() + &args.config.oversubscribed_resources.clone().unwrap_or_default();
        let reservations = Reservations::load(node.disk(), args.host.volumes.clone(), &args.work_dir, configured);
        Ok(Operations {
            reservations: reservations.await.map_err(Exit::failed)?,
            received: Position::default(),
            applied: Position::default(),
            queued: Vec::new(),
            acknowledged: BTreeSet::new(),
            is_writing: false,
            held: VecDeque::new(),
        })
    }

    /// The agent leaves its cluster, and the next one counts positions anew.
    pub(super) fn reset(&mut self) {
        (self.received, self.applied) = Default::default();
        self.queued.clear();
        self.drop_held();
    }

    pub(super) fn drop_held(&mut self) {
        self.held.clear();
    }

    pub(super) fn held_tasks(&self) -> impl Iterator<Item = TaskKey> {
        self.held.iter().flat_map(|held| held.launch.tasks.iter().cloned())
    }
}

impl Agent {
    /// All resources, including reservations, volumes and revocable resources.
    pub(super) fn total_resources(&self) -> Resources {
        self.lasting_resources().clone() + &self.estimate
    }

    /// All resources except for the estimate, which does not belong in the masters' registry.
    pub(super) fn lasting_resources(&self) -> &Resources {
        self.operations.reservations.total()
    }

    pub(super) fn operation_records(&self) -> &[Record] {
        self.operations.reservations.operations()
    }

    pub(super) fn on_command(&mut self, sender: &Sender, message: operations::ToAgent, ctx: &mut Context<Self>) {
        let operations::ToAgent { position, command } = message;
        if self.master_behind(sender).is_none() || position.term < self.membership.term {
            return;
        }
        match command {
            Command::Terminate(reason) => return self.terminate(&reason, ctx),
            _ if self.phase != Phase::Running || position <= self.operations.received => return,
            Command::Preempt(framework_id, task_id) => self.preempt(&(framework_id, task_id), ctx),
            Command::Apply(record) if self.operations.queued.len() < MAX_QUEUED => self.operations.queued.push(*record),
            Command::Sync(uuids) => self.operations.acknowledged.extend(uuids),
            _ => {}
        }
        self.operations.received = position;
        self.apply_queued(ctx);
    }

    fn apply_queued(&mut self, ctx: &mut Context<Self>) {
        let Operations { reservations, received, applied, queued, acknowledged, is_writing, .. } = &mut self.operations;
        let Some(agent_id) = self.membership.agent_id.clone().filter(|_| !*is_writing && *applied < *received) else {
            return;
        };
        *is_writing = true;
        let (mut next, position) = (reservations.clone(), *received);
        let (records, acknowledged) = (std::mem::take(queued), std::mem::take(acknowledged));
        next.set_agent_id(&agent_id);
        let batch = async move {
            for record in records {
                next.apply(record).await;
            }
            next.clean_up(&acknowledged).await;
            Box::new(next)
        };
        ctx.pipe(batch, move |next| Message::Applied(agent_id, position, next));
    }

    pub(super) fn on_applied(&mut self, agent_id: AgentId, position: Position, next: Reservations, ctx: &mut Context<Self>) {
        (self.operations.reservations, self.operations.is_writing) = (next, false);
        if self.membership.agent_id.as_ref() == Some(&agent_id) {
            self.operations.applied = position;
            self.report_resources(ctx);
        }
        let applied = self.operations.applied;
        while let Some(held) = self.operations.held.pop_front_if(|held| held.position <= applied) {
            self.release_held(held, ctx);
        }
        self.apply_queued(ctx);
    }

    pub(super) fn report_resources(&mut self, ctx: &mut Context<Self>) {
        let Some(agent_id) = self.membership.agent_id.clone() else { return };
        let (total, operations) = (self.total_resources(), self.operation_records().to_vec());
        // The newest report supersedes those that are still queued.
        self.reports.waiting().clear();
        self.reports.post(Report { agent_id, position: self.operations.applied, total, operations }, ctx);
    }

    /// Holds a launch until the operations before it are applied, and keeps later launches and kills behind it.
    /// Returns any other message.
    pub(super) fn hold_back(&mut self, mut message: Message, values: &Values, ctx: &mut Context<Self>) -> Option<Message> {
        let (sender, launched) = match &mut message {
            Message::Master(sender, ToAgent::RunTask { after_ping, framework, task, .. }) => {
                (sender, Some((after_ping, &**framework, std::slice::from_ref(&**task), Resources::none())))
            }
            Message::Master(
                sender,
                ToAgent::KillTask { .. } | ToAgent::ShutdownExecutor { .. } | ToAgent::ShutdownFramework { .. },
            ) => (sender, None),
            Message::Runs(sender, executors::ToAgent::Launch { launch, .. }) => {
                let executors::Launch { after_ping, framework, tasks, executor, .. } = &mut **launch;
                (sender, Some((after_ping, &*framework, tasks.as_slice(), executor.resources.clone())))
            }
            Message::Runs(sender, _) => (sender, None),
            _ => return Some(message),
        };
        if self.phase != Phase::Running || self.master_behind(sender).is_none() {
            return Some(message);
        }
        let mut launch = Launch::default();
        if let Some((after_ping, framework, tasks, of_executor)) = launched
            && let Some(framework_id) = &framework.id
            && self.pings.admits(*after_ping)
        {
            let resources = tasks.iter().flat_map(|task| &task.resources).chain(&of_executor);
            launch.needs = resources.filter(|one| is_checkpointed(one)).map(|one| one.clone().unallocated()).collect();
            launch.is_partition_aware = framework.is_partition_aware();
            launch.tasks = tasks.iter().map(|task| (framework_id.clone(), task.task_id.clone())).collect();
            launch.tasks.iter().for_each(|key| self.note_launch(key, *after_ping));
            // Pongs list held tasks, so a later ping does not invalidate the launch.
            *after_ping = u64::MAX;
        }
        let position = if launch.needs.is_empty() { Position::default() } else { self.operations.received };
        let held = Held { position, launch, message, values: values.clone() };
        if self.operations.held.is_empty() && position <= self.operations.applied {
            self.release_held(held, ctx);
        } else if self.operations.held.len() < MAX_QUEUED {
            self.operations.held.push_back(held);
        }
        None
    }

    fn release_held(&mut self, Held { launch, message, values, .. }: Held, ctx: &mut Context<Self>) {
        if let Some(missing) = launch.needs.iter().find(|one| !self.lasting_resources().contains_one(one)) {
            let why = format!("the agent does not have {missing}, because its operation failed or was dropped");
            let state = if launch.is_partition_aware { TaskState::Dropped } else { TaskState::Lost };
            for key in launch.tasks {
                if self.state.task(&key).is_none() && !self.over.contains_key(&key) {
                    self.remember_over(&key);
                    let status = self.own_status(&key.1, state, Reason::ResourcesUnknown, &why, ctx);
                    self.enqueue(&key, status, ctx);
                }
            }
        } else if let Message::Master(sender, message) = message {
            self.on_master(&sender, message, &values, ctx);
        } else if let Message::Runs(sender, message) = message {
            self.on_runs(&sender, message, &values, ctx);
        }
    }

    fn preempt(&mut self, key: &TaskKey, ctx: &mut Context<Self>) {
        let Some(framework) = self.state.frameworks.get_mut(&key.0) else { return };
        let Some(task) = framework.tasks.get(&key.1).filter(|task| !task.is_over()) else { return };
        let Some(executor) = framework.executors.get_mut(&task.executor_id) else { return };
        let message = format!("The executor was destroyed because it did not kill task {} within the grace period", key.1);
        let container_id = executor.container_id.clone();
        self.preempt_container(&container_id, TaskState::Killed, message, ctx);
    }

    /// Destroys a container. Its tasks end in `state`.
    pub(super) fn preempt_container(
        &mut self,
        id: &ContainerId,
        state: TaskState,
        message: String,
        ctx: &mut Context<Self>,
    ) {
        let Some(executor) = self.state.executor_mut(id) else { return };
        executor.verdict.get_or_insert(Verdict { state, reason: Reason::ContainerPreempted, message });
        self.metrics.executors_preempted.add(u64::from(!executor.destroying));
        self.destroy(id, ctx);
    }

    fn terminate(&mut self, reason: &str, ctx: &mut Context<Self>) {
        if std::mem::replace(&mut self.ending.leaving, true) {
            return;
        }
        tracing::warn!(reason, "the master told this agent to exit");
        self.status_updates.post(crate::status_updates::Message::Pause, ctx);
        let node = ctx.node();
        ctx.node().spawn_future(async move {
            crate::wind_down(&node).await;
            node.shut_down(crate::CONTAINERS_END_WITHIN).await;
        });
    }
}
