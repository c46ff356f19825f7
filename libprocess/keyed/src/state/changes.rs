//! Turns the changes of keys into rows and totals, or refuses them.
//!
//! Replicas of release 0.4.0 apply commands of version 1 beside this code, so the outcomes and the counted sizes must not change.

use std::sync::Arc;

use libprocess::prelude::*;
use libprocess_raft::table::{RowChange, Rows, Table};
use serde_bytes::ByteBuf;

use super::{
    Extent, Totals, history,
    mail::Stamp,
    rows::{self, IndexEntry, Reminder},
};
use crate::{errors::Damage, formats::Encoded};

pub(crate) const MAX_HISTORY_BYTES: usize = 4 << 20;
pub(crate) const MAX_REMINDERS: usize = 64;
/// What a key counts beside its own bytes. A reminder counts four times as much.
const OVERHEAD_BYTES: usize = 64;

/// It is part of the commands of version 1.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Change {
    Append {
        version: u16,
        events: Vec<ByteBuf>,
    },
    Replace {
        version: u16,
        events: Vec<ByteBuf>,
    },
    /// Deletes the key's events and reminders.
    Forget,
    Remind {
        name: Arc<str>,
        due_ms: u64,
        message: Encoded,
    },
    Cancel {
        name: Arc<str>,
    },
    /// Deletes or postpones a reminder, unless its handler has set it again.
    Fired {
        name: Arc<str>,
        serial: u64,
        retry_at_ms: Option<u64>,
    },
}

impl Change {
    /// The approximate size of the user's data.
    pub(crate) fn size(&self) -> usize {
        match self {
            Change::Append { events, .. } | Change::Replace { events, .. } => history::size_of(events),
            Change::Remind { message, .. } => message.bytes.len(),
            Change::Forget | Change::Cancel { .. } | Change::Fired { .. } => 0,
        }
    }

    pub(crate) fn affects_reminders(&self) -> bool {
        !matches!(self, Change::Append { .. } | Change::Replace { .. })
    }

    /// The extent after a change of events, and its outcome in a partition that has the space. `None` for any other change, and
    /// for one that is refused.
    pub(crate) fn predict(&self, extent: Extent) -> Option<(Extent, Outcome)> {
        match self {
            Change::Append { events, .. } => Some(after_append(extent, events)).filter(|(_, outcome)| outcome.is_success()),
            Change::Replace { events, .. } => Some((Extent::of_compacted(events), Outcome::Done)),
            _ => None,
        }
    }
}

fn after_append(before: Extent, events: &[ByteBuf]) -> (Extent, Outcome) {
    let extent = Extent { len: before.len + history::size_of(events), ..before };
    let outcome = if events.is_empty() {
        Outcome::Done
    } else if extent.len > MAX_HISTORY_BYTES {
        Outcome::HistoryFull
    } else if extent.is_long() {
        Outcome::ShouldCompact
    } else {
        Outcome::Done
    };
    (extent, outcome)
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Done,
    ShouldCompact,
    PartitionFull,
    HistoryFull,
    TooManyReminders,
    /// A row cannot be decoded.
    Damaged,
    OutboxFull,
    /// A partition that this one ships to, directly or not, has a congested outbox.
    Congested,
    /// The key of an import has data.
    Occupied,
    /// Another attempt of the call has taken effect.
    Repeated,
    /// For a shipment, the last serial that has arrived from its sender.
    Received(u64),
}

impl Outcome {
    pub(crate) fn is_success(self) -> bool {
        matches!(self, Outcome::Done | Outcome::ShouldCompact | Outcome::Received(_))
    }
}

fn history_size(key: &str, len: usize) -> u64 {
    if len == 0 { 0 } else { (OVERHEAD_BYTES + key.len() + len) as u64 }
}

fn reminder_size(key: &str, entry: &IndexEntry) -> u64 {
    (4 * OVERHEAD_BYTES + key.len() + entry.name.len()) as u64 + u64::from(entry.message_len)
}

impl Totals {
    pub(super) fn resize_history(&mut self, key: &str, before: usize, after: usize) {
        self.history_bytes = self.history_bytes + history_size(key, after) - history_size(key, before);
        self.keys = self.keys + u64::from(after > 0) - u64::from(before > 0);
    }

    pub(super) fn add_reminder(&mut self, key: &str, entry: &IndexEntry) {
        self.reminder_bytes += reminder_size(key, entry);
        *self.reminders_by_version.entry(entry.version).or_default() += 1;
        self.last_serial = self.last_serial.max(entry.serial);
    }

    fn remove_reminder(&mut self, key: &str, entry: &IndexEntry) {
        self.reminder_bytes -= reminder_size(key, entry);
        if let Some(count) = self.reminders_by_version.get_mut(&entry.version) {
            *count -= 1;
        }
        self.reminders_by_version.retain(|_, count| *count > 0);
    }
}

/// Applies one change to one key.
pub(crate) struct Editor<'a> {
    pub(crate) key: &'a Arc<str>,
    pub(crate) extent: &'a mut Extent,
    pub(crate) totals: &'a mut Totals,
    pub(crate) max_bytes: u64,
    /// In memory, it has the key's index row if the change affects reminders, and the row of a reminder that is postponed.
    pub(crate) table: &'a Table,
    /// Gets the changed rows.
    pub(crate) rows: &'a mut Rows,
    /// For a reminder that is set in a commit.
    pub(crate) stamp: Option<Stamp>,
}

impl Editor<'_> {
    pub(crate) fn apply(mut self, change: Change) -> Outcome {
        match change {
            Change::Append { version, events } => self.append(version, &events),
            Change::Replace { version, events } => self.replace(version, &events),
            change => self.change_reminders(change).unwrap_or(Outcome::Damaged),
        }
    }

    fn fits(&self, before: u64, after: u64) -> bool {
        after.saturating_sub(before) <= self.max_bytes.saturating_sub(self.totals.bytes())
    }

    fn history_fits(&self, len: usize) -> bool {
        self.fits(history_size(self.key, self.extent.len), history_size(self.key, len))
    }

    fn write_history(&mut self, extent: Extent, change: RowChange) {
        self.totals.resize_history(self.key, self.extent.len, extent.len);
        *self.extent = extent;
        self.rows.push((rows::history(self.key).into(), change));
    }

    fn append(&mut self, version: u16, events: &[ByteBuf]) -> Outcome {
        let (extent, outcome) = after_append(*self.extent, events);
        if events.is_empty() || !outcome.is_success() {
            return outcome;
        }
        if !self.history_fits(extent.len) {
            return Outcome::PartitionFull;
        }
        let change = match self.extent.len {
            0 => RowChange::put(history::encode(&history::header(0), version, events)),
            _ => RowChange::append(history::encode(&[], version, events)),
        };
        self.write_history(extent, change);
        outcome
    }

    fn replace(&mut self, version: u16, events: &[ByteBuf]) -> Outcome {
        let extent = Extent::of_compacted(events);
        if !self.history_fits(extent.len) {
            return Outcome::PartitionFull;
        }
        let change = match extent.len {
            0 => RowChange::Delete,
            len => RowChange::put(history::encode(&history::header(len), version, events)),
        };
        self.write_history(extent, change);
        Outcome::Done
    }

    fn change_reminders(&mut self, change: Change) -> Result<Outcome, Damage> {
        let mut index = IndexEntry::decode_all(self.table.in_memory(&rows::index(self.key)))?;
        let had_reminders = !index.is_empty();
        match change {
            Change::Remind { name, due_ms, message } => {
                let reminder = self.next_reminder(name, due_ms, message, self.stamp);
                let replaced = match index.iter().find(|entry| entry.name == reminder.name) {
                    Some(old) => reminder_size(self.key, old),
                    None if index.len() >= MAX_REMINDERS => return Ok(Outcome::TooManyReminders),
                    None => 0,
                };
                if !self.fits(replaced, reminder_size(self.key, &reminder.index_entry())) {
                    return Ok(Outcome::PartitionFull);
                }
                self.set_reminder(&mut index, &reminder);
            }
            Change::Cancel { name } => self.remove_reminders(&mut index, |entry| entry.name == name),
            Change::Fired { name, serial, retry_at_ms } => {
                let Some(entry) = index.iter().find(|entry| entry.name == name && entry.serial == serial) else {
                    return Ok(Outcome::Done);
                };
                match retry_at_ms {
                    Some(due_ms) => {
                        let row = entry.row_key(self.key);
                        let fired = Reminder::decode(&row, self.table.in_memory(&row).unwrap_or_default())?;
                        let postponed = self.next_reminder(name, due_ms, fired.message, fired.stamp);
                        self.set_reminder(&mut index, &postponed);
                    }
                    None => self.remove_reminders(&mut index, |entry| entry.name == name),
                }
            }
            Change::Forget => {
                self.write_history(Extent::default(), RowChange::Delete);
                self.remove_reminders(&mut index, |_| true);
            }
            Change::Append { .. } | Change::Replace { .. } => {}
        }
        if had_reminders || !index.is_empty() {
            self.rows.push(IndexEntry::row_of_all(self.key, &index));
        }
        Ok(Outcome::Done)
    }

    fn next_reminder(&self, name: Arc<str>, due_ms: u64, message: Encoded, stamp: Option<Stamp>) -> Reminder {
        Reminder { key: self.key.clone(), name, due_ms, serial: self.totals.last_serial + 1, message, stamp }
    }

    fn set_reminder(&mut self, index: &mut Vec<IndexEntry>, reminder: &Reminder) {
        self.remove_reminders(index, |entry| entry.name == reminder.name);
        let entry = reminder.index_entry();
        self.totals.add_reminder(self.key, &entry);
        index.push(entry);
        self.rows.push(reminder.row());
    }

    fn remove_reminders(&mut self, index: &mut Vec<IndexEntry>, is_removed: impl Fn(&IndexEntry) -> bool) {
        for entry in index.extract_if(.., |entry| is_removed(entry)) {
            self.totals.remove_reminder(self.key, &entry);
            self.rows.push((entry.row_key(self.key).into(), RowChange::Delete));
        }
    }
}
