//! `filesystem/linux`: a mount namespace per container, which images and mounted volumes need.

use std::{io, path::Path};

use super::{Isolator, NewContainer, refuse};
use crate::{
    cgroup::Cgroup,
    dir::locate,
    flags::{ContainerFlags, LauncherKind},
    plan::{Namespace, Plan},
    sys,
};

/// For a container that needs a mount namespace on an agent without this isolator.
pub(super) fn require_mounts(flags: &ContainerFlags) -> io::Result<()> {
    if flags.launcher == Some(LauncherKind::Posix) || Filesystem.check(flags).is_err() {
        return refuse(
            "this agent cannot make a volume read-only; run it as root on Linux 5.12 or later and without --launcher=posix, \
             or make the volume writable",
        );
    }
    Ok(())
}

pub(super) struct Filesystem;

impl Isolator for Filesystem {
    fn check(&self, _flags: &ContainerFlags) -> io::Result<()> {
        // The mount is never attached.
        let tree = sys::clone_tree(&locate(Path::new("/dev/null"))?);
        tree.and_then(|tree| sys::set_mount_attributes(&tree, 0, libc::MS_PRIVATE)).map_err(|error| {
            io::Error::other(format!("filesystem/linux cannot mount: {error}; it needs Linux 5.12 and CAP_SYS_ADMIN"))
        })
    }

    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        plan.layout.namespaces.mount = Namespace::Own;
        plan.layout.namespaces.uts = match new.parent {
            _ if new.info.hostname.is_some() => Namespace::Own,
            Some(parent) => parent.namespaces.uts.shared(),
            None => Namespace::Host,
        };
        // Without an image, the container sees the host's cgroup mount, and needs its full path to find itself there.
        if plan.rootfs.is_some() && plan.layout.cgroup.as_ref().and_then(Cgroup::limited_leaf).is_some() {
            plan.layout.namespaces.cgroup = Namespace::Own;
        }
        plan.hostname.clone_from(&new.info.hostname);
        let allowed = new.flags.allowed_devices.iter().flat_map(|devices| &devices.paths);
        plan.devices.extend(allowed.map(|path| (path.clone(), path.clone())));
        Ok(())
    }
}
