//! The logs that wait for the agent's archive. They are on disk, because supervisors rotate logs while no agent runs.
//!
//! Each container has a directory, which only the agent's user can enter:
//!
//! | Entry | Meaning |
//! |---|---|
//! | `sandbox` | A symbolic link to the sandbox |
//! | `stdout.OFFSET.rotated` | A hard link to a rotated file, which begins at this offset of the stream |
//! | `stdout.OFFSET.current` | Empty. The sandbox's `stdout` begins at this offset, and is not archived yet. |
//! | `listed` | Empty. The container has ended, and its executor's log files have got entries like the last. |

mod streams;

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom},
    os::unix::fs::{MetadataExt, symlink},
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess::collections::Collect;
use mesos_protocol::ids::ContainerId;
use nix::{
    fcntl::{AT_FDCWD, AtFlags},
    unistd::linkat,
};
use serde::{Deserialize, Serialize};

pub use self::streams::{STREAMS, stream_name, stream_path};
use crate::{
    dir::{Dir, fd_path},
    output::open_regular,
    record::cannot,
    work_dir::{WorkDir, private_dir},
};

/// Rotated files that may wait, per stream.
const FILES_MAX: u64 = 1024;

const SANDBOX: &str = "sandbox";
const LISTED: &str = "listed";

/// The spool of a work directory, or the part of it for one container.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Location {
    directory: PathBuf,
    /// Bytes of rotated files that may wait, per stream.
    backlog: u64,
}

impl Location {
    /// Must follow the container's record, because a container without one counts as ended.
    pub(crate) fn add_container(&self, id: &ContainerId, sandbox: &Path) -> io::Result<Location> {
        let directory = private_dir(&self.directory.join(id.as_str()))?;
        symlink(sandbox, directory.join(SANDBOX)).map_err(cannot("write to", &directory))?;
        for stream in STREAMS {
            File::create(directory.join(file_name(stream, 0, true))).map_err(cannot("write to", &directory))?;
        }
        Ok(Location { directory, backlog: self.backlog })
    }

    /// The top-level containers whose sandboxes hold waiting logs.
    pub(crate) fn waiting_roots(&self) -> io::Result<BTreeSet<String>> {
        Ok(names(&self.directory)?.iter().filter_map(|id| id.split('.').next()).map(str::to_owned).collect_set())
    }
}

fn file_name(stream: &str, offset: u64, is_current: bool) -> String {
    format!("{stream}.{offset}.{}", if is_current { "current" } else { "rotated" })
}

fn parse_name(name: &str) -> Option<(&str, u64, bool)> {
    let (rest, kind) = name.rsplit_once('.')?;
    let (stream, offset) = rest.rsplit_once('.')?;
    stream_path(stream)?;
    let (offset, is_current) = (offset.parse().ok()?, kind == "current");
    (file_name(stream, offset, is_current) == name).then_some((stream, offset, is_current))
}

fn names(directory: &Path) -> io::Result<Vec<String>> {
    let entries = fs::read_dir(directory).map_err(cannot("read", directory))?;
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// The supervisor's side, for one stream. Its failures leave a gap in the archive, and never stop the task's output.
pub(crate) struct Writer {
    location: Location,
    stream: &'static str,
    /// Where the current file begins.
    offset: u64,
    /// The size of the current file, once `keep` has seen it. A rotation that fails is repeated.
    kept: Option<u64>,
}

impl Writer {
    pub(crate) fn new(location: Location, stream: &'static str) -> Writer {
        Writer { location, stream, offset: 0, kept: None }
    }

    fn path(&self, is_current: bool) -> PathBuf {
        self.location.directory.join(file_name(self.stream, self.offset, is_current))
    }

    /// Before a rotation. It takes the open file, because the task may have put anything under that file's name.
    pub(crate) fn keep(&mut self, file: &File, rotation_size: u64) {
        if self.kept.is_none() {
            self.kept = Some(file.metadata().map_or(rotation_size, |metadata| metadata.len()));
            let _ = self.link(file, rotation_size);
        }
    }

    fn link(&self, file: &File, rotation_size: u64) -> io::Result<()> {
        let waiting = names(&self.location.directory)?;
        let waiting = waiting.iter().filter_map(|name| parse_name(name));
        let waiting = waiting.filter(|(stream, _, is_current)| *stream == self.stream && !is_current).count() as u64;
        if waiting >= (self.location.backlog / rotation_size).clamp(1, FILES_MAX) {
            return Ok(());
        }
        if linkat(AT_FDCWD, &fd_path(file), AT_FDCWD, &self.path(false), AtFlags::AT_SYMLINK_FOLLOW).is_ok() {
            return Ok(());
        }
        // The sandbox is on another file system, or the task has deleted the file.
        let copy = self.location.directory.join("copy");
        io::copy(&mut File::open(fd_path(file))?.take(rotation_size), &mut File::create(&copy)?)?;
        fs::rename(copy, self.path(false))
    }

    /// After a rotation. A crash before this leaves the sandbox without a current file, so nothing gets a wrong offset.
    pub(crate) fn advance(&mut self) {
        let previous = self.path(true);
        self.offset = self.offset.saturating_add(self.kept.take().unwrap_or(0));
        let _ = fs::rename(previous, self.path(true));
    }
}

/// A file that no longer grows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogFile {
    /// The container that wrote it.
    pub container: ContainerId,
    /// See [`stream_name`].
    pub stream: String,
    /// Where in the stream it begins.
    pub offset: u64,
    is_current: bool,
    /// In bytes.
    pub size: u64,
}

/// A container whose logs are not all archived.
#[derive(Debug)]
pub struct Waiting {
    /// Its id.
    pub container: ContainerId,
    /// It writes no more.
    pub has_ended: bool,
    /// What can be archived now.
    pub files: Vec<LogFile>,
}

/// The agent's side. All methods block.
#[derive(Clone)]
pub struct LogSpool {
    work_dir: Arc<WorkDir>,
    directory: PathBuf,
}

#[allow(clippy::missing_errors_doc, reason = "all errors are those of the disk")]
impl LogSpool {
    /// Makes new containers spool their logs.
    pub(crate) fn open(work_dir: Arc<WorkDir>, directory: &Path, backlog: u64) -> io::Result<LogSpool> {
        let directory = private_dir(directory)?;
        *work_dir.log_spool.lock() = Some(Location { directory: directory.clone(), backlog });
        Ok(LogSpool { work_dir, directory })
    }

    /// All containers in the spool.
    pub fn scan(&self) -> io::Result<Vec<Waiting>> {
        let mut waiting = Vec::new();
        for container in names(&self.directory)?.into_iter().filter_map(|name| ContainerId::new(name).ok()) {
            // Before the listing, which is then final.
            let has_ended = self.has_ended(&container);
            if has_ended {
                self.add_executor_streams(&container)?;
            }
            let mut files = Vec::new();
            for name in names(&self.directory.join(container.as_str()))? {
                let Some((stream, offset, is_current)) = parse_name(&name) else { continue };
                if has_ended || !is_current {
                    let file =
                        LogFile { container: container.clone(), stream: stream.to_owned(), offset, is_current, size: 0 };
                    let size = self.source(&file)?.map_or(0, |(_, size)| size);
                    files.push(LogFile { size, ..file });
                }
            }
            waiting.push(Waiting { container, has_ended, files });
        }
        Ok(waiting)
    }

    fn add_executor_streams(&self, id: &ContainerId) -> io::Result<()> {
        let directory = self.directory.join(id.as_str());
        if directory.join(LISTED).exists() {
            return Ok(());
        }
        let found = fs::read_link(directory.join(SANDBOX)).map(|sandbox| streams::executor_streams(&sandbox));
        // The marker comes last, so that a crash repeats the listing.
        for name in found.iter().flatten().map(|stream| file_name(stream, 0, true)).chain([LISTED.to_owned()]) {
            File::create(directory.join(name)).map_err(cannot("write to", &directory))?;
        }
        Ok(())
    }

    fn has_ended(&self, id: &ContainerId) -> bool {
        match self.work_dir.record(id).symlink_metadata() {
            Ok(_) => self.work_dir.table.get(id).is_ok_and(|entry| entry.has_exited()),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    fn entry(&self, file: &LogFile) -> PathBuf {
        self.directory.join(file.container.as_str()).join(file_name(&file.stream, file.offset, file.is_current))
    }

    /// The path and size of a file's content. `None` if the task has removed it, or replaced it by a link or a special file.
    fn source(&self, file: &LogFile) -> io::Result<Option<(PathBuf, u64)>> {
        let entry = self.entry(file);
        if !file.is_current {
            let size = entry.metadata().map_err(cannot("read", &entry))?.len();
            return Ok(Some((entry, size)));
        }
        let link = entry.with_file_name(SANDBOX);
        let path = match fs::read_link(&link) {
            // The spool is not synced, so a power failure can leave it incomplete.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            sandbox => sandbox.map_err(cannot("read", &link))?.join(stream_path(&file.stream).unwrap_or_default()),
        };
        let has_no_links = path.canonicalize().is_ok_and(|real| real == path);
        let metadata = path.symlink_metadata().ok().filter(|found| has_no_links && found.is_file() && found.nlink() == 1);
        Ok(metadata.map(|metadata| (path, metadata.len())))
    }

    /// Up to `length` bytes from `position` in the file. Empty at its end.
    pub fn read(&self, file: &LogFile, position: u64, length: u64) -> io::Result<Vec<u8>> {
        let mut data = Vec::new();
        let Some((path, _)) = self.source(file)? else { return Ok(data) };
        let mut opened = match path.parent().zip(path.file_name()).filter(|_| file.is_current) {
            // Another task of the group may have changed the path since `source` has checked it.
            Some((parent, name)) => open_regular(&Dir::open(parent)?, &name.to_string_lossy(), File::options().read(true)),
            None => File::open(&path),
        }
        .map_err(cannot("read", &path))?;
        opened.seek(SeekFrom::Start(position))?;
        opened.take(length).read_to_end(&mut data).map_err(cannot("read", &path))?;
        Ok(data)
    }

    /// Forgets a file that is archived.
    pub fn remove_file(&self, file: &LogFile) -> io::Result<()> {
        mesos_os::paths::remove(&self.entry(file))
    }

    /// Forgets an ended container, whose sandbox may then be collected.
    pub fn remove_container(&self, id: &ContainerId) -> io::Result<()> {
        mesos_os::paths::remove(&self.directory.join(id.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use proptest::prelude::*;

    use super::*;

    /// A spool with the ended container `c`, and a writer for its stdout.
    fn spool(root: &Path, backlog: u64) -> (LogSpool, Writer, PathBuf) {
        let (work_dir, _reactor) = crate::work_dir::tests::open(root).unwrap();
        let spool = LogSpool::open(work_dir.clone(), &root.join("spool"), backlog).unwrap();
        let sandbox = private_dir(&root.join("sandbox")).unwrap();
        let location = work_dir.log_spool.lock().clone().unwrap();
        let location = location.add_container(&ContainerId::new("c").unwrap(), &sandbox).unwrap();
        (spool, Writer::new(location, "stdout"), sandbox)
    }

    fn stdout(spool: &LogSpool) -> Vec<(u64, String)> {
        let mut files = spool.scan().unwrap().remove(0).files;
        files.retain(|file| file.stream == "stdout");
        files.sort();
        files.iter().map(|file| (file.offset, String::from_utf8(spool.read(file, 0, 99).unwrap()).unwrap())).collect()
    }

    #[test]
    fn full_backlog_leaves_a_gap() {
        let root = tempfile::tempdir().unwrap();
        let (spool, mut writer, sandbox) = spool(root.path(), 8);
        let path = sandbox.join("stdout");
        for text in ["aaaa", "bbbb", "cccc"] {
            let mut file = File::create(&path).unwrap();
            file.write_all(text.as_bytes()).unwrap();
            // A deleted file cannot be linked, so it is copied.
            if text == "bbbb" {
                fs::remove_file(&path).unwrap();
            }
            writer.keep(&file, 4);
            mesos_os::paths::remove(&path).unwrap();
            writer.advance();
        }
        fs::write(&path, "d").unwrap();
        assert_eq!(stdout(&spool), [(0, "aaaa".into()), (4, "bbbb".into()), (12, "d".into())]);
    }

    #[test]
    fn links_are_not_read() {
        let root = tempfile::tempdir().unwrap();
        let (spool, _, sandbox) = spool(root.path(), 8);
        let other = private_dir(&root.path().join("other")).unwrap();
        fs::write(other.join("stdout"), "private").unwrap();
        for link in [symlink, fs::hard_link] {
            link(other.join("stdout"), sandbox.join("stdout")).unwrap();
            assert_eq!(stdout(&spool), [(0, String::new())]);
            fs::remove_file(sandbox.join("stdout")).unwrap();
        }
        fs::remove_dir(&sandbox).unwrap();
        symlink(&other, &sandbox).unwrap();
        assert_eq!(stdout(&spool), [(0, String::new())]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn names_round_trip(stream in 0..2_usize, offset: u64, is_current: bool, extra in ".+") {
            let name = file_name(STREAMS[stream], offset, is_current);
            prop_assert_eq!(parse_name(&name), Some((STREAMS[stream], offset, is_current)));
            let longer = format!("{name}{extra}");
            prop_assert_eq!(parse_name(&longer), None);
        }
    }
}
