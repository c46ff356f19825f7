//! Notices that a certificate file was replaced.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// The files that HAProxy reads for the keyword `crt`: those of a directory, or one file and its separate key.
pub(super) fn files_of(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned(), path.with_added_extension("key")] };
    let mut files = Vec::from_iter(entries.flatten().map(|entry| entry.path()));
    files.sort();
    files
}

/// It follows symbolic links, as ACME clients make them.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Stamp {
    file: PathBuf,
    inode: u64,
    bytes: u64,
    /// In seconds and nanoseconds. Unlike the time of modification, a copy cannot preserve it.
    changed: (i64, i64),
}

/// The state of some certificates at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Stamps {
    paths: Vec<PathBuf>,
    stamps: Vec<Stamp>,
}

impl Stamps {
    pub(super) fn of(paths: Vec<PathBuf>) -> Stamps {
        let stamps = paths.iter().flat_map(|path| files_of(path)).filter_map(|file| {
            let metadata = fs::metadata(&file).ok()?;
            let changed = (metadata.ctime(), metadata.ctime_nsec());
            Some(Stamp { file, inode: metadata.ino(), bytes: metadata.len(), changed })
        });
        Stamps { stamps: stamps.collect(), paths }
    }

    /// The state of the same certificates now, if it differs.
    pub(super) fn changed(&self) -> Option<Stamps> {
        Some(Stamps::of(self.paths.clone())).filter(|current| current != self)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn notices_keys_links_and_directories() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        fs::create_dir(path("all")).unwrap();
        fs::write(path("target"), "1").unwrap();
        symlink(path("target"), path("cert.pem")).unwrap();
        let mut stamps = Stamps::of(vec![path("cert.pem"), path("all")]);
        for written in ["target", "cert.pem.key", "all/a.pem"] {
            assert_eq!(stamps.changed(), None);
            fs::write(path(written), "longer").unwrap();
            stamps = stamps.changed().expect(written);
        }
        fs::write(path("unrelated"), "").unwrap();
        assert_eq!(stamps.changed(), None);
    }
}
