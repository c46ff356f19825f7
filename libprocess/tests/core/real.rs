//! For tests on threads and sockets: they wait on the machine's clock.

#![allow(clippy::disallowed_methods, reason = "the test's own timeout")]

use std::{
    thread,
    time::{Duration, Instant},
};

use libprocess::testing::HANG_TIMEOUT;

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// Polls until the condition holds.
pub(crate) fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < HANG_TIMEOUT, "{what} did not happen");
        thread::sleep(Duration::from_millis(10));
    }
}
