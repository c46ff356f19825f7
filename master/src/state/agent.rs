//! An agent that registered.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use libprocess::{Address, conditions::Condition};
use mesos_allocator::InverseStatus;
use mesos_protocol::agent::{AgentInfo, Unavailability};
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::ids::{ExecutorId, FrameworkId, OfferId, TaskId};
use mesos_protocol::messages::executors::RunId;
use mesos_protocol::offer::InverseOffer;
use mesos_protocol::resources::Resources;
use mesos_protocol::status::Reason;
use mesos_protocol::task::KillPolicy;

use super::TrackedMap;
use super::operations::Operations;
use crate::master::Moment;
use crate::registrar::policy::{Drain, Machine};

/// Identifies a task across frameworks.
pub(crate) type TaskKey = (FrameworkId, TaskId);

/// When an agent's next ping is due, and a number that makes this unique.
pub(crate) type PingSlot = (Duration, u64);

/// An agent that has registered with this leader.
#[derive(Clone, Debug)]
pub(crate) struct Agent {
    /// The description, including the id.
    pub(crate) info: Arc<AgentInfo>,
    pub(crate) version: Arc<str>,
    /// The address of the current or last incarnation.
    pub(crate) address: Address,
    /// False from the loss of its node or actor until it registers again.
    pub(crate) connected: bool,
    /// Since the Unix epoch.
    pub(crate) registered_at: Duration,
    pub(crate) reregistered_at: Option<Duration>,
    /// When it registered or answered a ping for the last time, on the node's clock.
    pub(crate) heard_at: Duration,
    /// Number of the last ping that was sent to it; 0 if there was none.
    pub(crate) pings: u64,
    pub(crate) ping_slot: PingSlot,
    /// Periodic pings since its last pong.
    pub(crate) unanswered_pings: u32,
    /// The number of the fact that added the agent to the allocator. Earlier allocations are stale.
    pub(crate) fed_at: u64,
    /// Tasks that are active from their frameworks' point of view.
    pub(crate) tasks: BTreeSet<TaskKey>,
    /// Tasks that are terminal for their framework, but hold resources until the agent says that they ended.
    pub(crate) ghosts: BTreeMap<TaskKey, Ghost>,
    /// Custom and default executors, including those of removed frameworks.
    pub(crate) executors: TrackedMap<(FrameworkId, ExecutorId), Executor>,
    /// Tasks that are to be killed.
    pub(crate) kills: BTreeMap<TaskKey, Option<KillPolicy>>,
    pub(crate) offers: BTreeSet<OfferId>,
    pub(crate) operations: Operations,
    /// Copied from the policy, like `drain` and `unavailability`.
    pub(crate) deactivated: bool,
    pub(crate) drain: Option<Drain>,
    pub(crate) unavailability: Option<Unavailability>,
    pub(crate) inverse_offers: BTreeMap<FrameworkId, InverseOffer>,
    /// Each framework's last response for the current window.
    pub(crate) inverse_answers: BTreeMap<FrameworkId, InverseStatus>,
    /// Tasks that the master is killing, and why.
    pub(crate) evictions: BTreeMap<TaskKey, Reason>,
    pub(crate) health: Health,
    /// Why its current incarnation enforces no memory limits.
    pub(crate) why_unlimited: Option<Arc<str>>,
}

/// The conditions that an agent has reported, and their effect on its offers.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Health {
    pub(crate) conditions: Vec<Condition>,
    pub(crate) exclusion: Exclusion,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Exclusion {
    #[default]
    None,
    /// Excluded, because no task could start.
    Unconditional,
    /// Excluded as one of a limited number of agents.
    WithinLimit,
    /// Not excluded, because that number is reached.
    OverLimit,
    /// Not excluded, because an operator has reactivated it.
    Overridden,
}

impl Health {
    pub(crate) fn is_excluded(&self) -> bool {
        matches!(self.exclusion, Exclusion::Unconditional | Exclusion::WithinLimit)
    }
}

/// A custom or default executor that has not exited.
#[derive(Clone, Debug)]
pub(crate) struct Executor {
    pub(crate) run: RunId,
    /// Its resources are allocated to a role.
    pub(crate) info: Arc<ExecutorInfo>,
    /// The last ping before its launch. After a later pong, the launch is no longer in flight.
    pub(crate) after_ping: u64,
}

/// A task that is terminal for its framework and not for its agent.
#[derive(Clone, Debug)]
pub(crate) struct Ghost {
    /// What it holds, allocated to its role.
    pub(crate) resources: Resources,
    /// The task has terminated if the pong to a later ping omits it.
    pub(crate) after_ping: u64,
}

impl Agent {
    /// An agent that has just registered from there.
    pub(crate) fn new(info: Arc<AgentInfo>, version: Arc<str>, address: Address, moment: Moment) -> Agent {
        Agent {
            info,
            version,
            address,
            connected: true,
            registered_at: moment.epoch,
            reregistered_at: None,
            heard_at: moment.now,
            pings: 0,
            ping_slot: PingSlot::default(),
            unanswered_pings: 0,
            fed_at: 0,
            tasks: BTreeSet::new(),
            ghosts: BTreeMap::new(),
            executors: TrackedMap::default(),
            kills: BTreeMap::new(),
            offers: BTreeSet::new(),
            operations: Operations::default(),
            deactivated: false,
            drain: None,
            unavailability: None,
            inverse_offers: BTreeMap::new(),
            inverse_answers: BTreeMap::new(),
            evictions: BTreeMap::new(),
            health: Health::default(),
            why_unlimited: None,
        }
    }

    /// Whether its resources may be offered.
    pub(crate) fn is_active(&self) -> bool {
        self.connected && !self.deactivated
    }

    /// The machine ids that match it, the most specific first.
    pub(crate) fn machines(&self) -> [Machine; 3] {
        Machine::matching(&self.info.hostname, self.address.node.ip())
    }

    /// The framework of each ghost and executor. A removed framework stays in the allocator until these have ended.
    pub(crate) fn holders(&self) -> impl Iterator<Item = &FrameworkId> {
        self.ghosts.keys().map(|key| &key.0).chain(self.executors.keys().map(|key| &key.0))
    }

    /// The address without the incarnation.
    pub(crate) fn place(&self) -> Address {
        self.address.clone().with_incarnation(None)
    }
}
