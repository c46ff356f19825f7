//! Remembers what the programs of the service's revisions could read, so that the scheduler can refuse a rollback to one that
//! cannot start on this volume any more.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use libprocess::{os::files::Disk, prelude::*};
use libprocess_keyed::data_versions::{DELETED, DataVersions, ITEMS, PARTITIONS};

const FILE: &str = "revisions-1.json";
/// More than the scheduler keeps.
const MAX_REVISIONS: usize = 100;

pub(crate) struct Revisions {
    path: PathBuf,
    readable: BTreeMap<u64, DataVersions>,
}

impl Revisions {
    /// Call it before the site is opened in `directory`.
    pub(crate) async fn open(disk: &dyn Disk, directory: &Path, current: u64) -> io::Result<Revisions> {
        let path = directory.join(FILE);
        let mut readable = BTreeMap::new();
        match disk.read(&path).await {
            Ok(bytes) => match serde_json::from_slice(&bytes) {
                Ok(stored) => readable = stored,
                Err(error) => {
                    tracing::warn!("{} is damaged ({error}), so earlier revisions are not checked", path.display())
                }
            },
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            // Only release 0.4.0 leaves replicas without this file.
            Err(_) if has_replicas(disk, directory).await? => {
                readable.insert(current.saturating_sub(1), DataVersions::from([(PARTITIONS.to_owned(), 1)]));
            }
            Err(_) => {}
        }
        Ok(Revisions { path, readable })
    }

    pub(crate) async fn record(&mut self, node: &Node, revision: u64, versions: DataVersions) -> io::Result<()> {
        if self.readable.get(&revision) == Some(&versions) {
            return Ok(());
        }
        let mut readable = self.readable.clone();
        readable.insert(revision, versions);
        if readable.len() > MAX_REVISIONS {
            readable.pop_first();
        }
        node.disk().write_atomic(&self.path, serde_json::to_vec(&readable)?).await?;
        self.readable = readable;
        Ok(())
    }

    /// The last revision whose program cannot read the stored data, and what it cannot read.
    pub(crate) fn last_outdated(&self, stored: &DataVersions) -> Option<(u64, String)> {
        self.readable.iter().rev().find_map(|(revision, readable)| {
            let (name, version) = stored.iter().find(|(name, version)| is_unreadable(readable, name, **version))?;
            let what = match *version {
                DELETED => format!("a record that the {name} were deleted"),
                version => format!("{name} of version {version}"),
            };
            Some((*revision, what))
        })
    }
}

/// The data of a type that the program does not start is no obstacle.
fn is_unreadable(readable: &DataVersions, name: &str, version: u16) -> bool {
    match (readable.get(name), name.strip_suffix(ITEMS)) {
        (Some(own), _) => *own < version,
        (None, Some(type_name)) => readable.contains_key(&format!("{type_name} events")),
        (None, None) => false,
    }
}

async fn has_replicas(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    if !disk.exists(directory).await? {
        return Ok(false);
    }
    for entry in disk.list(directory).await? {
        if entry.is_dir && disk.exists(&directory.join(entry.name).join("manifest.json")).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_items_outdate_the_revisions_that_run_their_type_without_streams() {
        let versions = |names: &[&str]| DataVersions::from_iter(names.iter().map(|name| ((*name).to_owned(), 1)));
        let with_streams = versions(&["chat events", "chat stream items"]);
        let readable = [(1, versions(&["chat events"])), (2, versions(&["user events"])), (3, with_streams.clone())];
        let revisions = Revisions { path: PathBuf::new(), readable: readable.into() };
        assert_eq!(revisions.last_outdated(&versions(&["chat events"])), None);
        assert_eq!(revisions.last_outdated(&with_streams), Some((1, "chat stream items of version 1".to_owned())));
    }
}
