//! `filesystem/linux`: a mount namespace per container, which images and mounted volumes need.

use std::{io, path::Path};

use super::{Isolator, NewContainer};
use crate::{
    cgroup::Cgroup,
    dir::locate,
    flags::ContainerFlags,
    plan::{Namespace, Plan},
    sys,
};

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
