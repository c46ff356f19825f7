//! Updates in strict order, with a limit of failures for each replica.

use super::{Replica, Replicas, Run, Target};
use crate::Step;

/// Makes an update change replicas only through its batches, in order of index, also added ones and those that are not ready.
///
/// Tasks are replaced in place. [`Policy::batch`](super::Policy::batch) may differ from call to call, and 0 lets no further
/// replica begin. [`Policy::max_failures`](super::Policy::max_failures) counts the replicas that have
/// [failed](Replicas::has_failed). Each update needs a [`Target::version`] of its own, and gives the replicas' versions in
/// [`Target::versions`].
#[doc(hidden)]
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
    #[doc(hidden)]
    pub fn has_failed(&self, index: u32) -> bool {
        self.rollout.failed.contains(&index)
    }

    /// Empties the batch of an earlier update.
    pub(super) fn clear_batch(&mut self) {
        for (index, replica) in self.replicas.iter_mut().filter(|(_, replica)| replica.is_updating) {
            replica.is_updating = false;
            self.edited.insert(*index);
        }
    }

    pub(super) fn update_in_order(&mut self, target: &Target<'_>, order: &Order<'_>, step: &mut Step) {
        self.give_up_failing(target, order, step);
        if target.is_held || self.rollout.failure.is_some() {
            return;
        }
        let is_in_batch = |(index, replica): &(&u32, &Replica)| replica.is_updating && target.version_of(**index).is_some();
        let mut free = target.policy.batch.saturating_sub(self.replicas.iter().filter(is_in_batch).count() as u32);
        for position in 0..target.count {
            let index = if order.is_reversed { target.count - 1 - position } else { position };
            let Some(version) = target.version_of(index).filter(|_| (order.covers)(index)) else { continue };
            let existing = self.replicas.get(&index);
            if existing.is_some_and(|replica| replica.version == version) {
                continue;
            }
            let is_up = existing.and_then(|replica| replica.run.as_ref()).is_some_and(Run::is_up);
            if free == 0 || (is_up && !(order.may_stop)(index)) {
                return;
            }
            free -= 1;
            let replica = self.replicas.entry(index).or_insert_with(|| Replica::new(version));
            (replica.version, replica.is_updating, replica.failures) = (version, true, 0);
            replica.backoff.reset();
            replica.runs_mut().for_each(|run| run.stop(step));
            self.edited.insert(index);
        }
    }

    fn give_up_failing(&mut self, target: &Target<'_>, order: &Order<'_>, step: &mut Step) {
        let is_failing = |(_, replica): &(&u32, &Replica)| replica.is_updating && replica.failures > order.max_failures;
        for index in Vec::from_iter(self.replicas.iter().filter(is_failing).map(|(index, _)| *index)) {
            let Some(replica) = self.edit(index) else { continue };
            replica.is_updating = false;
            let message = format!("instance {index} failed: {}", replica.message.as_deref().unwrap_or_default());
            self.rollout.failed.insert(index);
            if self.rollout.failed.len() >= target.policy.max_failures as usize {
                self.rollout.failure.get_or_insert(message);
            }
            self.save_rollout(step);
        }
    }
}
