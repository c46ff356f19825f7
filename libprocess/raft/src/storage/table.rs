//! The store of a replica whose state has a table.
//!
//! Once the table is on disk, the state in the file `snapshot` is only the generation `N` of the file `table-N`. Replacing
//! `snapshot` therefore switches to a new copy atomically. The current snapshot is inside the table's file.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use libprocess::{Node, os::files::Io, time::millis};
use parking_lot::Mutex;

use super::{
    Base, Directory, Header, Image, Invalid, LOG_DRAFT, SNAPSHOT, Store,
    table_file::{Layout, PREFIX, TableFile},
};
use crate::{
    table::{Buffer, Charge, Rows, Table, TableConfig, buffer_of},
    types::Schema,
};

const SEED_GENERATION: u64 = 0;
/// How often a write that waits for the budget looks again.
const ADMISSION_INTERVAL: Duration = millis(5);

pub(crate) struct TableStore {
    pub(crate) config: TableConfig,
    /// `None` while the table is in memory.
    current: Mutex<Option<Arc<TableFile>>>,
    last_generation: AtomicU64,
    unsaved: Charge,
    retained: Charge,
    _replica: Charge,
}

pub(crate) struct SnapshotPause<'a> {
    _writer: tokio::sync::MutexGuard<'a, ()>,
}

impl TableStore {
    pub(super) fn new(config: TableConfig) -> TableStore {
        TableStore {
            current: Mutex::default(),
            last_generation: SEED_GENERATION.into(),
            unsaved: config.budget.unsaved.charge(0),
            retained: config.budget.retained.charge(0),
            _replica: config.budget.replicas.charge(1),
            config,
        }
    }

    pub(super) fn on_push(&self, bytes: usize) {
        self.unsaved.add(bytes as u64);
    }

    /// Whether the node retains too many entries, and this replica more than its share of them.
    pub(crate) fn must_purge(&self) -> bool {
        let budget = &self.config.budget;
        budget.retained.is_exceeded() && self.retained.get() > budget.retained_share()
    }
}

impl Store {
    /// `None` unless the state has a table, and its file exists.
    pub(crate) fn table_on_disk(&self) -> Option<&TableStore> {
        self.table.as_ref().filter(|table| table.current.lock().is_some())
    }

    fn table_parts(&self) -> io::Result<(&TableStore, &Directory)> {
        self.table.as_ref().zip(self.directory.as_ref()).ok_or_else(|| io::Error::other("the replica has no table"))
    }

    /// Whether the state of such a snapshot is in a table's file.
    pub(crate) fn is_table(&self, header: &Header) -> bool {
        self.table.as_ref().is_some_and(|table| header.schema.version >= table.config.since_version)
    }

    /// The schema of a snapshot that holds the whole state.
    pub(crate) fn schema_in_memory(&self) -> Schema {
        let version = self.table.as_ref().map_or(self.schema.version, |table| table.config.since_version - 1);
        Schema { version, ..self.schema.clone() }
    }

    /// Opens the table that the file `snapshot` names, if any, and returns the current snapshot.
    pub(super) async fn open_table(&self, stored: Image) -> io::Result<(Image, Option<Base>)> {
        let Ok((table, directory)) = self.table_parts() else { return Ok((stored, None)) };
        let mut opened = (stored.clone(), None);
        if self.is_table(&stored.header) {
            let generation = stored.state().try_into().map(u64::from_le_bytes);
            let generation = generation.map_err(|_| Invalid::damaged("it names no table").at(&self.snapshot_path()))?;
            let file = TableFile::open(&*directory.disk, &directory.path, generation, &table.config.damage).await?;
            let (base, image) = file.load().await?;
            opened = (Image::decode(image, &self.schema).map_err(|invalid| invalid.at(file.path()))?, Some(base));
            table.last_generation.store(generation, Relaxed);
            table.config.space.set_file_bytes(file.allocated());
            *table.current.lock() = Some(file);
            self.contents.lock().snapshot = Some(opened.0.header.clone());
            self.recount_log();
        }
        // A crash leaves these behind.
        let current = table.current.lock().as_ref().map(|file| file.path().to_owned());
        for entry in directory.disk.list(&directory.path).await? {
            let path = directory.path.join(&entry.name);
            if entry.name == LOG_DRAFT || (entry.name.starts_with(PREFIX) && Some(&path) != current.as_ref()) {
                directory.disk.remove(&path).await?;
            }
        }
        Ok(opened)
    }

    /// An empty file for a new copy of the table.
    pub(crate) async fn create_table(&self) -> io::Result<Arc<TableFile>> {
        let (table, directory) = self.table_parts()?;
        let generation = table.last_generation.fetch_add(1, Relaxed) + 1;
        TableFile::create(&*directory.disk, &directory.path, generation, &table.config.damage).await
    }

    pub(crate) async fn open_seed_table(&self) -> io::Result<Arc<TableFile>> {
        let (table, directory) = self.table_parts()?;
        TableFile::open(&*directory.disk, &directory.path, SEED_GENERATION, &table.config.damage).await
    }

    /// Deletes a copy, unless it has become the current one.
    pub(crate) async fn discard_table(&self, file: Arc<TableFile>) -> io::Result<()> {
        let (table, directory) = self.table_parts()?;
        if table.current.lock().as_ref().is_some_and(|current| Arc::ptr_eq(current, &file)) {
            return Ok(());
        }
        directory.disk.remove(file.path()).await
    }

    pub(crate) fn current_table(&self) -> Option<Arc<TableFile>> {
        self.table.as_ref()?.current.lock().clone()
    }

    /// While the result exists, the table's file does not change.
    pub(crate) async fn pause_snapshots(&self) -> SnapshotPause<'_> {
        SnapshotPause { _writer: self.snapshot_writer.lock().await }
    }

    /// Makes a complete copy the current one, durably. The caller [discards](Store::discard_table) the previous one.
    pub(crate) async fn adopt_table(&self, file: Arc<TableFile>, image: &Image, _: &SnapshotPause<'_>) -> io::Result<Base> {
        let base = self.write_table(&file, Arc::default(), image, Layout::Scattered).await?;
        self.switch_table(file, &image.header).await?;
        Ok(base)
    }

    /// Writes the changes since the last snapshot, and the new snapshot. `None` if a newer one was installed.
    pub(crate) async fn flush_table(&self, changes: Arc<Buffer>, image: &Image) -> io::Result<Option<Base>> {
        let (table, _) = self.table_parts()?;
        let is_first = table.current.lock().is_none();
        // Until it is done, the old snapshot holds the state too.
        let _second_copy = if is_first { table.config.budget.second_copy.acquire().await.ok() } else { None };
        let _writer = self.snapshot_writer.lock().await;
        if image.header.last < self.snapshot_extent().0 {
            return Ok(None);
        }
        let current = table.current.lock().clone();
        let Some(file) = current else {
            // After an error, a file that redb was still creating cannot be opened again.
            let create = || async {
                let file = self.create_table().await?;
                match file.write(changes.clone(), Some(image.clone()), Layout::Bulk).await {
                    Ok(base) => Ok((file, base)),
                    Err(error) => self.discard_table(file).await.and(Err(error)),
                }
            };
            let (file, base) = self.until_space("table", millis(2000), create).await?;
            self.switch_table(file, &image.header).await?;
            return Ok(Some(base));
        };
        let base = self.write_table(&file, changes, image, Layout::Scattered).await?;
        table.config.space.set_file_bytes(file.allocated());
        self.contents.lock().snapshot = Some(image.header.clone());
        self.recount_log();
        Ok(Some(base))
    }

    async fn write_table(
        &self,
        file: &Arc<TableFile>,
        changes: Arc<Buffer>,
        image: &Image,
        layout: Layout,
    ) -> io::Result<Base> {
        self.until_space("table", millis(500), || file.write(changes.clone(), Some(image.clone()), layout)).await
    }

    async fn switch_table(&self, file: Arc<TableFile>, header: &Header) -> io::Result<()> {
        let (table, _) = self.table_parts()?;
        // This tells a later leader that the group has left the older commands behind.
        self.record_layout(self.types.command);
        let pointer = Image::encode(header.clone(), &file.generation.to_le_bytes())?;
        self.write_snapshot(&pointer).await?;
        table.config.space.set_file_bytes(file.allocated());
        *table.current.lock() = Some(file);
        self.recount_log();
        Ok(())
    }

    /// Charges the log to the budget, after entries were deleted or a snapshot was taken.
    pub(super) fn recount_log(&self) {
        let Some(table) = self.table_on_disk() else { return };
        let contents = self.contents.lock();
        let first_unsaved = contents.snapshot.as_ref().and_then(|header| header.last).map_or(0, |last| last.index + 1);
        table.retained.set(contents.entries.range(..first_unsaved).map(|(_, entry)| entry.footprint() as u64).sum());
        table.unsaved.set(contents.entries.range(first_unsaved..).map(|(_, entry)| entry.size() as u64).sum());
    }

    /// Waits until the budget allows for more commands in the log. False if it does not within `timeout`.
    pub(crate) async fn admit_commands(&self, timeout: Duration) -> bool {
        let Some(table) = self.table_on_disk() else { return true };
        let budget = &table.config.budget;
        let mut waited = Duration::ZERO;
        while budget.unsaved.is_exceeded() || table.unsaved.get() > budget.unsaved.limit / 2 || table.must_purge() {
            if waited >= timeout {
                // The others' entries may be waiting for a majority, and must not stop this group for good.
                return table.unsaved.get() < 2 * budget.flush_bytes();
            }
            self.node.sleep(ADMISSION_INTERVAL).await;
            waited += ADMISSION_INTERVAL;
        }
        true
    }
}

impl TableFile {
    /// Starts to add the next rows of a copy.
    pub(super) fn add(self: &Arc<Self>, rows: Rows) -> Io<Base> {
        self.write(Arc::new(buffer_of(rows)), None, Layout::Bulk)
    }
}

/// The rows of a new group's first state. Drop it, and start the replica with the summary as its [seed](crate::Config::seed).
pub struct SeedTable(Arc<TableFile>);

impl SeedTable {
    /// Replaces any earlier seed in a replica's directory. `None` if the directory holds a group.
    pub async fn create(node: &Node, directory: &Path) -> io::Result<Option<SeedTable>> {
        let disk = node.disk();
        if disk.exists(&directory.join(SNAPSHOT)).await? {
            return Ok(None);
        }
        disk.create_dir_all(directory).await?;
        Ok(Some(SeedTable(TableFile::create(&*disk, directory, SEED_GENERATION, &Arc::default()).await?)))
    }

    /// Applies changes, and returns the table that results.
    pub async fn write(&self, rows: Rows) -> io::Result<Table> {
        let mut table = Table::default();
        table.attach(self.0.add(rows).await?, Image::encode(Header::default(), &[])?);
        Ok(table)
    }
}
