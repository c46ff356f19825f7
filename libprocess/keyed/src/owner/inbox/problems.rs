//! What an operator learns of stored messages that fail or pile up, and can do about them.

use std::{sync::Arc, time::Duration};

use libprocess::prelude::*;

use super::{Inbox, MAX_ATTEMPTS};
use crate::{
    owner::{Message, Owner},
    protocol::actor_name,
    state::{
        batch::{INBOX_LIMIT, Operation},
        mail::Count,
    },
};

/// A message needs attention after this many failures, which take about 8 s.
const WARN_AFTER: u32 = 6;
/// An inbox needs attention once it has been long for this time.
const WARN_LONG_AFTER: Duration = secs(10);

impl Inbox {
    /// Call it at each tick. `stored` counts all messages of the inbox.
    pub(in crate::owner) fn check(&mut self, type_name: &str, stored: Count, now: Duration) -> Option<String> {
        self.long_since = if stored.times(2).reaches(INBOX_LIMIT) { self.long_since.or(Some(now)) } else { None };
        let length = self.explain_length(type_name, stored, now);
        self.blockage = length.clone().filter(|_| self.is_full);
        match (self.explain_failure(type_name), length) {
            (Some(failure), Some(length)) => Some(format!("{failure}; and {length}")),
            (failure, length) => failure.or(length),
        }
    }

    fn explain_length(&self, type_name: &str, stored: Count, now: Duration) -> Option<String> {
        if now < self.long_since? + WARN_LONG_AFTER {
            return None;
        }
        let (key, longest) = self.recipients.iter().max_by_key(|(_, recipient)| recipient.queue.len())?;
        let advice = if longest.to_drop > 0 {
            "they are being dropped"
        } else {
            "send fewer, see what holds that key up with `mesos why actor`, or use `mesos keys drop --all`"
        };
        Some(format!(
            "{} stored messages wait in the {}inbox, {} of them for {:?}; {advice}",
            stored.rows,
            if self.is_full { "full " } else { "" },
            longest.queue.len(),
            actor_name(type_name, key)
        ))
    }

    fn explain_failure(&self, type_name: &str) -> Option<String> {
        let Some(first) = self.parked.first() else {
            let (_, key) = self.delayed.iter().find(|(_, key)| self.failures(key) >= WARN_AFTER)?;
            let (actor, failures) = (actor_name(type_name, key), self.failures(key));
            return Some(format!(
                "{actor:?} has failed {failures} times to handle a stored message; see the log, and then deploy a fix, or use \
                 `mesos keys drop`"
            ));
        };
        let first = actor_name(type_name, first);
        let others = if self.parked.len() > 1 { format!(" ({} keys have one)", self.parked.len()) } else { String::new() };
        Some(format!(
            "{first:?} has a parked message, whose handler has failed {MAX_ATTEMPTS} times{others}; see the log, and then \
             deploy a fix, or use `mesos keys retry` or `mesos keys drop`"
        ))
    }

    fn failures(&self, key: &str) -> u32 {
        self.recipients.get(key).map_or(0, |recipient| recipient.failures)
    }

    /// Takes a key out of those that are parked, or that wait after a failure. False if it is neither.
    fn take_failing(&mut self, key: &Arc<str>) -> bool {
        let waiting = self.delayed.len();
        if self.failures(key) > 0 {
            self.delayed.retain(|(_, delayed)| delayed != key);
        }
        self.parked.remove(key) || self.delayed.len() < waiting
    }
}

impl Owner {
    /// False if the key has no failing or parked message.
    pub(in crate::owner) fn retry_parked(&mut self, key: &Arc<str>, ctx: &mut Context<Self>) -> bool {
        if !self.inbox.take_failing(key) {
            return false;
        }
        if let Some(recipient) = self.inbox.recipients.get_mut(key) {
            recipient.failures = 0;
        }
        self.inbox.ready.push_back(key.clone());
        self.advance_inbox(ctx);
        true
    }

    /// False if the key has no failing or parked message.
    pub(in crate::owner) fn drop_parked(&mut self, key: &Arc<str>, caller: &str, ctx: &mut Context<Self>) -> bool {
        if !self.inbox.take_failing(key) {
            return false;
        }
        tracing::info!(target: "audit", caller, actor = ?actor_name(&self.tenure.keyed.name, key), "drop a parked message");
        self.remove_stored(key.clone(), ctx);
        self.advance_inbox(ctx);
        true
    }

    /// Starts to delete the messages that the key has now. False if it has none.
    pub(in crate::owner) fn drop_all(&mut self, key: &Arc<str>, caller: &str, ctx: &mut Context<Self>) -> bool {
        let Some(recipient) = self.inbox.recipients.get_mut(key) else { return false };
        recipient.to_drop = recipient.queue.len();
        let actor = actor_name(&self.tenure.keyed.name, key);
        tracing::info!(target: "audit", caller, ?actor, count = recipient.to_drop, "drop all stored messages");
        let ready = self.inbox.ready.len();
        self.inbox.ready.retain(|other| other != key);
        if self.inbox.ready.len() < ready || self.inbox.take_failing(key) {
            self.inbox.make_ready(key.clone());
            self.advance_inbox(ctx);
        }
        true
    }

    /// The key stays in flight until the write has ended. Its queue keeps the page's last message for that time.
    pub(super) fn drop_page(&mut self, key: Arc<str>, ctx: &mut Context<Self>) {
        let Some(recipient) = self.inbox.recipients.get_mut(&key) else { return };
        let mut rows = Vec::from_iter(recipient.queue.first_row(&key));
        let in_memory = recipient.queue.len() - recipient.queue.backlog_len();
        for _ in 1..in_memory.min(recipient.to_drop) {
            recipient.pop();
            rows.extend(recipient.queue.first_row(&key));
        }
        let written = self.write_own(Operation::Remove(rows), ctx);
        ctx.pipe(written, move |_| Message::PageDropped(key));
    }

    pub(in crate::owner) fn on_page_dropped(&mut self, key: Arc<str>, ctx: &mut Context<Self>) {
        self.inbox.in_flight -= 1;
        self.inbox.pop(key);
        self.advance_inbox(ctx);
    }
}
