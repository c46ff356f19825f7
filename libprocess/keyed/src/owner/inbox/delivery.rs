//! Delivers stored messages: one at a time for each key, until its handler succeeds, has written, or [holds](super::held) it.
//!
//! Nothing else holds a delivery up, not even a full outbox. So the inboxes always drain, and with them the outboxes.

use std::{sync::Arc, time::Duration};

use libprocess::{
    hosted::{Hosted, with_span},
    prelude::*,
};
use libprocess_raft::table::ScanLimit;

use super::{Inbox, Recipient, Stage};
use crate::{
    errors::{Damage, ReadError},
    owner::{
        Message, Owner,
        activations::Ending,
        queue::{Entry, PAGE},
    },
    state::mail::{self, Incoming},
    tags::{Cause, Tag},
};

/// The keys that handle a stored message at once.
const MAX_IN_FLIGHT: usize = 512;
const DROPPED_PAGE: ScanLimit = ScanLimit { rows: 2048, bytes: 512 << 10 };
/// It doubles with each failure.
pub(super) const FIRST_DELAY: Duration = millis(250);
/// These take about nine minutes.
pub(super) const MAX_ATTEMPTS: u32 = 12;
/// After a failed read, or a handler whose write was refused for lack of space.
const RETRY_DELAY: Duration = secs(10);
/// Until the next tick.
const BUSY_DELAY: Duration = millis(1);

/// A message in the actor's mailbox or handler.
pub(super) struct Attempt {
    pub(super) tag: Tag,
    /// The actor has failed since, perhaps on an earlier message.
    pub(super) failure: Option<Ending>,
}

impl Entry {
    /// A full volume is not the handler's fault, and parks nothing.
    pub(super) fn fail(&mut self, key: &str, is_pushed_back: bool, now: Duration) {
        if is_pushed_back {
            self.retry_at = now + RETRY_DELAY;
            return;
        }
        self.failures += 1;
        if self.failures < MAX_ATTEMPTS {
            self.retry_at = now + FIRST_DELAY * (1 << (self.failures - 1));
        } else {
            tracing::warn!(?key, "a stored message is parked, because its handler has failed {MAX_ATTEMPTS} times");
            self.retry_at = Duration::MAX;
        }
    }
}

impl Inbox {
    fn attempt(&mut self, key: &str) -> Option<&mut Attempt> {
        self.recipients.get_mut(key)?.attempt.as_mut()
    }

    /// Lands a key whose first message could not be delivered.
    fn postpone(&mut self, key: &Arc<str>, delay: Duration, now: Duration) {
        if let Some(recipient) = self.recipients.get_mut(key) {
            recipient.stage = Stage::Delayed(now + delay);
            self.delayed.insert((now + delay, key.clone()));
        }
        self.in_flight -= 1;
    }

    pub(super) fn fail_first(&mut self, key: &str, is_pushed_back: bool, now: Duration) {
        let Some(Recipient { queue, .. }) = self.recipients.get_mut(key) else { return };
        if let Some(first) = queue.first_mut() {
            first.fail(key, is_pushed_back, now);
        }
        queue.hold_up(&mut self.exempt.backlogs);
    }
}

fn watch(key: &Arc<str>, tag: &Tag, actor: &Hosted, ctx: &mut Context<Owner>) {
    let key = key.clone();
    let tag = tag.serial;
    ctx.pipe(actor.handled(), move |result| Message::StoredHandled { key, tag, is_handled: result.is_ok() });
}

impl Owner {
    /// Reads the first message of each key that is ready.
    pub(in crate::owner) fn advance_inbox(&mut self, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        let mut firsts = Vec::new();
        while self.handover.is_none()
            && self.inbox.in_flight < MAX_IN_FLIGHT
            && let Some(key) = self.inbox.ready.pop_front()
        {
            let Some(recipient) = self.inbox.recipients.get_mut(&key) else { continue };
            recipient.stage = Stage::InFlight;
            self.inbox.in_flight += 1;
            match recipient.queue.first() {
                // Its messages have changed since it became ready.
                _ if recipient.due() > now => self.inbox.land(&key, now),
                Some(_) if recipient.to_drop > 0 => self.drop_page(key, ctx),
                Some(first) => firsts.push((key, first.serial)),
                None => self.read_backlog(key, ctx),
            }
        }
        if firsts.is_empty() {
            return;
        }
        let reading = self.tenure.read(firsts.iter().map(|(key, serial)| mail::inbox_row(key, *serial)).collect());
        let decode = |value: Option<Vec<u8>>| mail::decode(&value.ok_or(Damage::Missing)?);
        let read = async move { Ok(reading.await?.into_iter().map(decode).collect::<Result<_, _>>()?) };
        ctx.pipe(read, move |result| Message::StoredRead(firsts, result));
    }

    fn read_backlog(&mut self, key: Arc<str>, ctx: &mut Context<Self>) {
        let Recipient { queue, to_drop, .. } = &self.inbox.recipients[&key];
        let page = if *to_drop >= DROPPED_PAGE.rows as u64 { DROPPED_PAGE } else { PAGE };
        // Later rows may be stored that the queue has not counted yet.
        let limit = ScanLimit { rows: page.rows.min(queue.backlog_len() as usize), ..page };
        let reading = self.tenure.scan(queue.backlog_rows(&key), limit);
        let read = async move {
            let page = reading.await?;
            if page.is_empty() {
                return Err(Damage::Missing.into());
            }
            page.iter().map(|(row, value)| Ok(Entry::of_row(row, value)?.1)).collect()
        };
        ctx.pipe(read, move |result| Message::BacklogRead(key, result));
    }

    pub(in crate::owner) fn on_backlog_read(
        &mut self,
        key: Arc<str>,
        result: Result<Vec<Entry>, ReadError>,
        ctx: &mut Context<Self>,
    ) {
        let now = ctx.clock().now();
        match result {
            Ok(page) => {
                if let Some(recipient) = self.inbox.recipients.get_mut(&key) {
                    recipient.queue.refill(page, &mut self.inbox.exempt.backlogs);
                }
                self.inbox.land(&key, now);
            }
            Err(cause) => self.postpone_unread([key], &cause, now),
        }
        self.advance_inbox(ctx);
    }

    fn postpone_unread(&mut self, keys: impl IntoIterator<Item = Arc<str>>, cause: &ReadError, now: Duration) {
        tracing::warn!("cannot read stored messages: {cause}; will retry");
        for key in keys {
            self.inbox.postpone(&key, RETRY_DELAY, now);
        }
    }

    /// `firsts` has the keys, and the serials of their messages.
    pub(in crate::owner) fn on_stored_read(
        &mut self,
        firsts: Vec<(Arc<str>, u64)>,
        result: Result<Vec<Incoming>, ReadError>,
        ctx: &mut Context<Self>,
    ) {
        let now = ctx.clock().now();
        let messages = match result {
            Ok(messages) => messages,
            Err(cause) => return self.postpone_unread(firsts.into_iter().map(|(key, _)| key), &cause, now),
        };
        for ((key, serial), incoming) in firsts.into_iter().zip(messages) {
            // An earlier message may have returned during the read.
            if self.inbox.recipients[&key].queue.first().is_none_or(|first| first.serial != serial) {
                self.inbox.land(&key, now);
                continue;
            }
            match self.deliver_stored(&key, serial, &incoming, ctx) {
                Ok(()) => {}
                Err(AskError::Full | AskError::NoSuchActor) => self.inbox.postpone(&key, BUSY_DELAY, now),
                Err(cause) => {
                    tracing::warn!(?key, from = ?incoming.from, "cannot deliver a stored message: {cause}");
                    self.inbox.fail_first(&key, false, now);
                    self.inbox.land(&key, now);
                }
            }
        }
        self.advance_inbox(ctx);
    }

    fn deliver_stored(
        &mut self,
        key: &Arc<str>,
        serial: u64,
        incoming: &Incoming,
        ctx: &mut Context<Self>,
    ) -> Result<(), AskError> {
        if self.handover.is_some() || self.reminders.is_paused(key) {
            return Err(AskError::NoSuchActor);
        }
        let keyed = self.tenure.keyed.clone();
        let tag = self.tenure.tags.add(Cause::Stored { row: mail::inbox_row(key, serial) }, incoming.stamp.id);
        let activation = self.activate(key, ctx)?;
        if !activation.is_running() {
            return Err(AskError::NoSuchActor);
        }
        let deliver = || keyed.factory.deliver(&activation.actor, &incoming.message, None, None, Some(tag.number()));
        with_span(incoming.stamp.span, deliver)?;
        watch(key, &tag, &activation.actor, ctx);
        if let Some(recipient) = self.inbox.recipients.get_mut(key) {
            recipient.attempt = Some(Attempt { tag, failure: None });
        }
        Ok(())
    }

    /// If the actor has exited instead, [`Owner::on_stored_exit`] decides.
    pub(in crate::owner) fn on_stored_handled(
        &mut self,
        key: Arc<str>,
        tag: u64,
        is_handled: bool,
        ctx: &mut Context<Self>,
    ) {
        let Some(attempt) = self.inbox.attempt(&key).filter(|attempt| is_handled && attempt.tag.serial == tag) else {
            return;
        };
        if attempt.tag.delivery.is_unfinished() {
            self.hold_first(&key, ctx);
        } else {
            let failure = attempt.failure;
            self.settle_first(&key, failure, ctx);
        }
        self.advance_inbox(ctx);
    }

    /// The message may still be in the mailbox of the `next` incarnation, so it is not sent again before that is past it.
    pub(in crate::owner) fn on_stored_exit(
        &mut self,
        key: &Arc<str>,
        ending: Ending,
        has_messages: bool,
        next: Option<&Hosted>,
        ctx: &mut Context<Self>,
    ) {
        let Some(attempt) = self.inbox.attempt(key) else { return };
        if ending.has_failed {
            attempt.failure = Some(ending);
        }
        match next {
            Some(actor) => watch(key, &attempt.tag, actor, ctx),
            None => {
                let failure = attempt.failure.or(has_messages.then_some(ending));
                self.settle_first(key, failure, ctx);
            }
        }
    }

    /// Ends the key's attempt, which has succeeded unless there is a `failure`.
    pub(super) fn settle_first(&mut self, key: &Arc<str>, failure: Option<Ending>, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        let Some(recipient) = self.inbox.recipients.get_mut(key) else { return };
        let is_recorded = recipient.attempt.take().is_some_and(|attempt| attempt.tag.delivery.is_recorded());
        match failure {
            _ if is_recorded => _ = self.inbox.pop(key),
            Some(ending) if recipient.to_drop == 0 => self.inbox.fail_first(key, ending.is_pushed_back, now),
            _ => {
                let row = self.inbox.pop(key);
                self.remove_stored(Vec::from_iter(row), ctx);
            }
        }
        self.inbox.land(key, now);
    }
}
