//! The stdout and stderr of a runner's current item.
//!
//! Output passes through pipes. With the shared files as its descriptors, `echo >/dev/stderr` would truncate the output of
//! earlier items.

use std::{
    fs::File,
    io::{self, PipeWriter},
    os::fd::{AsFd, BorrowedFd, OwnedFd},
};

use mesos_download::pipe::Reader;
use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
};

use super::{log::Log, sys::Child};

/// The wait for a read after the item has ended. Only a process that has escaped the item holds it up for so long.
const LAST_READ_MILLIS: u16 = 10_000;

pub(super) struct Pipes([Pipe; 2]);

struct Pipe {
    reader: Reader,
    /// It stays open here too. Otherwise its end would wake the thread just before the process exits.
    writer: PipeWriter,
}

fn open() -> io::Result<(File, PipeWriter)> {
    let (reader, writer) = io::pipe()?;
    Ok((OwnedFd::from(reader).into(), writer))
}

impl Pipes {
    pub(super) fn new() -> io::Result<Pipes> {
        Ok(Pipes([open()?, open()?].map(|(reader, writer)| Pipe { reader: Reader::new(reader), writer })))
    }

    /// Replaces the pipes, so that what an item has left running cannot write into the next item's output.
    pub(super) fn renew(&mut self) -> io::Result<()> {
        for pipe in &mut self.0 {
            let (reader, writer) = open()?;
            pipe.writer = writer;
            pipe.reader.switch_to(reader);
        }
        Ok(())
    }

    pub(super) fn writers(&self) -> [BorrowedFd<'_>; 2] {
        self.0.each_ref().map(|pipe| pipe.writer.as_fd())
    }

    /// Waits for output or for the child's exit, and reads each pipe at most once. Returns whether the child has exited.
    pub(super) fn copy(&mut self, logs: &mut [Log; 2], child: Option<&Child>, timeout: PollTimeout) -> io::Result<bool> {
        let sources = self.0.iter().map(|pipe| pipe.reader.pollable()).chain(child.map(|child| child.pidfd.as_fd()));
        let mut fds: Vec<_> = sources.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        while let Err(error) = poll(&mut fds, timeout) {
            if error != Errno::EINTR {
                return Err(error.into());
            }
        }
        let is_ready = [0, 1, 2].map(|position| fds.get(position).is_some_and(|fd| fd.any() == Some(true)));
        for (position, pipe) in self.0.iter_mut().enumerate().filter(|(position, _)| is_ready[*position]) {
            logs[position].append(&pipe.reader.read()?);
        }
        Ok(is_ready[2])
    }

    /// Copies all that has been written so far. A process that has left the group could go on forever.
    pub(super) fn drain(&mut self, logs: &mut [Log; 2]) -> io::Result<()> {
        self.finish_reads(logs)?;
        self.copy(logs, None, PollTimeout::ZERO)?;
        self.finish_reads(logs)
    }

    fn finish_reads(&mut self, logs: &mut [Log; 2]) -> io::Result<()> {
        for (pipe, log) in self.0.iter_mut().zip(logs) {
            if pipe.reader.await_result(LAST_READ_MILLIS) {
                log.append(&pipe.reader.read()?);
            }
        }
        Ok(())
    }
}
