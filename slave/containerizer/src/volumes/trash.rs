//! Keeps the data of destroyed volumes for `--volume_retention`.
//!
//! The data is renamed, so it stays on its disk. `volumes/destroyed` in the work directory has an entry for each volume,
//! named after the milliseconds since the Unix epoch: the data's directory, or a link to it on another disk.
#![allow(clippy::disallowed_methods, reason = "the retention period spans restarts, so it needs wall-clock times")]

use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt, symlink},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use mesos_os::paths::{disk_usage, remove};

use crate::record::cannot;

const INDEX: &str = "volumes/destroyed";

/// Data is deleted early while this share of its disk is in use.
pub(crate) const MAX_USAGE: f64 = 0.9;

fn now() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// Moves a destroyed volume's data aside, or deletes it if it is not to be kept or cannot be.
pub(crate) fn discard(work_dir: &Path, directory: &Path, is_mount: bool, retention: Duration) -> io::Result<()> {
    if !directory.try_exists()? {
        return Ok(());
    }
    if !retention.is_zero() {
        match move_aside(work_dir, directory, is_mount) {
            Ok(kept) => {
                tracing::info!(volume = %directory.display(), at = %kept.display(), "keeping a destroyed volume's data");
                return Ok(());
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::CrossesDevices) => {
                tracing::warn!(volume = %directory.display(), %error, "cannot keep a destroyed volume's data");
            }
            Err(error) => return Err(cannot("move the destroyed volume", directory)(error)),
        }
    }
    contents(directory, is_mount)?.iter().try_for_each(|path| remove(path))
}

/// The paths that make up a volume. The root of a MOUNT disk stays.
fn contents(directory: &Path, is_mount: bool) -> io::Result<Vec<PathBuf>> {
    if is_mount { fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect() } else { Ok(vec![directory.to_owned()]) }
}

fn move_aside(work_dir: &Path, directory: &Path, is_mount: bool) -> io::Result<PathBuf> {
    let index = work_dir.join(INDEX);
    fs::create_dir_all(&index)?;
    let mut time = now().as_millis();
    while index.join(time.to_string()).symlink_metadata().is_ok() {
        time += 1;
    }
    let entry = index.join(time.to_string());
    let sources = contents(directory, is_mount)?;
    let kept = if is_mount {
        directory.join(format!(".destroyed-{time}"))
    } else {
        // The directory is DISK/volumes/roles/ROLE/ID.
        let trash = directory.ancestors().nth(4).ok_or(io::ErrorKind::InvalidInput)?.join(INDEX);
        fs::create_dir_all(&trash)?;
        trash.join(time.to_string())
    };
    // This fails rather than follow a link that a task has left under the same name.
    fs::DirBuilder::new().mode(0o700).create(&kept)?;
    if !entry.exists() {
        symlink(&kept, &entry)?;
    }
    for source in sources {
        fs::rename(&source, kept.join(source.file_name().unwrap_or_default()))?;
    }
    Ok(kept)
}

struct Entry {
    destroyed: Duration,
    path: PathBuf,
    /// The same as `path`, unless that is a link.
    data: PathBuf,
}

impl Entry {
    fn delete(&self) -> io::Result<()> {
        remove(&self.data)?;
        remove(&self.path)
    }
}

/// Oldest first.
fn entries(work_dir: &Path) -> io::Result<Vec<Entry>> {
    let index = work_dir.join(INDEX);
    let listed = match fs::read_dir(&index) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed.map_err(cannot("list", &index))?,
    };
    let mut entries = Vec::new();
    for file in listed.flatten() {
        let Some(time) = file.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
        let data = fs::read_link(file.path()).unwrap_or_else(|_| file.path());
        entries.push(Entry { destroyed: Duration::from_millis(time), path: file.path(), data });
    }
    entries.sort_by_key(|entry| entry.destroyed);
    Ok(entries)
}

/// The directories that hold the data of destroyed volumes.
pub(super) fn directories(work_dir: &Path) -> io::Result<Vec<PathBuf>> {
    Ok(entries(work_dir)?.into_iter().map(|entry| entry.data).collect())
}

/// Deletes what is kept inside `directory`. A new volume on a MOUNT disk takes the whole disk.
pub(crate) fn vacate(work_dir: &Path, directory: &Path) -> io::Result<()> {
    entries(work_dir)?.iter().filter(|entry| entry.data.parent() == Some(directory)).try_for_each(Entry::delete)
}

/// Deletes the data that is older than `retention`, and the oldest data on disks that are nearly full.
pub(crate) fn expire(work_dir: &Path, retention: Duration, max_usage: f64) -> io::Result<()> {
    for entry in entries(work_dir)? {
        let is_full = disk_usage(&entry.data).is_ok_and(|usage| usage >= max_usage);
        if now().saturating_sub(entry.destroyed) >= retention || is_full {
            match entry.delete() {
                Ok(()) => tracing::info!(path = %entry.data.display(), "deleted the data of a destroyed volume"),
                Err(error) => tracing::warn!(%error, "cannot delete the data of a destroyed volume; will retry"),
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// Destroys a volume with one file, and returns the path of that file in the index.
    fn destroy(work_dir: &Path, directory: &Path, is_mount: bool) -> PathBuf {
        fs::create_dir_all(directory).unwrap();
        fs::write(directory.join("rows"), "data").unwrap();
        discard(work_dir, directory, is_mount, HOUR).unwrap();
        assert!(!directory.join("rows").exists());
        entries(work_dir).unwrap().pop().unwrap().path.join(if is_mount { "rows" } else { "v/rows" })
    }

    #[test]
    fn data_is_kept_until_it_is_old_or_the_disk_fills() {
        let root = tempfile::tempdir().unwrap();
        let [work_dir, path_disk, mount_disk] = ["work", "path", "mount"].map(|name| root.path().join(name));
        for (retention, max_usage) in [(Duration::ZERO, 1.0), (HOUR, 0.0)] {
            let files = [
                destroy(&work_dir, &work_dir.join("volumes/roles/db/v"), false),
                destroy(&work_dir, &path_disk.join("volumes/roles/db/v"), false),
                destroy(&work_dir, &mount_disk, true),
            ];
            expire(&work_dir, HOUR, 1.0).unwrap();
            assert!(files.iter().all(|file| fs::read(file).unwrap() == b"data"));
            expire(&work_dir, retention, max_usage).unwrap();
            for directory in [work_dir.join(INDEX), path_disk.join(INDEX), mount_disk.clone()] {
                assert_eq!(fs::read_dir(directory).unwrap().count(), 0);
            }
        }
    }

    #[test]
    fn nothing_is_kept_without_retention() {
        let root = tempfile::tempdir().unwrap();
        let [work_dir, disk] = ["work", "mount"].map(|name| root.path().join(name));
        fs::create_dir_all(disk.join("rows")).unwrap();
        discard(&work_dir, &disk, true, Duration::ZERO).unwrap();
        assert_eq!((fs::read_dir(disk).unwrap().count(), entries(&work_dir).unwrap().len()), (0, 0));
    }

    #[test]
    fn a_new_volume_on_a_mount_disk_is_empty() {
        let root = tempfile::tempdir().unwrap();
        let [work_dir, disk] = ["work", "mount"].map(|name| root.path().join(name));
        let other = destroy(&work_dir, &work_dir.join("volumes/roles/db/v"), false);
        destroy(&work_dir, &disk, true);
        vacate(&work_dir, &disk).unwrap();
        assert_eq!(fs::read_dir(disk).unwrap().count(), 0);
        assert!(other.exists());
    }
}
