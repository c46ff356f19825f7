//! Starts processes, waits for them and kills process trees.
//!
//! ```text
//!   Launch ── spawn ──▶ Child ── wait ──▶ exit status
//!     own session, user, descriptors       (one thread polls the pidfds of all children)
//!          ── copy ──▶ Copied    a fork without exec; needs a single-threaded process
//!   kill_tree(root)     stops everything it finds until nothing new appears, then kills it
//! ```
//!
//! A [`ProcessId`] includes the start time, so a reused pid is never signalled. After [`become_subreaper`], a process
//! adopts the orphans in its tree, so [`kill_descendants`] finds them despite `setsid` or double forks.

mod account;
mod children;
mod handle;
mod launch;
mod status;
mod sys;
mod tree;
mod wait;

use std::io;

pub use account::Account;
pub use children::{Children, EndedChild};
pub use handle::ProcessHandle;
pub use launch::{Child, Copied, Launch, Output};
use nix::sys::prctl;
pub use nix::sys::signal::Signal;
pub use status::{describe_signal, describe_status};
pub use tree::{
    ProcessId, ProcessInfo, all, descendants, has_children, kill_descendants, kill_tree, look_up, me, reap_orphans, signal,
    signal_tree, tree,
};

/// Makes this process the parent of all orphans among its descendants.
///
/// # Errors
/// The system call fails.
pub fn become_subreaper() -> io::Result<()> {
    prctl::set_child_subreaper(true).map_err(|error| told("become a subreaper", error))
}

/// Requests `signal` when the thread that started this process exits. `parent` is the expected parent.
///
/// # Errors
/// The parent has already exited, or the system call fails.
pub fn die_with_parent(parent: i32, signal: Signal) -> io::Result<()> {
    prctl::set_pdeathsig(signal).map_err(|error| told("set the parent-death signal", error))?;
    // The parent may have ended before the signal was set.
    let now = nix::unistd::getppid().as_raw();
    if now == parent {
        Ok(())
    } else {
        Err(io::Error::other(format!("the parent {parent} is gone, the parent is {now} now")))
    }
}

/// Whether this process ignores a signal, which it may have inherited from its parent.
pub(super) fn ignores(signal: Signal) -> bool {
    sys::is_ignored(signal as i32)
}

/// Keeps other processes of the same user from reading this one's memory, descriptors and environment.
///
/// # Errors
/// The system call fails.
pub fn forbid_dumping() -> io::Result<()> {
    prctl::set_dumpable(false).map_err(|error| told("clear its dumpable flag", error))
}

/// Enables or disables transparent huge pages for this process and its forks, but not for programs that it starts. They
/// waste memory in small processes with many threads, and speed up the growth of large ones.
pub fn allow_huge_pages(allowed: bool) {
    sys::allow_huge_pages(allowed);
}

/// The last value passed to [`allow_huge_pages`], initially true.
pub fn are_huge_pages_allowed() -> bool {
    sys::are_huge_pages_allowed()
}

/// Moves stdin to a close-on-exec descriptor and leaves stdin empty. A parent can pass secrets this way.
///
/// # Errors
/// The process is out of file descriptors.
pub fn take_standard_input() -> io::Result<std::os::fd::OwnedFd> {
    use std::os::fd::AsFd;
    let taken = io::stdin().as_fd().try_clone_to_owned()?;
    nix::unistd::dup2_stdin(std::fs::File::open("/dev/null")?).map_err(|error| told("empty its standard input", error))?;
    Ok(taken)
}

fn told(what: &str, error: nix::errno::Errno) -> io::Error {
    let error = io::Error::from(error);
    io::Error::new(error.kind(), format!("this process could not {what}: {error}"))
}

#[cfg(test)]
mod tests;
