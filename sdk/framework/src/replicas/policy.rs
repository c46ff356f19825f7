//! What a framework wants of a group of replicas.

use std::{collections::BTreeSet, time::Duration};

use libprocess::time::{mins, secs};
use mesos_driver::placement::Constraint;

use super::Order;
use crate::offers::Demand;

/// The state to work towards.
#[non_exhaustive]
pub struct Target<'a> {
    /// The version that all replicas should have.
    pub version: u64,
    /// The number of replicas.
    pub count: u32,
    /// Runs one replica on each agent that satisfies the constraints, up to `count`. The indexes can then have gaps.
    ///
    /// The framework needs the cluster key or the grant `framework`. The constraints must not count tasks, as `UNIQUE` does.
    /// It has no effect on [stateful](Policy::is_stateful) replicas. Otherwise it overrides `versions`, `constraints` and
    /// [`Policy::leaves`].
    pub is_on_every_agent: bool,
    /// How to get there.
    pub policy: &'a Policy,
    /// The resources, constraints, role and user of one replica of a version.
    pub demand: &'a dyn Fn(u64) -> Demand,
    /// Starts no new replica and updates none, for example while a dependency is not ready.
    pub is_held: bool,
    /// The update can [fail](super::Replicas::failure), because there is a version to go back to.
    pub may_fail: bool,
    /// Leaves out the canaries, as in a rollback.
    pub skips_canaries: bool,
    /// Removes surplus replicas at once, without [leaving](super::Replicas::leaving). A count of 0 does that too.
    pub skips_leaving: bool,
    /// The version of each index below `count`, if not all should have `version`. `None` leaves the index empty,
    /// which is not supported for replicas that join, leave or have a volume.
    pub versions: Option<&'a dyn Fn(u32) -> Option<u64>>,
    /// A batch that [switches together](Policy::switches_together) waits, with its old tasks, even when it
    /// [could switch](super::Replicas::awaits_switch).
    pub holds_switch: bool,
    /// Further constraints for an index. They must not count tasks, as `UNIQUE` does.
    pub constraints: Option<&'a dyn Fn(u32) -> Vec<Constraint>>,
    /// No task is launched before this time since the Unix epoch.
    pub launches_after: Duration,
    /// Updates in strict order.
    #[doc(hidden)]
    pub order: Option<Order<'a>>,
    /// Identifies the data that the group's volumes hold together. New reservations get it as a label.
    #[doc(hidden)]
    pub data_set: Option<&'a str>,
    /// These replicas get neither a reservation nor a task.
    #[doc(hidden)]
    pub waiting: BTreeSet<u32>,
    /// These replicas are updated after the others that are ready.
    #[doc(hidden)]
    pub last: BTreeSet<u32>,
    /// The group's one replica reserves in the name of another group's, and away from that.
    #[doc(hidden)]
    pub stands_in_for: Option<super::stand_in::Principal>,
}

impl<'a> Target<'a> {
    /// A target whose other members are false or empty.
    pub fn new(version: u64, count: u32, policy: &'a Policy, demand: &'a dyn Fn(u64) -> Demand) -> Target<'a> {
        Target {
            version,
            count,
            is_on_every_agent: false,
            policy,
            demand,
            is_held: false,
            may_fail: false,
            skips_canaries: false,
            skips_leaving: false,
            versions: None,
            holds_switch: false,
            constraints: None,
            launches_after: Duration::ZERO,
            order: None,
            data_set: None,
            last: BTreeSet::new(),
            waiting: BTreeSet::new(),
            stands_in_for: None,
        }
    }

    pub(super) fn follows_agents(&self) -> bool {
        self.is_on_every_agent && !self.policy.is_stateful && self.count > 0
    }

    /// The version that a replica should have, or `None` if it should not run.
    pub fn version_of(&self, index: u32) -> Option<u64> {
        if index >= self.count {
            return None;
        }
        self.versions.map_or(Some(self.version), |versions| versions(index))
    }
}

/// How replicas are placed, started, updated and removed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Policy {
    /// Fields of the agents' locations to spread over where possible. Replicas are spread over agents after these.
    pub spread: Vec<String>,
    /// No agent gets two replicas.
    pub is_one_per_agent: bool,
    /// With `is_one_per_agent`, a task that is being replaced still occupies its agent.
    pub counts_replaced: bool,
    /// Each replica reserves its resources and ports, and always runs there. The role must not be `*`.
    pub is_stateful: bool,
    /// The size of a stateful replica's volume, in MiB. A smaller volume grows before its next task starts. None shrinks.
    pub volume: Option<f64>,
    /// A new replica starts when the new ones before it have been watched. Do not combine it with `switches_together`, which
    /// watches them only once all run.
    pub starts_in_order: bool,
    /// A new replica is ready only after it has [joined](super::Replicas::joining).
    pub joins: bool,
    /// A surplus replica stops only after it has [left](super::Replicas::leaving).
    pub leaves: bool,
    /// No ready replica is stopped in place while this many are not ready.
    pub max_unavailable: u32,
    /// For that, a ready replica counts only if it was just [confirmed](super::Replicas::needs_confirmations). The master takes
    /// more than a minute to report the tasks of a dead agent.
    pub confirms: bool,
    /// A replacement starts before the old task stops. It has no effect on stateful replicas.
    pub surges: bool,
    /// The number of replicas that are updated at one time.
    pub batch: u32,
    /// A batch ends when all its replicas, and all new ones, have been watched. Only then do its old tasks stop. It
    /// does not wait for them to join.
    pub switches_together: bool,
    /// A task is up only once the framework has [approved](super::Replicas::approve) it. It must have no check of its own.
    pub needs_approval: bool,
    /// How long an updated replica must stay ready.
    pub watch: Duration,
    /// The number of replicas that are updated first, alone.
    pub canaries: u32,
    /// How long a canary must stay ready.
    pub canary_watch: Duration,
    /// An update fails if a replica takes longer to become ready.
    pub timeout: Duration,
    /// An update fails when this many tasks of its version have failed.
    pub max_failures: u32,
    /// A task whose agent is unreachable is [kept](super::Replica::unreachable) until another has replaced it, and continues if
    /// it returns before that. Its outcome is [`Pending`](crate::tasks::Outcome::Pending) instead of `Lost`.
    pub keeps_unreachable: bool,
    /// Before a replica shares an agent with another, it waits a moment for the offers of agents that have none.
    #[doc(hidden)]
    pub awaits_free_agents: bool,
}

impl Default for Policy {
    fn default() -> Policy {
        Policy {
            spread: Vec::new(),
            is_one_per_agent: false,
            counts_replaced: false,
            is_stateful: false,
            volume: None,
            starts_in_order: false,
            joins: false,
            leaves: false,
            max_unavailable: 1,
            confirms: false,
            surges: true,
            batch: 1,
            switches_together: false,
            needs_approval: false,
            watch: secs(5),
            canaries: 0,
            canary_watch: mins(1),
            timeout: mins(10),
            max_failures: 2,
            keeps_unreachable: false,
            awaits_free_agents: false,
        }
    }
}

impl Policy {
    /// Turns off the limit of [`batch`](Self::batch), [`max_unavailable`](Self::max_unavailable) or
    /// [`max_failures`](Self::max_failures).
    pub const UNLIMITED: u32 = u32::MAX;
}
