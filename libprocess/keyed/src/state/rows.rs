//! The rows of a partition. The first byte of a row's key is its kind. Stored messages and receipts are in [`mail`],
//! and streams in [`stream`].
//!
//! | Key | Value |
//! |---|---|
//! | `h` KEY | The key's [history](super::history) |
//! | `i` KEY | An [`IndexEntry`] for each of its reminders |
//! | `d` DUE SERIAL KEY | A reminder's name, message and stamp. The numbers are big-endian, so the rows are in the order of their times. |

use std::{ops::Range, sync::Arc};

use libprocess::{codec, prelude::*};
use libprocess_raft::table::RowChange;
use serde_bytes::ByteBuf;

use super::{Extent, Totals, mail, stream};
use crate::{errors::Damage, formats::Encoded};

pub(super) const HISTORY: u8 = b'h';
pub(super) const INDEX: u8 = b'i';
pub(super) const DUE: u8 = b'd';

pub(crate) fn history(key: &str) -> Vec<u8> {
    [&[HISTORY], key.as_bytes()].concat()
}

pub(crate) fn index(key: &str) -> Vec<u8> {
    [&[INDEX], key.as_bytes()].concat()
}

fn due(due_ms: u64, serial: u64, key: &str) -> Vec<u8> {
    [&[DUE][..], &due_ms.to_be_bytes(), &serial.to_be_bytes(), key.as_bytes()].concat()
}

/// The rows of the reminders that are due before a time.
pub(crate) fn due_before(time_ms: u64) -> Range<Vec<u8>> {
    vec![DUE]..due(time_ms, 0, "")
}

pub(crate) fn all() -> Range<Vec<u8>> {
    vec![0]..vec![u8::MAX]
}

/// The key of the actor that a row belongs to.
pub(crate) fn actor_key(row: &[u8]) -> Result<&str, Damage> {
    let key = match row {
        [HISTORY | INDEX, key @ ..] => Some(key),
        [DUE, rest @ ..] => rest.get(16..),
        [stream::HEAD | stream::ENTRY | stream::GARBAGE | stream::PENDING, ..] => return stream::actor_key(row),
        _ => return mail::actor_key(row),
    };
    key.and_then(|key| str::from_utf8(key).ok()).ok_or(Damage::Key)
}

pub(crate) fn encode(value: &impl Serialize) -> RowChange {
    RowChange::put(codec::encode(value).expect("a row is far smaller than the codec's limit"))
}

fn decode<T: serde::de::DeserializeOwned>(value: &[u8]) -> Result<T, Damage> {
    codec::decode(value).map_err(Damage::Reminder)
}

/// A reminder without its message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct IndexEntry {
    pub(crate) name: Arc<str>,
    pub(crate) due_ms: u64,
    pub(crate) serial: u64,
    pub(crate) version: u16,
    pub(crate) message_len: u32,
}

impl IndexEntry {
    pub(crate) fn decode_all(row: Option<&[u8]>) -> Result<Vec<IndexEntry>, Damage> {
        row.map_or(Ok(Vec::new()), decode)
    }

    pub(super) fn row_of_all(key: &str, entries: &[IndexEntry]) -> (ByteBuf, RowChange) {
        (index(key).into(), if entries.is_empty() { RowChange::Delete } else { encode(&entries) })
    }

    /// The key of the row with its message.
    pub(crate) fn row_key(&self, key: &str) -> Vec<u8> {
        due(self.due_ms, self.serial, key)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Reminder {
    pub(crate) key: Arc<str>,
    pub(crate) name: Arc<str>,
    /// Since the Unix epoch.
    pub(crate) due_ms: u64,
    /// Tells it from an earlier one with the same key and name.
    pub(crate) serial: u64,
    pub(crate) message: Encoded,
    /// Only one that was set in a commit has it.
    pub(crate) stamp: Option<mail::Stamp>,
}

impl Reminder {
    pub(crate) fn decode(row: &[u8], value: &[u8]) -> Result<Reminder, Damage> {
        let key = actor_key(row)?.into();
        let number = |at: usize| row.get(at..)?.first_chunk().copied().map(u64::from_be_bytes);
        let (due_ms, serial) = number(1).zip(number(9)).ok_or(Damage::Key)?;
        let (name, message, stamp) = decode(value)?;
        Ok(Reminder { key, name, due_ms, serial, message, stamp })
    }

    pub(super) fn row(&self) -> (ByteBuf, RowChange) {
        (due(self.due_ms, self.serial, &self.key).into(), encode(&(&self.name, &self.message, self.stamp)))
    }

    pub(super) fn index_entry(&self) -> IndexEntry {
        IndexEntry {
            name: self.name.clone(),
            due_ms: self.due_ms,
            serial: self.serial,
            version: self.message.version,
            message_len: self.message.bytes.len() as u32,
        }
    }
}

impl Totals {
    /// Counts a stored row.
    pub(crate) fn add_row(&mut self, row: &[u8], value: &[u8]) -> Result<(), Damage> {
        match row.first() {
            Some(&HISTORY) => self.resize_history(actor_key(row)?, 0, Extent::of(Some(value)).len),
            Some(&INDEX) => {
                let key = actor_key(row)?;
                for entry in IndexEntry::decode_all(Some(value))? {
                    self.add_reminder(key, &entry);
                }
            }
            Some(&(mail::INBOX | mail::OUTBOX)) => {
                let is_inbox = row[0] == mail::INBOX;
                let serial = if is_inbox { mail::decode_inbox_row(row)?.1 } else { mail::OutboxKey::decode(row)?.serial };
                self.mail.count(row, value, 1)?;
                self.last_serial = self.last_serial.max(serial);
            }
            Some(&(stream::HEAD | stream::ENTRY)) => self.add_stream_bytes(stream::size_of(row, value)),
            _ => self.mail.count(row, value, 1)?,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn reminder_round_trips(key in ".{0,8}", name in ".{0,8}", due_ms: u64, serial: u64, bytes: Vec<u8>) {
            let message = Encoded::new(3, bytes.clone());
            let (row, value) = Reminder { key: key.as_str().into(), name: name.as_str().into(), due_ms, serial, message, stamp: None }.row();
            let read = Reminder::decode(&row, value.bytes()).unwrap();
            prop_assert_eq!((&*read.key, &*read.name, read.due_ms, read.serial), (&*key, &*name, due_ms, serial));
            prop_assert_eq!(read.message.bytes.as_slice(), bytes);
            prop_assert!(!due_before(due_ms).contains(&row.to_vec()));
            prop_assert!(due_ms == u64::MAX || due_before(due_ms + 1).contains(&row.to_vec()));
        }

        #[test]
        fn any_row_is_counted_or_refused(kind in prop::sample::select(&b"hidxnormtsgpc"[..]), key: Vec<u8>, value: Vec<u8>) {
            let row = [&[kind], key.as_slice()].concat();
            let mut totals = Totals::default();
            if totals.add_row(&row, &value).is_err() {
                prop_assert_eq!(totals, Totals::default());
            }
            prop_assert!(Reminder::decode(&row, &value).is_err() || row.len() > 16);
        }
    }
}
