//! Keeps what HAProxy has accepted of the operator's certificate files. While it refuses a replaced file, it is given a copy of
//! the earlier one, so that the file holds up neither requests nor changes of the backends.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use libprocess::os::{Durability, FileAccess, replace_file};

use super::stamps::files_of;

/// The files of one value of HAProxy's keyword `crt`.
#[derive(PartialEq, Eq)]
pub(super) struct Contents {
    is_directory: bool,
    by_name: BTreeMap<OsString, Vec<u8>>,
}

impl Contents {
    pub(super) fn read(path: &str) -> Contents {
        let files = files_of(Path::new(path)).into_iter();
        let by_name = files.filter_map(|file| Some((file.file_name()?.to_owned(), fs::read(&file).ok()?))).collect();
        Contents { is_directory: Path::new(path).is_dir(), by_name }
    }
}

fn root(haproxy_config: &Path) -> PathBuf {
    let root = haproxy_config.with_added_extension("fallback");
    std::path::absolute(&root).unwrap_or(root)
}

/// It exists only while HAProxy uses the copy of `path`.
pub(super) fn directory_for(haproxy_config: &Path, path: &str) -> PathBuf {
    root(haproxy_config).join(format!("{:08x}", crc32fast::hash(path.as_bytes())))
}

/// The contents stay in memory until they are needed.
pub(super) struct Fallback {
    haproxy_config: PathBuf,
    accepted: BTreeMap<String, Contents>,
}

impl Fallback {
    pub(super) fn new(haproxy_config: &Path) -> Fallback {
        Fallback { haproxy_config: haproxy_config.to_owned(), accepted: BTreeMap::new() }
    }

    /// If `path` has changed since HAProxy accepted it, writes a copy of what it accepted, and returns the copy's path.
    pub(super) fn substitute(&self, path: &str) -> io::Result<Option<String>> {
        let Some(accepted) = self.accepted.get(path).filter(|accepted| **accepted != Contents::read(path)) else {
            return Ok(None);
        };
        let directory = directory_for(&self.haproxy_config, path);
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        for (name, bytes) in &accepted.by_name {
            replace_file(&directory.join(name), bytes, FileAccess::Private, Durability::Synced)?;
        }
        let copy = match Path::new(path).file_name() {
            Some(name) if !accepted.is_directory => directory.join(name),
            _ => directory,
        };
        Ok(Some(copy.to_string_lossy().into_owned()))
    }

    /// Records that HAProxy runs with the `loaded` paths, and with the copies of the `substituted` ones.
    pub(super) fn record(&mut self, loaded: BTreeMap<String, Contents>, substituted: &BTreeSet<String>) {
        self.accepted.retain(|path, _| substituted.contains(path));
        self.accepted.extend(loaded);
        let used = Vec::from_iter(substituted.iter().map(|path| directory_for(&self.haproxy_config, path)));
        for entry in fs::read_dir(root(&self.haproxy_config)).into_iter().flatten().flatten() {
            if !used.contains(&entry.path())
                && let Err(error) = fs::remove_dir_all(entry.path())
            {
                tracing::warn!(%error, "cannot remove {}", entry.path().display());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_lasts_until_a_new_file_is_accepted() {
        let root = tempfile::tempdir().unwrap();
        let (config, path) = (root.path().join("haproxy.cfg"), format!("{}/cert.pem", root.path().display()));
        let loaded = || BTreeMap::from([(path.clone(), Contents::read(&path))]);
        let mut fallback = Fallback::new(&config);
        fs::write(&path, "good").unwrap();
        fs::write(format!("{path}.key"), "its key").unwrap();
        assert_eq!(fallback.substitute(&path).unwrap(), None);
        fallback.record(loaded(), &BTreeSet::new());
        assert_eq!(fallback.substitute(&path).unwrap(), None);

        fs::remove_file(&path).unwrap();
        for _ in 0..2 {
            let copy = fallback.substitute(&path).unwrap().unwrap();
            fallback.record(BTreeMap::new(), &BTreeSet::from([path.clone()]));
            assert_eq!([fs::read(&copy).unwrap(), fs::read(format!("{copy}.key")).unwrap()], [&b"good"[..], b"its key"]);
        }

        fs::write(&path, "better").unwrap();
        fallback.record(loaded(), &BTreeSet::new());
        assert!(!directory_for(&config, &path).exists());
    }
}
