//! Unix sockets in `WORK_DIR/meta/sockets`. They are named through a descriptor, because an address has only 108 bytes.

use std::{
    io,
    os::unix::net::{UnixListener, UnixStream},
    path::Path,
};

use libprocess::os::process::ProcessId;

use crate::{dir::Dir, record::cannot};

/// See `group_service.rs`.
pub(crate) const GROUPS: &str = "groups";

/// The socket on which a supervisor hands out its container's terminal.
pub(crate) fn terminal(first_process: ProcessId) -> String {
    format!("tty-{}", first_process.pid)
}

/// Replaces a stale socket. The listener does not block.
pub(crate) fn listen(directory: &Path, name: &str) -> io::Result<UnixListener> {
    let path = directory.join(name);
    let _ = std::fs::remove_file(&path);
    let directory = Dir::open(directory)?;
    let listener = UnixListener::bind(directory.entry(name)).map_err(cannot("listen on", &path))?;
    listener.set_nonblocking(true).map(|()| listener)
}

pub(crate) fn connect(directory: &Path, name: &str) -> io::Result<UnixStream> {
    let directory = Dir::open(directory)?;
    UnixStream::connect(directory.entry(name))
}
