//! Exclusive directory locks, which keep two processes from overwriting each other's state.

use std::{
    fs::{self, File, TryLockError},
    io,
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

/// Holds a directory lock until it is dropped or the process exits.
#[derive(Debug)]
#[must_use = "the lock is released when this is dropped"]
pub struct FolderLock {
    /// The kernel releases the lock when the last descriptor closes. Spawned programs do not inherit it.
    _file: File,
}

impl FolderLock {
    /// Locks this file without waiting, creating it and its parents if needed. Returns `None` if it is already locked, even
    /// by this process.
    ///
    /// # Errors
    /// The file cannot be created or opened.
    pub fn take(file: &Path) -> io::Result<Option<FolderLock>> {
        let told = |error: io::Error| {
            let is_read_only = error.kind() == io::ErrorKind::ReadOnlyFilesystem;
            let fix = if is_read_only { "; repair or remount the file system" } else { "" };
            io::Error::new(error.kind(), format!("cannot lock {}: {error}{fix}", file.display()))
        };
        if let Some(folder) = file.parent() {
            fs::create_dir_all(folder).map_err(told)?;
        }
        let opened = File::options().create(true).truncate(false).write(true).mode(0o600).open(file).map_err(told)?;
        match opened.try_lock() {
            Err(TryLockError::WouldBlock) => return Ok(None),
            // Some file systems do not support locks. A single process still works on them.
            Err(TryLockError::Error(error)) => {
                tracing::warn!(file = %file.display(), %error, "cannot lock the directory");
            }
            Ok(()) => {}
        }
        Ok(Some(FolderLock { _file: opened }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_belongs_to_one_until_it_is_given_back() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("new/folder/lock");
        let first = FolderLock::take(&file).unwrap().unwrap();
        assert!(FolderLock::take(&file).unwrap().is_none());
        assert!(FolderLock::take(&dir.path().join("other")).unwrap().is_some());
        drop(first);
        assert!(FolderLock::take(&file).unwrap().is_some());
        let why = FolderLock::take(&file.join("below")).unwrap_err().to_string();
        assert!(why.contains("new/folder/lock/below"), "{why}");
    }
}
