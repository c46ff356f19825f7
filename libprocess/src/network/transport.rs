//! Messaging between nodes. In this module a *link* is a connection, and a *lane* is one of its two streams.
//!
//! ```text
//!   Pid<M> of another node ─ path ─▶ peer: outbox ─▶ session ─▶ link ══ carrier ══▶ session ─▶ inbox ─▶ ports, mailboxes
//!                                     relations (watches, links, connects)
//!   outbox:  credit (flow control), large (fragmentation), in_flight (its limit), retransmit (unacknowledged frames)
//!   inbox:   credit (what was handled), assembly (reassembly of fragments), oversized (one at a time per receiver)
//!   carrier: quic (bind, socket, tls, renewal) in production, simulated links under the same code in tests
//! ```

mod assembly;
pub(crate) mod bind;
pub(crate) mod carrier;
pub(crate) mod connections;
mod credit;
pub(crate) mod frame;
mod handshake;
mod in_flight;
mod inbox;
pub(crate) mod interval;
mod large;
pub(crate) mod network;
mod outbox;
mod oversized;
mod pace;
mod path;
pub(crate) mod peer;
mod process_watch;
pub(crate) mod quic;
mod read_backoff;
pub(crate) mod refusals;
mod relations;
pub(crate) mod renewal;
mod retransmit;
mod session;
pub(crate) mod sim;
pub(crate) mod socket;
pub(crate) mod tls;
pub(crate) mod virtual_address;

use std::{future::Future, net::SocketAddr, pin::Pin, sync::Arc};

use libprocess_wire::{Address, AskError, Path, Token, WireType};

use crate::runtime::{
    actor::{Relation, lifecycle::Watcher},
    mailbox::AnySlot,
};

/// A future that the transport hands out.
pub(crate) type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A node's interface to other nodes.
pub(crate) trait Transport: Send + Sync + 'static {
    /// The path to the node with that address; dials on first use.
    fn path(&self, node: SocketAddr) -> Arc<dyn Path>;
    /// Sends the reply of a request that came from another node, over any live connection to it.
    fn answer(&self, token: Token, result: Result<Vec<u8>, AskError>);
    /// Cancels a request to `node`.
    fn give_up(&self, node: SocketAddr, question: u64);
    /// Checks that the actor exists and accepts the type. Returns its address as its node advertises it.
    fn connect(self: Arc<Self>, to: Address, wire: &'static WireType) -> Boxed<Result<Address, AskError>>;
    /// Watches one incarnation of a remote actor: the given one, or the name's current holder. For a link, the remote actor
    /// is also notified of the watcher's exit.
    fn watch(&self, target: Address, watcher: Watcher);
    /// Removes a watcher. Returns false if it was already notified.
    fn unwatch(&self, target: &Address, watcher: &Arc<dyn AnySlot>, counter: u64, relation: Relation) -> bool;
    /// Sends the queued messages, then closes all connections.
    fn shut_down(&self) -> Boxed<()>;
    /// Drops all connections and queued messages without notifying peers.
    fn vanish(&self);
    /// Size limit for a message or reply.
    fn message_max(&self) -> usize;
    fn heartbeat(&self) -> std::time::Duration;
    /// Sets how many heartbeats per second a master sends to its agents before it stretches their interval.
    fn limit_heartbeats(&self, per_second: usize);
    /// All peers, including disconnected ones.
    fn peers(&self) -> Vec<Arc<peer::Peer>>;
    /// The role of a known peer.
    fn peer_role(&self, address: SocketAddr) -> Option<crate::Role>;
    /// Whether there is an established link to this peer.
    fn is_linked(&self, address: SocketAddr) -> bool;
    /// See [`outbox::Outbox::unsent_bytes`].
    fn unsent_bytes(&self, address: SocketAddr) -> usize;
    /// See [`peer::Peer::redial_if_silent`].
    fn redial_if_silent(&self, address: SocketAddr, now: std::time::Duration);
    /// The underlying carrier.
    #[cfg(test)]
    fn carrier(&self) -> Arc<dyn carrier::Carrier>;
    /// Breaks every link, as a network fault would. Peers reconnect.
    #[cfg(test)]
    fn break_links(&self);
    /// Injects a bug: drops all unacknowledged frames.
    #[cfg(test)]
    fn lose_frames(&self);
    /// Sends an arbitrary control frame, valid or not.
    #[cfg(test)]
    fn say(&self, node: SocketAddr, control: frame::Control);
}

/// Injected faults, which verify that the tests detect such bugs.
#[cfg(test)]
mod planted {
    use std::cell::Cell;

    thread_local! {
        /// Unacknowledged frames are not resent after a reconnect.
        pub(crate) static SENDS_ONCE: Cell<bool> = const { Cell::new(false) };
        /// Resent frames are not deduplicated.
        pub(crate) static TAKES_TWICE: Cell<bool> = const { Cell::new(false) };
    }
}

#[cfg(test)]
mod tests;
