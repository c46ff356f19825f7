//! Limits a restricted local user to the sandboxes that they own.

use std::{fs, io, os::unix::fs::MetadataExt};

use libprocess::{
    http::{LocalUser, Response},
    os::blocking,
};
use mesos_containerizer::SandboxPath;
use mesos_protocol::ids::ContainerId;

/// Returns the path to open, or the refusal. The directory's owner decides, so finished tasks are covered too.
pub(super) async fn authorize(user: Option<LocalUser>, path: SandboxPath) -> Result<SandboxPath, Response> {
    let Some(user) = user else { return Ok(path) };
    let shown = path.to_string();
    match blocking::run(move || owner(path)).await {
        Ok((uid, path)) if user.uid() == Some(uid) => Ok(path),
        Ok(_) => Err(user.refuse("read another user's sandbox")),
        Err(error) => {
            let status =
                if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidFilename) { 404 } else { 500 };
            Err(Response::error(status, &format!("cannot open the sandbox of {shown}: {error}")))
        }
    }
}

/// Also resolves `latest`, which could otherwise move to another user's run after the check.
fn owner(path: SandboxPath) -> io::Result<(u32, SandboxPath)> {
    let runs = path.runs();
    let run = match path.container_id {
        Some(run) => run,
        None => ContainerId::new(fs::read_link(runs.join("latest"))?.to_string_lossy()).map_err(io::Error::other)?,
    };
    let uid = fs::symlink_metadata(runs.join(run.as_str()))?.uid();
    Ok((uid, SandboxPath { container_id: Some(run), ..path }))
}
