//! Keeps a number of instances running: placement, back-off, rolling updates, stable homes, and moving off drained agents.
//!
//! # The states of a replica
//! A replica has a *membership*, a *stage*, and up to two tasks. It is *ready* while it is not `Outside` and one of its tasks
//! is `Up`. It begins `Outside` and `Starting`.
//!
//! ```text
//! Membership
//!                    joined                told to leave
//!        Outside ─────────────▶ Joined ───────────────────▶ Leaving
//!           ▲                                                  │
//!           └─────────────── left, or wanted again ────────────┘
//!
//! Stage
//!                    watched               entered the batch
//!       Starting ─────────────▶ Steady ─────────────────────────▶ Updating
//!          │  ▲                   ▲                                │ ▲  │
//!          │  │                   └─ watched, or update abandoned ─┘ │  │
//!          └──│───────────────── entered the batch ──────────────────┘  │
//!             └──────────────── update abandoned, if it is new ─────────┘
//!
//! Task
//!              command runs            passes its checks
//!    Launched ─────────────▶ Unready ◀───────────────────▶ Up
//!        │                      │        fails a check      │
//!        └──────────────────────┴──── killed ───────────────┴──▶ Stopping
//! ```
//!
//! - A replica *joins* when its task is launched, or with [`Policy::joins`] when the framework says so.
//! - It has been *watched* once it has stayed ready for [`Policy::watch`], or as a canary for [`Policy::canary_watch`].
//!   Outside an update, a second is enough.
//! - A task's checks include the framework's [approval](Policy::needs_approval). A task without any is `Up` as soon as its
//!   command runs. One that Mesos kills without our request counts as `Launched` until it ends.
//! - With [`Policy::keeps_unreachable`], a task is not `Up` while its agent is unreachable, and returns to its state with it.
//! - A task can end in any state. The replica keeps its membership and stage, and gets a new task, after a back-off if the
//!   last one has failed.
//! - A replica that gives up its reservation is `Outside` and `Starting` again. It gives up one without a volume when its
//!   agent is lost or drained.
//! - A surplus replica whose tasks have ended is deleted. If it has a volume, it is *parked* instead: it is `Starting`, and
//!   `Outside` unless the whole group has stopped. One that is wanted again while `Leaving` counts as new too.
//!
//! # The states of a rollout
//! ```text
//!           new version              too many failures, or timeout
//!     Idle ─────────────▶ Running ────────────────────────────────▶ Paused
//!      ▲                   │   ▲                                     │  │
//!      ├──── converged ────┘   └────── resumed, or new version ──────┘  │
//!      └───────────────────────── converged ────────────────────────────┘
//! ```
//!
//! A new version or [`Replicas::resume`] also clears the failures of a `Running` rollout.
//!
//! # Strategies
//! | Choice | Strategy | Selected by |
//! |---|---|---|
//! | Replacing a task | Surge: the new task starts, and the old one serves until the new one has been watched | The default |
//! | | In place: the old task stops first | [`Policy::is_stateful`], or no [`Policy::surges`] |
//! | Ending a batch | Rolling: each replica leaves the batch alone | The default |
//! | | All at once: the replicas leave it together | [`Policy::switches_together`] |
//! | | Ordered: replicas enter strictly by index, and the framework sets the pace | Only Aurora |
//! | Choosing agents | Spread over the offered agents | The default |
//! | | One replica on every agent | [`Target::is_on_every_agent`] |
//! | Scaling down | At once | The default |
//! | | One at a time, from the highest index | [`Policy::is_stateful`] |
//! | | One at a time, and each leaves its group first | [`Policy::leaves`] |
//!
//! # Flow
//! A framework whose descriptor has [`runs_replicas`](crate::Descriptor::runs_replicas) keeps one [`Replicas`] for each service.
//! It passes on the callbacks whose owner [`group_of`] maps to that service, and the timer with the group's name. After any of
//! them, or a change of the [`Target`], it calls [`Replicas::advance`], best once in
//! [`before_commit`](crate::Framework::before_commit).
//!
//! A *version* is a number by which the framework finds a description of tasks. To roll back, target the previous one again.
//!
//! # Guarantees
//! - An update that is not ordered, a drain or a departure stops no ready replica in place while [`Policy::max_unavailable`]
//!   are not ready. For the restart of a stale task, added replicas do not count, and replacements count only until
//!   [`Policy::timeout`].
//! - A replica with a volume runs only on that volume, which is destroyed only by [`Step::destroy_volume`].
//! - A new leader continues where the last commit left off. Only back-off delays and timeouts start again.
//!
//! # Example
//! ```
//! use mesos_framework::{
//!     prelude::*,
//!     replicas::{Policy, Replicas, Target},
//!     testing::Harness,
//! };
//!
//! struct Web(Replicas);
//!
//! impl Framework for Web {
//!     type Config = ();
//!     const DESCRIPTOR: Descriptor = Descriptor::new("web", "Keeps two servers running", 7000).runs_replicas();
//!
//!     fn load(_: &(), stored: &Snapshot, step: &mut Step) -> Result<Web, LoadError> {
//!         Replicas::load("web", stored, step).map(Web)
//!     }
//!
//!     fn on_request(&mut self, call: &Call<'_>, _: &mut Step) -> Result<Response, ApiError> {
//!         Err(call.no_route())
//!     }
//!
//!     fn on_placed(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
//!         let task = TaskDraft::new(CommandInfo::shell("./serve"));
//!         self.0.on_placed(placement, step, |_, _, _, _| Ok((task, String::new())))
//!     }
//!
//!     fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
//!         self.0.on_task(task, outcome, status, step);
//!     }
//!
//!     fn before_commit(&mut self, step: &mut Step) {
//!         let demand = |_version| Demand::new(Needs::new(1.0, 0.0, 0.0));
//!         self.0.advance(&Target::new(1, 2, &Policy::default(), &demand), step);
//!     }
//! }
//!
//! let mut harness = Harness::<Web>::new(());
//! let tasks = harness.offer("agent", "cpus:8");
//! assert_eq!(tasks.len(), 2);
//!
//! harness.update(&tasks[0].task_id, TaskState::Failed);
//! harness.advance(secs(2));
//! assert_eq!(harness.offer("agent", "cpus:7").len(), 1);
//! ```
//!
//! # Cost
//! One call of `advance` visits each replica of its group. A group on every agent also visits all agents when their list has
//! changed. The scheduler reads that list every 5 s while it has such a group.

mod autoscale;
mod every_agent;
pub(crate) mod found;
pub(crate) mod homes;
mod launches;
mod membership;
mod plan;
mod policy;
pub(crate) mod replica;
mod rollout;
mod run;
mod site;
pub(crate) mod stand_in;
#[cfg(test)]
mod tests;
mod unreachable;
mod update;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use libprocess::time::secs;
use mesos_protocol::status::{Source, TaskState, TaskStatus};

pub use self::{
    autoscale::Autoscaler,
    policy::{Policy, Target},
    replica::Replica,
    run::Run,
    site::{Home, Site},
    update::Order,
};
use self::{
    every_agent::Coverage,
    plan::Plan,
    replica::VolumeFate,
    rollout::{Record, Rollout},
};
pub use self::{
    found::{ActiveTasks, Found},
    homes::OtherPorts,
    stand_in::{Dismissal, Principal},
};
use crate::{
    Step,
    table::{LoadError, Snapshot},
    tasks::{self, Outcome, Task},
};

/// Where a replica's volume is, in its sandbox.
pub const VOLUME_PATH: &str = "data";

/// How long a confirmation counts.
const CONFIRMATION_TIME: Duration = secs(2);

const PREFIX: &str = "mesos/replica/";
const ROLLOUT_PREFIX: &str = "mesos/rollout/";

/// The group of the replica that owns a demand or a task.
pub fn group_of(owner: &str) -> &str {
    owner.rsplit_once('/').map_or(owner, |(group, _)| group)
}

/// The index of the replica that owns a demand or a task.
pub fn index_of(owner: &str) -> Option<u32> {
    owner.rsplit_once('/')?.1.parse().ok()
}

/// The earliest time at which `advance` has something to do.
#[derive(Default)]
struct Alarm(Option<Duration>);

impl Alarm {
    fn set(&mut self, time: Duration) {
        self.0 = Some(self.0.map_or(time, |earlier| earlier.min(time)));
    }

    /// Returns whether `time` has come. If not, it sets the alarm for then.
    fn check(&mut self, time: Duration, step: &Step) -> bool {
        if time > step.now {
            self.set(time);
        }
        time <= step.now
    }
}

/// The numbers of replicas in service that are not known to be ready.
#[derive(Default)]
struct Unavailable {
    /// Those that have been watched.
    established: u32,
    /// Those that have not been watched since they entered service.
    new: u32,
}

impl Unavailable {
    fn total(&self) -> u32 {
        self.established + self.new
    }
}

/// The replicas of one service, by index. Those beyond the target's count are leaving, or keep a volume.
pub struct Replicas {
    group: String,
    replicas: BTreeMap<u32, Replica>,
    rollout: Rollout,
    /// The count of the last target.
    count: u32,
    /// The same, but on every agent it is the target's limit.
    limit: u32,
    /// The agent of each index, if the last target was on every agent.
    coverage: Option<Coverage>,
    /// The replicas whose records have to be written.
    edited: BTreeSet<u32>,
    alarm: Alarm,
    /// A stop is subject to `max_unavailable`, so confirmations are needed.
    is_disrupting: bool,
    awaits_switch: bool,
    /// From the policy of the last target.
    needs_approval: bool,
}

impl Replicas {
    /// A group without replicas. Its name must not contain `/`.
    pub fn new(group: &str) -> Replicas {
        Replicas {
            group: group.to_owned(),
            replicas: BTreeMap::new(),
            rollout: Rollout::default(),
            count: 0,
            limit: 0,
            coverage: None,
            edited: BTreeSet::new(),
            alarm: Alarm::default(),
            is_disrupting: false,
            awaits_switch: false,
            needs_approval: false,
        }
    }

    /// Reads a group's stored replicas. Call [`review`](Self::review) before the first `advance`.
    pub fn load(group: &str, stored: &Snapshot, step: &mut Step) -> Result<Replicas, LoadError> {
        let mut loaded = Replicas::new(group);
        loaded.rollout = stored.get::<Record>(&format!("{ROLLOUT_PREFIX}{group}"))?.unwrap_or_default().into();
        let prefix = format!("{PREFIX}{group}/");
        for (index, mut replica) in stored.list::<Replica>(&prefix)? {
            let index = index.parse().map_err(|error| LoadError::new(format!("{prefix}{index}"), error))?;
            for run in [&mut replica.run, &mut replica.old] {
                run.take_if(|run| step.task(&run.task).is_none());
                if let Some(run) = run {
                    run.is_stopping = step.task(&run.task).is_some_and(|task| task.is_killing);
                }
            }
            if let Some(home) = &replica.home {
                step.own(&home.id, &home.role, true);
            }
            loaded.replicas.insert(index, replica);
        }
        if loaded.has_tasks() {
            step.recent_offers.note_failover(step.now);
        }
        Ok(loaded)
    }

    /// All replicas.
    pub fn all(&self) -> &BTreeMap<u32, Replica> {
        &self.replicas
    }

    /// The owner of a replica's demands and tasks.
    pub fn owner(&self, index: u32) -> String {
        format!("{}/{index}", self.group)
    }

    /// What the records of the replicas and of their tasks count towards the store's capacity.
    pub fn stored_size(&self, step: &Step) -> usize {
        let tasks = self.replicas.values().flat_map(Replica::runs).map(|run| format!("{}{}", tasks::KEY_PREFIX, run.task));
        let own = [PREFIX, ROLLOUT_PREFIX].map(|prefix| format!("{prefix}{}", self.group));
        tasks.chain(own).map(|key| step.stored_size(&key)).sum()
    }

    /// Whether any task is active.
    pub fn has_tasks(&self) -> bool {
        self.replicas.values().any(Replica::has_tasks)
    }

    /// Whether exactly the target's replicas run, and all are current and ready.
    pub fn has_converged(&self, target: &Target<'_>) -> bool {
        if self.coverage.is_some() {
            return self.has_converged_on_every_agent(target);
        }
        let is_done = |(index, replica): (&u32, &Replica)| {
            let Some(version) = target.version_of(*index) else { return !replica.has_tasks() };
            replica.is_in_place(version)
        };
        let exists = |index| target.version_of(index).is_none() || self.replicas.contains_key(&index);
        self.replicas.iter().all(is_done) && (0..target.count).all(exists)
    }

    /// Works towards the target: queues launches, kills tasks, and sets the timer with the group's name.
    pub fn advance(&mut self, target: &Target<'_>, step: &mut Step) {
        self.alarm = Alarm::default();
        self.limit = target.count;
        if !target.policy.keeps_unreachable {
            step.keeping_groups.remove(&self.group);
        } else if !step.keeping_groups.contains(&self.group) {
            step.keeping_groups.insert(self.group.clone());
        }
        if target.follows_agents() {
            return self.advance_on_every_agent(target, step);
        }
        if self.coverage.take().is_some() {
            step.agents.unwatch(&self.group);
        }
        self.advance_indexes(target, step);
    }

    fn advance_indexes(&mut self, target: &Target<'_>, step: &mut Step) {
        let plan = Plan::of(target);
        self.count = target.count;
        self.needs_approval = target.policy.needs_approval;
        self.is_disrupting = false;
        self.awaits_switch = false;

        self.set_unreachable_aside(step);
        self.reset_waiting(&plan, step);
        self.begin_rollout(&plan, step);
        self.add_replicas(&plan, step);
        self.finish_watches(&plan, step);
        // Departures and drains come before the update, so they have the first claim on `max_unavailable`.
        self.remove_surplus(&plan, step);
        self.leave_agents(&plan, step);
        self.update(&plan, step);
        self.give_up_missing_homes(step);
        self.queue_launches(&plan, step);
        self.defer_launches(&plan, step);
        self.check_rollout(&plan, step);
        self.save(step);
        match self.alarm.0 {
            Some(time) => step.wake_at(&self.group, time),
            None => step.cancel_timer(&self.group),
        }
    }

    /// Applies a status update of one of the group's tasks.
    pub fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        let Some(index) = index_of(&task.owner) else { return };
        let Some(replica) = self.replicas.get_mut(&index) else { return };
        let is_kept = !outcome.is_final() && step.keeps_unreachable(&task.owner);
        if (is_kept || status.state != TaskState::Unreachable) && replica.note_reachability(&task.id, status) {
            self.edited.insert(index);
        }
        let has_reached_agent = status.source != Some(Source::Master) || status.state == TaskState::Running;
        let is_on_home = replica.run.as_ref().zip(replica.home.as_ref()).is_some_and(|(run, home)| run.site == home.site);
        if has_reached_agent
            && is_on_home
            && let Some(home) = replica.home.as_mut().filter(|home| !home.is_confirmed)
        {
            home.is_confirmed = true;
            self.edited.insert(index);
        }
        if outcome.is_final() {
            if let Some(version) = replica.on_task_ended(task, outcome, status, step) {
                let message = replica.describe_failure(index);
                self.count_failure(version, message, step);
            }
            self.edited.insert(index);
        } else if let Some(run) = replica.find_run(&task.id)
            && run.on_status(status, step.now)
        {
            self.edited.insert(index);
        }
        self.save(step);
    }

    /// Marks the tasks that have to be restarted although their version stays. The marks are not stored.
    pub fn review(&mut self, mut is_stale: impl FnMut(u32, &Run) -> bool) {
        for (index, replica) in &mut self.replicas {
            for run in replica.runs_mut() {
                run.is_stale = is_stale(*index, run);
            }
        }
    }

    /// Records that a replica's task has taken on a new configuration while it runs.
    pub fn reconfigured(&mut self, index: u32, configuration: String, step: &mut Step) {
        if let Some(run) = self.edit(index).and_then(|replica| replica.run.as_mut()) {
            run.configuration = configuration;
        }
        self.save(step);
    }

    /// Whether the framework should now ask each task about once a second if it is alive, and [`confirm`](Self::confirm) it.
    pub fn needs_confirmations(&self, policy: &Policy) -> bool {
        policy.confirms && self.is_disrupting
    }

    /// Records that a replica's task has just answered.
    pub fn confirm(&mut self, index: u32, step: &Step) {
        if let Some(replica) = self.replicas.get_mut(&index) {
            replica.confirmed_until = step.now + CONFIRMATION_TIME;
        }
    }

    /// Records that a task has passed the framework's own check. See [`Policy::needs_approval`].
    pub fn approve(&mut self, task: &Task, step: &mut Step) {
        let Some(replica) = index_of(&task.owner).and_then(|index| self.edit(index)) else { return };
        if let Some(run) = replica.find_run(&task.id) {
            run.on_approved(step.now);
        }
        self.save(step);
    }

    /// Kills one of the group's tasks at once.
    pub fn stop(&mut self, task: &Task, step: &mut Step) {
        let Some(replica) = index_of(&task.owner).and_then(|index| self.replicas.get_mut(&index)) else { return };
        if let Some(run) = replica.find_run(&task.id) {
            run.stop(step);
        }
    }

    /// Makes the next `advance` queue the waiting launches again, because their demand has changed.
    pub fn requeue(&mut self, step: &mut Step) {
        for (index, replica) in &mut self.replicas {
            if replica.queued.take().is_some() {
                step.withdraw(&format!("{}/{index}", self.group));
            }
        }
    }

    /// Kills a replica's task at once. It starts again without back-off.
    pub fn restart(&mut self, index: u32, step: &mut Step) {
        if let Some(replica) = self.replicas.get_mut(&index) {
            replica.give_up_unreachable(step);
            replica.restart(step);
        }
    }

    /// Deletes the records of a group without tasks. Its reservations become unknown, unless `destroys_data`.
    pub fn remove(mut self, destroys_data: bool, step: &mut Step) {
        for index in Vec::from_iter(self.replicas.keys().copied()) {
            if let Some(replica) = self.edit(index) {
                replica.give_up_home(VolumeFate::of_request(destroys_data), step);
            }
            self.delete(index, step);
        }
        self.save(step);
        step.remove_record(format!("{ROLLOUT_PREFIX}{}", self.group));
        step.cancel_timer(&self.group);
        step.spreads.remove(&self.group);
        step.keeping_groups.remove(&self.group);
        step.agents.unwatch(&self.group);
    }

    fn edit(&mut self, index: u32) -> Option<&mut Replica> {
        self.edited.insert(index);
        self.replicas.get_mut(&index)
    }

    fn delete(&mut self, index: u32, step: &mut Step) {
        step.withdraw(&self.owner(index));
        self.replicas.remove(&index);
        self.edited.insert(index);
    }

    fn save(&mut self, step: &mut Step) {
        for index in take(&mut self.edited) {
            let key = format!("{PREFIX}{}", self.owner(index));
            match self.replicas.get(&index) {
                Some(replica) => step.put_record(key, replica),
                None => step.remove_record(key),
            }
        }
    }

    fn unavailable(&self, plan: &Plan<'_>, step: &Step) -> Unavailable {
        let mut unavailable = Unavailable::default();
        for (_, replica) in self.replicas.range(..self.count) {
            let is_confirmed = !plan.target.policy.confirms || step.now < replica.confirmed_until;
            let has_lost_agent = self.coverage.is_some() && replica.unreachable().is_some();
            if (replica.is_ready() && is_confirmed) || replica.is_deferred() || has_lost_agent {
                continue;
            }
            if replica.stage().is_new() {
                unavailable.new += 1;
            } else {
                unavailable.established += 1;
            }
        }
        unavailable
    }
}
