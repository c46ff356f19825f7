//! The machine's disk.

use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{self, Read, Seek, SeekFrom},
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;

use super::{Appender, Disk, Durability, Entry, FileAccess, Io, RandomAccess, replace_via, temporary, told};
use crate::runtime::os::{blocking, folder_lock::FolderLock};

/// The machine's disk; every call runs where it may block.
#[derive(Clone, Debug, Default)]
pub(crate) struct RealDisk {
    /// The directory lock, if this handle holds one.
    lock: Option<Arc<FolderLock>>,
    replacing: Arc<Mutex<Replacing>>,
}

/// Orders concurrent atomic writes to a file, so that the one started last wins. An abandoned write could otherwise finish
/// after its retry.
#[derive(Debug, Default)]
struct Replacing {
    begun: u64,
    /// For each path with writes in progress, the sequence number of the last completed one.
    done: BTreeMap<PathBuf, Weak<Mutex<u64>>>,
}

impl Replacing {
    /// Starts a write. Returns its sequence number and the path's entry in `done`.
    fn begin(&mut self, path: &Path) -> (u64, Arc<Mutex<u64>>) {
        self.begun += 1;
        let under_way = self.done.get(path).and_then(Weak::upgrade);
        let done = under_way.unwrap_or_else(|| {
            self.done.retain(|_, done| done.strong_count() > 0);
            let done = Arc::default();
            self.done.insert(path.to_owned(), Arc::downgrade(&done));
            done
        });
        (self.begun, done)
    }
}

impl RealDisk {
    /// Runs a file operation on a blocking pool. Only a store locks its directory.
    fn on<T: Send + 'static>(
        &self,
        path: &Path,
        verb: &'static str,
        call: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Io<T> {
        let (path, lock) = (path.to_owned(), self.lock.clone());
        let operation = move || {
            let result = call(&path).map_err(|error| told(&path, verb, error));
            // Hold the lock until here: the caller may be gone, and this call must not overwrite the next owner's data.
            drop(lock);
            result
        };
        if self.lock.is_some() { Box::pin(blocking::run_for_store(operation)) } else { Box::pin(blocking::run(operation)) }
    }
}

pub(super) fn sync_folder_of(path: &Path) -> io::Result<()> {
    match path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
        Some(folder) => File::open(folder)?.sync_all(),
        None => File::open(".")?.sync_all(),
    }
}

fn create_dir_all(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(above) = path.parent().filter(|above| !above.as_os_str().is_empty()) {
        create_dir_all(above)?;
    }
    match fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        Err(error) => Err(error),
        Ok(()) => sync_folder_of(path),
    }
}

impl Disk for RealDisk {
    fn create_dir_all(&self, path: &Path) -> Io<()> {
        self.on(path, "made", create_dir_all)
    }

    fn write_atomic(&self, path: &Path, bytes: Vec<u8>) -> Io<()> {
        let (number, done) = self.replacing.lock().begin(path);
        self.on(path, "written", move |path| {
            // Serialise the writes, because they share the temporary file's name.
            let mut done = done.lock();
            if number > *done {
                replace_via(path, &temporary(path), &bytes, FileAccess::Private, Durability::Synced)?;
                *done = number;
            }
            Ok(())
        })
    }

    fn write_again(&self, path: &Path, bytes: Vec<u8>) -> Io<()> {
        // Rewrite in place: a crash cannot tear identical bytes, and a full disk needs no extra space.
        self.on(path, "written again", move |path| {
            let file = OpenOptions::new().write(true).open(path)?;
            file.set_len(bytes.len() as u64)?;
            file.write_all_at(&bytes, 0)?;
            file.sync_all()?;
            // A crash may have occurred between the file's creation and the directory sync.
            sync_folder_of(path)
        })
    }

    fn open_append(&self, path: &Path, preallocate_to: u64) -> Io<Arc<dyn Appender>> {
        let disk = self.clone();
        self.on(path, "opened", move |path| {
            let is_new = !path.exists();
            let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)?;
            if is_new {
                file.sync_all()?;
                sync_folder_of(path)?;
            }
            let end = file.metadata()?.len();
            let file = Arc::new(Mutex::new(Open { file, end, space: end, preallocate_to }));
            Ok(Arc::new(RealAppender { disk, path: path.into(), file }) as Arc<dyn Appender>)
        })
    }

    fn read(&self, path: &Path) -> Io<Vec<u8>> {
        self.on(path, "read", |path| fs::read(path))
    }

    fn read_at(&self, path: &Path, offset: u64, most: usize) -> Io<Vec<u8>> {
        self.on(path, "read", move |path| {
            let mut file = File::open(path)?;
            file.seek(SeekFrom::Start(offset))?;
            let mut bytes = Vec::new();
            file.take(most as u64).read_to_end(&mut bytes)?;
            Ok(bytes)
        })
    }

    fn len(&self, path: &Path) -> Io<Option<u64>> {
        self.on(path, "looked at", |path| match fs::metadata(path) {
            Ok(data) => Ok(data.is_file().then_some(data.len())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        })
    }

    fn list(&self, path: &Path) -> Io<Vec<Entry>> {
        self.on(path, "listed", |path| {
            let mut entries = Vec::new();
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                let data = entry.metadata()?;
                let name = entry.file_name().to_string_lossy().into_owned();
                entries.push(Entry { name, is_dir: data.is_dir(), len: if data.is_dir() { 0 } else { data.len() } });
            }
            entries.sort();
            Ok(entries)
        })
    }

    fn remove(&self, path: &Path) -> Io<()> {
        self.on(path, "removed", |path| {
            let removed = match fs::symlink_metadata(path) {
                Ok(data) if data.is_dir() => fs::remove_dir_all(path),
                Ok(_) => fs::remove_file(path),
                Err(error) => Err(error),
            };
            match removed {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                Err(error) => Err(error),
                Ok(()) => sync_folder_of(path),
            }
        })
    }

    fn keep_alone(&self, file: &Path) -> Io<Option<Arc<dyn Disk>>> {
        let replacing = self.replacing.clone();
        self.on(file, "taken", move |file| {
            let lock = FolderLock::take(file)?;
            Ok(lock.map(|lock| Arc::new(RealDisk { lock: Some(Arc::new(lock)), replacing }) as Arc<dyn Disk>))
        })
    }

    fn exists(&self, path: &Path) -> Io<bool> {
        self.on(path, "looked at", |path| path.try_exists())
    }

    fn probe(&self, directory: &Path) -> Io<()> {
        let directory = directory.to_owned();
        let probed = blocking::probe(move || Ok(super::probe::probe(&directory)));
        // A lack of threads says nothing about the disk.
        Box::pin(async { probed.await.unwrap_or(Ok(())) })
    }

    fn open_random_access(&self, path: &Path) -> Io<Arc<dyn RandomAccess>> {
        let disk = self.clone();
        self.on(path, "opened", move |path| {
            let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
            file.sync_all()?;
            sync_folder_of(path)?;
            // After a failed sync the page cache can hold data that never reached the disk.
            #[cfg(target_os = "linux")]
            let _ = nix::fcntl::posix_fadvise(&file, 0, 0, nix::fcntl::PosixFadviseAdvice::POSIX_FADV_DONTNEED);
            Ok(Arc::new(RealFile { disk, path: path.to_owned(), file }) as Arc<dyn RandomAccess>)
        })
    }
}

struct RealFile {
    disk: RealDisk,
    path: PathBuf,
    file: File,
}

impl RandomAccess for RealFile {
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> Io<()> {
        self.disk.on(&self.path, "accessed", |_| {
            work();
            Ok(())
        })
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn allocated(&self) -> io::Result<u64> {
        const BLOCK_BYTES: u64 = 512;
        let metadata = self.file.metadata()?;
        // A file system may have allocated blocks beyond the end in advance.
        Ok(metadata.len().min(metadata.blocks() * BLOCK_BYTES))
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        self.file.set_len(size)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(out, offset)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// The file size from which appends are preallocated. A sync that need not update the file's length does half the work.
const PREALLOCATE_FROM: u64 = 64 << 10;

/// Bytes preallocated at a time.
const SPACE: u64 = 1 << 20;

struct Open {
    file: File,
    /// Where the next bytes go.
    end: u64,
    /// The file's length: there are zeros from `end` on.
    space: u64,
    /// The limit of preallocation, which leaves disk space for other files.
    preallocate_to: u64,
}

impl Open {
    fn append(&mut self, bytes: &[u8]) -> io::Result<u64> {
        self.file.write_all_at(bytes, self.end)?;
        self.end += bytes.len() as u64;
        self.space = self.space.max(self.end);
        Ok(self.end)
    }

    fn commit(&mut self, bytes: &[u8]) -> io::Result<u64> {
        let end = self.append(bytes)?;
        self.file.sync_data()?;
        // Preallocate last, so that the data neither waits for the zeros nor loses disk space to them.
        if self.space == end && (PREALLOCATE_FROM..self.preallocate_to).contains(&end) {
            self.preallocate();
        }
        Ok(end)
    }

    fn preallocate(&mut self) {
        let space = SPACE.min(self.preallocate_to - self.end) as usize;
        // Ignore errors: preallocation is only an optimisation, and may be partial on a nearly full disk.
        let _ = self.file.write_all_at(&vec![0; space], self.end);
        self.space = self.file.metadata().map_or(self.end, |data| data.len());
    }
}

struct RealAppender {
    disk: RealDisk,
    path: Arc<Path>,
    file: Arc<Mutex<Open>>,
}

impl Appender for RealAppender {
    fn append(&self, bytes: Vec<u8>) -> Io<u64> {
        let file = self.file.clone();
        self.disk.on(&self.path, "written", move |_| file.lock().append(&bytes))
    }

    fn commit(&self, bytes: Vec<u8>) -> Io<u64> {
        let file = self.file.clone();
        self.disk.on(&self.path, "written", move |_| file.lock().commit(&bytes))
    }

    fn sync(&self) -> Io<()> {
        let file = self.file.clone();
        self.disk.on(&self.path, "synced", move |_| file.lock().file.sync_data())
    }
}
