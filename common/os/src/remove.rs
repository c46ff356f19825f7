//! Removes a directory tree that a task has controlled.
//!
//! `std::fs::remove_dir_all` needs a stack frame and a descriptor for each level, and deletes the content of mounts.

use std::{
    ffi::{CStr, CString},
    fs::{self, File, Permissions},
    io,
    os::{
        fd::AsRawFd,
        unix::{
            ffi::OsStrExt,
            fs::{MetadataExt, OpenOptionsExt, PermissionsExt},
        },
    },
    path::{Path, PathBuf},
};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use rustix::{
    fs::{AtFlags, Dir, IFlags, Mode, OFlags, ResolveFlags, ioctl_getflags, ioctl_setflags, openat2, unlinkat},
    io::Errno,
};

/// A directory that is being emptied.
struct Level {
    name: CString,
    parent_inode: u64,
    subdirectories: Vec<CString>,
}

/// Follows no link and enters no mount. After an error it removes what it can, and returns the first one.
pub(crate) fn tree(path: &Path) -> io::Result<()> {
    let (parent, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    let mut current = File::options().read(true).custom_flags(nix::libc::O_PATH).open(Path::new(".").join(parent))?;
    let mut first_error = None;
    let mut note = |error: io::Error| {
        if error.kind() != io::ErrorKind::NotFound {
            first_error.get_or_insert(error);
        }
    };
    let mut levels: Vec<Level> = Vec::new();
    let mut next = Some(CString::new(name.as_bytes())?);
    loop {
        if let Some(name) = next {
            match enter(&current, &name).and_then(|child| Ok((remove_files(&child, &mut note)?, child))) {
                Ok((subdirectories, child)) => {
                    levels.push(Level { name, parent_inode: current.metadata()?.ino(), subdirectories });
                    current = child;
                }
                Err(error) => note(error),
            }
        } else if let Some(emptied) = levels.pop() {
            current = open(&current, c"..", OFlags::PATH)?;
            if current.metadata()?.ino() != emptied.parent_inode {
                return Err(io::Error::other("a directory in it was moved meanwhile"));
            }
            unlinkat(&current, &emptied.name, AtFlags::REMOVEDIR).unwrap_or_else(|error| note(error.into()));
        } else {
            return first_error.map_or(Ok(()), Err);
        }
        next = levels.last_mut().and_then(|level| level.subdirectories.pop());
    }
}

/// Fails with `EXDEV` at a mount point.
fn open(directory: &File, name: &CStr, flags: OFlags) -> Result<File, Errno> {
    let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    openat2(directory, name, flags, Mode::empty(), ResolveFlags::NO_XDEV).map(File::from)
}

/// A path that names an open file, however deep it is.
fn fd_path(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Opens a subdirectory and makes it writable. If that fails, removing its entries reports the error.
fn enter(parent: &File, name: &CStr) -> io::Result<File> {
    let writable = || Permissions::from_mode(0o700);
    let directory = loop {
        match open(parent, name, OFlags::DIRECTORY) {
            Err(Errno::XDEV) => unmount(parent, name)?,
            Err(Errno::ACCESS) => {
                fs::set_permissions(fd_path(&open(parent, name, OFlags::PATH | OFlags::DIRECTORY)?), writable())?;
                break open(parent, name, OFlags::DIRECTORY)?;
            }
            opened => break opened?,
        }
    };
    let _ = unlock(&directory);
    if directory.metadata()?.mode() & 0o700 != 0o700 {
        let _ = directory.set_permissions(writable());
    }
    Ok(directory)
}

/// Removes all entries except the subdirectories, and returns those.
fn remove_files(directory: &File, note: &mut impl FnMut(io::Error)) -> io::Result<Vec<CString>> {
    let mut subdirectories = Vec::new();
    for entry in Dir::read_from(directory)? {
        let name = entry?.file_name().to_owned();
        if [c".", c".."].contains(&name.as_c_str()) {
            continue;
        }
        match remove_file(directory, &name) {
            Err(error) if error.kind() == io::ErrorKind::IsADirectory => subdirectories.push(name),
            removed => removed.unwrap_or_else(&mut *note),
        }
    }
    Ok(subdirectories)
}

fn remove_file(directory: &File, name: &CStr) -> io::Result<()> {
    loop {
        match unlinkat(directory, name, AtFlags::empty()) {
            Err(Errno::BUSY) => unmount(directory, name)?,
            Err(Errno::PERM) => match open(directory, name, OFlags::PATH) {
                Err(Errno::XDEV) => unmount(directory, name)?,
                located => return remove_locked_file(directory, name, &located?),
            },
            removed => return Ok(removed?),
        }
    }
}

fn remove_locked_file(directory: &File, name: &CStr, located: &File) -> io::Result<()> {
    let metadata = located.metadata()?;
    if !metadata.is_file() {
        return Err(if metadata.is_dir() { Errno::ISDIR } else { Errno::PERM }.into());
    }
    let file = File::open(fd_path(located))?;
    let flags = unlock(&file)?;
    let removed = unlinkat(directory, name, AtFlags::empty());
    // The file may have hard links outside the tree.
    ioctl_setflags(&file, flags)?;
    Ok(removed?)
}

/// Undoes `chattr +i` and `chattr +a`. Returns the earlier flags.
fn unlock(file: &File) -> io::Result<IFlags> {
    let (flags, locks) = (ioctl_getflags(file)?, IFlags::IMMUTABLE | IFlags::APPEND);
    if flags.intersects(locks) {
        ioctl_setflags(file, flags.difference(locks))?;
    }
    Ok(flags)
}

/// Detaches a mount with all mounts below it. Their content stays.
fn unmount(directory: &File, name: &CStr) -> io::Result<()> {
    let root =
        File::from(rustix::fs::openat(directory, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?);
    // After `mount --rbind`, unmounting would otherwise propagate to the original mounts.
    let private = mount(None::<&str>, &fd_path(&root), None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>);
    private
        .and_then(|()| umount2(&fd_path(&root), MntFlags::MNT_DETACH))
        .map_err(|error| io::Error::other(format!("{name:?} in it is a mount point ({error}); unmount it")))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn removes_deep_and_closed_directories_without_following_links() {
        let (outside, parent) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::write(outside.path().join("kept"), "").unwrap();
        let root = parent.path().join("root");
        fs::create_dir_all(root.join("closed/read-only/empty")).unwrap();
        symlink(outside.path(), root.join("closed/link")).unwrap();
        fs::set_permissions(root.join("closed/read-only"), Permissions::from_mode(0o500)).unwrap();
        fs::set_permissions(root.join("closed"), Permissions::from_mode(0o000)).unwrap();
        let mut deepest = File::open(&root).unwrap();
        for _ in 0..3000 {
            fs::create_dir(fd_path(&deepest).join("d")).unwrap();
            deepest = File::open(fd_path(&deepest).join("d")).unwrap();
        }
        drop(deepest);
        // Too small for a frame per level.
        let removal = std::thread::Builder::new().stack_size(64 << 10).spawn(move || tree(&root));
        removal.unwrap().join().unwrap().unwrap();
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0);
        assert!(outside.path().join("kept").exists());
    }
}
