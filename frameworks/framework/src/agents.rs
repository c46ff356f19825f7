//! A copy of the master's list of agents. The host renews it while a group of replicas runs on every agent.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::{Exit, time::secs};
use mesos_driver::placement::Location;
use mesos_protocol::{
    ids::AgentId,
    resources::{Name, Resources},
};

use crate::{Step, capacity};

pub(crate) const READ_INTERVAL: Duration = secs(5);

/// A connected agent.
#[derive(PartialEq)]
pub(crate) struct Agent {
    pub(crate) location: Location,
    /// With their reservations, which tell the roles that can use the agent.
    pub(crate) cpus: Resources,
    /// It is offered to this framework, and no maintenance is near.
    pub(crate) takes_tasks: bool,
}

#[derive(Default)]
pub(crate) struct AgentList {
    /// `None` until a read has succeeded.
    pub(crate) connected: Option<BTreeMap<AgentId, Agent>>,
    /// Increases with each change of `connected`.
    pub(crate) generation: u64,
    /// Why the last read has failed.
    pub(crate) failure: Option<String>,
    /// The groups whose timers are run after a change.
    watchers: BTreeSet<String>,
    is_reading: bool,
    requested_at: Duration,
    read_at: Duration,
}

impl AgentList {
    pub(crate) fn watch(&mut self, group: &str) {
        if self.watchers.is_empty() {
            // Nothing has renewed the list.
            *self = AgentList { is_reading: self.is_reading, generation: self.generation + 1, ..AgentList::default() };
        }
        self.watchers.insert(group.to_owned());
    }

    pub(crate) fn unwatch(&mut self, group: &str) {
        self.watchers.remove(group);
    }

    pub(crate) fn get(&self, agent: &AgentId) -> Option<&Agent> {
        self.connected.as_ref()?.get(agent)
    }

    /// Returns whether to read now. If so, call [`Step::on_agents`] afterwards.
    pub(crate) fn start_read(&mut self, now: Duration) -> bool {
        // The wall clock may have been set back.
        let is_due = !self.watchers.is_empty() && !self.is_reading && now.abs_diff(self.read_at) >= READ_INTERVAL;
        if is_due {
            self.is_reading = true;
            self.requested_at = now;
        }
        is_due
    }
}

impl Step {
    /// A failed read keeps the previous list. Returns the agents whose drain or maintenance is over.
    pub(crate) fn on_agents(&mut self, result: Result<Vec<capacity::Agent>, Exit>, uses_gpus: bool) -> Vec<AgentId> {
        self.agents.is_reading = false;
        self.agents.read_at = self.now;
        self.agents.failure = result.as_ref().err().map(|cause| format!("cannot list the agents: {cause}"));
        let Ok(listed) = result else { return Vec::new() };

        let mut connected = BTreeMap::new();
        for agent in listed.into_iter().filter(|agent| agent.is_connected) {
            let is_offered = agent.is_active && (uses_gpus || agent.total.named(&Name::GPUS).is_empty());
            let described = Agent {
                location: Location::of_agent(&agent.hostname, &agent.attributes, agent.domain.as_ref()),
                cpus: agent.total.named(&Name::CPUS),
                takes_tasks: is_offered && self.maintenance.phase_of_window(agent.unavailability, self.now).is_none(),
            };
            connected.insert(agent.id, described);
        }
        let takes_tasks = |agent: &AgentId| connected.get(agent).is_some_and(|agent| agent.takes_tasks);
        let returned = self.maintenance.note_listed(self.agents.requested_at, takes_tasks);
        if returned.is_empty() && self.agents.connected.as_ref() == Some(&connected) {
            return returned;
        }
        self.agents.connected = Some(connected);
        self.agents.generation += 1;
        for group in &self.agents.watchers {
            self.timers.set(group.clone(), self.now);
        }
        returned
    }
}
