//! Writes the backups that the service's hook requests.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use libprocess::Node;
use libprocess_keyed::Site;
use mesos_protocol::internal::task_nodes::keyed::{BACKUP_DATA, BACKUP_REQUEST_FILE, BACKUP_RESULT};

use crate::control::POLL_INTERVAL;

pub(crate) async fn serve(node: Node, site: Site, sandbox: PathBuf) {
    loop {
        node.sleep(POLL_INTERVAL).await;
        if let Err(error) = handle_request(&node, &site, &sandbox).await {
            tracing::warn!(%error, "cannot reply to a backup request; end it with `mesos service backups SERVICE --cancel`");
        }
    }
}

async fn handle_request(node: &Node, site: &Site, sandbox: &Path) -> io::Result<()> {
    let disk = node.disk();
    let request_file = sandbox.join(BACKUP_REQUEST_FILE);
    let request = match disk.read(&request_file).await {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    disk.remove(&request_file).await?;
    let directory = sandbox.join(String::from_utf8_lossy(&request).trim_end());
    let data = directory.join(BACKUP_DATA);
    let mut result = String::new();
    if let Err(error) = site.back_up(&data).await {
        result = format!("{error}\n");
        // If the disk is full, this makes space for the result.
        disk.remove(&data).await?;
    }
    disk.write_atomic(&directory.join(BACKUP_RESULT), result.into_bytes()).await
}
