//! The file `wal`: a write-ahead log in front of the database, whose own commits write several scattered pages.
//!
//! It has a fixed size, so that a sync changes no metadata. Its two segments take turns, and each turn has a new *generation*,
//! which invalidates the segment's old batches. When a segment is full, a *checkpoint* moves its changes into the database,
//! while writes go on in the other one. The database names the first generation that it lacks.

use std::{
    collections::BTreeMap,
    io, mem,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess::{
    journal::batches,
    os::files::{Disk, Io, RandomAccess},
};

use super::{
    LOG, LOG_DRAFT,
    database::{Changes, Database, HardState, Mode, Stored},
    file,
    format::{self, Invalid},
};
use crate::types::Entry;

const MAGIC: &[u8] = b"LPRAFTWL";
const SEGMENT: usize = 512 << 10;
const SIZE: usize = 2 * SEGMENT;
const PAGE: usize = 4096;

pub(super) struct LogFiles {
    database: Database,
    disk: Arc<dyn Disk>,
    path: PathBuf,
    wal: Option<Arc<dyn RandomAccess>>,
    /// The last generation that may have batches. `None` if the database is complete by itself.
    generation: Option<u64>,
    /// `None` if a checkpoint must complete before the next batch.
    tail: Option<Tail>,
    /// The changes that no checkpoint has taken yet.
    since_checkpoint: Changes,
    background: Option<Checkpoint>,
    is_closed: bool,
}

/// The end of the current generation.
struct Tail {
    offset: usize,
    state: HardState,
    /// The number of the next batch. It runs on across segments, so that recovery notices a damaged end of the earlier one.
    sequence: u64,
}

struct Checkpoint {
    changes: Changes,
    result: Io<()>,
}

/// Where the batches of a generation go.
fn segment(generation: u64) -> Range<usize> {
    if generation % 2 == 1 { MAGIC.len()..SEGMENT } else { SEGMENT..SIZE }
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
            generation: stored.generation.map(|first| first + 1),
            tail: None,
            since_checkpoint: Changes::new(),
            background: None,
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
            // A torn batch looks like the remains of an earlier generation, so every replay may be a cut.
            let last_index = stored.entries.keys().next_back();
            tracing::info!(file = %files.path.display(), last_index, "replayed the log after a crash, without any torn last write");
        }
        Ok((files, stored))
    }

    /// Writes one atomic, durable transaction. It may be repeated after an error.
    pub(super) async fn commit(&mut self, state: &HardState, changes: &Changes) -> io::Result<()> {
        let is_durable = self.append(state, changes).await?;
        self.since_checkpoint.extend(changes.iter().map(|(index, entry)| (*index, entry.clone())));
        if is_durable {
            return Ok(());
        }
        if self.is_closed {
            self.checkpoint(state, None).await?;
            return self.database.close().await;
        }
        if self.generation.is_none() {
            self.clear().await?;
        }
        let generation = self.generation.unwrap_or(0) + 1;
        self.checkpoint(state, Some(generation)).await?;
        self.tail = Some(Tail { offset: segment(generation).start, state: state.clone(), sequence: 0 });
        Ok(())
    }

    /// Like [`LogFiles::commit`], with all entries. It writes a new database, and zeroes the write-ahead log.
    pub(super) async fn replace(&mut self, state: &HardState, entries: &Changes) -> io::Result<()> {
        self.tail = None;
        self.finish_background().await?;
        let draft_path = self.path.with_file_name(LOG_DRAFT);
        self.disk.remove(&draft_path).await?;
        let (draft, _) = Database::open(&*self.disk, draft_path.clone(), false).await?;
        draft.commit(state.clone(), None, entries.clone(), Mode::Foreground).await?;
        draft.close().await?;
        drop(draft);

        let path = self.path.with_file_name(LOG);
        self.disk.write_atomic(&path, self.disk.read(&draft_path).await?).await?;
        self.database = Database::open(&*self.disk, path, true).await?.0;
        self.generation = None;
        self.since_checkpoint.clear();
        self.disk.remove(&draft_path).await?;
        self.clear().await
    }

    /// From now on, each commit leaves a complete and cleanly closed database, which earlier releases can read too.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.tail = None;
    }

    /// False if the transaction needs a checkpoint.
    async fn append(&mut self, state: &HardState, changes: &Changes) -> io::Result<bool> {
        // Only success puts the tail back, so nothing is ever written behind a partial batch or a failed checkpoint.
        let (Some(tail), Some(mut generation)) = (self.tail.take(), self.generation) else { return Ok(false) };
        if changes.values().flatten().map(Entry::size).sum::<usize>() > SEGMENT {
            return Ok(false);
        }
        let payload = format::encode(&(tail.sequence, state, changes))?;
        let mut offset = tail.offset;
        let mut batch = batches::encode(generation, offset as u64, &payload);
        if offset + batch.len() > segment(generation).end {
            if batch.len() > SEGMENT - MAGIC.len() {
                return Ok(false);
            }
            generation += 1;
            self.start_checkpoint(tail.state, generation).await?;
            offset = segment(generation).start;
            batch = batches::encode(generation, offset as u64, &payload);
        }
        let end = offset + batch.len();
        self.write(move |wal| wal.write(offset as u64, &batch)).await?;
        self.tail = Some(Tail { offset: end, state: state.clone(), sequence: tail.sequence + 1 });
        Ok(true)
    }

    /// Returns as soon as the segment of `generation` may be overwritten.
    async fn start_checkpoint(&mut self, state: HardState, generation: u64) -> io::Result<()> {
        self.finish_background().await?;
        let changes = mem::take(&mut self.since_checkpoint);
        let result = self.database.commit(state, Some(generation), changes.clone(), Mode::Background);
        self.background = Some(Checkpoint { changes, result });
        self.generation = Some(generation);
        Ok(())
    }

    /// The changes of a failed checkpoint go to the next one.
    async fn finish_background(&mut self) -> io::Result<()> {
        let Some(Checkpoint { mut changes, result }) = self.background.take() else { return Ok(()) };
        result.await.inspect_err(|_| {
            changes.append(&mut self.since_checkpoint);
            self.since_checkpoint = changes;
        })
    }

    async fn checkpoint(&mut self, state: &HardState, generation: Option<u64>) -> io::Result<()> {
        self.finish_background().await?;
        self.database.commit(state.clone(), generation, self.since_checkpoint.clone(), Mode::Foreground).await?;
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

/// Updates `state`, and returns the changes of the generation `first` and the next.
fn replay(first: u64, bytes: &[u8], state: &mut HardState) -> Result<Changes, Invalid> {
    if bytes.len() != SIZE || !bytes.starts_with(MAGIC) {
        return Err(Invalid::damaged("it is truncated or not a write-ahead log"));
    }
    let mut all = Changes::new();
    let mut next_sequence = None;
    for generation in [first, first + 1] {
        let Range { start, end } = segment(generation);
        let payloads = batches::decode(generation, start, &bytes[..end]);
        for payload in payloads.ok_or_else(|| Invalid::damaged("checksum mismatch"))? {
            let (sequence, newer, changes): (u64, HardState, Changes) = format::decode(payload)?;
            // A generation begins in the background only after a batch of the previous one.
            if !next_sequence.map_or(generation == first, |next| next == sequence) {
                return Err(Invalid::damaged("a batch is missing"));
            }
            next_sequence = Some(sequence + 1);
            *state = newer;
            all.extend(changes);
        }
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
