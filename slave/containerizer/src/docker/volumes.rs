//! The mounts of a Docker container. Everything here blocks.

use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use mesos_protocol::container::{ContainerInfo, MountPropagation, SandboxOwner, Volume, VolumeMode, VolumeSource};
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::host_paths::HostPaths;
use crate::{
    dir::{Dir, Node, fd_path},
    isolator::{
        refuse, reveal,
        volume_persistent::{self, PersistentVolume},
    },
    plan::Layout,
    record::cannot,
};

pub(super) struct Volumes {
    pub(super) host_paths: HostPaths,
    pub(super) info: ContainerInfo,
    pub(super) layout: Layout,
    pub(super) inner_sandbox: PathBuf,
    pub(super) work_dir: PathBuf,
    /// The container's private directory.
    pub(super) directory: PathBuf,
}

impl Volumes {
    /// Creates the sources, and returns the options for `docker create`.
    pub(super) fn prepare(&self) -> io::Result<Vec<String>> {
        let mut options = vec![option(self.bind(&self.layout.sandbox)?, &self.inner_sandbox, false)];
        let persistent = volume_persistent::volumes(&self.work_dir, &self.layout.allocation.resources);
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

    /// `private` is an unused path that only the agent and the engine can reach.
    fn volume(&self, volume: &Volume, persistent: &[PersistentVolume], private: &Path) -> io::Result<Option<String>> {
        let default_driver = self.info.docker.as_ref().and_then(|docker| docker.volume_driver.as_ref());
        let mut read_only = volume.mode == VolumeMode::ReadOnly;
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
            (Some(VolumeSource::SandboxPath { whose: Some(SandboxOwner::Parent), .. }), _) => {
                return refuse("a Docker container has no parent sandbox");
            }
            (None, Some(path)) if path.starts_with('/') => self.host(path, None)?,
            (None, Some(name)) if default_driver.is_some() => named(name, default_driver, &[]),
            (Some(VolumeSource::SandboxPath { path, .. }), _) | (None, Some(path)) => {
                let path = mesos_fetcher::paths::relative(Path::new(path))?;
                let within = persistent.iter().find_map(|volume| Some((volume, path.strip_prefix(&volume.target).ok()?)));
                read_only |= within.is_some_and(|(volume, _)| volume.read_only);
                let (base, below) = within.map_or((&self.layout.sandbox, &*path), |(volume, below)| (&volume.source, below));
                self.bind(&self.pin(base, below, private)?)?
            }
            (None, None) if volume.container_path.starts_with('/') => vec!["type=volume".into()],
            // It only names the place of a persistent volume.
            (None, None) => return Ok(None),
        };
        Ok(Some(option(fields, &self.inner_sandbox.join(&volume.container_path), read_only)))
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
