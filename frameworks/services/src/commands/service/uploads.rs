//! Uploads the paths that the services of a stack file list.

use std::path::Path;

use libprocess::collections::Collect;
use mesos_client::{failure::Failure, upload};

use super::client::Client;
use crate::model::{Plan, StackFile, UpRequest};

/// Adds the checksums to the request, and sends the files unless it is a dry run. `file` is where the stack was read.
pub(super) async fn attach(client: &Client, file: &Path, stack: &StackFile, request: &mut UpRequest) -> Result<(), Failure> {
    let directory = file.parent().unwrap_or(Path::new(""));
    let paths = stack.upload_paths();
    let local = upload::read(paths.iter().map(|path| directory.join(path)).collect()).await?;
    request.uploads = paths.into_iter().zip(local.iter().map(|file| file.upload.clone())).collect_map();
    if local.is_empty() || request.dry_run {
        return Ok(());
    }
    // The scheduler chooses the role, and refuses an invalid stack before any byte is sent.
    let plan: Plan = client.send_once("POST", "stacks", &UpRequest { dry_run: true, ..request.clone() }).await?;
    let role =
        plan.upload_role.ok_or_else(|| Failure::new("the services scheduler does not support uploads; upgrade it"))?;
    upload::send(client.cluster(), &role, &local).await.map(drop)
}
