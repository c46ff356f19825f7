//! Reads the paths that the services of a stack file upload.

use std::path::Path;

use libprocess::internal::collections::Collect;
use mesos_client::{
    failure::Failure,
    upload::{self, LocalFile},
};

use super::{build, client::Client, platform};
use crate::model::{StackFile, UpRequest};

/// Adds the checksums to the request, and returns the files to send. `file` is where the stack was read.
pub(super) async fn attach(
    client: &Client,
    file: &Path,
    stack: &StackFile,
    build_profile: Option<&str>,
    request: &mut UpRequest,
) -> Result<Vec<LocalFile>, Failure> {
    let directory = file.parent().unwrap_or(Path::new(""));
    let mut paths = stack.upload_paths().iter().map(|path| (path.clone(), directory.join(path))).collect_map();
    if let Some(profile) = build_profile {
        build::run(directory, profile, &mut paths).await?;
    } else if let Some((name, _)) = paths.iter().find(|(name, path)| name.starts_with("target/") && !path.exists())
        && directory.join("Cargo.toml").exists()
    {
        return Err(Failure::new(format!(
            "cannot upload {name}: it does not exist; build it first, or use `mesos service up` with --build"
        )));
    }
    let local = upload::read(paths.values().cloned().collect()).await?;
    for service in stack.services.values() {
        for path in &service.upload {
            platform::check(client.cluster(), service, &paths[path]).await?;
        }
    }
    request.uploads = paths.into_keys().zip(local.iter().map(|file| file.upload.clone())).collect_map();
    Ok(local)
}
