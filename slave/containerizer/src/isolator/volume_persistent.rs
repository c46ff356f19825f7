//! Persistent volumes in the sandbox. They are mounted if the container has a mount namespace, and linked otherwise.
//! A nested container reaches them through its parent's sandbox.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{MetadataExt, chown},
    path::{Path, PathBuf},
};

use libprocess::os::process::ProcessHandle;
use mesos_protocol::{
    container::VolumeMode,
    resources::{DiskSourceKind, Name, Resource, Resources},
};
use nix::mount::{MntFlags, umount2};

use super::{Container, Isolator, NewContainer, refuse};
use crate::{
    dir::{Dir, Node, locate},
    mounts::{self, Mount, Source},
    plan::{Allocation, Kind, Layout, Namespace, Plan, bytes},
    record::cannot,
    sys,
    volumes::{access, identity},
};

pub(crate) struct PersistentVolume {
    work_dir: PathBuf,
    pub(crate) source: PathBuf,
    /// Relative to the sandbox.
    pub(crate) target: PathBuf,
    pub(crate) read_only: bool,
    shared: bool,
    /// In bytes. A MOUNT disk has none, since its file system is the limit.
    pub(super) quota: Option<u64>,
}

pub(crate) fn volumes(work_dir: &Path, resources: &Resources) -> Vec<PersistentVolume> {
    resources.iter().filter_map(|resource| PersistentVolume::of(work_dir, resource)).collect()
}

impl PersistentVolume {
    fn of(work_dir: &Path, resource: &Resource) -> Option<PersistentVolume> {
        let disk = resource.disk()?;
        let (id, volume) = (&disk.persistence.as_ref()?.id, disk.volume.as_ref()?);
        let mut source = work_dir.join(disk.source.as_ref().and_then(|source| source.root.as_deref()).unwrap_or_default());
        let whole_disk = disk.source.as_ref().is_some_and(|source| source.kind == DiskSourceKind::Mount);
        if !whole_disk {
            source.extend(["volumes/roles", &resource.reserved_for()?.to_string().replace('/', " "), id]);
        }
        Some(PersistentVolume {
            work_dir: work_dir.to_owned(),
            source,
            target: volume.container_path.clone().into(),
            read_only: volume.mode == VolumeMode::ReadOnly,
            shared: resource.is_shared(),
            quota: Resources::none().with(resource.clone()).scalar(&Name::DISK).filter(|_| !whole_disk).map(bytes),
        })
    }

    /// Checks that the volume's data is there, and gives its top directory to the container's user. A shared volume stays
    /// with its first user.
    pub(crate) fn assign(&self, layout: &Layout) -> io::Result<()> {
        identity::verify(&self.work_dir, &self.source)?;
        let owner = fs::metadata(&self.source).map_err(cannot("open the persistent volume", &self.source))?.uid();
        if let Some(user) = layout.user.as_ref().filter(|user| user.uid != 0 && (!self.shared || owner == 0)) {
            chown(&self.source, Some(user.uid), Some(user.gid)).map_err(cannot("change the owner of", &self.source))?;
        }
        access::restrict(&self.work_dir, &self.source, layout.user.as_ref().map(|user| user.uid))
    }
}

pub(crate) struct PersistentVolumes;

impl Isolator for PersistentVolumes {
    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        if plan.layout.kind == Kind::Executor && plan.layout.namespaces.mount == Namespace::Own {
            for volume in volumes(new.work_dir, &plan.layout.allocation.resources) {
                identity::verify(new.work_dir, &volume.source)?;
                let PersistentVolume { source, target, read_only, .. } = volume;
                plan.mounts.push(Mount { source: Source::Host(source), target, read_only });
            }
        }
        Ok(())
    }

    /// Adding is idempotent, because a restarted agent cannot know whether its last update was applied.
    fn update(&self, container: &Container, previous: Option<&Allocation>) -> io::Result<()> {
        let (layout, user) = (container.layout, container.layout.user.as_ref());
        let wanted = volumes(container.work_dir, &container.allocation.resources);
        let mut removed = previous.map(|previous| volumes(container.work_dir, &previous.resources)).unwrap_or_default();
        removed.retain(|old| !wanted.iter().any(|new| (&new.source, &new.target) == (&old.source, &old.target)));
        if layout.kind != Kind::Executor || (wanted.is_empty() && removed.is_empty()) {
            return Ok(());
        }
        wanted.iter().try_for_each(|volume| volume.assign(layout))?;
        if layout.namespaces.mount == Namespace::Host {
            let had = previous.map(|previous| volumes(container.work_dir, &previous.resources)).unwrap_or_default();
            if wanted.iter().any(|new| new.read_only && had.iter().all(|old| old.source != new.source)) {
                return refuse(
                    "cannot add a read-only volume to a container without a mount namespace; give the volume to the executor, or \
                     add filesystem/linux to the agent's --isolation",
                );
            }
            let sandbox = Dir::open(&layout.sandbox)?;
            removed.iter().try_for_each(|volume| sandbox.unlink(&volume.target, user))?;
            return wanted.iter().try_for_each(|volume| sandbox.link(&volume.target, &volume.source, user));
        }
        let Some(process) = container.processes.first().copied().map(ProcessHandle::open).transpose()?.flatten() else {
            return Ok(());
        };
        let trees = wanted.iter().map(|volume| sys::clone_tree(&locate(&volume.source)?)).collect::<io::Result<Vec<_>>>()?;
        mounts::inside(&process, || {
            let sandbox = Dir::open(&layout.inner_sandbox)?;
            for target in removed.iter().filter_map(|volume| sandbox.find(&volume.target).ok()) {
                // This fails only if the volume is not mounted.
                let _ = nix::unistd::fchdir(target).and_then(|()| umount2(".", MntFlags::MNT_DETACH));
            }
            let identity = |file: &File| file.metadata().map(|metadata| (metadata.dev(), metadata.ino()));
            for (volume, tree) in wanted.iter().zip(&trees) {
                let failed = cannot("mount a persistent volume at", &volume.target);
                let target = sandbox.create(&volume.target, Node::Directory(0o755), user).map_err(&failed)?;
                if identity(&target)? != identity(tree)? {
                    mounts::attach(tree, &target, volume.read_only, libc::MS_SLAVE).map_err(&failed)?;
                }
            }
            Ok(())
        })
    }
}
