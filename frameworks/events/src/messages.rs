//! What API nodes send to back ends. The messages are encoded by position, so a change needs a new `VERSION`.

use std::{fmt, net::SocketAddr, time::Duration};

use libprocess::prelude::*;
use mesos_protocol::values::Blob;

use crate::{Error, protocol::Mode};

/// A session replies within this time, not counting a read's wait, even if Kafka does not.
pub(crate) const REPLY_TIME: Duration = secs(4);

pub(crate) type Outcome<T> = Reply<Result<T, Error>>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) index: u32,
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// All that a back end needs to start a session's actor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Session {
    /// For a writer, also the id in its records.
    pub(crate) id: u64,
    pub(crate) mode: Mode,
    pub(crate) partition: Partition,
    /// The offset or sequence number at which its actor starts.
    pub(crate) first: u64,
}

impl Session {
    /// A repeated call that replaces a lost actor finds the same replacement by this name.
    pub(crate) fn actor(&self) -> String {
        match self.mode {
            Mode::Read => format!("reader-{:016x}", self.id),
            Mode::Write => format!("writer-{:016x}-{}", self.id, self.first),
        }
    }
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.events.backend", version = 1)]
pub(crate) enum ToBackend {
    /// Replies with the number of a topic's partitions.
    Partitions { id: u64, topic: String, create: bool, reply: Outcome<u32> },
    /// Replies with a partition's first offset and its end.
    Offsets { id: u64, partition: Partition, reply: Outcome<(u64, u64)> },
    /// Starts the actor unless it runs, and replies with its node.
    Open { session: Session, reply: Outcome<SocketAddr> },
}

impl ToBackend {
    /// The session by which the router chooses a back end.
    pub(crate) fn routing_key(&self) -> u64 {
        match self {
            ToBackend::Partitions { id, .. } | ToBackend::Offsets { id, .. } => *id,
            ToBackend::Open { session, .. } => session.id,
        }
    }
}

/// An encrypted event in Kafka.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) offset: u64,
    pub(crate) value: Blob,
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.events.reader", version = 1)]
pub(crate) enum ToReader {
    Read { offset: u64, max: usize, wait: Duration, reply: Outcome<Vec<Record>> },
    Acknowledge { offset: u64, reply: Outcome<()> },
    Dispose,
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.events.writer", version = 1)]
pub(crate) enum ToWriter {
    /// The records are numbered from `first`. With `acknowledge`, the reply waits until they and all before them are in Kafka.
    Write { first: u64, records: Vec<Blob>, acknowledge: bool, reply: Outcome<()> },
    /// Ends the session once its buffer is empty.
    Dispose,
}
