//! What the masters' log holds about uploads. It is stored as JSON.

use std::collections::BTreeSet;

use mesos_protocol::uploads::FileId;
use serde::{Deserialize, Serialize};

/// The files that a majority of the masters has stored.
pub(crate) type Catalogue = BTreeSet<FileId>;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Edit {
    Add(Vec<FileId>),
    Remove(Vec<FileId>),
}

impl Edit {
    pub(crate) fn apply(self, catalogue: &mut Catalogue) {
        match self {
            Edit::Add(files) => catalogue.extend(files),
            Edit::Remove(files) => {
                for file in &files {
                    catalogue.remove(file);
                }
            }
        }
    }
}
