//! The messages between the instances' keepers. The encoding is positional: only append variants.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::prelude::*;

use crate::backup::Record;

/// Errors are sent as their texts. Types have their stored names.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.removed", version = 1)]
pub(crate) enum ToKeeper {
    List(Reply<Result<Listing, String>>),
    /// Starts to read a partition, under an id that the sender chooses. `None` if this instance does not have it.
    Open {
        id: u64,
        name: String,
        partition: u32,
        reply: Reply<Result<Option<Opened>, String>>,
    },
    /// The next record after [`Record::Start`].
    Read {
        id: u64,
        reply: Reply<Result<Record, String>>,
    },
    Delete {
        name: String,
        caller: String,
        reply: Reply<Result<(), String>>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Listing {
    pub(crate) instance: u32,
    pub(crate) started: BTreeSet<String>,
    pub(crate) removed: BTreeMap<String, Kept>,
}

/// What an instance has of a removed type.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Kept {
    /// The replicas here are among the partitions that have formed.
    Replicas { partitions: u32, formed: BTreeSet<u32> },
    /// A restore has brought it, and no program has started the type since.
    Backup,
    /// Its manifest cannot be read, for this reason.
    Unreadable(String),
    /// Only a note that another instance had its data.
    Elsewhere,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Opened {
    Replica { last_entry: (u64, u64), members: u32 },
    Backup { partitions: u32 },
}
