//! A node: one runtime instance, with its actors, threads and transport.
//!
//! ```text
//!   Node ── NodeCore ── Registry (names), Ports (protocols), Exits, DeadLetters, Pending (requests), Transport
//! ```

mod actors;
pub(crate) mod builder;
pub(crate) mod cancellations;
mod core;
pub(crate) mod dead_letters;
pub(crate) mod exits;
pub(crate) mod pending_requests;
mod ports;
pub(crate) mod registry;
pub(crate) mod remote_senders;
mod resolve;
pub(crate) mod restarts;
mod shutdown;
mod signals;

use std::{fmt::Debug, future::Future, net::SocketAddr, sync::Arc, time::Duration};

use libprocess_wire::{Address, AskError, NodeIncarnation, Pid, Reply};

pub(crate) use self::{
    core::{Extension, NodeCore, Options, Parts, nowhere, tell_of_nobody, tell_watcher},
    exits::Evidence,
    ports::Ports,
    shutdown::ShutdownState,
};
pub use self::{
    exits::{ExitRecord, Exits},
    shutdown::Phase,
    signals::run_all_until_signal,
};
use crate::{
    node::dead_letters::DeadLetters,
    runtime::{
        actor::{Exit, Inspection},
        engine::{
            Job,
            handles::{Clock, Random},
        },
        mailbox::Control,
        os::files::Disk,
        role::Role,
    },
};

/// A runtime instance that hosts actors. Cheap to clone. Stop it with [`Node::shut_down`].
#[derive(Clone)]
pub struct Node {
    pub(crate) core: Arc<NodeCore>,
}

impl Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({})", self.core.address())
    }
}

/// # Time, randomness and background work
/// ```
/// # use libprocess::prelude::*;
/// # async fn example(node: Node) -> Result<(), Exit> {
/// node.sleep(node.random().duration(secs(1))).await;
/// let sum = node.offload(|| (0..1_000_000_u64).sum::<u64>()).await?;
/// # Ok(()) }
/// ```
impl Node {
    /// The node's clock.
    pub fn clock(&self) -> Clock {
        Clock::new(self.core.clock.clone())
    }

    /// Sleeps on the node's clock.
    pub async fn sleep(&self, time: Duration) {
        self.core.sleep(time).await;
    }

    /// The result of `work`, unless it takes longer than `timeout` on the node's clock.
    pub async fn within<T>(&self, timeout: Duration, work: impl Future<Output = T>) -> Option<T> {
        self.core.within(timeout, work).await
    }

    /// Waits for a local actor to exit. Unlike [`Node::wait_for_exit`], it also returns the reason of one that has just exited.
    pub async fn exit_reason<M: 'static>(&self, actor: &Pid<M>) -> Exit {
        let reason = self.wait_for_exit(actor).await;
        if reason != Exit::NoSuchActor {
            return reason;
        }
        self.exits().last_reason(&actor.address().name).unwrap_or(reason)
    }

    /// The node's random number generator.
    pub fn random(&self) -> Random {
        Random::new(self.core.clone())
    }

    /// The node's disk, real or simulated.
    pub fn disk(&self) -> Arc<dyn Disk> {
        self.core.disk.clone()
    }

    /// Runs blocking or CPU-heavy work off the actor threads, or as one step in the simulator. The work runs even if the
    /// future is dropped. Up to 32 calls run at once in a process, and further ones wait. They do not delay the disk's calls.
    ///
    /// # Errors
    /// When `work` panics, or no thread can be started.
    pub fn offload<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> crate::runtime::os::files::Io<T> {
        with_result(work, |job| self.core.engine.offload_for_program(job))
    }

    /// Like [`Node::offload`], for short work that a store's writes wait for.
    #[doc(hidden)]
    pub fn offload_for_store<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> crate::runtime::os::files::Io<T> {
        with_result(work, |job| self.core.engine.offload_for_store(job))
    }

    /// Spawns a background future that belongs to no actor.
    pub fn spawn_future(&self, future: impl Future<Output = ()> + Send + 'static) {
        Job::start(self.core.engine.main_worker(), future);
    }
}

/// Gives `work` to `start`, and returns the future of its result.
fn with_result<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
    start: impl FnOnce(Box<dyn FnOnce() + Send>),
) -> crate::runtime::os::files::Io<T> {
    let (sender, result) = tokio::sync::oneshot::channel();
    start(Box::new(move || drop(sender.send(work()))));
    Box::pin(async { result.await.map_err(|_| std::io::Error::other("background work panicked or could not start")) })
}

/// # State and metrics
/// ```
/// # use libprocess::prelude::*;
/// # async fn example(node: Node) -> Result<(), Exit> {
/// node.metrics().counter("shop/orders").increment();
/// println!("{} has {} actors", node.address(), node.actors());
/// # Ok(()) }
/// ```
impl Node {
    /// The node's advertised address: QUIC and HTTP share the port number.
    pub fn address(&self) -> SocketAddr {
        self.core.address()
    }

    /// The role in a node's certificate.
    pub fn role(&self) -> Role {
        self.core.role
    }

    /// The node's incarnation.
    pub fn incarnation(&self) -> NodeIncarnation {
        self.core.incarnation
    }

    /// Number of running actors.
    pub fn actors(&self) -> usize {
        self.core.registry.len()
    }

    /// The node's metric registry.
    pub fn metrics(&self) -> &crate::runtime::metrics::Metrics {
        &self.core.metrics
    }

    /// Calls an actor's [`Actor::inspect`](crate::Actor::inspect).
    ///
    /// # Errors
    /// The actor has exited or does not reply in time.
    pub async fn inspect<M: 'static>(&self, pid: &Pid<M>, timeout: Duration) -> Result<Inspection, AskError> {
        let (slot, counter) = crate::runtime::actor::context::local(&pid.erase()).ok_or(AskError::NoSuchActor)?;
        let (reply, answer) = Reply::pair();
        slot.control(counter, Control::Inspect(reply)).map_err(|_| AskError::NoSuchActor)?;
        within(&self.core, timeout, answer).await
    }

    /// Recent actor exits.
    pub fn exits(&self) -> &Exits {
        &self.core.exits
    }

    /// Undeliverable messages.
    pub fn dead_letters(&self) -> &DeadLetters {
        &self.core.dead_letters
    }

    /// The connections to other nodes, including broken ones.
    pub fn connections(&self) -> Vec<crate::ConnectionInfo> {
        crate::network::transport::connections::connections(&self.core)
    }

    /// The interval of [`Builder::heartbeat`](crate::Builder::heartbeat); `None` for a node without an address.
    pub fn heartbeat(&self) -> Option<Duration> {
        self.core.transport().map(|transport| transport.heartbeat())
    }

    /// Whether the last attempt to connect to `peer` failed because a certificate was expired or not yet valid. Usually the
    /// two clocks differ. Check this after [`AskError::Refused`](crate::AskError::Refused), before blaming the key.
    pub fn has_certificate_date_error(&self, peer: std::net::SocketAddr) -> bool {
        self.core.refusals.has_wrong_dates(peer)
    }
}

impl Node {
    pub(crate) fn from_core(core: Arc<NodeCore>) -> Node {
        Node { core }
    }

    /// The role of one of the [`connections`](Self::connections).
    pub fn peer_role(&self, peer: std::net::SocketAddr) -> Option<crate::Role> {
        self.core.transport()?.peer_role(peer)
    }

    /// Connects again now if `peer` has missed three heartbeats, or has no connection. For callers that poll it.
    #[doc(hidden)]
    pub fn redial_if_silent(&self, peer: std::net::SocketAddr) {
        if let Some(transport) = self.core.transport() {
            transport.redial_if_silent(peer, self.core.clock.now());
        }
    }

    /// The bytes of replies, and of large messages, that `peer` has yet to get.
    #[doc(hidden)]
    pub fn unsent_bytes(&self, peer: std::net::SocketAddr) -> usize {
        self.core.transport().map_or(0, |transport| transport.unsent_bytes(peer))
    }

    /// The actors that have kept their threads from other actors for at least `min`, and for how long.
    #[doc(hidden)]
    pub fn blocking_actors(&self, min: Duration) -> Vec<(String, Duration)> {
        let mut turns = Vec::new();
        self.core.engine.scan_workers(&mut |worker| {
            let running = worker.running.load(std::sync::atomic::Ordering::Acquire);
            if let Some(turn) = worker.turn_of(running).filter(|turn| *turn >= min) {
                turns.push((running, turn));
            }
        });
        turns.into_iter().map(|(running, turn)| (self.core.sender_name(running), turn)).collect()
    }

    /// Whether a connection to `peer` is established now.
    pub fn is_connected(&self, peer: std::net::SocketAddr) -> bool {
        self.core.transport().is_some_and(|transport| transport.is_linked(peer))
    }

    /// On a master, its connected agents, and on an agent, its connected masters, each with the interval of its heartbeats.
    /// Peers of releases before 0.3.0 announce no interval, and are left out.
    #[doc(hidden)]
    pub fn announced_heartbeats(&self) -> Vec<(std::net::SocketAddr, Duration)> {
        let peers = crate::network::transport::connections::peers(&self.core);
        let linked = peers.iter().filter(|peer| peer.is_linked());
        linked.filter_map(|peer| Some((peer.address, peer.announced_interval()?))).collect()
    }

    /// Sets how many heartbeats per second a master sends to its agents before it stretches their interval. With a low rate,
    /// a few agents behave like a large cluster.
    #[doc(hidden)]
    pub fn limit_heartbeats(&self, per_second: usize) {
        if let Some(transport) = self.core.transport() {
            transport.limit_heartbeats(per_second);
        }
    }
}

/// Awaits a reply with a timeout.
pub(crate) async fn within<T>(
    core: &Arc<NodeCore>,
    timeout: Duration,
    future: impl Future<Output = Result<T, AskError>>,
) -> Result<T, AskError> {
    core.within(timeout, future).await.unwrap_or(Err(AskError::TimedOut))
}

/// An error from [`Node::connect`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConnectError {
    /// The address is invalid.
    #[error("{0}")]
    Address(libprocess_wire::AddressError),
    /// The actor could not be reached.
    #[error("cannot reach {address}: {cause}")]
    Failed {
        /// The actor's address.
        address: Address,
        /// Why it was not reached.
        cause: AskError,
    },
}

impl ConnectError {
    fn failed(address: &Address, cause: AskError) -> Self {
        ConnectError::Failed { address: address.clone(), cause }
    }
}
