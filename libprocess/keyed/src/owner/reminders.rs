//! Sends due reminders, one at a time for each key, and deletes each once its handler has succeeded.
//!
//! A message cannot be taken out of a mailbox. So a reminder waits until its actor is idle, since an earlier handler may cancel it.

mod held;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    time::Duration,
};

use libprocess::{
    hosted::{Hosted, with_span},
    prelude::*,
};
use libprocess_raft::table::ScanLimit;

use super::{Message, Owner, PendingWrite, activations::Ending};
use crate::{
    errors::ReadError,
    protocol::actor_name,
    state::{
        Change,
        batch::Operation,
        rows::{self, IndexEntry, Reminder},
    },
    tags::{Cause, Tag},
};

/// How many reminders one tick looks at.
const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 1024, bytes: 4 << 20 };
/// A scan also finds the reminders of this time, and the next one waits until the first of them.
const LOOKAHEAD_MS: u64 = 1000;
/// It doubles with each failure of a reminder.
const RETRY_DELAY: Duration = secs(10);
const MAX_RETRY_DELAY: Duration = mins(10);
/// A longer delay is stored in steps of this length. So a new leader, which may have a fix and knows of no failures, tries soon.
const MAX_STORED_DELAY: Duration = mins(1);
/// A reminder needs attention after this many failures.
const WARN_AFTER: u32 = 3;
/// Beyond this number of failing reminders, the others get the longest delay at once.
const MAX_FAILING: usize = 4096;
const IDLE_CHECK_INTERVAL: Duration = millis(10);
/// An actor that sends itself messages may never be idle.
const MAX_PAUSE: Duration = secs(5);

/// A key, and the name of one of its reminders. `None` stands for all of them.
type ReminderName = (Arc<str>, Option<Arc<str>>);

#[derive(Default)]
pub(super) struct Reminders {
    /// The keys and serials of the reminders that were sent, until their removal is committed.
    firing: BTreeSet<(Arc<str>, u64)>,
    /// The keys that get no requests until they are idle for a reminder, and since when.
    paused: BTreeMap<Arc<str>, Duration>,
    /// No reminder is due before this, apart from those that a running scan finds.
    next_due_ms: u64,
    /// While a scan runs, the reminders that have changed since it began.
    outdated: Option<BTreeSet<ReminderName>>,
    /// The reminders that have failed under this owner.
    failures: BTreeMap<ReminderName, Failures>,
    /// See [`held`].
    held: BTreeMap<Arc<str>, Vec<Firing>>,
}

#[derive(Default)]
struct Failures {
    count: u32,
    /// Since the epoch.
    retry_at: Duration,
}

impl Failures {
    fn stored_time(&self, now: Duration) -> Duration {
        self.retry_at.min(now + MAX_STORED_DELAY)
    }
}

/// Why a reminder is sent again.
#[derive(Clone, Copy)]
pub(super) enum Blame {
    Handler,
    /// A lack of capacity, or the exit of an actor that held it. That does not count as a failure.
    Circumstances,
}

impl Blame {
    pub(super) fn of(ending: Ending) -> Blame {
        if ending.is_pushed_back { Blame::Circumstances } else { Blame::Handler }
    }
}

/// What a write does to reminders.
pub(super) struct ReminderChange {
    name: ReminderName,
    due_ms: Option<u64>,
    fired_serial: Option<u64>,
}

impl ReminderChange {
    pub(super) fn of(key: &Arc<str>, change: &Change) -> Option<ReminderChange> {
        let (name, due_ms, fired_serial) = match change {
            Change::Append { .. } | Change::Replace { .. } => return None,
            Change::Forget => (None, None, None),
            Change::Remind { name, due_ms, .. } => (Some(name), Some(*due_ms), None),
            Change::Cancel { name } => (Some(name), None, None),
            Change::Fired { name, serial, retry_at_ms } => (Some(name), *retry_at_ms, Some(*serial)),
        };
        Some(ReminderChange { name: (key.clone(), name.cloned()), due_ms, fired_serial })
    }
}

impl Reminders {
    pub(super) fn is_paused(&self, key: &str) -> bool {
        self.paused.contains_key(key)
    }

    pub(super) fn problem(&self, type_name: &str) -> Option<String> {
        let ((key, name), Failures { count, .. }) =
            self.failures.iter().find(|(_, failures)| failures.count >= WARN_AFTER)?;
        let (actor, name) = (actor_name(type_name, key), name.as_deref().unwrap_or_default());
        Some(format!(
            "the reminder {name:?} of {actor:?} has failed {count} times; see the log, and then deploy a fix, or use `mesos keys \
             retry` or `mesos keys drop`"
        ))
    }

    pub(super) fn failing_keys(&self) -> impl Iterator<Item = &Arc<str>> {
        self.failures.keys().map(|(key, _)| key)
    }

    /// How often each of the key's reminders has failed, by name.
    pub(super) fn failures_of(&self, key: &Arc<str>) -> BTreeMap<Arc<str>, u32> {
        let of_key = self.failures.range((key.clone(), None)..).take_while(|((other, _), _)| other == key);
        of_key.filter_map(|((_, name), failures)| Some((name.clone()?, failures.count))).collect()
    }

    /// Counts a failure, and returns the time to store for the reminder.
    fn on_failure(&mut self, name: ReminderName, now: Duration) -> Duration {
        if self.failures.len() >= MAX_FAILING && !self.failures.contains_key(&name) {
            return now + MAX_RETRY_DELAY;
        }
        let failures = self.failures.entry(name).or_default();
        failures.retry_at = now + RETRY_DELAY.saturating_mul(2_u32.saturating_pow(failures.count)).min(MAX_RETRY_DELAY);
        failures.count += 1;
        failures.stored_time(now)
    }

    /// The next time to store for a due reminder, if its delay after a failure has not ended.
    fn rest_of_delay(&self, reminder: &Reminder, now: Duration) -> Option<Duration> {
        let failures = self.failures.get(&(reminder.key.clone(), Some(reminder.name.clone())))?;
        (now < failures.retry_at).then(|| failures.stored_time(now))
    }

    pub(super) fn on_committed(&mut self, ReminderChange { name, due_ms, fired_serial }: ReminderChange) {
        let is_postponed = fired_serial.is_some() && due_ms.is_some();
        if name.1.is_none() && !self.failures.is_empty() {
            self.failures.retain(|(key, _), _| *key != name.0);
        } else if !is_postponed {
            self.failures.remove(&name);
        }
        self.next_due_ms = self.next_due_ms.min(due_ms.unwrap_or(u64::MAX));
        if let Some(serial) = fired_serial {
            self.firing.remove(&(name.0.clone(), serial));
        }
        if let Some(outdated) = &mut self.outdated {
            outdated.insert(name);
        }
    }
}

/// A reminder that is in an actor's mailbox or handler.
pub(super) struct Firing {
    key: Arc<str>,
    name: Arc<str>,
    serial: u64,
    /// For one that was set in a commit.
    tag: Option<Tag>,
    /// The actor has failed since, perhaps on an earlier message.
    pub(super) has_failed: bool,
}

impl Firing {
    pub(super) fn watch(self, actor: &Hosted, ctx: &mut Context<Owner>) -> Firing {
        let key = self.key.clone();
        let serial = self.serial;
        ctx.pipe(actor.handled(), move |result| Message::Reminded { key, serial, is_handled: result.is_ok() });
        self
    }
}

fn now_ms(ctx: &Context<Owner>) -> u64 {
    ctx.clock().since_epoch().as_millis() as u64
}

impl Owner {
    pub(super) fn read_due_reminders(&mut self, ctx: &mut Context<Self>) {
        if self.reminders.outdated.is_some() {
            return;
        }
        let now_ms = now_ms(ctx);
        let has_reminders = self.tenure.replica.read(|state| state.summary.totals.reminders() > 0);
        if self.handover.is_some() || !has_reminders || now_ms < self.reminders.next_due_ms {
            return self.fire_reminders(Vec::new(), ctx);
        }
        self.reminders.next_due_ms = now_ms + LOOKAHEAD_MS;
        self.reminders.outdated = Some(BTreeSet::new());
        // Those that were sent are still due, and must not hide the others.
        let limit = ScanLimit { rows: SCAN_LIMIT.rows + self.reminders.firing.len(), ..SCAN_LIMIT };
        let scan = self.tenure.replica.read(|state| state.table.scan(rows::due_before(now_ms + LOOKAHEAD_MS), limit));
        let read = async { scan.await?.iter().map(|(row, value)| Ok(Reminder::decode(row, value)?)).collect() };
        ctx.pipe(read, Message::RemindersRead);
    }

    pub(super) fn on_reminders_read(
        &mut self,
        result: Result<Vec<Reminder>, ReadError>,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        self.check_lease()?;
        let now_ms = now_ms(ctx);
        let outdated = self.reminders.outdated.take().unwrap_or_default();
        let mut reminders = result.unwrap_or_else(|error| {
            tracing::warn!("cannot read the reminders: {error}; will retry");
            self.reminders.next_due_ms = now_ms + RETRY_DELAY.as_millis() as u64;
            Vec::new()
        });
        if let Some(first) = reminders.first() {
            self.reminders.next_due_ms = self.reminders.next_due_ms.min(first.due_ms);
        }
        reminders.retain(|Reminder { key, name, due_ms, serial, .. }| {
            let has_changed =
                outdated.contains(&(key.clone(), None)) || outdated.contains(&(key.clone(), Some(name.clone())));
            let is_firing = self.reminders.firing.contains(&(key.clone(), *serial));
            *due_ms <= now_ms && !has_changed && !is_firing && self.handover.is_none()
        });
        self.fire_reminders(reminders, ctx);
        Ok(())
    }

    fn fire_reminders(&mut self, due: Vec<Reminder>, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        let mut were_paused = mem::take(&mut self.reminders.paused);
        for reminder in due {
            if let Some(time) = self.reminders.rest_of_delay(&reminder, ctx.clock().since_epoch()) {
                self.move_reminder(reminder.key, reminder.name, reminder.serial, time.as_millis() as u64, ctx);
                continue;
            }
            let since = were_paused.get(&reminder.key).copied().unwrap_or(now);
            match self.actors.get(&reminder.key) {
                Some(activation) if activation.reminder.is_some() || !activation.is_running() => {}
                // A queued commit may cancel it too.
                Some(activation) if (!activation.actor.is_idle() || activation.writes > 0) && now < since + MAX_PAUSE => {
                    self.reminders.paused.insert(reminder.key, since);
                }
                _ => self.fire(reminder, ctx),
            }
        }
        were_paused.retain(|key, _| !self.reminders.is_paused(key));
        for key in were_paused.keys() {
            let Some(activation) = self.actors.get_mut(key) else { continue };
            for request in mem::take(&mut activation.waiting) {
                self.deliver(request, ctx);
            }
        }
        if !self.reminders.paused.is_empty() {
            ctx.after(IDLE_CHECK_INTERVAL, "paused", Message::Tick);
        }
    }

    fn fire(&mut self, Reminder { key, name, serial, message, stamp, .. }: Reminder, ctx: &mut Context<Self>) {
        let keyed = self.tenure.keyed.clone();
        let tag = stamp.map(|stamp| self.tenure.tags.add(Cause::Reminder { name: name.clone(), serial }, stamp.id));
        let firing = Firing { key: key.clone(), name, serial, tag, has_failed: false };
        let delivered = self.activate(&key, ctx).and_then(|activation| {
            let deliver =
                || keyed.factory.deliver(&activation.actor, &message, None, None, firing.tag.as_ref().map(Tag::number));
            with_span(stamp.and_then(|stamp| stamp.span), deliver).map(|()| activation)
        });
        match delivered {
            Ok(activation) => activation.reminder = Some(firing.watch(&activation.actor, ctx)),
            Err(AskError::Full | AskError::NoSuchActor) => return,
            Err(cause) => {
                tracing::warn!(?key, name = ?firing.name, "cannot send a reminder: {cause}; will retry");
                self.postpone_reminder(firing, Blame::Handler, ctx);
            }
        }
        self.reminders.firing.insert((key, serial));
    }

    /// If the actor has exited instead, its exit reason decides.
    pub(super) fn on_reminded(&mut self, key: &Arc<str>, serial: u64, is_handled: bool, ctx: &mut Context<Self>) {
        if is_handled
            && let Some(activation) = self.actors.get_mut(key)
            && let Some(firing) = activation.reminder.take_if(|firing| firing.serial == serial)
        {
            if firing.is_unfinished() {
                self.reminders.held.entry(key.clone()).or_default().push(firing);
            } else if firing.has_failed {
                self.postpone_reminder(firing, Blame::Handler, ctx);
            } else {
                self.complete_reminder(firing, ctx);
            }
        }
    }

    pub(super) fn complete_reminder(&mut self, firing: Firing, ctx: &mut Context<Self>) {
        self.settle_reminder(firing, None, ctx);
    }

    pub(super) fn postpone_reminder(&mut self, firing: Firing, blame: Blame, ctx: &mut Context<Self>) {
        if firing.tag.as_ref().is_some_and(|tag| tag.delivery.is_recorded()) {
            return self.complete_reminder(firing, ctx);
        }
        let now = ctx.clock().since_epoch();
        let retry_at = match blame {
            Blame::Handler => self.reminders.on_failure((firing.key.clone(), Some(firing.name.clone())), now),
            Blame::Circumstances => now + RETRY_DELAY,
        };
        self.settle_reminder(firing, Some(retry_at.as_millis() as u64), ctx);
    }

    /// Makes the failing reminders of these keys due now. Returns the keys that have any.
    pub(super) fn retry_reminders(&mut self, keys: &BTreeSet<Arc<str>>, ctx: &mut Context<Self>) -> BTreeSet<Arc<str>> {
        let names = BTreeSet::from_iter(self.reminders.failures.keys().filter(|(key, _)| keys.contains(key)).cloned());
        self.reminders.failures.retain(|name, _| !names.contains(name));
        let retried = BTreeSet::from_iter(names.iter().map(|(key, _)| key.clone()));
        let reading = self.tenure.read(retried.iter().map(|key| rows::index(key)).collect());
        let keys = retried.clone();
        let read = async move {
            let mut failing = Vec::new();
            for (key, index) in keys.into_iter().zip(reading.await?) {
                let mut entries = IndexEntry::decode_all(index.as_deref())?;
                entries.retain(|entry| names.contains(&(key.clone(), Some(entry.name.clone()))));
                failing.extend(entries.into_iter().map(|entry| (key.clone(), entry)));
            }
            Ok(failing)
        };
        ctx.pipe(read, Message::FailingRemindersRead);
        retried
    }

    /// False if none of the key's reminders has failed.
    pub(super) fn drop_failing_reminder(&mut self, key: &Arc<str>, caller: &str, ctx: &mut Context<Self>) -> bool {
        let failing = self.reminders.failures_of(key).into_iter().max_by_key(|(_, failures)| *failures);
        let Some((name, _)) = failing else { return false };
        let actor = actor_name(&self.tenure.keyed.public_name, key);
        tracing::info!(target: "audit", caller, ?actor, ?name, "drop a failing reminder");
        let operation = Operation::Change { key: key.clone(), change: Change::Cancel { name }, effects: None };
        self.write(PendingWrite::own(operation), ctx);
        true
    }

    pub(super) fn on_failing_reminders_read(
        &mut self,
        result: Result<Vec<(Arc<str>, IndexEntry)>, ReadError>,
        ctx: &mut Context<Self>,
    ) {
        let failing = result.unwrap_or_else(|cause| {
            tracing::warn!("cannot read the failing reminders: {cause}; they keep their times");
            Vec::new()
        });
        let now_ms = now_ms(ctx);
        for (key, IndexEntry { name, serial, .. }) in failing {
            self.move_reminder(key, name, serial, now_ms, ctx);
        }
    }

    /// Gives a reminder another time, unless it has been sent.
    fn move_reminder(&mut self, key: Arc<str>, name: Arc<str>, serial: u64, due_ms: u64, ctx: &mut Context<Self>) {
        // Marked as sent, it is not sent under its old serial, which its handler's write would then fail to remove.
        if self.reminders.firing.insert((key.clone(), serial)) {
            let change = Change::Fired { name, serial, retry_at_ms: Some(due_ms) };
            self.write(PendingWrite::own(Operation::Change { key, change, effects: None }), ctx);
        }
    }

    fn settle_reminder(
        &mut self,
        Firing { key, name, serial, .. }: Firing,
        retry_at_ms: Option<u64>,
        ctx: &mut Context<Self>,
    ) {
        let change = Change::Fired { name, serial, retry_at_ms };
        self.write(PendingWrite::own(Operation::Change { key, change, effects: None }), ctx);
    }
}
