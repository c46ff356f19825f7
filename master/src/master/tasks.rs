//! Task status updates, acknowledgements, kills, and terminal states set by the master.

use std::sync::Arc;

use libprocess::Address;
use mesos_protocol::ids::{AgentId, ExecutorId, FrameworkId, TaskId, UpdateUuid};
use mesos_protocol::messages::master_agent::ToAgent;
use mesos_protocol::messages::master_scheduler::ToScheduler;
use mesos_protocol::status::{Reason, Source, StatusUpdate, TaskState, TaskStatus, USER_LABEL};
use mesos_protocol::task::{KillPolicy, Task};

use super::Master;
use super::agents::note;
use crate::allocator::Fact;
use crate::state::{Active, Ghost, TaskKey, keep};

/// Update uuids kept per task to detect late duplicates. Only the oldest unacknowledged update is in flight, so a duplicate
/// is at most a few behind.
const SHOWN_MAX: usize = 32;

/// State changes that are kept in a task's history.
const HISTORY_MAX: usize = 32;

impl Master {
    /// Handles a task status update from an agent.
    pub(crate) fn on_status_update(&mut self, from: &Address, agent: &AgentId, update: StatusUpdate) {
        self.metrics.messages_status_update.increment();
        if self.state.agent_at(agent, from).is_none() {
            self.metrics.invalid_status_updates.increment();
            // The agent sends it again once it is back.
            return self.drop_message("status update", agent);
        }
        let key = (update.framework_id.clone(), update.status.task_id.clone());
        let there = self.state.task(&key.0, &key.1).is_some_and(|active| active.task.agent_id == *agent);
        if !there {
            return self.on_update_of_the_past(agent, key, &update);
        }
        if self.state.task(&key.0, &key.1).is_some_and(|active| is_late(active, &update.status)) {
            // An agent that restarted before it could store the acknowledgement is still waiting for it.
            if let Some(uuid) = update.status.uuid {
                let (term, (framework_id, task_id)) = (self.settings.term, key);
                self.tell_agent(agent, ToAgent::Acknowledge { term, framework_id, task_id, uuid });
            }
            return;
        }
        self.metrics.valid_status_updates.increment();
        let StatusUpdate { mut status, latest_state, .. } = update;
        status.agent_id = Some(agent.clone());
        self.explain_eviction(agent, &key, &mut status);
        let state = latest_state.filter(|_| !status.state.is_terminal()).unwrap_or(status.state);
        let connected = self.state.frameworks.get(&key.0).is_some_and(|framework| framework.connected);
        if self.take_over(&key, &status, state, connected) {
            self.release(&key);
            self.metrics.task_ended(&TaskStatus { state, ..status.clone() });
        }
        if connected {
            let (term, done) = (self.settings.term, status.uuid.is_none() && status.state.is_terminal());
            self.forward(&key.0, status, term);
            if done {
                self.complete(&key);
            }
        }
    }

    pub(super) fn forward(&mut self, id: &FrameworkId, mut status: TaskStatus, term: mesos_protocol::ids::Term) {
        let Some(framework) = self.state.frameworks.get(id) else { return };
        status.state = framework.hears(status.state);
        self.tell_framework(id, ToScheduler::Update { term, status: Box::new(status) });
    }

    /// Records an update. Returns whether it made the task terminal.
    fn take_over(&mut self, key: &TaskKey, status: &TaskStatus, state: TaskState, forwarded: bool) -> bool {
        let Some(framework) = self.state.frameworks.get_mut(&key.0) else { return false };
        let ends = framework.tasks.change(&key.1, |active| {
            active.after_ping = None;
            let task = Arc::make_mut(&mut active.task);
            let was_over = task.state.is_terminal();
            if !was_over {
                task.state = state;
            }
            remember(task, status);
            if let Some(user) = status.labels.get(USER_LABEL) {
                task.user = Some(user.to_owned());
            }
            if forwarded {
                task.status_update_state = Some(status.state);
                task.status_update_uuid = status.uuid;
                active.shown.extend(status.uuid.filter(|uuid| !active.shown.contains(uuid)));
                if active.shown.len() > SHOWN_MAX {
                    active.shown.remove(0);
                }
            }
            !was_over && state.is_terminal()
        });
        ends == Some(true)
    }

    /// Handles an update for a task that is already terminal for its framework: acknowledges it without forwarding, and
    /// kills the task if it is still running.
    fn on_update_of_the_past(&mut self, agent: &AgentId, key: TaskKey, update: &StatusUpdate) {
        let term = self.settings.term;
        let state = update.latest_state.unwrap_or(update.status.state);
        if state.is_terminal() {
            self.ghost_ends(agent, &key);
        }
        let (framework_id, task_id) = key;
        if let Some(uuid) = update.status.uuid {
            let (framework_id, task_id) = (framework_id.clone(), task_id.clone());
            self.tell_agent(agent, ToAgent::Acknowledge { term, framework_id, task_id, uuid });
        }
        if !state.is_terminal() {
            self.tell_agent(agent, ToAgent::KillTask { term, framework_id, task_id, kill_policy: None });
        }
    }

    /// Handles ACKNOWLEDGE.
    pub(crate) fn on_acknowledge(
        &mut self,
        from: &Address,
        framework_id: FrameworkId,
        agent: &AgentId,
        task_id: TaskId,
        uuid: UpdateUuid,
    ) {
        self.metrics.messages_status_update_acknowledgement.increment();
        let here = self.state.framework_at(&framework_id, from).is_some();
        if !here || self.state.connected_agent(agent).is_none() {
            self.metrics.invalid_status_update_acknowledgements.increment();
            return self.drop_message("acknowledgement", &framework_id);
        }
        self.metrics.valid_status_update_acknowledgements.increment();
        let key = (framework_id.clone(), task_id.clone());
        let last = self.state.task(&framework_id, &task_id).is_some_and(|active| {
            let task = &active.task;
            task.agent_id == *agent
                && task.status_update_uuid == Some(uuid)
                && task.status_update_state.is_some_and(TaskState::is_terminal)
        });
        if last {
            self.complete(&key);
        } else if let Some(framework) = self.state.frameworks.get_mut(&framework_id) {
            framework.tasks.change(&task_id, |active| {
                if active.task.status_update_uuid == Some(uuid) {
                    Arc::make_mut(&mut active.task).status_update_uuid = None;
                }
            });
        }
        let term = self.settings.term;
        self.tell_agent(agent, ToAgent::Acknowledge { term, framework_id, task_id, uuid });
    }

    /// A framework, or an operator, wants a task killed.
    pub(crate) fn kill(&mut self, key: TaskKey, agent: Option<&AgentId>, kill_policy: Option<KillPolicy>) -> bool {
        let Some(active) = self.state.task(&key.0, &key.1) else { return false };
        let id = active.task.agent_id.clone();
        if agent.is_some_and(|agent| *agent != id) || active.task.state.is_terminal() {
            return true;
        }
        if self.reviews.has_hooks && self.kill_waiting_task(&id, &key) {
            return true;
        }
        let Some(known) = self.state.agents.get_mut(&id) else { return true };
        known.kills.insert(key.clone(), kill_policy);
        if known.connected {
            let (term, (framework_id, task_id)) = (self.settings.term, key);
            self.tell_agent(&id, ToAgent::KillTask { term, framework_id, task_id, kill_policy });
        }
        true
    }

    /// Handles KILL. An unknown task is reconciled instead.
    pub(crate) fn on_kill(
        &mut self,
        from: &Address,
        framework: FrameworkId,
        task: TaskId,
        agent: Option<AgentId>,
        kill_policy: Option<KillPolicy>,
    ) {
        if self.state.framework_at(&framework, from).is_none() {
            return self.drop_message("kill", &framework);
        }
        self.metrics.messages_kill_task.increment();
        if !self.kill((framework.clone(), task.clone()), agent.as_ref(), kill_policy) {
            self.reconcile_explicitly(&framework, task, agent);
        }
    }

    /// An executor ended; its tasks have updates of their own.
    pub(crate) fn on_executor_exited(
        &mut self,
        from: &Address,
        agent: AgentId,
        framework: &FrameworkId,
        executor: ExecutorId,
        status: i32,
    ) {
        if self.state.agent_at(&agent, from).is_none() {
            return self.drop_message("executor exited", &agent);
        }
        self.metrics.messages_exited_executor.increment();
        let term = self.settings.term;
        let (agent_id, executor_id, status) = (Some(agent), Some(executor), Some(status));
        self.tell_framework(framework, ToScheduler::Failure { term, agent_id, executor_id, status });
    }

    // --- status updates generated by the master ---------------------------------------------------------------------

    /// Builds a master-generated status. It is not retried; reconciliation recovers it.
    pub(super) fn status_of(&self, task: &Task, state: TaskState, reason: Reason, why: &str) -> TaskStatus {
        let mut status = TaskStatus::new(task.task_id.clone(), state, Source::Master);
        status.executor_id = Some(task.executor_id.clone().unwrap_or_else(|| task.task_id.clone().into()));
        status.reason(reason).message(why).agent(task.agent_id.clone()).at(self.moment.epoch)
    }

    /// Sets the terminal state in the task's record.
    pub(super) fn end_task(&mut self, task: &mut Arc<Task>, state: TaskState, reason: Reason, why: &str) -> TaskStatus {
        let status = self.status_of(task, state, reason, why);
        self.metrics.task_ended(&status);
        note(task, &status);
        status
    }

    /// Declares an active task terminal.
    pub(super) fn finish_by_master(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        state: TaskState,
        reason: Reason,
        why: &str,
    ) {
        let Some(framework) = self.state.frameworks.get_mut(framework_id) else { return };
        let state = framework.hears(state);
        let Some(active) = framework.tasks.get(task_id) else { return };
        let mut task = active.task.clone();
        let key = (framework_id.clone(), task_id.clone());
        self.release(&key);
        let status = self.end_task(&mut task, state, reason, why);
        if let Some(framework) = self.state.frameworks.get_mut(framework_id) {
            framework.tasks.change(task_id, |active| active.task = task);
        }
        let term = self.settings.term;
        self.tell_framework(framework_id, ToScheduler::Update { term, status: Box::new(status) });
        self.complete(&key);
    }

    /// Frees a terminal task's resources, whether or not the update is acknowledged.
    pub(super) fn release(&mut self, key: &TaskKey) {
        let Some(active) = self.state.task(&key.0, &key.1) else { return };
        let (agent, resources) = (active.task.agent_id.clone(), active.task.resources.clone());
        if let Some(agent) = self.state.agents.get_hidden_mut(&agent) {
            agent.kills.remove(key);
        }
        self.fact(Fact::Recovered { framework: key.0.clone(), agent, resources, filters: None, used: true });
    }

    /// Archives a terminal task once its framework knows the state.
    pub(super) fn complete(&mut self, key: &TaskKey) {
        let most = self.settings.completed_tasks_max;
        let Some(framework) = self.state.frameworks.get_mut(&key.0) else { return };
        let Some(active) = framework.tasks.remove(&key.1) else { return };
        if let Some(agent) = self.state.agents.get_hidden_mut(&active.task.agent_id) {
            agent.tasks.remove(key);
            agent.kills.remove(key);
        }
        let agent = active.task.agent_id.clone();
        keep(&mut framework.completed, key.1.clone(), active.task, most);
        self.on_task_removed(&agent, key);
    }

    // --- ghosts -----------------------------------------------------------------------------------------------------

    /// Removes a task of a removed framework. A running task keeps its resources as a ghost.
    pub(super) fn leave_agent(&mut self, framework: &FrameworkId, task: &Task, runs: bool) {
        let Some(agent) = self.state.agents.get_mut(&task.agent_id) else { return };
        let key = (framework.clone(), task.task_id.clone());
        agent.tasks.remove(&key);
        agent.kills.remove(&key);
        if runs {
            agent.ghosts.insert(key.clone(), Ghost { resources: task.resources.clone(), after_ping: agent.pings });
            self.state.index_holder(&task.agent_id, framework);
        }
        self.on_task_removed(&task.agent_id, &key);
    }

    /// Removes a ghost that has terminated on its agent.
    pub(super) fn ghost_ends(&mut self, id: &AgentId, key: &TaskKey) {
        let Some(agent) = self.state.agents.get_mut(id) else { return };
        let Some(ghost) = agent.ghosts.remove(key) else { return };
        self.state.index_holder(id, &key.0);
        let (framework, agent) = (key.0.clone(), id.clone());
        self.fact(Fact::Recovered { framework, agent, resources: ghost.resources, filters: None, used: true });
        self.ghost_left(&key.0);
        self.check_drained(id);
    }

    /// Drops a removed framework from the allocator once its last task is gone.
    pub(super) fn ghost_left(&mut self, framework: &FrameworkId) {
        let Some(left) = self.state.leaving.get_mut(framework) else { return };
        *left -= 1;
        if *left == 0 {
            self.state.leaving.remove(framework);
            self.fact(Fact::FrameworkRemoved { id: framework.clone() });
        }
    }
}

/// Whether a later update was already forwarded. Agents send the next only after an acknowledgement, so this one is
/// acknowledged. An agent's reported history is not enough, as the framework may not have seen it.
fn is_late(active: &Active, status: &TaskStatus) -> bool {
    let over = active.task.status_update_state.is_some_and(TaskState::is_terminal);
    let mut earlier = active.shown.iter().rev().skip(1);
    over && !status.state.is_terminal() || status.uuid.is_some_and(|uuid| earlier.any(|shown| *shown == uuid))
}

/// Appends a status to the task's history, without data. It replaces a preceding status with the same state.
pub(super) fn remember(task: &mut Task, status: &TaskStatus) {
    let mut status = status.clone();
    status.data = None;
    share_status_ids(&mut status, task);
    let full = task.statuses.len() >= HISTORY_MAX;
    match task.statuses.last_mut() {
        Some(last) if full || last.state == status.state => *last = status,
        _ => {
            task.statuses.reserve_exact(1);
            task.statuses.push(status);
        }
    }
}

/// A master holds millions of statuses, so equal ids share their memory.
pub(super) fn share_status_ids(status: &mut TaskStatus, task: &Task) {
    if status.task_id == task.task_id {
        status.task_id = task.task_id.clone();
    }
    share(&mut status.agent_id, Some(&task.agent_id));
    share(&mut status.executor_id, Some(&task.executor_id.clone().unwrap_or_else(|| task.task_id.clone().into())));
    let earlier = task.statuses.last().and_then(|last| last.container_status.as_ref());
    if let Some((container, earlier)) = status.container_status.as_mut().zip(earlier) {
        share(&mut container.container_id, earlier.container_id.as_ref());
    }
}

fn share<Id: Clone + PartialEq>(id: &mut Option<Id>, known: Option<&Id>) {
    if id.as_ref() == known {
        *id = known.cloned();
    }
}
