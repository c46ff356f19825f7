//! The messages between replicas. The encoding is positional: only add variants, at the end.

use std::net::SocketAddr;

use libprocess::{Reply, Wire};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::{
    table::Rows,
    types::{Entry, LogId, Origin, Schema, Vote},
};

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.raft", version = 1)]
pub(crate) enum Rpc {
    Identify(Reply<Identity>),
    /// Reads part of the snapshot file.
    Download {
        offset: u64,
        reply: Reply<Result<Chunk, Rejection>>,
    },
    /// A request for the member `to` of `group`. A blank node with that id takes it as an invitation.
    Raft {
        group: u64,
        to: u64,
        request: Request,
        reply: Reply<Result<Response, Rejection>>,
    },
}

/// Asks for the text of the layouts of a replica's commands and snapshots.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.raft.layouts", version = 1)]
pub(crate) struct GetLayouts(pub(crate) Reply<String>);

/// Asks for a digest of the state at the next membership entry.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.raft.digest", version = 1)]
pub(crate) struct GetDigest(pub(crate) Reply<Digest>);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Digest {
    /// Of this library and of the command type. Other versions may encode the same state differently.
    pub(crate) version: String,
    pub(crate) index: u64,
    /// The CRC-32 of the snapshot, and of the rows that were asked for.
    pub(crate) checksum: u32,
}

/// Like [`GetDigest`], but also for some rows of the table, from a key on.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.raft.table_digest", version = 1)]
pub(crate) struct GetTableDigest {
    pub(crate) start: ByteBuf,
    pub(crate) reply: Reply<TableDigest>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TableDigest {
    pub(crate) digest: Digest,
    /// The key from which the next comparison goes on. `None` after the last row.
    pub(crate) next: Option<ByteBuf>,
}

/// Copies a replica's table. The member that copies chooses the id.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.raft.table", version = 1)]
pub(crate) enum CopyTable {
    Pull { id: u64, is_first: bool, reply: Reply<Result<Pulled, Rejection>> },
    End { id: u64 },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Pulled {
    pub(crate) rows: Rows,
    /// If the copy is complete with these rows, the snapshot that it equals.
    pub(crate) image: Option<ByteBuf>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) id: u64,
    pub(crate) advertised: SocketAddr,
    pub(crate) schema: Schema,
    /// The group that the node holds or is downloading.
    pub(crate) group: Option<u64>,
    /// The checksum of its own seed, or of the seed of the group that it holds.
    pub(crate) seed: Option<u32>,
    /// False while it is joining, shutting down or unhealthy.
    pub(crate) available: bool,
}

impl Identity {
    /// Whether the node has data that joining this group would destroy.
    pub(crate) fn conflicts_with(&self, origin: Origin) -> bool {
        self.group.is_some_and(|group| group != origin.group) || self.seed.is_some_and(|seed| Some(seed) != origin.seed)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Chunk {
    /// The last entry and the size of the whole snapshot.
    pub(crate) extent: (Option<LogId>, u64),
    #[serde(with = "serde_bytes")]
    pub(crate) bytes: Vec<u8>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Append {
        vote: Vote,
        previous: Option<LogId>,
        committed: Option<LogId>,
        entries: Vec<Entry>,
    },
    Vote {
        vote: Vote,
        last: Option<LogId>,
        pre_vote: bool,
        transfer: bool,
    },
    /// Download the sender's snapshot, which ends at `last`, and install it.
    Install {
        vote: Vote,
        last: Option<LogId>,
    },
    Transfer {
        vote: Vote,
        to: u64,
        last: Option<LogId>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Done,
    Partial(Option<LogId>),
    Conflict,
    /// The receiver's vote: the reply to `Install`, and to `Append` from a deposed leader.
    CurrentVote(Vote),
    Ballot {
        vote: Vote,
        last: Option<LogId>,
        granted: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("a different node answers at this address")]
    WrongNode,
    #[error("the sender is not a member of the group")]
    NotMember,
    #[error("it is joining the group")]
    Joining,
    #[error("{0}")]
    Unavailable(String),
}

impl Rejection {
    pub(crate) fn unavailable(cause: impl ToString) -> Self {
        Rejection::Unavailable(cause.to_string())
    }
}
