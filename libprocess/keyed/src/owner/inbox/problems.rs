//! What an operator learns of stored messages that fail or pile up, and can do about them.

use std::{sync::Arc, time::Duration};

use libprocess::prelude::*;

use super::{Inbox, Stage, delivery::MAX_ATTEMPTS};
use crate::{
    owner::{Message, Owner},
    protocol::actor_name,
    state::{batch::Operation, mail::Count},
};

/// A message needs attention after this many failures, which take about 8 s.
const WARN_AFTER: u32 = 6;
/// An inbox needs attention once it has been long for this time.
const WARN_LONG_AFTER: Duration = secs(10);

impl Inbox {
    /// Call it at each tick. `stored` counts all messages of the inbox.
    pub(in crate::owner) fn check(&mut self, type_name: &str, stored: Count, limit: Count, now: Duration) -> Option<String> {
        self.long_since = if stored.times(2).reaches(limit) { self.long_since.or(Some(now)) } else { None };
        let length = self.explain_length(type_name, stored, now);
        self.blockage = if self.is_full { length.clone() } else { None };
        match (self.explain_failure(type_name), length) {
            (Some(failure), Some(length)) => Some(format!("{failure}; and {length}")),
            (failure, length) => failure.or(length),
        }
    }

    fn explain_length(&self, type_name: &str, stored: Count, now: Duration) -> Option<String> {
        if now < self.long_since? + WARN_LONG_AFTER {
            return None;
        }
        let (key, longest) = self.recipients.iter().max_by_key(|(_, recipient)| recipient.len())?;
        let advice = if longest.to_drop > 0 {
            "they are being dropped"
        } else {
            "send fewer, see what holds that key up with `mesos why actor`, or use `mesos keys drop --all`"
        };
        Some(format!(
            "{} stored messages wait in the {}inbox, {} of them for {:?}; {advice}",
            stored.rows,
            if self.is_full { "full " } else { "" },
            longest.len(),
            actor_name(type_name, key)
        ))
    }

    fn explain_failure(&self, type_name: &str) -> Option<String> {
        let others = if self.failing.len() > 1 {
            format!(" ({} keys have failing messages)", self.failing.len())
        } else {
            String::new()
        };
        let Some(first) = self.parked.first() else {
            let key = self.failing.iter().find(|key| self.failures(key) >= WARN_AFTER)?;
            let (actor, failures) = (actor_name(type_name, key), self.failures(key));
            return Some(format!(
                "{actor:?} has failed {failures} times to handle a stored message{others}; see the log, and then deploy a fix, or use \
                 `mesos keys drop`"
            ));
        };
        let first = actor_name(type_name, first);
        Some(format!(
            "{first:?} has a parked message, whose handler has failed {MAX_ATTEMPTS} times{others}; see the log, and then \
             deploy a fix, or use `mesos keys retry` or `mesos keys drop`"
        ))
    }

    fn failures(&self, key: &str) -> u32 {
        let tried = self.recipients.get(key).into_iter().flat_map(|recipient| recipient.queue.tried());
        tried.map(|entry| entry.failed_attempts()).max().unwrap_or(0)
    }

    pub(in crate::owner) fn failing_keys(&self) -> impl Iterator<Item = &Arc<str>> {
        self.failing.iter()
    }

    /// False if the key has no failing or parked message.
    pub(in crate::owner) fn retry(&mut self, key: &Arc<str>, now: Duration) -> bool {
        let Some(recipient) = self.recipients.get_mut(key).filter(|recipient| recipient.failing().is_some()) else {
            return false;
        };
        for entry in recipient.queue.tried_mut() {
            entry.failures = 0;
            entry.interruptions = 0;
            entry.retry_at = Duration::ZERO;
        }
        self.end_rest(key, now);
        true
    }
}

impl Owner {
    /// False if the key has no failing or parked message, or its actor has that now.
    pub(in crate::owner) fn drop_parked(&mut self, key: &Arc<str>, caller: &str, ctx: &mut Context<Self>) -> bool {
        let Some(recipient) = self.inbox.recipients.get_mut(key) else { return false };
        let Some(failing) = recipient.failing() else { return false };
        let is_first = recipient.queue.first().is_some_and(|first| first.serial == failing.serial);
        if recipient.to_drop > 0 || (is_first && recipient.stage == Stage::InFlight) {
            return false;
        }
        tracing::info!(target: "audit", caller, actor = ?actor_name(&self.tenure.keyed.public_name, key), "drop a parked message");
        recipient.queue.remove(failing.serial);
        let row = self.inbox.forget(key, failing);
        self.remove_stored(vec![row], ctx);
        self.inbox.schedule(key, ctx.clock().now());
        self.advance_inbox(ctx);
        true
    }

    /// Starts to delete the messages that the key has now. False if it has none.
    pub(in crate::owner) fn drop_all(&mut self, key: &Arc<str>, caller: &str, ctx: &mut Context<Self>) -> bool {
        let Some(recipient) = self.inbox.recipients.get_mut(key).filter(|recipient| recipient.len() > 0) else {
            return false;
        };
        let actor = actor_name(&self.tenure.keyed.public_name, key);
        tracing::info!(target: "audit", caller, ?actor, count = recipient.len(), "drop all stored messages");
        recipient.to_drop = recipient.queue.len();
        let held = std::mem::take(&mut recipient.held);
        let rows = held.into_iter().map(|held| self.inbox.forget(key, held.entry)).collect();
        self.remove_stored(rows, ctx);
        self.inbox.schedule(key, ctx.clock().now());
        self.advance_inbox(ctx);
        true
    }

    /// The key stays in flight until the write has ended.
    pub(super) fn drop_page(&mut self, key: Arc<str>, ctx: &mut Context<Self>) {
        let mut rows = Vec::new();
        while self.inbox.recipients.get(&key).is_some_and(|it| it.to_drop > 0 && it.queue.first().is_some()) {
            rows.extend(self.inbox.pop(&key));
        }
        let written = self.write_own(Operation::Remove(rows), ctx);
        ctx.pipe(written, move |_| Message::PageDropped(key));
    }

    pub(in crate::owner) fn on_page_dropped(&mut self, key: Arc<str>, ctx: &mut Context<Self>) {
        self.inbox.land(&key, ctx.clock().now());
        self.advance_inbox(ctx);
    }
}
