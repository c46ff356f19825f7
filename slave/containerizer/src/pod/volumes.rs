//! What a pod's volumes need beyond those of other tasks: types of host paths, shared modes and the termination log.

use std::{
    fs::{self, File, Permissions},
    io::{self, Read},
    os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, fchown},
    path::{Path, PathBuf},
};

use mesos_protocol::container::{ContainerInfo, VolumeSource};
use nix::{
    fcntl::{OFlag, openat},
    sys::stat::Mode,
};
use serde::{Deserialize, Serialize};

use super::{Options, Request, files::Store};
use crate::{
    dir::{Dir, Node, fd_path},
    isolator::refuse,
    mounts::{Mount, Source},
    output::open_regular,
    plan::{Layout, Plan},
    record::cannot,
};

const TERMINATION_LOG: &str = "termination-log";
const TERMINATION_LOG_MAX: u64 = 4096;

#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) enum HostPathType {
    #[serde(rename = "")]
    Any,
    DirectoryOrCreate,
    Directory,
    FileOrCreate,
    File,
    Socket,
    CharDevice,
    BlockDevice,
}

impl HostPathType {
    fn require(self, root: &Dir, path: &Path) -> io::Result<()> {
        let found = match (root.find(&Path::new(".").join(path.strip_prefix("/").unwrap_or(path))), self) {
            (Err(error), _) if error.raw_os_error() == Some(libc::ELOOP) => {
                return refuse("it has a symbolic link; use the real path");
            }
            // `create` would replace such a link.
            (Err(_), _) if path.ancestors().any(|part| part.is_symlink() && !part.exists()) => {
                return refuse("it has a dangling symbolic link; use the real path");
            }
            (Err(_), Self::Any | Self::DirectoryOrCreate) => root.create(path, Node::Directory(0o755), None)?,
            (Err(_), Self::FileOrCreate) => {
                let file = root.create(path, Node::File, None)?;
                fs::set_permissions(fd_path(&file), Permissions::from_mode(0o644))?;
                file
            }
            (found, _) => found?,
        };
        let found = found.metadata()?.file_type();
        let fits = match self {
            Self::Any => true,
            Self::DirectoryOrCreate | Self::Directory => found.is_dir(),
            Self::FileOrCreate | Self::File => found.is_file(),
            Self::Socket => found.is_socket(),
            Self::CharDevice => found.is_char_device(),
            Self::BlockDevice => found.is_block_device(),
        };
        if fits { Ok(()) } else { refuse(format!("it does not have the type {self:?}; change the volume's type or path")) }
    }
}

/// Only the paths of the container's volumes are touched, and those need the right to run as root.
pub(crate) fn require_host_paths(options: &Options, info: &ContainerInfo) -> io::Result<()> {
    let root = if options.confines_host_paths { Dir::open(Path::new("/"))? } else { Dir::root(Path::new("/"))? };
    for volume in &info.volumes {
        if let Some(VolumeSource::HostPath { path, .. }) = &volume.source
            && let Some(kind) = options.host_paths.get(&volume.container_path)
        {
            kind.require(&root, Path::new(path)).map_err(cannot("use the host path", Path::new(path)))?;
        }
    }
    Ok(())
}

/// Completes the mounts that the isolators have planned. The files will be in `directory`.
pub(crate) fn plan(request: &Request, parent: Option<&Layout>, directory: PathBuf, plan: &mut Plan) -> io::Result<()> {
    let options = &request.options;
    let (uid, gid) = plan.layout.user.as_ref().map_or((0, 0), |user| (user.uid, user.gid));
    let executor = parent.and_then(|parent| parent.user.as_ref()).map_or(0, |user| user.uid);
    for mount in &mut plan.mounts {
        if let Source::Host(path) = &mount.source
            && options.confines_host_paths
            && options.host_paths.contains_key(&*mount.target.to_string_lossy())
        {
            mount.source = Source::Confined(path.clone());
        }
        let is_in_parent = matches!(&mount.source, Source::Parent(_, path) if path.file_name().is_some());
        let is_scratch = options.scratch.contains(&mount.target);
        if is_in_parent && (is_scratch || !mount.read_only) {
            let sharing = Sharing { owners: [uid, executor], is_scratch, group: options.fs_group };
            plan.shared_volumes.insert(mount.target.clone(), sharing);
        }
    }
    if let Some(target) = &options.termination_log {
        let file =
            open_regular(&Dir::open(&plan.layout.sandbox)?, TERMINATION_LOG, File::options().append(true).create(true))?;
        file.set_permissions(Permissions::from_mode(0o666))?;
        plan.mounts.push(Mount {
            source: Source::Sandbox(TERMINATION_LOG.into()),
            target: target.clone(),
            read_only: false,
        });
    }
    if let Some(pod) = plan.layout.pod.as_mut().filter(|_| !request.files.is_empty()) {
        let store =
            Store { directory, targets: request.files.keys().cloned().collect(), uid, gid: options.fs_group.unwrap_or(gid) };
        plan.mounts.extend(store.mounts());
        pod.files = Some(store);
    }
    Ok(())
}

/// What the container has written to its termination log. Blocks.
pub(crate) fn termination_message(sandbox: &Path) -> io::Result<String> {
    let file = open_regular(&Dir::open(sandbox)?, TERMINATION_LOG, File::options().read(true))?;
    let mut bytes = Vec::new();
    file.take(TERMINATION_LOG_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Opens a directory of the executor's sandbox to the pod's other users.
#[derive(Serialize, Deserialize)]
pub(crate) struct Sharing {
    /// A directory of any other user stays as it is.
    owners: [u32; 2],
    is_scratch: bool,
    group: Option<u32>,
}

impl Sharing {
    pub(crate) fn apply(&self, tree: &File) -> io::Result<()> {
        let metadata = tree.metadata()?;
        if !metadata.is_dir() || !self.owners.contains(&metadata.uid()) {
            return Ok(());
        }
        let directory = File::from(openat(tree, ".", OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty())?);
        let mut mode = metadata.mode();
        // Once it has more than `.` and `..`, its mode is the program's choice.
        if self.is_scratch && nix::dir::Dir::from_fd(directory.try_clone()?.into())?.iter().nth(2).is_none() {
            mode |= 0o777;
        }
        if self.group.is_some() {
            fchown(&directory, None, self.group)?;
            mode |= 0o2070;
        }
        directory.set_permissions(Permissions::from_mode(mode))
    }
}
