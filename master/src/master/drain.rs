//! Deactivating, draining and decommissioning agents.

use std::collections::BTreeMap;

use libprocess::{Address, collections::Collect};
use mesos_protocol::agent::AgentInfo;
use mesos_protocol::ids::AgentId;
use mesos_protocol::labels::{COOPERATIVE, TaskLabel};
use mesos_protocol::messages::operations;
use mesos_protocol::status::Reason;

use super::{Effect, Master, Timer, Waiting};
use crate::allocator::Fact;
use crate::operator::Refusal;
use crate::registrar::policy::{Drain, Edit};
use crate::registrar::registry::{Change, Registry};
use crate::state::TaskKey;

fn host(info: &AgentInfo) -> (String, u16) {
    (info.hostname.clone(), info.port)
}

pub(super) fn deactivated_hosts(registry: &Registry) -> BTreeMap<(String, u16), AgentId> {
    let info = |id| registry.agents.get(id).or_else(|| registry.unreachable.get(id).map(|absent| &absent.info));
    registry.policy.deactivated.keys().filter_map(|id| Some((host(info(id)?), id.clone()))).collect_map()
}

impl Master {
    /// Brings one agent in line with its deactivation and drain in the registry.
    pub(super) fn apply_activation(&mut self, id: &AgentId) {
        let (deactivated, drain) = (self.state.policy.deactivated.contains_key(id), self.state.policy.drain(id));
        let info = self.state.agents.get(id).map(|agent| &agent.info).or_else(|| self.state.recovered.get(id));
        if let Some(info) = info.filter(|_| deactivated) {
            self.deactivated_hosts.insert(host(info), id.clone());
        }
        let Some(agent) = self.state.agents.get_mut(id) else { return };
        (agent.deactivated, agent.drain) = (deactivated, drain);
        let (active, tasks) = (agent.is_active(), agent.tasks.clone());
        self.fact(Fact::AgentActive { id: id.clone(), active });
        if deactivated {
            self.rescind_agent(id);
        }
        self.apply_unavailability(id);
        let Some(drain) = drain else { return };
        let remaining = drain.started_at.saturating_sub(self.moment.epoch);
        if remaining.is_zero() {
            for task in tasks {
                if !self.is_cooperative(&task) {
                    self.evict(task, Reason::AgentDraining, drain.max_grace_period);
                }
            }
        } else {
            self.effect(Effect::After(Timer::Drain(id.clone()), remaining));
        }
        self.check_drained(id);
    }

    /// Whether a task is active, and has the label with which a drain waits for its framework to end it.
    fn is_cooperative(&self, (framework, task): &TaskKey) -> bool {
        let task = self.state.task(framework, task).map(|active| &active.task);
        task.is_some_and(|task| !task.state.is_terminal() && task.labels.get(TaskLabel::Drain.key()) == Some(COOPERATIVE))
    }

    /// The agent's drain, if it still leaves tasks to their frameworks: all until its deadline, then the cooperative ones.
    pub(super) fn graceful_drain(&self, id: &AgentId) -> Option<Drain> {
        let drain = self.state.policy.drain(id).filter(|drain| !drain.drained)?;
        let mut tasks = self.state.agents.get(id).into_iter().flat_map(|agent| &agent.tasks);
        (drain.started_at > self.moment.epoch || tasks.any(|task| self.is_cooperative(task))).then_some(drain)
    }

    /// Kills a task. The drain of its agent limits its grace period.
    pub(crate) fn kill_for_operator(&mut self, key: TaskKey) {
        let drain = self.state.task(&key.0, &key.1).and_then(|active| self.state.policy.drain(&active.task.agent_id));
        match drain.and_then(|drain| drain.max_grace_period) {
            Some(period) => self.evict(key, Reason::AgentDraining, Some(period)),
            None => _ = self.kill(key, None, None),
        }
    }

    /// Ends a graceful drain, so that the agent can be reactivated. A drain that already kills tasks has to finish.
    pub(crate) fn cancel_graceful_drain(&mut self, id: &AgentId) {
        if let Some(drain) = self.graceful_drain(id) {
            self.edit(Edit::Drain(id.clone(), Drain { drained: true, mark_gone: false, ..drain }), None);
        }
    }

    /// Passes the deactivation or drain of a host's previous id on to a new agent, which is being admitted.
    pub(super) fn inherit_deactivation(&mut self, id: &AgentId, info: &AgentInfo, from: &Address) {
        let Some(old) = self.deactivated_hosts.get(&host(info)).cloned() else { return };
        let Some(drain) = self.state.policy.deactivated.get(&old).copied() else {
            self.deactivated_hosts.remove(&host(info));
            return;
        };
        if self.state.connected_agent(&old).is_some_and(|other| other.address.node != from.node) {
            return;
        }
        tracing::info!(agent = %id, previous = %old, "a deactivated host has a new agent id, and stays deactivated");
        // Set before the registry has it, so that the agent is not offered in between.
        self.state.policy.deactivated.insert(id.clone(), drain);
        self.edit(drain.map_or_else(|| Edit::Deactivate(id.clone()), |drain| Edit::Drain(id.clone(), drain)), None);
        self.replace_later(&old);
    }

    /// Whether an agent that leaves should stay in the registry, so that its host is still deactivated when it returns.
    pub(super) fn awaits_return(&self, id: &AgentId) -> bool {
        let Some(agent) = self.state.agents.get(id) else { return false };
        let has_ended = |(framework, task): &TaskKey| {
            self.state.task(framework, task).is_none_or(|active| active.task.state.is_terminal())
        };
        agent.deactivated && agent.tasks.iter().all(has_ended)
    }

    /// Finishes a drain once all tasks and operations have ended and are acknowledged.
    pub(super) fn check_drained(&mut self, id: &AgentId) {
        let Some(agent) = self.state.connected_agent(id) else { return };
        let Some(drain) = agent.drain.filter(|drain| !drain.drained) else { return };
        let has_operations = agent.operations.recovering || !agent.operations.tracked.is_empty();
        if has_operations || !agent.tasks.is_empty() || !agent.ghosts.is_empty() {
            return;
        }
        if drain.mark_gone {
            // If the agent is in transition, its next pong retries.
            let _ = self.mark_gone(id, None);
        } else if self.finishing_drains.insert(id.clone()) {
            self.edit(Edit::Drained(id.clone()), None);
        }
    }

    pub(crate) fn mark_gone(&mut self, id: &AgentId, ticket: Option<u64>) -> Result<(), Refusal> {
        self.require_agent(id).map_err(|why| Refusal::new(404, why))?;
        if self.waiting.contains_key(id) {
            return Err(Refusal::new(503, format!("agent {id} is reregistering or being removed; retry shortly")));
        }
        self.waiting.insert(id.clone(), Waiting::Leaving);
        self.tickets.push_back(ticket);
        self.change(Change::MarkGone { id: id.clone(), since: self.moment.epoch });
        Ok(())
    }

    /// Tells a gone agent to exit.
    pub(super) fn terminate_agent(&mut self, address: Address) {
        let position = self.next_position();
        let command = operations::Command::Terminate("Agent has been marked gone; start it as a new agent".to_owned());
        self.effect(Effect::CommandAt(address, operations::ToAgent { position, command }));
    }
}
