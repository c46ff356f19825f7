//! The durable state of a replica: the files `log`, `wal`, `watermark`, `snapshot`, `layouts` and `table-N`, or memory.
//!
//! Reads of the log are served from memory. Writes are collected there, and [`Store::write_batches`] commits all that are
//! pending with one sync. A node belongs to a group if and only if it has a snapshot.

mod chunks;
mod copy_writer;
mod database;
mod file;
mod format;
mod layouts;
mod log;
mod snapshot;
mod table;
mod table_file;
mod wal;

use std::{
    collections::BTreeMap,
    io::{
        self,
        ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull},
    },
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use libprocess::{
    Node,
    journal::watermark::{self, Position, Watermark},
    os::files::Disk,
    time::{millis, secs},
    wire::layout::Layouts,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

pub use self::table::SeedTable;
pub(crate) use self::{
    copy_writer::CopyWriter,
    format::Invalid,
    layouts::StoredTypes,
    snapshot::{Header, Image},
    table_file::{Base, FIRST_KEY, TableFile},
};
use self::{
    database::{Changes, HardState, Stored},
    table::TableStore,
    wal::LogFiles,
};
use crate::{
    table::TableConfig,
    types::{Entry, Schema},
};

const LOG: &str = "log";
/// It exists only while the log is rewritten.
const LOG_DRAFT: &str = "log-draft";
const SNAPSHOT: &str = "snapshot";

#[derive(Default)]
pub(crate) struct Contents {
    pub(crate) state: HardState,
    pub(crate) entries: BTreeMap<u64, Entry>,
    pub(crate) snapshot: Option<Header>,
    pub(crate) snapshot_size: u64,
    pub(crate) layouts: Layouts,
    has_unsaved_layouts: bool,
    /// The snapshot of a replica without a directory.
    image: Option<Image>,
}

impl Contents {
    /// The current term and the last index.
    fn end(&self) -> Position {
        let last = self.entries.last_key_value().map(|(_, entry)| entry.id).or(self.state.purged);
        (self.state.vote.map_or(0, |vote| vote.term), last.map_or(0, |last| last.index))
    }
}

struct Directory {
    path: PathBuf,
    /// Holds the lock on the directory.
    disk: Arc<dyn Disk>,
    log: tokio::sync::Mutex<LogFiles>,
    watermark: Watermark,
}

pub(crate) struct Store {
    pub(crate) node: Node,
    pub(crate) schema: Schema,
    pub(crate) types: StoredTypes,
    pub(crate) contents: Arc<Mutex<Contents>>,
    directory: Option<Directory>,
    pub(crate) table: Option<TableStore>,
    pending: Mutex<log::Batch>,
    flush_wanted: Notify,
    snapshot_writer: tokio::sync::Mutex<()>,
    layouts_writer: tokio::sync::Mutex<()>,
    /// The error of each file that is waiting for disk space.
    full: Mutex<BTreeMap<&'static str, String>>,
    pub(crate) full_changed: Notify,
}

impl Store {
    /// Opens the directory, or continues with `memory` if there is none. Also returns the snapshot, with the rows of a table.
    pub(crate) async fn open(
        node: &Node,
        types: StoredTypes,
        path: Option<&Path>,
        memory: &Arc<Mutex<Contents>>,
        table: Option<TableConfig>,
    ) -> io::Result<(Arc<Store>, Option<(Image, Option<Base>)>)> {
        let damage = table.as_ref().map(|table| table.damage.clone());
        let opened = Self::load(node, types, path, memory, table).await;
        if let (Err(error), Some(damage)) = (&opened, damage)
            && let Some(file) = format::damaged_file(error)
        {
            damage.get_or_init(|| file.display().to_string());
        }
        opened
    }

    async fn load(
        node: &Node,
        types: StoredTypes,
        path: Option<&Path>,
        memory: &Arc<Mutex<Contents>>,
        table: Option<TableConfig>,
    ) -> io::Result<(Arc<Store>, Option<(Image, Option<Base>)>)> {
        types.validate()?;
        let schema = types.schema();
        let (directory, contents) = match path {
            None => (None, memory.clone()),
            Some(path) => {
                let disk = lock(node, path).await?;
                let formed = disk.exists(&path.join(SNAPSHOT)).await?;
                let (log, stored) = LogFiles::open(disk.clone(), path, formed).await?;
                stored.check(&schema).map_err(|invalid| invalid.at(&path.join(LOG)))?;
                let Stored { state, entries, .. } = stored;
                if !formed && state.vote.is_some() {
                    return Err(Invalid::Missing.at(&path.join(SNAPSHOT)));
                }
                let layouts = libprocess::journal::layouts::load(&*disk, path).await?;
                let contents = Contents { state, entries, layouts, ..Contents::default() };
                let watermark = Watermark::open(disk.clone(), path).await?;
                watermark::check(contents.end(), watermark.position()).map_err(|why| {
                    Invalid::Damaged(format!("{why}; the damage may also be in `wal`")).at(&path.join(LOG))
                })?;
                (Some(Directory { path: path.to_owned(), disk, log: log.into(), watermark }), Arc::new(Mutex::new(contents)))
            }
        };
        let store = Store {
            node: node.clone(),
            schema,
            types,
            contents,
            directory,
            table: table.map(TableStore::new),
            pending: Mutex::default(),
            flush_wanted: Notify::new(),
            snapshot_writer: tokio::sync::Mutex::default(),
            layouts_writer: tokio::sync::Mutex::default(),
            full: Mutex::default(),
            full_changed: Notify::new(),
        };
        let mut snapshot = None;
        if let Some(stored) = store.load_snapshot().await? {
            store.set_snapshot(&stored);
            let (image, base) = store.open_table(stored).await?;
            if image.header.last < store.contents.lock().state.purged {
                return Err(Invalid::damaged("it is older than the log").at(&store.snapshot_path()));
            }
            snapshot = Some((image, base));
        }
        if let Some(path) = path {
            store.check_layouts().map_err(|error| Invalid::Changed(error).at(path))?;
        }
        if store.id() == crate::types::NOBODY {
            // Below 2^53, so that JSON readers see it exactly.
            let id = 1 + node.random().below((1 << 53) - 1);
            let state = HardState { id, name: store.schema.name.clone(), ..HardState::default() };
            if let Some(directory) = &store.directory {
                directory.log.lock().await.commit(&state, &Changes::new()).await?;
            }
            store.contents.lock().state = state;
        }
        Ok((Arc::new(store), snapshot))
    }

    /// The member id. It is random, so a wiped node can never act under its old one.
    pub(crate) fn id(&self) -> u64 {
        self.contents.lock().state.id
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.contents.lock().end().1
    }

    pub(crate) fn committed_index(&self) -> Option<u64> {
        self.contents.lock().state.committed.map(|committed| committed.index)
    }

    /// The error of a write that is waiting for disk space.
    pub(crate) fn disk_full(&self) -> Option<String> {
        self.full.lock().values().next().cloned()
    }

    /// Repeats `write` for as long as the disk is full or read-only.
    async fn until_space<T, F>(&self, file: &'static str, pause: Duration, write: impl Fn() -> F) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        loop {
            match write().await {
                Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded | ReadOnlyFilesystem) => {
                    let remedy =
                        if error.kind() == ReadOnlyFilesystem { "the disk is writable" } else { "disk space is freed" };
                    let cause = format!("{error}; writes resume when {remedy}");
                    if self.full.lock().insert(file, cause.clone()).is_none() {
                        tracing::error!("{cause}");
                        self.full_changed.notify_one();
                    }
                    self.node.sleep(pause).await;
                }
                result => {
                    if result.is_ok() && self.full.lock().remove(file).is_some() {
                        tracing::info!("the Raft {file} is writable again");
                        self.full_changed.notify_one();
                    }
                    return result;
                }
            }
        }
    }
}

/// Locks the directory. Waits briefly, because a previous incarnation may still be finishing a write.
async fn lock(node: &Node, path: &Path) -> io::Result<Arc<dyn Disk>> {
    node.disk().create_dir_all(path).await?;
    let deadline = node.clock().now() + secs(3);
    loop {
        if let Some(disk) = node.disk().keep_alone(&path.join("lock")).await? {
            return Ok(disk);
        }
        if node.clock().now() >= deadline {
            let path = path.display();
            return Err(io::Error::other(format!("{path} is in use by another process; stop it or use another directory")));
        }
        node.sleep(millis(20)).await;
    }
}
