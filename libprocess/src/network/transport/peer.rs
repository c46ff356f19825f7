//! The state of one peer node.
//!
//! ```text
//!   idle ──tell, watch, connect──▶ dialling ──hello──▶ linked ──link broke──▶ dialling, while anything wants a link
//!     ▲                               │                  │
//!     └────────── lost: timeout, connection refused, access denied, graceful shutdown, or a new incarnation
//! ```
//!
//! A keepalive job dials with backoff, sends heartbeats and detects loss. A broken link loses nothing, since the next one
//! resends. Losing the peer ends the *association*: pending requests fail, monitors and links fire, and queued messages are
//! dropped. Each side picks a new association id after a loss, and the hellos compare them, so either both sides notify
//! their watchers or neither does.
//!
//! Invariants: one link and one peer incarnation at a time. The lock order is inbox, state, relations, negotiation,
//! outbox. Only the inbox lock is held while user code decodes messages.

mod heartbeats;
mod keepalive;
mod links;
mod loss;
mod monitors;
mod negotiation;
mod outgoing;

use std::{
    net::SocketAddr,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use libprocess_wire::{AskError, Incarnation, NodeIncarnation, Path};
use parking_lot::Mutex;

use self::negotiation::Negotiation;
pub(crate) use self::outgoing::Outgoing;
use super::{
    connections::{ConnectionInfo, ReceiverCredit, ReceiverWindow},
    frame::{Control, GIVES_UP},
    inbox::Inbox,
    network::Network,
    outbox::{Outbox, Put},
    path::PeerPath,
    relations::Relations,
    renewal,
    session::Session,
};
use crate::{
    node::NodeCore,
    runtime::{
        engine::{Job, Worker, notify::Notify},
        role::Role,
    },
};

/// Minimum interval between an executor's certificate renewals.
const RENEWS: Duration = Duration::from_secs(1);

#[derive(Default)]
struct State {
    session: Option<Session>,
    incarnation: Option<NodeIncarnation>,
    role: Option<Role>,
    /// The id of the most recent link.
    last_link: u64,
    /// The two halves of the association id: this side's, and the peer's if there is one.
    mine: u64,
    theirs: u64,
    /// When the present attempt to dial began.
    dialling: Option<Duration>,
    /// Since when a needed link has been missing.
    since: Option<Duration>,
    next_beat: Duration,
    beats: u64,
    announced: heartbeats::Announced,
    /// The peer's authenticated role on its last link, if any.
    known: Option<Role>,
    /// See [`NodeCore::restricts`].
    restricted: bool,
    /// This node has dialled the peer.
    sought: bool,
    /// This node is shutting down, so no association follows the current one.
    closing: bool,
    /// No link is dialled or accepted any more.
    ended: bool,
    /// The loss was logged, and there has been no link since.
    missed: bool,
}

/// Why an association ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Loss {
    /// The peer was silent for too long.
    Silent,
    /// The peer's host refused the connection, or the peer is shutting down and accepts no link.
    Refused,
    /// The peer shut down gracefully, and all its messages have arrived.
    Ended,
    /// The peer restarted with a new incarnation.
    NewIncarnation,
    /// One side rejected the other.
    Denied,
    /// The peer declared this node lost, or the association's state is inconsistent.
    Renewed,
    /// This node is shutting down.
    Closing,
    /// This node is shutting down, and the peer has read all its messages.
    Parted,
}

/// Another node, by its id.
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    network: Weak<Network>,
    core: Weak<NodeCore>,
    /// Runs all jobs of this peer, so that they never run at the same time.
    worker: Weak<Worker>,
    pub(crate) outbox: Outbox,
    pub(crate) inbox: Inbox,
    pub(crate) negotiation: Negotiation,
    relations: Mutex<Relations>,
    state: Mutex<State>,
    notify: Notify,
    /// When data last arrived, in nanoseconds of the node's clock.
    heard: AtomicU64,
    /// From when the next heartbeat is sent along with other frames, in the same unit.
    early_beat: AtomicU64,
    /// An alternative address at which the peer was found, and whether it is currently dialled there.
    reach: Mutex<Option<(SocketAddr, bool)>>,
    /// Set if the node at this address advertises a different one.
    renamed: OnceLock<Arc<Peer>>,
    filtered: AtomicBool,
    /// The earliest time for the next certificate renewal.
    renews: Mutex<Duration>,
}

/// What two nodes share across their links, until one declares the other lost.
#[derive(Clone, Copy)]
pub(crate) struct Association {
    /// The id of the most recent link, or 0.
    pub(crate) last_link: u64,
    /// This node's half of the association's id.
    pub(crate) local_id: u64,
    /// The peer's half, or 0 before the first link.
    pub(crate) remote_id: u64,
}

impl Peer {
    pub(crate) fn start(
        network: &Arc<Network>,
        core: &Arc<NodeCore>,
        address: SocketAddr,
        worker: &Arc<Worker>,
    ) -> Arc<Peer> {
        let state = State { mine: core.engine.random().max(1), ..State::default() };
        let peer = Arc::new(Peer {
            address,
            network: Arc::downgrade(network),
            core: Arc::downgrade(core),
            worker: Arc::downgrade(worker),
            outbox: Outbox::default(),
            inbox: Inbox::new(network.budget.clone()),
            negotiation: Negotiation::default(),
            relations: Mutex::default(),
            state: Mutex::new(state),
            notify: Notify::default(),
            heard: AtomicU64::new(0),
            early_beat: AtomicU64::new(heartbeats::NEVER),
            reach: Mutex::new(None),
            renamed: OnceLock::new(),
            filtered: AtomicBool::new(network.filter.get().is_some()),
            renews: Mutex::default(),
        });
        Job::start(worker, keepalive::keep(peer.clone()));
        peer
    }

    pub(crate) fn core(&self) -> Option<Arc<NodeCore>> {
        self.core.upgrade()
    }

    pub(crate) fn worker(&self) -> Option<Arc<Worker>> {
        self.worker.upgrade()
    }

    pub(crate) fn network(&self) -> Option<Arc<Network>> {
        self.network.upgrade()
    }

    /// The peer's last known incarnation.
    pub(crate) fn incarnation(&self) -> Option<NodeIncarnation> {
        self.state.lock().incarnation
    }

    /// The peer's authenticated role.
    pub(crate) fn role(&self) -> Role {
        self.state.lock().role.unwrap_or(Role::Anyone)
    }

    /// See [`NodeCore::restricts`].
    pub(crate) fn is_restricted(&self) -> bool {
        self.state.lock().restricted
    }

    /// Whether the peer has ever been connected.
    pub(crate) fn was_linked(&self) -> bool {
        self.state.lock().known.is_some()
    }

    /// Whether a node with this identity may be this peer. An executor's untrusted task could take over a dead
    /// node's port, so an executor is accepted only if the peer was one before, or is new and dialled in itself. A node
    /// with a task certificate may also be dialled.
    pub(crate) fn accepts_identity(&self, identity: &super::carrier::PeerIdentity) -> bool {
        let state = self.state.lock();
        match state.known {
            _ if identity.role != Role::Executor => true,
            Some(known) => known == Role::Executor,
            None => !state.sought || identity.is_task(),
        }
    }

    pub(crate) fn association(&self) -> Association {
        let state = self.state.lock();
        Association { last_link: state.last_link, local_id: state.mine, remote_id: state.theirs }
    }

    pub(crate) fn is_linked(&self) -> bool {
        self.state.lock().session.is_some()
    }

    pub(crate) fn dial_address(&self) -> SocketAddr {
        self.reach.lock().filter(|(_, now)| *now).map_or(self.address, |(address, _)| address)
    }

    /// Falls back to the peer's own address until it is next lost, because it is not at the alternative one. Returns false
    /// if the own address was already in use.
    pub(crate) fn fall_back_to_own_address(&self) -> bool {
        self.reach.lock().as_mut().is_some_and(|(_, now)| std::mem::take(now))
    }

    /// The peer that this one resolves to after renames.
    pub(crate) fn target(self: &Arc<Self>) -> &Arc<Peer> {
        self.renamed.get().map_or(self, |other| other.target())
    }

    /// The path that PIDs use to reach the peer.
    pub(crate) fn path(self: &Arc<Self>, core: &Arc<NodeCore>) -> Arc<dyn Path> {
        Arc::new(PeerPath::new(core.clone(), self.clone()))
    }

    /// Whether test filters apply to messages.
    pub(crate) fn is_filtered(&self) -> bool {
        self.filtered.load(Ordering::Relaxed)
    }

    /// Enables test filters.
    pub(crate) fn filter(&self) {
        self.filtered.store(true, Ordering::Relaxed);
    }

    pub(crate) fn incarnation_of(&self, name: &str) -> Option<Incarnation> {
        self.relations.lock().incarnation(name)
    }

    /// The peer's actors that the named local actor monitors.
    pub(crate) fn monitored_by(&self, name: &str) -> Vec<libprocess_wire::Address> {
        self.relations.lock().monitored_by(name)
    }

    /// Whether the peer waits for the exit of this local incarnation.
    pub(crate) fn watches(&self, counter: u64) -> bool {
        self.relations.lock().watched.values().any(|incarnation| incarnation.counter == counter)
    }

    /// Whether the peer has no link, watches or pending frames.
    pub(crate) fn is_idle(&self) -> bool {
        // Do not nest these locks: a link takes the state and then the relations.
        !self.is_linked() && !self.relations.lock().want_link() && !self.has_unsent()
    }

    /// Whether anything is held, queued or unacknowledged.
    fn has_unsent(&self) -> bool {
        self.negotiation.is_holding() || !self.outbox.is_empty()
    }

    /// Records activity for the failure detector.
    pub(crate) fn heard_now(&self, core: &NodeCore) {
        self.heard.store(core.clock.now_nanos(), Ordering::Relaxed);
    }

    fn heard(&self) -> Duration {
        Duration::from_nanos(self.heard.load(Ordering::Relaxed))
    }

    /// The connection's statistics.
    pub(crate) fn connection(&self) -> ConnectionInfo {
        let state = self.state.lock();
        let (role, session) = (state.role.unwrap_or(Role::Anyone), state.session.as_ref());
        let (link, dialled) = (session.map(|session| session.link.clone()), session.is_some_and(|session| session.dialled));
        let since = session.map(|session| session.since.as_secs_f64());
        drop(state);
        let stats = link.as_ref().map(|link| link.stats());
        let msg_context = stats.unwrap_or_default();
        let (frames_queued, bytes_queued) = self.outbox.queued();
        let count = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let notice = |(to, left): (libprocess_wire::Name, i64)| ReceiverCredit { to: to.as_ref().to_owned(), left };
        let window = |(to, held, window): (libprocess_wire::Name, usize, usize)| {
            let to = to.as_ref().to_owned();
            ReceiverWindow { to, held, window }
        };
        ConnectionInfo {
            peer: self.address,
            role,
            linked: link.is_some(),
            dialled,
            since,
            rtt: stats.map(|stats| stats.rtt.as_secs_f64()),
            bytes_out: msg_context.bytes_out,
            bytes_in: msg_context.bytes_in,
            lost_packets: msg_context.lost_packets,
            frames_queued,
            bytes_queued,
            messages_received: count(&self.inbox.received),
            messages_doubled: count(&self.inbox.doubled),
            messages_lost: count(&self.inbox.lost),
            credit: self.outbox.credits().into_iter().map(notice).collect(),
            windows: self.inbox.windows().into_iter().map(window).collect(),
        }
    }

    /// Wakes the keepalive job.
    pub(crate) fn ring(&self) {
        self.notify.ring();
    }

    pub(crate) fn after_put(&self, put: Result<Put, AskError>) {
        if put == Ok(Put::LinkWanted) {
            self.ring();
        }
    }

    pub(crate) fn tell(&self, control: &Control) {
        self.after_put(self.outbox.control(control));
    }

    /// Admits the channel's announced oversized message under this id.
    pub(crate) fn admit(&self, channel: u32, id: u64) {
        self.inbox.admit(channel, id);
        self.tell(&Control::Admit { channel });
    }

    /// Grants credit for the receiver whose credit channel is `channel`.
    pub(crate) fn give_credit(&self, channel: u32, bytes: u64) {
        self.tell(&Control::Credit { channel, bytes });
    }

    /// Acknowledges the frames received so far.
    pub(crate) fn acknowledge(&self) {
        let (bulk, control) = self.inbox.positions();
        self.tell(&Control::Ack { bulk, control });
    }

    /// Reports that a request did not reach its receiver.
    pub(crate) fn undeliverable(&self, ask: u64, cause: AskError) {
        if ask != 0 {
            self.tell(&Control::Undeliverable { ask, cause });
        }
    }

    /// Requests a certificate renewal. Returns false if the peer's version does not support it.
    pub(crate) fn ask_to_renew(&self) -> bool {
        let speaks = self.outbox.speaks(GIVES_UP);
        if speaks {
            self.tell(&Control::Renew);
        }
        speaks
    }

    /// Handles a renewal request from the authenticated executor `run`. Requests above the rate limit are ignored.
    pub(crate) fn on_renew(self: &Arc<Self>, core: &Arc<NodeCore>, run: Arc<str>) {
        let now = core.clock.now();
        let mut next = self.renews.lock();
        if now < *next {
            return;
        }
        *next = now + RENEWS;
        drop(next);
        let (peer, core_too) = (self.clone(), core.clone());
        core.engine.offload(Box::new(move || {
            if let Some(proof) = renewal::issue(&core_too, &run) {
                peer.tell(&Control::Renewed { proof });
            }
        }));
    }

    /// Cancels a request to the peer.
    pub(crate) fn give_up(&self, question: u64) {
        self.after_put(self.outbox.give_up(question));
    }

    /// Handles the peer's cancellation of a request.
    pub(crate) fn on_given_up(&self, core: &NodeCore, question: u64) {
        if let Some(incarnation) = self.incarnation() {
            core.cancellations.give_up(self.address, incarnation, question);
        }
    }

    /// Sends the reply of a request of the peer.
    ///
    /// The caller may send again as soon as it has the reply, so credit for the handled request is sent first. That order
    /// does not hold for a large reply, which uses the other lane.
    pub(crate) fn answer(self: &Arc<Self>, question: u64, incarnation: NodeIncarnation, result: Result<&[u8], AskError>) {
        // Outside the handler, the request was handled earlier and its credit has been granted.
        let Some(slow) = self.inbox.slow_one_here() else { return self.answer_now(question, incarnation, result) };
        // Use a job: dropping a reply also gets here, so the caller may hold a mailbox lock.
        let (Some(core), Some(worker)) = (self.core(), self.worker()) else { return };
        let (peer, result) = (self.clone(), result.map(<[u8]>::to_vec));
        Job::start(&worker, async move {
            peer.inbox.give_for(&slow, &peer, &core);
            peer.answer_now(question, incarnation, result.as_deref().map_err(|error| *error));
        });
    }

    fn answer_now(&self, question: u64, incarnation: NodeIncarnation, result: Result<&[u8], AskError>) {
        let most = self.core().map_or(0, |core| core.message_max());
        let result = result.and_then(|body| if body.len() > most { Err(AskError::TooLarge) } else { Ok(body) });
        if self.incarnation().is_none_or(|known| known == incarnation) {
            self.after_put(self.outbox.answer(question, incarnation, result));
        }
    }
}
