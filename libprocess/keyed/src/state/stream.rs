//! The rows of streams. Numbers in keys are big-endian, and no text has the byte FF.
//!
//! | Key | Value |
//! |---|---|
//! | `t` KEY | The [`Head`] of the key's stream |
//! | `s` KEY FF NUMBER | An [`Entry`] |
//! | `g` KEY | The range of numbers whose entries are trimmed or forgotten, and wait to be deleted |
//! | `p` NAME FF KEY | The [`Pending`] entries, which the projection `NAME` has yet to get |
//! | `c` | The partition's [`Catalog`] |

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use libprocess::{codec, prelude::*};
use libprocess_raft::table::Rows;

use super::mail::{self, SEPARATOR};
use crate::{
    errors::Damage,
    formats::Encoded,
    stream::{Gap, Start},
};

pub(crate) const HEAD: u8 = b't';
pub(crate) const ENTRY: u8 = b's';
pub(crate) const GARBAGE: u8 = b'g';
pub(crate) const PENDING: u8 = b'p';
pub(crate) const CATALOG: u8 = b'c';

/// What a stream counts beside its key and its entries. It includes the rows of its garbage and its projections, so that a full
/// volume refuses neither.
const HEAD_BYTES: usize = 256;

pub(crate) fn decode<T: serde::de::DeserializeOwned>(value: &[u8]) -> Result<T, Damage> {
    codec::decode(value).map_err(Damage::Stream)
}

pub(crate) fn head_row(key: &str) -> Vec<u8> {
    [&[HEAD], key.as_bytes()].concat()
}

pub(crate) fn garbage_row(key: &str) -> Vec<u8> {
    [&[GARBAGE], key.as_bytes()].concat()
}

pub(crate) fn catalog_row() -> Vec<u8> {
    vec![CATALOG]
}

pub(crate) fn entry_row(key: &str, number: u64) -> Vec<u8> {
    [&[ENTRY][..], key.as_bytes(), &[SEPARATOR], &number.to_be_bytes()].concat()
}

pub(crate) fn entry_rows(key: &str, numbers: Range<u64>) -> Range<Vec<u8>> {
    entry_row(key, numbers.start)..entry_row(key, numbers.end)
}

pub(crate) fn entry_number(row: &[u8]) -> Result<u64, Damage> {
    row.last_chunk().copied().map(u64::from_be_bytes).ok_or(Damage::Key)
}

pub(crate) fn pending_row(projection: &str, key: &str) -> Vec<u8> {
    [&[PENDING][..], projection.as_bytes(), &[SEPARATOR], key.as_bytes()].concat()
}

pub(crate) fn pending_rows(projection: &str) -> Range<Vec<u8>> {
    let first = pending_row(projection, "");
    let end = [&first[..], &[SEPARATOR]].concat();
    first..end
}

/// The key of the actor that a row other than the catalog belongs to.
pub(crate) fn actor_key(row: &[u8]) -> Result<&str, Damage> {
    match row {
        [HEAD | GARBAGE, key @ ..] => mail::text(key),
        [ENTRY, rest @ ..] => Ok(mail::split(rest)?.0),
        [PENDING, rest @ ..] => mail::text(mail::split(rest)?.1),
        _ => Err(Damage::Key),
    }
}

/// Each append replaces its key's head and pending entries, and a command needs only the last of those changes.
pub(crate) fn drop_replaced_rows(rows: &mut Rows) {
    let mut later = BTreeSet::new();
    let mut is_replaced = Vec::with_capacity(rows.len());
    for (row, _) in rows.iter().rev() {
        is_replaced.push(matches!(row.first(), Some(&(HEAD | PENDING))) && !later.insert(row));
    }
    rows.retain(|_| is_replaced.pop() == Some(false));
}

/// What a row counts against the limits.
pub(crate) fn size_of(row: &[u8], value: &[u8]) -> u64 {
    match row.first() {
        Some(&HEAD) => (HEAD_BYTES + row.len()) as u64,
        Some(&ENTRY) => mail::size_of(row, value),
        _ => 0,
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.stream.entry", version = 1)]
pub(crate) enum Entry {
    Item(Encoded),
    /// Tells the projections that the stream with the lower numbers was deleted.
    Deleted,
}

/// The numbers of a stream. They are consecutive, except that they jump after a restore and in an import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.stream.head", version = 1)]
pub(crate) struct Head {
    /// Of all items that the stream has had, in order. No run is empty.
    runs: Vec<Range<u64>>,
    /// The items with lower numbers are trimmed.
    pub(crate) first: u64,
}

impl Head {
    /// The number after the last item. 0 if there has been none.
    pub(crate) fn end(&self) -> u64 {
        self.runs.last().map_or(0, |run| run.end)
    }

    pub(crate) fn jumps(&self) -> usize {
        self.runs.len().saturating_sub(1)
    }

    /// `number` must not be below the end.
    pub(crate) fn push(&mut self, number: u64) {
        match self.runs.last_mut() {
            Some(run) if run.end == number => run.end += 1,
            Some(_) => self.runs.push(number..number + 1),
            None => {
                self.first = number;
                self.runs.push(number..number + 1);
            }
        }
    }

    /// The numbers that restores may have taken back, up to the last one. Empty if the stream has begun after that.
    ///
    /// These are all that the stream has skipped, since the backup may be from before a projection learnt of an earlier restore.
    pub(crate) fn lost_before(&self, min_number: u64) -> Vec<Range<u64>> {
        let mut lost = Vec::new();
        let mut end = None;
        for run in self.runs.iter().take_while(|run| run.end < min_number) {
            // No item has the number 0.
            let skipped = end.unwrap_or(1)..run.start;
            if !skipped.is_empty() {
                lost.push(skipped);
            }
            end = Some(run.end);
        }
        lost.extend(end.map(|end| end..min_number));
        lost
    }

    fn held_runs(&self) -> impl Iterator<Item = Range<u64>> {
        self.runs.iter().map(|run| run.start.max(self.first)..run.end).filter(|run| !run.is_empty())
    }

    /// Of the items that are not trimmed.
    pub(crate) fn len(&self) -> u64 {
        self.count_below(u64::MAX)
    }

    fn count_below(&self, number: u64) -> u64 {
        self.held_runs().map(|run| run.end.min(number).saturating_sub(run.start)).sum()
    }

    /// The number of the item that follows `offset` others, or else the end.
    pub(crate) fn number_at(&self, mut offset: u64) -> u64 {
        for run in self.held_runs() {
            if offset < run.end - run.start {
                return run.start + offset;
            }
            offset -= run.end - run.start;
        }
        self.end()
    }

    /// How many items precede `start`, and why those are not the ones that its reader has seen.
    pub(crate) fn locate(&self, start: Start) -> (u64, Option<Gap>) {
        match start {
            Start::Offset(offset) => (offset.min(self.len()), None),
            Start::Before { number, count } => (self.count_below(number).saturating_sub(count), None),
            Start::After(number) if number > 0 && !self.runs.iter().any(|run| run.contains(&number)) => {
                (0, Some(Gap::Reset))
            }
            Start::After(number) => {
                let next = self.runs.iter().find(|run| number + 1 < run.end).map(|run| run.start.max(number + 1));
                let is_trimmed = next.is_some_and(|next| next < self.first);
                (self.count_below(number + 1), is_trimmed.then_some(Gap::Trimmed))
            }
        }
    }
}

/// The entries of one key that a projection has yet to get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.stream.pending", version = 1)]
pub(crate) struct Pending {
    /// The last one exists.
    pub(crate) numbers: Range<u64>,
    /// None of them has waited for longer. It is since the Unix epoch.
    pub(crate) since_ms: u64,
}

/// What the streams of a partition share. It exists from their first item on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.stream.catalog", version = 1)]
pub(crate) struct Catalog {
    /// No deleted stream has had this number, so a new one can start with it.
    pub(crate) first_number: u64,
    /// The time of the last restore, in microseconds since the Unix epoch. No new item gets a lower number, because the items
    /// that the restore has taken back may have had it.
    pub(crate) min_number: u64,
    pub(crate) projections: BTreeMap<Arc<str>, Stage>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// New entries become pending, and the earlier ones are being added.
    Backfilling,
    Active,
    /// Its rows are being deleted.
    Removing,
}

impl Catalog {
    /// The projections that must get each new entry.
    pub(crate) fn readers(&self) -> impl Iterator<Item = &Arc<str>> {
        self.projections.iter().filter(|(_, stage)| **stage != Stage::Removing).map(|(name, _)| name)
    }

    /// Adds the catalog of a partition in a backup. The partitions may differ in their projections, so each starts again.
    pub(crate) fn merge_restored(&mut self, other: Catalog) {
        self.first_number = self.first_number.max(other.first_number);
        self.min_number = self.min_number.max(other.min_number);
        for (name, stage) in other.projections {
            let merged = self.projections.entry(name).or_insert(Stage::Backfilling);
            if stage == Stage::Removing {
                *merged = Stage::Removing;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn restore_also_takes_back_what_earlier_ones_have() {
        let lost = |numbers: &[u64]| {
            let mut head = Head::default();
            for number in numbers {
                head.push(*number);
            }
            Vec::from_iter(head.lost_before(900).into_iter().map(|range| (range.start, range.end)))
        };
        assert_eq!(lost(&[1, 2, 900]), [(3, 900)]);
        assert_eq!(lost(&[1, 500]), [(2, 500), (501, 900)]);
        assert_eq!(lost(&[500]), [(1, 500), (501, 900)]);
        assert!(lost(&[900]).is_empty());
    }

    proptest! {
        #[test]
        fn keys_round_trip(key in ".{0,8}", name in "[a-z]{1,3}", other in "[a-z]{1,3}", number: u64) {
            for row in [head_row(&key), garbage_row(&key), entry_row(&key, number), pending_row(&name, &key)] {
                prop_assert_eq!(actor_key(&row), Ok(key.as_str()));
            }
            prop_assert_eq!(entry_number(&entry_row(&key, number)), Ok(number));
            prop_assert_eq!(pending_rows(&other).contains(&pending_row(&name, &key)), name == other);
        }

        #[test]
        fn head_agrees_with_a_list(
            all in prop::collection::btree_set(1..30_u64, 0..20),
            first in 0..32_u64,
            number in 0..32_u64,
            count in 0..8_u64,
        ) {
            let mut head = Head::default();
            for number in &all {
                head.push(*number);
            }
            head.first = head.first.max(first);
            let held = Vec::from_iter(all.iter().copied().filter(|number| *number >= first));
            let from = |offset: u64| Vec::from_iter((offset..head.len()).map(|offset| head.number_at(offset)));
            prop_assert_eq!(&from(0), &held);

            let (offset, gap) = head.locate(Start::After(number));
            if number == 0 || all.contains(&number) {
                prop_assert_eq!(from(offset), Vec::from_iter(held.iter().copied().filter(|other| *other > number)));
                let is_trimmed = all.iter().any(|other| *other > number && *other < first);
                prop_assert_eq!(gap, is_trimmed.then_some(Gap::Trimmed));
            } else {
                prop_assert_eq!((offset, gap), (0, Some(Gap::Reset)));
            }

            let (offset, _) = head.locate(Start::Before { number, count });
            let earlier = |numbers: &[u64]| numbers.iter().filter(|other| **other < number).count() as u64;
            prop_assert_eq!(earlier(&from(offset)), earlier(&held).min(count));
        }
    }
}
