//! The records that are stored and sent, and their conversions to openraft's types.
//!
//! Their encoding is positional and must not change. They are separate from openraft's so that upgrading it changes no format.

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    sync::Arc,
};

use libprocess::collections::Collect;
use openraft::{
    BasicNode, EntryPayload,
    type_config::alias::{EntryOf, LogIdOf, VoteOf},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

openraft::declare_raft_types!(
    pub(crate) Types:
        D = Command,
        R = Output,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = crate::runtime::Runtime,
);

pub(crate) type Raft = openraft::Raft<Types, crate::machine::Applier>;
pub(crate) type Metrics = openraft::RaftMetrics<Types>;

/// An id that no member has.
pub(crate) const NOBODY: u64 = 0;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Command {
    pub(crate) version: u16,
    pub(crate) bytes: Arc<ByteBuf>,
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The result of a command. It stays in the process, but openraft requires serde and `Sync`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Output {
    #[serde(skip)]
    pub(crate) value: Option<Mutex<Box<dyn Any + Send>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LogId {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

impl From<LogIdOf<Types>> for LogId {
    fn from(id: LogIdOf<Types>) -> Self {
        LogId { term: id.leader_id.term, index: id.index }
    }
}

impl From<LogId> for LogIdOf<Types> {
    fn from(id: LogId) -> Self {
        Self::new_term_index(id.term, id.index)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vote {
    pub(crate) term: u64,
    pub(crate) candidate: u64,
    pub(crate) elected: bool,
}

impl From<VoteOf<Types>> for Vote {
    fn from(vote: VoteOf<Types>) -> Self {
        Vote { term: vote.leader_id.term, candidate: vote.leader_id.voted_for, elected: vote.committed }
    }
}

impl From<Vote> for VoteOf<Types> {
    fn from(vote: Vote) -> Self {
        Self { committed: vote.elected, ..Self::new(vote.term, vote.candidate) }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Membership {
    /// Two sets during a joint consensus, otherwise one.
    pub(crate) voters: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    pub(crate) addresses: BTreeMap<u64, String>,
}

impl Membership {
    pub(crate) fn of_voters(addresses: BTreeMap<u64, String>) -> Self {
        Membership { voters: vec![addresses.keys().copied().collect()], addresses }
    }

    pub(crate) fn to_openraft(&self) -> io::Result<openraft::Membership<u64, BasicNode>> {
        if self.voters.is_empty() {
            return Ok(openraft::Membership::default());
        }
        let nodes = self.addresses.iter().map(|(id, address)| (*id, BasicNode::new(address))).collect_map();
        openraft::Membership::new(self.voters.clone(), nodes).map_err(io::Error::other)
    }
}

impl From<&openraft::Membership<u64, BasicNode>> for Membership {
    fn from(membership: &openraft::Membership<u64, BasicNode>) -> Self {
        let addresses = membership.nodes().map(|(id, node)| (*id, node.addr.clone())).collect();
        Membership { voters: membership.get_joint_config().clone(), addresses }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Payload {
    Blank,
    Command(Command),
    Membership(Membership),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: LogId,
    pub(crate) payload: Payload,
}

impl Entry {
    pub(crate) fn command(&self) -> Option<&Command> {
        match &self.payload {
            Payload::Command(command) => Some(command),
            _ => None,
        }
    }

    /// Approximate bytes in memory.
    pub(crate) fn size(&self) -> usize {
        size_of::<Self>() + self.command().map_or(0, |command| command.bytes.len())
    }

    /// Its size with that of its allocations and of its place in the log.
    pub(crate) fn footprint(&self) -> usize {
        self.size() + 160
    }

    pub(crate) fn to_openraft(&self) -> io::Result<EntryOf<Types>> {
        let payload = match &self.payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Command(command) => EntryPayload::Normal(command.clone()),
            Payload::Membership(membership) => EntryPayload::Membership(membership.to_openraft()?),
        };
        Ok(openraft::Entry { log_id: self.id.into(), payload })
    }
}

impl From<EntryOf<Types>> for Entry {
    fn from(entry: EntryOf<Types>) -> Self {
        let payload = match entry.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(command) => Payload::Command(command),
            EntryPayload::Membership(membership) => Payload::Membership((&membership).into()),
        };
        Entry { id: entry.log_id.into(), payload }
    }
}

/// Identifies a group; fixed when it is formed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) group: u64,
    /// The checksum of the seed that the group started from.
    pub(crate) seed: Option<u32>,
}

/// The name and version of the application's command type.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Schema {
    pub(crate) name: String,
    pub(crate) version: u16,
}
