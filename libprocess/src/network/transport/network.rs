//! The peer table and the transport's implementation.

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use libprocess_wire::{Address, AskError, Path, Reply, Token, WireType};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{
    Boxed, Transport,
    carrier::{Carrier, Filter, Link},
    credit::Budget,
    frame::{NAME_MAX, VERSIONS},
    handshake,
    interval::{AnnouncedLinks, IntervalRole},
    oversized::Oversized,
    path::LocalPath,
    peer::Peer,
    tls::ExecutorCredentials,
};
use crate::{
    node::{NodeCore, nowhere, tell_of_nobody},
    runtime::{
        actor::{
            Exit, Relation,
            lifecycle::{Watcher, watch},
        },
        engine::{Job, Worker},
        mailbox::AnySlot,
        role::Role,
    },
};

/// Maximum number of peers.
const PEERS_MAX: usize = 256 << 10;

/// With this many peers, idle ones are evicted before another is added.
const PEERS_MANY: usize = 1 << 10;

/// Maximum number of pending handshakes.
const GREETING_MAX: usize = 256;

/// The most peers on secondary workers that are dialled at a time. A master that has lost thousands of agents would otherwise
/// start so many handshakes that all time out.
pub(super) const SECONDARY_DIALS_MAX: usize = 128;

/// Timeout for flushing messages to peers at shutdown.
const FLUSH: Duration = Duration::from_secs(2);

/// Timeout for an executor's certificate renewal request.
const RENEWAL: Duration = Duration::from_secs(60);

/// Timeout for closing the carrier, after the messages were flushed.
const DRAIN: Duration = Duration::from_millis(100);

/// Enough to send the packets that close the connections.
const OPERATOR_DRAIN: Duration = Duration::from_millis(2);

/// A peer with a longer round trip is distant.
const NEAR_RTT_MAX: Duration = Duration::from_millis(20);

/// The transport's timeouts and limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// The heartbeat interval. Default: 1 s.
    pub(crate) heartbeat: Duration,
    /// Silence after which a peer is lost. Default: 10 s.
    pub(crate) silence: Duration,
    pub(crate) interval_role: IntervalRole,
    /// Size limit for a message or reply. Default: 64 MB.
    pub(crate) message_max: usize,
    /// The oldest and newest supported frame versions.
    pub(crate) versions: (u16, u16),
    /// At shutdown, the node does not wait for peers that it is not connected to. It has awaited the replies that it needs.
    pub(crate) is_command: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            heartbeat: Duration::from_secs(1),
            silence: Duration::from_secs(10),
            interval_role: IntervalRole::Fixed,
            message_max: libprocess_wire::codec::LIMIT as usize,
            versions: VERSIONS,
            is_command: false,
        }
    }
}

/// A node's transport over a carrier.
pub(crate) struct Network {
    me: Weak<Network>,
    core: Weak<NodeCore>,
    pub(crate) carrier: Arc<dyn Carrier>,
    pub(crate) settings: Settings,
    pub(crate) filter: OnceLock<Arc<dyn Filter>>,
    peers: Mutex<BTreeMap<SocketAddr, Arc<Peer>>>,
    /// Maps dialled addresses to the advertised addresses of the nodes found there, where they differ.
    found: Mutex<BTreeMap<SocketAddr, SocketAddr>>,
    keys: AtomicU64,
    greeting: AtomicUsize,
    /// See [`SECONDARY_DIALS_MAX`].
    pub(super) secondary_dials: Semaphore,
    down: AtomicBool,
    /// Admission control for oversized messages.
    pub(crate) oversized: Oversized,
    /// The pending certificate renewal, and the node that was asked.
    renewing: Mutex<Option<(SocketAddr, Reply<Vec<u8>>)>>,
    /// The shared budget of all receive windows.
    pub(crate) budget: Arc<Budget>,
    pub(crate) announced_links: AnnouncedLinks,
    /// A master has reported that its keys or revocations may have changed.
    pub(crate) identity_changed: AtomicBool,
}

impl Network {
    /// Begins to accept links; the node must have its address.
    pub(crate) fn start(core: &Arc<NodeCore>, carrier: Arc<dyn Carrier>, settings: Settings) -> Arc<Network> {
        let network = Arc::new_cyclic(|me| Network {
            me: me.clone(),
            core: Arc::downgrade(core),
            carrier,
            settings,
            filter: OnceLock::new(),
            peers: Mutex::default(),
            found: Mutex::default(),
            keys: AtomicU64::new(0),
            greeting: AtomicUsize::new(0),
            secondary_dials: Semaphore::new(SECONDARY_DIALS_MAX),
            down: AtomicBool::new(false),
            oversized: Oversized::default(),
            renewing: Mutex::default(),
            budget: Arc::default(),
            announced_links: AnnouncedLinks::default(),
            identity_changed: AtomicBool::new(false),
        });
        Job::start(network.carrier.worker(), accept(network.clone()));
        network.publish(core);
        network
    }

    /// Installs a filter for outgoing messages.
    pub(crate) fn set_filter(&self, filter: Arc<dyn Filter>) {
        // Set once, when the simulated node starts.
        let _ = self.filter.set(filter);
        self.all().iter().for_each(|peer| peer.filter());
    }

    fn publish(self: &Arc<Self>, core: &NodeCore) {
        let pull = |name: &str, value: fn(&Network) -> f64| {
            let weak = self.me.clone();
            core.metrics.pull(name, move || weak.upgrade().map_or(0.0, |network| value(&network)));
        };
        fn sum(network: &Network, value: fn(&Peer) -> u64) -> f64 {
            network.all().iter().map(|peer| value(peer) as f64).sum()
        }
        pull("transport/peers", |network| network.peers.lock().len() as f64);
        pull("transport/links", |network| network.all().iter().filter(|peer| peer.is_linked()).count() as f64);
        pull("transport/heartbeat_interval_secs", |network| {
            network.settings.heartbeat.max(network.announced_links.interval()).as_secs_f64()
        });
        pull("transport/messages_sent", |network| sum(network, |peer| peer.outbox.messages()));
        pull("transport/messages_received", |network| sum(network, |peer| peer.inbox.received.load(Ordering::Relaxed)));
        pull("transport/messages_doubled", |network| sum(network, |peer| peer.inbox.doubled.load(Ordering::Relaxed)));
        pull("transport/messages_lost", |network| sum(network, |peer| peer.inbox.lost.load(Ordering::Relaxed)));
        pull("transport/credit_promised", |network| network.budget.promised() as f64);
        pull("transport/frames_queued", |network| sum(network, |peer| peer.outbox.queued().0));
        pull("transport/bytes_queued", |network| sum(network, |peer| peer.outbox.queued().1 as u64));
        pull("transport/peers_refused", |network| network.core().map_or(0.0, |core| core.refusals.count() as f64));
    }

    pub(crate) fn core(&self) -> Option<Arc<NodeCore>> {
        self.core.upgrade()
    }

    fn is_down(&self) -> bool {
        self.down.load(Ordering::Relaxed)
    }

    /// Whether this node is shutting down and has nothing left to send to `node`.
    pub(crate) fn has_parted_from(&self, node: SocketAddr) -> bool {
        self.is_down() && self.known_at(node).iter().all(|peer| peer.outbox.is_empty())
    }

    pub(crate) fn next_key(&self) -> u64 {
        self.keys.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) fn all(&self) -> Vec<Arc<Peer>> {
        self.peers.lock().values().cloned().collect()
    }

    /// Finds or creates the peer with that id. Returns `None` at the peer limit.
    pub(crate) fn peer(self: &Arc<Self>, core: &Arc<NodeCore>, node: SocketAddr) -> Option<Arc<Peer>> {
        self.peer_on(core, node, self.carrier.worker())
    }

    fn peer_on(self: &Arc<Self>, core: &Arc<NodeCore>, node: SocketAddr, worker: &Arc<Worker>) -> Option<Arc<Peer>> {
        let mut peers = self.peers.lock();
        if let Some(peer) = peers.get(&node) {
            return Some(peer.clone());
        }
        if self.is_down() {
            return None;
        }
        let mut idle = Vec::new();
        if peers.len() >= PEERS_MANY && (peers.len().is_power_of_two() || peers.len() >= PEERS_MAX) {
            let unused: Vec<SocketAddr> = peers.iter().filter(|(_, peer)| is_unused(peer)).map(|(id, _)| *id).collect();
            idle.extend(unused.into_iter().filter_map(|id| peers.remove(&id)));
        }
        let peer = (peers.len() < PEERS_MAX).then(|| Peer::start(self, core, node, worker));
        if let Some(peer) = &peer {
            peers.insert(node, peer.clone());
        }
        drop(peers);
        idle.iter().for_each(|peer| peer.end(core));
        peer
    }

    /// Like [`Network::peer`], for the node of an accepted link. An unused entry that conflicts with its role is replaced,
    /// because ports are reused.
    pub(crate) fn peer_of(self: &Arc<Self>, core: &Arc<NodeCore>, node: SocketAddr, link: &dyn Link) -> Option<Arc<Peer>> {
        let mut peers = self.peers.lock();
        let is_former = peers.get(&node).is_some_and(|peer| !peer.accepts_identity(link.identity()) && is_unused(peer));
        let former = if is_former { peers.remove(&node) } else { None };
        drop(peers);
        if let Some(former) = former {
            former.end(core);
        }
        self.peer_on(core, node, link.worker().as_ref().unwrap_or(self.carrier.worker()))
    }

    /// Asks the agent to renew this executor's certificate.
    pub(crate) async fn renew(self: &Arc<Self>, core: &Arc<NodeCore>, agent: SocketAddr) -> io::Result<ExecutorCredentials> {
        let peer = self.peer(core, agent).ok_or_else(|| io::Error::other("there are too many peers"))?;
        let (reply, answer) = Reply::pair();
        let before = self.renewing.lock().replace((agent, reply));
        drop(before);
        if !peer.target().ask_to_renew() {
            return Err(io::Error::other(format!("{agent} is not connected or cannot renew certificates")));
        }
        let answer = core.within(RENEWAL, answer).await;
        let answer = answer.and_then(Result::ok).ok_or_else(|| io::Error::other(format!("{agent} does not answer")))?;
        ExecutorCredentials::from_bytes(&answer)
    }

    /// Handles a renewed certificate from `agent`.
    pub(crate) fn on_renewed(&self, agent: SocketAddr, proof: Vec<u8>) {
        let waiting = self.renewing.lock().take_if(|(asked, _)| *asked == agent);
        if let Some((_, reply)) = waiting {
            reply.send(proof);
        }
    }

    /// Records that the node at `at` advertises `node`. The next use of `at` dials it again.
    pub(crate) fn found(&self, at: SocketAddr, node: SocketAddr) {
        let mut found = self.found.lock();
        if found.len() >= PEERS_MAX {
            found.pop_first();
        }
        found.insert(at, node);
        drop(found);
        let peer = self.peers.lock().remove(&at);
        drop(peer);
    }

    /// Records that `node` is a node's own address, not an alias.
    pub(crate) fn on_authenticated(&self, node: SocketAddr) {
        self.found.lock().remove(&node);
    }

    /// The peer with that address, and the peer last found there.
    fn known_at(&self, node: SocketAddr) -> Vec<Arc<Peer>> {
        let found = self.found.lock().get(&node).copied();
        let peers = self.peers.lock();
        [Some(node), found].into_iter().flatten().filter_map(|node| peers.get(&node).cloned()).collect()
    }
}

/// Whether the peer is idle and no PID refers to it. The table and the keepalive job hold one reference each.
fn is_unused(peer: &Arc<Peer>) -> bool {
    Arc::strong_count(peer) <= 2 && peer.is_idle()
}

fn is_distant(peer: &Peer) -> bool {
    peer.link().is_some_and(|link| link.stats().rtt > NEAR_RTT_MAX)
}

/// Waits up to [`FLUSH`] until each peer has read the `Bye`, is unreachable, or is `far_enough`. A forced shutdown does not
/// wait.
async fn part(core: &Arc<NodeCore>, peers: &[Arc<Peer>], far_enough: impl Fn(&Peer) -> bool) {
    let all = async {
        for peer in peers {
            while peer.may_hear_bye(core.clock.now(), FLUSH) && !far_enough(peer) {
                core.sleep(Duration::from_millis(2)).await;
            }
        }
    };
    core.ending.patiently(core, core.clock.now() + FLUSH, all).await;
}

/// Accepts incoming links.
async fn accept(network: Arc<Network>) {
    while let Some(link) = network.carrier.accept().await {
        if network.greeting.fetch_add(1, Ordering::Relaxed) >= GREETING_MAX {
            network.greeting.fetch_sub(1, Ordering::Relaxed);
            link.close("too many pending handshakes");
            continue;
        }
        let greeted = network.clone();
        Job::start(network.carrier.worker(), async move {
            handshake::accept(greeted.clone(), link).await;
            greeted.greeting.fetch_sub(1, Ordering::Relaxed);
        });
    }
}

impl Transport for Network {
    fn path(&self, node: SocketAddr) -> Arc<dyn Path> {
        let (Some(core), Some(me)) = (self.core(), self.me.upgrade()) else { return nowhere() };
        if node == core.address() {
            return Arc::new(LocalPath::new(core));
        }
        match me.peer(&core, node) {
            Some(peer) => peer.path(&core),
            None => nowhere(),
        }
    }

    fn answer(&self, token: Token, result: Result<Vec<u8>, AskError>) {
        let (Some(core), Some(me)) = (self.core(), self.me.upgrade()) else { return };
        crate::runtime::current::converse();
        if let Some(peer) = me.peer(&core, token.node).filter(|_| token.node != core.address()) {
            peer.target().answer(token.id, token.life, result.as_deref().map_err(|error| *error));
        }
    }

    fn give_up(&self, node: SocketAddr, question: u64) {
        let peer = self.peers.lock().get(&node).cloned();
        if let Some(peer) = peer {
            peer.target().give_up(question);
        }
    }

    fn connect(self: Arc<Self>, to: Address, wire: &'static WireType) -> Boxed<Result<Address, AskError>> {
        Box::pin(async move {
            if to.name.len() > NAME_MAX || wire.name().len() > NAME_MAX {
                return Err(AskError::NoSuchActor);
            }
            let core = self.core().ok_or(AskError::ConnectionLost)?;
            let peer = self.peer(&core, to.node).ok_or(AskError::ConnectionLost)?;
            drop(core);
            let (address, _version) = peer.connect_newest(&to, wire).await?;
            Ok(address)
        })
    }

    fn watch(&self, target: Address, watcher: Watcher) {
        let (Some(core), Some(me)) = (self.core(), self.me.upgrade()) else { return };
        let pid = core.untyped(&target);
        let here = crate::runtime::actor::context::local(&pid);
        let gone = |watcher, reason| tell_of_nobody(watcher, pid, reason);
        if let Some((slot, counter)) = here {
            return if let Err(watcher) = watch(&slot, counter, watcher) {
                gone(watcher, Exit::NoSuchActor)
            };
        }
        // No actor has a longer name.
        if target.node == core.address() || target.name.len() > NAME_MAX {
            return gone(watcher, Exit::NoSuchActor);
        }
        match me.peer(&core, target.node) {
            Some(peer) => peer.watch(self.next_key(), target, watcher),
            None => gone(watcher, Exit::NodeLost),
        }
    }

    fn unwatch(&self, target: &Address, watcher: &Arc<dyn AnySlot>, counter: u64, relation: Relation) -> bool {
        let peers = self.known_at(target.node);
        let taken = peers.iter().filter(|peer| peer.unwatch(target, watcher, counter, relation)).count();
        // An unknown node sends no notice.
        peers.is_empty() || taken > 0
    }

    fn shut_down(&self) -> Boxed<()> {
        let me = self.me.clone();
        Box::pin(async move {
            let Some((me, core)) = me.upgrade().and_then(|me| me.core().map(|core| (me, core))) else { return };
            me.down.store(true, Ordering::Relaxed);
            let peers = me.all();
            for peer in &peers {
                if me.settings.is_command && !peer.is_linked() { peer.end(&core) } else { peer.say_bye() }
            }
            part(&core, &peers, |peer| !peer.negotiation.is_holding() && peer.outbox.is_written()).await;
            // Let the peer close the link. Finishing one lane here would also stop it reading the other.
            let skips_confirmations = core.ending.skips_confirmations.load(Ordering::Relaxed);
            part(&core, &peers, |peer| skips_confirmations && is_distant(peer)).await;
            peers.iter().for_each(|peer| peer.end(&core));
            // QUIC's draining period, about 80 ms, would be most of the run time of a command.
            let drain = if core.role == Role::Operator { OPERATOR_DRAIN } else { DRAIN };
            core.within(drain, me.carrier.shut_down()).await;
            me.carrier.release_port();
            me.peers.lock().clear();
        })
    }

    fn vanish(&self) {
        self.down.store(true, Ordering::Relaxed);
        let peers = std::mem::take(&mut *self.peers.lock());
        peers.values().for_each(|peer| peer.vanish());
    }

    fn message_max(&self) -> usize {
        self.settings.message_max
    }

    fn heartbeat(&self) -> Duration {
        self.settings.heartbeat
    }

    fn limit_heartbeats(&self, per_second: usize) {
        self.announced_links.set_rate(per_second);
    }

    fn peers(&self) -> Vec<Arc<Peer>> {
        self.all()
    }

    fn peer_role(&self, address: SocketAddr) -> Option<crate::Role> {
        let peer = self.peers.lock().get(&address).cloned()?;
        Some(peer.role())
    }

    fn unsent_bytes(&self, address: SocketAddr) -> usize {
        let peer = self.peers.lock().get(&address).cloned();
        peer.map_or(0, |peer| peer.target().outbox.unsent_bytes())
    }

    fn redial_if_silent(&self, address: SocketAddr, now: Duration) {
        let peer = self.peers.lock().get(&address).cloned();
        if let Some(peer) = peer {
            peer.redial_if_silent(now, self);
        }
    }

    fn is_linked(&self, address: SocketAddr) -> bool {
        let peer = self.peers.lock().get(&address).cloned();
        peer.is_some_and(|peer| peer.is_linked())
    }

    #[cfg(test)]
    fn carrier(&self) -> Arc<dyn Carrier> {
        self.carrier.clone()
    }

    #[cfg(test)]
    fn break_links(&self) {
        self.all().iter().filter_map(|peer| peer.link()).for_each(|link| link.close("broken by a test"));
    }

    #[cfg(test)]
    fn lose_frames(&self) {
        self.all().iter().for_each(|peer| peer.outbox.lose());
    }

    #[cfg(test)]
    fn say(&self, node: SocketAddr, control: super::frame::Control) {
        let peer = self.peers.lock().get(&node).cloned().expect("there was something between the two before");
        peer.after_put(peer.outbox.control(&control));
    }
}
