//! Copies a container's stdout or stderr to its sandbox.
//!
//! The container writes to a pipe, because `echo > /dev/stdout` would reopen and truncate a file.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt, fchown},
    },
    path::PathBuf,
};

use mesos_download::pipe::Reader;
use mesos_protocol::container::TtyInfo;
use nix::fcntl::{FcntlArg, OFlag, fcntl};

use crate::{
    dir::Dir, isolator::refuse, log_limits::Rotation, log_spool, plan::Plan, pod::log::TimedLog, record::cannot, rotated,
    sys,
};

/// How long each round of a flush waits for a pipe that a process keeps locked.
const FLUSH_MILLIS: u16 = 5000;

pub(crate) struct Pipe {
    reader: Reader,
    /// Keeps the pipe from reporting end of file, which would make `poll` spin.
    writer: OwnedFd,
    log: Log,
    /// Bytes that the file did not take. The pipe is not read until they are written, so the task eventually blocks.
    unwritten: Vec<u8>,
}

impl Pipe {
    /// With `tty`, the pipe is a terminal.
    pub(crate) fn open(
        plan: &Plan,
        name: &'static str,
        tty: Option<TtyInfo>,
        rotation: Option<Rotation>,
    ) -> io::Result<Pipe> {
        let layout = &plan.layout;
        let spool = plan.log_spool.clone().map(|location| log_spool::Writer::new(location, name));
        let owner = layout.user.as_ref().map(|user| (user.uid, user.gid)).unzip();
        let mut log = Log { sandbox: layout.sandbox.clone(), name, owner, rotation, spool, file: None, offset: 0 };
        log.file().map_err(cannot("create", &layout.sandbox.join(name)))?;
        let (reader, writer) = match tty {
            Some(tty) => open_terminal(tty)?,
            None => nix::unistd::pipe2(OFlag::O_CLOEXEC)?,
        };
        fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        // Opening /dev/stdout checks the owner of the pipe.
        fchown(&writer, owner.0, owner.1)?;
        Ok(Pipe { reader: Reader::new(reader.into()), writer, log, unwritten: Vec::new() })
    }

    pub(crate) fn reader(&self) -> BorrowedFd<'_> {
        self.reader.file.as_fd()
    }

    pub(crate) fn writer(&self) -> io::Result<OwnedFd> {
        self.writer.try_clone()
    }

    pub(crate) fn inode(&self) -> io::Result<u64> {
        let metadata = self.reader.file.metadata()?;
        Ok(if metadata.file_type().is_fifo() { metadata.ino() } else { 0 })
    }

    /// The descriptor to poll, or `None` while a failed write must be retried.
    pub(crate) fn pollable(&self) -> Option<BorrowedFd<'_>> {
        self.unwritten.is_empty().then(|| self.reader.pollable())
    }

    /// Moves the pipe's content to the file.
    pub(crate) fn copy(&mut self, timed: Option<&mut TimedLog>) -> io::Result<()> {
        self.write()?;
        self.unwritten = self.reader.read()?;
        if let Some(timed) = timed.filter(|_| !self.unwritten.is_empty()) {
            // This is only a copy. The write below reports a full disk.
            let _ = timed.append(self.log.name, &self.unwritten);
        }
        self.write()
    }

    /// Like [`copy`](Self::copy), but waits until all earlier output is in the file.
    pub(crate) fn flush(&mut self, mut timed: Option<&mut TimedLog>) -> io::Result<()> {
        // The first round may only complete a read that began before the last output.
        for _ in 0..2 {
            self.copy(timed.as_deref_mut())?;
            if self.reader.await_result(FLUSH_MILLIS) {
                self.copy(timed.as_deref_mut())?;
            }
        }
        Ok(())
    }

    fn write(&mut self) -> io::Result<()> {
        while !self.unwritten.is_empty() {
            let written = self.log.write(&self.unwritten).map_err(cannot("write", &self.log.sandbox.join(self.log.name)))?;
            self.unwritten.drain(..written);
        }
        Ok(())
    }
}

struct Log {
    sandbox: PathBuf,
    name: &'static str,
    owner: (Option<u32>, Option<u32>),
    rotation: Option<Rotation>,
    spool: Option<log_spool::Writer>,
    file: Option<File>,
    /// The bytes of the stream before the current file.
    offset: u64,
}

impl Log {
    fn file(&mut self) -> io::Result<&mut File> {
        let file = match self.file.take() {
            Some(file) => file,
            None => {
                let file = open_regular(&Dir::open(&self.sandbox)?, self.name, File::options().append(true).create(true))?;
                if self.rotation.is_some() {
                    // A container that gets an earlier one's sandbox continues its files.
                    self.offset = rotated::start_of(&file).unwrap_or(self.offset);
                    rotated::mark(&file, self.offset);
                }
                fchown(&file, self.owner.0, self.owner.1).map(|()| file)?
            }
        };
        Ok(self.file.insert(file))
    }

    /// Returns the number of bytes written, which is 0 after a rotation.
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let Some(Rotation { size, kept }) = self.rotation else { return self.file()?.write(data) };
        match size.saturating_sub(self.file()?.metadata()?.len()) {
            0 => self.rotate(size, kept).map(|()| 0),
            free => self.file()?.write(&data[..data.len().min(free as usize)]),
        }
    }

    fn rotate(&mut self, size: u64, kept: u8) -> io::Result<()> {
        if let (Some(spool), Some(file)) = (&mut self.spool, &self.file) {
            spool.keep(file, size);
        }
        let sandbox = Dir::open(&self.sandbox)?;
        let length = self.file()?.metadata()?.len();
        let path = |age: u8| sandbox.entry(rotated::name(self.name, age));
        for age in (0..=kept).rev() {
            match if age == kept { fs::remove_file(path(age)) } else { fs::rename(path(age), path(age + 1)) } {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                moved => moved?,
            }
        }
        self.file = None;
        self.offset = self.offset.saturating_add(length);
        if let Some(spool) = &mut self.spool {
            spool.advance();
        }
        Ok(())
    }
}

/// Opens an output file, unless the task has replaced it by a link or a special file.
pub(crate) fn open_regular(sandbox: &Dir, name: &str, options: &mut OpenOptions) -> io::Result<File> {
    let file =
        options.mode(0o644).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK | libc::O_NOCTTY).open(sandbox.entry(name))?;
    let metadata = file.metadata()?;
    if metadata.is_file() && metadata.nlink() == 1 { Ok(file) } else { refuse(format!("{name} is not a regular file")) }
}

/// Returns the master and the slave of a new pseudo-terminal.
pub(crate) fn open_terminal(tty: TtyInfo) -> io::Result<(OwnedFd, OwnedFd)> {
    let pty = nix::pty::openpty(None, None).or_else(|error| refuse(format!("cannot open a terminal: {error}")))?;
    tty.window.map_or(Ok(()), |(rows, columns)| sys::resize_terminal(&pty.master, rows, columns))?;
    // The copies are close-on-exec.
    Ok((pty.master.try_clone()?, pty.slave.try_clone()?))
}

#[cfg(test)]
mod tests {
    use mesos_protocol::ids::{AgentId, ContainerId, ExecutorId, FrameworkId};

    use super::*;
    use crate::{launcher::SandboxPath, sandbox};

    #[test]
    fn offsets_keep_growing_across_rotations() {
        let work_dir = tempfile::tempdir().unwrap();
        let path = SandboxPath {
            work_dir: work_dir.path().canonicalize().unwrap(),
            agent_id: AgentId::new("a").unwrap(),
            framework_id: FrameworkId::new("f").unwrap(),
            executor_id: ExecutorId::new("e").unwrap(),
            container_id: ContainerId::new("c").ok(),
            rest: "stdout".to_owned(),
        };
        let directory = path.runs().join("c");
        fs::create_dir_all(&directory).unwrap();
        let read = |offset, length| {
            let chunk = sandbox::read(None, &path, offset, length).unwrap();
            (chunk.offset, String::from_utf8(chunk.data).unwrap())
        };
        let rotation = Some(Rotation { size: 4, kept: 2 });
        let mut log =
            Log { sandbox: directory, name: "stdout", owner: (None, None), rotation, spool: None, file: None, offset: 0 };
        for (offset, byte) in (0..).zip(b"abcdefghijklmnopqr") {
            while log.write(&[*byte]).unwrap() == 0 {
                // The old file is renamed, and the new one does not exist yet.
                assert_eq!(read(None, 0).0, offset);
            }
            assert_eq!(read(Some(offset), 9), (offset, char::from(*byte).to_string()));
        }
        assert_eq!(read(Some(10), 7), (10, "klmnopq".to_owned()));
        assert_eq!(read(Some(0), 99), (8, "ijklmnopqr".to_owned()));
        assert_eq!([read(None, 9), read(Some(99), 9)], [(18, String::new()), (18, String::new())]);
    }
}
