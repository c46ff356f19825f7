//! Keeps a type that was renamed without `stored_as` from starting empty beside its data.
//!
//! A program starts its types one after the other, so a type with data that has not started yet may be removed or merely late.
//! Until all of those have started, a new type forms no partitions, and gets no stored messages.

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use libprocess::os::files::Disk;

use super::{kept_in, tombstone};
use crate::{config::check_name, keyed::KeyedType};

#[derive(Debug, thiserror::Error)]
#[error(
    "the keyed type {new} would start empty, while this program does not start {removed}, which has data; if you have renamed that \
     type, start {new} with Config::new().stored_as(\"{removed}\"), and otherwise with Config::new().unrelated_to(\"{removed}\")"
)]
pub(crate) struct LikelyRename {
    new: Arc<str>,
    removed: String,
}

/// The stored names of the types that have data in a site's directory. The hosts report a failing disk.
pub(crate) async fn types_with_data(disk: &dyn Disk, directory: &Path) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for entry in disk.list(directory).await.unwrap_or_default() {
        let path = directory.join(&entry.name);
        if entry.is_dir
            && check_name(&entry.name).is_ok()
            && matches!(disk.exists(&tombstone(&path)).await, Ok(false))
            && matches!(kept_in(disk, &path).await, Ok(Some(_)))
        {
            names.insert(entry.name);
        }
    }
    names
}

impl KeyedType {
    /// Fails while this type has no data, and could be a type with data that the program has not started.
    pub(crate) fn check_is_no_rename(&self) -> Result<(), LikelyRename> {
        if !self.is_new.load(Relaxed) {
            return Ok(());
        }
        self.check_is_unrelated_to(&self.unstarted_types.lock())
    }

    pub(crate) fn check_is_unrelated_to(&self, removed: &BTreeSet<String>) -> Result<(), LikelyRename> {
        match removed.iter().find(|name| !self.config.unrelated.contains(*name)) {
            Some(name) => Err(LikelyRename { new: self.public_name.clone(), removed: name.clone() }),
            None => Ok(()),
        }
    }
}
