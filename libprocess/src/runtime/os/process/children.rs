//! Lets a single-threaded process wait for any child or for a descriptor.

use std::{
    io,
    os::fd::{AsFd, BorrowedFd},
    time::Duration,
};

use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::{
        signal::{SigSet, Signal},
        signalfd::{SfdFlags, SignalFd},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::Pid,
};

use super::tree::{all, kill_tree};

/// All children of this process: those that it starts, and orphans that it inherits as
/// [sub-reaper](super::become_subreaper).
#[derive(Debug)]
pub struct Children {
    signals: SignalFd,
}

/// A child that ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EndedChild {
    /// Its pid, which may now be reused.
    pub pid: i32,
    /// Whether it exited with status 0.
    pub well: bool,
}

impl Children {
    /// Blocks SIGCHLD in this thread, which must be the only one. Children do not inherit the mask. No other code in the
    /// process may wait for children.
    ///
    /// # Errors
    /// The system call fails.
    pub fn watch() -> io::Result<Children> {
        let ended = SigSet::from(Signal::SIGCHLD);
        ended.thread_block()?;
        Ok(Children { signals: SignalFd::with_flags(&ended, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)? })
    }

    /// Waits for a child to exit, or for `other` to become readable or closed. Returns true in the latter case.
    ///
    /// # Errors
    /// The system call fails.
    pub fn wait(&self, other: Option<BorrowedFd<'_>>) -> io::Result<bool> {
        let mut waits = vec![PollFd::new(self.signals.as_fd(), PollFlags::POLLIN)];
        waits.extend(other.map(|other| PollFd::new(other, PollFlags::POLLIN)));
        match poll(&mut waits, PollTimeout::NONE) {
            Ok(_) => Ok(waits.get(1).is_some_and(|other| other.any() == Some(true))),
            Err(Errno::EINTR) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Reaps the children that have exited.
    ///
    /// # Errors
    /// The system call fails.
    pub fn take_ended(&self) -> io::Result<Vec<EndedChild>> {
        // Signals do not map one-to-one to exits, so drain them before reaping.
        while self.signals.read_signal()?.is_some() {}
        let mut ended = Vec::new();
        loop {
            match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return Ok(ended),
                Ok(status) => ended.extend(
                    status
                        .pid()
                        .map(|pid: Pid| EndedChild { pid: pid.as_raw(), well: matches!(status, WaitStatus::Exited(_, 0)) }),
                ),
                Err(Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Whether there are no children, including zombies.
    pub fn are_none(&self) -> bool {
        !super::tree::has_children()
    }

    /// Kills all children except `kept`, with their descendants and resulting orphans. Returns the number killed.
    ///
    /// # Errors
    /// Some could not be signalled or outlived the timeout. The others are still killed.
    pub fn kill_others(&self, kept: impl Fn(i32) -> bool, timeout: Duration) -> io::Result<usize> {
        let own = std::process::id() as i32;
        let (mut killed, mut failed) = (0, None);
        loop {
            let others: Vec<_> =
                all()?.into_iter().filter(|info| info.parent == own && !info.has_ended() && !kept(info.id.pid)).collect();
            if others.is_empty() || failed.is_some() {
                return failed.map_or(Ok(killed), Err);
            }
            for other in others {
                match kill_tree(other.id, timeout) {
                    Ok(count) => killed += count,
                    Err(error) => failed = Some(error),
                }
            }
        }
    }
}
