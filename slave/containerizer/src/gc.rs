//! Sandbox garbage collection. A finished sandbox ages from its modification time, which survives restarts.
#![allow(clippy::disallowed_methods, reason = "file times are wall-clock times")]

mod results;

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use mesos_os::paths;
use parking_lot::{Mutex, MutexGuard};

pub use self::results::ResultRetention;
use self::results::{Sizes, has_results};
use crate::{
    launcher::Collected,
    sandbox::{LATEST, forget_owner},
};

/// Depth of a sandbox below `slaves`: `<agent>/frameworks/<framework>/executors/<executor>/runs/<container>`.
const DEPTH: usize = 7;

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
    result_sizes: Mutex<Sizes>,
}

impl Collector {
    pub(crate) fn new(root: PathBuf) -> Collector {
        Collector {
            root,
            scanned: Mutex::default(),
            garbage: Mutex::default(),
            parents: Mutex::default(),
            result_sizes: Mutex::default(),
        }
    }

    /// Keeps empty parent directories from being removed while a sandbox is created in them.
    pub(crate) fn lock_parents(&self) -> MutexGuard<'_, ()> {
        self.parents.lock()
    }

    /// Starts the retention period of a sandbox. Other paths, which a damaged record might name, are ignored.
    pub(crate) fn schedule(&self, sandbox: &Path) {
        let Ok(path) = sandbox.canonicalize() else {
            // Its creation failed halfway, or its task removed it.
            forget_owner(sandbox);
            if let Some(parent) = sandbox.ancestors().find_map(|parent| parent.canonicalize().ok()) {
                self.remove_empty_parents(&parent);
            }
            return;
        };
        if path.ancestors().nth(DEPTH) == Some(&self.root) {
            let now = SystemTime::now();
            // If this fails, the sandbox ages from its last change after a restart.
            let _ = File::open(&path).and_then(|directory| directory.set_modified(now));
            self.garbage.lock().add((modified(&path).unwrap_or(now), path));
        }
    }

    /// Removes old sandboxes. The first call also finds those of earlier agents. One that `is_held` stays pending. Blocks.
    pub(crate) fn collect(
        &self,
        max_age: impl FnOnce(f64) -> Duration,
        retention: ResultRetention,
        in_use: &dyn Fn(&Path) -> bool,
        is_held: &dyn Fn(&Path) -> bool,
    ) -> io::Result<Collected> {
        let mut scanned = self.scanned.lock();
        let usage = paths::disk_usage(&self.root)?;
        let time_before = |age: Duration| SystemTime::now().checked_sub(age).unwrap_or(SystemTime::UNIX_EPOCH);
        let cutoff = time_before(max_age(usage));
        let cutoff_of_results = time_before(retention.max_age);
        let mut collected = Collected::default();
        let mut results = Vec::new();
        let mut visit = |entry: Entry| {
            if entry.0 > cutoff || in_use(&entry.1) || is_held(&entry.1) {
                self.garbage.lock().add(entry);
            } else if entry.0 > cutoff_of_results && has_results(&entry.1) {
                results.push(entry);
            } else {
                self.remove(entry, &mut collected);
            }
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
        self.thin_out(results, retention.max_usage, &mut collected);
        let garbage = self.garbage.lock();
        Ok(Collected { pending: garbage.listed.len() as u64 + garbage.unlisted, ..collected })
    }

    /// Removes the oldest results if the disk is still full without the other sandboxes, and keeps the rest pending.
    fn thin_out(&self, mut results: Vec<Entry>, max_usage: f64, collected: &mut Collected) {
        results.sort();
        let sandboxes = Vec::from_iter(results.iter().map(|(_, path)| path.as_path()));
        let counted = self.result_sizes.lock().count_to_remove(&self.root, &sandboxes, max_usage);
        let count = counted.inspect_err(|error| tracing::warn!(%error, "cannot measure the disk")).unwrap_or(0);
        for entry in results.drain(..count) {
            tracing::warn!(sandbox = %entry.1.display(), "removing the results of a batch job early, since the disk is full");
            self.remove(entry, collected);
        }
        for entry in results {
            self.garbage.lock().add(entry);
        }
    }

    fn remove(&self, entry: Entry, collected: &mut Collected) {
        // First, so that a crash leaves no link without a sandbox.
        forget_owner(&entry.1);
        match paths::remove(&entry.1) {
            Ok(()) => {
                self.remove_empty_parents(entry.1.parent().unwrap_or(&self.root));
                collected.removed += 1;
            }
            Err(error) => {
                collected.failed += 1;
                tracing::warn!(%error, "cannot remove a sandbox; will retry");
                self.garbage.lock().add(entry);
            }
        }
    }

    fn remove_empty_parents(&self, innermost: &Path) {
        let _parents = self.lock_parents();
        for parent in innermost.ancestors().take_while(|parent| parent.starts_with(&self.root)) {
            let latest = parent.join(LATEST);
            if latest.is_symlink() && !latest.exists() {
                // If this fails, so does the removal of the directory.
                let _ = fs::remove_file(latest);
            }
            if parent == self.root || fs::remove_dir(parent).is_err() {
                break;
            }
        }
    }
}

/// Visits the sandboxes that are not in use. Returns whether every directory could be read.
fn scan(path: &Path, depth: usize, in_use: &dyn Fn(&Path) -> bool, visit: &mut dyn FnMut(Entry)) -> bool {
    if depth == 0 {
        return in_use(path) || modified(path).map(|since| visit((since, path.to_owned()))).is_ok();
    }
    subdirectories(path).is_ok_and(|all| all.iter().filter(|child| !scan(child, depth - 1, in_use, visit)).count() == 0)
}

/// A task can put the modification time of its sandbox into the future, but not the change time.
fn modified(path: &Path) -> io::Result<SystemTime> {
    let metadata = fs::symlink_metadata(path)?;
    let changed = SystemTime::UNIX_EPOCH + Duration::new(metadata.ctime().max(0) as u64, metadata.ctime_nsec() as u32);
    Ok(metadata.modified()?.min(changed))
}

/// Does not follow symbolic links.
fn subdirectories(path: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(path)?.flatten();
    Ok(entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()).collect())
}

#[cfg(test)]
mod tests {
    use std::{fs::Permissions, os::unix::fs::PermissionsExt};

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn collect(collector: &Collector, max_age: Duration) -> Collected {
        collector.collect(|_| max_age, ResultRetention::default(), &|_| false, &|_| false).unwrap()
    }

    #[test]
    fn small_results_outlast_a_full_disk() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        let [logs, results, expired] =
            ["logs", "results", "expired"].map(|name| root.join(name).join("frameworks/f/executors/e/runs/c"));
        for path in [logs.clone(), results.join(".batch/collected-1"), expired.join(".batch")] {
            fs::create_dir_all(path).unwrap();
        }
        File::open(&expired).unwrap().set_modified(SystemTime::now() - 2 * HOUR).unwrap();
        let collector = Collector::new(root);
        // With this limit, any disk is too full.
        let retention = ResultRetention { max_age: HOUR, max_usage: -1.0 };
        for removed in [2, 0] {
            let collected = collector.collect(|_| Duration::ZERO, retention, &|_| false, &|_| false).unwrap();
            assert_eq!(collected, Collected { removed, failed: 0, pending: 1 });
        }
        assert_eq!([logs, results, expired].map(|path| path.exists()), [false, true, false]);
    }

    #[test]
    fn removes_sandboxes_that_it_no_longer_lists() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        let collector = Collector::new(root.clone());
        collect(&collector, HOUR);
        for n in 0..10 {
            let path = root.join(format!("a/frameworks/f/executors/{n}/runs/c"));
            fs::create_dir_all(&path).unwrap();
            collector.schedule(&path);
        }
        assert_eq!(collector.garbage.lock().listed.len(), LISTED_MAX);
        assert_eq!(collect(&collector, HOUR), Collected { removed: 0, failed: 0, pending: 10 });
        let collected = collect(&collector, Duration::ZERO);
        assert_eq!(collected, Collected { removed: 10, failed: 0, pending: 0 });
        assert!(!root.join("a").exists());
    }

    #[test]
    fn removes_unfinished_and_postdated_sandboxes() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        let (unfinished, postdated) =
            (root.join("a/frameworks/f/executors/e"), root.join("b/frameworks/f/executors/e/runs/c"));
        fs::create_dir_all(&unfinished).unwrap();
        fs::create_dir_all(&postdated).unwrap();
        File::open(&postdated).unwrap().set_modified(SystemTime::now() + HOUR).unwrap();
        let collector = Collector::new(root.clone());
        collector.schedule(&unfinished.join("runs/c"));
        assert_eq!(collect(&collector, Duration::ZERO).removed, 1);
        assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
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
        let collected = collector.collect(|_| HOUR, ResultRetention::default(), &|path| path == live, &|_| false).unwrap();
        assert_eq!(collected, Collected { removed: 1, failed: 0, pending: 1 });
        assert!(!root.join("old").exists() && live.exists() && released.exists());
        assert_eq!(collect(&collector, Duration::ZERO).removed, 1);
        assert!(live.exists() && !released.exists());
    }
}
