//! Leader discovery. Every master, leader or follower, serves it at the actor [`ACTOR`].

pub(crate) mod addresses;
pub(crate) mod invitation;

use std::net::SocketAddr;

use libprocess_wire::{Reply, Wire};
use serde::{Deserialize, Serialize};

use crate::ids::{ClusterId, Term};

/// Name of the actor that replies.
pub const ACTOR: &str = "leadership";

/// A request to any master. The caller retries.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Request {
    /// Asks which master leads. The reply is immediate.
    Status {
        /// The view of the master that was asked.
        reply: Reply<Leadership>,
    },
}

impl Wire for Request {
    const NAME: &'static str = "mesos.leadership";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

/// One master's view of its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Leadership {
    /// Whether this master leads and accepts agents, frameworks and state requests.
    pub leading: bool,
    /// The advertised address of the leader. From a follower it is a hint that may be stale.
    pub leader: Option<SocketAddr>,
    /// All masters of the group, as `host:port`.
    pub masters: Vec<String>,
}

impl Leadership {
    /// Creates a view.
    pub fn new(leading: bool, leader: Option<SocketAddr>, masters: Vec<String>) -> Leadership {
        Leadership { leading, leader, masters }
    }
}
