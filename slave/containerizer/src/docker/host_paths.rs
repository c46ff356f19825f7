//! Translates the agent's paths for the engine, when the agent itself runs in one of that engine's containers.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use mesos_download::docker::Missing;
use serde::Deserialize;

use super::client::Client;
use crate::isolator::refuse;

/// A mount of the agent's container, as `docker inspect` prints it.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Mount {
    #[serde(default)]
    source: PathBuf,
    destination: PathBuf,
    #[serde(default)]
    propagation: String,
}

/// `None` if the agent and the engine see the same files.
#[derive(Clone, Debug)]
pub(super) struct HostPaths(Option<Vec<Mount>>);

impl HostPaths {
    /// Blocks.
    pub(super) fn detect(client: &Client) -> io::Result<HostPaths> {
        let mounts = fs::read_to_string("/proc/self/mountinfo")?;
        let Some(id) = own_container(&mounts) else { return Ok(HostPaths(None)) };
        match client.call_blocking(&["container", "inspect", "--format={{json .Mounts}}", id], Duration::ZERO) {
            Ok(mounts) => {
                tracing::warn!("this agent runs in a Docker container; its tasks end when that container stops");
                Ok(HostPaths(Some(serde_json::from_str::<Option<_>>(&mounts)?.unwrap_or_default())))
            }
            // The engine runs in the same container.
            Err(error) if Missing::of(&error) == Some(Missing::Container) => Ok(HostPaths(None)),
            Err(error) => Err(error),
        }
    }

    pub(super) fn are_translated(&self) -> bool {
        self.0.is_some()
    }

    /// Where the engine finds a path in the agent's work directory.
    pub(super) fn translate(&self, path: &Path) -> io::Result<PathBuf> {
        Ok(self.locate(path)?.map_or_else(|| path.into(), |(mount, below)| mount.source.join(below)))
    }

    /// Refuses if the engine would not see a mount that the agent makes below `directory`.
    pub(super) fn require_shared(&self, directory: &Path) -> io::Result<()> {
        match self.locate(directory)? {
            Some((mount, _)) if !mount.propagation.ends_with("shared") => refuse(format!(
                "the agent's container must share its mounts with the host; add :rshared to its volume {}",
                mount.destination.display()
            )),
            _ => Ok(()),
        }
    }

    fn locate(&self, path: &Path) -> io::Result<Option<(&Mount, PathBuf)>> {
        let Some(mounts) = &self.0 else { return Ok(None) };
        let path = path.canonicalize()?;
        let around = mounts.iter().filter_map(|mount| Some((mount, path.strip_prefix(&mount.destination).ok()?.to_owned())));
        match around.max_by_key(|(mount, _)| mount.destination.as_os_str().len()) {
            Some(found) if found.0.source.is_absolute() => Ok(Some(found)),
            _ => refuse(format!(
                "the agent runs in a container, and the Docker engine cannot see {}; mount --work_dir from the host with -v",
                path.display()
            )),
        }
    }
}

/// Docker mounts `/etc/hostname` from the directory `containers/ID` of its data root.
fn own_container(mountinfo: &str) -> Option<&str> {
    let is_id = |name: &&str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let mut mounts = mountinfo.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        Some((fields.next()?, fields.next()?))
    });
    mounts.find_map(|(root, target)| root.rsplit('/').nth(1).filter(is_id).filter(|_| target == "/etc/hostname"))
}
