//! Writes the backups that the service's hook requests, and checks those that the scheduler is about to restore.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use libprocess::{Exit, Node};
use libprocess_keyed::Site;
use mesos_protocol::messages::task_nodes::keyed::{BACKUP_DATA, BACKUP_REQUEST_FILE, BACKUP_RESULT, CHECK_REQUEST_FILE};

use crate::control::POLL_INTERVAL;

#[derive(Clone, Copy)]
pub(crate) enum Request {
    Backup,
    Check,
}

/// Each kind has its own loop, so that a cancelled backup that is still being written delays no restore.
pub(crate) async fn serve(request: Request, node: Node, site: Site, sandbox: PathBuf) {
    loop {
        node.sleep(POLL_INTERVAL).await;
        if let Err(error) = handle(request, &node, &site, &sandbox).await {
            tracing::warn!(%error, "cannot reply to a backup request; end it with `mesos service backups SERVICE --cancel`");
        }
    }
}

async fn handle(request: Request, node: &Node, site: &Site, sandbox: &Path) -> io::Result<()> {
    let disk = node.disk();
    let request_file = sandbox.join(match request {
        Request::Backup => BACKUP_REQUEST_FILE,
        Request::Check => CHECK_REQUEST_FILE,
    });
    let bytes = match disk.read(&request_file).await {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    disk.remove(&request_file).await?;
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text.lines();
    let directory = sandbox.join(lines.next().unwrap_or_default());
    let data = directory.join(BACKUP_DATA);
    let outcome = match (request, lines.next()) {
        (Request::Backup, None) => site.back_up(&data).await,
        (Request::Backup, Some(line)) => back_up_part(site, line, &data).await,
        (Request::Check, _) => site.check_backup(&data).await,
    };
    let result = match outcome {
        Ok(()) => String::new(),
        Err(Exit::Failed(cause)) => format!("{cause}\n"),
        Err(error) => format!("{error}\n"),
    };
    if !result.is_empty() {
        // If the disk is full, this makes space for the result.
        disk.remove(&data).await?;
    }
    disk.write_atomic(&directory.join(BACKUP_RESULT), result.into_bytes()).await
}

async fn back_up_part(site: &Site, line: &str, directory: &Path) -> Result<(), Exit> {
    let invalid =
        || Exit::failed(format!("the request {line:?} is invalid; rebuild the program with the scheduler's release"));
    let [part, parts, id] = Vec::from_iter(line.split(' '))[..] else { return Err(invalid()) };
    let number = |text: &str| text.parse().map_err(|_| invalid());
    site.back_up_part(id, number(part)?, number(parts)?, directory).await
}
