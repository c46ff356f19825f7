//! Takes resources back from frameworks, for quota and for drains.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use mesos_allocator::Victim;
use mesos_protocol::ids::AgentId;
use mesos_protocol::messages::operations::Command;
use mesos_protocol::resources::{ResourceQuantities, Resources};
use mesos_protocol::roles::Role;
use mesos_protocol::status::{Reason, TaskState, TaskStatus};
use mesos_protocol::task::KillPolicy;

use super::{Effect, Master, Rescind, Timer};
use crate::state::TaskKey;

/// The grace period of a task without a kill policy.
const DEFAULT_GRACE: Duration = Duration::from_secs(5);

/// Time for an executor to report a forced kill before its container is destroyed.
const ESCALATION_DELAY: Duration = Duration::from_secs(2);

impl Master {
    /// Runs the allocator's plan. `consumed` is the quota that roles had consumed as of fact number `seen`.
    pub(super) fn revoke(&mut self, victims: Vec<Victim>, mut consumed: BTreeMap<Role, ResourceQuantities>, seen: u64) {
        // A plan that predates the end of the previous round, or misses agents, would kill too much.
        let may_kill = self.revoking.is_empty() && seen >= self.replan_at && self.state.recovered.is_empty();
        for victim in victims {
            if !self.revoke_offers(&victim) && !victim.is_offered && may_kill {
                self.revoke_tasks(&victim, &mut consumed);
            }
        }
    }

    /// Returns whether it rescinded any offer.
    fn revoke_offers(&mut self, victim: &Victim) -> bool {
        let Some(agent) = self.state.agents.get(&victim.agent) else { return false };
        let mut offers = agent.offers.clone();
        offers.retain(|id| {
            // The allocator counts the offers of its previous incarnation as used.
            let offer = self.state.offers.get(id).filter(|offer| victim.is_offered != offer.adopted);
            offer.is_some_and(|offer| offer.framework == victim.framework && offer.role == victim.role)
        });
        offers.iter().for_each(|id| self.rescind(id, Rescind::Reallocation));
        !offers.is_empty()
    }

    /// Kills the newest tasks first, and none that would take their role below its guarantee.
    fn revoke_tasks(&mut self, victim: &Victim, consumed: &mut BTreeMap<Role, ResourceQuantities>) {
        let Some(agent) = self.state.agents.get(&victim.agent).filter(|agent| agent.is_active()) else { return };
        let Some(consumed) = consumed.get_mut(victim.role.top_level()) else { return };
        let guarantees = self.state.policy.quotas.get(victim.role.top_level()).cloned().unwrap_or_default().guarantees;
        let cost = |resources: &Resources| {
            let own = resources.filter(|one| one.allocated_to() == Some(&victim.role));
            own.unreserved().non_revocable().scalar_quantities()
        };
        // The tasks of a default executor end together, and the executor with them.
        let mut units: BTreeMap<_, (Vec<TaskKey>, ResourceQuantities)> = BTreeMap::new();
        for key in agent.tasks.iter().filter(|key| key.0 == victim.framework) {
            let Some(task) =
                self.state.task(&key.0, &key.1).map(|active| &active.task).filter(|task| !task.state.is_terminal())
            else {
                continue;
            };
            let executor = task.executor_id.clone().and_then(|id| agent.executors.get(&(key.0.clone(), id)));
            let group = executor.map(|executor| &executor.info).filter(|info| info.command.is_none());
            let unit = units.entry((group.map(|info| &info.executor_id), group.is_none().then_some(&key.1)));
            let (tasks, total) =
                unit.or_insert_with(|| (Vec::new(), group.map(|info| cost(&info.resources)).unwrap_or_default()));
            tasks.push(key.clone());
            total.add(&cost(&task.resources));
        }
        let mut units: Vec<_> = units.into_values().collect();
        units.sort_by_key(|(tasks, _)| {
            let first = self.state.task(&tasks[0].0, &tasks[0].1).and_then(|active| active.task.statuses.first());
            (!agent.kills.contains_key(&tasks[0]), first.map(|status| Reverse(status.timestamp)))
        });
        let mut needed = victim.quantities.clone();
        for (tasks, cost) in units {
            let helps = cost.iter().any(|(name, _)| needed.get(name).is_positive());
            if !helps || !consumed.clone().minus(&cost).contains(&guarantees) {
                continue;
            }
            needed.subtract(&cost);
            consumed.subtract(&cost);
            for key in tasks {
                tracing::info!(framework = %key.0, task = %key.1, "revoking a task for another role's guarantee");
                self.metrics.tasks_revoked.increment();
                self.revoking.insert(key.clone());
                self.evict(key, Reason::ContainerPreempted, None);
            }
        }
    }

    /// Kills a task, and destroys its executor if the task outlives its grace period.
    pub(super) fn evict(&mut self, key: TaskKey, reason: Reason, max_grace: Option<Duration>) {
        let Some(active) = self.state.task(&key.0, &key.1).filter(|active| !active.task.state.is_terminal()) else { return };
        let own = active.task.kill_policy.and_then(|policy| policy.grace_period);
        let grace = own.into_iter().chain(max_grace).min().unwrap_or(DEFAULT_GRACE);
        let agent = active.task.agent_id.clone();
        let Some(agent) = self.state.agents.get_mut(&agent) else { return };
        agent.evictions.insert(key.clone(), reason);
        self.kill(key.clone(), None, Some(KillPolicy { grace_period: Some(grace) }));
        self.effect(Effect::After(Timer::Eviction(key), grace.saturating_add(ESCALATION_DELAY)));
    }

    pub(super) fn on_eviction_due(&mut self, key: TaskKey) {
        let running = self.state.task(&key.0, &key.1).filter(|active| !active.task.state.is_terminal());
        let is_evicted = |id: &AgentId| self.state.agents.get(id).is_some_and(|agent| agent.evictions.contains_key(&key));
        let Some(agent) = running.map(|active| active.task.agent_id.clone()).filter(is_evicted) else {
            return self.end_revocation(&key);
        };
        self.command(&agent, Command::Preempt(key.0.clone(), key.1.clone()));
        self.effect(Effect::After(Timer::Eviction(key), DEFAULT_GRACE));
    }

    fn end_revocation(&mut self, key: &TaskKey) {
        if self.revoking.remove(key) {
            self.replan_at = self.facts;
        }
    }

    /// Tells the framework why the master killed its task.
    pub(super) fn explain_eviction(&self, agent: &AgentId, key: &TaskKey, status: &mut TaskStatus) {
        if matches!(status.state, TaskState::Killing | TaskState::Killed)
            && let Some(reason) = self.state.agents.get(agent).and_then(|agent| agent.evictions.get(key))
        {
            status.reason = Some(*reason);
        }
    }

    /// Runs when a task leaves its agent's list.
    pub(super) fn on_task_removed(&mut self, agent: &AgentId, key: &TaskKey) {
        let reason = self.state.agents.get_hidden_mut(agent).and_then(|agent| agent.evictions.remove(key));
        if reason.is_some() {
            self.end_eviction(key);
        }
        self.check_drained(agent);
    }

    pub(super) fn end_eviction(&mut self, key: &TaskKey) {
        // The next round waits a moment for the resources of the task's executor.
        self.effect(Effect::After(Timer::Eviction(key.clone()), ESCALATION_DELAY));
    }
}
