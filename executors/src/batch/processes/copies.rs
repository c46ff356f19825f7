//! Gives each item a real copy of the sandbox's files.
//!
//! A runner keeps its copy between items, and renews only what an item has changed. So a job copies its input once for each
//! slot, and not at all where the file system has reflinks. An overlay would need root or a user namespace.

use std::{
    collections::BTreeMap,
    fs::{self, File, Metadata, Permissions},
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt, PermissionsExt, symlink},
    path::{Path, PathBuf},
    sync::OnceLock,
};

use libprocess::collections::LookupMap;
use mesos_os::{context, paths};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use parking_lot::Mutex;

use super::disk::spare_bytes;
use crate::batch::collected::is_executors_own;

/// Has each runner's copy between two items. Relative to the sandbox.
pub(super) const DIRECTORY: &str = ".batch/copies";
/// A smaller file is copied even if the disk is short of space.
const MIN_SHARED_BYTES: u64 = 64 << 10;

/// The uploaded and fetched files.
pub(super) struct Originals {
    sandbox: PathBuf,
    device: u64,
    /// Parents sort before their entries.
    entries: BTreeMap<PathBuf, Metadata>,
    /// Further runners share the large files, as hard links.
    max_copies: u64,
    /// A file that an item has changed through such a link.
    pub(super) overwritten: OnceLock<PathBuf>,
    writes: Mutex<Writes>,
}

/// Notices writes to the shared files, also where the writer restores their times.
#[derive(Default)]
struct Writes {
    /// Opened on demand, because a user has only a few.
    events: Option<Inotify>,
    paths: BTreeMap<WatchDescriptor, PathBuf>,
}

impl Writes {
    fn watch(&mut self, sandbox: &Path, path: &Path) -> io::Result<()> {
        let events = match &mut self.events {
            Some(events) => events,
            none => none.insert(Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?),
        };
        self.paths.insert(events.add_watch(&sandbox.join(path), AddWatchFlags::IN_MODIFY)?, path.to_owned());
        Ok(())
    }

    fn take(&self) -> Option<&PathBuf> {
        self.events.as_ref()?.read_events().ok()?.iter().find_map(|event| self.paths.get(&event.wd))
    }
}

impl Originals {
    pub(super) fn read(sandbox: &Path) -> io::Result<Originals> {
        let device = sandbox.metadata()?.dev();
        let mut entries = BTreeMap::new();
        let mut pending = vec![PathBuf::new()];
        while let Some(directory) = pending.pop() {
            for entry in fs::read_dir(sandbox.join(&directory))? {
                let entry = entry?;
                let path = directory.join(entry.file_name());
                if is_executors_own(path.as_os_str()) {
                    continue;
                }
                let metadata = entry.metadata()?;
                if metadata.is_dir() && metadata.dev() == device {
                    pending.push(path.clone());
                }
                entries.insert(path, metadata);
            }
        }
        let bytes: u64 = entries.values().map(Metadata::len).sum();
        let max_copies = spare_bytes(sandbox)? / bytes.max(1);
        Ok(Originals {
            sandbox: sandbox.to_owned(),
            device,
            entries,
            max_copies,
            overwritten: OnceLock::new(),
            writes: Mutex::default(),
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

/// Differs after any change to a file, and after a change to a directory other than to its entries.
#[derive(PartialEq)]
struct Stamp {
    inode: u64,
    mode: u32,
    modified: Option<(i64, i64)>,
    changed: Option<(i64, i64)>,
}

impl Stamp {
    fn of(copy: &Metadata, original: &Metadata) -> Stamp {
        let mut stamp = Stamp { inode: copy.ino(), mode: copy.mode(), modified: None, changed: None };
        if !copy.is_dir() {
            stamp.modified = Some((copy.mtime(), copy.mtime_nsec()));
            // Each new link changes this time of a shared file.
            if copy.ino() != original.ino() {
                stamp.changed = Some((copy.ctime(), copy.ctime_nsec()));
            }
        }
        stamp
    }
}

/// One runner's copy. After an error, it must be replaced.
pub(super) struct WorkingCopy {
    runner: u16,
    /// Where it is between two items.
    store: PathBuf,
    stamps: LookupMap<PathBuf, Stamp>,
}

impl WorkingCopy {
    pub(super) fn new(originals: &Originals, runner: u16) -> io::Result<WorkingCopy> {
        let store = originals.sandbox.join(format!("{DIRECTORY}/{runner}"));
        paths::remove(&store)?;
        fs::create_dir_all(&store)?;
        Ok(WorkingCopy { runner, store, stamps: LookupMap::new() })
    }

    /// Moves it into an item's empty directory, and adds what it lacks.
    pub(super) fn move_into(&mut self, originals: &Originals, root: &Path) -> io::Result<()> {
        for (path, original) in &originals.entries {
            let target = root.join(path);
            if !self.stamps.contains_key(path) {
                self.create(originals, path, &target).map_err(context(format!("cannot copy {path:?}")))?;
            } else if is_top_level(path) {
                fs::rename(self.store.join(path), &target)?;
            } else {
                continue;
            }
            self.stamps.insert(path.clone(), Stamp::of(&target.symlink_metadata()?, original));
        }
        Ok(())
    }

    fn create(&self, originals: &Originals, path: &Path, target: &Path) -> io::Result<()> {
        let original = &originals.entries[path];
        let source = originals.sandbox.join(path);
        if original.is_symlink() {
            return symlink(fs::read_link(source)?, target);
        }
        if original.is_dir() && original.dev() == originals.device {
            fs::create_dir(target)?;
            return make_writable(target, original);
        }
        // A volume, a socket or a pipe stays shared.
        if !original.is_file() {
            return symlink(source, target);
        }
        let mut contents = File::open(&source)?;
        let mut copy = File::create_new(target)?;
        if rustix::fs::ioctl_ficlone(&copy, &contents).is_err() {
            if u64::from(self.runner) >= originals.max_copies
                && original.len() >= MIN_SHARED_BYTES
                && originals.writes.lock().watch(&originals.sandbox, path).is_ok()
            {
                fs::remove_file(target)?;
                return fs::hard_link(source, target);
            }
            io::copy(&mut contents, &mut copy)?;
        }
        copy.set_permissions(original.permissions())?;
        copy.set_modified(original.modified()?)
    }

    /// Takes it out of the directory of an item that has ended. Only what the item has created or changed stays there.
    pub(super) fn take_from(&mut self, originals: &Originals, root: &Path) -> io::Result<()> {
        if let Some(path) = originals.writes.lock().take() {
            originals.overwritten.get_or_init(|| path.clone());
        }
        let mut earlier = std::mem::take(&mut self.stamps);
        let mut pending = vec![(PathBuf::new(), root.to_owned())];
        while let Some((directory, location)) = pending.pop() {
            let entries = match fs::read_dir(location) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                entries => entries?,
            };
            for entry in entries {
                let entry = entry?;
                let path = directory.join(entry.file_name());
                let found = entry.metadata()?;
                let stored = self.store.join(&path);
                if let Some((stamp, original)) = earlier.remove(&path).zip(originals.entries.get(&path)) {
                    // A write to a memory mapping causes no event.
                    if found.ino() == original.ino() && found.modified()? != original.modified()? {
                        originals.overwritten.get_or_init(|| path.clone());
                    }
                    if stamp == Stamp::of(&found, original) {
                        if is_top_level(&path) {
                            fs::rename(entry.path(), &stored)?;
                        }
                        if found.is_dir() {
                            pending.push((path.clone(), stored));
                        }
                        self.stamps.insert(path, stamp);
                        continue;
                    }
                }
                if !is_top_level(&path) {
                    if found.is_dir() {
                        make_writable(&stored, &found)?;
                    }
                    fs::create_dir_all(root.join(&directory))?;
                    fs::rename(stored, root.join(path))?;
                }
            }
        }
        Ok(())
    }
}

fn is_top_level(path: &Path) -> bool {
    path.components().count() == 1
}

/// Only a writable directory can be moved.
fn make_writable(directory: &Path, like: &Metadata) -> io::Result<()> {
    fs::set_permissions(directory, Permissions::from_mode(like.mode() | 0o700))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_never_reaches_other_items_unnoticed() {
        let [sandbox, root] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let original = File::create(sandbox.path().join("large")).unwrap();
        original.set_len(MIN_SHARED_BYTES).unwrap();
        original.set_modified(std::time::UNIX_EPOCH).unwrap();
        let originals = Originals { max_copies: 0, ..Originals::read(sandbox.path()).unwrap() };
        let mut copy = WorkingCopy::new(&originals, 0).unwrap();
        copy.move_into(&originals, root.path()).unwrap();
        copy.take_from(&originals, root.path()).unwrap();
        assert!(originals.overwritten.get().is_none() && !root.path().join("large").exists());

        copy.move_into(&originals, root.path()).unwrap();
        File::create(root.path().join("large")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        copy.take_from(&originals, root.path()).unwrap();
        // With reflinks, nothing is shared.
        assert_eq!(originals.overwritten.get().is_some(), original.metadata().unwrap().len() == 0);
    }
}
