//! Settles the outboxes of a backup, so that it can be restored with any number of partitions.
//!
//! Serials and marks belong to pairs of partitions. So each file says how far its outbox has arrived at each receiver. A restore
//! keeps only the later messages, gives them new serials, and drops all marks.

use std::collections::BTreeMap;

use libprocess::prelude::*;
use libprocess_raft::internal::table::{RowChange, Rows};
use serde_bytes::ByteBuf;

use crate::{
    protocol::partition_of,
    state::mail::{self, OutboxKey, Outgoing},
};

/// The marks of one partition, by the keys of their rows.
#[derive(Default)]
pub(super) struct Marks(BTreeMap<ByteBuf, u64>);

impl Marks {
    pub(super) fn note(&mut self, rows: &Rows) -> Result<(), String> {
        for (row, change) in rows.iter().filter(|(row, _)| row.first() == Some(&mail::MARK)) {
            self.0.insert(row.clone(), mail::decode(change.bytes())?);
        }
        Ok(())
    }

    /// The last serial that has arrived from a partition.
    fn of(&self, type_name: &str, partition: u32) -> u64 {
        self.0.get(&ByteBuf::from(mail::mark_row(type_name, partition))).copied().unwrap_or(0)
    }
}

/// The marks of all partitions in a backup, by type and in the order of their numbers.
pub(super) type AllMarks<'a> = BTreeMap<&'a str, Vec<&'a Marks>>;

/// By type, the last serial of one outbox that each of the type's partitions has.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Arrived(BTreeMap<String, Vec<u64>>);

impl Arrived {
    pub(super) fn from_partition(type_name: &str, partition: u32, receivers: &AllMarks<'_>) -> Arrived {
        let mut arrived = Arrived::default();
        for (receiver, marks) in receivers {
            arrived.0.insert((*receiver).to_owned(), marks.iter().map(|marks| marks.of(type_name, partition)).collect());
        }
        arrived
    }

    fn has(&self, message: &OutboxKey<'_>) -> bool {
        let marks = self.0.get(message.type_name).map_or(&[][..], Vec::as_slice);
        marks.get(partition_of(message.key, marks.len() as u32) as usize).is_some_and(|mark| message.serial <= *mark)
    }
}

/// Collects the outbox of the file that is being restored.
#[derive(Default)]
pub(super) struct Outboxes {
    /// Messages and their formats.
    rows: BTreeMap<Vec<u8>, RowChange>,
    last_serial: u64,
}

impl Outboxes {
    /// Takes the rows that belong to a partition, and leaves those that belong to a key.
    pub(super) fn take_from(&mut self, rows: &mut Rows) {
        for (row, change) in
            rows.extract_if(.., |(row, _)| matches!(row.first(), Some(&(mail::OUTBOX | mail::FORMAT | mail::MARK))))
        {
            if change == RowChange::Delete || row.first() == Some(&mail::MARK) {
                self.rows.remove(row.as_slice());
            } else {
                self.rows.insert(row.into_vec(), change);
            }
        }
    }

    /// At the end of a file, returns the rows that each sending key needs in its partition.
    pub(super) fn settle(&mut self, arrived: &Arrived) -> Result<Vec<(String, Rows)>, String> {
        let rows = std::mem::take(&mut self.rows);
        let mut settled = Vec::new();
        for (row, value) in rows.range(mail::all(mail::OUTBOX)) {
            let message = OutboxKey::decode(row)?;
            if arrived.has(&message) {
                continue;
            }
            let outgoing: Outgoing = mail::decode(value.bytes())?;
            let format_row = mail::format_row(outgoing.format);
            let format = rows.get(&format_row).ok_or("the format of a stored message is missing")?;
            self.last_serial += 1;
            let row = OutboxKey { serial: self.last_serial, ..message }.encode();
            settled
                .push((outgoing.from.to_string(), vec![(format_row.into(), format.clone()), (row.into(), value.clone())]));
        }
        Ok(settled)
    }
}
