//! Cluster-wide publish-subscribe.
//!
//! ```text
//!   publisher ──one message per node──▶ hub of that node ──▶ subscribers' mailboxes
//!                                        └ per subscriber a bounded queue, for when its mailbox is full
//! ```
//!
//! A node with subscribers runs one hub per topic, in the group `topic:NAME`, and each message is sent once per hub. The
//! hub buffers for slow subscribers according to their [`Slow`] policy, so they do not delay others. Current subscribers
//! get each message at most once, in order per publisher.
//!
//! ```
//! use libprocess::{prelude::*, testing::{Probe, seeds, simulate}, topics::Slow};
//!
//! #[derive(Clone, Debug, Serialize, Deserialize, Wire)]
//! #[wire(name = "example.news", version = 1)]
//! struct News(String);
//!
//! simulate(seeds(3), async |sim| {
//!     let (one, two) = (sim.node("10.0.0.1:5050").start().await, sim.node("10.0.0.2:5050").start().await);
//!     two.join([one.address()]).unwrap();
//!     one.join(libprocess::membership::Seed::NONE).unwrap();
//!     let mut reader = Probe::<News>::new(&two, "reader").await;
//!     let topic = two.topic::<News>("news");
//!     let reads = topic.subscribe(&reader.pid(), Slow::DropOldest(100), |news| news).await.unwrap();
//!     sim.clock().advance(secs(1)).await;
//!     assert_eq!(one.topic("news").publish(News("it rains".into())), 1);
//!     assert_eq!(reader.next(secs(1)).await.0, "it rains");
//!     assert_eq!((reads.delivered(), reads.dropped()), (1, 0));
//! });
//! ```

use std::{
    collections::BTreeMap,
    fmt,
    fmt::Debug,
    marker::PhantomData,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use libprocess_wire::{Name, Pid, Reply};

use crate::{
    Actor, CapacityNotice, Context, Exit, ExitNotice, Inspection, Node, Outbox, Relation, SpawnError, Wire,
    cluster::membership::{ClusterError, checked},
    runtime::router::{Router, Routing},
};

/// The buffer size and overflow policy for a subscriber whose mailbox is full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Slow {
    /// Drops the oldest buffered message.
    DropOldest(usize),
    /// Drops the new message.
    DropNewest(usize),
    /// Ends the subscription (see [`Subscription::is_active`]). Buffered messages still arrive.
    Refuse(usize),
}

impl Slow {
    fn bound(self) -> usize {
        match self {
            Slow::DropOldest(bound) | Slow::DropNewest(bound) | Slow::Refuse(bound) => bound.max(1),
        }
    }
}

#[derive(Default)]
struct Counts {
    delivered: AtomicU64,
    dropped: AtomicU64,
    ended: AtomicBool,
}

/// A handle to a subscription. Dropping it has no effect: use [`Subscription::cancel`] or stop the subscriber.
#[derive(Clone)]
pub struct Subscription(Arc<Counts>);

impl Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Subscription({} delivered, {} dropped, active: {})", self.delivered(), self.dropped(), self.is_active())
    }
}

impl Subscription {
    /// Number of messages delivered or buffered.
    pub fn delivered(&self) -> u64 {
        self.0.delivered.load(Ordering::Relaxed)
    }

    /// Number of messages dropped because the subscriber was slow.
    pub fn dropped(&self) -> u64 {
        self.0.dropped.load(Ordering::Relaxed)
    }

    /// False after cancellation, overflow under [`Slow::Refuse`], a panic in the mapping function, or the subscriber's
    /// exit.
    pub fn is_active(&self) -> bool {
        !self.0.ended.load(Ordering::Relaxed)
    }

    /// Unsubscribes from future messages.
    pub fn cancel(&self) {
        // The hub notices this at its next delivery.
        self.0.ended.store(true, Ordering::Relaxed);
    }
}

/// A topic, as seen from one node.
pub struct Topic<M: 'static> {
    node: Node,
    name: Name,
    hubs: Router<M>,
    message: PhantomData<fn(M)>,
}

impl<M> Clone for Topic<M> {
    fn clone(&self) -> Self {
        Topic { node: self.node.clone(), name: self.name.clone(), hubs: self.hubs.clone(), message: PhantomData }
    }
}

impl<M> Debug for Topic<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Topic({})", self.name)
    }
}

impl<M: Wire + Clone + Debug> Topic<M> {
    /// Publishes without waiting, and returns the number of nodes sent to. A node whose hub is full is skipped; see
    /// [`Topic::lost`].
    pub fn publish(&self, message: M) -> usize {
        let (nodes, before) = (self.hubs.len(), self.hubs.lost());
        match self.hubs.tell(message) {
            Ok(()) => nodes - usize::try_from(self.hubs.lost() - before).unwrap_or(nodes).min(nodes),
            Err(_) => 0,
        }
    }

    /// Number of times that this handle skipped a full node.
    pub fn lost(&self) -> u64 {
        self.hubs.lost()
    }

    /// Subscribes a local actor's current incarnation. `map` converts to its message type; a panic there ends only this
    /// subscription.
    ///
    /// # Errors
    /// The node is shutting down, or the topic name is invalid.
    pub async fn subscribe<W: Debug + Send + 'static>(
        &self,
        to: &Pid<W>,
        slow: Slow,
        map: impl Fn(M) -> W + Send + 'static,
    ) -> Result<Subscription, ClusterError> {
        let name: Name = format!("topic:{}", checked(self.name.clone())?).into();
        let counts = Arc::new(Counts::default());
        let subscriber = Box::new(NewSubscriber { to: to.pin(), map: Box::new(map), slow, counts: counts.clone() });
        let hub = match self.node.spawn::<Hub<M>>(name.clone(), ()).await {
            // The hub exists already.
            Err(SpawnError::NameTaken(_)) => self.node.find::<Asked<M>>(&name).ok_or(SpawnError::NameTaken(name)),
            started => started,
        };
        let (reply, answer) = Reply::pair();
        let sent = hub.map_err(ClusterError::NotStarted)?.send(Asked::Subscribe { subscriber, reply }).await;
        let ended = ClusterError::NotStarted(SpawnError::ShuttingDown);
        sent.map_err(|_| ended.clone())?;
        answer.await.map_err(|_| ended)?;
        Ok(Subscription(counts))
    }
}

impl Node {
    /// Returns a handle to a cluster-wide topic. All users of a topic must use the same message type.
    pub fn topic<M: Wire + Clone + Debug>(&self, name: impl Into<Name>) -> Topic<M> {
        let name = name.into();
        let hubs = self.router(format!("topic:{name}"), Routing::Broadcast(M::clone));
        Topic { node: self.clone(), name, hubs, message: PhantomData }
    }
}

impl<A: Actor> Context<A> {
    /// Subscribes this actor to a topic: see [`Topic::subscribe`].
    ///
    /// # Errors
    /// As [`Topic::subscribe`].
    pub async fn subscribe<M: Wire + Clone + Debug>(
        &mut self,
        topic: impl Into<Name>,
        slow: Slow,
        map: impl Fn(M) -> A::Message + Send + 'static,
    ) -> Result<Subscription, ClusterError> {
        let topic = self.node().topic::<M>(topic);
        topic.subscribe(&self.me(), slow, map).await
    }
}

// --- the hub ----------------------------------------------------------------------------------------------------------

/// A hub's messages.
enum Asked<M: 'static> {
    Published(M),
    Subscribe {
        subscriber: Box<dyn Subscriber<M>>,
        reply: Reply<()>,
    },
    /// The subscriber of that number has capacity.
    CapacityNotice(u64, CapacityNotice),
}

impl<M: Debug> Debug for Asked<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Asked::Published(message) => write!(f, "Published({message:?})"),
            Asked::Subscribe { .. } => f.write_str("Subscribe"),
            Asked::CapacityNotice(number, _) => write!(f, "CapacityNotice({number})"),
        }
    }
}

/// A new subscriber, with its message type erased.
trait Subscriber<M: 'static>: Send {
    fn pid(&self) -> Pid;
    fn line(self: Box<Self>, number: u64) -> Box<dyn Line<M>>;
}

struct NewSubscriber<M, W: 'static> {
    to: Pid<W>,
    map: Box<dyn Fn(M) -> W + Send>,
    slow: Slow,
    counts: Arc<Counts>,
}

impl<M: Wire + Clone + Debug, W: Debug + Send + 'static> Subscriber<M> for NewSubscriber<M, W> {
    fn pid(&self) -> Pid {
        self.to.erase()
    }

    fn line(self: Box<Self>, number: u64) -> Box<dyn Line<M>> {
        let NewSubscriber { to, map, slow, counts } = *self;
        let out = Outbox::new(slow.bound(), move |notice| Asked::CapacityNotice(number, notice)).to(to);
        Box::new(Queue { out, map, slow, counts })
    }
}

/// The delivery queue to a subscriber, with its message type erased.
trait Line<M: 'static>: Send {
    /// Returns false if the subscription must end.
    fn post(&mut self, message: &M, ctx: &mut Context<Hub<M>>) -> bool
    where
        M: Wire + Clone + Debug;
    fn go_on(&mut self, notice: CapacityNotice, ctx: &mut Context<Hub<M>>)
    where
        M: Wire + Clone + Debug;
    /// Number of buffered messages.
    fn waiting(&mut self) -> usize;
    fn counts(&self) -> &Counts;
}

struct Queue<M: Wire + Clone + Debug, W: 'static> {
    out: Outbox<Hub<M>, W>,
    map: Box<dyn Fn(M) -> W + Send>,
    slow: Slow,
    counts: Arc<Counts>,
}

impl<M: Wire + Clone + Debug, W: Debug + Send + 'static> Line<M> for Queue<M, W> {
    fn post(&mut self, message: &M, ctx: &mut Context<Hub<M>>) -> bool {
        let is_full = self.out.waiting().len() >= self.slow.bound();
        if is_full {
            self.counts.dropped.fetch_add(1, Ordering::Relaxed);
            ctx.node().metrics().counter("topics/dropped").increment();
            match self.slow {
                Slow::DropOldest(_) => drop(self.out.waiting().pop_front()),
                Slow::DropNewest(_) => return true,
                Slow::Refuse(_) => return false,
            }
        }
        // A panic in one subscriber's mapping must not affect the others.
        let message = match catch_unwind(AssertUnwindSafe(|| (self.map)(message.clone()))) {
            Ok(message) => message,
            Err(payload) => {
                let text = crate::runtime::actor::lifecycle::panic_text(&*payload);
                tracing::error!(topic = %ctx.name(), %text, "subscriber's mapping function panicked; subscription cancelled");
                return false;
            }
        };
        if !is_full {
            self.counts.delivered.fetch_add(1, Ordering::Relaxed);
        }
        self.out.post(message, ctx);
        true
    }

    fn go_on(&mut self, notice: CapacityNotice, ctx: &mut Context<Hub<M>>) {
        self.out.resume(notice, ctx);
    }

    fn waiting(&mut self) -> usize {
        self.out.waiting().len()
    }

    fn counts(&self) -> &Counts {
        &self.counts
    }
}

/// One subscriber.
struct Entry<M: 'static> {
    line: Box<dyn Line<M>>,
    pid: Pid,
    monitor: u64,
}

impl<M: 'static> Drop for Entry<M> {
    /// Marks the subscription as ended, on removal or when the hub exits.
    fn drop(&mut self) {
        self.line.counts().ended.store(true, Ordering::Relaxed);
    }
}

/// Forwards published messages to its node's subscribers.
struct Hub<M: 'static> {
    subscribers: BTreeMap<u64, Entry<M>>,
    last: u64,
    /// Whether the hub has joined the topic's group.
    stands: bool,
}

impl<M: Wire + Clone + Debug> Actor for Hub<M> {
    type Args = ();
    type Message = Asked<M>;

    async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, message: M| Asked::Published(message));
        Ok(Hub { subscribers: BTreeMap::new(), last: 0, stands: false })
    }

    async fn handle(&mut self, message: Asked<M>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Asked::Published(message) => self.on_published(&message, ctx),
            Asked::Subscribe { subscriber, reply } => return self.on_subscribe(subscriber, reply, ctx).await,
            Asked::CapacityNotice(number, notice) => self.on_capacity(number, notice, ctx),
        }
        self.leave_if_idle(ctx).await
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Relation::Monitor(reference) = notice.relation else { return Ok(()) };
        let ended = self.subscribers.iter().find(|(_, entry)| entry.monitor == reference).map(|(number, _)| *number);
        if let Some(number) = ended {
            self.remove(number, ctx);
        }
        self.leave_if_idle(ctx).await
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({
            "subscribers": self.subscribers.values().take(1000).map(|entry| {
                let counts = entry.line.counts();
                serde_json::json!({
                    "pid": entry.pid.to_string(),
                    "delivered": counts.delivered.load(Ordering::Relaxed),
                    "dropped": counts.dropped.load(Ordering::Relaxed),
                })
            }).collect::<Vec<_>>(),
        }))
    }
}

impl<M: Wire + Clone + Debug> Hub<M> {
    fn on_published(&mut self, message: &M, ctx: &mut Context<Self>) {
        let mut ended = Vec::new();
        for (number, entry) in &mut self.subscribers {
            let active = !entry.line.counts().ended.load(Ordering::Relaxed);
            if !active || !entry.line.post(message, ctx) {
                entry.line.counts().ended.store(true, Ordering::Relaxed);
                ended.push(*number);
            }
        }
        for number in ended {
            self.remove_if_done(number, ctx);
        }
    }

    async fn on_subscribe(
        &mut self,
        subscriber: Box<dyn Subscriber<M>>,
        reply: Reply<()>,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        self.last += 1;
        let pid = subscriber.pid();
        let monitor = ctx.monitor(&pid);
        if self.subscribers.is_empty() {
            let group = ctx.name().clone();
            ctx.join_group(group).await?;
            self.stands = true;
        }
        self.subscribers.insert(self.last, Entry { line: subscriber.line(self.last), pid, monitor });
        reply.send(());
        Ok(())
    }

    /// Leaves the group if there are no subscribers, so that publishers skip this node.
    async fn leave_if_idle(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if self.subscribers.is_empty() && std::mem::replace(&mut self.stands, false) {
            let group = ctx.name().clone();
            ctx.leave_group(group).await?;
        }
        Ok(())
    }

    fn on_capacity(&mut self, number: u64, notice: CapacityNotice, ctx: &mut Context<Self>) {
        if let Some(entry) = self.subscribers.get_mut(&number) {
            entry.line.go_on(notice, ctx);
            self.remove_if_done(number, ctx);
        }
    }

    fn remove_if_done(&mut self, number: u64, ctx: &mut Context<Self>) {
        let done = |entry: &mut Entry<M>| entry.line.counts().ended.load(Ordering::Relaxed) && entry.line.waiting() == 0;
        if self.subscribers.get_mut(&number).is_some_and(done) {
            self.remove(number, ctx);
        }
    }

    fn remove(&mut self, number: u64, ctx: &mut Context<Self>) {
        let Some(entry) = self.subscribers.remove(&number) else { return };
        ctx.demonitor(&entry.pid, entry.monitor);
    }
}

#[cfg(test)]
mod tests;
