//! Copies a container's stdout or stderr to its sandbox.
//!
//! The container writes to a pipe, because `echo > /dev/stdout` would reopen and truncate a file.

use std::{
    fs::File,
    io::{self, Read, Write},
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::fs::{MetadataExt, OpenOptionsExt, fchown},
    },
    path::PathBuf,
};

use libprocess::os::process::Account;
use nix::fcntl::{FcntlArg, OFlag, fcntl};

use crate::record::cannot;

/// The largest pipe that an unprivileged task can set up, so one [`Pipe::copy`] covers all earlier writes.
const COPY_MAX: u64 = 1 << 20;

pub(crate) struct Pipe {
    reader: File,
    /// Keeps the pipe from reporting end of file, which would make `poll` spin.
    writer: OwnedFd,
    file: File,
    path: PathBuf,
    /// Bytes that the file did not take. The pipe is not read until they are written, so the task eventually blocks.
    unwritten: Vec<u8>,
}

impl Pipe {
    pub(crate) fn open(path: PathBuf, owner: Option<&Account>) -> io::Result<Pipe> {
        let file = File::options().append(true).create_new(true).mode(0o644).open(&path).map_err(cannot("create", &path))?;
        let (reader, writer) = nix::unistd::pipe2(OFlag::O_CLOEXEC)?;
        fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        if let Some(owner) = owner {
            // Opening /dev/stdout checks the owner of the pipe.
            for fd in [file.as_fd(), writer.as_fd()] {
                fchown(fd, Some(owner.uid), Some(owner.gid)).map_err(cannot("change the owner of", &path))?;
            }
        }
        Ok(Pipe { reader: reader.into(), writer, file, path, unwritten: Vec::new() })
    }

    pub(crate) fn writer(&self) -> io::Result<OwnedFd> {
        self.writer.try_clone()
    }

    pub(crate) fn inode(&self) -> io::Result<u64> {
        Ok(self.reader.metadata()?.ino())
    }

    /// The descriptor to poll, or `None` while a failed write must be retried.
    pub(crate) fn pollable(&self) -> Option<BorrowedFd<'_>> {
        self.unwritten.is_empty().then(|| self.reader.as_fd())
    }

    /// Moves the pipe's content to the file.
    pub(crate) fn copy(&mut self) -> io::Result<()> {
        self.write()?;
        match (&self.reader).take(COPY_MAX).read_to_end(&mut self.unwritten) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => self.write(),
        }
    }

    fn write(&mut self) -> io::Result<()> {
        while !self.unwritten.is_empty() {
            let written = self.file.write(&self.unwritten).map_err(cannot("write", &self.path))?;
            self.unwritten.drain(..written);
        }
        Ok(())
    }
}
