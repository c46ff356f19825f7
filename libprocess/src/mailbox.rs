//! A bounded multi-producer mailbox, drained in batches and readable from outside.
//!
//! Senders push under a short lock. The reader swaps out the whole queue, so they contend once per batch. A mailbox belongs
//! to a name and is reused after a restart, so a name-bound PID is one pointer. Control messages (stop, kill, suspend,
//! inspect) use a priority lane. Exit notices and timers keep their order but are never refused.
//!
//! Invariant: queue + batch ≤ capacity, excluding notices, timers and piped values. A slot reserved while a port converts
//! its message may be given out again, so each thread inside a port can add one more.
//!
//! `tests/models` runs these files under loom, with stubs for the rest of the crate.

mod envelope;
mod handles;
mod moves;
mod overflow;
mod receive;
mod send;

use std::{
    any::{Any, TypeId},
    collections::VecDeque,
    fmt::Debug,
    sync::{Arc, Weak},
    task::Waker,
    time::Duration,
};

use libprocess_wire::{Dropped, Name, Pid, Reply, dropping_because};

pub use self::overflow::Overflow;
pub(crate) use self::{
    envelope::{Body, Envelope, Mark},
    moves::PlainBatch,
    receive::Found,
    send::WhenFull,
};
use crate::{
    actor::{
        Exit, ExitNotice, Inspection,
        lifecycle::{LifeFuture, Relations},
    },
    engine::Worker,
    inspect::preview::Waiting,
    lock::Lock,
    node::NodeCore,
    primitives::{AtomicBool, AtomicU8, AtomicU16, AtomicU32, AtomicU64, Ordering},
    sync::run_state::RunState,
};

/// The default mailbox capacity, in messages. With 64 KB messages, a full mailbox takes 32 MB.
pub const CAPACITY: usize = 512;

/// Whoever took so many messages at once and finds no more expects the next ones at once.
const STREAM: u32 = 4;

/// It lets a few more come before it takes fewer than these: for each batch sender and reader wait for each other's cache.
const GATHERED: usize = 48;

/// About once in so many messages a busy actor gives places back that it needed for a rush: else all would in time have as many
/// as ever waited.
const RESIZED_EVERY: u64 = 1 << 16;

/// Places that an idle actor keeps.
const KEPT_MAX: usize = 64;

/// From so many messages on it is worth while to keep what makes an actor's next one quicker.
pub(crate) const BUSY_FROM: u64 = 8;

/// Of so many messages one carries the time at which it was sent.
const SAMPLE: u64 = 64;

/// In `Head::held_up`: something waits on the control lane.
const CONTROL: u8 = 1;

/// The actor is stalled.
const SUSPENDED: u8 = 2;

/// What overtakes everything that waits.
pub(crate) enum Control {
    Stop(Exit),
    Suspend,
    Resume,
    Inspect(Reply<Inspection>),
    /// The next message panics.
    Panic(Arc<str>),
}

struct Senders<M> {
    queue: Vec<Envelope<M>>,
    /// Pushes allowed before the bound must be computed again.
    room: u32,
    capacity: u32,
    /// When the current incarnation began, in seconds of the node's clock.
    started_secs: u32,
    /// The reader found nothing and must be scheduled by the next push.
    parked: bool,
    /// Somebody waited for capacity: for so many batches more those who do not wait only get a share of it.
    shared: u8,
    overflow: Overflow,
    rare: Option<Box<Rare>>,
}

#[derive(Default)]
struct Rare {
    /// Who waits for capacity.
    for_room: Vec<Waker>,
    /// Messages of those who do not wait that may come before others are woken.
    share: u32,
    /// Who waits for messages to be handled, and with how many left in hand the first of them are.
    for_progress: Vec<Waker>,
    progress_at: u32,
    /// When those who wait for capacity were woken to find out who still does, in ms of the node's clock.
    asked_ms: u32,
    control: VecDeque<Control>,
    /// Messages dropped for want of capacity, in all incarnations.
    displaced: u64,
}

impl Rare {
    fn all_waiting(&mut self) -> Vec<Waker> {
        self.woken(true, 0)
    }

    /// Takes out whom to wake, with so many messages left in hand.
    fn woken(&mut self, has_room: bool, left: u32) -> Vec<Waker> {
        let mut woken = if has_room { std::mem::take(&mut self.for_room) } else { Vec::new() };
        if left <= self.progress_at {
            woken.append(&mut self.for_progress);
            self.progress_at = 0;
        }
        woken
    }
}

/// What is the same for actors of every message type.
///
/// The order of the fields matters: what senders write, what seldom changes, and what the reader writes for each message
/// lie apart, so that the two sides do not take each other's cache lines away.
#[repr(C)]
pub(crate) struct Head {
    /// Counter of the incarnation that reads; 0 between incarnations. Written under the senders' lock.
    life: AtomicU64,
    pub(crate) name: Name,
    pub(crate) family: Lock<Family>,
    /// Type of the actor, for people.
    pub(crate) kind: fn() -> &'static str,
    pub(crate) restarts: AtomicU32,
    run_state: RunState,
    /// What goes before the messages: [`CONTROL`], [`SUSPENDED`]. Written under the senders' lock.
    held_up: AtomicU8,
    killed: AtomicBool,
    /// It asked for a thread of its own, which is free when this mailbox is gone.
    tenant: bool,
    pub(crate) node: Arc<NodeCore>,
    pub(crate) worker: Arc<Worker>,
    /// With fewer messages left in hand the reader wakes some of those who wait; 0 if nobody does.
    wake_below: AtomicU16,
    /// What is to be done after the current handler, or before its next turn; see [`crate::actor::lifecycle`].
    pub(crate) after: AtomicU8,
    /// The reader took many at once the last time.
    streams: AtomicBool,
    /// Entries left in the reader's batch.
    remaining: AtomicU32,
    pub(crate) handled: AtomicU64,
    /// What its turns took, but for the present one; see [`Worker::lap`].
    pub(crate) busy_nanos: AtomicU64,
    /// Number of the variant in work in the node's table of variants; 0 when idle.
    pub(crate) current: AtomicU32,
    /// Since when, in ms of the node's clock, if that goes on over several turns; see [`crate::actor::lifecycle`].
    pub(crate) since_ms: AtomicU32,
}

/// A spawner, by its mailbox and incarnation; shared by all its children.
pub(crate) struct Parent {
    pub(crate) slot: Weak<dyn AnySlot>,
    pub(crate) counter: u64,
}

/// Whom an actor belongs to, and who belongs to it.
#[derive(Default)]
pub(crate) struct Family {
    pub(crate) parent: Option<Arc<Parent>>,
    /// Boxed: most actors have none.
    pub(crate) relations: Option<Box<Relations>>,
}

/// A mailbox together with what runs on it.
#[repr(C)]
pub(crate) struct Slot<M> {
    senders: Lock<Senders<M>>,
    pub(crate) me: Weak<Slot<M>>,
    pub(crate) head: Head,
    /// What the reader has taken and not handled yet.
    batch: Lock<VecDeque<Envelope<M>>>,
    /// Held while the actor has its turn, though that may take long: nobody waits for it, see [`AnySlot::vanish`].
    pub(crate) future: Lock<Option<LifeFuture>>,
}

/// A mailbox of any message type.
pub(crate) trait AnySlot: Send + Sync + 'static {
    fn head(&self) -> &Head;
    /// Counter of the current incarnation; 0 between incarnations. It may be over as soon as this is known, unless the
    /// senders' lock is held or the actor has its turn on this thread.
    fn counter(&self) -> u64;
    /// Begins an incarnation: from now on messages are taken.
    fn begin(&self, counter: u64, capacity: usize, overflow: Overflow);
    /// Ends the current incarnation. Its queued messages become dead letters with this reason.
    fn discard(&self, why: &Exit);
    /// Puts a message on the control lane of that incarnation; the message comes back if it is over.
    fn control(&self, counter: u64, control: Control) -> Result<(), Control>;
    /// Ends that incarnation without its help.
    fn kill(&self, counter: u64);
    /// Delivers an exit notice; never refused while that incarnation lasts.
    fn notice(&self, counter: u64, notice: ExitNotice);
    /// Delivers the tick of a periodic timer; never refused while that incarnation lasts.
    fn tick(&self, counter: u64, arming: u64);
    /// Messages dropped for want of capacity.
    fn displaced(&self) -> u64;
    /// Puts a mark behind all that waits in that incarnation; it comes back if that is over.
    fn mark(&self, counter: u64, mark: Mark) -> Result<(), Mark>;
    /// When its current incarnation began, in seconds of the node's clock.
    fn started_secs(&self) -> u32;
    /// How many wait, and how many were handled in all incarnations.
    fn progress(&self) -> (usize, u64);
    /// How many wait, the bound, and the age of the oldest where known.
    fn depth(&self) -> (usize, usize, Option<Duration>);
    /// Bytes of the mailbox with its capacity for messages, and of its incarnation's future unless that is at work.
    fn memory(&self) -> (usize, Option<usize>);
    /// The first messages that wait, formatted from outside.
    fn peek(&self, most: usize) -> Vec<Waiting>;
    /// A PID of this name without type.
    fn pid(&self) -> Pid;
    /// The route (`Arc<dyn Route<D>>`) of the actor's own messages if they have this type.
    fn own_route(&self, message: TypeId) -> Option<Box<dyn Any>>;
    /// Ends it as a power cut does: nothing runs, nobody is told.
    fn vanish(&self);
    /// Another holder of this mailbox.
    fn arc(&self) -> Arc<dyn AnySlot>;
    fn as_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync>;
}

/// What `Pid::route().into_any()` gives for an actor of this process.
pub(crate) struct LocalActor(pub(crate) Arc<dyn AnySlot>);

impl Head {
    pub(crate) fn is_suspended(&self) -> bool {
        self.held_up.load(Ordering::Relaxed) & SUSPENDED != 0
    }

    /// True if a kill waits.
    pub(crate) fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Acquire)
    }

    /// Whether this goes before the messages from now on; under the senders' lock.
    fn hold_up(&self, what: u8, does: bool) {
        let others = self.held_up.load(Ordering::Relaxed) & !what;
        self.held_up.store(if does { others | what } else { others }, Ordering::Relaxed);
    }
}

impl Drop for Head {
    fn drop(&mut self) {
        if self.tenant {
            self.node.left(&self.worker);
        }
    }
}

impl<M: Debug + Send + 'static> Slot<M> {
    pub(crate) fn new(
        name: Name,
        node: Arc<NodeCore>,
        worker: Arc<Worker>,
        kind: fn() -> &'static str,
        tenant: bool,
    ) -> Arc<Self> {
        Arc::new_cyclic(|me| Slot {
            me: me.clone(),
            senders: Lock::new(Senders {
                queue: Vec::new(),
                room: 0,
                capacity: 0,
                started_secs: 0,
                parked: false,
                shared: 0,
                overflow: Overflow::Wait,
                rare: None,
            }),
            head: Head {
                life: AtomicU64::new(0),
                name,
                node,
                worker,
                family: Lock::default(),
                kind,
                handled: AtomicU64::new(0),
                busy_nanos: AtomicU64::new(0),
                restarts: AtomicU32::new(0),
                current: AtomicU32::new(0),
                since_ms: AtomicU32::new(0),
                held_up: AtomicU8::new(0),
                killed: AtomicBool::new(false),
                wake_below: AtomicU16::new(0),
                after: AtomicU8::new(0),
                streams: AtomicBool::new(false),
                run_state: RunState::idle(),
                remaining: AtomicU32::new(0),
                tenant,
            },
            batch: Lock::new(VecDeque::new()),
            future: Lock::new(None),
        })
    }

    pub(super) fn shared(&self) -> Arc<Self> {
        // A method can only be called through a living Arc.
        self.me.upgrade().unwrap_or_else(|| unreachable!("a slot outlives its own methods"))
    }

    /// Most messages that may wait.
    pub(crate) fn capacity(&self) -> usize {
        self.senders.lock().capacity as usize
    }

    /// Ends the current incarnation and hands out all that waited.
    pub(crate) fn end(&self) -> (VecDeque<Envelope<M>>, Vec<Control>) {
        let mut batch = self.batch.lock();
        let mut senders = self.senders.lock();
        self.head.life.store(0, Ordering::Release);
        senders.room = 0;
        let mut left = std::mem::take(&mut *batch);
        self.head.streams.store(false, Ordering::Relaxed);
        left.extend(std::mem::take(&mut senders.queue));
        let rare = senders.rare.as_mut();
        let (waiting, control) = rare.map(|rare| (rare.all_waiting(), std::mem::take(&mut rare.control))).unzip();
        self.head.remaining.store(0, Ordering::Relaxed);
        self.head.hold_up(CONTROL, false);
        self.head.wake_below.store(0, Ordering::Relaxed);
        self.head.current.store(0, Ordering::Relaxed);
        drop(senders);
        drop(batch);
        waiting.into_iter().flatten().for_each(Waker::wake);
        (left, control.map(Vec::from).unwrap_or_default())
    }

    /// A message that found its receiver gone.
    pub(crate) fn dead_letter(&self, message: M, from: u64, why: Exit) {
        self.head.node.dead_letters.note(&self.head.name, from, why, &message);
        dropping_because(Dropped::NoSuchActor, || drop(message));
    }

    /// A request that nobody handles, since its caller has given up.
    #[cold]
    pub(crate) fn let_go(&self, message: M, from: u64) {
        let node = &self.head.node;
        node.given_up.fetch_add(1, Ordering::Relaxed);
        node.dead_letters.note(&self.head.name, from, Exit::failed("the caller gave up"), &message);
        dropping_because(Dropped::TooLate, || drop(message));
    }

    /// Makes the worker run this actor soon.
    pub(crate) fn schedule(&self) {
        if self.head.run_state.schedule() {
            self.head.worker.enqueue(self.shared());
        }
    }
}
