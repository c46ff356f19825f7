//! Packs writes into as few commits as the store's limits allow.

use std::{collections::BTreeMap, mem::take};

use mesos_driver::state::{Error, Store, Write};
use mesos_protocol::messages::state::{MAX_BATCH_BYTES, MAX_BATCH_WRITES};
use serde::Serialize;

/// A write of a JSON value.
///
/// # Panics
/// If the value has no JSON form, as a map whose keys are tuples.
pub fn put(key: impl Into<String>, value: &impl Serialize) -> Write {
    Write::put(key, encode(value))
}

/// The bytes of the value that [`put`] stores.
pub fn size(value: &impl Serialize) -> usize {
    encode(value).len()
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("stored maps have string or integer keys")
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

/// Uncommitted writes. A group of writes is never divided, unless it alone exceeds a batch.
#[derive(Default)]
pub(crate) struct Batches {
    full: Vec<Vec<Write>>,
    /// Only the last write of each key is kept.
    open: BTreeMap<String, Write>,
    open_bytes: usize,
    group: Vec<Write>,
}

impl Batches {
    pub(crate) fn push(&mut self, write: Write) {
        self.group.push(write);
    }

    pub(crate) fn end_group(&mut self) {
        for part in split(take(&mut self.group)) {
            let bytes: usize = part.iter().map(write_bytes).sum();
            if self.open.len() + part.len() > MAX_BATCH_WRITES || self.open_bytes + bytes > MAX_BATCH_BYTES {
                self.seal();
            }
            for write in part {
                self.open_bytes += write_bytes(&write);
                let replaced = self.open.insert(write.key.clone(), write);
                self.open_bytes -= replaced.as_ref().map_or(0, write_bytes);
            }
        }
    }

    fn seal(&mut self) {
        if !self.open.is_empty() {
            self.full.push(take(&mut self.open).into_values().collect());
            self.open_bytes = 0;
        }
    }

    pub(crate) fn take(&mut self) -> Vec<Vec<Write>> {
        self.end_group();
        self.seal();
        take(&mut self.full)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn batches_fit_and_keep_groups_whole(groups in prop::collection::vec((1..1500usize, 0..3000usize), 1..6)) {
            let mut batches = Batches::default();
            for (group, &(count, bytes)) in groups.iter().enumerate() {
                for index in 0..count {
                    batches.push(Write::put(format!("{group}/{index:04}"), vec![0; bytes]));
                }
                batches.end_group();
            }
            let batches = batches.take();
            for batch in &batches {
                prop_assert!(batch.len() <= MAX_BATCH_WRITES && batch.iter().map(write_bytes).sum::<usize>() <= MAX_BATCH_BYTES);
            }
            let keys: Vec<_> = batches.iter().flatten().map(|write| &write.key).collect();
            prop_assert!(keys.is_sorted());
            prop_assert_eq!(keys.len(), groups.iter().map(|(count, _)| count).sum::<usize>());
            for (group, &(count, bytes)) in groups.iter().enumerate() {
                let has_group = |batch: &&Vec<Write>| batch.iter().any(|write| write.key.starts_with(&format!("{group}/")));
                let fits = count <= MAX_BATCH_WRITES && count * (bytes + 6) <= MAX_BATCH_BYTES;
                prop_assert_eq!(batches.iter().filter(has_group).count() == 1, fits);
            }
        }
    }
}
