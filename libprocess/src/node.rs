//! A node: one runtime instance, with its actors, threads and transport.
//!
//! ```text
//!   Node ── NodeCore ── Registry (names), Ports (protocols), Exits, DeadLetters, Pending (requests), Transport
//! ```

pub(crate) mod builder;
pub(crate) mod cancellations;
mod core;
pub(crate) mod dead_letters;
mod exits;
pub(crate) mod pending_requests;
mod ports;
pub(crate) mod registry;
pub(crate) mod remote_senders;
mod resolve;
pub(crate) mod restarts;
pub(crate) mod role;
mod sender;
mod shutdown;
mod signals;

use std::{any::TypeId, fmt::Debug, future::Future, net::SocketAddr, sync::Arc, task::Poll, time::Duration};

use libprocess_wire::{Address, AskError, Name, NodeLife, Pid, Reply, Route, Wire};

pub(crate) use self::{
    core::{Extension, NodeCore, Options, Parts, nowhere, tell_of_nobody, tell_watcher},
    exits::Evidence,
    ports::Ports,
    sender::{
        AsSender, MessageFlags, converse, current_name, current_sender, current_slot, enter_worker, has_context, has_turn,
        in_turn, leave_worker, local_sender, sender_and_traced, set_has_context, with_handler, with_sender, with_worker,
        works_at,
    },
    shutdown::ShutdownState,
};
pub use self::{
    exits::{ExitRecord, Exits},
    shutdown::Phase,
    signals::run_all_until_told,
};
use crate::{
    actor::{
        Actor, Exit, Inspection,
        lifecycle::{Watcher, watch},
        spawn::Spawn,
    },
    engine::{
        Job,
        handles::{Clock, Random},
    },
    mailbox::{Control, Mark},
    node::{builder::Builder, dead_letters::DeadLetters, role::Role},
    os::files::Disk,
    supervisor::{Shutdown, Supervising, end_and_wait},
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

impl Node {
    /// Returns a builder for a node.
    pub fn builder() -> Builder {
        Builder::new()
    }

    pub(crate) fn from_core(core: Arc<NodeCore>) -> Node {
        Node { core }
    }

    /// The node's advertised address: QUIC and HTTP share the port number.
    pub fn address(&self) -> SocketAddr {
        self.core.address()
    }

    /// The node's incarnation.
    pub fn life(&self) -> NodeLife {
        self.core.life
    }

    /// The role in a node's certificate.
    pub fn role(&self) -> Role {
        self.core.role
    }

    /// The node's clock.
    pub fn clock(&self) -> Clock {
        Clock::new(self.core.clock.clone())
    }

    /// The node's disk, real or simulated.
    pub fn disk(&self) -> Arc<dyn Disk> {
        self.core.disk.clone()
    }

    /// The node's random number generator.
    pub fn random(&self) -> Random {
        Random::new(self.core.clone())
    }

    /// Starts an unsupervised actor.
    pub fn spawn<A: Actor>(&self, name: impl Into<Name>, args: A::Args) -> Spawn<A> {
        Spawn::new(self.core.clone(), name.into(), args, None)
    }

    /// Starts a supervisor at the top of the tree.
    pub fn supervisor(&self, name: impl Into<Name>) -> Supervising {
        Supervising::new(self.core.clone(), name.into(), None)
    }

    /// Returns a PID after checking that the actor exists and accepts `M`. The address is `name@ip:port` or `name@host:port`.
    ///
    /// # Errors
    /// The address is invalid, the node is unreachable, or no such actor accepts `M`.
    pub async fn connect<M: Wire + Debug>(&self, address: impl AsRef<str>) -> Result<Pid<M>, ConnectError> {
        let resolving = self.resolve(address.as_ref().to_owned());
        let address = resolving.await.map_err(ConnectError::Address)?;
        if address.node != self.core.address() {
            let transport = self.core.transport().ok_or_else(|| ConnectError::failed(&address, AskError::ConnectionLost))?;
            let reached = transport.clone().connect(address.clone(), crate::WireType::of::<M>()).await;
            let reached = reached.map_err(|error| ConnectError::failed(&address, error))?;
            return Ok(self.core.typed(&reached));
        } else {
            let slot = self.core.registry.get(&address.name);
            let slot = slot.ok_or_else(|| ConnectError::failed(&address, AskError::NoSuchActor))?;
            let understood = slot.own_route(TypeId::of::<M>()).is_some()
                || self.core.ports.by_message(&address.name, TypeId::of::<M>()).is_some();
            if !understood {
                return Err(ConnectError::failed(&address, AskError::NotUnderstood));
            }
        }
        Ok(self.core.typed(&address))
    }

    /// Returns a PID for an address without contacting it.
    pub fn pid<M: Wire + Debug>(&self, address: &Address) -> Pid<M> {
        self.core.typed(address)
    }

    /// Looks up a local actor with message type `M`.
    pub fn find<M: 'static>(&self, name: &str) -> Option<Pid<M>> {
        let route = self.core.registry.get(name)?.own_route(TypeId::of::<M>())?;
        route.downcast::<Arc<dyn Route<M>>>().ok().map(|route| Pid::from_route(*route))
    }

    /// Returns an untyped PID for a local or remote address.
    pub fn untyped(&self, address: &Address) -> Pid {
        self.core.untyped(address)
    }

    /// Waits for the current incarnation of `pid` to exit, and returns the reason.
    pub async fn ended<M: 'static>(&self, pid: &Pid<M>) -> Exit {
        let pid = pid.erase();
        let (watcher, ended) = Watcher::outside();
        match crate::actor::context::local(&pid) {
            Some((slot, counter)) => {
                if watch(&slot, counter, watcher).is_err() {
                    return Exit::NoSuchActor;
                }
            }
            None => self.core.watch_far(pid, watcher),
        }
        ended.await.unwrap_or(Exit::NoSuchActor)
    }

    /// Stops a local actor and waits for its exit. Kills it after `timeout`.
    pub async fn stop<M: 'static>(&self, pid: &Pid<M>, timeout: Duration) {
        if let Some((slot, counter)) = crate::actor::context::local(&pid.erase()) {
            let _ = end_and_wait(&self.core, &slot, counter, Shutdown::Within(timeout)).await;
        }
    }

    /// Stops a local actor after it has handled its queued messages and the replies to its outstanding
    /// [requests](crate::Context::request). It keeps handling messages while it waits for those replies. Piped futures and
    /// stashed messages are not awaited.
    pub fn finish<M: 'static>(&self, pid: &Pid<M>) {
        if let Some((slot, counter)) = crate::actor::context::local(&pid.erase()) {
            // An error means that the incarnation has already exited.
            let _over = slot.mark(counter, Mark::Stop(Exit::Shutdown));
        }
    }

    /// Kills a local actor without calling its `stop`.
    pub fn kill<M: 'static>(&self, pid: &Pid<M>) {
        if let Some((slot, counter)) = crate::actor::context::local(&pid.erase()) {
            slot.kill(counter);
        }
    }

    /// Suspends or resumes a local actor.
    pub fn suspend<M: 'static>(&self, pid: &Pid<M>, suspended: bool) -> bool {
        let control = if suspended { Control::Suspend } else { Control::Resume };
        crate::actor::context::local(&pid.erase()).is_some_and(|(slot, counter)| slot.control(counter, control).is_ok())
    }

    /// Calls an actor's [`Actor::inspect`].
    ///
    /// # Errors
    /// The actor has exited or does not reply in time.
    pub async fn inspect<M: 'static>(&self, pid: &Pid<M>, timeout: Duration) -> Result<Inspection, AskError> {
        let (slot, counter) = crate::actor::context::local(&pid.erase()).ok_or(AskError::NoSuchActor)?;
        let (reply, answer) = Reply::pair();
        slot.control(counter, Control::Inspect(reply)).map_err(|_| AskError::NoSuchActor)?;
        within(&self.core, timeout, answer).await
    }

    /// The node's metric registry.
    pub fn metrics(&self) -> &crate::metrics::Metrics {
        &self.core.metrics
    }

    /// The connections to other nodes, including broken ones.
    pub fn connections(&self) -> Vec<crate::ConnectionInfo> {
        crate::transport::connections::connections(&self.core)
    }

    /// The role of one of the [`connections`](Self::connections).
    #[doc(hidden)]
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

    /// Whether a connection to `peer` is established now.
    #[doc(hidden)]
    pub fn is_connected(&self, peer: std::net::SocketAddr) -> bool {
        self.core.transport().is_some_and(|transport| transport.is_linked(peer))
    }

    /// Whether the last attempt to connect to `peer` failed because a certificate was expired or not yet valid. Usually the
    /// two clocks differ. Check this after [`AskError::Refused`](crate::AskError::Refused), before blaming the key.
    pub fn refused_for_dates(&self, peer: std::net::SocketAddr) -> bool {
        self.core.refusals.has_wrong_dates(peer)
    }

    /// The interval of [`Builder::heartbeat`]; `None` for a node without an address.
    pub fn heartbeat(&self) -> Option<Duration> {
        self.core.transport().map(|transport| transport.heartbeat())
    }

    /// On a master, its connected agents, and on an agent, its connected masters, each with the interval of its heartbeats.
    /// Peers of releases before 0.3.0 announce no interval, and are left out.
    #[doc(hidden)]
    pub fn announced_heartbeats(&self) -> Vec<(std::net::SocketAddr, Duration)> {
        let peers = crate::transport::connections::peers(&self.core);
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

    /// Undeliverable messages.
    pub fn dead_letters(&self) -> &DeadLetters {
        &self.core.dead_letters
    }

    /// Recent actor exits.
    pub fn exits(&self) -> &Exits {
        &self.core.exits
    }

    /// Number of running actors.
    pub fn actors(&self) -> usize {
        self.core.registry.len()
    }

    /// Sleeps on the node's clock.
    pub async fn sleep(&self, time: Duration) {
        self.core.sleep(time).await;
    }

    /// Runs blocking or CPU-heavy work off the actor threads, or as one step in the simulator. The work runs even if the
    /// future is dropped.
    ///
    /// # Errors
    /// When `work` panics, or no thread can be started.
    pub fn offload<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> crate::os::files::Io<T> {
        let (sender, result) = tokio::sync::oneshot::channel();
        self.core.engine.offload(Box::new(move || drop(sender.send(work()))));
        Box::pin(async { result.await.map_err(|_| std::io::Error::other("background work panicked or could not start")) })
    }

    /// Spawns a background future that belongs to no actor.
    pub fn run_beside(&self, future: impl Future<Output = ()> + Send + 'static) {
        Job::start(self.core.engine.main_worker(), future);
    }
}

/// Awaits `future` with a timeout.
pub(crate) async fn within<T>(
    core: &Arc<NodeCore>,
    timeout: Duration,
    future: impl Future<Output = Result<T, AskError>>,
) -> Result<T, AskError> {
    let mut future = std::pin::pin!(future);
    let mut sleep = std::pin::pin!(core.sleep(timeout));
    std::future::poll_fn(|cx| {
        if let Poll::Ready(result) = future.as_mut().poll(cx) {
            return Poll::Ready(result);
        }
        sleep.as_mut().poll(cx).map(|()| Err(AskError::TimedOut))
    })
    .await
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
