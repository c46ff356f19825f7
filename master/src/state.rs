//! The master's state: agents, frameworks, their tasks, offers, and the indexes between them.
//!
//! Everything a handler changes is here, so that [`State::check`] can say after each message whether the parts agree.

mod agent;
mod check;
mod foreign;
mod framework;
mod operations;
mod tracked;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use hashlink::LinkedHashSet;
use libprocess::Address;
use mesos_protocol::agent::{AgentInfo, Unavailability};
use mesos_protocol::framework::FrameworkInfo;
use mesos_protocol::ids::{AgentId, FrameworkId, OfferId, TaskId};
use mesos_protocol::resources::Resources;
use mesos_protocol::roles::Role;
use mesos_protocol::task::Task;

use crate::registrar::policy::{Machine, Policy};

pub(crate) use agent::{Agent, Exclusion, Executor, Ghost, Health, PingSlot, TaskKey};
pub(crate) use foreign::ForeignAgent;
pub(crate) use framework::{Active, Framework, Wants};
pub(crate) use operations::{Stage, TrackedOperation};
pub(crate) use tracked::{History, IdMap, TrackedMap, keep};

/// Ids of removed agents that are remembered.
const REMOVED_MAX: usize = 100_000;

/// The master's in-memory state.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// Agents that have registered with this leader, connected or not.
    pub(crate) agents: TrackedMap<AgentId, Agent>,
    /// Agents in the registry that have not reregistered with this leader.
    pub(crate) recovered: TrackedMap<AgentId, Arc<AgentInfo>>,
    /// Agents that did not answer for too long.
    pub(crate) unreachable: TrackedMap<AgentId, Unreachable>,
    /// Agents that the registry lists as gone, with the time of marking since the Unix epoch.
    pub(crate) gone: TrackedMap<AgentId, Duration>,
    /// Agents of other clusters that have asked to reregister lately.
    pub(crate) foreign: TrackedMap<AgentId, Arc<ForeignAgent>>,
    /// The registry's committed policy.
    pub(crate) policy: Policy,
    /// The policy's maintenance schedule, by machine.
    pub(crate) machines: BTreeMap<Machine, Unavailability>,
    /// Agents that left or were replaced, newest last.
    pub(crate) removed: LinkedHashSet<AgentId>,
    /// The agent last seen at, or registering from, each address (without incarnation).
    pub(crate) places: BTreeMap<Address, AgentId>,
    /// Frameworks that are subscribed or may resubscribe.
    pub(crate) frameworks: TrackedMap<FrameworkId, Framework>,
    /// Removed frameworks, oldest first.
    pub(crate) completed: VecDeque<Completed>,
    /// Tasks and executors of completed frameworks that still hold resources, counted: the allocator keeps their frameworks
    /// until then.
    pub(crate) leaving: BTreeMap<FrameworkId, usize>,
    /// The agents on which each framework has executors or ghosts.
    pub(crate) holders: BTreeMap<FrameworkId, BTreeSet<AgentId>>,
    /// Outstanding offers.
    pub(crate) offers: TrackedMap<OfferId, Offer>,
}

/// An agent that did not answer for too long.
#[derive(Clone, Debug)]
pub(crate) struct Unreachable {
    /// The last known description.
    pub(crate) info: Arc<AgentInfo>,
    /// Since the Unix epoch.
    pub(crate) since: Duration,
    /// The last address (without incarnation); `None` if only a previous master saw it.
    pub(crate) place: Option<Address>,
    /// The tasks that it had. Their frameworks may have forgotten some since.
    pub(crate) tasks: Vec<TaskKey>,
}

/// A removed framework, which cannot resubscribe.
#[derive(Clone, Debug)]
pub(crate) struct Completed {
    pub(crate) id: FrameworkId,
    pub(crate) info: Arc<FrameworkInfo>,
    /// Since the Unix epoch.
    pub(crate) unregistered_at: Duration,
    pub(crate) tasks: History,
}

/// Resources of one agent, set aside for one role of one framework.
#[derive(Clone, Debug)]
pub(crate) struct Offer {
    pub(crate) framework: FrameworkId,
    pub(crate) agent: AgentId,
    pub(crate) role: Role,
    /// Allocated to the role.
    pub(crate) resources: Resources,
    /// Whether the allocator counts the resources as used, because an earlier incarnation of it offered them.
    pub(crate) adopted: bool,
    /// When it was made, on the node's clock.
    pub(crate) made_at: Duration,
}

impl State {
    /// The agent, if it is registered and connected.
    pub(crate) fn connected_agent(&self, id: &AgentId) -> Option<&Agent> {
        self.agents.get(id).filter(|agent| agent.connected)
    }

    /// The agent, if it is connected from that address.
    pub(crate) fn agent_at(&self, id: &AgentId, from: &Address) -> Option<&Agent> {
        self.agents.get(id).filter(|agent| agent.connected && agent.address == *from)
    }

    /// The framework, if it is connected from that address.
    pub(crate) fn framework_at(&self, id: &FrameworkId, from: &Address) -> Option<&Framework> {
        self.frameworks.get(id).filter(|framework| framework.connected && framework.address.as_ref() == Some(from))
    }

    /// Whether a framework ended and may not come back.
    pub(crate) fn is_completed(&self, id: &FrameworkId) -> bool {
        self.leaving.contains_key(id) || self.completed.iter().any(|framework| framework.id == *id)
    }

    /// The first role of an active or completed framework, or `*` if it is unknown.
    pub(crate) fn first_role(&self, id: &FrameworkId) -> Role {
        let there = self.frameworks.get(id).map(|framework| &framework.info);
        let known = there.or_else(|| self.completed.iter().find(|ended| ended.id == *id).map(|ended| &ended.info));
        known.and_then(|info| info.roles.first()).cloned().unwrap_or_else(Role::any)
    }

    /// Removes the address entry, unless another agent has taken it.
    pub(crate) fn leave_place(&mut self, place: &Address, id: &AgentId) {
        if self.places.get(place) == Some(id) {
            self.places.remove(place);
        }
    }

    /// Stops counting an agent as unreachable, and returns the tasks that it had.
    pub(crate) fn forget_unreachable(&mut self, id: &AgentId) -> Vec<TaskKey> {
        let Some(Unreachable { place, tasks, .. }) = self.unreachable.remove(id) else { return Vec::new() };
        place.iter().for_each(|place| self.leave_place(place, id));
        tasks
    }

    /// Removes an unreachable task, if it was on that agent.
    pub(crate) fn take_unreachable_task(&mut self, agent: &AgentId, (framework, task): &TaskKey) -> Option<Arc<Task>> {
        let unreachable = &mut self.frameworks.get_mut(framework)?.unreachable;
        unreachable.get(task).filter(|task| task.agent_id == *agent)?;
        unreachable.remove(task)
    }

    /// Updates the index behind [`State::held_by`]. Call it after adding or removing an executor, a ghost or their agent.
    pub(crate) fn index_holder(&mut self, id: &AgentId, framework: &FrameworkId) {
        let holds = self.agents.get(id).is_some_and(|agent| agent.holders().any(|holder| holder == framework));
        let agents = self.holders.entry(framework.clone()).or_default();
        match holds {
            true => agents.insert(id.clone()),
            false => agents.remove(id),
        };
        if agents.is_empty() {
            self.holders.remove(framework);
        }
    }

    /// The agents on which a framework has executors or ghosts.
    pub(crate) fn held_by(&self, framework: &FrameworkId) -> impl Iterator<Item = (&AgentId, &Agent)> {
        self.holders.get(framework).into_iter().flatten().filter_map(|id| self.agents.get_key_value(id))
    }

    /// Remembers an agent that was removed.
    pub(crate) fn forget_agent(&mut self, id: AgentId) {
        if self.removed.len() == REMOVED_MAX {
            self.removed.pop_front();
        }
        self.removed.insert(id);
    }

    /// A task that is not terminal, or whose terminal update is unacknowledged.
    pub(crate) fn task(&self, framework: &FrameworkId, task: &TaskId) -> Option<&Active> {
        self.frameworks.get(framework)?.tasks.get(task)
    }

    /// What the executors and tasks on an agent use, by framework: those that are not over, and those that are being ended.
    pub(crate) fn used_on(&self, agent: &Agent) -> BTreeMap<FrameworkId, Resources> {
        let mut used: BTreeMap<FrameworkId, Resources> = BTreeMap::new();
        for (framework, task) in &agent.tasks {
            if let Some(active) = self.task(framework, task).filter(|active| !active.task.state.is_terminal()) {
                used.entry(framework.clone()).or_default().add(&active.task.resources);
            }
        }
        for ((framework, _), executor) in agent.executors.iter().filter(|(_, executor)| !executor.info.resources.is_empty())
        {
            used.entry(framework.clone()).or_default().add(&executor.info.resources);
        }
        for ((framework, _), ghost) in &agent.ghosts {
            used.entry(framework.clone()).or_default().add(&ghost.resources);
        }
        used
    }

    /// What all frameworks use on an agent, without allocation roles.
    pub(crate) fn used_total(&self, agent: &Agent) -> Resources {
        let mut used = self.used_on(agent).values().fold(Resources::none(), |sum, part| sum + part);
        used.unallocate();
        used
    }

    /// What is neither used nor offered on an agent. Shared volumes are always free.
    pub(crate) fn free_on(&self, agent: &Agent) -> Resources {
        let (mut free, mut held) = (agent.info.resources.clone(), self.offered_on(agent) + &self.used_total(agent));
        held.unallocate();
        free.subtract_what_is_there(&held.non_shared());
        free
    }

    /// The agent's offered resources.
    pub(crate) fn offered_on(&self, agent: &Agent) -> Resources {
        let mut offered = Resources::none();
        for offer in agent.offers.iter().filter_map(|id| self.offers.get(id)) {
            offered.add(&offer.resources);
        }
        offered
    }
}
