//! Keeps a stored message while its actor *holds* it: its handler has written nothing, but has stashed it or piped its work.
//!
//! Later messages pass it, since it may be waiting for one of them. If the actor exits first, the held messages return to the
//! front of the key's queue, in their order.

use std::{sync::Arc, time::Duration};

use libprocess::{hosted::Hosted, prelude::*};

use super::{
    Inbox,
    delivery::{Attempt, FIRST_DELAY},
};
use crate::{
    owner::{Owner, activations::Ending, queue::Entry},
    tags::Tag,
};

/// A key that keeps going to sleep with a stashed message is woken for it after this part of the time that it has waited.
const REST_DIVISOR: u32 = 4;
const MAX_REST: Duration = mins(10);

pub(super) struct Held {
    pub(super) entry: Entry,
    tag: Tag,
}

impl Inbox {
    /// See [`Delivery::keeps_awake`](crate::tags::Delivery::keeps_awake).
    pub(in crate::owner) fn keeps_awake(&self, key: &str, is_crowded: bool) -> bool {
        let Some(recipient) = self.recipients.get(key) else { return false };
        recipient.held.iter().any(|held| held.tag.delivery.keeps_awake(is_crowded))
    }

    /// Call it when the key's actor starts, so that it gets the messages which an earlier one has held.
    pub(in crate::owner) fn end_rest(&mut self, key: &Arc<str>, now: Duration) {
        if let Some(recipient) = self.recipients.get_mut(key) {
            recipient.rests_until = Duration::ZERO;
            self.schedule(key, now);
        }
    }
}

impl Owner {
    /// Ends the key's attempt, whose work goes on.
    pub(super) fn hold_first(&mut self, key: &Arc<str>, ctx: &mut Context<Self>) {
        let Some(recipient) = self.inbox.recipients.get_mut(key) else { return };
        if recipient.to_drop > 0 {
            return self.settle_first(key, None, ctx);
        }
        if let (Some(Attempt { tag, .. }), Some(mut entry)) = (recipient.attempt.take(), recipient.queue.pop()) {
            if !entry.was_held {
                entry.was_held = true;
                self.inbox.exempt.held += entry.count();
            }
            recipient.held.push(Held { entry, tag });
        }
        self.inbox.land(key, ctx.clock().now());
    }

    /// Removes the held messages whose work has ended.
    pub(super) fn release_held(&mut self, key: &Arc<str>, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        let Some(recipient) = self.inbox.recipients.get_mut(key) else { return };
        let is_over = |held: &mut Held| !held.tag.delivery.is_unfinished();
        let released = Vec::from_iter(recipient.held.extract_if(.., is_over));
        if released.is_empty() {
            return;
        }
        recipient.interrupted_since = None;
        let mut rows = Vec::new();
        for Held { entry, tag } in released {
            let row = self.inbox.forget(key, entry);
            if !tag.delivery.is_recorded() {
                rows.push(row);
            }
        }
        self.remove_stored(rows, ctx);
        self.inbox.schedule(key, now);
    }

    /// Call it when `actor` has exited, before the next incarnation takes its mailbox.
    pub(in crate::owner) fn return_held(&mut self, key: &Arc<str>, actor: &Hosted, ending: Ending, ctx: &mut Context<Self>) {
        self.release_held(key, ctx);
        let now = ctx.clock().now();
        let Some(recipient) = self.inbox.recipients.get_mut(key) else { return };
        let attempt = recipient.attempt.as_ref();
        let is_unfinished = attempt.is_some_and(|attempt| attempt.tag.delivery.is_unfinished());
        if recipient.held.is_empty() && !is_unfinished {
            return;
        }
        // The next incarnation must get each message once, and the held ones first.
        let unrecorded = attempt.map(|attempt| &attempt.tag).filter(|tag| !tag.delivery.is_recorded());
        let tags = Vec::from_iter(recipient.held.iter().map(|held| &held.tag).chain(unrecorded).map(Tag::number));
        let discarded = actor.discard_tagged(&tags);
        let was_queued = unrecorded.is_some_and(|tag| discarded.contains(&tag.number()));
        let failure = if ending.has_failed { Some(ending) } else { attempt.and_then(|attempt| attempt.failure) };
        let has_held_failed = ending.has_failed && recipient.held.iter().any(|held| held.tag.delivery.work().is_running);

        let waited = now - *recipient.interrupted_since.get_or_insert(now);
        let rest = if ending.has_failed { FIRST_DELAY } else { (waited / REST_DIVISOR).clamp(FIRST_DELAY, MAX_REST) };
        recipient.rests_until = now + rest;
        if attempt.is_some() {
            match (is_unfinished, was_queued) {
                // A handler that starts work and then exits would do so for ever.
                (true, _) if ending.is_own && !has_held_failed => self.settle_first(key, Some(ending), ctx),
                (true, _) | (false, true) => {
                    recipient.attempt = None;
                    self.inbox.land(key, now);
                }
                (false, false) => self.settle_first(key, failure, ctx),
            }
        }
        self.put_back_held(key, ending, now);
    }

    fn put_back_held(&mut self, key: &Arc<str>, ending: Ending, now: Duration) {
        let Some(recipient) = self.inbox.recipients.get_mut(key) else { return };
        for Held { mut entry, tag } in recipient.held.drain(..) {
            let work = tag.delivery.work();
            if ending.has_failed && work.is_running {
                entry.fail(key, ending.is_pushed_back, now);
                recipient.queue.hold_up(&mut self.inbox.exempt.backlogs);
            } else if ending.has_failed && work.piped > 0 {
                entry.interruptions += 1;
            }
            recipient.queue.put_back(entry);
        }
        self.inbox.schedule(key, now);
    }
}
