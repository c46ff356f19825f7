//! An agent without processes. It registers, follows the leader and sends status updates as the real one does.
//! Unlike that one, it resends updates only after reregistering.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use libprocess::prelude::*;
use mesos_detector::LeaderCheck;
use mesos_protocol::{
    container::ContainerStatus,
    ids::{ClusterId, ContainerId, Term},
    messages::{
        Invitation,
        master_agent::{ToAgent, ToMaster},
        operations,
    },
    prelude::*,
    status::StatusUpdate,
    task::Task,
};

use tokio::sync::Semaphore;

use super::{TASKS_PER_AGENT, fleet::Shared};

const REGISTER: &str = "register";
const USAGE: &str = "usage";
const VERSION: &str = "1.11.0";

#[derive(Debug)]
pub(super) enum Message {
    Master(ToAgent),
    Command(operations::ToAgent),
    Search,
    Found(Option<SocketAddr>),
    CheckLeader(LeaderCheck),
    Invited(Sender, Invitation),
    /// The oldest running task exits.
    FinishOne,
    /// With the interval between reports.
    ReportUsage(Duration),
}

struct Entry {
    task: Task,
    container_id: ContainerId,
    /// Unacknowledged updates. Only the first is in flight.
    updates: VecDeque<TaskStatus>,
}

pub(super) struct Agent {
    shared: Arc<Shared>,
    /// Makes the agents of one node take turns. Thousands that waited for one connection would all be woken together.
    turns: Arc<Semaphore>,
    info: Box<AgentInfo>,
    identity: Option<(AgentId, ClusterId, Term)>,
    leader: Option<Pid<ToMaster>>,
    /// The monitor of the leader, while the agent is registered.
    monitor: Option<u64>,
    attempts: u32,
    searching: bool,
    /// One agent per node does, since they share its connections.
    checks_leader: bool,
    /// Oldest first.
    tasks: Vec<Entry>,
    frameworks: BTreeMap<FrameworkId, Arc<FrameworkInfo>>,
}

impl Actor for Agent {
    /// The host name, and the fields of the same types.
    type Args = (String, Arc<Shared>, Arc<Semaphore>, bool);
    type Message = Message;

    async fn start((hostname, shared, turns, checks_leader): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, message| Message::Master(message));
        ctx.port(|_, command| Message::Command(command));
        ctx.port(Message::Invited);
        let resources = Resources::none().cpus(TASKS_PER_AGENT as f64).mem(MiB(1024 * TASKS_PER_AGENT as u64));
        let agent = Agent {
            shared,
            turns,
            info: Box::new(AgentInfo::named(hostname).resources(resources).build()),
            identity: None,
            leader: None,
            monitor: None,
            attempts: 0,
            searching: false,
            checks_leader,
            tasks: Vec::new(),
            frameworks: BTreeMap::new(),
        };
        ctx.after(secs(0), REGISTER, Message::Search);
        if let Some(interval) = agent.shared.usage_interval {
            ctx.after(ctx.random().duration(interval), USAGE, Message::ReportUsage(interval));
        }
        Ok(agent)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Master(message) => self.on_master(message, ctx).await?,
            Message::Command(operations::ToAgent { position, .. }) => {
                let Some((leader, (agent_id, ..))) = self.leader.as_ref().zip(self.identity.clone()) else { return Ok(()) };
                let report =
                    operations::Report { agent_id, position, total: self.info.resources.clone(), operations: vec![] };
                let _turn = self.turns.acquire().await;
                let _ = ctx.node().pid(&leader.address()).send(report).await;
            }
            Message::Search => self.search(ctx),
            Message::Found(leader) => {
                self.searching = false;
                self.on_found(leader, ctx).await;
            }
            Message::CheckLeader(check) => self.check_leader(check, ctx),
            Message::Invited(sender, invitation) => {
                let is_newer =
                    self.identity.as_ref().is_some_and(|(_, cluster, term)| invitation.supersedes(cluster, *term));
                if is_newer && sender.address != self.leader_node() {
                    self.on_found(sender.address, ctx).await;
                }
            }
            Message::ReportUsage(interval) => {
                ctx.after(interval, USAGE, Message::ReportUsage(interval));
                if let Some((leader, (agent_id, ..))) = self.leader_node().zip(self.identity.clone()) {
                    super::usage::report(&ctx.node(), leader, agent_id, interval);
                }
            }
            Message::FinishOne => match self.tasks.iter().position(|entry| entry.task.state == TaskState::Running) {
                Some(index) => self.report(index, TaskState::Finished, ctx).await,
                None => self.shared.finish_next(),
            },
        }
        Ok(())
    }

    async fn exited(&mut self, _: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.disconnect(ctx);
        Ok(())
    }
}

impl Agent {
    /// A message to a dead leader is lost, as for a real agent.
    async fn send(&self, message: ToMaster) {
        if let Some(leader) = &self.leader {
            let _turn = self.turns.acquire().await;
            let _ = leader.send(message).await;
        }
    }

    /// The backoff of the default `--registration_backoff_factor`.
    fn retry_later(&self, ctx: &mut Context<Self>) {
        let most = secs(1 << self.attempts.min(6)).min(secs(60));
        let least = if self.attempts == 0 { secs(0) } else { most / 2 };
        self.search_after(least + ctx.random().duration(most - least), ctx);
    }

    fn search_after(&self, delay: Duration, ctx: &mut Context<Self>) {
        ctx.after(delay.max(self.shared.detector.search_delay(&ctx.node(), &ctx.random())), REGISTER, Message::Search);
    }

    fn leader_node(&self) -> Option<SocketAddr> {
        self.leader.as_ref().map(|leader| leader.address().node)
    }

    fn disconnect(&mut self, ctx: &mut Context<Self>) {
        if let Some((monitor, leader)) = self.monitor.take().zip(self.leader.as_ref()) {
            ctx.demonitor(leader, monitor);
            self.shared.disconnections.increment();
            self.attempts = 0;
            self.retry_later(ctx);
        }
    }

    fn search(&mut self, ctx: &mut Context<Self>) {
        if !std::mem::replace(&mut self.searching, true) {
            let (shared, node) = (self.shared.clone(), ctx.node());
            let found = async move {
                let _turn = shared.searches.acquire().await;
                shared.detector.find(&node).await.ok()
            };
            ctx.pipe(found, Message::Found);
        }
    }

    fn check_leader(&mut self, mut check: LeaderCheck, ctx: &mut Context<Self>) {
        let Some(leader) = self.leader_node().filter(|_| self.monitor.is_some()) else { return };
        let (is_search_due, next) = check.run(&ctx.node(), &self.shared.detector, leader);
        if is_search_due {
            self.search(ctx);
        }
        ctx.after(next, "leader", Message::CheckLeader(check));
    }

    async fn on_found(&mut self, found: Option<SocketAddr>, ctx: &mut Context<Self>) {
        if let Some(leader) = found.filter(|leader| self.leader_node().is_some_and(|former| former != *leader)) {
            self.disconnect(ctx);
            mesos_access::follower::leader_changed(&ctx.node(), leader);
        }
        if self.monitor.is_some() {
            return;
        }
        let Some(address) = found else {
            return self.search_after(millis(200) + ctx.random().duration(millis(400)), ctx);
        };
        let leader = self.leader.insert(ctx.node().pid(&Address::new("master", address))).clone();
        self.attempts += 1;
        // A real agent does not queue for a connection, so that time must not count towards the retry.
        let _turn = self.turns.acquire().await;
        self.retry_later(ctx);
        let (info, version) = (self.info.clone(), VERSION.to_owned());
        let Some((agent_id, cluster_id, term)) = self.identity.clone() else {
            let _ = leader.send(ToMaster::Register { info, version }).await;
            return;
        };
        let tasks: Vec<_> = self.tasks.iter().map(|entry| entry.task.clone()).collect();
        let ids = BTreeSet::from_iter(tasks.iter().map(|task| &task.framework_id));
        let frameworks = ids.into_iter().map(|id| FrameworkInfo::clone(&self.frameworks[id])).collect();
        let _ = leader.send(ToMaster::HeardTerm { cluster_id: cluster_id.clone(), term }).await;
        let _ = leader.send(ToMaster::Reregister { agent_id, cluster_id, info, version, tasks, frameworks }).await;
    }

    async fn on_master(&mut self, message: ToAgent, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            ToAgent::Registered { term, cluster_id, agent_id, .. }
            | ToAgent::Reregistered { term, cluster_id, agent_id, .. } => {
                let Some(leader) = self.leader.as_ref().filter(|_| self.monitor.is_none()) else { return Ok(()) };
                (self.identity, self.monitor) = (Some((agent_id, cluster_id, term)), Some(ctx.monitor(leader)));
                ctx.cancel(REGISTER);
                self.shared.registrations.increment();
                if self.checks_leader {
                    self.check_leader(LeaderCheck::default(), ctx);
                }
                for index in 0..self.tasks.len() {
                    self.send_update(index).await;
                }
            }
            ToAgent::Ping { seq, connected, .. } => {
                let Some((agent_id, ..)) = self.identity.clone() else { return Ok(()) };
                let tasks = self.tasks.iter().map(|Entry { task, .. }| (task.framework_id.clone(), task.task_id.clone()));
                self.send(ToMaster::Pong { agent_id, seq, tasks: tasks.collect() }).await;
                if !connected {
                    self.disconnect(ctx);
                }
            }
            ToAgent::RunTask { framework, task, .. } => {
                let id = framework.id.clone().ok_or_else(|| Exit::failed("a framework has no id"))?;
                self.frameworks.insert(id.clone(), self.shared.intern(*framework));
                let container_id = ContainerId::new(UpdateUuid::from_random(ctx.random().bytes()).to_string().as_str())?;
                self.tasks.push(Entry { task: Task::staging(id, &task), container_id, updates: VecDeque::new() });
                self.report(self.tasks.len() - 1, TaskState::Starting, ctx).await;
                self.report(self.tasks.len() - 1, TaskState::Running, ctx).await;
            }
            ToAgent::Acknowledge { uuid, .. } => self.on_acknowledged(uuid).await,
            ToAgent::UpdateFramework { .. } => {}
            // A pong that crosses a task's last acknowledgement names a task that the master has forgotten.
            ToAgent::KillTask { task_id, .. } if self.tasks.iter().all(|entry| entry.task.task_id != task_id) => {}
            other => {
                if self.shared.faults.value() < 10 {
                    eprintln!("an emulated agent got {other:?}");
                }
                self.shared.faults.increment();
            }
        }
        Ok(())
    }

    async fn on_acknowledged(&mut self, uuid: UpdateUuid) {
        let is_meant = |entry: &Entry| entry.updates.front().is_some_and(|status| status.uuid == Some(uuid));
        let Some(index) = self.tasks.iter().position(is_meant) else { return };
        let Entry { task, updates, .. } = &mut self.tasks[index];
        task.statuses.reserve_exact(1);
        task.statuses.extend(updates.pop_front());
        task.status_update_state = task.statuses.last().map(|status| status.state);
        updates.shrink_to_fit();
        match task.status_update_state {
            Some(TaskState::Finished) => drop(self.tasks.remove(index)),
            Some(TaskState::Running) => {
                self.shared.on_started();
                self.send_update(index).await;
            }
            _ => self.send_update(index).await,
        }
    }

    async fn report(&mut self, index: usize, state: TaskState, ctx: &Context<Self>) {
        let Entry { task, container_id, updates } = &mut self.tasks[index];
        let uuid = UpdateUuid::from_random(ctx.random().bytes());
        let status = TaskStatus::new(task.task_id.clone(), state, Source::Executor).executor(task.task_id.clone().into());
        let mut status = status.uuid(uuid).at(ctx.clock().since_epoch());
        let container_id = Some(container_id.clone());
        status.container_status = Some(Box::new(ContainerStatus { container_id, ..Default::default() }));
        task.state = state;
        updates.push_back(status);
        if state == TaskState::Finished {
            self.shared.finished.increment();
        }
        if updates.len() == 1 {
            self.send_update(index).await;
        }
    }

    /// Sends a task's oldest update. There is no retry timer, so an update that the master drops stalls the benchmark.
    async fn send_update(&self, index: usize) {
        let Entry { task, updates, .. } = &self.tasks[index];
        let Some((status, (agent_id, ..))) = updates.front().cloned().zip(self.identity.clone()) else { return };
        let update = StatusUpdate { framework_id: task.framework_id.clone(), status, latest_state: Some(task.state) };
        self.send(ToMaster::StatusUpdate { agent_id, update: Box::new(update) }).await;
    }
}
