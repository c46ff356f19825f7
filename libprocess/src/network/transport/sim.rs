//! The simulated carrier: in-memory links that can be delayed, stalled, broken and restored, below the production framing
//! and reconnect logic.
//!
//! ```text
//!   poll_write ──▶ pipe of a lane: pieces, each with its time of arrival ──▶ poll_read
//!   cut: pieces stall (as when packets are lost and sent again); a stall beyond the idle timeout breaks the link
//!   power cut: as a cut, until the node is back;  killed process: its machine closes everything at once
//! ```
//!
//! Invariants: a lane delivers bytes in order, a broken link loses its bytes in flight, and all timing and iteration order
//! is deterministic.

mod cable;

use std::{
    collections::{BTreeMap, VecDeque},
    future::poll_fn,
    net::SocketAddr,
    ops::RangeInclusive,
    sync::{Arc, Weak},
    task::{Poll, Waker},
    time::Duration,
};

use parking_lot::Mutex;

use self::cable::{Cable, End};
use super::{
    Boxed,
    carrier::{Carrier, DialError, Link, PeerIdentity, Watched},
    interval::IntervalRole,
};
use crate::runtime::{
    collections::LookupMap,
    engine::{Job, Rng, Worker, faults::Faults, sim::World},
    role::Role,
};

/// The default latency.
pub(crate) const DELAY: RangeInclusive<Duration> = Duration::from_micros(50)..=Duration::from_micros(500);

/// A dial that gets no reply gives up after this time.
const DIAL_MAX: Duration = Duration::from_secs(3);

/// The state of the node at an address.
#[derive(Clone)]
enum Station {
    Up(Arc<SimCarrier>),
    /// The process has exited, and its host refuses connections.
    Killed,
    /// The host is off, and does not respond.
    Off,
}

struct State {
    rng: Rng,
    latency: RangeInclusive<Duration>,
    stations: BTreeMap<SocketAddr, Station>,
    interval_roles: LookupMap<SocketAddr, IntervalRole>,
    links: BTreeMap<u64, Weak<Cable>>,
    next_link: u64,
    /// Partitioned pairs, lower address first, with each partition's id.
    cut: BTreeMap<(SocketAddr, SocketAddr), u64>,
    cuts: u64,
    /// Open watch connections: the watched address and a waker.
    watching: Vec<(SocketAddr, Waker)>,
}

/// The network of one run.
pub(crate) struct SimNet {
    world: Arc<World>,
    /// Where the network's own jobs run.
    worker: Arc<Worker>,
    faults: Faults,
    state: Mutex<State>,
}

fn pair(a: SocketAddr, b: SocketAddr) -> (SocketAddr, SocketAddr) {
    (a.min(b), a.max(b))
}

impl SimNet {
    pub(crate) fn new(world: &Arc<World>, worker: &Arc<Worker>, faults: &Faults) -> Arc<SimNet> {
        let state = State {
            rng: world.rng("network"),
            latency: DELAY,
            stations: BTreeMap::new(),
            interval_roles: LookupMap::new(),
            links: BTreeMap::new(),
            next_link: 0,
            cut: BTreeMap::new(),
            cuts: 0,
            watching: Vec::new(),
        };
        Arc::new(SimNet { world: world.clone(), worker: worker.clone(), faults: faults.clone(), state: Mutex::new(state) })
    }

    /// Adds a node at an address.
    pub(crate) fn station(self: &Arc<Self>, address: SocketAddr, role: Role, worker: &Arc<Worker>) -> Arc<SimCarrier> {
        let carrier =
            Arc::new(SimCarrier { net: self.clone(), address, role, worker: worker.clone(), incoming: Arc::default() });
        let mut state = self.state.lock();
        state.stations.insert(address, Station::Up(carrier.clone()));
        state.interval_roles.insert(address, IntervalRole::of(role));
        carrier
    }

    /// Points a floating address at `node`, replacing its previous owner.
    #[cfg(test)]
    pub(crate) fn float(&self, address: SocketAddr, node: SocketAddr) {
        let mut state = self.state.lock();
        let station = state.stations.get(&node).cloned();
        state.stations.extend(station.map(|station| (address, station)));
    }

    pub(crate) fn set_latency(&self, range: RangeInclusive<Duration>) {
        self.state.lock().latency = range;
    }

    /// Partitions two nodes in both directions. Their links break only after the idle timeout.
    pub(crate) fn cut(self: &Arc<Self>, a: SocketAddr, b: SocketAddr) {
        let number = {
            let mut state = self.state.lock();
            if state.cut.contains_key(&pair(a, b)) {
                return;
            }
            state.cuts += 1;
            let number = state.cuts;
            state.cut.insert(pair(a, b), number);
            number
        };
        self.faults.note("cuts");
        self.world.trace.event(&format!("cut {a} {b}"));
        let (net, timeout) = (self.clone(), self.idle_timeout(a, b));
        Job::start(&self.worker, async move {
            net.world.sleep(timeout).await;
            // If the partition was healed and cut again, the new one has its own timeout.
            let lasts = net.state.lock().cut.get(&pair(a, b)) == Some(&number);
            if lasts {
                net.break_between(a, b, "idle timeout");
            }
        });
    }

    /// Heals the partition between two nodes.
    pub(crate) fn heal(&self, a: SocketAddr, b: SocketAddr) {
        if self.state.lock().cut.remove(&pair(a, b)).is_some() {
            self.world.trace.event(&format!("heal {a} {b}"));
            self.links_of(|link| link.ends() == pair(a, b)).iter().for_each(|link| link.wake_all());
        }
    }

    pub(crate) fn heal_all(&self) {
        let cut: Vec<_> = self.state.lock().cut.keys().copied().collect();
        cut.into_iter().for_each(|(a, b)| self.heal(a, b));
    }

    pub(crate) fn is_cut(&self, a: SocketAddr, b: SocketAddr) -> bool {
        let cut = &self.state.lock().cut;
        !cut.is_empty() && cut.contains_key(&pair(a, b))
    }

    /// All addresses at which there is or was a node.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.state.lock().stations.keys().copied().collect()
    }

    /// Breaks the links between two nodes, losing bytes in flight. Returns their number.
    pub(crate) fn break_between(&self, a: SocketAddr, b: SocketAddr, why: &str) -> usize {
        self.break_links(why, |link| link.ends() == pair(a, b))
    }

    /// Breaks every link of a node.
    pub(crate) fn break_of(&self, node: SocketAddr, why: &str) -> usize {
        self.break_links(why, |link| link.a == node || link.b == node)
    }

    fn break_links(&self, why: &str, of: impl Fn(&Cable) -> bool) -> usize {
        let links = self.links_of(of);
        for link in &links {
            self.world.trace.event(&format!("link {} {} breaks", link.a, link.b));
            self.faults.note("broken links");
            link.cut_off(why);
        }
        links.len()
    }

    fn links_of(&self, of: impl Fn(&Cable) -> bool) -> Vec<Arc<Cable>> {
        let mut state = self.state.lock();
        state.links.retain(|_, link| link.strong_count() > 0);
        let links: Vec<Arc<Cable>> = state.links.values().filter_map(Weak::upgrade).collect();
        drop(state);
        links.into_iter().filter(|link| link.is_whole() && of(link)).collect()
    }

    /// The process at that address ended: its machine closes all its connections.
    pub(crate) fn killed(&self, node: SocketAddr) {
        self.gone(node, Station::Killed);
        self.links_of(|link| link.a == node || link.b == node)
            .iter()
            .for_each(|link| link.cut_off("connection closed by peer"));
    }

    /// Powers off a host. Its links stall, and peers are not notified.
    pub(crate) fn power_cut(self: &Arc<Self>, node: SocketAddr) {
        self.gone(node, Station::Off);
        for link in self.links_of(|link| link.a == node || link.b == node) {
            link.stall();
            let (world, timeout) = (self.world.clone(), self.idle_timeout(link.a, link.b));
            Job::start(&self.worker, async move {
                world.sleep(timeout).await;
                link.cut_off("idle timeout");
            });
        }
    }

    /// The shorter of the two nodes' idle timeouts, as in QUIC.
    fn idle_timeout(&self, a: SocketAddr, b: SocketAddr) -> Duration {
        let state = self.state.lock();
        let timeout_of = |node| state.interval_roles.get(&node).copied().unwrap_or_default().idle_timeout();
        timeout_of(a).min(timeout_of(b))
    }

    fn gone(&self, node: SocketAddr, left: Station) {
        let mut state = self.state.lock();
        let former = state.stations.insert(node, left);
        let watching = std::mem::take(&mut state.watching);
        let (news, others): (Vec<_>, Vec<_>) = watching.into_iter().partition(|(watched, _)| *watched == node);
        state.watching = others;
        drop(state);
        if let Some(Station::Up(carrier)) = former {
            carrier.incoming.lock().close();
        }
        news.into_iter().for_each(|(_, waker)| waker.wake());
    }

    fn draw_latency(&self) -> Duration {
        let mut state = self.state.lock();
        let latency = state.latency.clone();
        state.rng.time(&latency)
    }

    fn station_at(&self, node: SocketAddr) -> Option<Station> {
        self.state.lock().stations.get(&node).cloned()
    }

    /// Waits for one round trip. Returns false if `b` is unreachable.
    async fn round_trip(&self, a: SocketAddr, b: SocketAddr) -> bool {
        let time = self.draw_latency() + self.draw_latency();
        self.world.sleep(time).await;
        !self.is_cut(a, b) && !matches!(self.station_at(b), None | Some(Station::Off))
    }

    async fn dial(self: Arc<Self>, from: SocketAddr, to: SocketAddr) -> Result<Arc<dyn Link>, DialError> {
        if !self.round_trip(from, to).await {
            self.world.sleep(DIAL_MAX).await;
            return Err(DialError::Unreachable(format!("{to} does not answer")));
        }
        let (Some(Station::Up(here)), Some(there)) = (self.station_at(from), self.station_at(to)) else {
            return Err(DialError::Unreachable("this node is gone".into()));
        };
        let Station::Up(there) = there else { return Err(DialError::Refused) };
        let cable = self.lay(&here, &there);
        let arriving = Arc::new(End { cable: cable.clone(), first: false, proof: here.identity() });
        if !there.incoming.lock().push(arriving) {
            return Err(DialError::Refused);
        }
        Ok(Arc::new(End { cable, first: true, proof: there.identity() }))
    }

    fn lay(self: &Arc<Self>, here: &SimCarrier, there: &SimCarrier) -> Arc<Cable> {
        let mut state = self.state.lock();
        state.next_link += 1;
        let number = state.next_link;
        let cable = Arc::new(Cable {
            number,
            net: self.clone(),
            a: here.address,
            b: there.address,
            workers: [here.worker.clone(), there.worker.clone()],
            state: Mutex::default(),
        });
        state.links.insert(number, Arc::downgrade(&cable));
        cable
    }

    /// Waits for the end of the process at an address.
    async fn watch(self: Arc<Self>, from: SocketAddr, node: SocketAddr) -> Watched {
        if !self.round_trip(from, node).await {
            self.world.sleep(DIAL_MAX).await;
            return Watched::Unknown;
        }
        let Some(Station::Up(watched)) = self.station_at(node) else { return Watched::Refused };
        poll_fn(|cx| {
            // If the host is off, the connection stalls. Only a write would reveal that, and there is none.
            let same = match self.station_at(node) {
                Some(Station::Up(now)) => Arc::ptr_eq(&now, &watched),
                Some(Station::Off) => true,
                Some(Station::Killed) | None => false,
            };
            if !same {
                return Poll::Ready(());
            }
            let mut state = self.state.lock();
            state.watching.retain(|(_, waker)| !waker.will_wake(cx.waker()));
            state.watching.push((node, cx.waker().clone()));
            Poll::Pending
        })
        .await;
        self.world.sleep(self.draw_latency()).await;
        if self.is_cut(from, node) { Watched::Unknown } else { Watched::Closed }
    }
}

/// One node's carrier.
pub(crate) struct SimCarrier {
    net: Arc<SimNet>,
    address: SocketAddr,
    role: Role,
    worker: Arc<Worker>,
    incoming: Arc<Mutex<Incoming>>,
}

#[derive(Default)]
struct Incoming {
    links: VecDeque<Arc<End>>,
    waiting: Option<Waker>,
    closed: bool,
}

impl Incoming {
    fn push(&mut self, link: Arc<End>) -> bool {
        if self.closed {
            return false;
        }
        self.links.push_back(link);
        if let Some(waker) = self.waiting.take() {
            waker.wake();
        }
        true
    }

    fn close(&mut self) {
        self.closed = true;
        self.links.clear();
        if let Some(waker) = self.waiting.take() {
            waker.wake();
        }
    }
}

impl SimCarrier {
    fn identity(&self) -> PeerIdentity {
        PeerIdentity {
            role: self.role,
            node: Some(self.address),
            seen_at: Some(self.address),
            executor: None,
            certificate: None,
        }
    }
}

impl Carrier for SimCarrier {
    fn worker(&self) -> &Arc<Worker> {
        &self.worker
    }

    fn dial(&self, node: SocketAddr) -> Boxed<Result<Arc<dyn Link>, DialError>> {
        Box::pin(self.net.clone().dial(self.address, node))
    }

    fn accept(&self) -> Boxed<Option<Arc<dyn Link>>> {
        let incoming = self.incoming.clone();
        Box::pin(poll_fn(move |cx| {
            let mut incoming = incoming.lock();
            match incoming.links.pop_front() {
                Some(link) => Poll::Ready(Some(link as Arc<dyn Link>)),
                None if incoming.closed => Poll::Ready(None),
                None => {
                    incoming.waiting = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        }))
    }

    fn watch(&self, node: SocketAddr, _: super::carrier::Probe) -> Boxed<Watched> {
        Box::pin(self.net.clone().watch(self.address, node))
    }

    fn shut_down(&self) -> Boxed<()> {
        let (net, address, mine) = (self.net.clone(), self.address, self.incoming.clone());
        Box::pin(async move {
            let here = net.station_at(address);
            if matches!(here, Some(Station::Up(carrier)) if Arc::ptr_eq(&carrier.incoming, &mine)) {
                net.killed(address);
            }
        })
    }
}

#[cfg(test)]
mod tests;
