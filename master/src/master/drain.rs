//! Deactivating, draining and decommissioning agents.

use libprocess::Address;
use mesos_protocol::ids::AgentId;
use mesos_protocol::messages::{master_agent, operations};
use mesos_protocol::status::Reason;

use super::{Effect, Master, Waiting};
use crate::allocator::Fact;
use crate::operator::Refusal;
use crate::registrar::policy::Edit;
use crate::registrar::registry::Change;
use crate::state::supports_operations;

impl Master {
    /// Brings one agent in line with its deactivation and drain in the registry.
    pub(super) fn apply_activation(&mut self, id: &AgentId) {
        let (deactivated, drain) = (self.state.policy.deactivated.contains_key(id), self.state.policy.drain(id));
        let Some(agent) = self.state.agents.get_mut(id) else { return };
        (agent.deactivated, agent.drain) = (deactivated, drain);
        let (active, tasks) = (agent.is_active(), agent.tasks.clone());
        self.fact(Fact::AgentActive { id: id.clone(), active });
        if deactivated {
            self.rescind_agent(id);
        }
        if let Some(drain) = drain {
            tasks.into_iter().for_each(|task| self.evict(task, Reason::AgentDraining, drain.max_grace_period));
            self.check_drained(id);
        }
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

    /// Tells a gone agent to exit. An agent of release 0.1.0 kills its tasks and registers under a new id instead.
    pub(super) fn terminate_agent(&mut self, address: Address, version: &str) {
        let (position, reason) = (self.next_position(), "Agent has been marked gone; start it as a new agent".to_owned());
        self.effect(match supports_operations(version) {
            true => {
                Effect::CommandAt(address, operations::ToAgent { position, command: operations::Command::Terminate(reason) })
            }
            false => Effect::AnswerAgent(address, master_agent::ToAgent::Shutdown { term: position.term, reason }),
        });
    }
}
