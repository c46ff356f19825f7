//! The standard input of a container without a terminal.
//!
//! Agents write to a socket, because any copy of a socket can end the input. The container reads a pipe: a program that splices
//! from a socket, as `cat` does, would lock its output pipe while it waits, and so hold its output back.

use std::{
    io::{self, PipeWriter, Read, Write},
    net::Shutdown,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::{fs::fchown, net::UnixStream},
    },
};

use nix::{
    fcntl::{FcntlArg, OFlag, fcntl},
    poll::{PollFd, PollFlags},
};

pub(crate) struct Input {
    for_agents: UnixStream,
    source: UnixStream,
    /// `None` once either side has ended the input.
    pipe: Option<PipeWriter>,
    unwritten: Vec<u8>,
}

impl Input {
    /// Also returns the container's end, which `owner` can open again as `/dev/stdin`.
    pub(crate) fn open(owner: Option<u32>) -> io::Result<(Input, OwnedFd)> {
        let (for_agents, source) = UnixStream::pair()?;
        source.set_nonblocking(true)?;
        let (reader, writer) = io::pipe()?;
        fcntl(&writer, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        fchown(&reader, owner, None)?;
        Ok((Input { for_agents, source, pipe: Some(writer), unwritten: Vec::new() }, reader.into()))
    }

    pub(crate) fn for_agents(&self) -> BorrowedFd<'_> {
        self.for_agents.as_fd()
    }

    pub(crate) fn pollable(&self) -> Option<PollFd<'_>> {
        let pipe = self.pipe.as_ref()?;
        if self.unwritten.is_empty() {
            Some(PollFd::new(self.source.as_fd(), PollFlags::POLLIN))
        } else {
            Some(PollFd::new(pipe.as_fd(), PollFlags::POLLOUT))
        }
    }

    /// Moves one piece, without blocking.
    pub(crate) fn copy(&mut self) {
        if self.try_copy().is_err_and(|error| error.kind() != io::ErrorKind::WouldBlock) {
            self.pipe = None;
            // Agents' further writes then fail instead of waiting.
            let _ = self.source.shutdown(Shutdown::Both);
        }
    }

    fn try_copy(&mut self) -> io::Result<()> {
        let Some(pipe) = &mut self.pipe else { return Ok(()) };
        if self.unwritten.is_empty() {
            let mut buffer = [0; 16 << 10];
            match self.source.read(&mut buffer)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                length => self.unwritten.extend(&buffer[..length]),
            }
        }
        let written = pipe.write(&self.unwritten)?;
        self.unwritten.drain(..written);
        Ok(())
    }
}
