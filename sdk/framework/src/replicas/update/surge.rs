//! Replaces a task by starting the next one beside it. The old task serves until the new one has been watched.

use std::mem::swap;

use super::in_place;
use crate::{
    Step,
    replicas::{Replica, Run, run::RunState},
};

/// A replica has at most two tasks, so an old one must end before the next replacement begins.
pub(super) fn may_begin(replica: &Replica) -> bool {
    replica.old.as_ref().is_none_or(|old| old.state() != RunState::Stopping)
}

/// Keeps the task as the old one. A task that is not up, or that is itself a replacement, is not worth keeping.
pub(super) fn replace_task(replica: &mut Replica, step: &mut Step) {
    if replica.old.is_none() && replica.run.as_ref().is_some_and(Run::is_up) {
        replica.backoff.reset();
        replica.old = replica.run.take();
        replica.on_entered_batch();
    } else {
        in_place::replace_task(replica, step);
    }
}

/// Whether the old task is the one that is wanted after all, as in a rollback, or after its agent has returned.
pub(super) fn can_restore(replica: &Replica, version: u64, step: &Step) -> bool {
    let Some(old) = &replica.old else { return false };
    let is_usable = !matches!(old.state(), RunState::Stopping | RunState::Unreachable)
        && step.maintenance.phase(&old.site.agent).is_none();
    is_usable && old.version == version && !old.is_stale
}

/// Calls a replacement off. The two tasks swap places, and the unwanted one stops.
pub(super) fn restore(replica: &mut Replica, version: u64, step: &mut Step) {
    replica.restart(step);
    swap(&mut replica.run, &mut replica.old);
    replica.version = version;
    replica.on_update_abandoned();
}
