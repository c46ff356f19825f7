//! Builds a root file system from stored layers.

use std::{
    fs::File,
    io::{self, BufReader, Read},
    os::fd::AsRawFd,
    path::{Path, PathBuf},
};

use mesos_os::{context, paths};
use nix::{
    errno::Errno,
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, unshare},
};
use serde::{Deserialize, Serialize};

use crate::layer;

/// Any user can supply an image, so its setuid programs must not grant root.
const FLAGS: MsFlags = MsFlags::MS_NOSUID.union(MsFlags::MS_NODEV);

const UPPER: &str = "upper";

const NONE: Option<&str> = None;

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum, Serialize, Deserialize)]
pub(crate) enum Backend {
    /// Share the layers through overlayfs.
    Overlay,
    /// Unpack all layers for each container.
    Copy,
}

impl Backend {
    /// Tries overlayfs on two scratch directories: one beside the layers, one beside the containers.
    pub(crate) fn choose(wanted: Option<Backend>, layer: &Path, container: &Path) -> io::Result<Backend> {
        if wanted == Some(Backend::Copy) {
            return Ok(Backend::Copy);
        }
        let probe = layer::make_whiteout(&layer.join("whiteout"))
            .and_then(|()| layer::make_opaque(layer))
            .and_then(|()| Backend::Overlay.mount(&[layer.into()], container));
        match probe {
            Ok(_) => Ok(Backend::Overlay),
            Err(error) if wanted.is_none() => {
                tracing::warn!(%error, "overlayfs is unavailable, so each container gets a copy of its image");
                Ok(Backend::Copy)
            }
            Err(error) => {
                Err(io::Error::other(format!("overlayfs is unavailable: {error}; set --image_provisioner_backend=copy")))
            }
        }
    }

    /// The file name extension of a stored layer.
    pub(crate) fn extension(self) -> &'static str {
        match self {
            Backend::Overlay => "overlay",
            Backend::Copy => "tar",
        }
    }

    /// Writes an uncompressed layer to `path` in the form that [`Backend::mount`] needs. Returns `false` if that form depends
    /// on the layers below, and must come from [`stack`].
    pub(crate) fn store(self, tar: &mut dyn Read, path: &Path) -> io::Result<bool> {
        match self {
            Backend::Overlay => layer::unpack_alone(tar, path),
            Backend::Copy => io::copy(tar, &mut File::create(path)?).and_then(|_| layer::check(path)).map(|()| true),
        }
    }

    /// Mounts `layers`, lowest first, below `directory`, and returns the mount point.
    pub(crate) fn mount(self, layers: &[PathBuf], directory: &Path) -> io::Result<PathBuf> {
        let rootfs = directory.join("rootfs");
        paths::create_dir(&rootfs)?;
        if self == Backend::Overlay {
            overlay(layers, directory, &rootfs, "").map_err(context("cannot mount overlayfs"))?;
        } else {
            layers.iter().try_for_each(|tar| layer::apply(&mut BufReader::new(File::open(tar)?), &rootfs))?;
            mount(Some(&rootfs), &rootfs, NONE, MsFlags::MS_BIND, NONE)
                .and_then(|()| mount(NONE, &rootfs, NONE, MsFlags::MS_BIND | MsFlags::MS_REMOUNT | FLAGS, NONE))
                .map_err(context("cannot mount the root file system"))?;
        }
        Ok(rootfs)
    }
}

/// Applies an uncompressed layer on top of the stored overlayfs layers `lower`. Returns a directory below `scratch` that has
/// the changes as another such layer. Moves the calling thread into a mount namespace of its own.
pub(crate) fn stack(tar: &mut dyn Read, lower: &[PathBuf], scratch: &Path) -> io::Result<PathBuf> {
    let rootfs = scratch.join("rootfs");
    paths::create_dir(&rootfs)?;
    if lower.is_empty() {
        return layer::apply(tar, &rootfs).map(|()| rootfs);
    }
    // The mount must end with this process, even if it is killed.
    unshare(CloneFlags::CLONE_NEWNS)
        .and_then(|()| mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE))
        .map_err(context("cannot create a mount namespace"))?;
    // With these features, the upper directory would be valid only together with this mount's work directory and options.
    overlay(lower, scratch, &rootfs, ",index=off,metacopy=off").map_err(context("cannot mount overlayfs"))?;
    let applied = layer::apply(tar, &rootfs);
    unmount(scratch)?;
    applied.map(|()| scratch.join(UPPER))
}

fn overlay(layers: &[PathBuf], directory: &Path, rootfs: &Path, extra_options: &str) -> io::Result<()> {
    let mut directories = vec![directory.join(UPPER), directory.join("work")];
    directories.iter().try_for_each(|directory| paths::create_dir(directory))?;
    for layer in layers.iter().rev() {
        // The kernel refuses a repeated layer, and only its top copy matters.
        if !directories.contains(layer) {
            directories.push(layer.clone());
        }
    }
    // Descriptor paths need no escaping, and fit into the one page that mount options may take.
    let files = directories.iter().map(File::open).collect::<io::Result<Vec<_>>>()?;
    let names: Vec<_> = files.iter().map(|file| format!("/proc/self/fd/{}", file.as_raw_fd())).collect();
    let options = format!("upperdir={},workdir={},lowerdir={}{extra_options}", names[0], names[1], names[2..].join(":"));
    let mount_with = |options: &str| mount(Some("overlay"), rootfs, Some("overlay"), FLAGS, Some(options));
    // Without `volatile` (Linux 5.10), unmounting syncs the whole underlying file system.
    Ok(mount_with(&format!("{options},volatile")).or_else(|_| mount_with(&options))?)
}

/// Undoes [`Backend::mount`], including everything that was mounted on or below the root file system.
pub(crate) fn unmount(directory: &Path) -> io::Result<()> {
    let rootfs = directory.join("rootfs");
    loop {
        match umount2(&rootfs, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW) {
            Ok(()) => {}
            Err(Errno::EINVAL | Errno::ENOENT) => return Ok(()),
            Err(error) => return Err(context(format!("cannot unmount {}", rootfs.display()))(error)),
        }
    }
}
