//! Gossip messages.
//!
//! Losing one is harmless: every ping carries a digest, and a mismatch triggers a full comparison.

use std::net::SocketAddr;

use libprocess_wire::{Name, NodeIncarnation};
use serde::{Deserialize, Serialize};

use super::MemberState;
use crate::{Role, Wire};

/// A node's membership record. The greater of two records wins, so a node refutes a suspect or down state by raising its
/// incarnation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) node: SocketAddr,
    pub(crate) life: NodeIncarnation,
    pub(crate) role: Role,
    /// Starts at the join time in microseconds since the Unix epoch, so that a later incarnation is greater.
    pub(crate) incarnation: u64,
    pub(crate) state: MemberState,
}

impl Record {
    /// Whether this record overrides `other`.
    pub(crate) fn beats(&self, other: &Record) -> bool {
        (self.incarnation, self.state, self.life) > (other.incarnation, other.state, other.life)
    }
}

/// A position in a node's entry log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) epoch: u64,
    pub(crate) seq: u64,
}

/// The kind of a registration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub(crate) enum Kind {
    /// One holder in the cluster.
    Name,
    /// Any number of members.
    Group,
}

/// Identifies an actor's registration under a name or in a group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct EntryKey {
    pub(crate) kind: Kind,
    pub(crate) key: Name,
    pub(crate) actor: Name,
}

/// A registration of one actor incarnation, owned by its node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) key: EntryKey,
    /// The actor's incarnation counter, within the owning node's incarnation.
    pub(crate) counter: u64,
    /// Registration time, in microseconds since the Unix epoch.
    pub(crate) since: u64,
}

/// One change in a node's entry log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    Put(Entry),
    Removed(EntryKey),
}

/// The changes in a node's log after `from` and up to `to`, except superseded ones.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Delta {
    pub(crate) owner: SocketAddr,
    pub(crate) life: NodeIncarnation,
    pub(crate) epoch: u64,
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// The sender's latest sequence number.
    pub(crate) head: u64,
    pub(crate) changes: Vec<(u64, Change)>,
}

/// A node's record and the known position in its entry log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) record: Record,
    pub(crate) place: Place,
}

/// A message of the gossip protocol.
#[derive(Clone, Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.members", version = 1)]
pub(crate) enum Gossip {
    /// A liveness probe, answered by `Pong`.
    Ping { me: Record, digest: u64 },
    /// The reply to `Ping`.
    Pong { me: Record, digest: u64 },
    /// Requests an indirect ping of `target`. Answered by `Reached` on success.
    PingFor { me: Record, target: SocketAddr },
    /// The target of an indirect ping replied.
    Reached { target: SocketAddr },
    /// New changes, or state that the receiver seems to lack.
    Update { records: Vec<Record>, deltas: Vec<Delta> },
    /// Sent when digests differ: the sender's summaries for the addresses after `after` and up to `until`, in order.
    Compare { after: Option<SocketAddr>, until: Option<SocketAddr>, known: Vec<Summary> },
    /// Requests the changes in `owner`'s log after `place`.
    Pull { owner: SocketAddr, life: NodeIncarnation, place: Place },
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutations;

    #[test]
    fn mutated_gossip_is_read_or_refused() {
        mutations::mutate(&mutations::from_hex(include_str!("gossip.txt")), mutations::reads::<Gossip>);
    }

    #[test]
    fn protocol_has_a_layout() {
        crate::WireType::of::<Gossip>().layout().unwrap();
    }
}
