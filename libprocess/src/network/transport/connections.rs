//! Connection statistics.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use serde::Serialize;

use super::peer::Peer;
use crate::{node::NodeCore, runtime::role::Role};

/// The carrier's statistics for one link.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct LinkStats {
    /// Round-trip time.
    pub(crate) rtt: Duration,
    /// Bytes on the wire.
    pub(crate) bytes_out: u64,
    pub(crate) bytes_in: u64,
    /// Packets that were lost and sent again.
    pub(crate) lost_packets: u64,
}

/// Flow-control credit for one remote actor.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReceiverCredit {
    /// The remote receiver's name.
    pub to: String,
    /// Bytes that may be sent now. Below 1, `tell` returns `Full`.
    pub left: i64,
}

/// A local actor's receive window for one peer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReceiverWindow {
    /// The local receiver's name.
    pub to: String,
    /// Estimated bytes received but not yet handled.
    pub held: usize,
    /// Window size in bytes.
    pub window: usize,
}

/// The connection to one other node.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct ConnectionInfo {
    /// The peer's address, which is its id.
    pub peer: SocketAddr,
    /// The peer's authenticated role.
    pub role: Role,
    /// Whether the connection is up.
    pub linked: bool,
    /// Whether this node initiated it.
    pub dialled: bool,
    /// When it was established, in seconds on this node's clock.
    pub since: Option<f64>,
    /// Round-trip time in seconds.
    pub rtt: Option<f64>,
    /// Bytes sent on this connection, including encryption overhead and retransmissions.
    pub bytes_out: u64,
    /// Bytes received, counted the same way.
    pub bytes_in: u64,
    /// Packets of this link that were lost and sent again.
    pub lost_packets: u64,
    /// Frames not yet acknowledged.
    pub frames_queued: u64,
    /// Size of those frames in bytes.
    pub bytes_queued: usize,
    /// Messages received.
    pub messages_received: u64,
    /// Duplicates dropped after reconnects.
    pub messages_doubled: u64,
    /// Messages unacknowledged when the peer was lost. Each is a dead letter.
    pub messages_lost: u64,
    /// Send credit per remote actor.
    pub credit: Vec<ReceiverCredit>,
    /// Receive windows per local actor.
    pub windows: Vec<ReceiverWindow>,
}

/// All connections of a node, including broken ones.
pub(crate) fn connections(core: &NodeCore) -> Vec<ConnectionInfo> {
    peers(core).iter().map(|peer| peer.connection()).collect()
}

pub(crate) fn peers(core: &NodeCore) -> Vec<Arc<Peer>> {
    core.transport().map(|transport| transport.peers()).unwrap_or_default()
}

/// A row of `/inspect/connections`.
#[derive(Serialize)]
pub(crate) struct WithState {
    #[serde(flatten)]
    connection: ConnectionInfo,
    /// `connected`, `down` while messages or monitors wait for the peer, and otherwise `closed`.
    state: &'static str,
}

pub(crate) fn with_states(core: &NodeCore) -> Vec<WithState> {
    let describe = |peer: &Arc<Peer>| {
        let connection = peer.connection();
        let state = match connection.linked {
            true => "connected",
            false if peer.is_idle() => "closed",
            false => "down",
        };
        WithState { connection, state }
    };
    peers(core).iter().map(describe).collect()
}
