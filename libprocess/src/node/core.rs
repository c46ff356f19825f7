//! A node's shared state, and its interface to the codec and routes.

use std::{
    any::{Any, TypeId},
    fmt::Debug,
    net::SocketAddr,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::{Context as TaskContext, Poll, Waker},
    time::Duration,
};

use libprocess_wire::{
    Address, AskError, Asked, Encode, Exported, Far, Incarnation, LetGo, Name, NodeIncarnation, Path, Pid, Protocol, Route,
    Runtime, Scope, Term, TimerKey, Token, Wire, with_scope,
};

use super::{Exits, Ports, ShutdownState};
use crate::{
    network::transport::Transport,
    node::{cancellations, dead_letters::DeadLetters, pending_requests::Pending, registry::Registry},
    runtime::{
        actor::{
            Exit, ExitNotice, Relation,
            lifecycle::{Watcher, linked_as},
            message_context,
        },
        current,
        engine::{ClockSource, Engine, Fire, Worker, time_slice::Slice},
        mailbox::AnySlot,
        observers::preview::VariantNames,
        os::files::Disk,
        role::Role,
    },
};

/// Life cycle hooks for the endpoint layer, so that the core does not depend on it.
pub(crate) trait Extension: Any + Send + Sync {
    /// Called when an incarnation that served routes has exited.
    fn actor_exited(&self, counter: u64);
    /// Called at shutdown, after the transport has closed. Resolves when the TCP port is free.
    fn stop(&self) -> futures_util::future::BoxFuture<'_, ()>;
}

/// A node's shared state.
pub(crate) struct NodeCore {
    pub(crate) me: Weak<NodeCore>,
    pub(crate) incarnation: NodeIncarnation,
    pub(crate) role: Role,
    pub(crate) clock: Arc<ClockSource>,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) registry: Registry,
    pub(crate) ports: Ports,
    pub(crate) extension: OnceLock<Box<dyn Extension>>,
    pub(crate) dead_letters: DeadLetters,
    pub(crate) exits: Exits,
    pub(crate) restarts: super::restarts::Restarts,
    pub(crate) type_totals: crate::management::inspect::types::TypeTotals,
    pub(crate) variants: VariantNames,
    pub(crate) observers: crate::runtime::observers::Observers,
    pub(crate) remote_senders: crate::node::remote_senders::RemoteSenders,
    pub(crate) pending: Pending,
    /// Requests that remote callers have cancelled.
    pub(crate) cancellations: crate::node::cancellations::Cancellations,
    /// Members, names and groups of the cluster.
    pub(crate) directory: crate::cluster::membership::directory::Directory,
    pub(crate) conditions: crate::management::conditions::Table,
    pub(crate) metrics: crate::runtime::metrics::Metrics,
    pub(crate) unanswered: AtomicU64,
    /// Number of requests dropped because their callers had given up.
    pub(crate) given_up: AtomicU64,
    /// Peers that were refused.
    pub(crate) refusals: crate::network::transport::refusals::Refusals,
    /// Signs executor certificates.
    pub(crate) issuer: parking_lot::Mutex<Option<Arc<crate::network::transport::tls::Issuer>>>,
    /// Set when the node is bound to real sockets.
    pub(crate) identity: OnceLock<Arc<crate::management::identity::Identity>>,
    pub(crate) task_peers: crate::management::identity::tasks::TaskPeers,
    address: OnceLock<SocketAddr>,
    transport: OnceLock<Arc<dyn Transport>>,
    counter: AtomicU64,
    pub(super) down: AtomicBool,
    pub(crate) ending: ShutdownState,
    /// Messages dropped by mailboxes that were full.
    pub(crate) displaced: AtomicU64,
    pub(crate) slice: Slice,
    /// The hook that releases memory after many actors have exited.
    pub(crate) when_idle: Option<fn()>,
    pub(super) ends_with_top: Option<Duration>,
    /// Overrides every mailbox's capacity, to test that no queue needs more.
    capacity: Option<usize>,
    /// Releases an actor's dedicated thread.
    leave: Box<dyn Fn(&Worker) + Send + Sync>,
}

pub(crate) struct Parts {
    pub(crate) role: Role,
    pub(crate) clock: Arc<ClockSource>,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) options: Options,
    pub(crate) leave: Box<dyn Fn(&Worker) + Send + Sync>,
}

/// Options for running a node's actors.
#[derive(Clone, Copy, Default)]
pub(crate) struct Options {
    /// Every mailbox gets this capacity.
    pub(crate) capacity: Option<usize>,
    /// An actor's budget for one turn.
    pub(crate) slice: Slice,
    /// The hook that releases memory after many actors have exited.
    pub(crate) when_idle: Option<fn()>,
    /// If set, a top-level supervisor's failure shuts the node down with this timeout.
    pub(crate) ends_with_top: Option<Duration>,
}

impl NodeCore {
    pub(crate) fn new(parts: Parts) -> Arc<NodeCore> {
        let Parts { role, clock, engine, disk, options, leave } = parts;
        let Options { capacity, slice, when_idle, ends_with_top } = options;
        crate::runtime::panics::install_hook();
        libprocess_wire::waits::set_recorder(crate::runtime::actor::awaited::record_for_route);
        libprocess_wire::WireType::set_logger(|warning| tracing::warn!("{warning}"));
        libprocess_wire::observe_replies(message_context::on_reply);
        let incarnation = engine.random();
        let simulated = engine.main_worker().trace.is_some();
        let core = Arc::new_cyclic(|me| NodeCore {
            me: me.clone(),
            incarnation,
            role,
            registry: Registry::new(),
            ports: Ports::default(),
            extension: OnceLock::new(),
            dead_letters: DeadLetters::new(me.clone(), clock.clone()),
            exits: Exits::new(clock.clone(), incarnation),
            restarts: Default::default(),
            type_totals: Default::default(),
            variants: VariantNames::default(),
            observers: crate::runtime::observers::Observers::new(simulated),
            remote_senders: crate::node::remote_senders::RemoteSenders::default(),
            pending: Pending::default(),
            cancellations: crate::node::cancellations::Cancellations::default(),
            directory: crate::cluster::membership::directory::Directory::default(),
            conditions: Default::default(),
            metrics: crate::runtime::metrics::Metrics::default(),
            unanswered: AtomicU64::new(0),
            given_up: AtomicU64::new(0),
            refusals: crate::network::transport::refusals::Refusals::new(clock.clone()),
            issuer: parking_lot::Mutex::default(),
            identity: OnceLock::new(),
            task_peers: Default::default(),
            address: OnceLock::new(),
            transport: OnceLock::new(),
            counter: AtomicU64::new(0),
            down: AtomicBool::new(false),
            clock,
            engine,
            disk,
            ending: ShutdownState::default(),
            displaced: AtomicU64::new(0),
            slice,
            when_idle,
            ends_with_top,
            capacity,
            leave,
        });
        core.engine.adopt(Arc::downgrade(&core));
        core
    }

    /// Logs and counts an actor that blocks its thread, with its current message.
    pub(crate) fn note_held(&self, counter: u64, held: Duration) {
        self.metrics.counter("libprocess/handlers_held_thread").increment();
        let slot = self.registry.by_counter(counter);
        let actor = slot.as_ref().map_or("(gone)", |slot| &*slot.head().name);
        let message = slot.as_ref().and_then(|slot| self.variants.name(slot.head().current.load(Ordering::Relaxed)));
        let message = message.as_deref().unwrap_or("(no message)");
        tracing::warn!(actor, message, ?held, "an actor is blocking its thread; move slow work to a blocking thread");
    }

    /// Reports a request that was dropped without a reply or a failure, which is likely a bug.
    pub(crate) fn unanswered(&self, question: LetGo, actor: Option<&Name>) {
        self.unanswered.fetch_add(1, Ordering::Relaxed);
        let actor = actor.map_or("(none)", |name| &**name);
        tracing::warn!(actor, answer = question.answer, "request dropped without a reply");
        question.settle();
    }

    /// The advertised address; unspecified until the node is bound.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address.get().copied().unwrap_or_else(|| SocketAddr::from(([0, 0, 0, 0], 0)))
    }

    pub(crate) fn bind(&self, address: SocketAddr, transport: Arc<dyn Transport>) {
        // A node is bound once, while it is built.
        self.locate(address);
        let _ = self.transport.set(transport);
    }

    /// Sets the node's address without attaching a transport.
    pub(crate) fn locate(&self, address: SocketAddr) {
        let _ = self.address.set(address);
    }

    /// Ends the node as a power failure would: its state is dropped, and no actor runs or is notified.
    pub(crate) fn vanish(&self) {
        self.down.store(true, Ordering::Relaxed);
        self.observers.traces.close();
        self.dead_letters.close();
        self.engine.shut_down();
        let slots = self.registry.all();
        self.registry.clear();
        for slot in &slots {
            // Actor destructors are user code, and may panic.
            let dropped = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| slot.vanish()));
            if dropped.is_err() {
                tracing::error!(actor = %slot.head().name, "panicked while its node crashed");
            }
        }
        if let Some(transport) = self.transport() {
            transport.vanish();
        }
    }

    /// Size limit for a remote message or reply.
    pub(crate) fn message_max(&self) -> usize {
        self.transport().map_or(libprocess_wire::codec::LIMIT as usize, |transport| transport.message_max())
    }

    pub(crate) fn transport(&self) -> Option<&Arc<dyn Transport>> {
        self.transport.get()
    }

    pub(crate) fn next_counter(&self) -> u64 {
        self.counter.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) fn is_down(&self) -> bool {
        self.down.load(Ordering::Relaxed)
    }

    pub(crate) fn capacity(&self, wanted: usize) -> usize {
        self.capacity.unwrap_or(wanted)
    }

    pub(crate) fn left(&self, worker: &Worker) {
        (self.leave)(worker);
    }

    pub(crate) fn scope(&self) -> Weak<dyn Scope> {
        self.me.clone()
    }

    /// A typed PID for a local or remote address. Does not check that the actor exists.
    pub(crate) fn typed<M: Wire + Debug>(self: &Arc<Self>, address: &Address) -> Pid<M> {
        let route = self.local(address, TypeId::of::<M>()).and_then(|any| any.downcast::<Arc<dyn Route<M>>>().ok());
        let route = match route {
            Some(route) => *route,
            None => Arc::new(Far::<M>::new(address.clone(), self.path(address))) as Arc<dyn Route<M>>,
        };
        Pid::from_route(route).with_incarnation(address.life)
    }

    /// An untyped PID for a local or remote address.
    pub(crate) fn untyped(&self, address: &Address) -> Pid {
        if address.node == self.address()
            && let Some(slot) = self.registry.get(&address.name)
        {
            return slot.pid().with_incarnation(address.life);
        }
        Pid::foreign(address.clone(), self.path(address))
    }

    pub(crate) fn watch_far(&self, pid: Pid, watcher: Watcher) {
        match self.transport() {
            Some(transport) => transport.watch(pid.address(), watcher),
            None => tell_of_nobody(watcher, pid, Exit::NodeLost),
        }
    }

    /// Removes a remote watch. Returns false if the watcher was already notified.
    pub(crate) fn unwatch_far(&self, pid: &Pid, watcher: &Arc<dyn AnySlot>, counter: u64, relation: Relation) -> bool {
        self.transport().is_some_and(|transport| transport.unwatch(&pid.address(), watcher, counter, relation))
    }
}

/// Delivers an exit notice to one watcher.
pub(crate) fn tell_watcher(watcher: Watcher, notice: impl FnOnce(Relation) -> ExitNotice) {
    match watcher {
        Watcher::Local { slot, counter, relation } => {
            if let Some(slot) = slot.upgrade() {
                slot.notice(counter, notice(relation));
            }
        }
        Watcher::Call { by, call } => {
            if by.strong_count() > 0 {
                call(&notice(Relation::Monitor(0)));
            }
        }
    }
}

/// Notifies a watcher whose target has no known incarnation, or is on an unreachable node.
pub(crate) fn tell_of_nobody(watcher: Watcher, pid: Pid, reason: Exit) {
    // Record the link only now, because its target was unknown until this point.
    let with = linked_as(&pid);
    watcher.with_links(|links| links.enter(with.clone(), None));
    if watcher.learns_of(&with) {
        tell_watcher(watcher, |relation| ExitNotice { pid, reason, relation });
    }
}

impl NodeCore {
    /// Whether a restricted node may use this reply token. It may use its own, and pass back those that this node sent to
    /// it.
    fn may_name(&self, node: SocketAddr, token: Token) -> bool {
        if token.life == self.incarnation { self.pending.went_to(token.id, node) } else { token.node == node }
    }

    /// Whether this node can look up the worker's timers: true for its own workers, and for all in a simulation. A thread
    /// may run code that holds another node's PIDs.
    fn has_worker(&self, worker: &Worker) -> bool {
        worker.trace.is_some() || worker.scope.get().is_some_and(|node| std::ptr::addr_eq(node.as_ptr(), self))
    }
}

impl Runtime for NodeCore {
    fn now(&self) -> Duration {
        self.clock.now()
    }

    fn arm(&self, at: Duration, waker: Waker) -> TimerKey {
        current::with_worker(|here| match here.filter(|worker| self.has_worker(worker)) {
            Some(worker) => worker.arm_here(at, Fire::Wake(waker)),
            None => self.engine.main_worker().arm(at, Fire::Wake(waker)),
        })
    }

    fn disarm(&self, key: TimerKey) {
        current::with_worker(|here| match here.filter(|worker| worker.index == key.home && self.has_worker(worker)) {
            Some(worker) => worker.disarm(key),
            None => {
                if let Some(worker) = self.engine.by_index(key.home) {
                    worker.disarm(key);
                }
            }
        });
    }

    fn term(&self, timeout: Duration) -> Term {
        let (asked, ends) = self.clock.after(timeout);
        // The caller may be on another node of this process, with a different clock.
        let theirs = || current::with_current_node(|node| if std::ptr::eq(node, self) { asked } else { node.clock.now() });
        let theirs = || theirs().unwrap_or(asked);
        Term { asked, ends: message_context::nearer(ends, asked, theirs) }
    }
}

impl Scope for NodeCore {
    fn runtime(&self) -> &dyn Runtime {
        self
    }

    fn deadline(&self) -> Option<Duration> {
        message_context::current()?.deadline
    }

    fn export(&self, question: Box<dyn Exported>) -> Result<Token, AskError> {
        let id = self.pending.insert(question, self.clock.now())?;
        Ok(Token { node: self.address(), life: self.incarnation, id })
    }

    fn give_up(&self, question: u64) {
        let asked = self.pending.give_up(question).filter(|node| *node != self.address());
        if let Some((node, transport)) = asked.zip(self.transport()) {
            transport.give_up(node, question);
        }
    }

    fn asked(&self, token: Token) -> Result<Asked, &'static str> {
        if let Some(node) = cancellations::asks_for_itself()
            && !self.may_name(node, token)
        {
            let why = "request made on behalf of another node";
            self.refusals.note(node, why);
            return Err(why);
        }
        Ok(self.cancellations.asked(token))
    }

    fn is_wanted(&self, asked: &Asked) -> bool {
        self.cancellations.is_wanted(asked)
    }

    fn attend(&self, asked: &Asked, waker: Waker) -> u64 {
        self.cancellations.attend(asked, waker)
    }

    fn leave(&self, asked: &Asked, key: u64) {
        self.cancellations.leave(asked, key);
    }

    fn settled(&self, asked: &Asked) {
        self.cancellations.settled(asked);
    }

    fn answer(&self, token: Token, result: Result<Vec<u8>, AskError>) {
        if token.life == self.incarnation {
            let me = self.scope();
            with_scope(&me, || self.pending.complete(token.id, result.as_deref().map_err(|error| *error)));
        } else if let Some(transport) = self.transport() {
            transport.answer(token, result);
        }
    }

    fn local(&self, address: &Address, message: TypeId) -> Option<Box<dyn Any>> {
        if address.node != self.address() {
            return None;
        }
        let slot = self.registry.get(&address.name)?;
        if let Some(route) = slot.own_route(message) {
            return Some(route);
        }
        self.ports.by_message(&address.name, message).and_then(|port| port.inlet.route())
    }

    fn untyped(&self, address: &Address) -> Pid {
        NodeCore::untyped(self, address)
    }

    fn path(&self, address: &Address) -> Arc<dyn Path> {
        match self.transport() {
            Some(transport) => transport.path(address.node),
            None => nowhere(),
        }
    }

    fn let_go(&self, question: LetGo) {
        if let Some(question) = crate::runtime::actor::lifecycle::let_go(question) {
            self.unanswered(question, current::current_name().as_ref());
        }
    }
}

/// The path to a node that this one cannot reach.
pub(crate) fn nowhere() -> Arc<dyn Path> {
    Arc::new(Nowhere)
}

struct Nowhere;

impl Path for Nowhere {
    fn tell(&self, _: &Address, _: Protocol, _: Option<Duration>, _: Encode<'_>) -> Result<(), AskError> {
        Err(AskError::ConnectionLost)
    }
    fn poll_room(&self, _to: &Address, _protocol: Protocol, _cx: &mut TaskContext<'_>) -> Poll<()> {
        Poll::Ready(())
    }
    fn life(&self, _to: &Address) -> Option<Incarnation> {
        None
    }
    fn runtime(&self) -> &dyn Runtime {
        NO_RUNTIME
    }
}

/// For routes whose node is gone: time does not advance, and no timer is armed.
struct NoRuntime;

static NO_RUNTIME: &NoRuntime = &NoRuntime;

impl Runtime for NoRuntime {
    fn now(&self) -> Duration {
        Duration::ZERO
    }
    fn arm(&self, _at: Duration, waker: Waker) -> TimerKey {
        waker.wake();
        TimerKey { home: u32::MAX, slot: 0, generation: 0 }
    }
    fn disarm(&self, _key: TimerKey) {}
}
