//! Ends a worker whose copy has stalled. A file system that hangs, and the Hadoop client, have no timeout of their own.

use std::{
    io::{self, Write},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

use mesos_protocol::units::display_duration;

use crate::progress;

/// Runs `work`, and reports the bytes that it has `written`. Exits the process if they stay the same for a whole `timeout`.
pub(crate) fn watch<T>(timeout: Option<Duration>, written: impl Fn() -> u64 + Send, work: impl FnOnce() -> T) -> T {
    let Some(timeout) = timeout else { return work() };
    thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            let mut before = 0;
            while ended.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout) {
                let now = written();
                if now == before {
                    let _ = write!(io::stderr(), "no data for {}; see --fetcher_stall_timeout", display_duration(timeout));
                    // The work cannot be interrupted. Its child process dies with this one.
                    std::process::exit(1);
                }
                progress::report(&progress::megabytes(now, None));
                before = now;
            }
        });
        work()
    })
}
