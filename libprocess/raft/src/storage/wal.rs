//! The file `wal`: a write-ahead log in front of the database, whose own commits write several scattered pages.
//!
//! It has a fixed size, so that a sync changes no metadata. When it is full, a *checkpoint* moves its changes into the database
//! together with a new generation number, which invalidates all its batches.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess::{
    journal::batches,
    os::files::{Disk, RandomAccess},
};

use super::{
    LOG,
    database::{Changes, Database, HardState, Stored},
    file,
    format::{self, Invalid},
};
use crate::types::Entry;

const MAGIC: &[u8] = b"LPRAFTWL";
const SIZE: usize = 256 << 10;
const PAGE: usize = 4096;

pub(super) struct LogFiles {
    database: Database,
    disk: Arc<dyn Disk>,
    path: PathBuf,
    wal: Option<Arc<dyn RandomAccess>>,
    /// The generation that the database names. `None` if the database is complete by itself.
    generation: Option<u64>,
    /// The offset of the next batch. `None` if a checkpoint must come first.
    end: Option<usize>,
    since_checkpoint: Changes,
    is_closed: bool,
}

impl LogFiles {
    /// Opens and verifies the files. Creates the database unless the directory has `formed` a group.
    pub(super) async fn open(disk: Arc<dyn Disk>, directory: &Path, formed: bool) -> io::Result<(LogFiles, Stored)> {
        let (database, mut stored) = Database::open(&*disk, directory.join(LOG), formed).await?;
        let mut files = LogFiles {
            database,
            disk,
            path: directory.join("wal"),
            wal: None,
            generation: stored.generation,
            end: None,
            since_checkpoint: Changes::new(),
            is_closed: false,
        };
        if let Some(generation) = stored.generation {
            if !files.disk.exists(&files.path).await? {
                return Err(Invalid::Missing.at(&files.path));
            }
            // Opening syncs what a killed process has left in the page cache.
            files.wal = Some(files.disk.open_random_access(&files.path).await?);
            let bytes = files.disk.read(&files.path).await?;
            files.since_checkpoint =
                replay(generation, &bytes, &mut stored.state).map_err(|invalid| invalid.at(&files.path))?;
            apply(&files.since_checkpoint, &mut stored.entries);
        }
        Ok((files, stored))
    }

    /// Writes one atomic, durable transaction. It may be repeated after an error.
    pub(super) async fn commit(&mut self, state: &HardState, changes: &Changes) -> io::Result<()> {
        self.since_checkpoint.extend(changes.iter().map(|(index, entry)| (*index, entry.clone())));
        if self.append(state, changes).await? {
            return Ok(());
        }
        if self.is_closed {
            self.checkpoint(state, None).await?;
            return self.database.close().await;
        }
        if self.generation.is_none() {
            self.clear().await?;
        }
        self.checkpoint(state, Some(self.generation.unwrap_or(0) + 1)).await?;
        self.end = Some(MAGIC.len());
        Ok(())
    }

    /// From now on, each commit leaves a complete and cleanly closed database, which earlier releases can read too.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.end = None;
    }

    /// False if the transaction needs a checkpoint.
    async fn append(&mut self, state: &HardState, changes: &Changes) -> io::Result<bool> {
        // Only success puts `end` back, so nothing is ever written behind a partial batch or an unfinished checkpoint.
        let (Some(offset), Some(generation)) = (self.end.take(), self.generation) else { return Ok(false) };
        if changes.values().flatten().map(Entry::size).sum::<usize>() > SIZE {
            return Ok(false);
        }
        let batch = batches::encode(generation, offset as u64, &format::encode(&(state, changes))?);
        let end = offset + batch.len();
        if end > SIZE {
            return Ok(false);
        }
        self.write(move |wal| wal.write(offset as u64, &batch)).await?;
        self.end = Some(end);
        Ok(true)
    }

    async fn checkpoint(&mut self, state: &HardState, generation: Option<u64>) -> io::Result<()> {
        self.database.commit(state.clone(), generation, self.since_checkpoint.clone()).await?;
        self.since_checkpoint.clear();
        self.generation = generation;
        Ok(())
    }

    /// Allocates the file, and erases old batches, because generations start again at 1.
    async fn clear(&mut self) -> io::Result<()> {
        self.write(|wal| {
            wal.resize(SIZE as u64)?;
            // After one large write, the page cache would track dirty data in units of that size.
            for offset in (0..SIZE).step_by(PAGE) {
                wal.write(offset as u64, &[0; PAGE])?;
            }
            wal.write(0, MAGIC)
        })
        .await
    }

    /// Runs `write`, and syncs.
    async fn write(&mut self, write: impl FnOnce(&dyn RandomAccess) -> io::Result<()> + Send + 'static) -> io::Result<()> {
        let wal = match &self.wal {
            Some(wal) => wal,
            None => self.wal.insert(self.disk.open_random_access(&self.path).await?),
        };
        let target = wal.clone();
        let written = file::run(&**wal, move || write(&*target).and_then(|()| file::sync(&*target))).await;
        written.map_err(|error| file::cannot("write", &self.path, &error))
    }
}

/// Updates `state`, and returns the changes of all batches.
fn replay(generation: u64, bytes: &[u8], state: &mut HardState) -> Result<Changes, Invalid> {
    if bytes.len() != SIZE || !bytes.starts_with(MAGIC) {
        return Err(Invalid::damaged("it is truncated or not a write-ahead log"));
    }
    let mut all = Changes::new();
    for payload in batches::decode(generation, MAGIC.len(), bytes).ok_or_else(|| Invalid::damaged("checksum mismatch"))? {
        let (newer, changes): (HardState, Changes) = format::decode(payload)?;
        *state = newer;
        all.extend(changes);
    }
    Ok(all)
}

fn apply(changes: &Changes, entries: &mut BTreeMap<u64, Entry>) {
    for (index, entry) in changes {
        match entry {
            Some(entry) => entries.insert(*index, entry.clone()),
            None => entries.remove(index),
        };
    }
}
