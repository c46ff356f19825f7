//! Replaces a task by stopping it first. The replica is unavailable meanwhile, so `max_unavailable` sets the pace.

use crate::{
    Step,
    replicas::{Replica, Run, plan::Plan, run::RunState},
};

/// Whether a replica's task can be stopped, given the number of replicas that are unavailable.
pub(super) fn may_stop(replica: &Replica, unavailable: u32, plan: &Plan<'_>) -> bool {
    if replica.is_ready() {
        return !plan.max_unavailable.is_reached_by(unavailable);
    }
    // A task that was up may still serve, and fail its check only because another replica is down.
    let may_serve = replica.run.as_ref().is_some_and(Run::has_been_up);
    !may_serve || !plan.max_unavailable.is_exceeded_by(unavailable)
}

/// Stops the task. If it has just taken over from an old one, it keeps serving until that one has ended.
pub(super) fn replace_task(replica: &mut Replica, step: &mut Step) {
    replica.backoff.reset();
    let is_taking_over = replica.old.as_ref().is_some_and(|old| old.state() == RunState::Stopping) && replica.is_ready();
    if !is_taking_over {
        replica.stop_task(step);
    }
}
