//! Keeps local users, and the tasks of other roles, out of the volumes of a role.
//!
//! A role's directory admits only the Unix users whose tasks have had one of its volumes, through a POSIX ACL. The volumes
//! themselves keep their modes, so a container that mounts one can use it with several users.

use std::{
    collections::BTreeSet,
    fs::{self, Permissions},
    io,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};

use super::{identity, trash};
use crate::{acl, record::cannot};

const ROLES: &str = "volumes/roles";
/// This mode of [`ROLES`] in the work directory records that the volumes are restricted.
const RESTRICTED: u32 = 0o711;

fn is_restricted(work_dir: &Path) -> bool {
    fs::metadata(work_dir.join(ROLES)).is_ok_and(|roles| roles.mode() & 0o777 == RESTRICTED)
}

/// Restricts the volumes that an earlier release has left open, unless that has been done.
pub(crate) fn restrict_all(work_dir: &Path) -> io::Result<()> {
    if is_restricted(work_dir) {
        return Ok(());
    }
    let roles = work_dir.join(ROLES);
    let mut volumes = BTreeSet::from_iter(identity::directories(work_dir)?);
    volumes.extend(children(&roles).flat_map(|role| children(&role)));
    let destroyed = trash::directories(work_dir)?;
    if volumes.is_empty() && destroyed.is_empty() {
        return Ok(());
    }
    crate::sandbox::create_dirs(&roles).map_err(cannot("create", &roles))?;
    let outcomes = volumes.iter().map(|volume| close(volume, None));
    for outcome in outcomes.chain(destroyed.iter().map(|data| remove_permissions(data, 0o077))) {
        // One failed disk must not stop all tasks. A task that uses the volume gets the error.
        if let Some(error) = outcome.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
            tracing::warn!(%error, "a volume may be readable by the tasks of other roles");
        }
    }
    fs::set_permissions(&roles, Permissions::from_mode(RESTRICTED)).map_err(cannot("change the mode of", &roles))
}

/// Restricts one volume, and admits `user` to it.
pub(crate) fn restrict(work_dir: &Path, volume: &Path, user: Option<u32>) -> io::Result<()> {
    // Left to the agent's next start, this would shut out the second user of a shared volume.
    restrict_all(work_dir)?;
    close(volume, user)
}

fn children(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn close(volume: &Path, user: Option<u32>) -> io::Result<()> {
    let owner = fs::metadata(volume).map_err(cannot("open the persistent volume", volume))?.uid();
    if let Some(role) = volume.parent().filter(|role| role.parent().is_some_and(|roles| roles.ends_with(ROLES))) {
        match acl::restrict_to(role, [owner].into_iter().chain(user)) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {}
            outcome => return outcome.map_err(cannot("restrict the access to", role)),
        }
    }
    // This is a MOUNT disk, or its file system has no ACLs.
    match user {
        // The second user of a shared volume.
        Some(user) if user != owner && user != 0 => update_mode(volume, |mode| mode | 0o005),
        // Root may hand parts of the volume to other users, who must be able to reach them.
        _ if owner == 0 || user == Some(0) => remove_permissions(volume, 0o006),
        _ => remove_permissions(volume, 0o007),
    }
}

fn remove_permissions(path: &Path, permissions: u32) -> io::Result<()> {
    update_mode(path, |mode| mode & !permissions)
}

fn update_mode(path: &Path, update: impl FnOnce(u32) -> u32) -> io::Result<()> {
    let mode = fs::metadata(path).map_err(cannot("open", path))?.mode() & 0o7777;
    match update(mode) {
        updated if updated == mode => Ok(()),
        updated => fs::set_permissions(path, Permissions::from_mode(updated)).map_err(cannot("change the mode of", path)),
    }
}
