//! Keeps untrusted paths inside a directory. Nothing else may change that directory meanwhile.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::{Component, Path, PathBuf},
};

use crate::context;

/// `path` without a leading `/` or `.`.
///
/// # Errors
/// It has a `..` component.
pub fn relative(path: &Path) -> io::Result<PathBuf> {
    if path.components().any(|part| part == Component::ParentDir) {
        return Err(io::Error::other(format!("the path {path:?} contains \"..\"")));
    }
    Ok(path.components().filter(|part| matches!(part, Component::Normal(_))).collect())
}

/// Creates the parent directories of `path` below the canonical `root`. In the result, only the last component can be a link.
///
/// # Errors
/// The path leaves `root`, by `..` or through a symbolic link.
pub fn prepare(root: &Path, path: &Path) -> io::Result<PathBuf> {
    let (relative, mut resolved) = (relative(path)?, root.to_owned());
    for name in relative.parent().into_iter().flatten() {
        resolved.push(name);
        match resolved.symlink_metadata() {
            Ok(found) if found.is_symlink() => {
                resolved = resolved.canonicalize().ok().filter(|target| target.starts_with(root)).ok_or_else(|| {
                    io::Error::other(format!("the path {path:?} escapes through the symbolic link {name:?}"))
                })?;
            }
            Ok(_) => {}
            Err(_) => create_dir(&resolved)?,
        }
    }
    resolved.extend(relative.file_name());
    Ok(resolved)
}

/// Creates a directory with mode 755, whatever the umask.
///
/// # Errors
/// Names the directory.
pub fn create_dir(path: &Path) -> io::Result<()> {
    let created = fs::create_dir(path).and_then(|()| fs::set_permissions(path, Permissions::from_mode(0o755)));
    created.map_err(context(format!("cannot create {}", path.display())))
}

/// Removes a file, link or directory tree if it exists. The tree may be deep, read-only or immutable. Mounts are detached.
///
/// # Errors
/// Names the path.
pub fn remove(path: &Path) -> io::Result<()> {
    let removed = if is_dir(path) { crate::remove::tree(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.map_err(context(format!("cannot remove {}", path.display()))),
    }
}

/// How full the file system of `path` is, from 0 to 1: by blocks or by inodes, whichever is higher.
///
/// # Errors
/// The path does not exist.
pub fn disk_usage(path: &Path) -> io::Result<f64> {
    let disk = nix::sys::statvfs::statvfs(path)?;
    let used = |total: u64, available: u64| total.saturating_sub(available) as f64 / total.max(1) as f64;
    Ok(used(disk.blocks(), disk.blocks_available()).max(used(disk.files(), disk.files_available())))
}

/// Whether `path` is a directory and not a link to one.
pub fn is_dir(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.is_dir())
}
