//! The mode, owner and modification time of an unpacked file.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    io,
    os::unix::fs::{PermissionsExt, lchown},
    path::{Path, PathBuf},
};

use nix::{
    fcntl::AT_FDCWD,
    sys::{
        stat::{UtimensatFlags, utimensat},
        time::TimeSpec,
    },
};

use mesos_os::context;

pub(crate) struct Attributes {
    pub(crate) mode: u32,
    /// The uid and gid.
    pub(crate) owner: Option<(u32, u32)>,
    pub(crate) modified: Option<TimeSpec>,
}

impl Attributes {
    /// Does not follow a symbolic link.
    pub(crate) fn apply(&self, path: &Path) -> io::Result<()> {
        // The owner comes first, because changing it clears the setuid bit.
        if let Some((uid, gid)) = self.owner {
            lchown(path, Some(uid), Some(gid))?;
        }
        if !path.is_symlink() {
            fs::set_permissions(path, Permissions::from_mode(self.mode))?;
        }
        if let Some(time) = &self.modified {
            utimensat(AT_FDCWD, path, time, time, UtimensatFlags::NoFollowSymlink)?;
        }
        Ok(())
    }
}

/// Directories get their attributes last: one may be read-only, and each new entry changes its time.
#[derive(Default)]
pub(crate) struct Directories(BTreeMap<PathBuf, Attributes>);

impl Directories {
    /// `path` must be canonical.
    pub(crate) fn create(&mut self, path: PathBuf, attributes: Attributes) -> io::Result<()> {
        fs::create_dir_all(&path)?;
        self.0.insert(path, attributes);
        Ok(())
    }

    pub(crate) fn finish(self) -> io::Result<()> {
        for (path, attributes) in self.0.iter().rev() {
            // A later entry may have replaced the directory, or one above it, with a file or a link.
            if path.canonicalize().is_ok_and(|real| real == *path && real.is_dir()) {
                attributes.apply(path).map_err(context(format!("cannot set the attributes of {}", path.display())))?;
            }
        }
        Ok(())
    }
}
