//! A container's mounts. An `emptyDir` is in the executor's sandbox. Every other file travels as a secret, and stays in memory.

use std::{collections::BTreeMap, path::Path};

use mesos_executors::lifecycle::Volumes;
use mesos_framework::container::volume;
use mesos_protocol::container::{SandboxOwner, Secret, Volume, VolumeSource};

use super::{Budget, Launch, files::Sources};
use crate::model::Container;

/// The master's limit.
const MAX_VOLUMES: usize = 256;

#[derive(Default)]
pub(super) struct Mounts {
    pub(super) volumes: Vec<Volume>,
    pub(super) modes: Volumes<u32>,
    /// The mount points of `emptyDir`s.
    pub(super) scratch: Vec<String>,
    /// The types of `hostPath`s, by their mount points.
    pub(super) host_paths: BTreeMap<String, String>,
}

pub(super) fn of(launch: &Launch<'_>, container: &Container, budget: &mut Budget) -> Result<Mounts, String> {
    let sources = Sources { pod: launch.pod, agent: launch.agent, objects: launch.objects };
    let mut mounts = Mounts::default();
    let volumes = &mut mounts.volumes;
    for mount in &container.volume_mounts {
        let source = launch.pod.spec.volumes.iter().find(|volume| volume.name == mount.name);
        let source = source.ok_or_else(|| format!("the pod has no volume {}", mount.name))?;
        let target = mount.target();
        let sub_path = mount.sub_path.trim_matches('/');
        let directory = |whose, path, read_only| {
            volume(&target, read_only, None, Some(VolumeSource::SandboxPath { whose: Some(whose), path }))
        };
        let file = |path: &str, content: Vec<u8>| {
            volume(path, true, None, Some(VolumeSource::Secret(Secret::Value(content.into()))))
        };

        let claim = source.persistent_volume_claim.as_ref();
        let claimed_host_path = claim.and_then(|claim| launch.cluster.claims.host_path(launch.pod, claim));
        let read_only = mount.read_only || claim.is_some_and(|claim| claim.read_only);
        if source.empty_dir.is_some() {
            mounts.scratch.push(target.clone());
            volumes.push(directory(SandboxOwner::Parent, format!("volumes/{}/{sub_path}", mount.name), mount.read_only));
        } else if let (Some(claim), None) = (claim, claimed_host_path) {
            let path = format!("{}/{sub_path}", launch.cluster.claims.directory(launch.pod, claim)?);
            volumes.push(directory(SandboxOwner::Parent, path, read_only));
        } else if let Some(host) = source.host_path.as_ref().or(claimed_host_path) {
            let (path, kind) = match sub_path {
                "" => (host.path.clone(), host.r#type.clone()),
                _ => (format!("{}/{sub_path}", host.path), String::new()),
            };
            mounts.host_paths.insert(target.clone(), kind);
            volumes.push(volume(&target, read_only, None, Some(VolumeSource::HostPath { path, propagation: None })));
        } else {
            let modes = mounts.modes.entry(target.clone()).or_default();
            for (path, found) in sources.files(container, source, budget)? {
                let Ok(below) = Path::new(&path).strip_prefix(sub_path) else { continue };
                let below = below.to_string_lossy().into_owned();
                volumes.push(file(format!("{target}/{below}").trim_end_matches('/'), found.content));
                modes.insert(below, found.mode);
            }
        }
        if volumes.len() > MAX_VOLUMES {
            return Err(format!("it may mount {MAX_VOLUMES} directories and files; select keys with `items`"));
        }
    }
    Ok(mounts)
}
