//! `volume/sandbox_path`: a directory of the container's sandbox or of its parent's. It is mounted if the container has a
//! mount namespace, and linked otherwise.

use std::{io, path::Path};

use mesos_protocol::container::{SandboxOwner, Volume, VolumeSource};

use super::{Isolator, NewContainer, mount_of, refuse, volume_persistent};
use crate::{
    dir::{Dir, Node},
    mounts::Source,
    plan::{Kind, Layout, Namespace, Plan},
    record::cannot,
};

fn source(volume: &Volume) -> Option<(SandboxOwner, &Path)> {
    match (&volume.source, &volume.host_path) {
        (Some(VolumeSource::SandboxPath { whose, path }), _) => Some((whose.unwrap_or(SandboxOwner::This), Path::new(path))),
        (None, Some(path)) if !path.starts_with('/') => Some((SandboxOwner::This, Path::new(path))),
        _ => None,
    }
}

/// Whether a volume works without a mount.
pub(super) fn can_link(volume: &Volume) -> bool {
    source(volume).is_some() && !volume.container_path.starts_with('/')
}

/// A parent without a mount namespace has its persistent volumes as links, and a mount follows no link in a sandbox.
fn in_parent(work_dir: &Path, parent: &Layout, path: &Path) -> Source {
    if parent.kind == Kind::Executor && parent.namespaces.mount == Namespace::Host {
        for volume in volume_persistent::volumes(work_dir, &parent.allocation.resources) {
            if let Ok(below) = path.strip_prefix(&volume.target) {
                return Source::Parent(volume.source, below.into());
            }
        }
    }
    Source::Parent(parent.inner_sandbox.clone(), path.into())
}

pub(super) struct SandboxVolumes;

impl Isolator for SandboxVolumes {
    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        let (layout, user) = (&plan.layout, plan.layout.user.as_ref());
        for volume in &new.info.volumes {
            let Some((whose, path)) = source(volume) else { continue };
            let (owner, source) = match (whose, new.parent) {
                (SandboxOwner::This, _) => (layout, Source::Sandbox(path.into())),
                (SandboxOwner::Parent, Some(parent)) => (parent, in_parent(new.work_dir, parent, path)),
                (SandboxOwner::Parent, None) => return refuse("only a nested container can use a PARENT sandbox volume"),
            };
            if layout.namespaces.mount == Namespace::Own {
                plan.mounts.push(mount_of(volume, source));
                continue;
            }
            match Dir::open(&owner.sandbox)?.create(path, Node::Directory(0o755), user) {
                // A link, such as a persistent volume, is left for the task to follow.
                Err(error) if error.raw_os_error() != Some(libc::ELOOP) => return Err(cannot("create", path)(error)),
                _ => Dir::open(&layout.sandbox)?.link(volume.container_path.as_ref(), &owner.sandbox.join(path), user)?,
            }
        }
        Ok(())
    }
}
