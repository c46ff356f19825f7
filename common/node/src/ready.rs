//! Tells a service's readiness check that the program is ready, and not frozen.

use std::{env, path::PathBuf, time::Duration};

use libprocess::{os::blocking, prelude::*};
use mesos_protocol::messages::task_nodes::READY_FILE;

pub const TOUCH_INTERVAL: Duration = secs(4);

/// The task's sandbox, or else the current directory.
pub fn sandbox() -> PathBuf {
    env::var_os("MESOS_SANDBOX").map(PathBuf::from).filter(|path| path.is_dir()).unwrap_or_default()
}

/// Creates the file that the check reads, and keeps it fresh while the node's first thread runs.
///
/// # Errors
/// The file cannot be created.
pub async fn report(node: &Node) -> Result<(), Exit> {
    let file = sandbox().join(READY_FILE);
    touch(file.clone())
        .await
        .map_err(|error| Exit::failed(format!("cannot create {READY_FILE} in the sandbox: {error}")))?;
    let running = node.clone();
    node.spawn_future(async move {
        loop {
            running.sleep(TOUCH_INTERVAL).await;
            if let Err(error) = touch(file.clone()).await {
                tracing::warn!(%error, "cannot update {READY_FILE}, so this copy will count as not ready");
            }
        }
    });
    Ok(())
}

async fn touch(file: PathBuf) -> std::io::Result<()> {
    blocking::run(move || std::fs::write(file, "")).await
}
