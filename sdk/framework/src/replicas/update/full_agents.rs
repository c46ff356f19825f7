//! Lets a group on every agent go on without the replicas whose agents are full. Their launches stay queued, and their old
//! tasks keep serving.

use std::time::Duration;

use libprocess::time::secs;

use super::surge;
use crate::{
    Step,
    agents::READ_INTERVAL,
    replicas::{
        Replicas,
        plan::{Batching, Plan, Replacement},
    },
};

/// A full agent may send no offers at all, so it is recognised by how long a launch has waited.
const DEFER_AFTER: Duration = secs(15);

impl Replicas {
    /// Takes the replicas that wait for resources out of an earlier update. It must precede `begin_rollout`.
    pub(in crate::replicas) fn reset_waiting(&mut self, plan: &Plan<'_>, step: &mut Step) {
        if self.coverage.is_none() {
            return;
        }
        for (index, replica) in self.replicas.iter_mut().filter(|(_, replica)| replica.queued.is_some()) {
            match &replica.old {
                None if self.rollout.version != plan.target.version => replica.on_starting_over(),
                // The policy has changed, so the old task is stopped in its turn, which frees its resources.
                Some(old) if plan.replacement == Replacement::InPlace => surge::restore(replica, old.version, step),
                _ => continue,
            }
            self.edited.insert(*index);
        }
    }

    pub(in crate::replicas) fn defer_launches(&mut self, plan: &Plan<'_>, step: &Step) {
        let (Some(coverage), Batching::Rolling) = (&self.coverage, plan.batching) else { return };
        for (index, replica) in &mut self.replicas {
            // To go on without a replica that this update has stopped could stop all of them, one after another.
            if plan.replacement == Replacement::InPlace && replica.is_updating() {
                continue;
            }
            let Some(queued) = &mut replica.queued else { continue };
            if queued.is_deferred || !self.alarm.check(queued.since + DEFER_AFTER.min(plan.timeout / 2), step) {
                continue;
            }
            let is_listed = coverage.agent(*index).is_some_and(|agent| step.agents.get(agent).is_some());
            if is_listed && step.agents.failure.is_none() {
                queued.is_deferred = true;
                // Another replica can take its place in the batch.
                self.alarm.set(step.now);
            } else {
                // The master or the agent is away, which explains the lack of offers.
                self.alarm.set(step.now + READ_INTERVAL);
            }
        }
    }
}
