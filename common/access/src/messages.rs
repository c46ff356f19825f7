//! The protocol of the actor [`ACTOR`] on every master. It is internal to the daemons.
#![doc(hidden)]
#![allow(missing_docs, reason = "public only so that the daemons can share it")]

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use libprocess::{Address, Node, Reply, Wire, http::Credential, time::secs};
use mesos_protocol::values::Blob;
use serde::{Deserialize, Serialize};

use crate::{
    passwords::{Refusal, Verdict},
    policy::Policy,
};

/// On other nodes, the [follower](crate::follower) has this name, and passes local password checks on to a master.
pub const ACTOR: &str = "access";

/// The leader answers a [`Request::Watch`] after this time even if nothing has changed. It grows with the watching nodes, so
/// that the renewals stay cheap.
pub fn watch_interval(watchers: usize) -> Duration {
    secs(30) * (1 + watchers / 2048).min(10) as u32
}

const CHECK_TIMEOUT: Duration = secs(10);

/// Sent by position: add variants at the end, and change none. The caller retries.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.access", version = 1)]
#[non_exhaustive]
pub enum Request {
    /// The leader replies once its policy differs from `known`.
    Watch { known: Option<Version>, reply: Reply<Watched> },
    /// Any master replies. `source` is the address of the client that sent the password.
    CheckPassword { name: String, password: Password, source: IpAddr, reply: Reply<Verdict> },
    /// Asks for the newest format of access entries that this master can apply from the log.
    LogFormat { reply: Reply<u32> },
}

/// `Debug` hides it.
#[derive(Clone, Serialize, Deserialize)]
pub struct Password(pub String);

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// Identifies a policy. Edits are comparable only within one epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// A digest of the cluster id, its latest restore, and the leader's flags.
    pub epoch: u64,
    pub edits: u64,
}

/// Sent by position.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Watched {
    NotLeader,
    Unchanged,
    /// An [`Update`] as JSON.
    Changed(Blob),
}

#[derive(Serialize, Deserialize)]
pub struct Update {
    pub version: Version,
    /// The policy has only the users that were added or changed since the known version.
    pub is_partial: bool,
    pub policy: Policy,
}

/// Asks the actor on the node at `address`.
pub async fn check_password(node: Node, address: SocketAddr, credential: Credential, source: IpAddr) -> Verdict {
    let (name, password) = (credential.principal().to_owned(), Password(credential.secret().to_owned()));
    let actor = node.pid::<Request>(&Address::new(ACTOR, address));
    let verdict = actor.ask(|reply| Request::CheckPassword { name, password, source, reply }, CHECK_TIMEOUT).await;
    verdict.map_err(|error| Refusal::Unavailable(format!("{address} did not answer: {error}")))?
}
