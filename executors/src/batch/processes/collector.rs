//! Stores the files that an item has written, in the format of [`collected`].

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, Read},
    ops::Range,
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::UNIX_EPOCH,
};

use nix::libc::{O_NOFOLLOW, O_NONBLOCK};
use parking_lot::{Mutex, MutexGuard};

use super::{
    Failure, cannot,
    directories::files_below,
    disk::{is_nearly_full, spare_bytes},
    patterns::Patterns,
};
use crate::batch::collected::{
    self, DIRECTORY, Entry, MAX_FILES, MAX_INLINE_BYTES, NOT_COLLECTING, OMISSIONS_INDEX, Omissions, Part, RANGE_BYTES,
    UNMATCHED_INDEX,
};

/// A larger bundle is written in several parts.
const BUFFER_BYTES: usize = 128 << 10;

/// The ranges of one item's bundles.
#[derive(Default)]
pub(super) struct Bundles {
    /// Of the first match that is missing. It fails the item.
    pub(super) failure: Option<Failure>,
    matched: Range<u64>,
    unmatched: Range<u64>,
    discarded: u64,
}

pub(super) struct Collector {
    sandbox: PathBuf,
    index: File,
    unmatched_index: File,
    omissions_index: File,
    /// The size of the unmatched files that are kept.
    unmatched_bytes: AtomicU64,
    bundles: File,
    /// The end of the last complete bundle.
    end: Mutex<u64>,
    next_file: AtomicU64,
}

impl Collector {
    pub(super) fn new(sandbox: &Path) -> io::Result<Collector> {
        fs::create_dir_all(sandbox.join(DIRECTORY)).map_err(cannot("create", DIRECTORY))?;
        let create = |path: &str| File::create(sandbox.join(path)).map_err(cannot("create", path));
        Ok(Collector {
            sandbox: sandbox.to_owned(),
            index: create(&Part::Index.path())?,
            unmatched_index: create(UNMATCHED_INDEX)?,
            omissions_index: create(OMISSIONS_INDEX)?,
            unmatched_bytes: AtomicU64::new(0),
            bundles: create(&Part::Bundles.path())?,
            end: Mutex::new(0),
            next_file: AtomicU64::new(0),
        })
    }

    /// Appends the bundles of the files below `root`. `note` gets a line for each skipped match.
    pub(super) fn collect(&self, patterns: &Patterns, root: &Path, mut note: impl FnMut(&str)) -> Result<Bundles, Failure> {
        let mut skip = |path: &Path, reason: &str| note(&format!("{NOT_COLLECTING} {path:?}: {reason}"));
        let mut bundle = self.bundle();
        let mut has_unmatched = false;
        let mut pending = vec![(PathBuf::new(), patterns.at_root())];
        while let Some((directory, remaining)) = pending.pop() {
            let absolute = root.join(&directory);
            let entries = match fs::read_dir(&absolute) {
                Ok(entries) => entries,
                Err(error) => {
                    bundle.failure.get_or_insert(uncollectable(&absolute)(error));
                    continue;
                }
            };
            for entry in entries {
                let entry = entry.map_err(uncollectable(&absolute))?;
                let remaining = remaining.enter(&entry.file_name());
                if !remaining.can_match() {
                    has_unmatched = true;
                    continue;
                }
                let path = directory.join(entry.file_name());
                let kind = entry.file_type().map_err(uncollectable(&path))?;
                if kind.is_dir() {
                    pending.push((path, remaining));
                } else if kind.is_symlink() && entry.path().is_dir() {
                    skip(&path, "it is a link to a directory; copy the directory instead");
                } else if !remaining.is_match() {
                    has_unmatched = true;
                } else if kind.is_file() {
                    bundle.add(&path, &entry.path())?;
                } else if let Some(target) = resolve_below(root, &entry.path()) {
                    bundle.add(&path, &target)?;
                } else {
                    skip(&path, "it is neither a regular file nor a link to one that the task wrote");
                }
            }
        }
        if bundle.files > MAX_FILES {
            let message = format!(
                "more than {MAX_FILES} files match; put them into an archive. `mesos batch get --failed` copies these"
            );
            bundle.failure = Some(Failure { cause: None, message });
        }
        let mut bundles = Bundles { failure: bundle.failure.take(), matched: bundle.finish()?, ..Bundles::default() };
        if has_unmatched && let Err(failure) = self.keep_unmatched(patterns, root, &mut bundles, &mut note) {
            // The item's directory then stays.
            bundles.failure = Some(failure);
        }
        Ok(bundles)
    }

    fn bundle(&self) -> Bundle<'_> {
        Bundle { collector: self, buffer: Vec::new(), start: None, written: 0, files: 0, failure: None }
    }

    /// Keeps the other files too, so that a mistyped pattern loses no result. They may be temporary files instead, which must
    /// not fill the disk, because the agent would then delete the results of ended jobs.
    fn keep_unmatched(
        &self,
        patterns: &Patterns,
        root: &Path,
        bundles: &mut Bundles,
        mut note: impl FnMut(&str),
    ) -> Result<(), Failure> {
        let paths =
            || files_below(root, |_| true).filter_map(|entry| Some(entry.path().strip_prefix(root).ok()?.to_owned()));
        let mut files = Vec::from_iter(paths().filter(|path| !patterns.matches(path)).filter_map(|path| {
            let metadata = root.join(&path).symlink_metadata().ok()?;
            metadata.is_file().then_some((metadata.len(), path))
        }));
        files.sort_unstable();
        let keeps_all = !is_nearly_full(root)? && !patterns.all_match(paths());
        let spare = spare_bytes(root)?;
        let mut bundle = self.bundle();
        for (position, (size, path)) in files.iter().enumerate() {
            if !keeps_all && self.unmatched_bytes.load(Ordering::Relaxed) + size > spare {
                let count = files.len() - position;
                note(&format!("the agent has no space to keep {count} files that no pattern matches, such as {path:?}"));
                bundles.discarded = count as u64;
                break;
            }
            self.unmatched_bytes.fetch_add(*size, Ordering::Relaxed);
            bundle.add(path, &root.join(path))?;
        }
        if let Some(failure) = &bundle.failure {
            note(&failure.message);
        }
        bundles.unmatched = bundle.finish()?;
        Ok(())
    }

    /// Makes these bundles the item's latest.
    pub(super) fn publish(&self, position: u32, bundles: &Bundles, warnings: Vec<String>) -> io::Result<()> {
        let mut line = self.bundle();
        if !warnings.is_empty() {
            serde_json::to_writer(&mut line.buffer, &Omissions { warnings, discarded: bundles.discarded })?;
            line.buffer.push(b'\n');
        }
        let omissions = line.finish()?;
        let offset = u64::from(position) * RANGE_BYTES;
        for (index, range) in [
            (&self.index, &bundles.matched),
            (&self.unmatched_index, &bundles.unmatched),
            (&self.omissions_index, &omissions),
        ] {
            index.write_all_at(&collected::encode_range(range.clone()), offset).map_err(cannot("write to", DIRECTORY))?;
        }
        Ok(())
    }

    /// Returns the number of the new [`Part::File`]. `source` stays, because the directory of a failed item is kept.
    fn store_large(&self, source: &Path) -> io::Result<u64> {
        let number = self.next_file.fetch_add(1, Ordering::Relaxed);
        let target = self.sandbox.join(Part::File(number).path());
        if fs::hard_link(source, &target).is_err() {
            fs::copy(source, &target).map_err(cannot("write to", DIRECTORY))?;
        }
        Ok(number)
    }
}

/// The regular file below `root` that a link leads to.
fn resolve_below(root: &Path, link: &Path) -> Option<PathBuf> {
    let target = link.canonicalize().ok()?;
    (target.starts_with(root.canonicalize().ok()?) && target.is_file()).then_some(target)
}

/// For a failure that the item would have on any agent.
fn uncollectable<E: Display>(path: &Path) -> impl Fn(E) -> Failure {
    move |error| Failure { cause: None, message: format!("cannot collect {path:?}: {error}") }
}

struct Bundle<'a> {
    collector: &'a Collector,
    buffer: Vec<u8>,
    /// Locked from the first write on, so that the bundle is contiguous.
    start: Option<MutexGuard<'a, u64>>,
    written: u64,
    files: usize,
    /// Of the first file that was left out.
    failure: Option<Failure>,
}

impl Bundle<'_> {
    /// A file that cannot be collected does not cost the others.
    fn add(&mut self, path: &Path, source: &Path) -> Result<(), Failure> {
        let length = self.buffer.len();
        match self.append(path, source) {
            Err(failure) if failure.cause.is_none() => {
                self.buffer.truncate(length);
                self.failure.get_or_insert(failure);
                Ok(())
            }
            result => result,
        }
    }

    fn append(&mut self, path: &Path, source: &Path) -> Result<(), Failure> {
        let name = path.to_str().ok_or("its name is not UTF-8; rename it").map_err(uncollectable(path))?;
        self.files += 1;
        // A process that has outlived the item may have replaced the file.
        let opened = File::options().read(true).custom_flags(O_NOFOLLOW | O_NONBLOCK).open(source);
        let mut file = opened.map_err(uncollectable(path))?;
        let metadata = file.metadata().map_err(uncollectable(path))?;
        let entry = Entry {
            path: name.to_owned(),
            size: metadata.len(),
            executable: metadata.mode() & 0o100 != 0,
            private: metadata.mode() & 0o077 == 0,
            modified: metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64,
            file: if metadata.len() > MAX_INLINE_BYTES { Some(self.collector.store_large(source)?) } else { None },
        };
        serde_json::to_writer(&mut self.buffer, &entry).map_err(uncollectable(path))?;
        self.buffer.push(b'\n');
        if entry.file.is_none() {
            let start = self.buffer.len();
            self.buffer.resize(start + entry.size as usize, 0);
            file.read_exact(&mut self.buffer[start..]).map_err(uncollectable(path))?;
        }
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    /// Returns the range that is written so far.
    fn flush(&mut self) -> io::Result<Range<u64>> {
        let start = **self.start.get_or_insert_with(|| self.collector.end.lock());
        self.collector.bundles.write_all_at(&self.buffer, start + self.written).map_err(cannot("write to", DIRECTORY))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(start..start + self.written)
    }

    fn finish(mut self) -> io::Result<Range<u64>> {
        let range = self.flush()?;
        if let Some(next_start) = &mut self.start {
            **next_start = range.end;
        }
        Ok(range)
    }
}
