//! Access to directories whose content a task controls. The agent is root, so it must not follow the task's links.

use std::{
    fs::{self, File, Permissions},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{OpenOptionsExt, PermissionsExt, fchown, symlink},
    },
    path::{Component, Path, PathBuf},
};

use libprocess::os::process::Account;
use nix::{
    errno::Errno,
    fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2},
};

use crate::record::cannot;

/// A path that names an open file, wherever the file is moved.
pub(crate) fn fd_path(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Opens a trusted path with `O_PATH`.
pub(crate) fn locate(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_PATH).open(path).map_err(cannot("open", path))
}

/// What to create at a path that does not exist.
#[derive(Clone, Copy)]
pub(crate) enum Node {
    File,
    /// With this mode.
    Directory(u32),
}

pub(crate) struct Dir {
    pub(crate) file: File,
    resolve: ResolveFlag,
}

impl Dir {
    /// Opens a directory. Neither its path nor the paths below it may have symbolic links.
    pub(crate) fn open(path: &Path) -> io::Result<Dir> {
        let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC);
        let opened = openat2(AT_FDCWD, path, how.resolve(ResolveFlag::RESOLVE_NO_SYMLINKS));
        let file = opened.map_err(io::Error::from).map_err(cannot("open", path))?.into();
        Ok(Dir { file, resolve: ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_SYMLINKS })
    }

    /// Opens a root file system. Links below it resolve as they would inside the container.
    pub(crate) fn root(path: &Path) -> io::Result<Dir> {
        Ok(Dir { file: locate(path)?, resolve: ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS })
    }

    /// The path of a direct entry.
    pub(crate) fn entry(&self, name: impl AsRef<Path>) -> PathBuf {
        fd_path(&self.file).join(name)
    }

    pub(crate) fn find(&self, path: &Path) -> io::Result<File> {
        self.open_below(path, OFlag::O_PATH)
    }

    fn open_below(&self, path: &Path, flags: OFlag) -> io::Result<File> {
        loop {
            match openat2(&self.file, path, OpenHow::new().flags(flags | OFlag::O_CLOEXEC).resolve(self.resolve)) {
                // A rename or mount anywhere on the host interrupts the resolution of `..`.
                Err(Errno::EAGAIN) => {}
                opened => return Ok(opened?.into()),
            }
        }
    }

    /// Opens a path, and first creates its missing parts for `owner`.
    pub(crate) fn create(&self, path: &Path, node: Node, owner: Option<&Account>) -> io::Result<File> {
        let (mut current, mut reached) = (self.file.try_clone()?, PathBuf::new());
        let mut names = path.components().filter(|name| !matches!(name, Component::RootDir | Component::CurDir)).peekable();
        while let Some(name) = names.next() {
            reached.push(name);
            if self.find(&reached).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
                let node = if names.peek().is_some() { Node::Directory(0o755) } else { node };
                match self.create_entry(&current, name.as_ref(), &reached, node) {
                    Ok(new) => fchown(&new, owner.map(|owner| owner.uid), owner.map(|owner| owner.gid))?,
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                    Err(error) => return Err(error),
                }
            }
            current = self.find(&reached)?;
        }
        Ok(current)
    }

    /// Does not use `/proc`, which may belong to another pid namespace.
    fn create_entry(&self, parent: &File, name: &Path, path: &Path, node: Node) -> io::Result<File> {
        use nix::{fcntl, sys::stat, unistd};
        // Images have dangling links, such as /etc/resolv.conf.
        if fcntl::readlinkat(parent, name).is_ok() {
            unistd::unlinkat(parent, name, unistd::UnlinkatFlags::NoRemoveDir)?;
        }
        let Node::Directory(mode) = node else {
            let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
            return Ok(fcntl::openat(parent, name, flags, stat::Mode::S_IRUSR)?.into());
        };
        stat::mkdirat(parent, name, stat::Mode::from_bits_truncate(mode))?;
        let directory = self.open_below(path, OFlag::O_DIRECTORY)?;
        directory.set_permissions(Permissions::from_mode(mode))?;
        Ok(directory)
    }

    /// Calls `action` with a safe name for `path`, whose parent is created.
    fn at<T>(&self, path: &Path, owner: Option<&Account>, action: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
        let parent = self.create(parent, Node::Directory(0o755), owner)?;
        action(&fd_path(&parent).join(name))
    }

    /// Creates a symbolic link, unless it exists.
    pub(crate) fn link(&self, path: &Path, target: &Path, owner: Option<&Account>) -> io::Result<()> {
        let link = |at: &Path| if fs::read_link(at).is_ok_and(|old| old == target) { Ok(()) } else { symlink(target, at) };
        self.at(path, owner, link).map_err(cannot("link a volume at", path))
    }

    pub(crate) fn unlink(&self, path: &Path, owner: Option<&Account>) -> io::Result<()> {
        self.at(path, owner, |at| if at.is_symlink() { fs::remove_file(at) } else { Ok(()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_do_not_lead_outside() {
        let (inside, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        symlink(outside.path(), inside.path().join("link")).unwrap();
        let sandbox = Dir::open(&inside.path().canonicalize().unwrap()).unwrap();
        for path in ["link/new", "../new"] {
            assert!(sandbox.create(Path::new(path), Node::File, None).is_err(), "{path}");
            assert!(sandbox.link(Path::new(path), Path::new("/"), None).is_err(), "{path}");
        }
        assert!(Dir::open(&inside.path().join("link")).is_err());
        Dir::root(inside.path()).unwrap().create(Path::new("/link/new"), Node::File, None).unwrap();
        assert!(inside.path().join("link/new").is_file());
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
    }
}
