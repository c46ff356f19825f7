//! What a sender's certificate says about it. The transport writes and parses certificates.

use std::{net::IpAddr, time::Duration};

/// What a join token grants. Every certificate that descends from the token repeats it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Claims {
    pub(crate) principal: String,
    /// When the token was created, in milliseconds since the Unix epoch. A revocation covers the tokens before it.
    pub(crate) token_issued: u64,
    /// The only IP address that the node may advertise. Without it, a node gets the address that it sends from.
    pub(crate) address: Option<IpAddr>,
    /// Whether the token was exchanged for a password. Masters of 0.3.0 do not record this.
    pub(crate) is_login: bool,
}

/// What a task certificate grants. The names are ASCII, and mean nothing to this crate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskClaims {
    /// The task's own group.
    pub group: String,
    /// The other groups that it may talk to.
    pub reaches: Vec<String>,
}

/// The contents of a certificate. Parsing does not verify it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Certificate {
    pub(crate) common_name: String,
    /// `None` for holders of the cluster key and for executors.
    pub(crate) claims: Option<Claims>,
    pub(crate) task: Option<TaskClaims>,
    pub(crate) key_id: String,
    /// `None` if a released node signed it.
    pub(crate) issuer: Option<String>,
    pub(crate) key_digest: String,
    pub(crate) agent_key: Option<String>,
    /// Since the Unix epoch, like `expires`.
    pub(crate) issued: Duration,
    pub(crate) expires: Duration,
}
