//! The agents and racks that have been offered, and their states.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::LookupMap;
use mesos_driver::placement::Location;
use mesos_framework::{offers::Avoid, prelude::*};
use mesos_protocol::offer::Offer;
use serde::{Deserialize, Serialize};

use crate::{
    Config,
    entry::By,
    model::{MachineChange, MachineState, Millis, now, time},
    storage,
};

pub(crate) const DEFAULT_RACK: &str = "DEFAULT";
const MAX_HISTORY: usize = 10;
const DEAD_RETENTION: Millis = 7 * 24 * 3600 * 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Agent,
    Rack,
}

impl Kind {
    /// The prefix of its stored keys, and of its timers.
    pub(crate) fn prefix(self) -> &'static str {
        if self == Kind::Agent { storage::AGENTS } else { storage::RACKS }
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Change {
    pub(crate) state: MachineState,
    pub(crate) timestamp: Millis,
    pub(crate) by: By,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Machine {
    pub(crate) first_seen_at: Millis,
    pub(crate) current: Change,
    pub(crate) earlier: Vec<Change>,
    /// The current state ends as this says.
    pub(crate) expiring: Option<MachineChange>,
    /// The following members are those of an agent.
    pub(crate) rack: String,
    pub(crate) location: Location,
    is_lost: bool,
}

impl Machine {
    pub(crate) fn state(&self) -> MachineState {
        self.current.state
    }
}

pub(crate) struct Machines {
    all: BTreeMap<Kind, BTreeMap<String, Machine>>,
    /// The agents of each rack.
    members: LookupMap<String, BTreeSet<String>>,
    /// The agents that take tasks, by rack. No set is empty.
    usable: BTreeMap<String, BTreeSet<String>>,
    /// The number of usable racks has changed.
    pub(crate) have_racks_changed: bool,
    rack_attribute: String,
}

impl Machines {
    pub(crate) fn load(config: &Config, stored: &Snapshot, step: &mut Step) -> Result<Machines, LoadError> {
        let mut machines = Machines {
            all: BTreeMap::from([
                (Kind::Agent, stored.models(storage::AGENTS)?),
                (Kind::Rack, stored.models(storage::RACKS)?),
            ]),
            members: LookupMap::new(),
            usable: BTreeMap::new(),
            have_racks_changed: false,
            rack_attribute: config.rack_attribute.clone(),
        };
        for kind in [Kind::Rack, Kind::Agent] {
            let ids = Vec::from_iter(machines.of(kind).keys().cloned());
            for id in &ids {
                machines.index(kind, id, step);
            }
        }
        Ok(machines)
    }

    pub(crate) fn of(&self, kind: Kind) -> &BTreeMap<String, Machine> {
        &self.all[&kind]
    }

    fn get_mut(&mut self, kind: Kind, id: &str) -> Option<&mut Machine> {
        self.all.get_mut(&kind)?.get_mut(id)
    }

    pub(crate) fn active_racks(&self) -> impl Iterator<Item = &String> {
        self.usable.keys()
    }

    pub(crate) fn active_agents(&self) -> usize {
        self.usable.values().map(BTreeSet::len).sum()
    }

    /// The agent itself, or the agents of a rack.
    pub(crate) fn agents_of(&self, kind: Kind, id: &str) -> Vec<AgentId> {
        match kind {
            Kind::Agent => AgentId::new(id).into_iter().collect(),
            Kind::Rack => {
                self.members.get(id).into_iter().flatten().filter_map(|id| AgentId::new(id.as_str()).ok()).collect()
            }
        }
    }

    /// Whether an agent or its rack is being decommissioned.
    pub(crate) fn is_decommissioning(&self, agent: &str) -> bool {
        let Some(agent) = self.of(Kind::Agent).get(agent) else { return false };
        self.of(Kind::Rack)
            .get(&agent.rack)
            .into_iter()
            .chain([agent])
            .any(|machine| machine.state() == MachineState::Decommissioning)
    }

    pub(crate) fn on_offer(&mut self, offer: &Offer, step: &mut Step) {
        let id = offer.agent_id.as_str();
        if self.of(Kind::Agent).get(id).is_some_and(|agent| !agent.is_lost) {
            return;
        }
        let location = Location::of(offer);
        let rack = format!("{:.200}", location.get(&self.rack_attribute).unwrap_or(DEFAULT_RACK));
        self.revive(Kind::Rack, &rack, String::new(), Location::default(), step);
        self.revive(Kind::Agent, id, rack, location, step);
    }

    fn revive(&mut self, kind: Kind, id: &str, rack: String, location: Location, step: &mut Step) {
        match self.get_mut(kind, id) {
            Some(machine) if kind == Kind::Rack && machine.state() != MachineState::Dead => return,
            Some(machine) => machine.is_lost = false,
            None => {
                let current = Change { state: MachineState::Active, timestamp: now(step), by: By::default() };
                let machine = Machine {
                    first_seen_at: now(step),
                    current,
                    earlier: Vec::new(),
                    expiring: None,
                    rack,
                    location,
                    is_lost: false,
                };
                self.all.entry(kind).or_default().insert(id.to_owned(), machine);
            }
        }
        if self.of(kind)[id].state() == MachineState::Dead {
            self.set_state(kind, id, MachineState::Active, By::default(), None, step);
        } else {
            self.save(kind, id, step);
        }
    }

    /// A state that an operator has set stays, for the case that the agent returns.
    pub(crate) fn on_lost(&mut self, id: &str, step: &mut Step) {
        let Some(agent) = self.get_mut(Kind::Agent, id).filter(|agent| !agent.is_lost) else { return };
        agent.is_lost = true;
        let rack = agent.rack.clone();
        if agent.state() == MachineState::Active {
            self.set_state(Kind::Agent, id, MachineState::Dead, By::default(), None, step);
        } else {
            self.save(Kind::Agent, id, step);
        }
        let is_empty = self.members.get(&rack).into_iter().flatten().all(|id| self.of(Kind::Agent)[id].is_lost);
        if is_empty && self.of(Kind::Rack).get(&rack).is_some_and(|rack| rack.state() == MachineState::Active) {
            self.set_state(Kind::Rack, &rack, MachineState::Dead, By::default(), None, step);
        }
    }

    pub(crate) fn set_state(
        &mut self,
        kind: Kind,
        id: &str,
        state: MachineState,
        by: By,
        expiring: Option<MachineChange>,
        step: &mut Step,
    ) {
        let Some(machine) = self.get_mut(kind, id) else { return };
        let state = if machine.is_lost && state == MachineState::Active { MachineState::Dead } else { state };
        if machine.earlier.len() == MAX_HISTORY {
            machine.earlier.remove(0);
        }
        machine.earlier.push(std::mem::replace(&mut machine.current, Change { state, timestamp: now(step), by }));
        machine.expiring = expiring;
        self.save(kind, id, step);
    }

    pub(crate) fn cancel_expiry(&mut self, kind: Kind, id: &str, step: &mut Step) {
        if let Some(machine) = self.get_mut(kind, id) {
            machine.expiring = None;
        }
        self.save(kind, id, step);
    }

    /// Forgets a machine. It is active when it is offered again.
    pub(crate) fn remove(&mut self, kind: Kind, id: &str, step: &mut Step) {
        let rack = self.of(kind).get(id).map(|machine| machine.rack.clone()).unwrap_or_default();
        if kind == Kind::Rack {
            for agent in &self.agents_of(kind, id) {
                self.remove(Kind::Agent, agent.as_str(), step);
            }
            self.members.remove(id);
        } else {
            self.set_usable(&rack, id, false);
            if let Some(members) = self.members.get_mut(&rack) {
                members.remove(id);
            }
            if let Ok(agent) = AgentId::new(id) {
                step.avoid(Avoid::Agent(agent), false);
            }
        }
        self.all.entry(kind).or_default().remove(id);
        step.delete(format!("{}{id}", kind.prefix()));
        step.cancel_timer(&format!("{}{id}", kind.prefix()));
    }

    fn save(&mut self, kind: Kind, id: &str, step: &mut Step) {
        if let Some(machine) = self.of(kind).get(id) {
            storage::put(step, format!("{}{id}", kind.prefix()), machine);
            self.index(kind, id, step);
        }
    }

    /// Sets a machine's timer, and tells the library whether its agents take tasks.
    fn index(&mut self, kind: Kind, id: &str, step: &mut Step) {
        let machine = &self.all[&kind][id];
        let lifetime = match machine.state() {
            MachineState::Dead => Some(DEAD_RETENTION),
            _ => machine.expiring.as_ref().and_then(|change| change.duration_millis),
        };
        let timer = format!("{}{id}", kind.prefix());
        match lifetime {
            Some(lifetime) => step.wake_at(timer, time(machine.current.timestamp + lifetime)),
            None => step.cancel_timer(&timer),
        }
        if kind == Kind::Agent {
            self.members.entry(machine.rack.clone()).or_default().insert(id.to_owned());
        }
        for agent_id in self.agents_of(kind, id) {
            let agent = &self.of(Kind::Agent)[agent_id.as_str()];
            let is_open = |machine: &Machine| matches!(machine.state(), MachineState::Active | MachineState::Dead);
            let is_open = is_open(agent) && self.of(Kind::Rack).get(&agent.rack).is_none_or(is_open);
            let (rack, is_usable) = (agent.rack.clone(), is_open && !agent.is_lost);
            self.set_usable(&rack, agent_id.as_str(), is_usable);
            step.avoid(Avoid::Agent(agent_id), !is_open);
        }
    }

    fn set_usable(&mut self, rack: &str, agent: &str, is_usable: bool) {
        let racks = self.usable.len();
        let agents = self.usable.entry(rack.to_owned()).or_default();
        if is_usable {
            agents.insert(agent.to_owned());
        } else {
            agents.remove(agent);
        }
        if agents.is_empty() {
            self.usable.remove(rack);
        }
        self.have_racks_changed |= self.usable.len() != racks;
    }
}
