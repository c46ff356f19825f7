//! The file `log`: a redb database with the entries by index, and the hard state under the highest key.

use std::{
    collections::BTreeMap,
    fmt, io,
    mem::ManuallyDrop,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use libprocess::os::files::{Disk, Io, RandomAccess};
use parking_lot::Mutex;
use redb::{BackendError, ReadableDatabase, ReadableTable, TableDefinition};
use serde::{Deserialize, Serialize};

use super::{
    file,
    format::{self, Invalid},
};
use crate::types::{Entry, LogId, NOBODY, Schema, Vote};

/// The only table: redb writes several in hash order, which no seed controls.
const TABLE: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
const STATE_KEY: u64 = u64::MAX;
/// Small, because entries are read only at start.
const CACHE_BYTES: usize = 512 << 10;

/// In redb's file format, a byte of flags follows the magic number.
const FLAGS_OFFSET: usize = 9;
const RECOVERY_REQUIRED: u8 = 2;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct HardState {
    /// The name of the command type.
    pub(crate) name: String,
    pub(crate) id: u64,
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    pub(crate) purged: Option<LogId>,
}

/// Entries to write, or to delete if `None`.
pub(super) type Changes = BTreeMap<u64, Option<Entry>>;

/// When a transaction runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// A write waits for it, and may be stored nowhere else.
    Foreground,
    /// It moves writes from the write-ahead log, whose replay would notice that the transaction is gone.
    Background,
}

#[derive(Default)]
pub(super) struct Stored {
    pub(super) state: HardState,
    pub(super) entries: BTreeMap<u64, Entry>,
    /// The first generation of the write-ahead log that continues the database.
    pub(super) generation: Option<u64>,
}

impl Stored {
    pub(super) fn check(&self, schema: &Schema) -> Result<(), Invalid> {
        if self.state.id == NOBODY {
            return Ok(());
        }
        let versions = self.entries.values().filter_map(|entry| Some(entry.command()?.version));
        schema.check(&self.state.name, versions.max().unwrap_or(0))
    }
}

pub(super) struct Backend(Weak<dyn RandomAccess>);

impl Backend {
    pub(super) fn of(file: &Arc<dyn RandomAccess>) -> Backend {
        Backend(Arc::downgrade(file))
    }

    fn file(&self) -> io::Result<Arc<dyn RandomAccess>> {
        self.0.upgrade().ok_or_else(|| io::Error::other("the file is closed"))
    }
}

impl fmt::Debug for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Backend")
    }
}

impl redb::StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file()?.size()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.file()?.read(offset, out)?)
    }

    fn set_len(&self, size: u64) -> Result<(), BackendError> {
        let file = self.file()?;
        file.resize(size)?;
        // redb cannot open a file that a power cut left shorter than its header says.
        self.sync_data()
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(file::sync(&*self.file()?)?)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.file()?.write(offset, bytes)?)
    }
}

struct File {
    path: PathBuf,
    /// Dropped before `redb`, whose destructor would otherwise write and sync on an actor thread.
    file: Arc<dyn RandomAccess>,
    /// `None` after an error, because redb then has to be reopened.
    redb: Mutex<Option<redb::Database>>,
}

impl File {
    fn connect(&self) -> Result<redb::Database, redb::Error> {
        Ok(redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(Backend::of(&self.file))?)
    }

    fn read_all(&self, formed: bool) -> Result<BTreeMap<u64, Vec<u8>>, redb::Error> {
        let mut header = [0; FLAGS_OFFSET + 1];
        if self.file.size()? > 0 {
            self.file.read(0, &mut header)?;
        }
        if header.starts_with(b"redb") {
            // redb verifies the checksum of its header only during recovery.
            self.file.write(FLAGS_OFFSET as u64, &[header[FLAGS_OFFSET] | RECOVERY_REQUIRED])?;
        } else if !formed && header[..FLAGS_OFFSET] == [0; FLAGS_OFFSET] {
            // redb writes its magic number last, so a crash during creation leaves zeros there.
            self.file.resize(0)?;
        }
        let existed = self.file.size()? > 0;
        // A damaged database is leaked, because its destructor would write to it or panic.
        let mut unverified = ManuallyDrop::new(self.connect()?);
        if existed {
            unverified.check_integrity()?;
        }
        let mut slot = self.redb.lock();
        let redb = slot.insert(ManuallyDrop::into_inner(unverified));
        let table = match redb.begin_read()?.open_table(TABLE) {
            Err(redb::TableError::TableDoesNotExist(_)) => return Ok(BTreeMap::new()),
            table => table?,
        };
        table.iter()?.map(|row| Ok(row.map(|(key, value)| (key.value(), value.value().to_vec()))?)).collect()
    }

    fn commit(&self, state: &HardState, generation: Option<u64>, changes: &Changes, mode: Mode) -> Result<(), redb::Error> {
        let mut slot = self.redb.lock();
        let redb = slot.take().map_or_else(|| self.connect(), Ok)?;
        let mut transaction = redb.begin_write()?;
        // Without a second sync, redb takes damage to the last transaction for a torn write, and silently undoes it.
        transaction.set_two_phase_commit(mode == Mode::Foreground);
        let mut table = transaction.open_table(TABLE)?;
        for (index, entry) in changes {
            match entry {
                Some(entry) => table.insert(index, &*format::encode(entry)?)?,
                None => table.remove(index)?,
            };
        }
        table.insert(STATE_KEY, &*format::encode_state(state, generation)?)?;
        drop(table);
        transaction.commit()?;
        *slot = Some(redb);
        Ok(())
    }
}

pub(super) fn explain(path: &Path, verb: &str, error: redb::Error) -> io::Error {
    match error {
        redb::Error::Io(error) if !matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) => {
            file::cannot(verb, path, &error)
        }
        error => Invalid::damaged(error).at(path),
    }
}

fn decode(mut rows: BTreeMap<u64, Vec<u8>>) -> Result<Stored, Invalid> {
    let state = rows.remove(&STATE_KEY).ok_or_else(|| Invalid::damaged("it has no member id"))?;
    let (state, generation) = format::decode_state(&state)?;
    let mut entries = BTreeMap::new();
    for (index, bytes) in rows {
        entries.insert(index, format::decode(&bytes)?);
    }
    Ok(Stored { state, entries, generation })
}

pub(super) struct Database(Arc<File>);

impl Database {
    /// Opens and verifies the file. Creates it unless the directory has `formed` a group.
    pub(super) async fn open(disk: &dyn Disk, path: PathBuf, formed: bool) -> io::Result<(Database, Stored)> {
        if formed && !disk.exists(&path).await? {
            return Err(Invalid::Missing.at(&path));
        }
        let database =
            Database(Arc::new(File { file: disk.open_random_access(&path).await?, path, redb: Mutex::default() }));
        let load = move |file: &File| {
            // redb asserts on some kinds of damage, such as a truncated file.
            let rows = libprocess::without_panic_messages(|| catch_unwind(AssertUnwindSafe(|| file.read_all(formed))))
                .map_err(|_| Invalid::damaged("its structure is inconsistent").at(&file.path))?
                .map_err(|error| explain(&file.path, "open", error))?;
            if rows.is_empty() && !formed {
                return Ok(Default::default());
            }
            decode(rows).map_err(|invalid| invalid.at(&file.path))
        };
        let stored = database.run(load).await?;
        Ok((database, stored))
    }

    /// Starts one atomic, durable transaction.
    pub(super) fn commit(&self, state: HardState, generation: Option<u64>, changes: Changes, mode: Mode) -> Io<()> {
        self.run(move |file| {
            let result =
                file.commit(&state, generation, &changes, mode).map_err(|error| explain(&file.path, "write", error));
            // Nothing reads this result before the next segment is full.
            if let (Err(error), Mode::Background) = (&result, mode) {
                tracing::error!("a checkpoint of the Raft log has failed: {error}");
            }
            result
        })
    }

    /// Marks the file as cleanly closed, so that damage to its last transaction is not mistaken for a torn write.
    pub(super) async fn close(&self) -> io::Result<()> {
        self.run(|file| {
            file.redb.lock().take();
            Ok(())
        })
        .await
    }

    fn run<T: Send + 'static>(&self, work: impl FnOnce(&File) -> io::Result<T> + Send + 'static) -> Io<T> {
        let database = self.0.clone();
        file::run(&*self.0.file, move || work(&database))
    }
}
