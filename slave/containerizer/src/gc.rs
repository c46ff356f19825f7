//! Sandbox garbage collection. A released sandbox ages from its modification time, which survives restarts.
#![allow(clippy::disallowed_methods, reason = "file times are wall-clock times")]

use std::{
    collections::BTreeSet,
    fs::{self, File, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use parking_lot::{Mutex, MutexGuard};

use crate::{launcher::Collected, record::cannot, sandbox::LATEST};

/// Depth of a sandbox below `slaves`: `<agent>/frameworks/<framework>/executors/<executor>/runs/<container>`.
const DEPTH: usize = 7;

/// Nesting limit for making a sandbox writable, which bounds the stack.
const NESTING_MAX: usize = 256;

/// Sandboxes that are remembered by path. Younger ones are found on disk when their time comes.
const LISTED_MAX: usize = if cfg!(test) { 4 } else { 4096 };

/// A sandbox, and when its retention period began.
type Entry = (SystemTime, PathBuf);

#[derive(Default)]
struct Garbage {
    /// Oldest first.
    listed: BTreeSet<Entry>,
    unlisted: u64,
    /// The time of the oldest unlisted sandbox.
    unlisted_since: Option<SystemTime>,
}

impl Garbage {
    fn add(&mut self, entry: Entry) {
        self.listed.insert(entry);
        if self.listed.len() > LISTED_MAX
            && let Some((since, _)) = self.listed.pop_last()
        {
            self.unlisted += 1;
            self.unlisted_since = Some(self.unlisted_since.map_or(since, |oldest| oldest.min(since)));
        }
    }
}

pub(crate) struct Collector {
    /// The `slaves` directory, without symbolic links.
    root: PathBuf,
    scanned: Mutex<bool>,
    garbage: Mutex<Garbage>,
    parents: Mutex<()>,
}

impl Collector {
    pub(crate) fn new(root: PathBuf) -> Collector {
        Collector { root, scanned: Mutex::default(), garbage: Mutex::default(), parents: Mutex::default() }
    }

    /// Keeps empty parent directories from being removed while a sandbox is created in them.
    pub(crate) fn lock_parents(&self) -> MutexGuard<'_, ()> {
        self.parents.lock()
    }

    /// Starts the retention period of a sandbox. Other paths, which a damaged record might name, are ignored.
    pub(crate) fn schedule(&self, sandbox: &Path) {
        let Ok(path) = sandbox.canonicalize() else { return };
        if path.ancestors().nth(DEPTH) == Some(&self.root) {
            let now = SystemTime::now();
            // If this fails, the sandbox ages from its last change after a restart.
            let _ = File::open(&path).and_then(|directory| directory.set_modified(now));
            self.garbage.lock().add((modified(&path).unwrap_or(now), path));
        }
    }

    /// Removes old sandboxes. The first call also finds those of earlier agents. Blocks.
    pub(crate) fn collect(
        &self,
        max_age: impl FnOnce(f64) -> Duration,
        in_use: &dyn Fn(&Path) -> bool,
    ) -> io::Result<Collected> {
        let mut scanned = self.scanned.lock();
        let disk = nix::sys::statvfs::statvfs(&self.root)?;
        let usage = (disk.blocks().saturating_sub(disk.blocks_available())) as f64 / disk.blocks().max(1) as f64;
        let cutoff = SystemTime::now().checked_sub(max_age(usage)).unwrap_or(SystemTime::UNIX_EPOCH);
        let (mounts, mut collected) = (mount_points()?, Collected::default());
        let mut visit = |entry: Entry| {
            if entry.0 <= cutoff && !in_use(&entry.1) {
                match self.remove(&entry.1, &mounts) {
                    Ok(()) => {
                        collected.removed += 1;
                        return;
                    }
                    Err(error) => {
                        collected.failed += 1;
                        tracing::warn!(path = %entry.1.display(), %error, "cannot remove a sandbox; will retry");
                    }
                }
            }
            self.garbage.lock().add(entry);
        };
        let mut garbage = self.garbage.lock();
        if !*scanned || garbage.unlisted_since.is_some_and(|since| since <= cutoff) {
            let released = std::mem::take(&mut *garbage).listed;
            drop(garbage);
            // A sandbox is scheduled just before its record is removed, so the scan may take it for one in use.
            released.into_iter().filter(|(_, path)| in_use(path)).for_each(&mut visit);
            *scanned = scan(&self.root, DEPTH, in_use, &mut visit);
        } else {
            let due: Vec<_> = garbage.listed.extract_if(.., |(since, _)| *since <= cutoff).collect();
            drop(garbage);
            due.into_iter().for_each(visit);
        }
        let garbage = self.garbage.lock();
        Ok(Collected { pending: garbage.listed.len() as u64 + garbage.unlisted, ..collected })
    }

    fn remove(&self, sandbox: &Path, mounts: &[PathBuf]) -> io::Result<()> {
        if let Some(mount) = mounts.iter().find(|mount| mount.starts_with(sandbox)) {
            return Err(io::Error::other(format!("{} is a mount point; unmount it", mount.display())));
        }
        match fs::remove_dir_all(sandbox) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !nix::unistd::geteuid().is_root() => {
                make_writable(sandbox, NESTING_MAX)?;
                fs::remove_dir_all(sandbox)?;
            }
            removed => removed?,
        }
        let _parents = self.lock_parents();
        for parent in sandbox.ancestors().skip(1) {
            let latest = parent.join(LATEST);
            if latest.is_symlink() && !latest.exists() {
                fs::remove_file(latest)?;
            }
            if parent == self.root || fs::remove_dir(parent).is_err() {
                break;
            }
        }
        Ok(())
    }
}

/// Visits the sandboxes that are not in use. Returns whether every directory could be read.
fn scan(path: &Path, depth: usize, in_use: &dyn Fn(&Path) -> bool, visit: &mut dyn FnMut(Entry)) -> bool {
    if depth == 0 {
        return in_use(path) || modified(path).map(|since| visit((since, path.to_owned()))).is_ok();
    }
    subdirectories(path).is_ok_and(|all| all.iter().filter(|child| !scan(child, depth - 1, in_use, visit)).count() == 0)
}

fn modified(path: &Path) -> io::Result<SystemTime> {
    fs::symlink_metadata(path)?.modified()
}

/// Does not follow symbolic links.
fn subdirectories(path: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(path)?.flatten();
    Ok(entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()).collect())
}

/// Tasks leave read-only directories, such as Go's module cache.
fn make_writable(path: &Path, depth: usize) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(0o700))?;
    subdirectories(path)?.iter().filter(|_| depth > 0).try_for_each(|child| make_writable(child, depth - 1))
}

fn mount_points() -> io::Result<Vec<PathBuf>> {
    let path = Path::new("/proc/self/mounts");
    let table = fs::read(path).map_err(cannot("read", path))?;
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    let unescape = |field: &str| escapes.iter().fold(field.to_owned(), |text, (from, to)| text.replace(from, to)).into();
    Ok(String::from_utf8_lossy(&table).lines().filter_map(|line| line.split(' ').nth(1)).map(unescape).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn removes_sandboxes_that_it_no_longer_lists() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        let collector = Collector::new(root.clone());
        collector.collect(|_| HOUR, &|_| false).unwrap();
        for n in 0..10 {
            let path = root.join(format!("a/frameworks/f/executors/{n}/runs/c"));
            fs::create_dir_all(&path).unwrap();
            collector.schedule(&path);
        }
        assert_eq!(collector.garbage.lock().listed.len(), LISTED_MAX);
        assert_eq!(collector.collect(|_| HOUR, &|_| false).unwrap(), Collected { removed: 0, failed: 0, pending: 10 });
        let collected = collector.collect(|_| Duration::ZERO, &|_| false).unwrap();
        assert_eq!(collected, Collected { removed: 10, failed: 0, pending: 0 });
        assert!(!root.join("a").exists());
    }

    #[test]
    fn removes_only_old_unused_sandboxes() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        let [old, live, released] = ["old", "live", "released"].map(|name| {
            let path = root.join(name).join("frameworks/f/executors/e/runs").join(name);
            fs::create_dir_all(path.join("cache/module")).unwrap();
            std::os::unix::fs::symlink(name, path.with_file_name(LATEST)).unwrap();
            std::os::unix::fs::symlink(&root, path.join("link")).unwrap();
            File::open(&path).unwrap().set_modified(SystemTime::now() - 2 * HOUR).unwrap();
            path
        });
        fs::set_permissions(old.join("cache"), Permissions::from_mode(0o500)).unwrap();
        let collector = Collector::new(root.clone());
        collector.schedule(&released);
        collector.schedule(&root.join("live"));
        let collected = collector.collect(|_| HOUR, &|path| path == live).unwrap();
        assert_eq!(collected, Collected { removed: 1, failed: 0, pending: 1 });
        assert!(!root.join("old").exists() && live.exists() && released.exists());
        assert!(collector.remove(&released, &[released.join("cache")]).unwrap_err().to_string().contains("unmount"));
        assert_eq!(collector.collect(|_| Duration::ZERO, &|_| false).unwrap().removed, 1);
        assert!(live.exists() && !released.exists());
    }
}
