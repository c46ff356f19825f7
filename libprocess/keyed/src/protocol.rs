//! The messages between nodes, and the names of their receivers. The encoding is positional: only append variants.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use libprocess::prelude::*;
use libprocess_raft::table::Batch;
use serde_bytes::ByteBuf;

use crate::{
    KeyPage,
    formats::{Encoded, Format, Formats, Versions},
    state::{
        batch::Overwrite,
        mail::{Fingerprint, Incoming},
    },
    stream::ReadRequest,
};

/// A router sends only to an owner that it has heard of within this time.
pub(crate) const ROUTE_LIFETIME: Duration = secs(1);
pub(crate) const POLL_INTERVAL: Duration = millis(250);
/// A node that takes longer to answer a poll counts as down.
pub(crate) const POLL_TIMEOUT: Duration = secs(2);

/// A backup holds a partition's rounds for at most this long.
pub(crate) const HOLD_TIMEOUT: Duration = millis(400);

/// A replica that is at most this many entries behind has caught up.
const MAX_LAG: u64 = 256;

/// Part of the stored format.
pub(crate) fn partition_of(key: &str, partitions: u32) -> u32 {
    // The multiplication spreads keys whose checksums share their low bits.
    let hash = crc32fast::hash(key.as_bytes()).wrapping_mul(0x9e37_79b1);
    ((u64::from(hash) * u64::from(partitions)) >> 32) as u32
}

pub(crate) fn owner_name(name: &str, partition: u32) -> String {
    format!("{name}.partition-{partition}")
}

pub(crate) fn actor_name(name: &str, key: &str) -> String {
    format!("{name}/{key}")
}

/// A message for a key's actor. The error `NoSuchActor` proves that it was not delivered.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.deliver", version = 1)]
pub(crate) struct Deliver {
    pub(crate) epoch: u64,
    pub(crate) envelope: Envelope,
    /// Gets the actor's reply. If the message has none, it gets no bytes, once the message is in the mailbox.
    pub(crate) reply: Reply<ByteBuf>,
}

/// A request for a key that release 0.4.0 lacks. It is safe to repeat, which the error `NoSuchActor` asks for.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.deliver_extended", version = 1)]
pub(crate) struct DeliverExtended {
    pub(crate) epoch: u64,
    pub(crate) envelope: Envelope,
    pub(crate) purpose: Purpose,
    /// The user whose HTTP request this is. It counts only if the sender has no principal of its own.
    pub(crate) on_behalf_of: String,
    pub(crate) reply: Reply<Verdict>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// A call with an idempotency key.
    Once { id: Arc<str>, fingerprint: Fingerprint },
    /// It has no message. Its reply is an encoded `Result<_, String>`.
    Control(Control),
    /// The same, with a [`RawPage`](crate::stream::RawPage) of the key's stream.
    Read(ReadRequest),
}

/// A request about a key's stored data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Control {
    /// These three reply whether there was anything to change.
    RetryParked,
    DropParked,
    Delete,
    /// Replies with the text of a JSON object.
    Describe {
        with_state: bool,
        /// Only the first page of the inbox.
        is_brief: bool,
    },
    /// Replies with a [`KeyPage`] of all partitions, whatever its key.
    List(KeyRange),
    /// Replies whether the key has stored messages, which may not all be deleted yet.
    DropAll,
    /// Replies with the number of the partition's keys that have had failures, whatever its key.
    RetryAll,
    /// Replies whether the key has changed.
    Import {
        /// As from [`Control::Describe`].
        line: Arc<str>,
        overwrite: Overwrite,
    },
    /// Replies with [`Cleared`].
    Erase,
}

/// How far the owner has come with deleting all rows of a key.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Cleared {
    AwaitsInbox,
    AwaitsReplies,
    AwaitsOutbox,
    AwaitsStream,
    /// The log has the deletions up to this index.
    Done {
        index: u64,
    },
}

/// Asks a host whether its files are free of what a partition has deleted up to a log index. The reply has its instance.
///
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.rewrite", version = 1)]
pub(crate) struct Rewrite {
    pub(crate) partition: u32,
    pub(crate) index: u64,
    pub(crate) may_start: bool,
    pub(crate) reply: Reply<(u32, RewriteStage)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum RewriteStage {
    /// Its replica has not applied the index.
    Behind,
    Pending,
    Running,
    /// Also if it has no replica.
    Done,
}

/// To all hosts of a type, about a key that has blocked a thread or crashed a process.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.parking", version = 1)]
pub(crate) enum Parking {
    Park(Arc<str>, Reply<()>),
    Unpark(Arc<str>),
}

/// From a partition's leader to its successor.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.recent_failures", version = 1)]
pub(crate) struct RecentFailures {
    pub(crate) partition: u32,
    /// By key, oldest first.
    pub(crate) failures: Vec<(Arc<str>, Failure)>,
}

/// Asks a host for the version of its streams' items, if it has streams.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.item_version", version = 1)]
pub(crate) struct GetItemVersion(pub(crate) Reply<Option<u16>>);

/// Why a key's actor has last failed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) reason: String,
    /// Since the Unix epoch.
    pub(crate) time: Duration,
    /// In a row. 0 if a handler has failed.
    pub(crate) failed_starts: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KeyRange {
    pub(crate) prefix: String,
    pub(crate) after: Option<String>,
    pub(crate) limit: usize,
}

/// From the owner that serves a [`Control::List`] to each other one.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.scan", version = 1)]
pub(crate) struct Scan(pub(crate) KeyRange, pub(crate) Reply<Result<KeyPage, String>>);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Verdict {
    Reply(ByteBuf),
    ReplyLost,
    KeyReused,
}

/// From one owner to another. The reply is the last serial that the receiver has stored from the sender.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.ship", version = 1)]
pub(crate) struct Ship(pub(crate) Shipment, pub(crate) Reply<Result<u64, String>>);

/// From an owner to those that ship to it: their callers must send nothing new for this long.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.congested", version = 1)]
pub(crate) struct Congested(pub(crate) Duration);

/// The first stored messages that one partition has for another.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Shipment {
    /// The sender's type and partition.
    pub(crate) type_name: Arc<str>,
    pub(crate) partition: u32,
    pub(crate) formats: Vec<Format>,
    pub(crate) parcels: Vec<Parcel>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Parcel {
    pub(crate) serial: u64,
    pub(crate) key: Arc<str>,
    pub(crate) incoming: Incoming,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Envelope {
    pub(crate) key: Arc<str>,
    pub(crate) message: Encoded,
    pub(crate) has_reply: bool,
    /// The sender is a keyed actor, which a handover may be waiting for.
    pub(crate) is_nested: bool,
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.host", version = 1)]
pub(crate) enum ToHost {
    Report(Reply<Report>),
    /// Has the formats in which the router can send messages, newest first.
    Locate(Vec<Format>, Reply<Location>),
    /// Gets the snapshot of a partition from its leader, for a backup by release 0.4.0.
    Export(u32, Reply<Result<ByteBuf, String>>),
}

/// Asks a host how full its node's volume is. Release 0.4.0 lacks this protocol, and cannot keep partitions on disk.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.usage", version = 1)]
pub(crate) struct GetUsage(pub(crate) Reply<Usage>);

/// In counted bytes, for all types.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Usage {
    pub(crate) used: u64,
    /// `u64::MAX` if there is no limit.
    pub(crate) capacity: u64,
}

impl Usage {
    pub(crate) fn limit(self) -> Option<u64> {
        (self.capacity < u64::MAX).then_some(self.capacity)
    }

    pub(crate) fn free(self) -> Option<u64> {
        Some(self.limit()?.saturating_sub(self.used))
    }
}

/// From a backup to a partition's owner. The backup chooses the ids.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.export", version = 1)]
pub(crate) enum ToExporter {
    Pull {
        export: u64,
        is_first: bool,
        reply: Reply<Result<Batch, String>>,
    },
    /// Holds the rounds, and then starts the export `hold`, which has what the complete `export` lacks of the state.
    Hold {
        export: u64,
        hold: u64,
        reply: Reply<Result<(), String>>,
    },
    /// Succeeds if the hold has lasted until now, and the owner still leads.
    Release {
        hold: u64,
        reply: Reply<Result<Formats, String>>,
    },
    End {
        export: u64,
    },
}

/// What a router learns from one instance.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Location {
    pub(crate) partitions: u32,
    /// The epoch of each partition that it owns.
    pub(crate) owned: BTreeMap<u32, u64>,
    /// The version of messages to send.
    pub(crate) version: Result<u16, String>,
    pub(crate) nodes: Vec<SocketAddr>,
}

/// What an instance tells the others.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) instance: u32,
    pub(crate) instances: u32,
    pub(crate) partitions: u32,
    pub(crate) domain: String,
    pub(crate) versions: Versions,
    pub(crate) is_stopping: bool,
    /// The hosts that answer it, including its own.
    pub(crate) hosts: Vec<Address>,
    /// The partitions that it knows to have formed, anywhere.
    pub(crate) formed: BTreeSet<u32>,
    /// The partitions of which it runs a replica that its program can read.
    pub(crate) readable: BTreeSet<u32>,
    pub(crate) led: BTreeMap<u32, Led>,
}

impl Report {
    pub(crate) fn is_leaving(&self) -> bool {
        self.instance >= self.instances
    }
}

/// A partition, as its leader sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Led {
    pub(crate) term: u64,
    /// A wiped instance is listed twice until it has caught up.
    pub(crate) replicas: Vec<Member>,
    /// The instances that should have a replica. The first should lead.
    pub(crate) wanted: Vec<u32>,
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
    pub(crate) active: u64,
    pub(crate) reminders: u64,
    pub(crate) problem: Option<String>,
}

impl Led {
    pub(crate) fn has_member(&self, instance: u32) -> bool {
        self.replicas.iter().any(|member| member.instance == instance)
    }

    pub(crate) fn involves(&self, instance: u32) -> bool {
        self.has_member(instance) || self.wanted.contains(&instance)
    }

    pub(crate) fn is_healthy(&self, instance: u32) -> bool {
        self.replicas.iter().any(|member| member.instance == instance && member.is_healthy())
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) instance: u32,
    pub(crate) voter: bool,
    pub(crate) reachable: bool,
    pub(crate) lag: Option<u64>,
}

impl Member {
    pub(crate) fn is_healthy(&self) -> bool {
        self.voter && self.reachable && self.lag.is_some_and(|lag| lag <= MAX_LAG)
    }
}
