//! Where the replicas of one group are, and so where the next one should go.

use std::collections::BTreeMap;

use mesos_driver::placement::{Constraint, Location, Placed};
use mesos_protocol::ids::AgentId;

use crate::replicas::stand_in::Principal;

pub(crate) struct Spread {
    /// For the constraints.
    pub(super) placed: Placed,
    /// The number of replicas by field and value, in order of precedence.
    fields: Vec<(String, BTreeMap<String, u32>)>,
    agents: BTreeMap<AgentId, u32>,
    is_one_per_agent: bool,
    /// From the group's policy.
    pub(crate) awaits_free_agents: bool,
    /// A replica waits in place of an unreachable task.
    pub(crate) has_unreachable: bool,
    /// The replica that the group stands in for.
    pub(crate) principal: Option<Principal>,
}

impl Spread {
    pub(crate) fn new(constraints: &[Constraint], fields: &[String], is_one_per_agent: bool) -> Spread {
        Spread {
            placed: Placed::new(constraints, []),
            fields: fields.iter().map(|field| (field.clone(), BTreeMap::new())).collect(),
            agents: BTreeMap::new(),
            is_one_per_agent,
            awaits_free_agents: false,
            has_unreachable: false,
            principal: None,
        }
    }

    pub(crate) fn add(&mut self, agent: &AgentId, location: &Location) {
        self.placed.add(location);
        self.occupy(agent);
        for (field, counts) in &mut self.fields {
            *counts.entry(location.get(field).unwrap_or_default().to_owned()).or_default() += 1;
        }
    }

    /// Counts a task for its agent alone.
    pub(crate) fn occupy(&mut self, agent: &AgentId) {
        *self.agents.entry(agent.clone()).or_default() += 1;
    }

    pub(super) fn excludes(&self, agent: &AgentId) -> bool {
        self.is_one_per_agent && self.occupies(agent)
    }

    pub(super) fn is_being_left(&self, agent: &AgentId) -> bool {
        self.principal.as_ref().is_some_and(|principal| principal.agent == *agent)
    }

    pub(super) fn occupies(&self, agent: &AgentId) -> bool {
        self.agents.contains_key(agent)
    }

    /// The replicas that share each field's value, then those on the agent. Lower is better.
    pub(super) fn score(&self, agent: &AgentId, location: &Location) -> Vec<u32> {
        let fields = self.fields.iter().map(|(field, counts)| counts.get(location.get(field).unwrap_or_default()));
        fields.chain([self.agents.get(agent)]).map(|count| count.copied().unwrap_or(0)).collect()
    }
}
