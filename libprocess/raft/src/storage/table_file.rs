//! The file `table-N`: a redb database with a table's rows, and under the empty key the snapshot that they belong to.

use std::{
    future::ready,
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use libprocess::os::files::{Disk, Io, RandomAccess};
use parking_lot::Mutex;
use redb::ReadableDatabase;

use super::{
    Image, Invalid,
    chunks::{Reader, TABLE, Writer},
    database::{Backend, explain},
    file,
};
use crate::table::{Buffer, RowChange, key_after};

pub(super) const PREFIX: &str = "table-";
const IMAGE_KEY: &[u8] = &[];
/// No row has a lower key.
pub(crate) const FIRST_KEY: &[u8] = &[0];
/// Small, because a node may have hundreds of tables. The kernel's page cache does the rest.
const CACHE_BYTES: usize = 512 << 10;
const PAGE_ROW_OVERHEAD: usize = 128;

/// How the rows of a write lie among those that the file has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    Scattered,
    /// They are mostly new and adjacent, as in a copy.
    Bulk,
}

/// Names the file in errors, and records its damage.
struct Origin {
    path: PathBuf,
    damage: Arc<OnceLock<String>>,
}

impl Origin {
    fn guard<T>(&self, verb: &str, work: impl FnOnce() -> Result<T, redb::Error>) -> io::Result<T> {
        // redb asserts on some kinds of damage.
        let error = match libprocess::without_panic_messages(|| catch_unwind(AssertUnwindSafe(work))) {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error @ (redb::Error::PreviousIo | redb::Error::DatabaseClosed))) => {
                return Err(file::cannot(verb, &self.path, &io::Error::other(error.to_string())));
            }
            Ok(Err(error)) => explain(&self.path, verb, error),
            Err(_) => Invalid::damaged("its structure is inconsistent").at(&self.path),
        };
        Err(self.note(error))
    }

    fn note(&self, error: io::Error) -> io::Error {
        if error.kind() == io::ErrorKind::InvalidData {
            self.damage.get_or_init(|| self.path.display().to_string());
        }
        error
    }
}

/// The rows after one write. While it exists, the file reuses no page that later writes free.
#[derive(Clone)]
pub(crate) struct Base {
    reader: Arc<Reader>,
    /// Weak, because the file holds the lock on the directory.
    file: Weak<dyn RandomAccess>,
    origin: Arc<Origin>,
}

pub(crate) struct Page {
    pub(crate) rows: Vec<(Vec<u8>, Vec<u8>)>,
    /// The key from which to go on. `None` after the last row.
    pub(crate) next: Option<Vec<u8>>,
}

impl Base {
    pub(crate) fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Reader) -> Result<T, redb::Error> + Send + 'static,
    ) -> Io<T> {
        let Some(file) = self.file.upgrade() else {
            return Box::pin(ready(Err(file::cannot("read", &self.origin.path, &io::Error::other("it is closed")))));
        };
        let Base { reader, origin, .. } = self.clone();
        file::run(&*file, move || origin.guard("read", || work(&reader)))
    }

    /// The rows from `start` on, up to the one that exceeds `max_bytes`.
    pub(crate) fn page(&self, start: Vec<u8>, max_bytes: usize) -> Io<Page> {
        self.read(move |reader| {
            let mut page = Page { rows: Vec::new(), next: None };
            let mut bytes = 0;
            reader.scan(&start, &mut |key, value| {
                bytes += PAGE_ROW_OVERHEAD + key.len() + value.len();
                page.next = (bytes >= max_bytes).then(|| key_after(&key));
                page.rows.push((key, value));
                page.next.is_none()
            })?;
            Ok(page)
        })
    }
}

pub(crate) struct TableFile {
    pub(super) generation: u64,
    origin: Arc<Origin>,
    /// Dropped before `redb`, whose destructor would otherwise write and sync on an actor thread.
    file: Arc<dyn RandomAccess>,
    /// `None` at first and after an error, because redb then has to be reopened.
    redb: Mutex<Option<redb::Database>>,
    /// The bytes on the disk after it was last opened or written.
    allocated: AtomicU64,
}

fn path(directory: &Path, generation: u64) -> PathBuf {
    directory.join(format!("{PREFIX}{generation}"))
}

impl TableFile {
    /// Replaces any file of that generation by an empty one.
    pub(super) async fn create(
        disk: &dyn Disk,
        directory: &Path,
        generation: u64,
        damage: &Arc<OnceLock<String>>,
    ) -> io::Result<Arc<TableFile>> {
        let origin = Origin { path: path(directory, generation), damage: damage.clone() };
        disk.remove(&origin.path).await?;
        Self::at(disk, origin, generation).await
    }

    pub(super) async fn open(
        disk: &dyn Disk,
        directory: &Path,
        generation: u64,
        damage: &Arc<OnceLock<String>>,
    ) -> io::Result<Arc<TableFile>> {
        let origin = Origin { path: path(directory, generation), damage: damage.clone() };
        if disk.len(&origin.path).await?.unwrap_or(0) == 0 {
            return Err(origin.note(Invalid::Missing.at(&origin.path)));
        }
        Self::at(disk, origin, generation).await
    }

    async fn at(disk: &dyn Disk, origin: Origin, generation: u64) -> io::Result<Arc<TableFile>> {
        let file = disk.open_random_access(&origin.path).await?;
        Ok(Arc::new(TableFile { generation, origin: Arc::new(origin), file, redb: Mutex::default(), allocated: 0.into() }))
    }

    pub(super) fn path(&self) -> &Path {
        &self.origin.path
    }

    pub(super) fn allocated(&self) -> u64 {
        self.allocated.load(Relaxed)
    }

    fn connect(&self) -> Result<redb::Database, redb::Error> {
        Ok(redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(Backend::of(&self.file))?)
    }

    fn base(&self, redb: &redb::Database) -> Result<Base, redb::Error> {
        self.allocated.store(self.file.allocated()?, Relaxed);
        let reader = Arc::new(Reader(redb.begin_read()?.open_table(TABLE)?));
        Ok(Base { reader, file: Arc::downgrade(&self.file), origin: self.origin.clone() })
    }

    /// The rows, and the bytes of their snapshot.
    pub(super) fn load(self: &Arc<Self>) -> Io<(Base, Vec<u8>)> {
        self.run("open", |table| {
            let mut slot = table.redb.lock();
            let base = table.base(slot.insert(table.connect()?))?;
            let image = base.reader.get(IMAGE_KEY)?.ok_or_else(|| redb::Error::Corrupted("it has no snapshot".into()))?;
            Ok((base, image))
        })
    }

    /// Starts one atomic, durable transaction. With a snapshot, it may be repeated after an error.
    pub(super) fn write(self: &Arc<Self>, changes: Arc<Buffer>, image: Option<Image>, layout: Layout) -> Io<Base> {
        self.run("write", move |table| {
            let mut slot = table.redb.lock();
            let (redb, is_done) = match slot.take() {
                Some(redb) => (redb, false),
                None => {
                    let redb = table.connect()?;
                    let is_done = table.holds(&redb, image.as_ref())?;
                    (redb, is_done)
                }
            };
            if !is_done {
                commit(&redb, &changes, image.as_ref(), layout)?;
            }
            table.base(slot.insert(redb))
        })
    }

    /// Whether a transaction that reported an error has taken effect. Its appends must not be repeated.
    fn holds(&self, redb: &redb::Database, image: Option<&Image>) -> Result<bool, redb::Error> {
        let Some(image) = image else { return Ok(false) };
        match self.base(redb) {
            Err(redb::Error::TableDoesNotExist(_)) => Ok(false),
            base => Ok(base?.reader.get(IMAGE_KEY)?.is_some_and(|stored| stored == image.bytes())),
        }
    }

    fn run<T: Send + 'static>(
        self: &Arc<Self>,
        verb: &'static str,
        work: impl FnOnce(&TableFile) -> Result<T, redb::Error> + Send + 'static,
    ) -> Io<T> {
        let table = self.clone();
        file::run(&*self.file, move || table.origin.guard(verb, || work(&table)))
    }
}

fn commit(redb: &redb::Database, changes: &Buffer, image: Option<&Image>, layout: Layout) -> Result<(), redb::Error> {
    let mut transaction = redb.begin_write()?;
    // Otherwise redb reads the whole file after a crash. This also commits in two phases.
    transaction.set_quick_repair(true);
    let mut writer = Writer(transaction.open_table(TABLE)?);
    // Inserting in order leaves each page half full. A third of the rows comes second, and fills the pages to three quarters.
    let is_second = |position: usize| layout == Layout::Bulk && position % 3 == 1;
    for second_pass in [false, true] {
        for (_, (key, change)) in changes.iter().enumerate().filter(|(position, _)| is_second(*position) == second_pass) {
            writer.apply(key, change)?;
        }
    }
    if let Some(image) = image {
        writer.apply(IMAGE_KEY, &RowChange::put(image.bytes().to_vec()))?;
    }
    drop(writer);
    Ok(transaction.commit()?)
}
