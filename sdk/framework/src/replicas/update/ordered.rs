//! Updates in strict order, with a limit of failures for each replica.

use crate::{
    Step,
    replicas::{Replica, Replicas, Run, plan::Plan},
};

/// Makes an update change replicas only through its batches, in order of index, also added ones and those that are not ready.
///
/// Tasks are replaced in place. [`Policy::batch`](crate::replicas::Policy::batch) may differ from call to call, and 0 lets no further
/// replica begin. [`Policy::max_failures`](crate::replicas::Policy::max_failures) counts the replicas that have
/// failed. Each update needs a [`Target::version`](crate::replicas::Target::version) of its own,
/// and gives the replicas' versions in [`Target::versions`](crate::replicas::Target::versions).
#[non_exhaustive]
pub struct Order<'a> {
    /// The replicas that the update changes.
    pub covers: &'a dyn Fn(u32) -> bool,
    /// Asked just before a task that is up is stopped. While it refuses, no later replica begins.
    pub may_stop: &'a dyn Fn(u32) -> bool,
    /// The highest index goes first, as in a rollback.
    pub is_reversed: bool,
    /// A replica fails, and leaves its batch, when more than this many of its tasks fail before it has been watched.
    pub max_failures: u32,
}

impl<'a> Order<'a> {
    /// Ascending, and without tolerance for failures.
    pub fn new(covers: &'a dyn Fn(u32) -> bool, may_stop: &'a dyn Fn(u32) -> bool) -> Order<'a> {
        Order { covers, may_stop, is_reversed: false, max_failures: 0 }
    }
}

impl Replicas {
    /// Whether a replica has failed in the current [ordered](Order) update. It keeps its new version, and goes on restarting.
    pub fn has_failed(&self, index: u32) -> bool {
        self.rollout.failed.contains(&index)
    }

    /// Empties the batch of an earlier update.
    pub(in crate::replicas) fn clear_batch(&mut self) {
        for (index, replica) in &mut self.replicas {
            if replica.is_updating() {
                replica.on_update_abandoned();
                self.edited.insert(*index);
            }
        }
    }

    pub(super) fn update_in_order(&mut self, plan: &Plan<'_>, order: &Order<'_>, step: &mut Step) {
        let target = plan.target;
        self.give_up_failing(plan, order, step);
        if target.is_held || self.rollout.is_paused() {
            return;
        }
        let is_in_batch =
            |(index, replica): &(&u32, &Replica)| replica.is_updating() && target.version_of(**index).is_some();
        let mut in_batch = self.replicas.iter().filter(is_in_batch).count() as u32;
        for position in 0..target.count {
            let index = if order.is_reversed { target.count - 1 - position } else { position };
            let Some(version) = target.version_of(index) else { continue };
            let existing = self.replicas.get(&index);
            if !(order.covers)(index) || existing.is_some_and(|replica| replica.version == version) {
                continue;
            }
            let is_up = existing.and_then(|replica| replica.run.as_ref()).is_some_and(Run::is_up);
            if plan.batch.is_reached_by(in_batch) || (is_up && !(order.may_stop)(index)) {
                return;
            }
            in_batch += 1;
            let replica = self.replicas.entry(index).or_insert_with(|| Replica::new(version));
            replica.version = version;
            replica.failures = 0;
            replica.backoff.reset();
            replica.stop_all_tasks(step);
            replica.on_entered_batch();
            self.edited.insert(index);
        }
    }

    fn give_up_failing(&mut self, plan: &Plan<'_>, order: &Order<'_>, step: &mut Step) {
        let is_failing = |(_, replica): &(&u32, &Replica)| replica.is_updating() && replica.failures > order.max_failures;
        let failing = Vec::from_iter(self.replicas.iter().filter(is_failing).map(|(index, _)| *index));
        for index in failing {
            let Some(replica) = self.edit(index) else { continue };
            replica.on_update_abandoned();
            let cause = replica.describe_failure(index);
            self.rollout.failed.insert(index);
            if plan.max_failures.is_reached_by(self.rollout.failed.len() as u32) {
                self.rollout.on_failed(cause);
            }
            self.save_rollout(step);
        }
    }
}
