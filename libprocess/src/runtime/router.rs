//! Routers: one PID that distributes messages over many actors.
//!
//! A router is not an actor. The sender picks the receiver, so there is no extra queue or hop. A group router follows
//! membership changes across the cluster.
//!
//! ```
//! use libprocess::{prelude::*, router::Routing, testing::{Probe, seeds, simulate}};
//!
//! #[derive(Clone, Debug, Serialize, Deserialize, Wire)]
//! #[wire(name = "example.job", version = 1)]
//! struct Job(u64);
//!
//! simulate(seeds(3), async |sim| {
//!     let node = sim.node("10.0.0.1:5050").start().await;
//!     let (mut anna, mut bert) = (Probe::<Job>::new(&node, "anna").await, Probe::<Job>::new(&node, "bert").await);
//!     node.join_group("workers", &anna.pid()).await.unwrap();
//!     node.join_group("workers", &bert.pid()).await.unwrap();
//!
//!     let workers: Pid<Job> = node.router("workers", Routing::RoundRobin).pid();
//!     workers.tell(Job(1)).unwrap();
//!     workers.tell(Job(2)).unwrap();
//!     assert_eq!((anna.next(secs(1)).await.0, bert.next(secs(1)).await.0), (1, 2));
//!
//!     // The same key reaches the same member, as long as that one is there.
//!     let by_key: Pid<Job> = node.router("workers", Routing::ConsistentHash(|job: &Job| job.0)).pid();
//!     let all: Pid<Job> = node.router("workers", Routing::Broadcast(Job::clone)).pid();
//!     by_key.tell(Job(3)).unwrap();
//!     all.tell(Job(4)).unwrap();
//! });
//! ```

mod lock;
mod requests;
mod waiters;

use std::{
    any::Any,
    collections::BTreeMap,
    fmt,
    fmt::Debug,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::{Context as TaskContext, Poll},
    time::Duration,
};

use libprocess_wire::{Address, AnyRoute, AskError, Incarnation, Name, Pid, Reply, Route, Runtime, TellError, Term, Wire};

pub use self::requests::Asked;
use self::{lock::NestingLock, requests::Record, waiters::Waiting};
use crate::{
    Node,
    node::NodeCore,
    runtime::{
        collections::Collect,
        mailbox::{AnySlot, LocalActor},
    },
};

/// Virtual nodes per member on the hash ring. A member's share of the keys deviates from the mean by about an eighth.
const POINTS: u64 = 64;

/// Number of members compared for least-busy routing. Larger sets are sampled at random.
const LOOKED_AT: usize = 8;

/// A routing strategy.
pub enum Routing<M> {
    /// Each member in turn.
    RoundRobin,
    /// The member with the fewest queued messages and outstanding [`Router::ask`] requests. Remote queues are estimated as
    /// the local average, and an unreachable member is skipped for 5 s. With more than 8 members, 8 random ones are
    /// compared.
    LeastBusy,
    /// The member chosen by a key derived from the message. When a member leaves, only its keys move.
    ConsistentHash(fn(&M) -> u64),
    /// Every member gets a copy made by this function. A full or lost member does not affect the others.
    Broadcast(fn(&M) -> M),
}

impl<M> Clone for Routing<M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M> Copy for Routing<M> {}

impl<M> Debug for Routing<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Routing::RoundRobin => "RoundRobin",
            Routing::LeastBusy => "LeastBusy",
            Routing::ConsistentHash(_) => "ConsistentHash",
            Routing::Broadcast(_) => "Broadcast",
        })
    }
}

/// One of a route's delivery methods.
trait Put<M>: Fn(&dyn Route<M>, Option<Incarnation>, &mut Option<M>) -> Result<(), AskError> + Copy {}

impl<M, F: Fn(&dyn Route<M>, Option<Incarnation>, &mut Option<M>) -> Result<(), AskError> + Copy> Put<M> for F {}

/// A member of the router.
struct Target<M: 'static> {
    pid: Pid<M>,
    /// The member's mailbox, if it is local.
    slot: Option<Arc<dyn AnySlot>>,
    /// Statistics from this router's requests to the member.
    record: Arc<Record>,
    /// The last failed delivery was not due to a full mailbox, so waiting for capacity is pointless.
    refuses: AtomicBool,
}

impl<M: 'static> Target<M> {
    fn new(pid: Pid<M>) -> Self {
        let slot = crate::runtime::actor::context::local(&pid.erase()).map(|(slot, _)| slot);
        Target { pid, slot, record: Arc::default(), refuses: AtomicBool::new(false) }
    }

    /// False if the member is known to have exited. Always true for a remote member.
    fn is_there(&self) -> bool {
        self.slot.as_ref().is_none_or(|slot| match self.pid.incarnation() {
            Some(incarnation) => slot.counter() == incarnation.counter && slot.head().node.incarnation == incarnation.node,
            None => slot.counter() != 0,
        })
    }

    fn give(&self, message: &mut Option<M>, put: impl Put<M>) -> Result<(), AskError> {
        let given = put(&**self.pid.route(), self.pid.incarnation(), message);
        given.inspect_err(|cause| self.refuses.store(*cause != AskError::Full, Ordering::Relaxed))
    }

    fn load(&self) -> Load {
        let asked = self.record.open.load(Ordering::Relaxed);
        let told = self.slot.as_ref().map(|slot| {
            let works = slot.head().current.load(Ordering::Relaxed) != 0;
            (slot.depth().0 + usize::from(works)).saturating_sub(asked)
        });
        Load { asked, told }
    }
}

/// A member's pending work.
#[derive(Clone, Copy, Default)]
struct Load {
    /// Outstanding requests from this router.
    asked: usize,
    /// Other queued messages, or `None` if the mailbox is not visible.
    told: Option<usize>,
}

/// The index of the least busy member. `loads` is in round-robin order.
fn least(loads: &[Load]) -> Option<usize> {
    let seen = loads.iter().filter_map(|load| load.told);
    let usual = seen.clone().sum::<usize>() / seen.count().max(1);
    // Local members balance among themselves, so one is always at or below the average. A remote member wins a tie only on
    // its round-robin turn, which gives it exactly its share.
    let busy = |turn: &usize| {
        let Load { asked, told } = loads[*turn];
        (asked + told.unwrap_or(usual), told.is_none() && *turn > 0)
    };
    (0..loads.len()).min_by_key(busy)
}

/// The router's current members.
struct Targets<M: 'static> {
    all: Vec<Target<M>>,
    /// Points of the members on the ring, only for a consistent hash.
    ring: Vec<(u64, u32)>,
    /// The group change counter at the last refresh.
    seen: u64,
}

/// Where the members come from.
enum Source {
    /// A group of the cluster.
    Group(Name),
    /// An explicit list.
    Set,
}

struct Shared<M: 'static> {
    core: Arc<NodeCore>,
    name: Name,
    source: Source,
    typed: fn(&Arc<NodeCore>, &Address) -> Option<Pid<M>>,
    routing: Routing<M>,
    targets: NestingLock<Targets<M>>,
    next: AtomicUsize,
    lost: AtomicU64,
    waiting: Arc<Waiting>,
    /// The actor that monitors and links on the router refer to.
    anchor: Option<Pid>,
}

fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// The ring: the same on every node, since it comes from the members' addresses.
fn ring<M: 'static>(all: &[Target<M>]) -> Vec<(u64, u32)> {
    let mut ring = Vec::with_capacity(all.len() * POINTS as usize);
    for (at, target) in all.iter().enumerate() {
        let address = target.pid.address().to_string();
        let start = address
            .bytes()
            .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3));
        ring.extend((0..POINTS).map(|point| (mix(start.wrapping_add(mix(point + 1))), at as u32)));
    }
    ring.sort_unstable();
    ring
}

/// Builds the targets for these members, keeping the state of existing ones.
fn follow<M: 'static>(
    former: Vec<Target<M>>,
    members: &[Address],
    typed: impl Fn(&Address) -> Option<Pid<M>>,
) -> Vec<Target<M>> {
    let mut former: BTreeMap<Address, Target<M>> =
        former.into_iter().map(|target| (target.pid.address(), target)).collect_map();
    let target = |member: &Address| former.remove(member).or_else(|| typed(member).map(Target::new));
    members.iter().filter_map(target).collect()
}

impl<M: Debug + Send + 'static> Shared<M> {
    /// Updates the members from the group. Costs one comparison if no group has changed.
    fn refresh(&self) {
        let Source::Group(group) = &self.source else { return };
        let changes = self.core.directory.group_changes();
        if self.targets.read().seen == changes {
            return;
        }
        let members = self.core.directory.group(group);
        let mut targets = self.targets.write();
        targets.seen = changes;
        let same = targets.all.len() == members.len()
            && targets.all.iter().zip(&members).all(|(target, member)| target.pid.address() == *member);
        if !same {
            let former = std::mem::take(&mut targets.all);
            targets.all = follow(former, &members, |member| (self.typed)(&self.core, member));
            self.redraw(&mut targets);
        }
    }

    fn redraw(&self, targets: &mut Targets<M>) {
        targets.ring = match self.routing {
            Routing::ConsistentHash(_) => ring(&targets.all),
            _ => Vec::new(),
        };
    }

    /// The member to try first. With a consistent hash, it is the only candidate while it is alive.
    fn first(&self, targets: &Targets<M>, message: &M) -> usize {
        let all = targets.all.len();
        match self.routing {
            Routing::RoundRobin | Routing::Broadcast(_) => self.next.fetch_add(1, Ordering::Relaxed) % all.max(1),
            Routing::LeastBusy => self.least_busy(targets),
            Routing::ConsistentHash(key) => {
                let key = mix(key(message));
                let at = targets.ring.partition_point(|(point, _)| *point < key);
                // Skip exited members, clockwise on the ring.
                let clockwise = targets.ring[at..].iter().chain(&targets.ring[..at]).map(|(_, target)| *target as usize);
                clockwise.take(targets.ring.len()).find(|at| targets.all[*at].is_there()).unwrap_or(0)
            }
        }
    }

    fn least_busy(&self, targets: &Targets<M>) -> usize {
        let all = targets.all.len();
        let start = self.next.fetch_add(1, Ordering::Relaxed);
        let drawn =
            |n: usize| if all <= LOOKED_AT { (start + n) % all } else { mix((start * LOOKED_AT + n) as u64) as usize % all };
        // Only remote members need this: a local one's liveness is known.
        let is_gone = |target: &Target<M>| target.slot.is_none() && target.record.is_gone(self.core.clock.lately());
        let is_there = |at: &usize| targets.all[*at].is_there() && !is_gone(&targets.all[*at]);
        let candidates = (0..all.min(LOOKED_AT)).map(drawn).filter(is_there);
        // On the stack: this happens for each message.
        let (mut found, mut loads, mut count) = ([0; LOOKED_AT], [Load::default(); LOOKED_AT], 0);
        for at in candidates {
            (found[count], loads[count]) = (at, targets.all[at].load());
            count += 1;
        }
        least(&loads[..count]).map_or(start % all.max(1), |turn| found[turn])
    }

    fn give(&self, message: &mut Option<M>, put: impl Put<M>) -> Result<(), AskError> {
        self.refresh();
        // Held during delivery, so that a member gets no message after its removal.
        let targets = self.targets.read();
        match self.routing {
            Routing::Broadcast(copy) => self.give_all(&targets, copy, message, put),
            _ => {
                let Some(first) = message.as_ref().map(|message| self.first(&targets, message)) else { return Ok(()) };
                self.give_one(&targets, first, message, put).map(|_| ())
            }
        }
    }

    /// Delivers to the first member that accepts the message, and returns that member.
    fn give_one<'a>(
        &self,
        targets: &'a Targets<M>,
        first: usize,
        message: &mut Option<M>,
        put: impl Put<M>,
    ) -> Result<&'a Target<M>, AskError> {
        let keyed = matches!(self.routing, Routing::ConsistentHash(_));
        let mut cause = AskError::NoSuchActor;
        for step in 0..targets.all.len() {
            let target = &targets.all[(first + step) % targets.all.len()];
            if !target.is_there() {
                continue;
            }
            match target.give(message, put) {
                Ok(()) => return Ok(target),
                Err(AskError::Full) => cause = AskError::Full,
                Err(other) if cause != AskError::Full => cause = other,
                Err(_) => {}
            }
            if keyed {
                break;
            }
        }
        Err(cause)
    }

    fn give_all(
        &self,
        targets: &Targets<M>,
        copy: fn(&M) -> M,
        message: &mut Option<M>,
        put: impl Put<M>,
    ) -> Result<(), AskError> {
        let Some(original) = message.as_ref() else { return Ok(()) };
        let (mut told, mut lost, mut cause) = (0usize, 0, AskError::NoSuchActor);
        for target in targets.all.iter().filter(|target| target.is_there()) {
            match target.give(&mut Some(copy(original)), put) {
                Ok(()) => told += 1,
                Err(why) => {
                    lost += 1;
                    cause = why;
                }
            }
        }
        if told == 0 {
            return Err(cause);
        }
        self.lost.fetch_add(lost, Ordering::Relaxed);
        *message = None;
        Ok(())
    }
}

impl<M: Debug + Send + 'static> AnyRoute for Shared<M> {
    fn address(&self) -> Address {
        Address::new(self.name.clone(), self.core.address())
    }

    fn life(&self) -> Option<Incarnation> {
        self.anchor.as_ref().and_then(|anchor| anchor.route().life())
    }

    fn runtime(&self) -> &dyn Runtime {
        &*self.core
    }

    fn into_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        let anchor = self.anchor.as_ref().and_then(crate::runtime::actor::context::local);
        match anchor {
            Some((slot, _)) => Arc::new(LocalActor(slot)),
            None => Arc::new(()),
        }
    }
}

impl<M: Debug + Send + 'static> Route<M> for Shared<M> {
    fn offer(&self, _incarnation: Option<Incarnation>, message: &mut Option<M>) -> Result<(), AskError> {
        self.give(message, |route, incarnation, message| route.offer(incarnation, message))
    }

    fn offer_or_wait(&self, _incarnation: Option<Incarnation>, message: &mut Option<M>) -> Result<(), AskError> {
        self.give(message, |route, incarnation, message| route.offer_or_wait(incarnation, message))
    }

    fn ask(&self, _incarnation: Option<Incarnation>, message: &mut Option<M>, term: Term) -> Result<(), AskError> {
        self.give(message, |route, incarnation, message| route.ask(incarnation, message, term))
    }

    fn poll_room(&self, _incarnation: Option<Incarnation>, message: Option<&M>, cx: &mut TaskContext<'_>) -> Poll<()> {
        let targets = self.targets.read();
        let has_capacity =
            |target: &Target<M>| target.pid.route().poll_room(target.pid.incarnation(), message, cx).is_ready();
        let ready = match (self.routing, message) {
            // A keyed message can only wait for its own member.
            (Routing::ConsistentHash(_), Some(message)) => {
                targets.all.get(self.first(&targets, message)).is_none_or(has_capacity)
            }
            _ => {
                let is_full = |target: &&Target<M>| target.is_there() && !target.refuses.load(Ordering::Relaxed);
                let mut full = targets.all.iter().filter(is_full).peekable();
                full.peek().is_none() || full.any(has_capacity)
            }
        };
        if ready {
            return Poll::Ready(());
        }
        self.waiting.enter(cx.waker(), self.core.engine.main_worker());
        Poll::Pending
    }
}

/// One PID for many actors. Cheap to clone.
pub struct Router<M: 'static>(Arc<Shared<M>>);

impl<M> Clone for Router<M> {
    fn clone(&self) -> Self {
        Router(self.0.clone())
    }
}

impl<M: Debug + Send + 'static> Debug for Router<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Router({} over {} of {})", self.0.routing.name(), self.len(), self.0.name)
    }
}

impl<M> Routing<M> {
    fn name(&self) -> String {
        format!("{self:?}")
    }
}

impl<M: Debug + Send + 'static> Router<M> {
    /// A router over an explicit list of PIDs.
    pub(crate) fn of_set(core: Arc<NodeCore>, name: Name, routing: Routing<M>, anchor: Option<Pid>) -> Self {
        let targets = NestingLock::new(Targets { all: Vec::new(), ring: Vec::new(), seen: 0 });
        let (next, lost, waiting) = Default::default();
        let typed = |_: &Arc<NodeCore>, _: &Address| None;
        Router(Arc::new(Shared { core, name, source: Source::Set, typed, routing, targets, next, lost, waiting, anchor }))
    }

    /// The router's node.
    pub(crate) fn core(&self) -> &Arc<NodeCore> {
        &self.0.core
    }

    pub(crate) fn add(&self, pid: Pid<M>) {
        let mut targets = self.0.targets.write();
        targets.all.push(Target::new(pid));
        self.0.redraw(&mut targets);
    }

    /// Removes the newest members until `left` remain. They get no more messages once this returns.
    pub(crate) fn cut_to(&self, left: usize) -> Vec<Pid<M>> {
        let mut targets = self.0.targets.write();
        let from = left.min(targets.all.len());
        let cut = targets.all.split_off(from);
        self.0.redraw(&mut targets);
        cut.into_iter().map(|target| target.pid).collect()
    }

    /// A PID that routes its messages. It is valid only on this node.
    ///
    /// Sending fails with `Full` if all eligible members are full, and with `NoSuchActor` if there are none.
    pub fn pid(&self) -> Pid<M> {
        Pid::from_route(self.0.clone() as Arc<dyn Route<M>>)
    }

    /// Routes a message without waiting.
    ///
    /// # Errors
    /// See [`Router::pid`]. The error contains the message.
    pub fn tell(&self, message: M) -> Result<(), TellError<M>> {
        self.pid().tell(message)
    }

    /// Sends a request to one member. Unlike a request through [`Router::pid`], it counts towards that member's load until
    /// it completes.
    pub fn ask<T: Send + 'static>(&self, question: impl FnOnce(Reply<T>) -> M, timeout: Duration) -> Asked<M, T> {
        let Routing::LeastBusy = self.0.routing else { return Asked::new(self.pid().ask(question, timeout), None) };
        self.0.refresh();
        let mut taker = None;
        let ask = self.pid().ask_by(question, timeout, |message, term| {
            // Held while the request is delivered, as for messages.
            let targets = self.0.targets.read();
            let first = self.0.least_busy(&targets);
            let target = self
                .0
                .give_one(&targets, first, message, |route, incarnation, message| route.ask(incarnation, message, term))?;
            taker = Some((target.record.clone(), self.0.core.clone()));
            Ok(target.pid.route().clone())
        });
        Asked::new(ask, taker)
    }

    /// How many members there are, as far as this node knows.
    pub fn len(&self) -> usize {
        self.0.refresh();
        self.0.targets.read().all.len()
    }

    /// Whether there are no members.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of broadcast copies that members rejected. A message that all reject is returned instead.
    pub fn lost(&self) -> u64 {
        self.0.lost.load(Ordering::Relaxed)
    }
}

impl Node {
    /// A router over a group of the cluster.
    pub fn router<M: Wire + Debug>(&self, group: impl Into<Name>, routing: Routing<M>) -> Router<M> {
        let (core, name) = (self.core.clone(), group.into());
        let targets = NestingLock::new(Targets { all: Vec::new(), ring: Vec::new(), seen: u64::MAX });
        let (next, lost, waiting) = Default::default();
        let typed = |core: &Arc<NodeCore>, address: &Address| Some(core.typed::<M>(address));
        let source = Source::Group(name.clone());
        Router(Arc::new(Shared { core, name, source, typed, routing, targets, next, lost, waiting, anchor: None }))
    }
}

#[cfg(test)]
mod tests;
