//! Takes shipments, and delivers stored messages: one at a time for each key, until its handler succeeds or has written.
//!
//! Failures are counted only in memory. So a new owner tries a parked message again, as after an update that has a fix.

mod problems;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
    ops::Range,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use libprocess::{
    internal::hosted::{Hosted, with_span},
    prelude::*,
};
use libprocess_raft::internal::table::ScanLimit;

use super::{
    Message, Owner, PendingWrite,
    queue::{Entry, PAGE, Queue},
};
use crate::{
    KeySummary,
    protocol::{KeyRange, Ship, partition_of},
    state::{
        Outcome,
        batch::{OUTBOX_LIMIT, Operation},
        mail::{self, Count, Incoming},
    },
    tags::{Cause, Tag},
};

/// The keys that handle a stored message at once.
const MAX_IN_FLIGHT: usize = 512;
/// The shipments that wait for a round.
const MAX_RECEIVING: usize = 64;
const DROPPED_PAGE: ScanLimit = ScanLimit { rows: 2048, bytes: 512 << 10 };
/// It doubles with each failure.
const FIRST_DELAY: Duration = millis(250);
/// These take about nine minutes.
const MAX_ATTEMPTS: u32 = 12;
/// Handlers may fill the outbox this far, so that two full partitions can still drain each other.
const OUTBOX_RESERVE: Count = OUTBOX_LIMIT.times(3);

/// A key with messages is ready, delayed, parked or in flight.
#[derive(Default)]
pub(crate) struct Inbox {
    recipients: BTreeMap<Arc<str>, Recipient>,
    /// The sum of the keys' backlogs.
    pub(super) backlogs: Count,
    ready: VecDeque<Arc<str>>,
    delayed: BTreeSet<(Duration, Arc<str>)>,
    pub(super) parked: BTreeSet<Arc<str>>,
    in_flight: usize,
    receiving: usize,
    /// Since when it has had at least half of its limit.
    long_since: Option<Duration>,
    /// It has refused a part of the last shipment.
    is_full: bool,
    /// Why it has been full for some time.
    pub(super) blockage: Option<String>,
}

#[derive(Default)]
struct Recipient {
    queue: Queue,
    /// Of the first message.
    failures: u32,
    attempt: Option<Attempt>,
    /// So many of the first messages are deleted instead of delivered, on an operator's request.
    to_drop: u64,
}

impl Recipient {
    fn pop(&mut self) {
        self.queue.pop();
        self.failures = 0;
        self.to_drop = self.to_drop.saturating_sub(1);
    }
}

/// The stored messages of one key.
#[derive(Default)]
pub(super) struct QueueView {
    pub(super) rows: Range<Vec<u8>>,
    pub(super) len: u64,
    /// Of the first message.
    pub(super) failures: u32,
    pub(super) is_parked: bool,
}

/// A message in the actor's mailbox or handler.
struct Attempt {
    tag: Tag,
    /// The actor has failed since, perhaps on an earlier message.
    has_failed: bool,
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "messages for {} keys", self.recipients.len())
    }
}

impl Inbox {
    /// Takes note of a committed row. Those of a key come in the order of their serials.
    ///
    /// With `may_have_failed`, the key's first message counts as failing, since a former owner has seen it do so.
    pub(super) fn add_row(&mut self, row: &[u8], value: &[u8], may_have_failed: bool) -> Result<(), String> {
        let (key, entry) = Entry::of_row(row, value)?;
        let key: Arc<str> = key.into();
        let Recipient { queue, failures, .. } = self.recipients.entry(key.clone()).or_default();
        if queue.len() == 0 {
            self.ready.push_back(key);
        }
        queue.push(entry, may_have_failed || *failures > 0, &mut self.backlogs);
        Ok(())
    }

    /// The limit of the inbox bounds this.
    pub(super) fn summaries(&self, range: &KeyRange) -> Vec<KeySummary> {
        let summarise = |key: &Arc<str>| KeySummary {
            key: key.to_string(),
            stored_messages: self.recipients[key].queue.len(),
            is_parked: self.parked.contains(key),
            ..KeySummary::default()
        };
        self.recipients.keys().filter(|key| range.contains(key)).map(summarise).collect()
    }

    pub(super) fn view(&self, key: &str) -> QueueView {
        let Some(Recipient { queue, failures, .. }) = self.recipients.get(key) else { return QueueView::default() };
        QueueView { rows: queue.rows(key), len: queue.len(), failures: *failures, is_parked: self.parked.contains(key) }
    }

    fn first_row(&self, key: &str) -> Option<Vec<u8>> {
        self.recipients.get(key)?.queue.first_row(key)
    }

    /// Moves on to the key's next message.
    fn pop(&mut self, key: Arc<str>) {
        let Some(recipient) = self.recipients.get_mut(&key) else { return };
        recipient.pop();
        if recipient.queue.len() == 0 {
            self.recipients.remove(&key);
        } else {
            self.make_ready(key);
        }
    }

    fn is_dropping(&self, key: &str) -> bool {
        self.recipients.get(key).is_some_and(|recipient| recipient.to_drop > 0)
    }

    /// Keys whose messages are dropped come first, because they go on while a full outbox holds the others up.
    fn make_ready(&mut self, key: Arc<str>) {
        if self.is_dropping(&key) { self.ready.push_front(key) } else { self.ready.push_back(key) }
    }
}

fn watch(key: &Arc<str>, tag: &Tag, actor: &Hosted, ctx: &mut Context<Owner>) {
    let key = key.clone();
    let tag = tag.serial;
    ctx.pipe(actor.handled(), move |result| Message::StoredHandled { key, tag, is_handled: result.is_ok() });
}

impl Owner {
    pub(super) fn receive(&mut self, Ship(shipment, reply): Ship, ctx: &mut Context<Self>) {
        let keyed = &self.tenure.keyed;
        let is_foreign = |key: &str| partition_of(key, keyed.config.partitions) != self.tenure.partition;
        let refusal = if self.handover.is_some() {
            Some("it is moving".to_owned())
        } else if self.is_loading {
            Some("it is starting".to_owned())
        } else if !self.tenure.is_on_disk() {
            Some("it is not on disk yet; upgrade all instances".to_owned())
        } else if self.inbox.receiving >= MAX_RECEIVING {
            Some("it is busy".to_owned())
        } else if shipment.parcels.iter().any(|parcel| is_foreign(&parcel.key)) {
            Some("the instances disagree on its number of partitions; use one number".to_owned())
        } else {
            let mut others = shipment.formats.iter().filter(|format| !format.describes(keyed.types.message));
            others.find_map(|format| format.check_stored(keyed.types.message).err())
        };
        if let Some(cause) = refusal {
            return reply.send(Err(cause));
        }
        self.inbox.receiving += 1;
        let last_serial = shipment.parcels.last().map_or(0, |parcel| parcel.serial);
        let outcome = self.write_own(Operation::Receive(shipment), ctx);
        let confirm = async move {
            let result = match outcome.await {
                Ok(Outcome::Received(mark)) => Ok(mark),
                _ => Err("it cannot store them".to_owned()),
            };
            let is_full = result.as_ref().is_ok_and(|mark| *mark < last_serial);
            reply.send(result);
            is_full
        };
        ctx.pipe(confirm, |is_full| Message::Received { is_full });
    }

    pub(super) fn on_received(&mut self, is_full: bool) {
        self.inbox.is_full = is_full;
        self.inbox.receiving -= 1;
    }

    pub(super) fn retry_inbox(&mut self, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        while self.inbox.delayed.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, key)) = self.inbox.delayed.pop_first()
        {
            self.inbox.make_ready(key);
        }
        self.advance_inbox(ctx);
    }

    /// Reads the first message of each key that is ready.
    pub(super) fn advance_inbox(&mut self, ctx: &mut Context<Self>) {
        if self.inbox.ready.is_empty() || self.handover.is_some() {
            return;
        }
        let may_deliver = !self.tenure.replica.read(|state| state.summary.totals.mail.outbox.reaches(OUTBOX_RESERVE));
        let candidates = self.inbox.ready.iter().take(MAX_IN_FLIGHT - self.inbox.in_flight);
        let count = candidates.take_while(|key| may_deliver || self.inbox.is_dropping(key)).count();
        if count == 0 {
            return;
        }
        self.inbox.in_flight += count;
        let (mut keys, mut rows) = (Vec::new(), Vec::new());
        for key in Vec::from_iter(self.inbox.ready.drain(..count)) {
            match self.inbox.first_row(&key) {
                Some(_) if self.inbox.is_dropping(&key) => self.drop_page(key, ctx),
                Some(row) => {
                    keys.push(key);
                    rows.push(row);
                }
                None => self.read_backlog(key, ctx),
            }
        }
        let reading = self.tenure.read(rows);
        let read = async move {
            let values = reading.await.map_err(|error| error.to_string())?;
            values.into_iter().map(|value| mail::decode(&value.unwrap_or_default())).collect()
        };
        ctx.pipe(read, move |result| Message::StoredRead(keys, result));
    }

    fn read_backlog(&mut self, key: Arc<str>, ctx: &mut Context<Self>) {
        let Recipient { queue, to_drop, .. } = &self.inbox.recipients[&key];
        let page = if *to_drop >= DROPPED_PAGE.rows as u64 { DROPPED_PAGE } else { PAGE };
        // Later rows may be stored that the queue has not counted yet.
        let limit = ScanLimit { rows: page.rows.min(queue.backlog_len() as usize), ..page };
        let reading = self.tenure.scan(queue.rows(&key), limit);
        let read = async move {
            let page = reading.await.map_err(|error| error.to_string())?;
            if page.is_empty() {
                return Err("they are missing".to_owned());
            }
            page.iter().map(|(row, value)| Ok(Entry::of_row(row, value)?.1)).collect()
        };
        ctx.pipe(read, move |result| Message::BacklogRead(key, result));
    }

    pub(super) fn on_backlog_read(&mut self, key: Arc<str>, result: Result<Vec<Entry>, String>, ctx: &mut Context<Self>) {
        let page = match result {
            Ok(page) => page,
            Err(cause) => return self.delay_unread(vec![key], &cause, ctx),
        };
        if let Some(recipient) = self.inbox.recipients.get_mut(&key) {
            recipient.queue.refill(page, &mut self.inbox.backlogs);
        }
        self.inbox.in_flight -= 1;
        self.inbox.make_ready(key);
        self.advance_inbox(ctx);
    }

    fn delay_unread(&mut self, keys: Vec<Arc<str>>, cause: &str, ctx: &mut Context<Self>) {
        tracing::warn!("cannot read stored messages: {cause}; will retry");
        for key in keys {
            self.delay_stored(key, secs(10), ctx);
        }
    }

    pub(super) fn on_stored_read(
        &mut self,
        keys: Vec<Arc<str>>,
        result: Result<Vec<Incoming>, String>,
        ctx: &mut Context<Self>,
    ) {
        let messages = match result {
            Ok(messages) => messages,
            Err(cause) => return self.delay_unread(keys, &cause, ctx),
        };
        for (key, incoming) in keys.into_iter().zip(messages) {
            match self.deliver_stored(&key, &incoming, ctx) {
                Ok(()) => {}
                Err(AskError::Full | AskError::NoSuchActor) => self.delay_stored(key, Duration::ZERO, ctx),
                Err(cause) => {
                    tracing::warn!(?key, from = ?incoming.from, "cannot deliver a stored message: {cause}");
                    self.settle_stored(key, false, ctx);
                }
            }
        }
    }

    fn deliver_stored(&mut self, key: &Arc<str>, incoming: &Incoming, ctx: &mut Context<Self>) -> Result<(), AskError> {
        if self.handover.is_some() || self.reminders.is_paused(key) {
            return Err(AskError::NoSuchActor);
        }
        let keyed = self.tenure.keyed.clone();
        let row = self.inbox.first_row(key).expect("a key in flight has a message");
        let tag = self.tenure.tags.add(Cause::Stored { row }, incoming.stamp.id);
        let activation = self.activate(key, ctx)?;
        if !activation.is_running() {
            return Err(AskError::NoSuchActor);
        }
        let deliver = || keyed.factory.deliver(&activation.actor, &incoming.message, None, None, Some(tag.number()));
        with_span(incoming.stamp.span, deliver)?;
        watch(key, &tag, &activation.actor, ctx);
        if let Some(recipient) = self.inbox.recipients.get_mut(key) {
            recipient.attempt = Some(Attempt { tag, has_failed: false });
        }
        Ok(())
    }

    fn delay_stored(&mut self, key: Arc<str>, delay: Duration, ctx: &mut Context<Self>) {
        self.inbox.in_flight -= 1;
        self.inbox.delayed.insert((ctx.clock().now() + delay, key));
    }

    fn attempt(&mut self, key: &str) -> Option<&mut Attempt> {
        self.inbox.recipients.get_mut(key)?.attempt.as_mut()
    }

    /// If the actor has exited instead, [`Owner::on_stored_exit`] decides.
    pub(super) fn on_stored_handled(&mut self, key: Arc<str>, tag: u64, is_handled: bool, ctx: &mut Context<Self>) {
        if let Some(attempt) = self.attempt(&key).filter(|attempt| is_handled && attempt.tag.serial == tag) {
            let has_succeeded = !attempt.has_failed;
            self.settle_stored(key, has_succeeded, ctx);
        }
    }

    /// The message may still be in the mailbox of the `next` incarnation, so it is not sent again before that is past it.
    pub(super) fn on_stored_exit(
        &mut self,
        key: &Arc<str>,
        has_failed: bool,
        has_messages: bool,
        next: Option<&Hosted>,
        ctx: &mut Context<Self>,
    ) {
        let Some(attempt) = self.attempt(key) else { return };
        attempt.has_failed |= has_failed;
        match next {
            Some(actor) => watch(key, &attempt.tag, actor, ctx),
            None => {
                let has_succeeded = !attempt.has_failed && !has_messages;
                self.settle_stored(key.clone(), has_succeeded, ctx);
            }
        }
    }

    fn settle_stored(&mut self, key: Arc<str>, has_succeeded: bool, ctx: &mut Context<Self>) {
        let Some(recipient) = self.inbox.recipients.get_mut(&key) else { return };
        let is_recorded = recipient.attempt.take().is_some_and(|attempt| attempt.tag.delivery.is_recorded.load(Relaxed));
        if is_recorded {
            self.inbox.in_flight -= 1;
            self.inbox.pop(key);
        } else if has_succeeded || recipient.to_drop > 0 {
            self.inbox.in_flight -= 1;
            self.remove_stored(key, ctx);
        } else if recipient.failures + 1 < MAX_ATTEMPTS {
            let delay = FIRST_DELAY * (1 << recipient.failures);
            recipient.failures += 1;
            recipient.queue.hold_up(&mut self.inbox.backlogs);
            self.delay_stored(key, delay, ctx);
        } else {
            tracing::warn!(?key, "a stored message is parked, because its handler has failed {MAX_ATTEMPTS} times");
            recipient.failures = MAX_ATTEMPTS;
            self.inbox.in_flight -= 1;
            self.inbox.parked.insert(key);
        }
        self.advance_inbox(ctx);
    }

    /// The next message need not wait for this write, which is queued before any of its handler.
    fn remove_stored(&mut self, key: Arc<str>, ctx: &mut Context<Self>) {
        let rows = Vec::from_iter(self.inbox.first_row(&key));
        self.write(PendingWrite::own(Operation::Remove(rows)), ctx);
        self.inbox.pop(key);
    }
}
