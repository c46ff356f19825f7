//! The rows of stored messages and of calls with an idempotency key. Numbers in keys are big-endian, and no text has the byte FF.
//!
//! | Key | Value |
//! |---|---|
//! | `o` SERIAL TYPE FF KEY | An [`Outgoing`] message, in the outbox until the partition of that key has it |
//! | `f` ID | The [`Format`] of such messages |
//! | `m` PARTITION TYPE | The last serial that has arrived from that partition (u64) |
//! | `n` KEY FF SERIAL | An [`Incoming`] message, in the inbox until it is handled |
//! | `r` KEY FF CALLER FF ID | The [`Receipt`] of a call |
//! | `x` TIME, and the key of a receipt | When the receipt was written (u64), or a 0 from release 0.5.0. `TIME` is its expiry. |

use std::{
    collections::BTreeMap,
    ops::{AddAssign, Range, SubAssign},
    sync::Arc,
    time::Duration,
};

use libprocess::{codec, hosted::ParentSpan, prelude::*};

use crate::{errors::Damage, formats::Encoded, tags};

pub(crate) const OUTBOX: u8 = b'o';
pub(crate) const FORMAT: u8 = b'f';
pub(crate) const MARK: u8 = b'm';
pub(crate) const INBOX: u8 = b'n';
pub(crate) const RECEIPT: u8 = b'r';
pub(crate) const EXPIRY: u8 = b'x';
pub(super) const SEPARATOR: u8 = 0xff;

/// What a row counts beside its own bytes.
const OVERHEAD_BYTES: usize = 64;

/// All rows of a kind.
pub(crate) fn all(kind: u8) -> Range<Vec<u8>> {
    vec![kind]..vec![kind + 1]
}

pub(super) fn text(bytes: &[u8]) -> Result<&str, Damage> {
    str::from_utf8(bytes).map_err(|_| Damage::Key)
}

/// The text before the first separator, and the bytes after it.
pub(super) fn split(bytes: &[u8]) -> Result<(&str, &[u8]), Damage> {
    let at = bytes.iter().position(|byte| *byte == SEPARATOR).ok_or(Damage::Key)?;
    Ok((text(&bytes[..at])?, &bytes[at + 1..]))
}

/// The key of the actor that an inbox row, a receipt or its expiry belongs to.
pub(super) fn actor_key(row: &[u8]) -> Result<&str, Damage> {
    match row {
        [INBOX | RECEIPT, rest @ ..] => Ok(split(rest)?.0),
        [EXPIRY, ..] => actor_key(expiring_receipt(row)?),
        _ => Err(Damage::Key),
    }
}

pub(crate) fn decode<T: serde::de::DeserializeOwned>(value: &[u8]) -> Result<T, Damage> {
    codec::decode(value).map_err(Damage::Mail)
}

/// What a commit gives each of its messages and reminders.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Stamp {
    /// Random.
    pub(crate) id: u128,
    /// Of the handler that has made the commit.
    pub(crate) span: Option<ParentSpan>,
}

impl Stamp {
    pub(crate) fn id_text(self) -> String {
        format!("{:032x}", self.id)
    }
}

/// The key of an outbox row.
#[derive(Debug, PartialEq)]
pub(crate) struct OutboxKey<'a> {
    pub(crate) serial: u64,
    pub(crate) type_name: &'a str,
    pub(crate) key: &'a str,
}

impl<'a> OutboxKey<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        [&[OUTBOX][..], &self.serial.to_be_bytes(), self.type_name.as_bytes(), &[SEPARATOR], self.key.as_bytes()].concat()
    }

    pub(crate) fn decode(row: &'a [u8]) -> Result<OutboxKey<'a>, Damage> {
        let (serial, rest) = row.get(1..).and_then(<[u8]>::split_first_chunk).ok_or(Damage::Key)?;
        let (type_name, key) = split(rest)?;
        Ok(OutboxKey { serial: u64::from_be_bytes(*serial), type_name, key: text(key)? })
    }
}

#[derive(Clone, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.outgoing", version = 2)]
pub(crate) struct Outgoing {
    /// The key that has sent it.
    pub(crate) from: Arc<str>,
    pub(crate) stamp: Stamp,
    pub(crate) format: u32,
    pub(crate) message: Encoded,
}

pub(crate) fn outbox_rows(serials: Range<u64>) -> Range<Vec<u8>> {
    let first_row = |serial: u64| [&[OUTBOX][..], &serial.to_be_bytes()].concat();
    first_row(serials.start)..first_row(serials.end)
}

pub(crate) fn format_row(id: u32) -> Vec<u8> {
    [&[FORMAT][..], &id.to_be_bytes()].concat()
}

pub(crate) fn mark_row(type_name: &str, partition: u32) -> Vec<u8> {
    [&[MARK][..], &partition.to_be_bytes(), type_name.as_bytes()].concat()
}

pub(crate) fn inbox_row(key: &str, serial: u64) -> Vec<u8> {
    [&[INBOX][..], key.as_bytes(), &[SEPARATOR], &serial.to_be_bytes()].concat()
}

/// The rows of the key's messages from this serial on.
pub(crate) fn inbox_rows(key: &str, first_serial: u64) -> Range<Vec<u8>> {
    inbox_row(key, first_serial)..inbox_row(key, u64::MAX)
}

/// The actor's key, and the serial.
pub(crate) fn decode_inbox_row(row: &[u8]) -> Result<(&str, u64), Damage> {
    let (key, serial) = split(row.get(1..).ok_or(Damage::Key)?)?;
    Ok((key, u64::from_be_bytes(serial.try_into().map_err(|_| Damage::Key)?)))
}

#[derive(Clone, Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.incoming", version = 2)]
pub(crate) struct Incoming {
    /// As `TYPE/KEY`.
    pub(crate) from: String,
    pub(crate) stamp: Stamp,
    pub(crate) message: Encoded,
}

pub(crate) fn receipt_row(key: &str, caller: &str, id: &str) -> Vec<u8> {
    [&[RECEIPT][..], key.as_bytes(), &[SEPARATOR], caller.as_bytes(), &[SEPARATOR], id.as_bytes()].concat()
}

/// The receipts of all calls to a key.
pub(crate) fn receipt_rows(key: &str) -> Range<Vec<u8>> {
    let prefix = [&[RECEIPT][..], key.as_bytes(), &[SEPARATOR]].concat();
    // An empty caller is followed by a separator, and the id never is one.
    let end = [&prefix[..], &[SEPARATOR, SEPARATOR]].concat();
    prefix..end
}

pub(crate) fn expiry_row(time_ms: u64, receipt: &[u8]) -> Vec<u8> {
    [&[EXPIRY][..], &time_ms.to_be_bytes(), receipt].concat()
}

/// The value of an expiry row. `written` is since the Unix epoch.
pub(crate) fn expiry_value(written: Duration) -> Vec<u8> {
    (written.as_millis() as u64).to_be_bytes().to_vec()
}

/// The time in the value of an expiry row, if it has one.
pub(crate) fn receipt_time(value: &[u8]) -> Option<Duration> {
    Some(Duration::from_millis(u64::from_be_bytes(value.try_into().ok()?)))
}

/// The key of the receipt that an expiry row names.
pub(crate) fn expiring_receipt(row: &[u8]) -> Result<&[u8], Damage> {
    row.get(9..).filter(|receipt| receipt.first() == Some(&RECEIPT)).ok_or(Damage::Key)
}

/// Identifies a message as its caller has encoded it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Fingerprint {
    version: u16,
    digest: u128,
    /// Of the bytes in any order.
    checksum: u32,
}

impl Fingerprint {
    pub(crate) fn of(version: u16, bytes: &[u8]) -> Fingerprint {
        let mut counts = [0_u16; 256];
        for byte in bytes {
            counts[usize::from(*byte)] = counts[usize::from(*byte)].wrapping_add(1);
        }
        let checksum = crc32fast::hash(counts.map(u16::to_le_bytes).as_flattened());
        Fingerprint { version, digest: tags::digest(&[bytes]), checksum }
    }

    /// Messages of different versions cannot be compared, and count as the same. So do those that differ only in their order, if
    /// that changes with each encoding, as for a `HashMap`.
    pub(crate) fn contradicts(self, other: Fingerprint, has_random_order: impl FnOnce() -> bool) -> bool {
        let differs = self.version == other.version && self.digest != other.digest;
        differs && (self.checksum != other.checksum || !has_random_order())
    }
}

/// Proves that a call has taken effect.
#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.receipt", version = 2)]
pub(crate) struct Receipt {
    pub(crate) expires_ms: u64,
    pub(crate) fingerprint: Fingerprint,
    /// With the version of the message that it answers.
    pub(crate) reply: Option<Encoded>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
}

impl Count {
    pub(crate) fn reaches(self, limit: Count) -> bool {
        self.rows >= limit.rows || self.bytes >= limit.bytes
    }

    pub(crate) const fn times(self, factor: u64) -> Count {
        Count { rows: self.rows * factor, bytes: self.bytes * factor }
    }
}

impl AddAssign for Count {
    fn add_assign(&mut self, other: Count) {
        self.rows += other.rows;
        self.bytes += other.bytes;
    }
}

impl SubAssign for Count {
    fn sub_assign(&mut self, other: Count) {
        self.rows -= other.rows;
        self.bytes -= other.bytes;
    }
}

/// What a stored message counts against the limits.
pub(crate) fn size_of(row: &[u8], value: &[u8]) -> u64 {
    (OVERHEAD_BYTES + row.len() + value.len()) as u64
}

/// Sums over these rows. Marks and formats are few, and do not count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MailTotals {
    pub(crate) outbox: Count,
    pub(crate) inbox: Count,
    pub(crate) receipts: Count,
    pub(super) inbox_by_version: BTreeMap<u16, u64>,
}

impl MailTotals {
    pub(super) fn bytes(&self) -> u64 {
        self.outbox.bytes + self.inbox.bytes + self.receipts.bytes
    }

    /// Adds a row, or subtracts it if `sign` is -1.
    pub(super) fn count(&mut self, row: &[u8], value: &[u8], sign: i64) -> Result<(), Damage> {
        let mut size = size_of(row, value);
        let count = match row.first() {
            Some(&OUTBOX) => &mut self.outbox,
            Some(&INBOX) => {
                let of_version = self.inbox_by_version.entry(decode::<Incoming>(value)?.message.version).or_default();
                *of_version = of_version.saturating_add_signed(sign);
                self.inbox_by_version.retain(|_, count| *count > 0);
                &mut self.inbox
            }
            Some(&RECEIPT) => {
                // For the row of its expiry.
                size += size_of(row, &[]);
                &mut self.receipts
            }
            _ => return Ok(()),
        };
        count.rows = count.rows.saturating_add_signed(sign);
        count.bytes = count.bytes.saturating_add_signed(sign * size as i64);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keys_round_trip(key in ".{0,8}", other in ".{0,8}", serial: u64) {
            let outbox = OutboxKey { serial, type_name: &other, key: &key };
            let row = outbox.encode();
            prop_assert_eq!(OutboxKey::decode(&row), Ok(outbox));
            let row = inbox_row(&key, serial);
            prop_assert_eq!(decode_inbox_row(&row), Ok((key.as_str(), serial)));
            let receipt = receipt_row(&key, &other, "id");
            prop_assert!(receipt_rows(&key).contains(&receipt));
            prop_assert_eq!(receipt_rows(&other).contains(&receipt), key == other);
            let expiry = expiry_row(serial, &receipt);
            prop_assert_eq!(expiring_receipt(&expiry), Ok(receipt.as_slice()));
            for row in [&row, &receipt, &expiry] {
                prop_assert_eq!(actor_key(row), Ok(key.as_str()));
            }
        }

        #[test]
        fn any_accepted_key_encodes_as_before(rest: Vec<u8>) {
            let row = [&[OUTBOX], rest.as_slice()].concat();
            prop_assert!(OutboxKey::decode(&row).map_or(true, |key| key.encode() == row));
            let row = [&[INBOX], rest.as_slice()].concat();
            prop_assert!(decode_inbox_row(&row).map_or(true, |(key, serial)| inbox_row(key, serial) == row));
        }
    }
}
