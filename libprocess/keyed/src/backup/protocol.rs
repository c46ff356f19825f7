//! The messages to a [depot](super::depot). The encoding is positional: only append variants.

use std::{collections::BTreeSet, net::SocketAddr};

use libprocess::prelude::*;
use libprocess_raft::table::Rows;
use serde_bytes::ByteBuf;

use super::Record;

/// Errors are sent as their texts. Types have their stored names.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.depot", version = 1)]
pub(crate) enum ToDepot {
    /// From the coordinator of the backup with this id.
    Save { backup: String, step: Step, reply: Reply<Result<Saved, String>> },
    /// Asks for the files that a restore has put into a type's directory.
    List { name: String, reply: Reply<Result<Held, String>> },
    /// Reads one of those.
    Read { name: String, number: u32, offset: u64, length: u32, reply: Reply<Result<ByteBuf, String>> },
}

/// A type and one of its partitions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct FileId {
    pub(crate) name: String,
    pub(crate) number: u32,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Only gets [`Saved::Part`], and shows that the coordinator is alive.
    Ping,
    /// Creates the directories of these types.
    Begin(Vec<String>),
    /// Replaces any earlier file.
    Create {
        file: FileId,
        partitions: u32,
    },
    /// Writes the next rows of an export at the partition's owner.
    Pull {
        file: FileId,
        owner: SocketAddr,
        export: u64,
        is_first: bool,
    },
    Write(FileId, Record),
    End(Result<(), String>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Saved {
    /// The number of the part that the depot writes.
    Part(u32),
    /// Has the marks among the rows, or why the owner has sent none.
    Pulled(Result<Pulled, String>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Pulled {
    pub(crate) marks: Rows,
    pub(crate) is_complete: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Held {
    pub(crate) instance: u32,
    /// The id of the backup, if that has several parts.
    pub(crate) backup: Option<String>,
    pub(crate) numbers: BTreeSet<u32>,
}
