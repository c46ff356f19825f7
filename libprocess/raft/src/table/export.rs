//! Copies a table while it changes, without pinning an old version of its file.
//!
//! An export reads the newest file in the order of its keys. After each write to the file, it first sends the changes of the
//! rows that it has passed.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{Budget, Buffer, Charge, RowChange, Rows, key_after, row_size};
use crate::storage::{Base, FIRST_KEY, Image};

/// A batch ends with the row that exceeds this size.
const BATCH_BYTES: usize = 512 << 10;

/// It is sent by position.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Batch {
    pub rows: Rows,
    /// After these rows, the copy equals the table at one index. Later batches bring it to later indexes.
    pub is_complete: bool,
}

impl Batch {
    pub fn size(&self) -> usize {
        self.rows.iter().map(|(key, change)| row_size(key, change)).sum()
    }
}

#[derive(Clone, Default)]
struct Progress {
    stored: Option<(Base, Image)>,
    /// The next key to read from the file. `None` after the last.
    cursor: Option<Vec<u8>>,
    /// The rows to leave out, because a change that is not in the file yet replaces them.
    outdated: BTreeSet<Vec<u8>>,
    /// Changes to send, each with its size.
    queue: VecDeque<(Arc<Buffer>, u64)>,
    /// The next key to send of the first of them.
    queue_cursor: Vec<u8>,
    failure: Option<ExportError>,
}

struct Shared {
    progress: Mutex<Progress>,
    /// For the queue. A fork shares most of its queue with the original, and does not grow.
    charge: Option<Charge>,
}

impl Shared {
    fn fail(&self, cause: ExportError) {
        *self.progress.lock() = Progress { failure: Some(cause), ..Progress::default() };
        self.update_charge();
    }

    fn update_charge(&self) {
        if let Some(charge) = &self.charge {
            charge.set(self.progress.lock().queue.iter().map(|(_, bytes)| bytes).sum());
        }
    }
}

/// The exports of one table.
#[derive(Default)]
pub(super) struct Exports(Mutex<Vec<Weak<Shared>>>);

impl Exports {
    pub(super) fn start(&self, stored: Option<(Base, Image)>, outdated: BTreeSet<Vec<u8>>, budget: &Budget) -> Export {
        let cursor = stored.is_some().then(|| FIRST_KEY.to_vec());
        let progress = Mutex::new(Progress { stored, cursor, outdated, ..Progress::default() });
        let shared = Arc::new(Shared { progress, charge: Some(budget.exports.charge(0)) });
        let mut all = self.0.lock();
        all.retain(|export| export.strong_count() > 0);
        all.push(Arc::downgrade(&shared));
        Export(shared)
    }

    pub(super) fn on_written(&self, changes: &Arc<Buffer>, base: &Base, image: &Image) {
        for export in self.0.lock().iter().filter_map(Weak::upgrade) {
            let mut progress = export.progress.lock();
            if progress.failure.is_some() {
                continue;
            }
            // An export that keeps up never fails because of the others.
            if progress.queue.len() > 1 && export.charge.as_ref().is_some_and(Charge::is_pool_exceeded) {
                drop(progress);
                export.fail(ExportError::Outrun);
                continue;
            }
            let bytes = changes.iter().map(|(key, change)| row_size(key, change) as u64).sum();
            progress.queue.push_back((changes.clone(), bytes));
            progress.outdated.retain(|key| !changes.get(key).is_some_and(RowChange::replaces_value));
            progress.stored = Some((base.clone(), image.clone()));
            drop(progress);
            export.update_charge();
        }
    }
}

impl Drop for Exports {
    fn drop(&mut self) {
        for export in self.0.get_mut().iter().filter_map(Weak::upgrade) {
            export.fail(ExportError::Restarted);
        }
    }
}

/// Why a copy cannot go on.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ExportError {
    #[error("the state changes faster than it is copied")]
    Outrun,
    #[error("the replica has restarted")]
    Restarted,
    #[error("the copy is not complete")]
    Incomplete,
    #[error("{0}")]
    Disk(Arc<std::io::Error>),
}

/// One copy in progress. Await each batch before asking for the next, and start a new export after any error.
#[derive(Clone)]
pub struct Export(Arc<Shared>);

impl Export {
    pub async fn next(&self) -> Result<Batch, ExportError> {
        Ok(self.next_with_image().await?.0)
    }

    /// A complete batch comes with the snapshot that the copy then equals.
    pub(crate) async fn next_with_image(&self) -> Result<(Batch, Option<Image>), ExportError> {
        let mut batch = Batch::default();
        let mut bytes = 0;
        let (is_current, stored, cursor) = {
            let mut progress = self.0.progress.lock();
            if let Some(failure) = &progress.failure {
                return Err(failure.clone());
            }
            progress.take_changes(&mut batch.rows, &mut bytes);
            (progress.queue.is_empty(), progress.stored.clone(), progress.cursor.clone())
        };
        self.0.update_charge();
        // The file's rows already have the queued changes, so those must be sent before the cursor moves.
        if !is_current {
            return Ok((batch, None));
        }
        let (base, image) = stored.unzip();
        if let (Some(base), Some(cursor)) = (base, cursor) {
            let page = base
                .page(cursor, BATCH_BYTES.saturating_sub(bytes))
                .await
                .map_err(|error| ExportError::Disk(Arc::new(error)))?;
            let mut progress = self.0.progress.lock();
            let current = page.rows.into_iter().filter(|(key, _)| !progress.outdated.contains(key));
            batch.rows.extend(current.map(|(key, value)| (key.into(), RowChange::put(value))));
            progress.cursor = page.next;
            if progress.cursor.is_some() {
                return Ok((batch, None));
            }
            progress.outdated.clear();
        }
        batch.is_complete = true;
        Ok((batch, image))
    }

    pub(super) fn fork(&self, unwritten: impl Iterator<Item = Arc<Buffer>>) -> Result<Export, ExportError> {
        let mut progress = Progress { stored: None, ..self.0.progress.lock().clone() };
        if let Some(failure) = &progress.failure {
            return Err(failure.clone());
        }
        if progress.cursor.is_some() {
            return Err(ExportError::Incomplete);
        }
        progress.queue.extend(unwritten.map(|changes| (changes, 0)));
        Ok(Export(Arc::new(Shared { progress: progress.into(), charge: None })))
    }
}

impl Progress {
    fn take_changes(&mut self, rows: &mut Rows, bytes: &mut usize) {
        while let Some((changes, _)) = self.queue.front() {
            let unsent = changes.range(std::mem::take(&mut self.queue_cursor)..);
            for (key, change) in unsent.take_while(|(key, _)| self.cursor.as_ref().is_none_or(|cursor| *key < cursor)) {
                rows.push((key.clone().into(), change.clone()));
                *bytes += row_size(key, change);
                if *bytes >= BATCH_BYTES {
                    self.queue_cursor = key_after(key);
                    return;
                }
            }
            self.queue.pop_front();
        }
    }
}
