//! Watches the instances of a new version: how long they have stayed ready, and how many have failed.

use std::{mem::take, time::Duration};

use libprocess::prelude::Reply;

use super::{AppActor, Effect, rollout::WATCH_TIME};
use crate::model::{Action, Time};

/// A deployment that is rolled back when `count` tasks of its version have failed.
pub(super) struct FailureWaiter {
    pub(super) version: Time,
    pub(super) count: u32,
    pub(super) reply: Reply<()>,
}

impl AppActor {
    /// Whether a deployment is replacing the instances with those of a watched version.
    pub(super) fn is_watching(&self) -> bool {
        self.state.target.as_ref().is_some_and(|target| {
            target.deploying && target.definition.action == Action::Restart && target.definition.watch.is_some()
        })
    }

    /// Returns the time until the next watched instance has stayed ready for long enough.
    pub(super) fn note_ready_instances(&mut self) -> Option<Duration> {
        let now = self.shared.now();
        for instance in self.state.instances.values_mut() {
            instance.ready_since = if instance.is_ready() { instance.ready_since.or(Some(now)) } else { None };
        }
        if !self.is_watching() && self.proof_waiters.is_empty() {
            return None;
        }
        let ends = self.state.instances.values().filter_map(|instance| instance.ready_since).map(|since| since + WATCH_TIME);
        ends.filter(|end| *end > now).min().map(|end| end.since(now))
    }

    /// Call it only while the app has converged.
    pub(super) fn answer_proof_waiters(&mut self) {
        if self.proof_waiters.is_empty() {
            return;
        }
        let now = self.shared.now();
        let mut ready_times = self.state.instances.values().filter_map(|instance| instance.ready_since);
        if ready_times.all(|since| since + WATCH_TIME <= now) {
            self.effects.extend(take(&mut self.proof_waiters).into_iter().map(Effect::Reply));
        }
    }

    pub(super) fn answer_failure_waiters(&mut self) {
        let target = self.state.target.as_ref().map(|target| target.definition.version);
        for waiter in take(&mut self.failure_waiters) {
            if target == Some(waiter.version) && self.failed_tasks >= waiter.count {
                self.effects.push(Effect::Reply(waiter.reply));
            } else if waiter.reply.is_wanted() {
                self.failure_waiters.push(waiter);
            }
        }
    }
}
