//! Keeps a number of instances running: placement, back-off, rolling updates, stable homes, and moving off drained agents.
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
//! - An update, a drain or a departure stops no ready replica in place while [`Policy::max_unavailable`] are not ready.
//!   For a stale task, that leaves out added replicas, and replaced ones after [`Policy::timeout`].
//! - A replica with a volume runs only on that volume, which is destroyed only by [`Step::destroy_volume`].
//! - A new leader continues where the last commit left off. Only back-off delays and timeouts start again.
//!
//! # Cost
//! One call of `advance` visits each replica of its group.

mod autoscale;
mod launches;
mod membership;
mod order;
mod policy;
mod replica;
mod rollout;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use libprocess::time::secs;
use mesos_protocol::status::TaskStatus;

use self::rollout::Rollout;
pub use self::{
    autoscale::Autoscaler,
    order::Order,
    policy::{Policy, Target},
    replica::{Home, Replica, Run, Site},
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

/// The replicas of one service, by index. Those beyond the target's count are leaving, or keep a volume.
pub struct Replicas {
    group: String,
    replicas: BTreeMap<u32, Replica>,
    rollout: Rollout,
    /// The count of the last target.
    count: u32,
    /// The replicas whose records have to be written.
    edited: BTreeSet<u32>,
    /// The earliest time at which `advance` has something to do.
    wake_at: Option<Duration>,
    /// A replica is to be stopped as far as `max_unavailable` allows.
    is_disrupting: bool,
    awaits_switch: bool,
    /// From the policy of the last target.
    needs_approval: bool,
}

impl Replicas {
    /// A group without replicas. Its name must not contain `/`.
    pub fn new(group: &str) -> Replicas {
        let (replicas, edited) = (BTreeMap::new(), BTreeSet::new());
        Replicas {
            group: group.to_owned(),
            replicas,
            rollout: Rollout::default(),
            count: 0,
            edited,
            wake_at: None,
            is_disrupting: false,
            awaits_switch: false,
            needs_approval: false,
        }
    }

    /// Reads a group's stored replicas. Call [`review`](Self::review) before the first `advance`.
    pub fn load(group: &str, stored: &Snapshot, step: &mut Step) -> Result<Replicas, LoadError> {
        let mut loaded = Replicas::new(group);
        loaded.rollout = stored.get(&format!("{ROLLOUT_PREFIX}{group}"))?.unwrap_or_default();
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
    #[doc(hidden)]
    pub fn stored_size(&self, step: &Step) -> usize {
        let tasks = self.replicas.values().flat_map(Replica::runs).map(|run| format!("{}{}", tasks::KEY_PREFIX, run.task));
        let own = [PREFIX, ROLLOUT_PREFIX].map(|prefix| format!("{prefix}{}", self.group));
        tasks.chain(own).map(|key| step.stored_size(&key)).sum()
    }

    /// Whether any task is active.
    pub fn has_tasks(&self) -> bool {
        self.replicas.values().any(|replica| replica.runs().next().is_some())
    }

    /// Whether exactly the target's replicas run, and all are current and ready.
    pub fn has_converged(&self, target: &Target<'_>) -> bool {
        let is_done = |(index, replica): (&u32, &Replica)| {
            let Some(version) = target.version_of(*index) else { return replica.runs().next().is_none() };
            replica.is_current(version) && replica.is_ready() && replica.is_steady()
        };
        let exists = |index| target.version_of(index).is_none() || self.replicas.contains_key(&index);
        self.replicas.iter().all(is_done) && (0..target.count).all(exists)
    }

    /// Works towards the target: queues launches, kills tasks, and sets the timer with the group's name.
    pub fn advance(&mut self, target: &Target<'_>, step: &mut Step) {
        (self.count, self.wake_at, self.is_disrupting) = (target.count, None, false);
        self.needs_approval = target.policy.needs_approval;
        self.begin_rollout(target, step);
        self.add_replicas(target, step);
        self.finish_watches(target, step);
        self.remove_surplus(target, step);
        self.leave_agents(target, step);
        match &target.order {
            Some(order) => self.update_in_order(target, order, step),
            None => self.update(target, step),
        }
        self.queue_launches(target, step);
        self.check_rollout(target, step);
        self.save(step);
        match self.wake_at {
            Some(time) => step.wake_at(&self.group, time),
            None => step.cancel_timer(&self.group),
        }
    }

    /// Applies a status update of one of the group's tasks.
    pub fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        let Some(index) = index_of(&task.owner) else { return };
        let Some(replica) = self.replicas.get_mut(&index) else { return };
        if !outcome.is_final() {
            let run = replica.runs_mut().find(|run| run.task == task.id);
            if run.is_some_and(|run| run.apply(status, step.now)) {
                self.edited.insert(index);
            }
        } else if let Some(version) = replica.end_task(task, outcome, status, step) {
            let message = format!("instance {index} failed: {}", replica.message.as_deref().unwrap_or_default());
            self.count_failure(version, message, step);
        }
        self.edited.extend(outcome.is_final().then_some(index));
        self.save(step);
    }

    /// Marks the tasks that have to be restarted although their version stays. The marks are not stored.
    pub fn review(&mut self, mut is_stale: impl FnMut(u32, &Run) -> bool) {
        for (index, replica) in &mut self.replicas {
            replica.runs_mut().for_each(|run| run.is_stale = is_stale(*index, run));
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
        self.replicas.get_mut(&index).into_iter().for_each(|replica| replica.confirmed_until = step.now + CONFIRMATION_TIME);
    }

    /// Records that a task has passed the framework's own check. See [`Policy::needs_approval`].
    pub fn approve(&mut self, task: &Task, step: &mut Step) {
        let Some(replica) = index_of(&task.owner).and_then(|index| self.edit(index)) else { return };
        replica.runs_mut().filter(|run| run.task == task.id).for_each(|run| run.approve(step.now));
        self.save(step);
    }

    /// Kills one of the group's tasks at once.
    pub fn stop(&mut self, task: &Task, step: &mut Step) {
        let Some(replica) = index_of(&task.owner).and_then(|index| self.replicas.get_mut(&index)) else { return };
        replica.runs_mut().filter(|run| run.task == task.id).for_each(|run| run.stop(step));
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
            replica.backoff.reset();
            replica.run.iter_mut().for_each(|run| run.stop(step));
        }
    }

    /// Deletes the records of a group without tasks. Its reservations become unknown, unless `destroys_data`.
    pub fn remove(mut self, destroys_data: bool, step: &mut Step) {
        for index in Vec::from_iter(self.replicas.keys().copied()) {
            self.edit(index).into_iter().for_each(|replica| replica.give_up_home(destroys_data, step));
            self.delete(index, step);
        }
        self.save(step);
        step.delete(format!("{ROLLOUT_PREFIX}{}", self.group));
        step.cancel_timer(&self.group);
        step.spreads.remove(&self.group);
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
                Some(replica) => step.put(key, replica),
                None => step.delete(key),
            }
        }
    }

    /// Whether `time` has come. If not, `advance` is due then.
    fn is_due(wake_at: &mut Option<Duration>, time: Duration, step: &Step) -> bool {
        if time > step.now {
            *wake_at = Some(wake_at.map_or(time, |earlier| earlier.min(time)));
        }
        time <= step.now
    }

    /// The number of replicas in service that are not known to be ready, without or with those that never were.
    fn unavailable(&self, counts_new: bool, policy: &Policy, step: &Step) -> u32 {
        let is_available =
            |replica: &Replica| replica.is_ready() && (!policy.confirms || step.now < replica.confirmed_until);
        let is_down = |replica: &&Replica| !is_available(replica) && (counts_new || !replica.is_new);
        self.replicas.range(..self.count).map(|(_, replica)| replica).filter(is_down).count() as u32
    }
}
