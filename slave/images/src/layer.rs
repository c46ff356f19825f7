//! Unpacks layers. A whiteout is an entry that hides files of lower layers.

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    fs::{self, File},
    io::{self, Read},
    os::unix::ffi::OsStrExt,
    path::{Component, Path, PathBuf},
};

use mesos_download::untar::{self, Destination};
use mesos_os::paths;
use nix::sys::stat::{Mode, SFlag, mknod};

use crate::store::list;

const PATH_MAX: usize = 4096;

/// Symbolic links in one path, as in Linux.
const LINKS_MAX: usize = 40;

enum Whiteout {
    /// Hides this path.
    Path(PathBuf),
    /// Hides the content of this directory.
    Opaque(PathBuf),
}

impl Whiteout {
    fn parse(path: &Path) -> io::Result<Option<Whiteout>> {
        Ok(match path.file_name().and_then(|name| name.as_bytes().strip_prefix(b".wh.")) {
            None => None,
            Some(b"" | b"." | b"..") => return Err(io::Error::other(format!("invalid whiteout {path:?}"))),
            Some(b".wh..opq") => path.parent().map(|directory| Whiteout::Opaque(directory.into())),
            Some(name) => Some(Whiteout::Path(path.with_file_name(OsStr::from_bytes(name)))),
        })
    }
}

fn relative(path: &Path) -> io::Result<PathBuf> {
    if path.as_os_str().len() > PATH_MAX {
        return Err(io::Error::other(format!("a path is longer than {PATH_MAX} bytes")));
    }
    paths::relative(path)
}

#[derive(Clone, Copy, PartialEq)]
enum Parents {
    Create,
    Require,
}

/// Finds `path` as a process with the root directory `root` would, without following its last component. Returns `None`
/// if a required parent is not a directory.
fn resolve(root: &Path, path: &Path, parents: Parents) -> io::Result<Option<PathBuf>> {
    let path = relative(path)?;
    let mut resolved = root.to_owned();
    let mut remaining = path.parent().unwrap_or(&path).to_owned();
    let mut links = 0;
    loop {
        let mut components = remaining.components();
        let Some(component) = components.next() else { break };
        let mut rest = components.as_path().to_owned();
        match component {
            Component::RootDir => resolved = root.to_owned(),
            Component::ParentDir if resolved != root => _ = resolved.pop(),
            Component::Normal(name) => {
                resolved.push(name);
                match resolved.symlink_metadata() {
                    Ok(found) if found.is_dir() => {}
                    Ok(found) if found.is_symlink() => {
                        links += 1;
                        if links > LINKS_MAX {
                            return Err(io::Error::other(format!("the path {path:?} has a loop of symbolic links")));
                        }
                        rest = fs::read_link(&resolved)?.join(rest);
                        resolved.pop();
                    }
                    _ if parents == Parents::Create => paths::create_dir(&resolved)?,
                    _ => return Ok(None),
                }
            }
            _ => {}
        }
        remaining = rest;
    }
    resolved.extend(path.file_name());
    Ok(Some(resolved))
}

/// Checks all paths of an uncompressed layer.
pub(crate) fn check(tar: &Path) -> io::Result<()> {
    let mut archive = tar::Archive::new(File::open(tar)?);
    for entry in archive.entries_with_seek()? {
        Whiteout::parse(&relative(&entry?.path()?)?)?;
    }
    Ok(())
}

/// Applies an uncompressed layer to the canonical `root`, which shows the lower layers.
pub(crate) fn apply(tar: &mut dyn Read, root: &Path) -> io::Result<()> {
    untar::unpack(tar, &mut OnTop { root, unpacked: BTreeSet::new() })
}

struct OnTop<'a> {
    root: &'a Path,
    /// This layer's entries and their parents. Its whiteouts do not hide them, whatever the order.
    unpacked: BTreeSet<PathBuf>,
}

impl OnTop<'_> {
    fn hide(&self, path: &Path) -> io::Result<()> {
        if !self.unpacked.contains(path) {
            paths::remove(path)
        } else if paths::is_dir(path) {
            self.hide_content(path)
        } else {
            Ok(())
        }
    }

    fn hide_content(&self, directory: &Path) -> io::Result<()> {
        list(directory)?.iter().try_for_each(|path| self.hide(path))
    }
}

impl Destination for OnTop<'_> {
    const KEEPS_OWNERS: bool = true;

    fn place(&mut self, path: &Path) -> io::Result<Option<PathBuf>> {
        let parents = if Whiteout::parse(path)?.is_some() { Parents::Require } else { Parents::Create };
        let Some(target) = resolve(self.root, path, parents)?.filter(|target| target != self.root) else { return Ok(None) };
        match Whiteout::parse(&target)? {
            Some(Whiteout::Path(path)) => self.hide(&path).map(|()| None),
            Some(Whiteout::Opaque(directory)) => self.hide_content(&directory).map(|()| None),
            None => {
                for path in target.ancestors() {
                    if !self.unpacked.insert(path.to_owned()) {
                        break;
                    }
                }
                Ok(Some(target))
            }
        }
    }

    fn find(&mut self, path: &Path) -> io::Result<PathBuf> {
        let found = resolve(self.root, path, Parents::Require)?.filter(|found| found.symlink_metadata().is_ok());
        found.ok_or_else(|| io::Error::other(format!("it is a hard link to {path:?}, which is not in the image")))
    }

    fn remove(&mut self, target: &Path) -> io::Result<()> {
        paths::remove(target)
    }
}

/// Unpacks a layer into the new directory `root`, as a lower directory of overlayfs.
///
/// Gives up and returns `false` if the result would depend on the layers below, because the layer uses a directory or links
/// to a file for which it has no entry.
pub(crate) fn unpack_alone(tar: &mut dyn Read, root: &Path) -> io::Result<bool> {
    paths::create_dir(root)?;
    let mut layer = Alone { root, whiteouts: Vec::new(), needs_lower: false };
    let unpacked = untar::unpack(tar, &mut layer);
    if layer.needs_lower {
        return Ok(false);
    }
    unpacked?;
    for path in layer.whiteouts {
        // Resolved again, because a later entry may have replaced a parent.
        let Some(path) = resolve(root, &path, Parents::Require)? else { continue };
        let Some(Whiteout::Path(target) | Whiteout::Opaque(target)) = Whiteout::parse(&path)? else { continue };
        if target == root {
            // overlayfs ignores an opaque root directory.
            return Ok(false);
        } else if paths::is_dir(&target) {
            make_opaque(&target)?;
        } else if target.symlink_metadata().is_err() {
            make_whiteout(&target)?;
        }
    }
    Ok(true)
}

struct Alone<'a> {
    root: &'a Path,
    whiteouts: Vec<PathBuf>,
    needs_lower: bool,
}

impl Alone<'_> {
    /// Stops the unpacking if the layer lacks the path.
    fn require(&mut self, found: Option<PathBuf>) -> io::Result<PathBuf> {
        self.needs_lower = found.is_none();
        found.ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Destination for Alone<'_> {
    const KEEPS_OWNERS: bool = true;

    fn place(&mut self, path: &Path) -> io::Result<Option<PathBuf>> {
        let target = self.require(resolve(self.root, path, Parents::Require)?)?;
        if Whiteout::parse(path)?.is_some() {
            self.whiteouts.push(path.to_owned());
            return Ok(None);
        }
        Ok(Some(target).filter(|target| target != self.root))
    }

    fn find(&mut self, path: &Path) -> io::Result<PathBuf> {
        self.require(resolve(self.root, path, Parents::Require)?.filter(|found| found.symlink_metadata().is_ok()))
    }

    fn remove(&mut self, target: &Path) -> io::Result<()> {
        paths::remove(target)
    }
}

pub(crate) fn make_opaque(directory: &Path) -> io::Result<()> {
    xattr::set(directory, "trusted.overlay.opaque", b"y")
}

pub(crate) fn make_whiteout(path: &Path) -> io::Result<()> {
    Ok(mknod(path, SFlag::S_IFCHR, Mode::empty(), 0)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_resolve_inside_the_root() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().join("root");
        fs::create_dir_all(root.join("var")).unwrap();
        for (link, target) in [("run", "/run"), ("lock", "run/../lock"), ("up", "../../.."), ("loop", "/var/loop")] {
            symlink(target, root.join("var").join(link)).unwrap();
        }
        let find = |path: &str, parents| resolve(&root, Path::new(path), parents);
        assert_eq!(find("var/run/pid", Parents::Require).unwrap(), None);
        for (path, expected) in
            [("var/run/pid", "run/pid"), ("./var/lock/a", "lock/a"), ("/var/up/a", "a"), ("var/run", "var/run"), ("./", "")]
        {
            assert_eq!(find(path, Parents::Create).unwrap(), Some(root.join(expected)));
            assert_eq!(find(path, Parents::Require).unwrap(), Some(root.join(expected)));
        }
        assert!(find("var/loop/a", Parents::Create).unwrap_err().to_string().contains("loop of symbolic links"));
    }
}
