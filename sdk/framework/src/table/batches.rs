//! Packs writes into as few commits as the store's limits allow.

use std::{collections::BTreeMap, mem::take};

use mesos_driver::state::{Error, Store, Write};
use mesos_protocol::messages::state::{MAX_BATCH_BYTES, MAX_BATCH_WRITES};
use serde::Serialize;

/// A write of a JSON value, without the checks of [`Step::put`](crate::Step::put).
///
/// # Panics
/// If the value has no JSON form, as a map whose keys are tuples.
pub fn put(key: impl Into<String>, value: &impl Serialize) -> Write {
    Write::put(key, serde_json::to_vec(value).expect("stored maps have string or integer keys"))
}

/// The bytes of a value as it is stored. It is 0 for one that cannot be stored, because it has no JSON form.
pub fn size(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).map_or(0, |bytes| bytes.len())
}

/// Commits writes in order. If they need several batches, the last writes share one.
pub async fn commit(store: &Store, writes: Vec<Write>) -> Result<(), Error> {
    for batch in split(writes) {
        store.commit(batch).await?;
    }
    Ok(())
}

fn write_bytes(write: &Write) -> usize {
    write.key.len() + write.value.as_ref().map_or(0, |value| value.len())
}

/// Fills batches from the end.
fn split(mut writes: Vec<Write>) -> Vec<Vec<Write>> {
    let mut batches = Vec::new();
    while !writes.is_empty() {
        let mut bytes = 0;
        let fitting = writes.iter().rev().take(MAX_BATCH_WRITES).take_while(|write| {
            bytes += write_bytes(write);
            bytes <= MAX_BATCH_BYTES
        });
        let start = writes.len() - fitting.count().max(1);
        batches.push(writes.split_off(start));
    }
    batches.reverse();
    batches
}

/// A transaction that no commit can hold.
#[derive(Debug, thiserror::Error)]
#[error(
    "a callback has written {keys} keys with {bytes} bytes, such as {example:.200}, but a transaction has at most 1,024 keys and \
     1 MiB, so nothing was stored; call step.end_transaction() between independent changes"
)]
pub(crate) struct TooLarge {
    keys: usize,
    bytes: usize,
    example: String,
}

/// Uncommitted writes. A transaction is never divided, unless it is ordered and alone exceeds a batch.
#[derive(Default)]
pub(crate) struct Batches {
    /// Whether the writes are in an order in which a failover may keep only the first of them.
    pub(crate) is_ordered: bool,
    full: Vec<Vec<Write>>,
    /// Only the last write of each key is kept.
    open: BTreeMap<String, Write>,
    open_bytes: usize,
    transaction: Vec<Pending>,
    failure: Option<TooLarge>,
}

enum Pending {
    Write(Write),
    /// One of the library's records, which need not be committed with the transaction.
    Record(Write),
}

impl Batches {
    pub(crate) fn push(&mut self, write: Write) {
        self.transaction.push(Pending::Write(write));
    }

    pub(crate) fn push_record(&mut self, write: Write) {
        self.transaction.push(Pending::Record(write));
    }

    pub(crate) fn end_transaction(&mut self) {
        let mut pending = take(&mut self.transaction);
        let bytes = pending.iter().map(|(Pending::Write(write) | Pending::Record(write))| write_bytes(write)).sum();
        if self.is_ordered || fits(pending.len(), bytes) {
            return self.add_in_order(writes_of(pending));
        }
        // The transaction takes the place of its last write among the records.
        let end = pending.iter().rposition(|one| matches!(one, Pending::Write(_))).map_or(0, |last| last + 1);
        let later_records = writes_of(pending.split_off(end));
        let mut earlier_records = Vec::new();
        let mut transaction = BTreeMap::<String, Write>::new();
        for one in pending {
            match one {
                Pending::Record(write) if !transaction.contains_key(&write.key) => earlier_records.push(write),
                Pending::Record(write) | Pending::Write(write) => {
                    transaction.insert(write.key.clone(), write);
                }
            }
        }
        let bytes = transaction.values().map(write_bytes).sum();
        if !fits(transaction.len(), bytes) {
            let example = transaction.keys().next().cloned().unwrap_or_default();
            self.failure.get_or_insert(TooLarge { keys: transaction.len(), bytes, example });
            return;
        }
        self.add_in_order(earlier_records);
        self.add_whole(transaction.into_values().collect());
        self.add_in_order(later_records);
    }

    fn add_in_order(&mut self, writes: Vec<Write>) {
        for part in split(writes) {
            self.add_whole(part);
        }
    }

    fn add_whole(&mut self, writes: Vec<Write>) {
        let bytes: usize = writes.iter().map(write_bytes).sum();
        if !fits(self.open.len() + writes.len(), self.open_bytes + bytes) {
            self.seal();
        }
        for write in writes {
            self.open_bytes += write_bytes(&write);
            let replaced = self.open.insert(write.key.clone(), write);
            self.open_bytes -= replaced.as_ref().map_or(0, write_bytes);
        }
    }

    fn seal(&mut self) {
        if !self.open.is_empty() {
            self.full.push(take(&mut self.open).into_values().collect());
            self.open_bytes = 0;
        }
    }

    /// Later callbacks may rely on a transaction that has failed, so none of the batches may be committed then.
    pub(crate) fn take(&mut self) -> Result<Vec<Vec<Write>>, TooLarge> {
        self.end_transaction();
        self.seal();
        let batches = take(&mut self.full);
        match self.failure.take() {
            Some(failure) => Err(failure),
            None => Ok(batches),
        }
    }
}

fn fits(writes: usize, bytes: usize) -> bool {
    writes <= MAX_BATCH_WRITES && bytes <= MAX_BATCH_BYTES
}

fn writes_of(pending: Vec<Pending>) -> Vec<Write> {
    pending.into_iter().map(|(Pending::Write(write) | Pending::Record(write))| write).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn all_fit(batches: &[Vec<Write>]) -> bool {
        batches.iter().all(|batch| fits(batch.len(), batch.iter().map(write_bytes).sum()))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn ordered_writes_are_divided_only_if_they_must_be(groups in prop::collection::vec((1..1500usize, 0..3000usize), 1..6)) {
            let mut batches = Batches { is_ordered: true, ..Batches::default() };
            for (group, &(count, bytes)) in groups.iter().enumerate() {
                for index in 0..count {
                    batches.push(Write::put(format!("{group}/{index:04}"), vec![0; bytes]));
                }
                batches.end_transaction();
            }
            let batches = batches.take().unwrap();
            prop_assert!(all_fit(&batches));
            let keys: Vec<_> = batches.iter().flatten().map(|write| &write.key).collect();
            prop_assert!(keys.is_sorted());
            prop_assert_eq!(keys.len(), groups.iter().map(|(count, _)| count).sum::<usize>());
            for (group, &(count, bytes)) in groups.iter().enumerate() {
                let has_group = |batch: &&Vec<Write>| batch.iter().any(|write| write.key.starts_with(&format!("{group}/")));
                prop_assert_eq!(batches.iter().filter(has_group).count() == 1, fits(count, count * (bytes + 6)));
            }
        }

        /// Each run writes a range of rows or of records. The ranges overlap, so keys are written again.
        #[test]
        fn transaction_is_whole_or_fails(runs in prop::collection::vec((any::<bool>(), 0..900usize, 1..900usize, 0..1500usize), 1..5)) {
            let mut batches = Batches::default();
            let mut expected = BTreeMap::new();
            for &(is_record, first, count, bytes) in &runs {
                for index in first..first + count {
                    let key = format!("{}/{index:04}", if is_record { "task" } else { "rows" });
                    expected.insert(key.clone(), key.len() + bytes);
                    let write = Write::put(key, vec![0; bytes]);
                    if is_record {
                        batches.push_record(write);
                    } else {
                        batches.push(write);
                    }
                }
            }
            let rows = Vec::from_iter(expected.iter().filter(|(key, _)| key.starts_with("rows/")).map(|(_, bytes)| *bytes));
            let taken = batches.take();
            prop_assert_eq!(taken.is_ok(), fits(rows.len(), rows.iter().sum()));
            if let Ok(batches) = taken {
                prop_assert!(all_fit(&batches));
                let has_rows = |batch: &&Vec<Write>| batch.iter().any(|write| write.key.starts_with("rows/"));
                prop_assert!(batches.iter().filter(has_rows).count() <= 1);
                let mut stored = BTreeMap::new();
                for write in batches.iter().flatten() {
                    stored.insert(write.key.clone(), write_bytes(write));
                }
                prop_assert_eq!(stored, expected);
            }
        }
    }
}
