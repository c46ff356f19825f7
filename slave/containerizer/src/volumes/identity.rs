//! Recognises the directory of a persistent volume, so that no task starts on an empty one in its place.
//!
//! `meta/volumes.json` records each directory at its first use. A marker inside the volume would break the programs that
//! insist on an empty data directory.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::SystemTime,
};

use libprocess::os::{Durability, FileAccess};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::record::cannot;

const FILE: &str = "meta/volumes.json";
const VERSION: u64 = 1;

/// Held from reading the file until it is written.
static LOCK: Mutex<()> = Mutex::new(());

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u64,
    /// By directory: absolute, or relative to the work directory.
    volumes: BTreeMap<PathBuf, Identity>,
}

/// Device numbers are left out, because they can change at a reboot.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Identity {
    inode: u64,
    /// In nanoseconds since the Unix epoch, if the file system records it.
    created: Option<u64>,
    is_mount_point: bool,
}

impl Identity {
    fn of(directory: &Path) -> io::Result<Identity> {
        let metadata = fs::metadata(directory)?;
        let created = metadata.created().ok().and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
        Ok(Identity {
            inode: metadata.ino(),
            created: created.and_then(|time| u64::try_from(time.as_nanos()).ok()),
            is_mount_point: metadata.dev() != fs::metadata(directory.join(".."))?.dev(),
        })
    }
}

fn load(work_dir: &Path) -> io::Result<Stored> {
    let path = work_dir.join(FILE);
    let unreadable = |why: String| {
        let fix = "check that the volumes' disks are mounted, and remove the file";
        io::Error::other(format!("cannot read {}: {why}; {fix}", path.display()))
    };
    let stored: Stored = match fs::read(&path) {
        Ok(bytes) => {
            libprocess::os::checked_json::verify(&bytes).map_err(|error| unreadable(error.to_string()))?;
            serde_json::from_slice(&bytes).map_err(|error| unreadable(error.to_string()))?
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Stored { version: VERSION, volumes: BTreeMap::new() },
        Err(error) => return Err(cannot("read", &path)(error)),
    };
    if stored.version > VERSION {
        return Err(unreadable(format!("its version {} needs a newer agent", stored.version)));
    }
    Ok(stored)
}

fn save(work_dir: &Path, stored: &Stored) -> io::Result<()> {
    let path = work_dir.join(FILE);
    let write = || {
        fs::create_dir_all(work_dir.join("meta"))?;
        let bytes = libprocess::os::checked_json::encode(stored)?;
        libprocess::os::replace_file_via(&path, &path.with_extension("tmp"), &bytes, FileAccess::Umask, Durability::Synced)
    };
    write().map_err(cannot("write", &path))
}

fn key<'a>(work_dir: &Path, directory: &'a Path) -> &'a Path {
    directory.strip_prefix(work_dir).unwrap_or(directory)
}

/// A new file system may have `lost+found`.
fn is_empty(directory: &Path) -> io::Result<bool> {
    Ok(fs::read_dir(directory)?.flatten().all(|entry| entry.file_name() == "lost+found"))
}

/// Fails unless `directory` is the one that the volume has used before, or a copy with files in it.
pub(crate) fn verify(work_dir: &Path, directory: &Path) -> io::Result<()> {
    let refuse = |problem: String| {
        let fix = "mount its disk or restore its files, or destroy the volume to start without them";
        Err(io::Error::other(format!("the persistent volume at {} {problem}; {fix}", directory.display())))
    };
    // A disk that hangs must not hold the lock, so it is read first.
    let found = match Identity::of(directory) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return refuse("is missing".into()),
        Err(error) => return Err(cannot("open the persistent volume", directory)(error)),
    };
    let is_empty = is_empty(directory).map_err(cannot("read the persistent volume", directory))?;

    let _lock = LOCK.lock();
    let mut stored = load(work_dir)?;
    let key = key(work_dir, directory);
    if let Some(recorded) = stored.volumes.get(key) {
        if *recorded == found {
            return Ok(());
        }
        if recorded.is_mount_point && !found.is_mount_point {
            return refuse("is no longer a mount point".into());
        }
        // Without a creation time, the roots of all disks look the same.
        if let Some((other, _)) = stored.volumes.iter().find(|(_, other)| **other == found && found.created.is_some()) {
            return refuse(format!("holds the data of the volume at {}", other.display()));
        }
        if is_empty {
            return refuse("has been replaced by an empty directory".into());
        }
        tracing::info!(directory = %directory.display(), "a persistent volume was moved or restored; using the copy");
    }
    stored.volumes.insert(key.to_owned(), found);
    save(work_dir, &stored)
}

/// The directories of all volumes that have been used.
pub(super) fn directories(work_dir: &Path) -> io::Result<Vec<PathBuf>> {
    Ok(load(work_dir)?.volumes.into_keys().map(|directory| work_dir.join(directory)).collect())
}

/// Forgets the directory of a volume that is destroyed, or about to be created.
pub(crate) fn forget(work_dir: &Path, directory: &Path) -> io::Result<()> {
    mesos_download::programs::release(work_dir, directory)?;
    let _lock = LOCK.lock();
    let mut stored = load(work_dir)?;
    match stored.volumes.remove(key(work_dir, directory)) {
        Some(_) => save(work_dir, &stored),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = include_str!("../../fixtures/volumes-v1.json");

    #[test]
    fn version_1_opens_whole_and_newer_is_refused() {
        let work_dir = tempfile::tempdir().unwrap();
        let work_dir = work_dir.path();
        fs::create_dir(work_dir.join("meta")).unwrap();
        fs::write(work_dir.join(FILE), V1).unwrap();
        assert_eq!(serde_json::to_string(&load(work_dir).unwrap()).unwrap(), V1);
        fs::write(work_dir.join(FILE), V1.replace(":1,", ":2,")).unwrap();
        assert!(forget(work_dir, Path::new("/mnt/a")).unwrap_err().to_string().contains("newer agent"));
    }

    #[test]
    fn refuses_a_missing_or_replaced_directory() {
        let work_dir = tempfile::tempdir().unwrap();
        let work_dir = work_dir.path();
        let volume = work_dir.join("volume");
        let refusal = || verify(work_dir, &volume).unwrap_err().to_string();
        fs::create_dir(&volume).unwrap();
        verify(work_dir, &volume).unwrap();
        // Its own directory may be empty.
        verify(work_dir, &volume).unwrap();

        fs::rename(&volume, work_dir.join("away")).unwrap();
        assert!(refusal().contains("is missing"));
        fs::create_dir_all(volume.join("lost+found")).unwrap();
        assert!(refusal().contains("empty directory"));
        fs::write(volume.join("rows"), "restored").unwrap();
        verify(work_dir, &volume).unwrap();

        fs::rename(&volume, work_dir.join("destroyed")).unwrap();
        fs::create_dir(&volume).unwrap();
        forget(work_dir, &volume).unwrap();
        verify(work_dir, &volume).unwrap();
    }
}
