//! A copy of the master's list of agents. The host renews it while a group of replicas or the framework watches it.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use libprocess::{
    Exit,
    collections::LookupMap,
    time::{millis, secs},
};
use mesos_driver::placement::{Available, Location};
use mesos_protocol::{
    ids::AgentId,
    offer::Offer,
    resources::{Name, Resources},
};

use crate::{
    Step, capacity,
    offers::{Demand, Waiting},
    preview::Size,
};

pub(crate) const READ_INTERVAL: Duration = secs(5);
/// While the framework itself watches, the list of a small cluster is read more often.
const READ_INTERVAL_PER_AGENT: Duration = millis(10);
const MIN_READ_INTERVAL: Duration = millis(500);

/// A connected agent.
#[derive(PartialEq)]
pub(crate) struct Agent {
    pub(crate) location: Location,
    /// With their reservations, which tell the roles that can use the agent.
    pub(crate) total: Resources,
    /// It is offered to this framework, and no maintenance is near.
    pub(crate) takes_tasks: bool,
    is_active: bool,
    address: SocketAddr,
}

#[derive(Default)]
pub(crate) struct AgentList {
    /// `None` until a read has succeeded.
    pub(crate) connected: Option<BTreeMap<AgentId, Agent>>,
    /// What other frameworks did not use at the last read, if the framework itself watches. A change of it runs no timer.
    pub(crate) left_by_others: LookupMap<AgentId, Resources>,
    /// The result of the last read, if the framework itself watches.
    last_read: Vec<capacity::Agent>,
    /// The agents that the master keeps for frameworks that use GPUs, while this one has replicas on every agent.
    gpu_agents: BTreeSet<AgentId>,
    /// Increases with each change of `connected`.
    pub(crate) generation: u64,
    /// Why the last read has failed.
    pub(crate) failure: Option<String>,
    /// The groups whose timers are run after a change.
    watchers: BTreeSet<String>,
    is_watched_by_framework: bool,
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

    /// Whether the framework needs the capability `GPU_RESOURCES` only for its replicas on every agent.
    pub(crate) fn needs_gpu_agents(&self) -> bool {
        !self.watchers.is_empty() && !self.gpu_agents.is_empty()
    }

    /// Whether the framework has this offer only because of [`needs_gpu_agents`](Self::needs_gpu_agents).
    pub(crate) fn is_only_for_every_agent(&self, offer: &Offer) -> bool {
        // A new agent is offered before it is listed.
        self.needs_gpu_agents()
            && (self.gpu_agents.contains(&offer.agent_id) || !offer.resources.named(&Name::GPUS).is_empty())
    }

    pub(crate) fn get(&self, agent: &AgentId) -> Option<&Agent> {
        self.connected.as_ref()?.get(agent)
    }

    /// Returns whether to read now. If so, call [`Step::on_agents`] afterwards.
    pub(crate) fn start_read(&mut self, now: Duration) -> bool {
        let interval = match &self.connected {
            Some(agents) if self.is_watched_by_framework => {
                (READ_INTERVAL_PER_AGENT * agents.len() as u32).clamp(MIN_READ_INTERVAL, READ_INTERVAL)
            }
            _ => READ_INTERVAL,
        };
        // The wall clock may have been set back.
        let is_due = !self.watchers.is_empty() && !self.is_reading && now.abs_diff(self.read_at) >= interval;
        if is_due {
            self.is_reading = true;
            self.requested_at = now;
        }
        is_due
    }
}

impl Step {
    /// Starts or stops renewing the list of agents. After each change, the timer with this key is due.
    ///
    /// The list is at most a few seconds old. It needs the cluster key or the grant `framework`, and is empty otherwise.
    pub fn watch_agents(&mut self, key: &str, is_watched: bool) {
        if is_watched {
            self.agents.watch(key);
        } else {
            self.agents.unwatch(key);
        }
        self.agents.is_watched_by_framework = is_watched;
    }

    /// Whether a [listed](Self::watch_agents) agent is deactivated, draining or unhealthy.
    pub fn is_agent_deactivated(&self, agent: &AgentId) -> bool {
        self.agents.get(agent).is_some_and(|agent| !agent.is_active)
    }

    /// The [listed](Self::watch_agents) agents, or `None` while the list is so old that it lacks `connected`.
    pub fn listed_agents(&self, connected: &AgentId) -> Option<&[crate::ListedAgent]> {
        (self.agents.get(connected).is_some() || self.agents.failure.is_some()).then_some(&self.agents.last_read)
    }

    /// The current address of a [listed](Self::watch_agents) agent.
    pub fn agent_address(&self, agent: &AgentId) -> Option<SocketAddr> {
        self.agents.get(agent).map(|agent| agent.address)
    }

    /// The [listed](Self::watch_agents) agents on which one task of a demand would fit if they were idle.
    pub fn agents_for<'a>(&'a self, demand: &'a Demand) -> impl Iterator<Item = &'a AgentId> {
        let role = demand.role.as_ref().unwrap_or(&self.settings().role);
        let fits = move |agent: &Agent| {
            agent.takes_tasks
                && demand.allows(&agent.location)
                && Available::from(agent.total.allocatable_to(role)).take(&demand.needs, 0).is_ok()
        };
        let agents = self.agents.connected.iter().flatten();
        agents.filter(move |(id, agent)| demand.allows_agent(id) && fits(agent)).map(|(id, _)| id)
    }

    /// Whether a task or gang would not fit even if all listed agents were idle. False while there is no current list.
    pub(crate) fn exceeds_cluster(&self, waiting: &Waiting) -> bool {
        let demand = &waiting.demand;
        let Some(agents) = &self.agents.connected else { return false };
        // Lent resources come on top of the agents' totals.
        if !self.agents.is_watched_by_framework || agents.is_empty() || demand.is_revocable {
            return false;
        }
        // The list of agents has no ports.
        let needs = Size { ports: Vec::new(), ..Size::of(demand) }.needs();
        let mut missing = demand.unit();
        for agent in agents.values() {
            let mut available = Available::from(agent.total.allocatable_to(&waiting.role));
            while missing > 0 && available.take(&needs, 0).is_ok() {
                missing -= 1;
            }
            if missing == 0 {
                return false;
            }
        }
        true
    }

    /// A failed read keeps the previous list. Returns the agents whose drain or maintenance is over.
    pub(crate) fn on_agents(&mut self, result: Result<Vec<capacity::Agent>, Exit>, uses_gpus: bool) -> Vec<AgentId> {
        self.agents.is_reading = false;
        self.agents.read_at = self.now;
        self.agents.failure = result.as_ref().err().map(|cause| format!("cannot list the agents: {cause}"));
        let Ok(listed) = result else { return Vec::new() };

        self.agents.last_read = if self.agents.is_watched_by_framework { listed.clone() } else { Vec::new() };
        self.agents.left_by_others.clear();
        self.agents.gpu_agents.clear();
        let mut connected = BTreeMap::new();
        for agent in listed.into_iter().filter(|agent| agent.is_connected) {
            let mut is_offered = agent.is_active;
            if !uses_gpus && !agent.total.named(&Name::GPUS).is_empty() {
                if self.agents.is_watched_by_framework {
                    is_offered = false;
                } else if !agent.skips_gpu_filter {
                    self.agents.gpu_agents.insert(agent.id.clone());
                }
            }
            let described = Agent {
                location: Location::of_agent(&agent.hostname, &agent.attributes, agent.domain.as_ref()),
                takes_tasks: is_offered && self.maintenance.phase_of_window(agent.unavailability, self.now).is_none(),
                is_active: agent.is_active,
                address: agent.address,
                total: agent.total,
            };
            if self.agents.is_watched_by_framework {
                let left = self.tasks.on_agent(&agent.id).fold(agent.unused, |sum, task| sum + &task.unallocated_scalars());
                self.agents.left_by_others.insert(agent.id.clone(), left);
            }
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
