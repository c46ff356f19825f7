//! A node's disk: durable file operations, on the real file system or on a simulated one that crashes, fills up and fails.
//!
//! After a crash during [`Disk::write_atomic`], a file has either its old or its new content. Appended bytes are durable
//! once [`Appender::sync`] has returned; later bytes may be lost in whole or in part.

use std::{
    future::Future,
    io,
    path::{Path, PathBuf},
    pin::Pin,
    sync::Arc,
};

pub mod checked_json;
mod probe;
mod real;
pub(crate) mod replacement;
pub(crate) mod simulated;

pub(crate) use real::RealDisk;
pub(crate) use replacement::{Durability, FileAccess, replace, replace_via};

/// The future of a disk operation.
pub type Io<T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send>>;

/// One entry of a folder.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Entry {
    /// The file name.
    pub name: String,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// The size in bytes; 0 for directories.
    pub len: u64,
}

/// A node's disk. Every error names the file and keeps its [`io::ErrorKind`].
///
/// Dropping a future does not cancel the operation.
pub trait Disk: Send + Sync + 'static {
    /// Creates a directory and its parents, durably.
    fn create_dir_all(&self, path: &Path) -> Io<()>;
    /// Replaces the content of a file, atomically and durably.
    fn write_atomic(&self, path: &Path, bytes: Vec<u8>) -> Io<()>;
    /// Rewrites a prefix of the file with the same bytes, durably, and truncates the rest. After a failed sync those bytes
    /// may exist only in the page cache, and no later sync writes them.
    fn write_again(&self, path: &Path, bytes: Vec<u8>) -> Io<()>;
    /// Opens a file for appending, and creates it durably if it is missing. Up to a length of `room_to`, the file may be
    /// preallocated with zeros, which readers must tell from content and [`Disk::write_again`] removes.
    fn open_append(&self, path: &Path, preallocate_to: u64) -> Io<Arc<dyn Appender>>;
    /// All bytes of a file.
    fn read(&self, path: &Path) -> Io<Vec<u8>>;
    /// Up to `most` bytes from `offset`; fewer at the end of the file.
    fn read_at(&self, path: &Path, offset: u64, most: usize) -> Io<Vec<u8>>;
    /// The size of a file, or `None` if it does not exist.
    fn len(&self, path: &Path) -> Io<Option<u64>>;
    /// The entries of a folder, by name.
    fn list(&self, path: &Path) -> Io<Vec<Entry>>;
    /// Removes a file or a directory tree, durably. A missing path is not an error.
    fn remove(&self, path: &Path) -> Io<()>;
    /// Takes an exclusive lock on `file`, creating it if needed; `None` if it is already locked. The lock is released when
    /// the returned disk and its open files are dropped and all their operations have finished.
    fn keep_alone(&self, file: &Path) -> Io<Option<Arc<dyn Disk>>>;
    /// True if there is such a file or folder.
    fn exists(&self, path: &Path) -> Io<bool>;
    /// Opens a file for an embedded database, and creates it durably if it is missing.
    fn open_random_access(&self, path: &Path) -> Io<Arc<dyn RandomAccess>> {
        Box::pin(std::future::ready(Err(told(path, "opened", io::ErrorKind::Unsupported.into()))))
    }
    /// Tests that the directory takes a durable write and has free space.
    #[doc(hidden)]
    fn probe(&self, _directory: &Path) -> Io<()> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// A file that is read and written at any offset. Its methods block, so call them inside [`RandomAccess::run`].
/// Their errors do not name the file.
pub trait RandomAccess: Send + Sync + 'static {
    /// Runs `work` where it may block. Rely on its syncs only after the returned future has completed.
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> Io<()>;
    /// The size in bytes.
    fn size(&self) -> io::Result<u64>;
    /// The bytes that the file takes on the disk, which are fewer than its size if it has holes.
    #[doc(hidden)]
    fn allocated(&self) -> io::Result<u64> {
        self.size()
    }
    /// Truncates the file, or extends it with zeros.
    fn resize(&self, size: u64) -> io::Result<()>;
    /// Fills `out` with the bytes at `offset`.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;
    /// Overwrites the bytes at `offset`, within the size of the file.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes all earlier writes durable. After an error they may be lost, even if a later sync succeeds.
    fn sync(&self) -> io::Result<()>;
}

/// A file opened for appending. Its single writer must wait for each call before making the next.
pub trait Appender: Send + Sync + 'static {
    /// Appends bytes without syncing, and returns the new end offset. An error may leave a partial write: reopen the file.
    fn append(&self, bytes: Vec<u8>) -> Io<u64>;
    /// Appends and syncs in one call, and returns the new end offset.
    fn commit(&self, bytes: Vec<u8>) -> Io<u64>;
    /// Makes all appended bytes durable. After an error the content is unknown, and the writer must stop.
    fn sync(&self) -> Io<()>;
}

/// Adds the file name to an error.
pub(crate) fn told(path: &Path, verb: &str, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{} was not {verb}: {error}", path.display()))
}

/// The temporary file that is renamed to `path`.
pub(crate) fn temporary(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_os_string();
    name.push(".tmp");
    path.with_file_name(name)
}

#[cfg(test)]
mod tests;
