//! A directory that receives collected files. A file gets its name only when it is complete.
//!
//! A task can write anything into its bundle, so every path is checked here.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use glob::{MatchOptions, Pattern};
use libprocess::collections::LookupMap;
use mesos_os::paths;
use nix::libc::O_NOFOLLOW;

use super::{Entry, origin};

/// Two tasks have written a file of one name.
#[derive(Debug, PartialEq, Eq)]
pub struct Collision {
    /// The name.
    pub path: PathBuf,
    /// The index of the task whose file has that name.
    pub first: u64,
    /// The index of the other task.
    pub second: u64,
    /// The name of the other task's file.
    pub saved_as: PathBuf,
}

/// What happens to a file that is in the way, and that is no copy of the same task's file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OtherFiles {
    /// It stays, and the task's file is not copied.
    Keep,
    /// The task's file replaces it.
    Replace,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Writer {
    job: u64,
    index: u64,
}

/// The directory, and what has been copied into it.
pub struct Target {
    root: PathBuf,
    job: u64,
    patterns: Vec<Pattern>,
    /// Those that no file has matched yet.
    unused: Vec<Pattern>,
    writers: LookupMap<PathBuf, Writer>,
    /// What the copies record as their job.
    origin: Option<String>,
    other_files: OtherFiles,
    /// The files that were in the way and have stayed.
    pub kept: Vec<PathBuf>,
    /// The number of files that were written.
    pub copied: u64,
    /// The number of those that have replaced another file.
    pub replaced: u64,
    /// The number of files that were there already.
    pub unchanged: u64,
    /// For the caller to take and report.
    pub collisions: Vec<Collision>,
}

/// A file under its temporary name.
pub(super) struct Partial {
    file: File,
    index: u64,
    length: u64,
    temporary: PathBuf,
    path: PathBuf,
}

impl Target {
    /// Creates the directory if it is missing.
    pub fn open(root: &Path) -> io::Result<Target> {
        fs::create_dir_all(root)?;
        Ok(Target {
            root: root.canonicalize()?,
            job: 0,
            patterns: Vec::new(),
            unused: Vec::new(),
            writers: LookupMap::new(),
            origin: None,
            other_files: OtherFiles::Replace,
            kept: Vec::new(),
            copied: 0,
            replaced: 0,
            unchanged: 0,
            collisions: Vec::new(),
        })
    }

    /// For a directory of the user's. `job` tells the job from all others, also from those of other clusters.
    pub fn record_origin(&mut self, job: String, other_files: OtherFiles) {
        self.origin = Some(job);
        self.other_files = other_files;
    }

    fn earlier_writer(&self, path: &Path) -> Option<u64> {
        origin::task_of(path, self.origin.as_ref()?)
    }

    fn must_keep(&self, path: &Path, index: u64) -> bool {
        self.other_files == OtherFiles::Keep && path.symlink_metadata().is_ok() && self.earlier_writer(path) != Some(index)
    }

    fn keep(&mut self, path: &Path) {
        self.kept.push(path.strip_prefix(&self.root).unwrap_or(path).to_owned());
    }

    /// From now on, accepts the files that this job's patterns match.
    pub fn expect(&mut self, job: u64, patterns: &[String]) -> io::Result<()> {
        self.job = job;
        self.patterns.clear();
        for pattern in patterns {
            let plain = paths::relative(Path::new(pattern))?;
            self.patterns.push(Pattern::new(&plain.to_string_lossy()).map_err(io::Error::other)?);
        }
        self.unused = self.patterns.clone();
        Ok(())
    }

    /// The number of files that it has been given.
    pub fn files(&self) -> u64 {
        self.copied + self.unchanged + self.kept.len() as u64
    }

    /// The job's patterns that no file has matched.
    pub fn unused_patterns(&self) -> impl Iterator<Item = &str> {
        self.unused.iter().map(Pattern::as_str)
    }

    /// Stores a small file.
    pub(super) fn write(&mut self, entry: &Entry, index: u64, contents: &[u8]) -> io::Result<()> {
        let path = self.claim(entry, index)?;
        let must_keep = self.must_keep(&path, index);
        let has_same_size = || path.symlink_metadata().is_ok_and(|found| found.is_file() && found.len() == entry.size);
        // A file that stays need not have the task's time.
        let may_be_same = if must_keep { has_same_size() } else { is_complete(&path, entry) };
        if may_be_same && fs::read(&path)? == contents {
            self.unchanged += 1;
            return Ok(());
        }
        if must_keep {
            self.keep(&path);
            return Ok(());
        }
        let mut partial = self.open_partial(entry, index, path)?;
        if partial.length > 0 {
            partial.file.set_len(0)?;
        }
        partial.append(contents)?;
        self.finish(entry, partial)
    }

    /// Returns what an earlier copy has left of a large file, or `None` if the file is complete or another one stays.
    pub(super) fn resume(&mut self, entry: &Entry, index: u64) -> io::Result<Option<Partial>> {
        let path = self.claim(entry, index)?;
        if is_complete(&path, entry) {
            self.unchanged += 1;
            return Ok(None);
        }
        if self.must_keep(&path, index) {
            self.keep(&path);
            return Ok(None);
        }
        self.open_partial(entry, index, path).map(Some)
    }

    pub(super) fn finish(&mut self, entry: &Entry, partial: Partial) -> io::Result<()> {
        partial.file.set_modified(modified(entry))?;
        if let Some(job) = &self.origin {
            origin::record(&partial.file, job, partial.index)?;
        }
        let replaces = partial.path.symlink_metadata().is_ok();
        fs::rename(partial.temporary, partial.path)?;
        self.replaced += u64::from(replaces);
        self.copied += 1;
        Ok(())
    }

    /// Chooses a path that no other task's file has, and creates its directory.
    fn claim(&mut self, entry: &Entry, index: u64) -> io::Result<PathBuf> {
        let wanted = paths::relative(Path::new(&entry.path))?;
        let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
        let matches = |pattern: &Pattern| wanted.ancestors().any(|path| pattern.matches_path_with(path, options));
        self.unused.retain(|pattern| !matches(pattern));
        if wanted.file_name().is_none() || !self.patterns.iter().any(matches) {
            return Err(io::Error::other("the job's patterns do not match it"));
        }
        let writer = Writer { job: self.job, index };
        // An earlier command may have met the tasks in another order.
        let renamed = PathBuf::from(format!("{}.task-{index}", wanted.display()));
        if !self.writers.contains_key(&wanted) && is_complete(&self.root.join(&renamed), entry) {
            self.writers.insert(renamed.clone(), writer);
            return paths::prepare(&self.root, &renamed);
        }
        if !self.writers.contains_key(&wanted)
            && let Some(index) = self.earlier_writer(&self.root.join(&wanted))
        {
            self.writers.insert(wanted.clone(), Writer { job: self.job, index });
        }
        let mut path = wanted.clone();
        while self.writers.get(&path).is_some_and(|other| *other != writer) {
            path.as_mut_os_string().push(format!(".task-{index}"));
        }
        let is_new = self.writers.insert(path.clone(), writer).is_none();
        if is_new && path != wanted {
            let first = self.writers[&wanted].index;
            self.collisions.push(Collision { path: wanted, first, second: index, saved_as: path.clone() });
        }
        paths::prepare(&self.root, &path)
    }

    fn open_partial(&self, entry: &Entry, index: u64, path: PathBuf) -> io::Result<Partial> {
        let number = entry.file.map_or("small".to_owned(), |number| number.to_string());
        let temporary = path.with_file_name(format!(".mesos-{}-{index}-{number}-{}.part", self.job, entry.modified));
        let mode = if entry.executable { 0o777 } else { 0o666 };
        let mode = if entry.private { mode & 0o700 } else { mode };
        let file = File::options().append(true).create(true).mode(mode).custom_flags(O_NOFOLLOW).open(&temporary)?;
        // Some network file systems have no locks, which is no reason to fail.
        if matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            return Err(io::Error::other("another command is copying it; wait for that one to end"));
        }
        Ok(Partial { length: file.metadata()?.len(), file, index, temporary, path })
    }
}

impl Partial {
    /// The size that the file had when it was opened.
    pub(super) fn length(&self) -> u64 {
        self.length
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }
}

fn modified(entry: &Entry) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_nanos(entry.modified)
}

fn is_complete(path: &Path, entry: &Entry) -> bool {
    let Ok(found) = path.symlink_metadata() else { return false };
    found.is_file() && found.len() == entry.size && found.modified().is_ok_and(|time| time == modified(entry))
}
