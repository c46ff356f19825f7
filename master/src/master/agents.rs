//! Agents: pongs, disconnected, unreachable, removed. How they come and come back is in `returns.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use libprocess::{Address, collections::Collect};
use mesos_protocol::ids::{AgentId, FrameworkId, TaskId};
use mesos_protocol::messages::master_agent::ToAgent;
use mesos_protocol::messages::master_scheduler::ToScheduler;
use mesos_protocol::operation::OperationState;
use mesos_protocol::status::{Reason, TaskState};
use mesos_protocol::task::Task;

use super::{Effect, Master, Rescind, Timer, Waiting};
use crate::allocator::Fact;
use crate::registrar::registry::{Change, Refused};
use crate::state::{Agent, TaskKey, Unreachable, keep};

/// The terminal state of a task that is known to be gone, with the reason and the message.
pub(super) type Loss = (TaskState, Reason, &'static str);

const AGENT_REMOVED: Loss = (TaskState::Lost, Reason::AgentRemoved, "its agent is gone");
const AGENT_GONE: Loss = (TaskState::GoneByOperator, Reason::AgentRemovedByOperator, "an operator marked its agent gone");

impl Master {
    /// An agent answered a ping, and names its tasks.
    pub(crate) fn on_pong(&mut self, from: &Address, id: &AgentId, seq: u64, mut named: Vec<(FrameworkId, TaskId)>) {
        let Some(agent) = self.state.agents.get(id).filter(|agent| agent.address == *from) else {
            return self.drop_message("pong", id);
        };
        if !agent.connected {
            return self.heard_of(id);
        }
        // Nearly every pong names exactly the known tasks.
        named.sort_unstable();
        if !(agent.ghosts.is_empty() && agent.kills.is_empty() && named.iter().eq(&agent.tasks)) {
            self.reconcile_tasks(id, seq, named.into_iter().collect_set());
        }
        self.heard_of(id);
        self.cancel_removal(id);
        self.retry_operations(id);
        self.check_drained(id);
        self.reconcile_executors(id, seq);
    }

    /// Settles the differences between the tasks that a pong names and those that the master knows.
    fn reconcile_tasks(&mut self, id: &AgentId, seq: u64, named: BTreeSet<TaskKey>) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let over = |after_ping: u64| seq > after_ping && seq <= agent.pings;
        let ended = agent.ghosts.iter().filter(|(key, ghost)| over(ghost.after_ping) && !named.contains(*key));
        let ended: Vec<_> = ended.map(|(key, _)| key.clone()).collect();
        let unnamed = agent.tasks.iter().filter(|key| !named.contains(*key));
        let lost = unnamed.filter(|(framework, task)| {
            let active = self.state.task(framework, task).filter(|active| !active.task.state.is_terminal());
            active.is_some_and(|active| active.after_ping.is_some_and(over))
        });
        let lost: Vec<_> = lost.cloned().collect();
        ended.iter().for_each(|key| self.ghost_ends(id, key));
        lost.into_iter().for_each(|(framework, task)| self.launch_was_lost(&framework, &task));
        self.end_what_should_not_run(id, named);
    }

    /// Resends pending kills, and kills tasks that the master does not know on this agent.
    fn end_what_should_not_run(&mut self, id: &AgentId, named: BTreeSet<(FrameworkId, TaskId)>) {
        let term = self.settings.term;
        let Some(agent) = self.state.agents.get(id) else { return };
        let (mut told, mut completed) = (Vec::new(), BTreeSet::new());
        for key in named {
            let (framework_id, task_id) = key.clone();
            if let Some(&kill_policy) = agent.kills.get(&key) {
                told.push(ToAgent::KillTask { term, framework_id, task_id, kill_policy });
            } else if agent.tasks.contains(&key) {
                // The common case.
            } else if self.state.is_completed(&framework_id) {
                completed.insert(framework_id);
            } else {
                told.push(ToAgent::KillTask { term, framework_id, task_id, kill_policy: None });
            }
        }
        told.extend(completed.into_iter().map(|framework_id| ToAgent::ShutdownFramework { term, framework_id }));
        told.into_iter().for_each(|message| self.tell_agent(id, message));
    }

    /// Terminates a task whose launch never reached the agent and no longer can.
    fn launch_was_lost(&mut self, framework: &FrameworkId, task: &TaskId) {
        self.finish_by_master(
            framework,
            task,
            TaskState::Dropped,
            Reason::Reconciliation,
            "its launch did not reach the agent",
        );
    }

    /// Handles an agent that exited, whose node was lost, or that stopped reading its messages.
    pub(crate) fn on_agent_lost(&mut self, id: &AgentId, address: &Address) {
        if self.state.agent_at(id, address).is_some() {
            self.disconnect_agent(id);
        }
    }

    /// Stops offering the agent. Its tasks may still be running, so no updates are sent yet.
    pub(super) fn disconnect_agent(&mut self, id: &AgentId) {
        self.rescind_agent(id);
        let Some(agent) = self.state.agents.get_mut(id) else { return };
        agent.connected = false;
        tracing::info!(agent = %id, "an agent is disconnected");
        self.effect(Effect::AgentDisconnected(id.clone()));
        self.fact(Fact::AgentActive { id: id.clone(), active: false });
        self.effect(Effect::After(Timer::Reregister(id.clone()), self.settings.agent_reregister_timeout));
    }

    /// Rescinds all offers of an agent.
    pub(super) fn rescind_agent(&mut self, id: &AgentId) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let inverse_offers = agent.inverse_offers.clone();
        for offer in agent.offers.clone() {
            self.rescind(&offer, Rescind::AgentLost);
        }
        inverse_offers.into_iter().for_each(|(framework, offer)| self.rescind_inverse(&framework, offer.id));
    }

    /// Handles an agent that unregisters.
    pub(crate) fn on_unregister(&mut self, from: &Address, id: &AgentId) {
        if self.state.agent_at(id, from).is_none() {
            return self.drop_message("unregister", id);
        }
        self.metrics.messages_unregister_slave.increment();
        if self.awaits_return(id) { self.disconnect_agent(id) } else { self.remove_later(id) }
    }

    /// Removes an agent once the registry has committed the removal.
    pub(super) fn remove_later(&mut self, id: &AgentId) {
        if !self.waiting.contains_key(id) {
            self.waiting.insert(id.clone(), Waiting::Leaving);
            self.change(Change::Remove { id: id.clone() });
        }
    }

    /// Removes an agent whose address another agent took, after any registry change in flight for it.
    pub(super) fn replace_later(&mut self, id: &AgentId) {
        if self.waiting.contains_key(id) {
            self.replaced.insert(id.clone());
        }
        self.remove_later(id);
    }

    /// Handles a committed or rejected registry change.
    pub(crate) fn on_applied(&mut self, change: Change, outcome: Result<(), Refused>) {
        match change {
            Change::Outdo { term } => return self.on_outdone(term),
            Change::Policy(edit) => return self.on_edited(edit, outcome),
            Change::MarkGone { .. } => self.reply_stored(&outcome),
            _ => {}
        }
        let Some(id) = change.agent().cloned() else { return };
        let waiting = self.waiting.remove(&id);
        let replaced = self.replaced.remove(&id);
        if let Err(why) = outcome {
            if let Some(Waiting::Joining(agent)) = waiting {
                self.state.leave_place(&agent.from.with_incarnation(None), &id);
            }
            // The agent retries, and is then handled according to the registry's state.
            return tracing::warn!(%why, "a change of the registry was refused");
        }
        match (change, waiting) {
            (Change::Remove { id }, _) => return self.agent_is_removed(&id, None),
            (Change::MarkGone { id, since }, _) => return self.agent_is_removed(&id, Some(since)),
            (Change::Forget { id }, _) => return self.agent_is_forgotten(&id),
            (Change::MarkUnreachable { id, since }, _) => self.agent_is_unreachable(&id, since),
            // The reregistering incarnation has since been replaced.
            (_, Some(Waiting::Returning(_))) if replaced => {}
            (_, Some(Waiting::Joining(agent))) => self.agent_joins(agent),
            (_, Some(Waiting::Returning(agent))) => self.agent_returns(*agent),
            (change, _) => tracing::warn!(?change, "unexpected registry change"),
        }
        if replaced {
            self.remove_later(&id);
        }
    }

    /// Removes an agent and all references to it. The caller handles its tasks.
    fn take_agent(&mut self, id: &AgentId, pending: OperationState) -> Option<Agent> {
        self.cancel_removal(id);
        self.rescind_agent(id);
        let agent = self.state.agents.remove(id)?;
        self.effect(Effect::Cancel(Timer::Reregister(id.clone())));
        self.effect(Effect::AgentDisconnected(id.clone()));
        self.stop_pinging(agent.ping_slot);
        self.limited_exclusions.remove(id);
        self.fact(Fact::AgentRemoved { id: id.clone() });
        for framework in agent.holders() {
            self.state.index_holder(id, framework);
            self.ghost_left(framework);
        }
        self.abandon_operations(id, agent.operations.tracked.values().cloned(), pending, "the agent was lost");
        agent.evictions.keys().for_each(|task| self.end_eviction(task));
        Some(agent)
    }

    fn agent_is_unreachable(&mut self, id: &AgentId, since: Duration) {
        self.metrics.slave_unreachable_completed.increment();
        self.metrics.slave_removals.increment();
        self.metrics.slave_removals_unhealthy.increment();
        let agent = self.take_agent(id, OperationState::Unreachable);
        let recovered = self.state.recovered.remove(id);
        // The registry has accepted the change, so the agent was one or the other.
        let Some(info) = agent.as_ref().map(|agent| agent.info.clone()).or(recovered) else { return };
        let place = agent.as_ref().map(Agent::place);
        let tasks = Vec::from_iter(agent.into_iter().flat_map(|agent| agent.tasks));
        self.state.unreachable.insert(id.clone(), Unreachable { info, since, place, tasks: tasks.clone() });
        for (framework_id, task_id) in tasks {
            let Some(framework) = self.state.frameworks.get_mut(&framework_id) else { continue };
            let state = framework.hears(TaskState::Unreachable);
            let Some(mut active) = framework.tasks.remove(&task_id) else { continue };
            if !active.task.state.is_terminal() {
                let mut status = self.status_of(&active.task, state, Reason::AgentRemoved, "its agent does not answer");
                status.unreachable_time = Some(since);
                self.metrics.task_ended(&status);
                note(&mut active.task, &status);
                let term = self.settings.term;
                self.tell_framework(&framework_id, ToScheduler::Update { term, status: Box::new(status) });
            }
            let most = self.settings.unreachable_tasks_max;
            if let Some(framework) = self.state.frameworks.get_mut(&framework_id) {
                keep(&mut framework.unreachable, task_id, active.task, most);
            }
        }
        self.tell_failure(id);
    }

    fn agent_is_removed(&mut self, id: &AgentId, gone_since: Option<Duration>) {
        let (loss, pending) = match gone_since {
            Some(_) => (AGENT_GONE, OperationState::GoneByOperator),
            None => (AGENT_REMOVED, OperationState::Unknown),
        };
        self.metrics.slave_removals.increment();
        let agent = self.take_agent(id, pending);
        self.state.policy.deactivated.remove(id);
        self.state.recovered.remove(id);
        let unreachable_tasks = self.state.forget_unreachable(id);
        if let Some(place) = agent.as_ref().map(Agent::place) {
            self.state.leave_place(&place, id);
        }
        self.state.forget_agent(id.clone());
        if let Some(since) = gone_since {
            self.state.gone.insert(id.clone(), since);
            if let Some(agent) = &agent {
                self.terminate_agent(agent.address.clone());
            }
        }
        for (framework, task) in agent.into_iter().flat_map(|agent| agent.tasks) {
            self.lose_task(&framework, &task, loss);
        }
        self.lose_unreachable_tasks(id, unreachable_tasks, loss);
        self.tell_failure(id);
    }

    /// Prunes absent agents beyond the age or count limit, with their tasks.
    pub(crate) fn on_registry_gc_due(&mut self) {
        let (now, age_max, most) = (self.moment.epoch, self.settings.absent_age_max, self.settings.absent_agents_max);
        let unreachable = self.state.unreachable.iter().map(|(id, agent)| (agent.since, id));
        self.deactivated_hosts.retain(|_, id| self.state.policy.deactivated.contains_key(id));
        let mut forgotten = superfluous(unreachable.collect(), now, age_max, most);
        forgotten.append(&mut superfluous(
            self.state.gone.iter().map(|(id, since)| (*since, id)).collect(),
            now,
            age_max,
            most,
        ));
        // Agents that are reregistering or being removed are left for the next round.
        forgotten.retain(|id| !self.waiting.contains_key(id));
        if forgotten.is_empty() {
            return;
        }
        tracing::info!(agents = forgotten.len(), "pruning absent agents from the registry");
        for id in forgotten {
            let tasks = self.state.unreachable.get_mut(&id).map(|agent| std::mem::take(&mut agent.tasks));
            tasks.iter().flatten().for_each(|key| drop(self.state.take_unreachable_task(&id, key)));
            self.waiting.insert(id.clone(), Waiting::Leaving);
            self.change(Change::Forget { id });
        }
    }

    fn agent_is_forgotten(&mut self, id: &AgentId) {
        self.state.gone.remove(id);
        self.state.policy.deactivated.remove(id);
        self.state.forget_unreachable(id);
    }

    /// Terminates a task whose agent is permanently gone, unless it is already terminal.
    fn lose_task(&mut self, framework_id: &FrameworkId, task_id: &TaskId, loss: Loss) {
        let most = self.settings.completed_tasks_max;
        let Some(framework) = self.state.frameworks.get_mut(framework_id) else { return };
        let Some(active) = framework.tasks.remove(task_id) else { return };
        self.lose(framework_id, active.task, most, loss);
    }

    /// Terminates unreachable tasks whose agent will not return.
    pub(super) fn lose_unreachable_tasks(&mut self, id: &AgentId, tasks: Vec<TaskKey>, loss: Loss) {
        for key in tasks {
            if let Some(task) = self.state.take_unreachable_task(id, &key) {
                self.lose(&key.0, task, self.settings.completed_tasks_max, loss);
            }
        }
    }

    fn lose(&mut self, framework_id: &FrameworkId, mut task: Arc<Task>, most: usize, (state, reason, message): Loss) {
        if !task.state.is_terminal() {
            let state = self.state.frameworks.get(framework_id).map_or(state, |framework| framework.hears(state));
            let status = self.end_task(&mut task, state, reason, message);
            let term = self.settings.term;
            self.tell_framework(framework_id, ToScheduler::Update { term, status: Box::new(status) });
        }
        if let Some(framework) = self.state.frameworks.get_mut(framework_id) {
            keep(&mut framework.completed, task.task_id.clone(), task, most);
        }
    }

    fn tell_failure(&mut self, id: &AgentId) {
        let term = self.settings.term;
        let connected = self.state.frameworks.iter().filter(|(_, framework)| framework.connected);
        let told = connected.map(|(framework, _)| {
            let failure = ToScheduler::Failure { term, agent_id: Some(id.clone()), executor_id: None, status: None };
            Effect::ToFramework(framework.clone(), failure)
        });
        self.effects.extend(told);
    }
}

/// Enters a status into a task's history.
pub(super) fn note(task: &mut Arc<Task>, status: &mesos_protocol::status::TaskStatus) {
    let task = Arc::make_mut(task);
    task.state = status.state;
    super::tasks::remember(task, status);
}

/// The agents absent for longer than `age_max`, and the oldest beyond `most`.
fn superfluous(mut absent: Vec<(Duration, &AgentId)>, now: Duration, age_max: Duration, most: usize) -> BTreeSet<AgentId> {
    absent.sort_unstable();
    let beyond = absent.len().saturating_sub(most);
    let mut at = 0..;
    let old = absent
        .into_iter()
        .take_while(|(since, _)| at.next().is_some_and(|at| at < beyond) || now.saturating_sub(*since) > age_max);
    old.map(|(_, id)| id.clone()).collect_set()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_absent_agents_are_superfluous_by_age_or_by_number() {
        let ids: Vec<AgentId> = ["c", "a", "b"].into_iter().map(|id| AgentId::new(id).unwrap()).collect();
        let absent = || ids.iter().zip([30, 10, 20]).map(|(id, since)| (Duration::from_secs(since), id)).collect();
        let found = |now, age, most| {
            let found = superfluous(absent(), Duration::from_secs(now), Duration::from_secs(age), most);
            found.iter().map(|id| id.as_str()).collect::<Vec<_>>().concat()
        };
        assert_eq!(found(40, 30, 3), "", "exactly as old as they may be");
        assert_eq!(found(41, 30, 3), "a");
        assert_eq!(found(100, 30, 3), "abc");
        assert_eq!(found(40, 100, 2), "a");
        assert_eq!(found(40, 100, 0), "abc");
        assert_eq!(found(41, 30, 2), "a", "counted once");
        assert_eq!(found(5, 30, 3), "", "a clock that went back");
    }
}
