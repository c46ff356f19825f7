//! Takes shipments, and keeps track of which keys have stored messages, and when each is due.
//!
//! Failures are counted only in memory. So a new owner tries a parked message again, as after an update that has a fix.

mod delivery;
mod held;
mod problems;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
    ops::Range,
    sync::Arc,
    time::Duration,
};

use libprocess::prelude::*;

use self::{delivery::Attempt, held::Held};
use super::{
    Message, Owner, PendingWrite,
    queue::{Entry, Queue},
};
use crate::{
    KeySummary,
    errors::Damage,
    formats::FormatError,
    protocol::{KeyRange, Ship, Shipment, partition_of},
    state::{
        Outcome,
        batch::{Exempt, Operation},
        mail,
    },
};

/// The shipments that wait for a round.
const MAX_RECEIVING: usize = 64;

#[derive(Default)]
pub(crate) struct Inbox {
    recipients: BTreeMap<Arc<str>, Recipient>,
    pub(super) exempt: Exempt,
    ready: VecDeque<Arc<str>>,
    delayed: BTreeSet<(Duration, Arc<str>)>,
    /// The keys with a message that has failed. It includes `parked`.
    failing: BTreeSet<Arc<str>>,
    pub(super) parked: BTreeSet<Arc<str>>,
    /// The keys whose actors hold messages.
    holding: BTreeSet<Arc<str>>,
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
    stage: Stage,
    attempt: Option<Attempt>,
    held: Vec<Held>,
    /// When its actor first exited with held messages, since one of them was last finished.
    interrupted_since: Option<Duration>,
    /// Those messages wait until then, unless something else wakes the key.
    rests_until: Duration,
    /// So many of the first messages are deleted instead of delivered, on an operator's request.
    to_drop: u64,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Stage {
    /// It has nothing to deliver, or its first message is parked.
    #[default]
    Idle,
    Ready,
    Delayed(Duration),
    /// Its first messages are being read, handled or dropped.
    InFlight,
}

impl Recipient {
    fn len(&self) -> u64 {
        self.queue.len() + self.held.len() as u64
    }

    /// The first message that has failed.
    fn failing(&self) -> Option<Entry> {
        self.queue.tried().find(|entry| entry.failed_attempts() > 0).copied()
    }

    /// When its next delivery is due. `Duration::MAX` if it has none.
    fn due(&self) -> Duration {
        match self.queue.first() {
            _ if self.to_drop > 0 => Duration::ZERO,
            Some(first) if self.queue.has_returned() => first.retry_at.max(self.rests_until.min(self.queue.next_due())),
            _ => self.queue.next_due(),
        }
    }
}

/// The stored messages of one key.
#[derive(Default)]
pub(super) struct QueueView {
    /// The first `len` of these.
    pub(super) rows: Range<Vec<u8>>,
    pub(super) len: u64,
    /// The messages that have failed.
    pub(super) failing: Vec<Entry>,
    /// The serials of those that the actor has stashed, or whose work it has piped.
    pub(super) held: BTreeSet<u64>,
}

/// Why a partition does not take a shipment. The sender shows the text.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("it is moving")]
    Moving,
    #[error("it is starting")]
    Starting,
    #[error("it is not on disk yet; upgrade all instances")]
    InMemory,
    #[error("it is busy")]
    Busy,
    #[error("the instances disagree on its number of partitions; use one number")]
    OtherPartitions,
    #[error(transparent)]
    Unreadable(#[from] FormatError),
    #[error("it cannot store them")]
    NotStored,
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "messages for {} keys", self.recipients.len())
    }
}

fn set_member(set: &mut BTreeSet<Arc<str>>, key: &Arc<str>, is_member: bool) {
    if is_member {
        set.insert(key.clone());
    } else {
        set.remove(key);
    }
}

impl Inbox {
    /// Takes note of a committed row. Those of a key come in the order of their serials.
    ///
    /// With `may_have_failed`, the key's first message counts as failing, since a former owner has seen it do so.
    pub(super) fn add_row(&mut self, row: &[u8], value: &[u8], may_have_failed: bool, now: Duration) -> Result<(), Damage> {
        let (key, entry) = Entry::of_row(row, value)?;
        let key: Arc<str> = key.into();
        self.recipients.entry(key.clone()).or_default().queue.push(entry, may_have_failed, &mut self.exempt.backlogs);
        self.schedule(&key, now);
        Ok(())
    }

    /// The limit of the inbox bounds this.
    pub(super) fn summaries(&self, range: &KeyRange) -> Vec<KeySummary> {
        let summarise = |key: &Arc<str>| KeySummary {
            key: key.to_string(),
            stored_messages: self.recipients[key].len(),
            is_parked: self.parked.contains(key),
            ..KeySummary::default()
        };
        self.recipients.keys().filter(|key| range.contains(key)).map(summarise).collect()
    }

    pub(super) fn view(&self, key: &str) -> QueueView {
        let Some(recipient) = self.recipients.get(key) else { return QueueView::default() };
        let held = BTreeSet::from_iter(recipient.held.iter().map(|held| held.entry.serial));
        let first_serial = recipient.queue.first_serial().min(held.first().copied().unwrap_or(u64::MAX));
        let failing = recipient.queue.tried().filter(|entry| entry.failed_attempts() > 0).copied().collect();
        QueueView { rows: mail::inbox_rows(key, first_serial), len: recipient.len(), failing, held }
    }

    /// Call it whenever the key's messages have changed.
    fn schedule(&mut self, key: &Arc<str>, now: Duration) {
        let Some(recipient) = self.recipients.get_mut(key) else { return };
        set_member(&mut self.failing, key, recipient.failing().is_some());
        set_member(&mut self.parked, key, recipient.queue.tried().any(|entry| entry.is_parked()));
        set_member(&mut self.holding, key, !recipient.held.is_empty());
        match recipient.stage {
            Stage::Ready | Stage::InFlight => return,
            Stage::Delayed(at) => _ = self.delayed.remove(&(at, key.clone())),
            Stage::Idle => {}
        }
        let due = recipient.due();
        if recipient.len() == 0 {
            self.recipients.remove(key);
        } else if due == Duration::MAX {
            recipient.stage = Stage::Idle;
        } else if due <= now {
            recipient.stage = Stage::Ready;
            self.ready.push_back(key.clone());
        } else {
            recipient.stage = Stage::Delayed(due);
            self.delayed.insert((due, key.clone()));
        }
    }

    /// Ends a key's time in flight.
    fn land(&mut self, key: &Arc<str>, now: Duration) {
        if let Some(recipient) = self.recipients.get_mut(key) {
            recipient.stage = Stage::Idle;
        }
        self.in_flight -= 1;
        self.schedule(key, now);
    }

    /// Takes the key's first message out for good, and returns its row.
    fn pop(&mut self, key: &str) -> Option<Vec<u8>> {
        let recipient = self.recipients.get_mut(key)?;
        recipient.to_drop = recipient.to_drop.saturating_sub(1);
        let entry = recipient.queue.pop()?;
        Some(self.forget(key, entry))
    }

    /// Takes a message that has left its queue out for good, and returns its row.
    fn forget(&mut self, key: &str, entry: Entry) -> Vec<u8> {
        if entry.was_held {
            self.exempt.held -= entry.count();
        }
        mail::inbox_row(key, entry.serial)
    }
}

impl Owner {
    pub(super) fn receive(&mut self, Ship(shipment, reply): Ship, ctx: &mut Context<Self>) {
        self.congestion.add_sender((shipment.type_name.clone(), shipment.partition), ctx.clock().now());
        if let Err(refusal) = self.check_shipment(&shipment) {
            return reply.send(Err(refusal.to_string()));
        }
        self.inbox.receiving += 1;
        let last_serial = shipment.parcels.last().map_or(0, |parcel| parcel.serial);
        let outcome = self.write_own(Operation::Receive(shipment), ctx);
        let confirm = async move {
            let result = match outcome.await {
                Ok(Outcome::Received(mark)) => Ok(mark),
                _ => Err(Refusal::NotStored.to_string()),
            };
            let is_full = result.as_ref().is_ok_and(|mark| *mark < last_serial);
            reply.send(result);
            is_full
        };
        ctx.pipe(confirm, |is_full| Message::Received { is_full });
    }

    fn check_shipment(&self, shipment: &Shipment) -> Result<(), Refusal> {
        let keyed = &self.tenure.keyed;
        let is_foreign = |key: &str| partition_of(key, keyed.config.partitions) != self.tenure.partition;
        if self.handover.is_some() {
            Err(Refusal::Moving)
        } else if self.is_loading {
            Err(Refusal::Starting)
        } else if !self.tenure.is_on_disk() {
            Err(Refusal::InMemory)
        } else if self.inbox.receiving >= MAX_RECEIVING {
            Err(Refusal::Busy)
        } else if shipment.parcels.iter().any(|parcel| is_foreign(&parcel.key)) {
            Err(Refusal::OtherPartitions)
        } else {
            let mut others = shipment.formats.iter().filter(|format| !format.describes(keyed.types.message));
            Ok(others.try_for_each(|format| format.check_stored(keyed.types.message))?)
        }
    }

    pub(super) fn on_received(&mut self, is_full: bool) {
        self.inbox.is_full = is_full;
        self.inbox.receiving -= 1;
    }

    pub(super) fn retry_inbox(&mut self, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        for key in Vec::from_iter(self.inbox.holding.iter().cloned()) {
            self.release_held(&key, ctx);
        }
        while self.inbox.delayed.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, key)) = self.inbox.delayed.pop_first()
        {
            self.inbox.schedule(&key, now);
        }
        self.advance_inbox(ctx);
    }

    /// The key's next message need not wait for this write, which is queued before any of its handler.
    fn remove_stored(&mut self, rows: Vec<Vec<u8>>, ctx: &mut Context<Self>) {
        if !rows.is_empty() {
            self.write(PendingWrite::own(Operation::Remove(rows)), ctx);
        }
    }
}
