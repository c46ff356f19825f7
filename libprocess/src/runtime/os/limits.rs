//! The limit on open files, and how it is divided.
//!
//! Of the descriptors that are free when the first node starts, HTTP connections may use half and liveness probes of peers a
//! quarter. The rest stays available for files, threads and child processes, however many clients connect. Probes between
//! masters and agents have small budgets of their own, so that agents cannot use up those of clients and other masters.

use std::{
    fs, io,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
};

use nix::sys::resource::{Resource::RLIMIT_NOFILE, getrlimit, rlim_t, setrlimit};

/// Some container runtimes set a hard limit of a billion, which no node needs.
const OPEN_FILES_MAX: rlim_t = 1 << 20;

/// The soft limit before it was raised.
static ORIGINAL: OnceLock<rlim_t> = OnceLock::new();

/// Raises this process's soft limit on open files to the hard limit, at most to 1,048,576. Call it before starting a node.
///
/// Programs started by [`Launch::spawn`](super::process::Launch::spawn) get the original limit, because `select` cannot handle
/// descriptors above 1,023.
///
/// # Errors
/// The kernel refused the change.
pub fn raise_open_files() -> io::Result<()> {
    let (soft, hard) = getrlimit(RLIMIT_NOFILE)?;
    ORIGINAL.get_or_init(|| soft);
    Ok(setrlimit(RLIMIT_NOFILE, hard.min(OPEN_FILES_MAX).max(soft), hard)?)
}

/// Undoes [`raise_open_files`]. Safe to call between fork and exec.
pub(crate) fn restore_open_files() -> io::Result<()> {
    let Some(original) = ORIGINAL.get() else { return Ok(()) };
    let (_, hard) = getrlimit(RLIMIT_NOFILE)?;
    Ok(setrlimit(RLIMIT_NOFILE, hard.min(*original), hard)?)
}

/// Descriptors that were free at the first call.
fn spare() -> usize {
    static OPEN_AT_START: OnceLock<usize> = OnceLock::new();
    let open = *OPEN_AT_START.get_or_init(|| fs::read_dir("/proc/self/fd").map_or(0, Iterator::count));
    let limit = getrlimit(RLIMIT_NOFILE).map_or(1024, |(soft, _)| soft.min(OPEN_FILES_MAX));
    (limit as usize).saturating_sub(open)
}

/// A fraction of the spare descriptors, shared by all nodes of the process.
pub(crate) struct Budget {
    sixteenths: usize,
    most: usize,
    used: AtomicUsize,
}

/// HTTP connections that are served.
pub(crate) static HTTP: Budget = Budget::new(7);

/// The connections to a task's port for calls. Such a node has no other HTTP server, and each follower of a stream holds one.
pub(crate) static CALLS: Budget = Budget::new(9);

/// HTTP connections that are accepted only to be told that the server is full.
pub(crate) static HTTP_REFUSALS: Budget = Budget::new(1);

/// TCP connections that detect a peer's exit early. Without one, heartbeats detect it.
pub(crate) static PROBES: Budget = Budget::new(3);

/// A master's probes of its agents.
pub(crate) static PROBES_OF_AGENTS: Budget = Budget { most: AGENT_PROBES_MAX, ..Budget::new(1) };

/// The part of [`HTTP`] that agents may hold as probes.
pub(crate) static PROBES_FROM_AGENTS: Budget = Budget { most: AGENT_PROBES_MAX, ..Budget::new(2) };

const AGENT_PROBES_MAX: usize = 1024;

/// The header of a probe that the server may decline with status 429.
pub(crate) const OPTIONAL_PROBE: &str = "libprocess-optional-probe";

/// The right to hold one descriptor.
pub(crate) struct Permit(&'static Budget);

impl Budget {
    const fn new(sixteenths: usize) -> Budget {
        Budget { sixteenths, most: usize::MAX, used: AtomicUsize::new(0) }
    }

    pub(crate) fn capacity(&self) -> usize {
        (spare() * self.sixteenths / 16).clamp(1, self.most)
    }

    /// Returns `None` if the budget is used up.
    pub(crate) fn acquire(&'static self) -> Option<Permit> {
        let before = self.used.fetch_add(1, Ordering::Relaxed);
        let permit = Permit(self);
        (before < self.capacity()).then_some(permit)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.used.fetch_sub(1, Ordering::Relaxed);
    }
}
