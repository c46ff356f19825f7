//! Volumes of files that the framework can replace while the container runs.
//!
//! They are in a tmpfs that only the agent writes to. As under a kubelet, each name is a link into `..data`, and that link
//! moves to a new directory, so all files of a volume change at once.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    hash::{DefaultHasher, Hash, Hasher},
    io,
    os::unix::fs::{PermissionsExt, chown, symlink},
    path::{Path, PathBuf},
};

use libprocess::collections::Collect;
use nix::mount::{MntFlags, umount2};
use serde::{Deserialize, Serialize};

use crate::{
    dir::{Dir, Node},
    isolator::refuse,
    mounts::{self, Mount, Source},
    record::cannot,
};

const CURRENT: &str = "..data";
const NEXT: &str = "..data_tmp";
const TMPFS_OPTIONS: &str = "mode=700,size=8m,nr_inodes=4096";

/// By their mount points.
pub(crate) type Volumes = BTreeMap<String, Files>;
/// By their paths in the volume. The empty path makes the volume a single file, which never changes.
type Files = BTreeMap<String, File>;

#[derive(Hash, Deserialize)]
pub(crate) struct File {
    mode: u32,
    content: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Store {
    /// It has one entry for each target, named by its index.
    pub(super) directory: PathBuf,
    pub(super) targets: Vec<String>,
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl Store {
    fn entries(&self) -> impl Iterator<Item = (&String, PathBuf)> {
        self.targets.iter().enumerate().map(|(index, target)| (target, self.directory.join(index.to_string())))
    }

    pub(super) fn mounts(&self) -> impl Iterator<Item = Mount> {
        self.entries().map(|(target, path)| Mount { source: Source::Sealed(path), target: target.into(), read_only: false })
    }

    pub(crate) fn create(&self, volumes: &Volumes) -> io::Result<()> {
        fs::create_dir_all(&self.directory).map_err(cannot("create", &self.directory))?;
        mounts::mount_new("tmpfs", &self.directory, mounts::DATA_ONLY, TMPFS_OPTIONS)?;
        self.update(volumes)
    }

    pub(crate) fn update(&self, volumes: &Volumes) -> io::Result<()> {
        for (target, path) in self.entries() {
            let Some(files) = volumes.get(target) else { continue };
            let written = match files.get("") {
                Some(_) if path.exists() => Ok(()),
                Some(file) => self.write(&path, file),
                None => self.replace(&path, files),
            };
            written.map_err(cannot("write the files of", Path::new(target)))?;
        }
        Ok(())
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
        // This fails if it is not mounted.
        let _ = umount2(&self.directory, MntFlags::MNT_DETACH);
        unless_missing(fs::remove_dir_all(&self.directory)).map_err(cannot("remove", &self.directory))
    }

    fn write(&self, path: &Path, file: &File) -> io::Result<()> {
        fs::write(path, &file.content)?;
        chown(path, Some(self.uid), Some(self.gid))?;
        fs::set_permissions(path, Permissions::from_mode(file.mode & 0o777))
    }

    fn replace(&self, volume: &Path, files: &Files) -> io::Result<()> {
        let is_invalid =
            |path: &&String| path.starts_with("..") || path.split('/').any(|name| matches!(name, "" | "." | ".."));
        if let Some(path) = files.keys().find(is_invalid) {
            return refuse(format!("{path:?} is not a plain relative path"));
        }
        let mut hasher = DefaultHasher::new();
        files.hash(&mut hasher);
        let version = PathBuf::from(format!("..{:016x}", hasher.finish()));
        if fs::read_link(volume.join(CURRENT)).ok().as_ref() != Some(&version) {
            fs::create_dir_all(volume)?;
            fs::set_permissions(volume, Permissions::from_mode(0o755))?;
            let root = Dir::root(volume)?;
            root.create(&version, Node::Directory(0o755), None)?;
            for (path, file) in files {
                root.create(version.join(path).parent().unwrap_or(&version), Node::Directory(0o755), None)?;
                self.write(&volume.join(&version).join(path), file)?;
            }
            unless_missing(fs::remove_file(volume.join(NEXT)))?;
            symlink(&version, volume.join(NEXT))?;
            fs::rename(volume.join(NEXT), volume.join(CURRENT))?;
        }

        let mut unlinked = files.keys().filter_map(|path| path.split('/').next()).collect_set();
        for entry in fs::read_dir(volume)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_wanted = unlinked.remove(name.as_str()) || name == CURRENT || Path::new(&name) == version;
            // Other entries are the mount points of further volumes.
            if !is_wanted && (name.starts_with("..") || entry.file_type()?.is_symlink()) {
                fs::remove_dir_all(entry.path())?;
            }
        }
        unlinked.iter().try_for_each(|name| symlink(Path::new(CURRENT).join(name), volume.join(name)))
    }
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use nix::unistd::{getgid, getuid};

    use super::*;

    #[test]
    fn update_replaces_all_files_and_stays_inside() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store {
            directory: directory.path().into(),
            targets: vec!["/v".into()],
            uid: getuid().into(),
            gid: getgid().into(),
        };
        let update = |path: &str| {
            let files = [(path.to_owned(), File { mode: 0o644, content: path.into() })];
            store.update(&[("/v".to_owned(), files.into())].into())
        };
        update("old").unwrap();
        update("a/b").unwrap();
        for path in ["../x", "a/../../../x", "..data", directory.path().join("x").to_str().unwrap()] {
            assert!(update(path).is_err(), "{path}");
        }
        assert_eq!(fs::read_to_string(directory.path().join("0/a/b")).unwrap(), "a/b");
        assert_eq!(fs::read_dir(directory.path().join("0")).unwrap().count(), 3);
    }
}
