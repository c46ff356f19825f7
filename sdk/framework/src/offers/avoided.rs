//! The agents on which a framework launches nothing.

use std::collections::{BTreeMap, BTreeSet};

use mesos_driver::placement::Location;
use mesos_protocol::ids::AgentId;

use crate::{Step, tasks::shrink};

/// Agents to avoid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Avoid {
    /// One agent.
    Agent(AgentId),
    /// The agents on which a field of constraints, such as `hostname` or an attribute, has a value.
    Field(String, String),
}

#[derive(Default)]
pub(crate) struct Avoided {
    agents: BTreeSet<AgentId>,
    fields: BTreeMap<String, BTreeSet<String>>,
}

impl Avoided {
    pub(crate) fn contains(&self, agent: &AgentId, location: &Location) -> bool {
        let has_value =
            |(field, values): (&String, &BTreeSet<String>)| location.get(field).is_some_and(|v| values.contains(v));
        self.agents.contains(agent) || self.fields.iter().any(has_value)
    }
}

impl Step {
    /// Stops or resumes launching on some agents. Their tasks stay. This is not stored, so declare it again after a load.
    pub fn avoid(&mut self, agents: Avoid, is_avoided: bool) {
        let avoided = &mut self.queue.avoided;
        match (agents, is_avoided) {
            (Avoid::Agent(agent), true) => _ = avoided.agents.insert(agent),
            (Avoid::Agent(agent), false) => _ = avoided.agents.remove(&agent),
            (Avoid::Field(field, value), true) => _ = avoided.fields.entry(field).or_default().insert(value),
            (Avoid::Field(field, value), false) => shrink(&mut avoided.fields, &field, |values| _ = values.remove(&value)),
        }
        if !is_avoided {
            self.queue.to_revive.extend(self.queue.roles.keys().cloned());
        }
    }
}
