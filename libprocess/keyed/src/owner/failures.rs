//! Remembers why actors have last failed, and tries their work again on an operator's request.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use hashlink::LinkedHashMap;
use libprocess::prelude::*;
use serde_json::{Value, json};

use super::Owner;
use crate::protocol::{Failure, actor_name};

/// The keys that have failed last.
const MAX_KEYS: usize = 256;
const MAX_REASON_CHARS: usize = 500;
/// A key needs attention after this many failed starts in a row, and for this long after the last.
const WARN_AFTER: u32 = 3;
const WARN_FOR: Duration = mins(5);

#[derive(Default)]
pub(super) struct Failures(LinkedHashMap<Arc<str>, Failure>);

impl Failures {
    pub(super) fn inherit(failures: Vec<(Arc<str>, Failure)>) -> Failures {
        Failures(failures.into_iter().take(MAX_KEYS).collect())
    }

    pub(super) fn take_all(&mut self) -> Vec<(Arc<str>, Failure)> {
        self.0.drain().collect()
    }

    pub(super) fn on_exit(&mut self, key: &Arc<str>, reason: &Exit, had_started: bool, time: Duration) {
        if reason.is_orderly() {
            if let Some(failure) = self.0.get_mut(key) {
                failure.failed_starts = 0;
            }
            return;
        }
        let earlier = self.0.remove(key).map_or(0, |failure| failure.failed_starts);
        let reason = reason.to_string().chars().take(MAX_REASON_CHARS).collect();
        self.0.insert(key.clone(), Failure { reason, time, failed_starts: if had_started { 0 } else { earlier + 1 } });
        if self.0.len() > MAX_KEYS {
            self.0.pop_front();
        }
    }

    pub(super) fn describe(&self, key: &str) -> Option<Value> {
        let Failure { reason, time, failed_starts } = self.0.get(key)?;
        Some(json!({ "reason": reason, "time_ms": time.as_millis() as u64, "failed_starts": failed_starts }))
    }

    /// `time` is since the Unix epoch.
    pub(super) fn problem(&self, type_name: &str, time: Duration) -> Option<String> {
        let mut recent = self.0.iter().rev().take_while(|(_, failure)| time < failure.time + WARN_FOR);
        let (key, Failure { reason, failed_starts, .. }) =
            recent.find(|(_, failure)| failure.failed_starts >= WARN_AFTER)?;
        Some(format!(
            "{:?} has failed {failed_starts} times to start: {reason}; remove that cause, and use `mesos keys retry`, or \
             replace its events with `mesos keys import`",
            actor_name(type_name, key)
        ))
    }

    /// Whether the key's last start has failed. From now on, that is no problem.
    fn take_failed_start(&mut self, key: &str) -> bool {
        self.0.get_mut(key).is_some_and(|failure| std::mem::take(&mut failure.failed_starts) > 0)
    }

    pub(super) fn forget(&mut self, key: &str) {
        self.0.remove(key);
    }
}

impl Owner {
    /// Tries a failed start, and failing messages and reminders, again now. Returns how many of the keys had any.
    pub(super) fn retry(&mut self, keys: BTreeSet<Arc<str>>, ctx: &mut Context<Self>) -> u64 {
        let mut retried = self.retry_reminders(&keys, ctx);
        for key in keys {
            let has_message = self.inbox.retry(&key, ctx.clock().now());
            let is_restarted = self.failures.take_failed_start(&key) && self.activate(&key, ctx).is_ok();
            let was_parked = self.tenure.keyed.unpark(&self.tenure.node, &key);
            if has_message || is_restarted || was_parked {
                retried.insert(key);
            }
        }
        self.update_parked_keys(ctx);
        self.advance_inbox(ctx);
        retried.len() as u64
    }

    /// Gives up the key's failing message, or else a failing reminder. False if it has neither.
    pub(super) fn drop_failing(&mut self, key: &Arc<str>, caller: &str, ctx: &mut Context<Self>) -> bool {
        let is_dropped = self.drop_parked(key, caller, ctx) || self.drop_failing_reminder(key, caller, ctx);
        if is_dropped {
            self.tenure.keyed.unpark(&self.tenure.node, key);
        }
        is_dropped
    }

    pub(super) fn failing_keys(&self) -> BTreeSet<Arc<str>> {
        let failing = self.failures.0.keys().chain(self.inbox.failing_keys()).chain(self.reminders.failing_keys());
        failing.chain(&self.parked_keys).cloned().collect()
    }

    pub(super) fn update_parked_keys(&mut self, ctx: &mut Context<Self>) {
        // An operator's write to a parked key has no activation that would hold its next actor back.
        if self.controls > 0 {
            return;
        }
        self.parked_keys = self.tenure.parked_keys();
        // The key may have woken here since it took another instance down.
        for key in &self.parked_keys {
            if let Some(activation) = self.actors.get_mut(key).filter(|activation| activation.is_running()) {
                activation.finish(ctx);
                self.stopping += 1;
            }
        }
    }

    pub(super) fn explain_parked(&self, key: &str) -> Option<String> {
        let keyed = &self.tenure.keyed;
        self.parked_keys.contains(key).then(|| {
            format!(
                "{:?} is parked, because it has blocked its thread or crashed the process; deploy a fix and use `mesos keys \
                 retry`, or give up its failing message or reminder with `mesos keys drop`",
                actor_name(&keyed.public_name, key)
            )
        })
    }
}
