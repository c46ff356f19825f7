//! Fork without exec.

use std::{
    ffi::CString,
    fs::File,
    io::{self, Read, Write as _},
    os::{
        fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd},
        unix::ffi::OsStringExt,
    },
    panic::{AssertUnwindSafe, catch_unwind},
    process::ExitStatus,
};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::{Launch, Place, null, open};
use crate::runtime::os::process::{
    sys::{self, Forked},
    tree::{ProcessId, look_up},
    wait,
};

/// The exit status of a child that panics, as for any Rust program.
const PANICKED: u8 = 101;

/// The descriptor on which the child reports a setup error.
const KEPT: RawFd = 3;

/// Polling interval on kernels without pidfds (before 5.3).
const LOOK_MS: u16 = 20;

/// A forked child. Dropping the handle neither kills nor reaps it.
#[derive(Debug)]
pub struct Copied {
    id: ProcessId,
    pidfd: Option<OwnedFd>,
}

impl Copied {
    /// The process's identity.
    pub fn id(&self) -> ProcessId {
        self.id
    }

    /// Waits for the child to exit, or for `other` to become readable or closed. Returns true if it exited.
    ///
    /// # Errors
    /// The system call fails.
    pub fn ends_before(&self, other: BorrowedFd<'_>) -> io::Result<bool> {
        loop {
            if !wait::is_running(self.id.pid) {
                return Ok(true);
            }
            let mut waits = vec![PollFd::new(other, PollFlags::POLLIN)];
            waits.extend(self.pidfd.as_ref().map(|pidfd| PollFd::new(pidfd.as_fd(), PollFlags::POLLIN)));
            let timeout = if self.pidfd.is_some() { PollTimeout::NONE } else { PollTimeout::from(LOOK_MS) };
            match poll(&mut waits, timeout) {
                Ok(_) | Err(nix::errno::Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
            if waits[0].any() == Some(true) {
                return Ok(!wait::is_running(self.id.pid));
            }
        }
    }

    /// Waits for the exit status.
    ///
    /// # Errors
    /// Other code has reaped the process.
    pub fn wait(self) -> io::Result<ExitStatus> {
        wait::take_status(self.id.pid)
    }
}

pub(super) fn start(launch: Launch, incarnation: impl FnOnce() -> u8) -> io::Result<Copied> {
    let name = CString::new(launch.program.into_vec())?;
    let place = Place::of(launch.user, launch.own_session, launch.dir, launch.parent_death)?;
    let stdin = launch.stdin.map_or_else(null, Ok)?;
    let stdout = open(launch.stdout, place.user())?;
    let stderr = open(launch.stderr, place.user())?;
    let number = |fd: &Option<OwnedFd>, own: RawFd| fd.as_ref().map_or(own, AsRawFd::as_raw_fd);
    let standard = [stdin.as_raw_fd(), number(&stdout, 1), number(&stderr, 2)];
    // The child writes an errno to this pipe, or closes it when its setup has succeeded.
    let (said, says) = nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC)?;
    match sys::fork_alone()? {
        Forked::Parent(pid) => {
            drop(says);
            let mut error = Vec::new();
            File::from(said).read_to_end(&mut error)?;
            if let Ok(number) = <[u8; 4]>::try_from(error) {
                // Reap the failed child.
                let _ = wait::take_status(pid);
                return Err(io::Error::from_raw_os_error(i32::from_ne_bytes(number)));
            }
            // The pid cannot be reused until the child is reaped.
            let started = look_up(pid)?.map_or(0, |info| info.id.started);
            Ok(Copied { id: ProcessId { pid, started }, pidfd: sys::pidfd_open(pid).ok() })
        }
        Forked::Child => {
            let become_it = || {
                place.enter()?;
                sys::rename(&name)?;
                sys::keep_only([standard[0], standard[1], standard[2], says.as_raw_fd()])
            };
            live(become_it(), &says, incarnation)
        }
    }
}

/// Runs the forked child until it exits. The parent's stack frames are never dropped: their descriptors are already closed,
/// and their cleanup belongs to the parent.
fn live(became: io::Result<()>, says: &OwnedFd, incarnation: impl FnOnce() -> u8) -> ! {
    if let Err(error) = became {
        let number = error.raw_os_error().unwrap_or(libc::EIO);
        // If this write fails, the parent still sees the child exit.
        let _ = nix::unistd::write(says, &number.to_ne_bytes());
        std::process::exit(PANICKED.into())
    }
    let _ = nix::unistd::close(KEPT);
    let status = catch_unwind(AssertUnwindSafe(incarnation)).unwrap_or(PANICKED);
    let _ = io::stdout().flush();
    std::process::exit(status.into())
}
