//! Turns the operations of one round into rows, for a partition on disk. Each operation applies whole, or not at all.

mod streams;

use std::{mem, sync::Arc, time::Duration};

use libprocess::{
    WireType,
    prelude::{Deserialize, Serialize},
};
use libprocess_raft::table::{RowChange, Rows, Table};

pub(crate) use self::streams::{Import, NewItem, Progress, StreamEdit, Swept, Upkeep};
use super::{
    Change, Editor, Extent, Outcome, Totals,
    mail::{self, Count, OutboxKey, Outgoing, Receipt, Stamp},
    rows::{self, encode},
    stream,
};
use crate::{
    config::Limits,
    errors::Damage,
    formats::Encoded,
    protocol::{Parcel, Shipment},
    tags::{Cause, Delivery},
};

/// It bounds the time in which a new owner counts the keys' backlogs.
const INBOX_LIMIT_WITH_BACKLOGS: Count = Count { rows: 1_000_000, bytes: 256 << 20 };
/// An inbox takes this much even on a full volume, since handling messages may be what frees it.
const INBOX_RESERVE: Count = Count { rows: 64, bytes: 64 << 10 };
/// More than the row of a stored message or a receipt takes beside the user's data and keys.
const ROW_OVERHEAD: usize = 160;

/// The parts of an inbox that do not count against its limit.
#[derive(Clone, Copy, Default)]
pub(crate) struct Exempt {
    pub(crate) backlogs: Count,
    /// The messages that actors have stashed, or whose work they have piped. They may be waiting for later ones.
    pub(crate) held: Count,
}

/// What an import does if its key has events or reminders.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Overwrite {
    Refuse,
    Replace,
}

pub(crate) enum Operation {
    Change {
        key: Arc<str>,
        change: Change,
        effects: Option<Arc<Effects>>,
    },
    /// Adds the messages that have not arrived before to the inbox, as far as they fit.
    Receive(Shipment),
    /// Deletes stored messages or receipts, if they exist.
    Remove(Vec<Vec<u8>>),
    SetReply {
        receipt: Vec<u8>,
        reply: Encoded,
    },
    Put {
        row: Vec<u8>,
        value: RowChange,
    },
    Upkeep(Upkeep),
}

/// What is stored together with a key's events.
#[derive(Default)]
pub(crate) struct Effects {
    pub(crate) sends: Vec<Send>,
    /// Each is a `Remind` with a stamp, or a `Cancel`.
    pub(crate) reminders: Vec<(Change, Option<Stamp>)>,
    /// The type of those reminders.
    pub(crate) reminder_wire: Option<&'static WireType>,
    /// The message that takes effect with this write.
    pub(crate) delivery: Option<Arc<Delivery>>,
    /// For its receipt.
    pub(crate) reply: Option<Encoded>,
    /// For an import, which leaves nothing of the key's events and reminders.
    pub(crate) overwrite: Option<Overwrite>,
    pub(crate) stream: Option<StreamEdit>,
}

pub(crate) struct Send {
    pub(crate) type_name: Arc<str>,
    pub(crate) key: Arc<str>,
    pub(crate) wire: &'static WireType,
    pub(crate) outgoing: Outgoing,
}

impl Effects {
    pub(crate) fn size(&self) -> usize {
        let sends = self.sends.iter().map(|send| send.outgoing.message.bytes.len() + send.key.len());
        let reminders = self.reminders.iter().map(|(change, _)| change.size());
        sends.chain(reminders).chain(self.stream.iter().map(StreamEdit::size)).sum()
    }

    /// The approximate size of its rows.
    pub(crate) fn weight(&self) -> usize {
        let senders: usize = self.sends.iter().map(|send| send.outgoing.from.len()).sum();
        let reply = self.reply.as_ref().map_or(0, |reply| reply.bytes.len());
        let items = self.stream.as_ref().map_or(0, StreamEdit::overhead);
        self.size() + senders + reply + items + (self.sends.len() + self.reminders.len()) * ROW_OVERHEAD
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.delivery.is_none() && self.sends.is_empty() && self.reminders.is_empty() && self.stream.is_none()
    }

    pub(crate) fn affects_reminders(&self) -> bool {
        let is_reminded = self.delivery.as_ref().is_some_and(|delivery| matches!(delivery.cause, Cause::Reminder { .. }));
        is_reminded || !self.reminders.is_empty() || self.overwrite.is_some()
    }
}

impl Operation {
    /// The approximate size of its rows.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Operation::Change { change, effects, .. } => {
                change.size() + effects.as_ref().map_or(0, |effects| effects.weight())
            }
            Operation::Receive(shipment) => {
                let weight = |parcel: &Parcel| parcel.incoming.message.bytes.len() + parcel.key.len() + ROW_OVERHEAD;
                shipment.parcels.iter().map(weight).sum()
            }
            Operation::Remove(rows) => rows.iter().map(Vec::len).sum(),
            Operation::SetReply { reply, .. } => reply.bytes.len(),
            Operation::Put { value, .. } => value.bytes().len(),
            Operation::Upkeep(upkeep) => upkeep.weight(),
        }
    }

    pub(crate) fn effects(&self) -> Option<&Effects> {
        match self {
            Operation::Change { effects, .. } => effects.as_deref(),
            _ => None,
        }
    }

    /// The message that takes effect with it.
    pub(crate) fn delivery(&self) -> Option<&Arc<Delivery>> {
        self.effects()?.delivery.as_ref()
    }

    /// The row that lists its key's reminders, if it reads or changes those.
    pub(crate) fn reminder_index(&self) -> Option<Vec<u8>> {
        let Operation::Change { key, change, .. } = self else { return None };
        let is_affected = change.affects_reminders() || self.effects().is_some_and(Effects::affects_reminders);
        is_affected.then(|| rows::index(key))
    }

    /// Whether it deletes all events and reminders of a key.
    pub(crate) fn clears_key(&self) -> bool {
        let Operation::Change { change, effects, .. } = self else { return false };
        matches!(change, Change::Forget) || effects.as_ref().is_some_and(|effects| effects.overwrite.is_some())
    }

    /// The rows that a [`Batch`] must have for it, apart from those of postponed reminders and of streams.
    pub(crate) fn reads(&self) -> Vec<Vec<u8>> {
        match self {
            Operation::Change { .. } => {
                let mut reads = Vec::from_iter(self.reminder_index());
                if let Some(Cause::Stored { row } | Cause::Call { row, .. }) =
                    self.delivery().map(|delivery| &delivery.cause)
                {
                    reads.push(row.clone());
                }
                reads
            }
            Operation::Receive(shipment) => vec![mail::mark_row(&shipment.type_name, shipment.partition)],
            Operation::Remove(rows) => rows.clone(),
            Operation::SetReply { receipt, .. } => vec![receipt.clone()],
            Operation::Put { .. } | Operation::Upkeep(_) => Vec::new(),
        }
    }
}

/// An injected fault, which shows that the tests notice a message that arrives twice.
#[cfg(test)]
fn ignores_marks() -> bool {
    crate::tests::IGNORES_MARKS.get()
}

#[cfg(not(test))]
fn ignores_marks() -> bool {
    false
}

pub(crate) struct Batch {
    /// In memory: the rows that the operations read, as the earlier ones have left them.
    pub(crate) table: Table,
    pub(crate) totals: Totals,
    pub(crate) rows: Rows,
    pub(crate) max_bytes: u64,
    pub(crate) limits: Limits,
    pub(crate) exempt: Exempt,
    /// Whether a partition that this one ships to, directly or not, has a congested outbox.
    pub(crate) is_congested: bool,
    /// Since the Unix epoch.
    pub(crate) now: Duration,
    pub(crate) receipt_lifetime: Duration,
    /// Those of the program, for a partition that gets its first item.
    pub(crate) projections: Vec<Arc<str>>,
}

impl Batch {
    /// `extent` is that of the operation's key, if it has one.
    pub(crate) fn apply(&mut self, operation: Operation, extent: &mut Extent) -> Outcome {
        let first_row = self.rows.len();
        let outcome = match operation {
            Operation::Change { key, change, effects: None } if !self.has_stream_to_forget(&key, &change) => {
                self.editor(&key, extent, None, self.max_bytes).apply(change)
            }
            operation => self.apply_whole(operation, extent),
        };
        let may_be_read = self.rows[first_row..].iter().filter(|(row, _)| !matches!(row[0], rows::HISTORY | stream::ENTRY));
        self.table.apply(may_be_read.cloned().collect());
        outcome
    }

    fn has_stream_to_forget(&self, key: &str, change: &Change) -> bool {
        matches!(change, Change::Forget) && self.has_stream(key)
    }

    /// Like [`Batch::apply`], without the partition's limits. Those held when the operation was admitted, and may have shrunk since.
    pub(crate) fn apply_admitted(&mut self, operation: Operation, extent: &mut Extent) -> Outcome {
        let max_bytes = mem::replace(&mut self.max_bytes, u64::MAX);
        let outbox_limit = mem::replace(&mut self.limits.outbox, Count { rows: u64::MAX, bytes: u64::MAX });
        let is_congested = mem::take(&mut self.is_congested);
        let outcome = self.apply(operation, extent);
        self.max_bytes = max_bytes;
        self.limits.outbox = outbox_limit;
        self.is_congested = is_congested;
        outcome
    }

    fn apply_whole(&mut self, operation: Operation, extent: &mut Extent) -> Outcome {
        let (totals, old_extent, first_row) = (self.totals.clone(), *extent, self.rows.len());
        let result = match operation {
            Operation::Change { key, change, effects } => self.commit(&key, change, &effects.unwrap_or_default(), extent),
            Operation::Receive(shipment) => self.receive(shipment),
            Operation::Remove(rows) => rows.iter().try_for_each(|row| self.remove(row)).map(|()| Outcome::Done),
            Operation::SetReply { receipt, reply } => self.set_reply(&receipt, reply),
            Operation::Put { row, value } => self.put(row, value).map(|()| Outcome::Done),
            Operation::Upkeep(upkeep) => self.keep_up(upkeep).map(|()| Outcome::Done),
        };
        let outcome = result.unwrap_or(Outcome::Damaged);
        if !outcome.is_success() {
            self.totals = totals;
            *extent = old_extent;
            self.rows.truncate(first_row);
        }
        outcome
    }

    fn editor<'a>(
        &'a mut self,
        key: &'a Arc<str>,
        extent: &'a mut Extent,
        table: Option<&'a Table>,
        max_bytes: u64,
    ) -> Editor<'a> {
        Editor {
            key,
            extent,
            totals: &mut self.totals,
            max_bytes,
            table: table.unwrap_or(&self.table),
            rows: &mut self.rows,
            stamp: None,
        }
    }

    fn commit(&mut self, key: &Arc<str>, change: Change, effects: &Effects, extent: &mut Extent) -> Result<Outcome, Damage> {
        // On a full volume, a handler may still use the space of the message that it removes.
        let max_bytes = self.totals.bytes().max(self.max_bytes);
        let forgets = matches!(change, Change::Forget);
        let mut changes = Vec::new();
        let cause = effects.delivery.as_ref().map(|delivery| &delivery.cause);
        match cause {
            Some(Cause::Stored { row }) => self.remove(row)?,
            Some(Cause::Reminder { name, serial }) => {
                changes.push((Change::Fired { name: name.clone(), serial: *serial, retry_at_ms: None }, None));
            }
            Some(Cause::Call { row, .. }) if self.table.in_memory(row).is_some() => return Ok(Outcome::Repeated),
            Some(Cause::Call { .. }) | None => {}
        }
        let is_draining = matches!(cause, Some(Cause::Stored { .. }));
        if !effects.sends.is_empty() && !is_draining {
            if self.totals.mail.outbox.reaches(self.limits.outbox) {
                return Ok(Outcome::OutboxFull);
            }
            if self.is_congested {
                return Ok(Outcome::Congested);
            }
        }
        match effects.overwrite {
            Some(Overwrite::Replace) => changes.push((Change::Forget, None)),
            Some(Overwrite::Refuse) if extent.len > 0 || self.table.in_memory(&rows::index(key)).is_some() => {
                return Ok(Outcome::Occupied);
            }
            Some(Overwrite::Refuse) | None => {}
        }

        changes.push((change, None));
        changes.extend(effects.reminders.iter().cloned());
        let outcome = self.apply_changes(key, changes, extent, max_bytes);
        if !outcome.is_success() {
            return Ok(outcome);
        }
        if forgets {
            self.forget_stream(key)?;
        } else if let Some(edit) = &effects.stream
            && self.edit_stream(key, edit)? == Outcome::Occupied
        {
            return Ok(Outcome::Occupied);
        }
        for Send { type_name, key, outgoing, .. } in &effects.sends {
            let serial = self.next_outbox_serial();
            self.put(OutboxKey { serial, type_name, key }.encode(), encode(outgoing))?;
        }
        let early_reply = || effects.delivery.as_ref()?.stored_reply.lock().clone();
        let reply = effects.reply.clone().or_else(early_reply);
        if let Some(Cause::Call { row, fingerprint, .. }) = cause {
            let expires_ms = (self.now + self.receipt_lifetime).as_millis() as u64;
            self.put(mail::expiry_row(expires_ms, row), RowChange::put(mail::expiry_value(self.now)))?;
            self.put(row.clone(), encode(&Receipt { expires_ms, fingerprint: *fingerprint, reply: reply.clone() }))?;
        }
        if !forgets && self.totals.bytes() > max_bytes {
            return Ok(Outcome::PartitionFull);
        }
        if let Some(delivery) = &effects.delivery {
            delivery.record();
            *delivery.stored_reply.lock() = reply;
        }
        Ok(outcome)
    }

    /// Each change sees the reminders that the earlier ones have left. The table must not, until all have succeeded.
    fn apply_changes(
        &mut self,
        key: &Arc<str>,
        changes: Vec<(Change, Option<Stamp>)>,
        extent: &mut Extent,
        max_bytes: u64,
    ) -> Outcome {
        let index_row = rows::index(key);
        let mut index = Table::default();
        if let Some(value) = self.table.in_memory(&index_row) {
            index.apply(vec![(index_row.clone().into(), RowChange::put(value.to_vec()))]);
        }
        let mut combined = Outcome::Done;
        let mut last_index = None;
        for (change, stamp) in changes {
            let first_row = self.rows.len();
            let editor = Editor { stamp, ..self.editor(key, extent, Some(&index), max_bytes) };
            match editor.apply(change) {
                Outcome::Done => {}
                Outcome::ShouldCompact => combined = Outcome::ShouldCompact,
                refusal => return refusal,
            }
            if let Some(changed) = self.rows.extract_if(first_row.., |(row, _)| **row == index_row).last() {
                index.apply(vec![changed.clone()]);
                last_index = Some(changed);
            }
        }
        self.rows.extend(last_index);
        combined
    }

    /// It follows the clock, so that receivers also accept the messages of a type whose data was deleted.
    fn next_outbox_serial(&mut self) -> u64 {
        self.totals.last_serial = (self.totals.last_serial + 1).max(self.now.as_micros() as u64);
        self.totals.last_serial
    }

    fn receive(&mut self, shipment: Shipment) -> Result<Outcome, Damage> {
        let mark_row = mail::mark_row(&shipment.type_name, shipment.partition);
        let old_mark = self.table.in_memory(&mark_row).map_or(Ok(0), mail::decode)?;
        let mut mark = old_mark;
        for parcel in shipment.parcels.iter().filter(|parcel| parcel.serial > old_mark || ignores_marks()) {
            if self.is_inbox_full() {
                break;
            }
            self.totals.last_serial += 1;
            self.put(mail::inbox_row(&parcel.key, self.totals.last_serial), encode(&parcel.incoming))?;
            mark = parcel.serial;
        }
        if mark != old_mark {
            self.put(mark_row, encode(&mark))?;
        }
        Ok(Outcome::Received(mark))
    }

    fn is_inbox_full(&self) -> bool {
        let inbox = self.totals.mail.inbox;
        let free = self.max_bytes.saturating_sub(self.totals.bytes());
        let mut limit = self.limits.inbox;
        limit += self.exempt.held;
        // Backlogs must not fill the volume, which would stop the writes of all keys.
        if inbox.bytes < free {
            limit += self.exempt.backlogs;
        }
        (free == 0 && inbox.reaches(INBOX_RESERVE)) || inbox.reaches(limit) || inbox.reaches(INBOX_LIMIT_WITH_BACKLOGS)
    }

    /// Without the space for it, the receipt stays as it is.
    fn set_reply(&mut self, row: &[u8], reply: Encoded) -> Result<Outcome, Damage> {
        let Some(value) = self.table.in_memory(row) else { return Ok(Outcome::Done) };
        if self.totals.bytes() >= self.max_bytes {
            return Ok(Outcome::PartitionFull);
        }
        let receipt = Receipt { reply: Some(reply), ..mail::decode(value)? };
        self.totals.mail.count(row, value, -1)?;
        self.put(row.to_vec(), encode(&receipt))?;
        Ok(Outcome::Done)
    }

    fn put(&mut self, row: Vec<u8>, value: RowChange) -> Result<(), Damage> {
        self.totals.mail.count(&row, value.bytes(), 1)?;
        self.rows.push((row.into(), value));
        Ok(())
    }

    fn remove(&mut self, row: &[u8]) -> Result<(), Damage> {
        let Some(value) = self.table.in_memory(row) else { return Ok(()) };
        if row.first() == Some(&mail::RECEIPT) {
            let expiry = mail::expiry_row(mail::decode::<Receipt>(value)?.expires_ms, row);
            self.rows.push((expiry.into(), RowChange::Delete));
        }
        self.totals.mail.count(row, value, -1)?;
        self.rows.push((row.to_vec().into(), RowChange::Delete));
        Ok(())
    }
}
