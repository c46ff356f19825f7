//! The standard input of a container without a terminal.
//!
//! Agents write to a socket, because any copy of a socket can end the input. The container reads a pipe: a program that splices
//! from a socket, as `cat` does, would lock its output pipe while it waits, and so hold its output back.
//!
//! A thread writes to the pipe, because a program that splices from it to a full socket keeps it locked.

use std::{
    io::{self, PipeWriter},
    net::Shutdown,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::{fs::fchown, net::UnixStream},
    },
};

use crate::forward;

pub(crate) struct Input {
    /// Until an agent first attaches.
    pipe: Option<PipeWriter>,
    for_agents: UnixStream,
    source: UnixStream,
}

impl Input {
    /// Also returns the container's end, which `owner` can open again as `/dev/stdin`.
    pub(crate) fn open(owner: Option<u32>) -> io::Result<(Input, OwnedFd)> {
        let (for_agents, source) = UnixStream::pair()?;
        let (reader, writer) = io::pipe()?;
        fchown(&reader, owner, None)?;
        Ok((Input { pipe: Some(writer), for_agents, source }, reader.into()))
    }

    /// Returns the socket to write to. The first call starts the copying.
    pub(crate) fn attach(&mut self) -> io::Result<BorrowedFd<'_>> {
        if let Some(pipe) = &self.pipe {
            let pipe = pipe.try_clone()?;
            let source = self.source.try_clone()?;
            std::thread::Builder::new().name("input".into()).spawn(move || {
                // An error means that the container has closed its input. Further writes then fail instead of waiting.
                let _ = forward::copy(&source, pipe);
                source.shutdown(Shutdown::Both)
            })?;
            self.pipe = None;
        }
        Ok(self.for_agents.as_fd())
    }
}
