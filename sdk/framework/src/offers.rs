//! The launch queue. A framework declares [`Demand`]s, and gets a [`Placement`] for each match.
//!
//! The library subscribes to the roles of the demands, suppresses offers while nothing waits, and records why a demand waits.
//!
//! # Order
//! The [share](Demand::share) that uses the fewest resources goes first. Within a share, and between shares with equal use,
//! higher priorities go first, then older demands. A demand that does not fit is passed over.
//!
//! # Holding offers
//! Small tasks would starve a large demand, so a [gang](Demand::gang), or a demand that asks to, holds offers.
//! - If it will fit once some of the framework's own tasks have ended, it keeps later demands off those agents, except
//!   for batch tasks whose time limit ends before then.
//! - Otherwise it depends on other frameworks. A gang then collects the offers that no later demand uses, and returns them
//!   after 5 to 10 s without progress, for a pause that doubles up to 2 minutes. So two gangs never deadlock, whether they
//!   belong to one framework or to two.
//!
//! A framework that runs replicas also keeps its unused offers for up to 2 s after a launch, if there are at least 128 and no
//! demand waits. The next batch of a rollout then needs no new offers.
//!
//! # Cost
//! Demands with the same share, role, resources and constraints form a class, and only the first of each class is tried.
//!
//! # Example
//! ```
//! use mesos_framework::{prelude::*, testing::Harness};
//!
//! struct Worker;
//!
//! impl Framework for Worker {
//! #     type Config = ();
//! #     const DESCRIPTOR: Descriptor = Descriptor::new("worker", "", 7100);
//! #     fn load(_: &(), _: &Snapshot, _: &mut Step) -> Result<Self, LoadError> { Ok(Worker) }
//! #     fn on_request(&mut self, call: &Call<'_>, _: &mut Step) -> Result<Response, ApiError> { Err(call.no_route()) }
//!     fn on_placed(&mut self, _placement: &Placement, _step: &mut Step) -> Option<TaskDraft> {
//!         Some(TaskDraft::new(CommandInfo::shell("./work")))
//!     }
//! #     fn on_task(&mut self, _: &Task, _: Outcome, _: &TaskStatus, _: &mut Step) {}
//! }
//!
//! let mut worker = Harness::<Worker>::new(());
//! worker.apply(|_, step| step.want("job", Demand::new(Needs::new(2.0, 128.0, 0.0))));
//! assert!(worker.offer("small", "cpus:1;mem:1024").is_empty());
//! assert_eq!(worker.offer("large", "cpus:4;mem:1024").len(), 1);
//! assert_eq!(worker.step().wanted("job"), 0);
//! ```

pub(crate) mod avoided;
mod callbacks;
mod class;
#[cfg(test)]
mod executor_tests;
mod forecast;
mod group;
mod hold;
mod matching;
mod order;
mod plan;
mod pool;
mod preemption;
mod queue;
pub(crate) mod recent;
mod replicas;
mod spares;
mod spread;
pub(crate) mod subscription;
#[cfg(test)]
pub(crate) mod tests;
mod volumes;

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
    time::Duration,
};

use libprocess::collections::Collect;
use mesos_driver::placement::{Constraint, Location, Needs, Placed};
use mesos_protocol::{
    executor::ExecutorInfo,
    ids::{AgentId, TaskId},
    resources::{Name, Resources},
    roles::Role,
    values::Scalar,
};
use serde::{Deserialize, Serialize};

pub use self::avoided::Avoid;
pub use self::group::TaskGroup;
pub use self::pool::AgentOffers;
pub use self::{
    forecast::{Forecast, Prospect},
    order::Precedence,
};
pub(crate) use self::{
    matching::place,
    pool::{Pool, Reply},
    preemption::preempt,
    queue::{Queue, Waiting},
    spread::Spread,
    subscription::update_roles,
};
#[doc(hidden)]
pub use self::{
    recent::RecentOffers,
    subscription::{RoleChange, Subscription, Work},
};

/// Tasks that wait for resources.
#[derive(Clone, Debug)]
#[must_use]
pub struct Demand {
    pub(crate) needs: Needs,
    pub(crate) count: u32,
    is_gang: bool,
    is_group: bool,
    /// The only agents to use.
    agents: Option<BTreeSet<AgentId>>,
    pub(crate) excluded_agents: BTreeSet<AgentId>,
    holds_offers: bool,
    is_preemptible: bool,
    pub(crate) is_revocable: bool,
    time_limit: Option<Duration>,
    pub(crate) spreads_over_regions: bool,
    pools_gpus: bool,
    pub(crate) executor: Option<Arc<ExecutorInfo>>,
    pub(crate) constraints: Vec<Constraint>,
    lenient_constraints: Vec<Constraint>,
    pub(crate) role: Option<Role>,
    pub(crate) user: Option<String>,
    share: String,
    priority: i32,
    pub(crate) since: Option<Duration>,
    /// A name, and how many tasks with that name one offer may get.
    per_offer: Option<(String, u32)>,
    replica: Option<Kind>,
    /// The ids of volumes that the launch takes too.
    volumes: BTreeSet<String>,
    /// It is that of a typed task whose type names none.
    pub(crate) has_default_mem: bool,
}

/// What a replica waits for.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Kind {
    /// A launch away from the other replicas of its group.
    Launch { group: String },
    /// A launch on this agent.
    OnAgent(AgentId),
    /// A reservation away from the others, with a volume of this size.
    Reserve { group: String, volume: Option<f64>, data_set: Option<String> },
    /// A launch on its reservation.
    OnReservation(Claim),
    /// A volume on this agent that belongs to no replica.
    Volume { agent: AgentId, id: String },
}

/// What a replica's reservation must have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claim {
    pub(crate) id: String,
    /// Where it was last offered.
    pub(crate) hostname: String,
    pub(crate) ports: Vec<u16>,
    /// The least size of its volume, if it has one. A smaller volume is grown.
    pub(crate) volume: Option<Scalar>,
}

impl Demand {
    /// One task with these resources, in the framework's default role.
    pub fn new(needs: Needs) -> Demand {
        Demand {
            needs,
            count: 1,
            is_gang: false,
            is_group: false,
            agents: None,
            excluded_agents: BTreeSet::new(),
            holds_offers: false,
            is_preemptible: false,
            is_revocable: false,
            time_limit: None,
            spreads_over_regions: false,
            pools_gpus: false,
            executor: None,
            constraints: Vec::new(),
            lenient_constraints: Vec::new(),
            role: None,
            user: None,
            share: String::new(),
            priority: 0,
            since: None,
            per_offer: None,
            replica: None,
            volumes: BTreeSet::new(),
            has_default_mem: false,
        }
    }

    /// This many tasks, each launched as soon as it fits.
    pub fn count(self, count: u32) -> Demand {
        Demand { count, ..self }
    }

    /// This many tasks, launched all or none. A launch can still fail, so kill the others when one member ends.
    pub fn gang(self, size: u32) -> Demand {
        Demand { count: size, is_gang: true, holds_offers: true, ..self }
    }

    /// [Holds offers](self#holding-offers), so that smaller tasks which come later cannot starve it.
    pub fn hold_offers(self) -> Demand {
        Demand { holds_offers: true, ..self }
    }

    /// Lets demands that come earlier in the queue [ask for](crate::Framework::on_preempt) the tasks' resources.
    pub fn preemptible(self) -> Demand {
        Demand { is_preemptible: true, ..self }
    }

    /// Uses revocable resources if no regular ones fit. It needs [`uses_revocable`](crate::Descriptor::uses_revocable), and
    /// is not for replicas and task groups.
    pub fn revocable(self) -> Demand {
        Demand { is_revocable: true, ..self }
    }

    /// Lets a task use offers that are held for a demand which cannot start within this time. The framework must then end
    /// the task by [`Placement::deadline`].
    pub fn time_limit(self, time_limit: Option<Duration>) -> Demand {
        Demand { time_limit, ..self }
    }

    /// The needs, with revocable resources if the demand accepts them.
    fn widest_needs(&self) -> Needs {
        if self.is_revocable { self.needs.clone().or_revocable() } else { self.needs.clone() }
    }

    /// Uses only agents that have each constraint's field and satisfy it. `UNIQUE`, `MAX_PER`, `GROUP_BY` and `CLUSTER` count
    /// only the members of one gang, or the [replicas](crate::replicas) of one group. Agents of another region than the
    /// masters' are used only with a constraint on `@region` or `@zone`.
    pub fn constraints(self, constraints: impl IntoIterator<Item = Constraint>) -> Demand {
        Demand { constraints: constraints.into_iter().collect(), ..self }
    }

    /// Constraints that apply only to agents that have their field. They must not count tasks, as `UNIQUE` does.
    pub fn lenient_constraints(self, constraints: impl IntoIterator<Item = Constraint>) -> Demand {
        Demand { lenient_constraints: constraints.into_iter().collect(), ..self }
    }

    /// Lets the demands that give this `name` launch at most `limit` tasks on one offer. The rest of it is offered again.
    pub fn max_per_offer(self, name: &str, limit: u32) -> Demand {
        Demand { per_offer: Some((name.to_owned(), limit)), ..self }
    }

    /// Uses none of these agents. It is not for replicas.
    pub fn excluding(self, agents: impl IntoIterator<Item = AgentId>) -> Demand {
        Demand { excluded_agents: agents.into_iter().collect_set(), ..self }
    }

    pub(crate) fn allows_agent(&self, agent: &AgentId) -> bool {
        !self.excluded_agents.contains(agent) && self.agents.as_ref().is_none_or(|agents| agents.contains(agent))
    }

    /// Also needs this executor's resources, on each agent where it does not run yet. Name the same executor in
    /// [`TaskDraft::by`](mesos_protocol::task::TaskDraft::by). Its resources are taken as they are written, so they are
    /// unreserved unless they name a reservation. It is not for replicas and task groups.
    pub fn executor(self, executor: &ExecutorInfo) -> Demand {
        Demand { executor: Some(Arc::new(executor.clone())), ..self }
    }

    /// Gives the GPUs of a gang's members on each agent to their common executor, which then has all from its start.
    pub fn pool_gpus(self) -> Demand {
        Demand { pools_gpus: true, ..self }
    }

    /// Launches a [`TaskGroup`] on this agent. The needs are the sum for its tasks and its executor. A match calls
    /// [`on_placed_group`](crate::Framework::on_placed_group).
    pub fn task_group(self, agent: AgentId) -> Demand {
        self.task_group_on_any([agent])
    }

    /// Like [`task_group`](Self::task_group), on any of these agents. It is not for replicas.
    pub fn task_group_on_any(self, agents: impl IntoIterator<Item = AgentId>) -> Demand {
        Demand { is_group: true, agents: Some(agents.into_iter().collect_set()), ..self }
    }

    /// Like [`task_group`](Self::task_group), wherever the constraints allow.
    pub fn task_group_anywhere(self) -> Demand {
        Demand { is_group: true, ..self }
    }

    /// Uses offers of this role.
    pub fn role(self, role: Role) -> Demand {
        Demand { role: Some(role), ..self }
    }

    /// Names the Unix user of the tasks. With the role, it decides which callers see them at `/framework`.
    pub fn user(self, user: impl Into<String>) -> Demand {
        Demand { user: Some(user.into()), ..self }
    }

    /// Counts the tasks towards a share, such as their submitter. A share's use is the sum over its tasks of the CPUs, or of
    /// the memory in units of 4 GiB if that is more.
    pub fn share(self, share: impl Into<String>) -> Demand {
        Demand { share: share.into(), ..self }
    }

    /// Higher priorities go first. The default is 0.
    pub fn priority(self, priority: i32) -> Demand {
        Demand { priority, ..self }
    }

    /// Sets the time of queueing, so that the order survives a failover. The default is the time of the owner's first demand.
    pub fn since(self, time: Duration) -> Demand {
        Demand { since: Some(time), ..self }
    }

    pub(crate) fn for_replica(self, kind: Kind) -> Demand {
        Demand { count: 1, is_gang: false, holds_offers: false, executor: None, replica: Some(kind), ..self }
    }

    /// Whether it leaves the executor, the role and the user to the library.
    pub(crate) fn is_for_one_plain_task(&self) -> bool {
        let is_one = self.count == 1 && !self.is_gang && !self.is_group;
        is_one && self.executor.is_none() && self.role.is_none() && self.user.is_none()
    }

    /// The number of tasks that are launched together.
    pub(crate) fn unit(&self) -> u32 {
        if self.is_gang { self.count } else { 1 }
    }

    /// What one task or gang adds to the use of its [share](Self::share), in thousandths of a CPU.
    pub fn unit_weight(&self) -> u64 {
        weight(self.needs.amount(&Name::CPUS), self.needs.amount(&Name::MEM)).saturating_mul(self.unit().into())
    }

    /// Whether its constraints allow a first task at this location.
    pub fn allows(&self, location: &Location) -> bool {
        self.violated_at(location, &Placed::default()).is_none()
    }

    fn violated_at(&self, location: &Location, placed: &Placed) -> Option<&Constraint> {
        static LOCAL: LazyLock<Option<Constraint>> =
            LazyLock::new(|| Constraint::new(["@region", "IS", "(the masters')"]).ok());
        let is_local_only = !self.spreads_over_regions && self.agents.is_none();
        if is_local_only && location.is_too_remote(self.constraints.iter().map(Constraint::field)) {
            return LOCAL.as_ref();
        }
        let has_field = |one: &Constraint| location.get(one.field()).is_some();
        let strict = self.constraints.iter().find(|one| !has_field(one) || !one.allows(location, placed));
        strict.or_else(|| self.lenient_constraints.iter().find(|one| has_field(one) && !one.allows(location, placed)))
    }
}

/// Resources that match a [`Demand`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Placement {
    /// The owner of the demand.
    pub owner: String,
    /// The id that the task gets, unless its draft has one.
    pub task_id: TaskId,
    /// The task's index in `members`.
    pub rank: usize,
    /// Where the tasks of the gang run, with those of one agent next to each other. A single task is the only member.
    pub members: Arc<[Member]>,
    /// Set for a backfilled task: an earlier demand needs the resources at this time.
    pub deadline: Option<Duration>,
    resources: Resources,
}

impl Placement {
    /// The resources that the task gets.
    pub fn resources(&self) -> &Resources {
        &self.resources
    }

    /// Where this task runs.
    pub fn member(&self) -> &Member {
        &self.members[self.rank]
    }
}

/// Where one task runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Member {
    /// The agent's id.
    pub agent: AgentId,
    /// The agent's host name.
    pub hostname: String,
    /// The agent's HTTP address, as `host:port`.
    pub address: Option<String>,
    /// The host ports, in the order of [`Needs::ports`].
    pub ports: Vec<u16>,
    pub(crate) location: Arc<Location>,
}

/// A position in the queue of one share. Lower ranks go first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Rank {
    negated_priority: i64,
    since_micros: u64,
}

/// In thousandths of a CPU. It is never zero, so that every task counts.
fn weight(cpus: Scalar, mem: Scalar) -> u64 {
    ((cpus.as_f64().max(mem.as_f64() / 4096.0) * 1000.0) as u64).max(1)
}

pub(crate) fn weight_of(resources: &Resources) -> u64 {
    weight(resources.scalar(&Name::CPUS).unwrap_or(Scalar::ZERO), resources.scalar(&Name::MEM).unwrap_or(Scalar::ZERO))
}

impl From<&Member> for crate::replicas::Site {
    fn from(member: &Member) -> Self {
        Self::new(member.agent.clone(), (*member.location).clone(), member.address.as_deref(), member.ports.clone())
    }
}
