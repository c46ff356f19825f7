//! A tokio runtime for the closure of [`main`](crate::main), which may open sockets and spawn tasks.

use std::{future::pending, io, thread};

use tokio::runtime::{Builder, Handle};

/// Starts a runtime on a thread of its own, so that the program's tasks delay neither actors nor heartbeats. It ends with the process.
pub(crate) fn start() -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    thread::Builder::new().name("program-tokio".to_owned()).spawn(move || runtime.block_on(pending::<()>()))?;
    Ok(handle)
}
