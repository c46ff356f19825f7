//! Blocking work on the files of the log.

use std::{io, path::Path};

use libprocess::os::files::{Io, RandomAccess};
use tokio::sync::oneshot;

/// Starts the work at once.
pub(super) fn run<T: Send + 'static>(
    file: &dyn RandomAccess,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Io<T> {
    let (sender, result) = oneshot::channel();
    let running = file.run(Box::new(move || drop(sender.send(work()))));
    Box::pin(async {
        running.await?;
        result.await.map_err(io::Error::other)?
    })
}

/// Drops the error kind: a failed sync is never retried, even if the cause is a full disk.
pub(super) fn sync(file: &dyn RandomAccess) -> io::Result<()> {
    file.sync().map_err(|error| io::Error::other(format!("fsync failed: {error}; check the disk, then restart")))
}

pub(super) fn cannot(verb: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot {verb} {}: {error}", path.display()))
}
