//! Turns the changes of streams into rows. A batch needs the rows that [`Operation::stream_reads`] names.

use std::{ops::Range, sync::Arc};

use libprocess::WireType;
use libprocess_raft::table::RowChange;
use serde::{Serialize, de::DeserializeOwned};

use super::{Batch, Operation, Overwrite, ROW_OVERHEAD};
use crate::{
    config::MAX_KEY_BYTES,
    errors::Damage,
    formats::Encoded,
    state::{
        Change, Outcome,
        rows::encode,
        stream::{self, Catalog, Entry, Head, Pending, Stage, catalog_row, entry_row, garbage_row, head_row, pending_row},
    },
};

/// Each jump in the numbers makes the head larger. Beyond so many, an import numbers its items consecutively.
const MAX_IMPORTED_JUMPS: usize = 64;

/// What one write does to its key's stream.
#[derive(Default)]
pub(crate) struct StreamEdit {
    pub(crate) items: Vec<NewItem>,
    /// The type of the items.
    pub(crate) wire: Option<&'static WireType>,
    /// These two apply after the items are added.
    pub(crate) trim_before: u64,
    pub(crate) keep_last: Option<u64>,
    pub(crate) import: Option<Import>,
}

pub(crate) struct NewItem {
    /// The number that it had in an export, or 0.
    pub(crate) min_number: u64,
    pub(crate) value: Encoded,
}

#[derive(Clone, Copy)]
pub(crate) struct Import {
    /// How many items the stream must have. With 0, `overwrite` decides about a stream that has some.
    pub(crate) offset: u64,
    pub(crate) overwrite: Overwrite,
}

impl StreamEdit {
    pub(crate) fn size(&self) -> usize {
        self.items.iter().map(|item| item.value.bytes.len()).sum()
    }

    /// What its rows take beside the items.
    pub(crate) fn overhead(&self) -> usize {
        self.items.len() * (ROW_OVERHEAD + MAX_KEY_BYTES)
    }
}

/// A write of the owner's projectors and of its sweeper.
pub(crate) enum Upkeep {
    /// `None` deletes the projection from the catalog.
    SetStage(Arc<str>, Option<Stage>),
    /// Makes all items that these keys hold pending.
    Backfill(Arc<str>, Vec<Arc<str>>),
    Acknowledge(Arc<str>, Vec<Progress>),
    /// Deletes rows of a projection that is being removed.
    DeletePending(Vec<Vec<u8>>),
    Sweep(Vec<Swept>),
}

/// What a projection has got of one key.
#[derive(Clone)]
pub(crate) struct Progress {
    pub(crate) key: Arc<str>,
    /// The number after its last entry.
    pub(crate) next: u64,
    /// For the entries from there on. See [`Pending`].
    pub(crate) since_ms: u64,
}

/// The first entries of a key's garbage.
pub(crate) struct Swept {
    pub(crate) key: Arc<str>,
    pub(crate) rows: Vec<Vec<u8>>,
    /// What those count.
    pub(crate) bytes: u64,
    /// The garbage has no entry below this number afterwards.
    pub(crate) next: u64,
}

impl Upkeep {
    pub(super) fn weight(&self) -> usize {
        let rows = match self {
            Upkeep::SetStage(..) => 1,
            Upkeep::Backfill(_, keys) => keys.len(),
            Upkeep::Acknowledge(_, progress) => progress.len(),
            Upkeep::DeletePending(rows) => rows.len(),
            Upkeep::Sweep(keys) => keys.iter().map(|swept| swept.rows.len() + 1).sum(),
        };
        rows * ROW_OVERHEAD
    }
}

impl Operation {
    /// Whether it needs the catalog, if its type has streams.
    pub(crate) fn affects_streams(&self) -> bool {
        match self {
            Operation::Change { change: Change::Forget, .. } | Operation::Upkeep(_) => true,
            _ => self.effects().is_some_and(|effects| effects.stream.is_some()),
        }
    }

    /// The rows that a [`Batch`] must have for it, given all projections that its round may know.
    pub(crate) fn stream_reads(&self, projections: &[Arc<str>]) -> Vec<Vec<u8>> {
        match self {
            Operation::Change { key, change, .. } if self.affects_streams() => {
                let mut rows = vec![head_row(key)];
                let edit = self.effects().and_then(|effects| effects.stream.as_ref());
                let may_trim = |edit: &StreamEdit| edit.trim_before > 0 || edit.keep_last.is_some() || edit.import.is_some();
                if matches!(change, Change::Forget) || edit.is_some_and(may_trim) {
                    rows.push(garbage_row(key));
                }
                rows.extend(projections.iter().map(|name| pending_row(name, key)));
                rows
            }
            Operation::Upkeep(Upkeep::Backfill(name, keys)) => {
                keys.iter().flat_map(|key| [head_row(key), pending_row(name, key)]).collect()
            }
            Operation::Upkeep(Upkeep::Acknowledge(name, all)) => {
                all.iter().map(|progress| pending_row(name, &progress.key)).collect()
            }
            Operation::Upkeep(Upkeep::Sweep(all)) => all.iter().map(|swept| garbage_row(&swept.key)).collect(),
            _ => Vec::new(),
        }
    }
}

/// One key's stream during a write. Its rows are written at the end, since the batch's table changes only after the write.
struct OpenStream {
    /// `None` if the key has no stream.
    head: Option<Head>,
    catalog: Catalog,
    /// The numbers of the new entries.
    added: Option<Range<u64>>,
    /// The numbers that have become garbage.
    discarded: Option<Range<u64>>,
}

fn extend(range: &mut Option<Range<u64>>, later: Range<u64>) {
    let start = range.as_ref().map_or(later.start, |range| range.start);
    *range = Some(start..later.end);
}

impl Batch {
    fn read<T: DeserializeOwned>(&self, row: &[u8]) -> Result<Option<T>, Damage> {
        self.table.in_memory(row).map(stream::decode).transpose()
    }

    fn write(&mut self, row: Vec<u8>, value: Option<&impl Serialize>) {
        self.rows.push((row.into(), value.map_or(RowChange::Delete, encode)));
    }

    pub(super) fn has_stream(&self, key: &str) -> bool {
        self.table.in_memory(&head_row(key)).is_some()
    }

    pub(super) fn forget_stream(&mut self, key: &str) -> Result<(), Damage> {
        if !self.has_stream(key) {
            return Ok(());
        }
        let mut open = self.open_stream(key)?;
        self.delete_stream(key, &mut open);
        self.close_stream(key, open)
    }

    pub(super) fn edit_stream(&mut self, key: &str, edit: &StreamEdit) -> Result<Outcome, Damage> {
        let mut open = self.open_stream(key)?;
        match edit.import {
            Some(Import { offset: 0, overwrite: Overwrite::Replace }) => self.delete_stream(key, &mut open),
            Some(Import { offset, .. }) if offset != open.head.as_ref().map_or(0, Head::len) => {
                return Ok(Outcome::Occupied);
            }
            Some(_) | None => {}
        }
        for item in &edit.items {
            self.append(key, item, &mut open);
        }
        if let Some(head) = &mut open.head {
            let surplus = edit.keep_last.map_or(0, |count| head.len().saturating_sub(count));
            let first = edit.trim_before.min(head.end()).max(head.number_at(surplus));
            if head.number_at(0) < first {
                extend(&mut open.discarded, head.first..first);
                head.first = first;
            }
        }
        self.close_stream(key, open)?;
        Ok(Outcome::Done)
    }

    fn open_stream(&self, key: &str) -> Result<OpenStream, Damage> {
        let new_catalog = || Catalog {
            projections: self.projections.iter().map(|name| (name.clone(), Stage::Active)).collect(),
            ..Catalog::default()
        };
        let catalog = self.read(&catalog_row())?.unwrap_or_else(new_catalog);
        Ok(OpenStream { head: self.read(&head_row(key))?, catalog, added: None, discarded: None })
    }

    fn append(&mut self, key: &str, item: &NewItem, open: &mut OpenStream) {
        let head = open.head.get_or_insert_default();
        let next = if head.end() == 0 { open.catalog.first_number.max(1) } else { head.end() };
        let mut number = next.max(open.catalog.min_number);
        if head.jumps() < MAX_IMPORTED_JUMPS {
            number = number.max(item.min_number);
        }
        head.push(number);
        self.add_entry(key, number, &Entry::Item(item.value.clone()), open);
    }

    fn add_entry(&mut self, key: &str, number: u64, entry: &Entry, open: &mut OpenStream) {
        let row = entry_row(key, number);
        let value = encode(entry);
        self.totals.add_stream_bytes(stream::size_of(&row, value.bytes()));
        self.rows.push((row.into(), value));
        extend(&mut open.added, number..number + 1);
    }

    fn delete_stream(&mut self, key: &str, open: &mut OpenStream) {
        let Some(head) = open.head.take() else { return };
        let mut end = head.end();
        if open.catalog.readers().next().is_some() {
            let number = end.max(open.catalog.min_number);
            self.add_entry(key, number, &Entry::Deleted, open);
            end = number + 1;
        }
        open.catalog.first_number = open.catalog.first_number.max(end);
        extend(&mut open.discarded, head.first..end);
    }

    fn close_stream(&mut self, key: &str, open: OpenStream) -> Result<(), Damage> {
        let OpenStream { head, catalog, added, discarded } = open;
        if added.is_none() && discarded.is_none() {
            return Ok(());
        }
        let head_bytes = stream::size_of(&head_row(key), &[]);
        match (self.has_stream(key), head.is_some()) {
            (false, true) => self.totals.add_stream_bytes(head_bytes),
            (true, false) => self.totals.remove_stream_bytes(head_bytes),
            (false, false) | (true, true) => {}
        }
        self.write(head_row(key), head.as_ref());
        if let Some(discarded) = discarded {
            let mut garbage = self.read(&garbage_row(key))?;
            extend(&mut garbage, discarded);
            self.write(garbage_row(key), garbage.as_ref().filter(|garbage| !garbage.is_empty()));
        }
        if let Some(added) = added {
            for name in catalog.readers() {
                self.add_pending(name, key, added.clone())?;
            }
        }
        if self.read(&catalog_row())?.as_ref() != Some(&catalog) {
            self.write(catalog_row(), Some(&catalog));
        }
        Ok(())
    }

    fn add_pending(&mut self, projection: &str, key: &str, added: Range<u64>) -> Result<(), Damage> {
        let row = pending_row(projection, key);
        let pending = match self.read::<Pending>(&row)? {
            Some(Pending { numbers, since_ms }) => {
                Pending { numbers: numbers.start.min(added.start)..numbers.end.max(added.end), since_ms }
            }
            None => Pending { numbers: added, since_ms: self.now.as_millis() as u64 },
        };
        self.write(row, Some(&pending));
        Ok(())
    }

    pub(super) fn keep_up(&mut self, upkeep: Upkeep) -> Result<(), Damage> {
        match upkeep {
            Upkeep::SetStage(name, stage) => {
                let mut catalog: Catalog = self.read(&catalog_row())?.ok_or(Damage::Missing)?;
                match stage {
                    Some(stage) => catalog.projections.insert(name, stage),
                    None => catalog.projections.remove(&name),
                };
                self.write(catalog_row(), Some(&catalog));
            }
            Upkeep::Backfill(name, keys) => {
                for key in keys {
                    if let Some(head) = self.read::<Head>(&head_row(&key))?.filter(|head| head.len() > 0) {
                        self.add_pending(&name, &key, head.first..head.end())?;
                    }
                }
            }
            Upkeep::Acknowledge(name, all) => {
                for Progress { key, next, since_ms } in all {
                    let row = pending_row(&name, &key);
                    let pending: Pending = self.read(&row)?.ok_or(Damage::Missing)?;
                    let rest = Pending { numbers: next..pending.numbers.end, since_ms };
                    self.write(row, Some(&rest).filter(|rest| !rest.numbers.is_empty()));
                }
            }
            Upkeep::DeletePending(rows) => self.rows.extend(rows.into_iter().map(|row| (row.into(), RowChange::Delete))),
            Upkeep::Sweep(all) => {
                for Swept { key, rows, bytes, next } in all {
                    self.totals.remove_stream_bytes(bytes);
                    self.rows.extend(rows.into_iter().map(|row| (row.into(), RowChange::Delete)));
                    let garbage: Range<u64> = self.read(&garbage_row(&key))?.ok_or(Damage::Missing)?;
                    let rest = next..garbage.end;
                    self.write(garbage_row(&key), Some(&rest).filter(|rest| !rest.is_empty()));
                }
            }
        }
        Ok(())
    }
}
