//! Settles the outboxes of a backup, so that it can be restored with any number of partitions.
//!
//! Serials and marks belong to pairs of partitions. So each file says how far its outbox has arrived at each receiver. A restore
//! keeps only the later messages, gives them new serials, and drops all marks.

use std::{collections::BTreeMap, sync::Arc};

use libprocess::prelude::*;
use libprocess_raft::table::{RowChange, Rows};
use serde_bytes::ByteBuf;

use crate::{
    errors::Damage,
    protocol::partition_of,
    state::mail::{self, OutboxKey, Outgoing},
};

/// The marks of one partition, by the keys of their rows.
#[derive(Default)]
pub(super) struct Marks(BTreeMap<ByteBuf, u64>);

impl Marks {
    pub(super) fn note(&mut self, rows: &Rows) -> Result<(), Damage> {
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

/// What a first pass over a file learns of its outbox, which may be larger than the memory. A second pass restores it.
///
/// Deletions need no attention, because a message is deleted only after it has arrived.
#[derive(Default)]
pub(super) struct Outbox {
    formats: BTreeMap<ByteBuf, RowChange>,
    /// The lowest and the highest serial. `None` if there are no messages.
    serials: Option<(u64, u64)>,
    pub(super) arrived: Arrived,
}

impl Outbox {
    /// Takes the rows that belong to a partition, and leaves those that belong to a key.
    pub(super) fn take_from(&mut self, rows: &mut Rows) -> Result<(), Damage> {
        for (row, change) in
            rows.extract_if(.., |(row, _)| matches!(row.first(), Some(&(mail::OUTBOX | mail::FORMAT | mail::MARK))))
        {
            if row.first() == Some(&mail::FORMAT) {
                self.formats.insert(row, change);
            } else if is_message(&row, &change) {
                let serial = OutboxKey::decode(&row)?.serial;
                let (lowest, highest) = self.serials.unwrap_or((serial, serial));
                self.serials = Some((lowest.min(serial), highest.max(serial)));
            }
        }
        Ok(())
    }

    /// The number of new serials that its messages take.
    pub(super) fn span(&self) -> u64 {
        self.serials.map_or(0, |(lowest, highest)| highest - lowest + 1)
    }

    /// Returns the rows that each sending key needs in its partition. Their serials are above `base`, and keep their order.
    pub(super) fn settle(&self, rows: Rows, base: u64) -> Result<Vec<(Arc<str>, Rows)>, Damage> {
        let Some((lowest, _)) = self.serials else { return Ok(Vec::new()) };
        let mut settled = Vec::new();
        for (row, value) in rows.into_iter().filter(|(row, change)| is_message(row, change)) {
            let message = OutboxKey::decode(&row)?;
            if self.arrived.has(&message) {
                continue;
            }
            let outgoing: Outgoing = mail::decode(value.bytes())?;
            let format_row = ByteBuf::from(mail::format_row(outgoing.format));
            let format = self.formats.get(&format_row).ok_or(Damage::Missing)?.clone();
            let row = OutboxKey { serial: base + 1 + (message.serial - lowest), ..message }.encode();
            settled.push((outgoing.from, vec![(format_row, format), (row.into(), value)]));
        }
        Ok(settled)
    }
}

fn is_message(row: &[u8], change: &RowChange) -> bool {
    row.first() == Some(&mail::OUTBOX) && *change != RowChange::Delete
}
