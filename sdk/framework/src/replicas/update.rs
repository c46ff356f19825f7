//! Replaces tasks: for a new version, because they are stale, or because their agent is being drained.
//!
//! Each strategy has a file. [`Plan`] says which ones apply.

mod all_at_once;
mod full_agents;
mod in_place;
mod ordered;
mod rolling;
mod surge;

use std::time::Duration;

use libprocess::time::secs;

pub use self::ordered::Order;
use super::{
    Replicas,
    plan::{Batching, Plan, Replacement},
    replica::{Stage, VolumeFate},
    run::RunState,
};
use crate::{Step, maintenance::Phase};

/// A task that is not watched for an update counts as started once it has been up for this long.
const STABLE_TIME: Duration = secs(1);

impl Replicas {
    /// Moves outdated replicas into the batch.
    pub(super) fn update(&mut self, plan: &Plan<'_>, step: &mut Step) {
        match plan.batching {
            Batching::Rolling | Batching::AllAtOnce { .. } => self.update_rolling(plan, step),
            Batching::Ordered(order) => self.update_in_order(plan, order, step),
        }
    }

    /// Makes the replicas `Steady` that have been ready for long enough.
    pub(super) fn finish_watches(&mut self, plan: &Plan<'_>, step: &mut Step) {
        let target = plan.target;
        let is_at_canaries = self.rollout.remaining_canaries(plan) > 0;
        let watch = if is_at_canaries { target.policy.canary_watch } else { target.policy.watch };
        if let Batching::AllAtOnce { holds_switch } = plan.batching
            && !self.check_switch(target, watch, holds_switch, step)
        {
            return;
        }
        let mut has_progressed = false;
        for (index, replica) in self.replicas.range_mut(..target.count) {
            let Some(run) = &replica.run else { continue };
            let RunState::Up { since } = run.state() else { continue };
            // A steady replica has a message while it recovers from a failure.
            let needs_watch = replica.stage() != Stage::Steady || replica.message.is_some();
            if !replica.is_member() || !needs_watch {
                continue;
            }
            // After a rollback, the old task must not be stopped for the one that is no longer wanted.
            if target.version_of(*index).is_some_and(|version| surge::can_restore(replica, version, step)) {
                continue;
            }
            let time = if replica.is_updating() { watch } else { watch.min(STABLE_TIME) };
            if !self.alarm.check(since + time, step) {
                continue;
            }
            if !self.rollout.is_idle() && replica.is_updating() && run.version == target.version {
                self.rollout.on_replica_passed();
                has_progressed = true;
            }
            self.rollout.restart_timeout();
            replica.on_watched(step);
            self.edited.insert(*index);
        }
        if has_progressed {
            self.save_rollout(step);
        }
    }

    /// Moves replicas off the agents that are being drained. A replica with a volume cannot move, so it stops at the last moment.
    pub(super) fn leave_agents(&mut self, plan: &Plan<'_>, step: &mut Step) {
        // The replica of a group on every agent has nowhere to move, so it is removed instead.
        if step.maintenance.is_empty() || self.coverage.is_some() {
            return;
        }
        let mut unavailable = self.unavailable(plan, step).total();
        for (index, replica) in self.replicas.range_mut(..plan.target.count) {
            let Some(run) = &replica.run else { continue };
            let must_leave = match step.maintenance.phase(&run.site.agent) {
                Some(Phase::Begun) => true,
                Some(Phase::Near) => !replica.has_volume(),
                None => false,
            };
            if !must_leave || run.state() == RunState::Stopping {
                continue;
            }
            match plan.replacement {
                Replacement::Surge => surge::replace_task(replica, step),
                Replacement::InPlace => {
                    self.is_disrupting = true;
                    if !in_place::may_stop(replica, unavailable, plan) {
                        continue;
                    }
                    if replica.is_ready() {
                        unavailable += 1;
                    }
                    replica.stop_all_tasks(step);
                    if !replica.has_volume() {
                        replica.give_up_home(VolumeFate::Keep, step);
                    }
                }
            }
            self.edited.insert(*index);
        }
    }
}
