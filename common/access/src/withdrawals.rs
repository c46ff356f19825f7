//! How agents keep copies of the masters' signed record of withdrawn access, and hand them back after a restore.
//!
//! The leader's actor [`ACTOR`](crate::messages::ACTOR) serves this protocol. To an agent, a record is opaque but for its header.

use std::time::Duration;

use libprocess::{Reply, Wire};
use mesos_protocol::{ids::ClusterId, values::Blob};
use serde::{Deserialize, Serialize};

/// The record's name in the work directory of a master or an agent.
pub const FILE: &str = "withdrawn-access";

/// The leader answers a [`Request::Watch`] after this time even if nothing has changed.
pub const WATCH_INTERVAL: Duration = Duration::from_secs(60);

pub const MAX_HEADER_BYTES: usize = 1024;

/// Why restored masters refuse logins and passwords.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "the masters were restored from a backup, and admit no user until an agent has told them whose access was withdrawn since; \
     start an agent of the cluster, or if none will return, run `mesos drain mark-gone` for each on a master's host"
)]
pub struct UsersHeld;

/// Sent by position: add variants at the end, and change none. The agent retries.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.access.withdrawals", version = 1)]
pub enum Request {
    /// `cluster_id` is the agent's, and `header` that of its copy. It is empty without a copy.
    Watch { cluster_id: ClusterId, header: Blob, reply: Reply<Answer> },
    /// Follows [`Answer::Submit`].
    Submit { record: Blob, reply: Reply<Answer> },
}

/// What the agent does with its copy. Sent by position.
#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    /// It watches again after this time.
    Keep(Duration),
    /// The copy is from before a restore, so the masters may lack some of it.
    Submit,
    Replace(Blob),
}

/// The first line of a record.
pub fn header(record: &[u8]) -> &[u8] {
    record.split(|byte| *byte == b'\n').next().unwrap_or_default()
}
