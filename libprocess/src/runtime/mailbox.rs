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
    envelope::{Body, Envelope, Mark, PipeOutput},
    moves::PlainBatch,
    receive::Found,
    send::WhenFull,
};
use crate::{
    lock::Lock,
    node::NodeCore,
    primitives::{AtomicBool, AtomicU8, AtomicU16, AtomicU32, AtomicU64, Ordering},
    runtime::{
        actor::{
            Exit, ExitNotice, Inspection,
            lifecycle::{IncarnationFuture, Relations},
        },
        engine::Worker,
        observers::preview::QueuedMessage,
        sync::run_state::RunState,
    },
};

/// The default mailbox capacity, in messages. With 64 KB messages, a full mailbox takes 32 MB.
pub const CAPACITY: usize = 512;

/// After a batch of this size, a reader that finds the queue empty expects more messages at once.
const STREAM: u32 = 4;

/// Such a reader waits briefly before it takes a smaller batch than this, because each batch moves cache lines between
/// cores.
const GATHERED: usize = 48;

/// Approximate number of messages after which a busy actor shrinks its buffers. Otherwise each mailbox would stay at its
/// peak size.
const RESIZED_EVERY: u64 = 1 << 16;

/// Maximum buffer capacity that an idle actor keeps.
const KEPT_MAX: usize = 64;

/// Number of handled messages after which an actor keeps its buffers and caches.
pub(crate) const BUSY_FROM: u64 = 8;

/// One in this many messages records its send time.
const SAMPLE: u64 = 64;

/// Flag in `Head::held_up`: the control lane is not empty.
const CONTROL: u8 = 1;

/// The actor is suspended.
const SUSPENDED: u8 = 2;

/// A control message, which overtakes all queued messages.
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
    free_slots: u32,
    capacity: u32,
    /// When the current incarnation began, in seconds of the node's clock.
    started_secs: u32,
    /// The reader found nothing and must be scheduled by the next push.
    parked: bool,
    /// Number of batches for which non-waiting senders remain limited to a quota, after a sender had to wait for capacity.
    shared: u8,
    overflow: Overflow,
    rare: Option<Box<Rare>>,
}

#[derive(Default)]
struct Rare {
    /// Tasks that wait for capacity.
    for_capacity: Vec<Waker>,
    /// The remaining quota of non-waiting senders before the waiters are woken.
    share: u32,
    /// Tasks that wait for messages to be handled, and the remaining batch length at which the first is due.
    for_progress: Vec<Waker>,
    progress_at: u32,
    /// When the capacity waiters were last woken to purge stale ones, in ms of the node's clock.
    asked_ms: u32,
    control: VecDeque<Control>,
    /// Messages dropped by the overflow policy, in all incarnations.
    displaced: u64,
}

impl Rare {
    fn all_waiting(&mut self) -> Vec<Waker> {
        self.woken(true, 0)
    }

    /// Takes the wakers that are due when `left` messages remain in the batch.
    fn woken(&mut self, has_capacity: bool, left: u32) -> Vec<Waker> {
        let mut woken = if has_capacity { std::mem::take(&mut self.for_capacity) } else { Vec::new() };
        if left <= self.progress_at {
            woken.append(&mut self.for_progress);
            self.progress_at = 0;
        }
        woken
    }
}

/// The part of a mailbox that does not depend on the message type.
///
/// Field order matters: sender-written, rarely changed and reader-written fields are kept apart to avoid false sharing.
#[repr(C)]
pub(crate) struct Head {
    /// Counter of the incarnation that reads; 0 between incarnations. Written under the senders' lock.
    incarnation: AtomicU64,
    pub(crate) name: Name,
    pub(crate) family: Lock<Family>,
    /// The actor's type name, for display.
    pub(crate) kind: fn() -> &'static str,
    pub(crate) restarts: AtomicU32,
    run_state: RunState,
    /// Flags that take priority over messages: [`CONTROL`], [`SUSPENDED`]. Written under the senders' lock.
    held_up: AtomicU8,
    killed: AtomicBool,
    /// The actor has a dedicated thread, which is released with this mailbox.
    tenant: bool,
    pub(crate) node: Arc<NodeCore>,
    pub(crate) worker: Arc<Worker>,
    /// The reader wakes waiters when its batch shrinks below this length; 0 if there are none.
    wake_below: AtomicU16,
    /// Flags for work after the current handler or before its next turn; see [`crate::runtime::actor::lifecycle`].
    pub(crate) after: AtomicU8,
    /// The reader's last batch was large.
    streams: AtomicBool,
    /// Entries left in the reader's batch.
    remaining: AtomicU32,
    pub(crate) handled: AtomicU64,
    /// Total duration of completed turns; see [`Worker::lap`].
    pub(crate) busy_nanos: AtomicU64,
    /// The current activity's number in the node's variant table; 0 when idle.
    pub(crate) current: AtomicU32,
    /// Start of an activity that spans several turns, in ms of the node's clock; see [`crate::runtime::actor::lifecycle`].
    pub(crate) since_ms: AtomicU32,
}

/// A spawner, by its mailbox and incarnation; shared by all its children.
pub(crate) struct Parent {
    pub(crate) slot: Weak<dyn AnySlot>,
    pub(crate) counter: u64,
}

/// An actor's parent and other relations.
#[derive(Default)]
pub(crate) struct Family {
    pub(crate) parent: Option<Arc<Parent>>,
    /// Boxed: most actors have none.
    pub(crate) relations: Option<Box<Relations>>,
}

/// A mailbox and its incarnation's future.
#[repr(C)]
pub(crate) struct Slot<M> {
    senders: Lock<Senders<M>>,
    pub(crate) me: Weak<Slot<M>>,
    pub(crate) head: Head,
    /// Entries that the reader has taken but not yet handled.
    batch: Lock<VecDeque<Envelope<M>>>,
    /// Locked for a whole turn, however long. No other code blocks on this lock; see [`AnySlot::vanish`].
    pub(crate) future: Lock<Option<IncarnationFuture>>,
}

/// A mailbox of any message type.
pub(crate) trait AnySlot: Send + Sync + 'static {
    fn head(&self) -> &Head;
    /// Counter of the current incarnation; 0 between incarnations. The result may be stale unless the caller holds the
    /// senders' lock or runs in the actor's turn.
    fn counter(&self) -> u64;
    /// Begins an incarnation, and starts accepting messages.
    fn begin(&self, counter: u64, capacity: usize, overflow: Overflow);
    /// Ends the current incarnation. Its queued messages become dead letters with this reason.
    fn discard(&self, why: &Exit);
    /// Like `discard`, but the messages that were sent to the actor stay for the next incarnation.
    fn end_and_keep(&self, why: &Exit);
    /// Turns those messages into dead letters, unless an incarnation has begun.
    fn discard_kept(&self, why: &Exit);
    /// Drops those of the kept messages that have one of these tags, and returns their tags.
    fn discard_tagged(&self, tags: &[u32]) -> Vec<u32>;
    /// Queues a control message for that incarnation. Returns the message if it has exited.
    fn control(&self, counter: u64, control: Control) -> Result<(), Control>;
    /// Ends that incarnation without its cooperation.
    fn kill(&self, counter: u64);
    /// Delivers an exit notice; never refused while that incarnation lasts.
    fn notice(&self, counter: u64, notice: ExitNotice);
    /// Delivers the tick of a periodic timer; never refused while that incarnation lasts.
    fn tick(&self, counter: u64, arming: u64);
    /// Messages dropped by the overflow policy.
    fn displaced(&self) -> u64;
    /// Appends a mark for that incarnation. Returns the mark if it has exited.
    fn mark(&self, counter: u64, mark: Mark) -> Result<(), Mark>;
    /// When its current incarnation began, in seconds of the node's clock.
    fn started_secs(&self) -> u32;
    /// The number of queued messages, and the number handled in all incarnations.
    fn progress(&self) -> (usize, u64);
    /// The queue length, the capacity, and the oldest message's age if sampled.
    fn depth(&self) -> (usize, usize, Option<Duration>);
    /// Size in bytes of the mailbox and its buffers, and of the incarnation's future unless it is running.
    fn memory(&self) -> (usize, Option<usize>);
    /// Formats the first queued messages, without the actor's cooperation.
    fn peek(&self, most: usize) -> Vec<QueuedMessage>;
    /// Calls `visit` with the sender id and the content of queued messages, newest first, while the mailbox is locked.
    fn visit_newest(&self, most: usize, visit: &mut dyn FnMut(u64, &dyn Debug));
    /// An untyped, name-bound PID.
    fn pid(&self) -> Pid;
    /// The route (`Arc<dyn Route<D>>`) of the actor's own messages if they have this type.
    fn own_route(&self, message: TypeId) -> Option<Box<dyn Any>>;
    /// Ends the actor as a power failure would: no handler runs and no notice is sent.
    fn vanish(&self);
    /// A new reference to this mailbox.
    fn arc(&self) -> Arc<dyn AnySlot>;
    fn as_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync>;
}

/// What `Pid::route().into_any()` gives for an actor of this process.
pub(crate) struct LocalActor(pub(crate) Arc<dyn AnySlot>);

impl Head {
    pub(crate) fn is_suspended(&self) -> bool {
        self.held_up.load(Ordering::Relaxed) & SUSPENDED != 0
    }

    /// Whether a kill is pending.
    pub(crate) fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Acquire)
    }

    /// Sets or clears a `held_up` flag. The caller holds the senders' lock.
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
                free_slots: 0,
                capacity: 0,
                started_secs: 0,
                parked: false,
                shared: 0,
                overflow: Overflow::Wait,
                rare: None,
            }),
            head: Head {
                incarnation: AtomicU64::new(0),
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

    /// Maximum number of queued messages.
    pub(crate) fn capacity(&self) -> usize {
        self.senders.lock().capacity as usize
    }

    /// Ends the current incarnation, and returns its queued entries.
    pub(crate) fn end(&self) -> (VecDeque<Envelope<M>>, Vec<Control>) {
        let mut batch = self.batch.lock();
        let mut senders = self.senders.lock();
        self.head.incarnation.store(0, Ordering::Release);
        senders.free_slots = 0;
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

    /// Records and drops a message whose receiver has exited.
    pub(crate) fn dead_letter(&self, envelope: Envelope<M>, why: &Exit) {
        dropping_because(envelope.drop_reason(Dropped::NoSuchActor), || {
            if let Some(message) = envelope.body.into_message() {
                self.head.node.dead_letters.note(&self.head.name, envelope.from, why.to_owned(), &message);
            }
        });
    }

    /// Drops a request whose caller has given up.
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
