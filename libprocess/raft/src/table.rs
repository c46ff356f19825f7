//! The rows of a state machine that may be larger than memory: a buffer of changes over a file.
//!
//! Commands change rows without reading the file. Taking a snapshot *freezes* the buffer, and writes it to the file in one
//! transaction with the snapshot's header and the rest of the state, its *summary*. The Raft log has all later changes.
//!
//! A table stays in memory, with ordinary snapshots, until a command [moves it to disk](Table::move_to_disk).
#![allow(missing_docs, reason = "only this workspace uses it")]

mod budget;
mod export;
mod space;

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    future::ready,
    ops::Range,
    sync::{Arc, OnceLock},
};

use libprocess::os::files::Io;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use self::export::Exports;
pub use self::{
    budget::{Budget, Charge, Pool},
    export::{Batch, Export, ExportError},
    space::{Erasure, Space},
};
use crate::storage::{Base, Image};
pub use crate::{
    recovery::{RecoveredTable, recover_table},
    storage::SeedTable,
};

/// Changes of rows by their keys, in the order in which they apply. No key is empty, or starts with the byte FF.
pub type Rows = Vec<(ByteBuf, RowChange)>;

pub(crate) type Buffer = BTreeMap<Vec<u8>, RowChange>;

/// What a row counts in memory, beside its key and value.
const ROW_OVERHEAD: usize = 128;

#[derive(Clone)]
pub struct TableConfig {
    /// The version of the commands that can move the table to disk. Earlier releases read the group until it has one.
    pub since_version: u16,
    pub budget: Arc<Budget>,
    /// Gets the path of the first file that is found damaged. If it is the table's, the replica keeps running as far as it can.
    pub damage: Arc<OnceLock<String>>,
    pub space: Arc<Space>,
}

impl TableConfig {
    pub fn new(since_version: u16, budget: Arc<Budget>) -> TableConfig {
        TableConfig { since_version, budget, damage: Arc::default(), space: Arc::default() }
    }
}

/// It is stored and sent by position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowChange {
    Put(Arc<ByteBuf>),
    Append(Arc<ByteBuf>),
    Delete,
}

impl RowChange {
    pub fn put(value: Vec<u8>) -> RowChange {
        RowChange::Put(Arc::new(value.into()))
    }

    pub fn append(value: Vec<u8>) -> RowChange {
        RowChange::Append(Arc::new(value.into()))
    }

    pub fn bytes(&self) -> &[u8] {
        match self {
            RowChange::Put(bytes) | RowChange::Append(bytes) => bytes,
            RowChange::Delete => &[],
        }
    }

    /// Makes this the change that has the effect of both.
    fn merge(&mut self, later: RowChange) {
        match (&mut *self, later) {
            (RowChange::Put(bytes) | RowChange::Append(bytes), RowChange::Append(more)) => {
                Arc::make_mut(bytes).extend_from_slice(&more);
            }
            (RowChange::Delete, RowChange::Append(bytes)) => *self = RowChange::Put(bytes),
            (_, later) => *self = later,
        }
    }

    fn replaces_value(&self) -> bool {
        !matches!(self, RowChange::Append(_))
    }

    fn apply_to(&self, value: Option<Vec<u8>>) -> Option<Vec<u8>> {
        match self {
            RowChange::Put(bytes) => Some(bytes.to_vec()),
            RowChange::Append(bytes) => {
                let mut value = value.unwrap_or_default();
                value.extend_from_slice(bytes);
                Some(value)
            }
            RowChange::Delete => None,
        }
    }
}

/// The approximate memory of a change.
pub fn row_size(key: &[u8], change: &RowChange) -> usize {
    ROW_OVERHEAD + key.len() + change.bytes().len()
}

fn merge_into(buffer: &mut Buffer, key: Vec<u8>, change: RowChange) {
    match buffer.entry(key) {
        Entry::Occupied(mut earlier) => earlier.get_mut().merge(change),
        Entry::Vacant(free) => drop(free.insert(change)),
    }
}

pub(crate) fn buffer_of(rows: Rows) -> Buffer {
    let mut buffer = Buffer::new();
    for (key, change) in rows {
        merge_into(&mut buffer, key.into_vec(), change);
    }
    buffer
}

/// The first key after `key`.
pub fn key_after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// A scan ends with the row that reaches one of these.
#[derive(Clone, Copy)]
pub struct ScanLimit {
    pub rows: usize,
    pub bytes: usize,
}

impl ScanLimit {
    /// Counts a row. False if it is the last.
    fn count(&mut self, bytes: usize) -> bool {
        self.rows = self.rows.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
        self.rows > 0 && self.bytes > 0
    }
}

#[derive(Default)]
pub struct Table {
    active: Buffer,
    /// The changes that are being written.
    frozen: Option<Arc<Buffer>>,
    /// The file without those changes, and the snapshot that it holds.
    stored: Option<(Base, Image)>,
    is_on_disk: bool,
    exports: Exports,
}

impl Table {
    pub fn is_on_disk(&self) -> bool {
        self.is_on_disk
    }

    pub fn move_to_disk(&mut self) {
        self.is_on_disk = true;
    }

    pub fn apply(&mut self, rows: Rows) {
        for (key, change) in rows {
            if change == RowChange::Delete && !self.is_on_disk {
                self.active.remove(key.as_slice());
            } else {
                merge_into(&mut self.active, key.into_vec(), change);
            }
        }
    }

    /// A row of a table that is not on disk.
    pub fn in_memory(&self, key: &[u8]) -> Option<&[u8]> {
        self.active.get(key).map(RowChange::bytes)
    }

    /// All rows of a table that is not on disk.
    pub fn all_in_memory(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.active.iter().map(|(key, change)| (key.as_slice(), change.bytes()))
    }

    /// The values that the rows have now, however late the future is polled.
    pub fn get(&self, keys: Vec<Vec<u8>>) -> Io<Vec<Option<Vec<u8>>>> {
        let buffered = Vec::from_iter(keys.iter().map(|key| self.buffered(key)));
        let needs_file = |change: &Option<RowChange>| !change.as_ref().is_some_and(RowChange::replaces_value);
        let resolve = |change: &Option<RowChange>, stored| match change {
            Some(change) => change.apply_to(stored),
            None => stored,
        };
        let Some((base, _)) = self.stored.as_ref().filter(|_| buffered.iter().any(needs_file)) else {
            return Box::pin(ready(Ok(buffered.iter().map(|change| resolve(change, None)).collect())));
        };
        base.read(move |reader| {
            let mut values = Vec::new();
            for (key, change) in keys.iter().zip(&buffered) {
                let stored = if needs_file(change) { reader.get(key)? } else { None };
                values.push(resolve(change, stored));
            }
            Ok(values)
        })
    }

    fn buffered(&self, key: &[u8]) -> Option<RowChange> {
        let active = self.active.get(key).cloned();
        let Some(mut change) = self.frozen.as_ref().and_then(|frozen| frozen.get(key)).cloned() else { return active };
        if let Some(later) = active {
            change.merge(later);
        }
        Some(change)
    }

    /// The first rows that the range has now. The result is empty only if the range is.
    pub fn scan(&self, mut range: Range<Vec<u8>>, limit: ScanLimit) -> Io<BTreeMap<Vec<u8>, Vec<u8>>> {
        let mut recent = Buffer::new();
        let mut left = limit;
        for (key, change) in self.active.range(range.clone()) {
            recent.insert(key.clone(), change.clone());
            if *change != RowChange::Delete && !left.count(change.bytes().len()) {
                range.end = key_after(key);
                break;
            }
        }
        let mut changes = Buffer::new();
        if let Some(frozen) = &self.frozen {
            changes.extend(frozen.range(range.clone()).map(|(key, change)| (key.clone(), change.clone())));
        }
        for (key, change) in recent {
            merge_into(&mut changes, key, change);
        }
        let Some((base, _)) = &self.stored else {
            return Box::pin(ready(Ok(overlay(BTreeMap::new(), changes, &range.end, limit))));
        };
        base.read(move |reader| {
            let mut rows = BTreeMap::new();
            let mut left = limit;
            reader.scan(&range.start, &mut |key, value| {
                if key >= range.end {
                    return false;
                }
                if changes.get(&key).is_some_and(RowChange::replaces_value) {
                    return true;
                }
                let goes_on = left.count(value.len());
                if !goes_on {
                    range.end = key_after(&key);
                }
                rows.insert(key, value);
                goes_on
            })?;
            Ok(overlay(rows, changes, &range.end, limit))
        })
    }

    /// The rows as they are now. Drop it soon, because the file reuses no page while it exists.
    pub(crate) fn view(&self) -> Table {
        Table {
            active: self.active.clone(),
            frozen: self.frozen.clone(),
            stored: self.stored.clone(),
            is_on_disk: self.is_on_disk,
            exports: Exports::default(),
        }
    }

    /// Starts a copy of all rows.
    pub fn export(&self, budget: &Budget) -> Export {
        self.exports.start(self.stored.clone(), BTreeSet::new(), budget)
    }

    /// Starts a copy without the file's values that are deleted or replaced by now. It is whole only with a [`Table::capture`].
    pub fn export_current(&self, budget: &Budget) -> Export {
        let unwritten = self.frozen.iter().flat_map(|frozen| frozen.iter()).chain(&self.active);
        let outdated = unwritten.filter(|(_, change)| change.replaces_value()).map(|(key, _)| key.clone());
        self.exports.start(self.stored.clone(), outdated.collect(), budget)
    }

    /// The rest of a copy of the rows as they are now. `export` must have completed once. It is not affected.
    pub fn capture(&self, export: &Export) -> Result<Export, ExportError> {
        export.fork(self.frozen.iter().cloned().chain([Arc::new(self.active.clone())]))
    }

    pub(crate) fn freeze(&mut self) -> Arc<Buffer> {
        let mut buffer = std::mem::take(&mut self.active);
        // An earlier snapshot was given up.
        if let Some(earlier) = self.frozen.take() {
            for (key, change) in std::mem::replace(&mut buffer, Arc::unwrap_or_clone(earlier)) {
                merge_into(&mut buffer, key, change);
            }
        }
        self.frozen.insert(Arc::new(buffer)).clone()
    }

    /// Does nothing if another state was installed since `frozen` was taken.
    pub(crate) fn on_written(&mut self, frozen: &Arc<Buffer>, base: Base, image: Image) {
        if self.frozen.take_if(|own| Arc::ptr_eq(own, frozen)).is_some() {
            self.exports.on_written(frozen, &base, &image);
            self.attach(base, image);
        }
    }

    /// Continues with another file that has the same rows.
    pub(crate) fn on_rewritten(&mut self, base: Base, image: Image) {
        self.exports.on_written(&Arc::default(), &base, &image);
        self.attach(base, image);
    }

    pub(crate) fn attach(&mut self, base: Base, image: Image) {
        self.stored = Some((base, image));
        self.is_on_disk = true;
    }

    pub(crate) fn base(&self) -> Option<Base> {
        self.stored.as_ref().map(|(base, _)| base.clone())
    }
}

/// Applies the changes before `end` to stored rows, and keeps the first.
fn overlay(
    mut rows: BTreeMap<Vec<u8>, Vec<u8>>,
    changes: Buffer,
    end: &[u8],
    mut limit: ScanLimit,
) -> BTreeMap<Vec<u8>, Vec<u8>> {
    for (key, change) in changes.into_iter().take_while(|(key, _)| key.as_slice() < end) {
        if let Some(value) = change.apply_to(rows.remove(&key)) {
            rows.insert(key, value);
        }
    }
    let mut goes_on = true;
    rows.retain(|_, value| {
        let is_kept = goes_on;
        goes_on = limit.count(value.len());
        is_kept
    });
    rows
}
