//! The read view: an indexed copy of the master's state in persistent collections.
//!
//! [`Publisher::update`] applies the changes that the state's collections recorded (`state/tracked.rs`), at the latest before
//! a read. A reader gets a clone in O(1) and renders it on another thread. Tasks and descriptions are shared
//! with the state.

mod check;
mod filter;
mod history;
mod publisher;
mod ranked;
mod totals;
mod update;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use imbl::{OrdMap, OrdSet, Vector};
use libprocess::Address;
use mesos_protocol::agent::{AgentInfo, Unavailability};
use mesos_protocol::constraints::OfferConstraints;
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::framework::FrameworkInfo;
use mesos_protocol::ids::{AgentId, ExecutorId, FrameworkId, OfferId, TaskId};
use mesos_protocol::offer::InverseOffer;
use mesos_protocol::resources::Resources;
use mesos_protocol::status::TaskState;
use mesos_protocol::task::Task;

pub(crate) use publisher::{Batch, Event, Publisher, Request, Snapshot};
pub(crate) use ranked::RankedSet;
pub(crate) use totals::{SCALARS, TaskCounts, Totals};

use crate::registrar::policy::Drain;
use crate::registrar::registry::Absent;
use crate::state::{ForeignAgent, Health, Offer};

#[derive(Clone, Default)]
pub(crate) struct View {
    pub(crate) agents: OrdMap<AgentId, Arc<AgentView>>,
    pub(crate) recovered: OrdMap<AgentId, Arc<AgentInfo>>,
    pub(crate) unreachable: OrdMap<AgentId, Absent>,
    /// With the time of marking since the Unix epoch.
    pub(crate) gone: OrdMap<AgentId, Duration>,
    pub(crate) foreign: OrdMap<AgentId, Arc<ForeignAgent>>,
    /// Includes completed frameworks.
    pub(crate) frameworks: OrdMap<FrameworkId, Arc<FrameworkView>>,
    /// Oldest first.
    completed: Vector<FrameworkId>,
    pub(crate) offers: OrdMap<OfferId, Arc<Offer>>,
    /// An entry outlives its agent while tasks that ran there are remembered.
    usage: imbl::HashMap<AgentId, Arc<AgentUsage>>,
    /// All tasks, by the time of their first status.
    pub(crate) tasks: RankedSet<TaskEntry>,
    pub(crate) totals: Totals,
    /// Resources that are added to the usage at the end of an update, because one port may be released and taken in it.
    acquired: Vec<(AgentId, FrameworkId, Resources)>,
}

impl fmt::Debug for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "View({} agents, {} frameworks)", self.agents.len(), self.frameworks.len())
    }
}

#[derive(Clone, PartialEq)]
pub(crate) struct AgentView {
    pub(crate) id: AgentId,
    pub(crate) info: Arc<AgentInfo>,
    pub(crate) version: Arc<str>,
    pub(crate) address: Address,
    pub(crate) connected: bool,
    pub(crate) registered_at: Duration,
    pub(crate) reregistered_at: Option<Duration>,
    pub(crate) deactivated: bool,
    pub(crate) health: Health,
    pub(crate) why_unlimited: Option<Arc<str>>,
    pub(crate) drain: Option<Drain>,
    pub(crate) unavailability: Option<Unavailability>,
    pub(crate) inverse_offers: Vec<InverseOffer>,
    /// Held by tasks that were reported as terminal but have not exited yet.
    terminating: Resources,
}

#[derive(Clone)]
pub(crate) struct FrameworkView {
    pub(crate) id: FrameworkId,
    pub(crate) info: Arc<FrameworkInfo>,
    pub(crate) constraints: Arc<OfferConstraints>,
    pub(crate) address: Option<Address>,
    pub(crate) connected: bool,
    pub(crate) registered_at: Duration,
    pub(crate) reregistered_at: Option<Duration>,
    pub(crate) unregistered_at: Option<Duration>,
    /// One map per [`List`]. The number orders tasks by their last change.
    lists: [OrdMap<TaskId, (u64, Arc<Task>)>; 3],
    changes: u64,
    /// Its part of [`View::tasks`].
    pub(crate) tasks: RankedSet<TaskEntry>,
    /// The agents on which it has a [`Usage`].
    agents: OrdSet<AgentId>,
}

/// The lists of a framework's tasks. An id that was reused appears in more than one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum List {
    Active,
    Unreachable,
    Completed,
}

impl List {
    pub(crate) const ALL: [List; 3] = [List::Active, List::Unreachable, List::Completed];
}

/// What one framework has on one agent.
#[derive(Clone, Default)]
pub(crate) struct Usage {
    /// Held by executors and by tasks that are not terminal.
    used: Resources,
    /// Of all lists.
    pub(crate) tasks: TaskCounts,
    pub(crate) executors: BTreeMap<ExecutorId, Arc<ExecutorInfo>>,
    pub(crate) offers: Vec<(OfferId, Arc<Offer>)>,
}

pub(crate) type AgentUsage = BTreeMap<FrameworkId, Arc<Usage>>;

/// The sum of several [`Usage`]s.
#[derive(Default)]
pub(crate) struct Sums {
    pub(crate) used: Resources,
    pub(crate) offered: Resources,
    pub(crate) tasks: TaskCounts,
}

impl<'a> FromIterator<&'a Usage> for Sums {
    fn from_iter<I: IntoIterator<Item = &'a Usage>>(parts: I) -> Sums {
        let mut sums = Sums::default();
        for usage in parts {
            sums.used.add(&usage.used);
            usage.offers.iter().for_each(|(_, offer)| sums.offered.add(&offer.resources));
            TaskState::ALL.iter().for_each(|state| sums.tasks.add(*state, usage.tasks.get(*state)));
        }
        sums
    }
}

impl View {
    pub(crate) fn live_frameworks(&self) -> impl Iterator<Item = &FrameworkView> {
        self.frameworks.values().map(Arc::as_ref).filter(|framework| !framework.is_completed())
    }

    /// Oldest first.
    pub(crate) fn completed_frameworks(&self) -> impl Iterator<Item = &FrameworkView> {
        self.completed.iter().filter_map(|id| self.frameworks.get(id)).map(Arc::as_ref)
    }

    pub(crate) fn usage_on(&self, agent: &AgentId) -> Arc<AgentUsage> {
        self.usage.get(agent).cloned().unwrap_or_default()
    }

    pub(crate) fn usage_of<'a>(&'a self, framework: &'a FrameworkView) -> impl Iterator<Item = (&'a AgentId, &'a Usage)> {
        framework.agents.iter().filter_map(|agent| Some((agent, &**self.usage.get(agent)?.get(&framework.id)?)))
    }
}

impl AgentView {
    pub(crate) fn is_active(&self) -> bool {
        self.connected && !self.deactivated
    }

    /// Tools build the agent's URLs from this.
    pub(crate) fn mesos_pid(&self) -> String {
        format!("slave(1)@{}", self.address.node)
    }

    pub(crate) fn sums(&self, usage: &AgentUsage) -> Sums {
        let mut sums: Sums = usage.values().map(Arc::as_ref).collect();
        sums.used.add(&self.terminating);
        sums
    }
}

impl FrameworkView {
    pub(crate) fn is_completed(&self) -> bool {
        self.unregistered_at.is_some()
    }

    /// Whether only agents have reported it since the last failover.
    pub(crate) fn is_recovered(&self) -> bool {
        self.address.is_none() && !self.is_completed()
    }

    pub(crate) fn task(&self, list: List, id: &TaskId) -> Option<&Arc<Task>> {
        self.lists[list as usize].get(id).map(|(_, task)| task)
    }

    /// Active tasks by id, the others oldest first.
    pub(crate) fn list(&self, list: List) -> impl Iterator<Item = &Arc<Task>> {
        let mut tasks: Vec<_> = self.lists[list as usize].values().collect();
        if list != List::Active {
            tasks.sort_unstable_by_key(|(change, _)| *change);
        }
        tasks.into_iter().map(|(_, task)| task)
    }
}

/// A task, ordered by the time of its first status.
#[derive(Clone)]
pub(crate) struct TaskEntry {
    started: Option<Duration>,
    list: List,
    pub(crate) task: Arc<Task>,
}

impl TaskEntry {
    pub(crate) fn new(list: List, task: Arc<Task>) -> TaskEntry {
        TaskEntry { started: task.statuses.first().and_then(|status| status.timestamp), list, task }
    }

    fn key(&self) -> (Option<Duration>, &FrameworkId, List, &TaskId) {
        (self.started, &self.task.framework_id, self.list, &self.task.task_id)
    }
}

impl Ord for TaskEntry {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

impl PartialOrd for TaskEntry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for TaskEntry {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for TaskEntry {}
