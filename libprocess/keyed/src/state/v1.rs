//! The commands and snapshots of release 0.4.0, whose replicas hold all rows in memory.

use std::{collections::BTreeMap, sync::Arc};

use libprocess::{codec, prelude::*};
use libprocess_raft::table::{RowChange, Rows};
use serde_bytes::ByteBuf;

use super::{
    Change, Editor, Extent, Outcome, Summary, Totals, history,
    rows::{self, IndexEntry},
};
use crate::{
    errors::Damage,
    formats::{Encoded, Formats},
};

/// A snapshot must fit in one message.
pub(crate) const MAX_PARTITION_BYTES: u64 = 60 << 20;

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.command", version = 1)]
pub(crate) enum Command {
    /// Begins a new epoch, which fences off the previous owner.
    Claim,
    Write {
        epoch: u64,
        max_bytes: u64,
        new_formats: Formats,
        changes: Vec<(Arc<str>, Change)>,
    },
}

pub(super) fn write(state: &mut super::State, changes: Vec<(Arc<str>, Change)>, max_bytes: u64) -> Vec<Outcome> {
    let super::State { summary: Summary { totals, .. }, table } = state;
    let mut outcomes = Vec::new();
    for (key, change) in changes {
        let mut extent = Extent::of(table.in_memory(&rows::history(&key)));
        let mut rows = Rows::new();
        outcomes.push(
            Editor { key: &key, extent: &mut extent, totals, max_bytes, table, rows: &mut rows, stamp: None }.apply(change),
        );
        table.apply(rows);
    }
    outcomes
}

#[derive(Serialize, Deserialize)]
pub(crate) struct State {
    epoch: u64,
    formats: Formats,
    histories: BTreeMap<Box<str>, History>,
    history_bytes: u64,
    reminders: Reminders,
}

impl Wire for State {
    const NAME: &'static str = "libprocess.keyed.state";
    const VERSION: u16 = Command::VERSION;
}

#[derive(Serialize, Deserialize)]
struct History {
    bytes: ByteBuf,
    compacted_len: usize,
}

#[derive(Serialize, Deserialize)]
struct Reminders {
    all: BTreeMap<ReminderId, Reminder>,
    last_serial: u64,
    bytes: u64,
    count_by_version: BTreeMap<u16, u64>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct ReminderId {
    key: Arc<str>,
    name: Arc<str>,
}

#[derive(Serialize, Deserialize)]
struct Reminder {
    due_ms: u64,
    serial: u64,
    message: Encoded,
}

impl State {
    pub(super) fn of(state: &super::State) -> Result<State, Damage> {
        let mut histories = BTreeMap::new();
        let mut all = BTreeMap::new();
        for (row, value) in state.table.all_in_memory() {
            if row.first() == Some(&rows::HISTORY) {
                let (compacted_len, events) = history::split(value);
                histories.insert(rows::actor_key(row)?.into(), History { bytes: events.to_vec().into(), compacted_len });
            } else if row.first() == Some(&rows::DUE) {
                let rows::Reminder { key, name, due_ms, serial, message, .. } = rows::Reminder::decode(row, value)?;
                all.insert(ReminderId { key, name }, Reminder { due_ms, serial, message });
            }
        }
        let Summary { epoch, formats, totals } = &state.summary;
        let reminders = Reminders {
            all,
            last_serial: totals.last_serial,
            bytes: totals.reminder_bytes,
            count_by_version: totals.reminders_by_version.clone(),
        };
        Ok(State { epoch: *epoch, formats: formats.clone(), histories, history_bytes: totals.history_bytes, reminders })
    }

    pub(crate) fn decode(snapshot: &[u8]) -> Result<(Summary, Rows), Damage> {
        let State { epoch, formats, histories, reminders, .. } = codec::decode(snapshot).map_err(Damage::Snapshot)?;
        let mut totals = Totals { last_serial: reminders.last_serial, ..Totals::default() };
        let mut rows = Rows::new();
        for (key, History { bytes, compacted_len }) in histories {
            totals.resize_history(&key, 0, bytes.len());
            let value = [&history::header(compacted_len), bytes.as_slice()].concat();
            rows.push((rows::history(&key).into(), RowChange::put(value)));
        }
        let mut indexes: BTreeMap<Arc<str>, Vec<IndexEntry>> = BTreeMap::new();
        for (ReminderId { key, name }, Reminder { due_ms, serial, message }) in reminders.all {
            let reminder = rows::Reminder { key, name, due_ms, serial, message, stamp: None };
            let entry = reminder.index_entry();
            totals.add_reminder(&reminder.key, &entry);
            rows.push(reminder.row());
            indexes.entry(reminder.key).or_default().push(entry);
        }
        rows.extend(indexes.iter().map(|(key, entries)| IndexEntry::row_of_all(key, entries)));
        Ok((Summary { epoch, formats, totals }, rows))
    }
}
