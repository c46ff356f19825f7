//! The mounts of a Docker container. Everything here blocks.

use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::fs::{MetadataExt, PermissionsExt, chown, lchown},
    path::{Path, PathBuf},
};

use libprocess::os::process::Account;
use mesos_os::paths::relative;
use mesos_protocol::container::{ContainerInfo, MountPropagation, SandboxOwner, Volume, VolumeMode, VolumeSource};
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::host_paths::HostPaths;
use crate::{
    dir::{Dir, Node, fd_path},
    gpu::{Device, Edits},
    isolator::{
        refuse, reveal,
        volume_persistent::{self, PersistentVolume},
    },
    plan::Layout,
    record::cannot,
};

#[derive(Clone)]
pub(super) struct Volumes {
    pub(super) host_paths: HostPaths,
    pub(super) info: ContainerInfo,
    pub(super) layout: Layout,
    /// The user that replaces root in the container. It is known only after `docker create`.
    pub(super) image_user: Option<Account>,
    pub(super) inner_sandbox: PathBuf,
    pub(super) work_dir: PathBuf,
    /// The container's private directory.
    pub(super) directory: PathBuf,
}

impl Volumes {
    /// Creates the sources, and returns the options for `docker create`.
    pub(super) fn prepare(&self) -> io::Result<Vec<String>> {
        let mut options = vec![option(self.bind(&self.layout.sandbox)?, &self.inner_sandbox, false)];
        let persistent = self.persistent()?;
        for volume in &persistent {
            volume.assign(&self.layout)?;
            options.push(option(self.bind(&volume.source)?, &self.inner_sandbox.join(&volume.target), volume.read_only));
        }
        for (index, volume) in self.info.volumes.iter().enumerate() {
            let prepared = self.volume(volume, &persistent, &self.directory.join(index.to_string()));
            options.extend(prepared.map_err(cannot("mount a volume at", Path::new(&volume.container_path)))?);
        }
        Ok(options)
    }

    /// The options for the devices of GPUs, and for the files of their driver.
    pub(super) fn for_devices(&self, edits: &Edits) -> io::Result<Vec<String>> {
        let device = |node: &Device| format!("--device={}:{}:{}", node.source.display(), node.path.display(), node.access);
        let mut options: Vec<_> = edits.devices.iter().map(device).collect();
        for mount in &edits.mounts {
            options.push(option(self.bind(&mount.source)?, &mount.path, mount.read_only));
        }
        Ok(options)
    }

    /// Gives the sandbox and the volumes to the container's user, just before it starts. This also finds a persistent volume
    /// whose disk has gone during the pull.
    pub(super) fn assign(&self) -> io::Result<()> {
        let persistent = self.persistent()?;
        let layout = Layout { user: self.image_user.clone().or_else(|| self.layout.user.clone()), ..self.layout.clone() };
        persistent.iter().try_for_each(|volume| volume.assign(&layout))?;
        let Some(user) = &self.image_user else { return Ok(()) };
        for volume in &self.info.volumes {
            let Some(path) = self.sandbox_path(volume, &persistent)? else { continue };
            let Some((volume, below)) = containing(&persistent, &path) else { continue };
            // `pin` may have created it for root.
            let source = Dir::open(&volume.source.canonicalize()?)?.find(below)?;
            let metadata = source.metadata()?;
            if !volume.read_only && metadata.is_dir() && metadata.uid() == 0 {
                chown(fd_path(&source), Some(user.uid), Some(user.gid)).map_err(cannot("change the owner of", &path))?;
            }
        }
        give_tree(&self.layout.sandbox, user).map_err(cannot("change the owner of", &self.layout.sandbox))
    }

    /// The persistent volumes, with targets that can be compared: `./data` becomes `data`.
    fn persistent(&self) -> io::Result<Vec<PersistentVolume>> {
        let mut volumes = volume_persistent::volumes(&self.work_dir, &self.layout.allocation.resources);
        for volume in volumes.iter_mut().filter(|volume| volume.target.is_relative()) {
            volume.target = relative(&volume.target)?;
        }
        Ok(volumes)
    }

    fn default_driver(&self) -> Option<&String> {
        self.info.docker.as_ref()?.volume_driver.as_ref()
    }

    /// The path below the sandbox that a volume mounts, if that is its source.
    fn sandbox_path(&self, volume: &Volume, persistent: &[PersistentVolume]) -> io::Result<Option<PathBuf>> {
        match (&volume.source, &volume.host_path) {
            (Some(VolumeSource::SandboxPath { whose: Some(SandboxOwner::Parent), .. }), _) => {
                refuse("a Docker container has no parent sandbox")
            }
            (Some(VolumeSource::SandboxPath { path, .. }), _) => relative(Path::new(path)).map(Some),
            (None, Some(path)) if !path.starts_with('/') => {
                let path = relative(Path::new(path))?;
                // A volume driver would create an empty volume with the name of the persistent one.
                let is_name = self.default_driver().is_some() && containing(persistent, &path).is_none();
                Ok((!is_name).then_some(path))
            }
            _ => Ok(None),
        }
    }

    /// Mounts a path of the sandbox as the container sees it, that is, with the persistent volumes in it.
    fn part_of_sandbox(
        &self,
        volume: &Volume,
        path: &Path,
        persistent: &[PersistentVolume],
        private: &Path,
    ) -> io::Result<Vec<String>> {
        let target = self.inner_sandbox.join(&volume.container_path);
        let read_only = volume.mode == VolumeMode::ReadOnly;
        let within = containing(persistent, path);
        let (base, below) = within.map_or((&self.layout.sandbox, path), |(volume, below)| (&volume.source, below));
        let source = self.bind(&self.pin(base, below, private)?)?;
        let mut options = vec![option(source, &target, read_only || within.is_some_and(|(volume, _)| volume.read_only))];
        for inner in persistent.iter().filter(|inner| inner.target.is_relative()) {
            let Ok(rest) = inner.target.strip_prefix(path) else { continue };
            let target = target.join(rest);
            // The engine refuses two mounts at one place.
            if self.info.volumes.iter().any(|other| self.inner_sandbox.join(&other.container_path) == target) {
                continue;
            }
            // The engine cannot create the mount point below a read-only mount.
            Dir::open(&base.canonicalize()?)?.create(
                &below.join(rest),
                Node::Directory(0o755),
                self.layout.user.as_ref(),
            )?;
            options.push(option(self.bind(&inner.source)?, &target, read_only || inner.read_only));
        }
        Ok(options)
    }

    /// `private` is an unused path that only the agent and the engine can reach.
    fn volume(&self, volume: &Volume, persistent: &[PersistentVolume], private: &Path) -> io::Result<Vec<String>> {
        if let Some(path) = self.sandbox_path(volume, persistent)? {
            return self.part_of_sandbox(volume, &path, persistent, private);
        }
        let default_driver = self.default_driver();
        let fields = match (&volume.source, &volume.host_path) {
            _ if volume.image.is_some() => return refuse("image volumes need a container of type MESOS"),
            (Some(VolumeSource::Docker { driver, name, options }), _) => {
                named(name, driver.as_ref().or(default_driver), options)
            }
            (Some(VolumeSource::HostPath { path, propagation }), _) => self.host(path, *propagation)?,
            (Some(VolumeSource::Secret(secret)), _) => {
                fs::write(private, reveal(secret)?)?;
                fs::set_permissions(private, Permissions::from_mode(0o444))?;
                self.bind(private)?
            }
            (_, Some(path)) if path.starts_with('/') => self.host(path, None)?,
            (_, Some(name)) => named(name, default_driver, &[]),
            (_, None) if volume.container_path.starts_with('/') => vec!["type=volume".into()],
            // It only names the place of a persistent volume.
            (_, None) => return Ok(Vec::new()),
        };
        let read_only = volume.mode == VolumeMode::ReadOnly;
        Ok(vec![option(fields, &self.inner_sandbox.join(&volume.container_path), read_only)])
    }

    /// Returns a path for `base/below` that the task's user cannot replace with a link before the engine resolves it.
    fn pin(&self, base: &Path, below: &Path, private: &Path) -> io::Result<PathBuf> {
        let source = Dir::open(&base.canonicalize()?)?.create(below, Node::Directory(0o755), self.layout.user.as_ref())?;
        if !self.layout.is_unprivileged() || below.as_os_str().is_empty() {
            return Ok(base.join(below));
        }
        self.host_paths.require_shared(&self.directory)?;
        if source.metadata()?.is_dir() { fs::create_dir(private) } else { File::create(private).map(drop) }?;
        mount(Some(&fd_path(&source)), private, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
        Ok(private.into())
    }

    /// Mounts one of the agent's own paths.
    fn bind(&self, source: &Path) -> io::Result<Vec<String>> {
        Ok(bind(&self.host_paths.translate(source)?))
    }

    fn host(&self, path: &str, propagation: Option<MountPropagation>) -> io::Result<Vec<String>> {
        if !path.starts_with('/') {
            return refuse(format!("the host path {path:?} must be absolute"));
        }
        // Like `docker run --volume`.
        if !self.host_paths.are_translated() && matches!(fs::exists(path), Ok(false)) {
            fs::create_dir_all(path).map_err(cannot("create", Path::new(path)))?;
        }
        let mode = propagation.map(|mode| if mode == MountPropagation::Bidirectional { "rshared" } else { "rslave" });
        Ok(bind(Path::new(path)).into_iter().chain(mode.map(|mode| format!("bind-propagation={mode}"))).collect())
    }
}

/// The innermost persistent volume that has a path of the sandbox, and the rest of the path.
fn containing<'a>(persistent: &'a [PersistentVolume], path: &'a Path) -> Option<(&'a PersistentVolume, &'a Path)> {
    let around = persistent.iter().filter_map(|volume| Some((volume, path.strip_prefix(&volume.target).ok()?)));
    around.min_by_key(|(_, below)| below.as_os_str().len())
}

/// Changes the owner of a sandbox and its fetched files, without following links. The top comes last, so the new owner
/// cannot reach the tree during the walk.
fn give_tree(top: &Path, user: &Account) -> io::Result<()> {
    let mut directories = vec![top.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            lchown(entry.path(), Some(user.uid), Some(user.gid))?;
            if entry.file_type()?.is_dir() {
                directories.push(entry.path());
            }
        }
    }
    lchown(top, Some(user.uid), Some(user.gid))
}

/// Empties a container's private directory. It does not recurse, so it cannot delete the content of a volume.
pub(super) fn release(directory: &Path) -> io::Result<()> {
    for path in fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()) {
        // Most entries are not mounted.
        let _ = umount2(&path, MntFlags::MNT_DETACH);
        let removed = if path.is_dir() { fs::remove_dir(&path) } else { fs::remove_file(&path) };
        removed.map_err(cannot("remove", &path))?;
    }
    Ok(())
}

fn bind(source: &Path) -> Vec<String> {
    vec!["type=bind".into(), format!("source={}", source.display())]
}

fn named(name: &str, driver: Option<&String>, options: &[(String, String)]) -> Vec<String> {
    let mut fields = vec!["type=volume".into(), format!("source={name}")];
    fields.extend(driver.map(|driver| format!("volume-driver={driver}")));
    fields.extend(options.iter().map(|(key, value)| format!("volume-opt={key}={value}")));
    fields
}

/// `--mount` takes a line of CSV. Quoting keeps a comma in a path from starting another field.
fn option(mut fields: Vec<String>, target: &Path, read_only: bool) -> String {
    fields.extend([format!("target={}", target.display()), format!("readonly={read_only}")]);
    let quoted: Vec<_> = fields.iter().map(|field| format!("\"{}\"", field.replace('"', "\"\""))).collect();
    format!("--mount={}", quoted.join(","))
}
