//! Paths, subprocesses and the context of I/O errors, for the daemons, the executors and the commands.

pub mod paths;
mod remove;
pub mod subprocess;

use std::io;

/// Returns a function that puts `what` before an error and all its causes.
pub fn context<E: std::error::Error>(what: impl std::fmt::Display) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let mut message = format!("{what}: {error}");
        for cause in std::iter::successors(error.source(), |&cause| cause.source()).map(ToString::to_string) {
            if !message.contains(&cause) {
                message = format!("{message}: {cause}");
            }
        }
        io::Error::other(message)
    }
}
