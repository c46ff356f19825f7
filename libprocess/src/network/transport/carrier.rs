//! The interface to QUIC or the simulated network: connections with two ordered byte streams.
//!
//! A carrier authenticates the peer and delivers bytes in order until the link breaks. Encoding, sequencing, reconnects and
//! failure detection are above it, so the simulator runs the production code.
//!
//! Its futures are polled on the carrier's workers.

use std::{
    fmt,
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use libprocess_wire::{Address, Name};

use super::{Boxed, connections::LinkStats};
use crate::runtime::{
    actor::certificate::{Certificate, Claims},
    engine::Worker,
    role::Role,
};

/// The two streams of a link. Neither blocks the other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    /// Heartbeats, exits, replies, watches: always read.
    Control,
    /// Messages. Reading pauses briefly when a receiver is full.
    Bulk,
}

/// The authenticated identity of a link's peer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PeerIdentity {
    /// The role in the certificate, or [`Role::Anyone`] without peer authentication.
    pub(crate) role: Role,
    /// The node's advertised address where its certificate names it.
    pub(crate) node: Option<SocketAddr>,
    /// The source address of the peer's datagrams. A peer without a certified address may claim only this one.
    pub(crate) seen_at: Option<SocketAddr>,
    /// The executor run in the certificate, if the peer is an executor.
    pub(crate) executor: Option<Arc<str>>,
    /// `None` without peer authentication, and for executors without a task certificate.
    pub(crate) certificate: Option<Arc<Certificate>>,
}

impl PeerIdentity {
    /// What an enrolled node's token granted.
    pub(crate) fn claims(&self) -> Option<&Claims> {
        self.certificate.as_ref()?.claims.as_ref()
    }

    /// Whether the peer has presented a task certificate.
    pub(crate) fn is_task(&self) -> bool {
        self.certificate.as_ref().is_some_and(|certificate| certificate.task.is_some())
    }

    /// Whether this peer may claim the address `node`.
    pub(crate) fn admits(&self, node: SocketAddr) -> bool {
        match (self.node, self.seen_at) {
            (Some(authenticated), _) => authenticated == node,
            (None, Some(seen)) => seen == node,
            (None, None) => true,
        }
    }
}

/// The error of a broken link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Broken {
    /// A description of the cause.
    pub(crate) why: String,
    /// The peer rejected this node (different key or network), so retrying is useless.
    pub(crate) denied: bool,
}

impl Broken {
    pub(crate) fn new(why: impl Into<String>) -> Broken {
        Broken { why: why.into(), denied: false }
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

/// Why dialling failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum DialError {
    /// The host refused the connection, so the node is gone.
    Refused,
    /// No reply in time. The node may still be running.
    Unreachable(String),
    /// One side has too many pending handshakes.
    Busy,
    /// One side rejected the other.
    Denied(String),
    /// The peer has ended the association that this node tried to resume.
    Renewed,
}

/// How a watch connection ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Watched {
    /// The kernel of the other machine closed it, as it does when the process ends.
    Closed,
    /// The host refused the connection.
    Refused,
    /// The connection failed for a reason that says nothing about the process.
    Unknown,
    /// One side has too many watch connections. Heartbeats alone detect the loss of this link.
    Declined,
}

/// Which budget pays for a watch connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Probe {
    MasterToAgent,
    AgentToMaster,
    Other,
}

/// One connection to another node. Each direction of a lane is polled by one task at a time.
pub(crate) trait Link: Send + Sync + 'static {
    /// The peer's authenticated identity.
    fn identity(&self) -> &PeerIdentity;
    /// The worker that the carrier chose for an accepted link. A new peer's jobs run there too.
    fn worker(&self) -> Option<Arc<Worker>> {
        None
    }
    /// Whether this side sends through a relay.
    fn is_relayed(&self) -> bool {
        false
    }
    /// Appends at least one and at most `most` bytes to `into`.
    fn poll_read(&self, lane: Lane, cx: &mut Context<'_>, into: &mut Vec<u8>, most: usize) -> Poll<Result<(), Broken>>;
    /// Writes a prefix of the non-empty `bytes`, and returns its length. Written bytes can still be lost if the link breaks.
    fn poll_write(&self, lane: Lane, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize, Broken>>;
    /// Ends writing. Resolves when the peer has received everything, or the link breaks.
    fn finish(self: Arc<Self>) -> Boxed<()>;
    /// Traffic statistics.
    fn stats(&self) -> LinkStats;
    /// Closes the link at once. The peer gets the reason if it is still reachable.
    fn close(&self, why: &str);
}

/// Dials and accepts links.
pub(crate) trait Carrier: Send + Sync + 'static {
    /// The worker that accepts links, and runs the jobs of the peers that this node dials first.
    fn worker(&self) -> &Arc<Worker>;
    /// A new link to the node at that address.
    fn dial(&self, node: SocketAddr) -> Boxed<Result<Arc<dyn Link>, DialError>>;
    /// The next link that another node dialled; `None` once the carrier is shut down.
    fn accept(&self) -> Boxed<Option<Arc<dyn Link>>>;
    /// Holds a connection to the process at that address, and resolves when its host closes it.
    fn watch(&self, node: SocketAddr, probe: Probe) -> Boxed<Watched>;
    /// Closes all links and accepts no more.
    fn shut_down(&self) -> Boxed<()>;
    /// Frees the port after the shutdown, although handles of the node may live on.
    fn release_port(&self) {}
}

/// A test filter's decision about a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FilterVerdict {
    /// Deliver it.
    Pass,
    /// Drop it.
    Drop,
    /// Deliver it twice.
    Double,
    /// Deliver it after this delay. Later messages may overtake it.
    Delay(Duration),
}

/// A filter between encoding and the buffer of a peer.
pub(crate) trait Filter: Send + Sync + 'static {
    /// Decides on one encoded message. `from` is `None` outside actors.
    fn fate(&self, from: Option<&Name>, to: &Address, protocol: &'static str, bytes: &[u8]) -> FilterVerdict;
}
