//! A pidfd for a process that need not be a child.

use std::{
    io,
    os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd},
};

use super::{ProcessId, Signal, look_up, sys};

/// Refers to one process, even after its pid is reused. The descriptor becomes readable when the process exits.
#[derive(Debug)]
#[doc(alias = "pidfd")]
pub struct ProcessHandle(OwnedFd);

impl ProcessHandle {
    /// Returns `None` if the process has exited, or if its pid now belongs to another process.
    ///
    /// # Errors
    /// No descriptor is available, or the kernel is older than 5.3.
    pub fn open(id: ProcessId) -> io::Result<Option<ProcessHandle>> {
        let opened = sys::pidfd_open(id.pid);
        // Checked after opening, so that the descriptor refers to the process that was checked.
        let alive = look_up(id.pid)?.is_some_and(|info| info.id == id && !info.has_ended());
        alive.then(|| opened.map(ProcessHandle)).transpose()
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// The process has exited, or belongs to another user.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        sys::pidfd_signal(self.0.as_fd(), signal as i32)
    }
}

impl AsFd for ProcessHandle {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl AsRawFd for ProcessHandle {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}
