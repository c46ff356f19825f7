//! Coordinated, time-limited shutdown of a node.
//!
//! ```text
//!   StopAccepting ──▶ Drain ──▶ Leave ──▶ actors end, newest first ──▶ journal ──▶ connections, threads
//!     each phase: every actor that joined it gets a message at the end of its mailbox, and replies when it is done
//! ```

use std::{
    collections::BTreeMap,
    future::{Future, poll_fn},
    pin::{Pin, pin},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context as TaskContext, Poll, Waker},
    time::Duration,
};

use futures_util::future::{BoxFuture, join_all};
use libprocess_wire::{Pid, Reply};
use parking_lot::Mutex;

use super::{Node, NodeCore};
use crate::{
    Actor, Context,
    runtime::{
        actor::{
            Exit, ExitNotice, Relation,
            lifecycle::{Watcher, present, watch},
        },
        mailbox::{AnySlot, Body, Mark},
        observers::spans::LAST_WITHIN,
        supervisor::{Shutdown, end_and_wait},
    },
    storage::journal::is_journal,
};

/// A shutdown phase. Its participants are notified together, and the next phase starts when all are done.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Phase {
    /// Stop accepting new work.
    StopAccepting,
    /// Finish accepted work.
    Drain,
    /// Tell peers that this node is leaving.
    Leave,
}

/// Time for killed actors to exit. Only one that blocks its thread needs longer.
const KILLED_WITHIN: Duration = Duration::from_secs(1);

/// Timeout for closing connections gracefully.
const GRACEFUL_CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of hops for which draining follows forwarded work.
const PASSED_ON_MAX: usize = 16;

const PHASES: [Phase; 3] = [Phase::StopAccepting, Phase::Drain, Phase::Leave];

/// Notifies an actor that its phase has started.
type Tell = Box<dyn FnOnce(Reply<()>) + Send>;

#[derive(Default)]
struct State {
    /// Shutdown has begun.
    begun: bool,
    over: bool,
    why: Option<Exit>,
    /// The deadline for abandoning blocked threads, which may also hold up other actors' timers.
    limit: Option<Duration>,
    blocked: bool,
    /// Tasks that wait for the shutdown to finish or be forced.
    waiting: Vec<Waker>,
}

impl State {
    fn waits(&mut self, waker: &Waker) {
        if !self.waiting.iter().any(|known| known.will_wake(waker)) {
            self.waiting.push(waker.clone());
        }
    }
}

#[derive(Default)]
pub(crate) struct ShutdownState {
    /// By phase and incarnation of the actor that joined it.
    joined: Mutex<BTreeMap<(Phase, u64), Tell>>,
    /// The mailboxes to be drained, by the incarnation that asked for it.
    drained: Mutex<BTreeMap<u64, Weak<dyn AnySlot>>>,
    state: Mutex<State>,
    /// The shutdown is forced, and skips all remaining waits.
    hurried: AtomicBool,
    /// See [`Node::skip_confirmations_at_shutdown`].
    pub(crate) skips_confirmations: AtomicBool,
}

impl ShutdownState {
    fn join(&self, phase: Phase, counter: u64, tell: Tell) {
        // Dropped outside of the lock: it holds a message.
        let before = self.joined.lock().insert((phase, counter), tell);
        drop(before);
    }

    /// Removes an exited incarnation from the phases.
    pub(crate) fn leave(&self, counter: u64) {
        let mut joined = self.joined.lock();
        let left = PHASES.map(|phase| joined.remove(&(phase, counter)));
        drop(joined);
        drop(left);
        self.drained.lock().remove(&counter);
    }

    /// Waits until the draining actors have handled their queued messages, and those that they forward to each other.
    async fn drain(&self, core: &Arc<NodeCore>, until: Duration) {
        let mut handled = self.mark_all().await;
        // Enough hops for work to pass through every actor and back.
        let steps = (2 * handled.len().saturating_sub(1)).min(PASSED_ON_MAX);
        let passed_on = async {
            for _ in 0..steps {
                if std::mem::replace(&mut handled, self.mark_all().await) == handled {
                    return;
                }
            }
        };
        // Ticks and outside traffic look like forwarded work, so leave half the time for the next phase.
        let now = core.clock.now();
        self.patiently(core, now + until.saturating_sub(now) / 2, passed_on).await;
    }

    /// Puts a mark into each draining mailbox, and returns each actor's handled count at its mark.
    async fn mark_all(&self) -> Vec<u64> {
        let drained = self.drained.lock().clone();
        let reached = drained.into_iter().filter_map(|(counter, slot)| {
            let (reply, reached) = Reply::pair();
            slot.upgrade()?.mark(counter, Mark::Reached(reply)).ok().map(|()| reached)
        });
        join_all(reached).await.into_iter().flatten().collect()
    }

    fn members(&self, phase: Phase) -> Vec<Tell> {
        let mut joined = self.joined.lock();
        let members: Vec<u64> = joined.keys().filter(|(of, _)| *of == phase).map(|(_, counter)| *counter).collect();
        members.into_iter().filter_map(|counter| joined.remove(&(phase, counter))).collect()
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.state.lock().begun
    }

    /// Begins the shutdown. Returns true for the first caller.
    fn begin(&self) -> bool {
        !std::mem::replace(&mut self.state.lock().begun, true)
    }

    fn wake_all(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Records the shutdown reason. The first one wins.
    pub(crate) fn because(&self, why: &Exit) {
        self.state.lock().why.get_or_insert_with(|| why.clone());
    }

    async fn over(&self) -> Option<Exit> {
        self.when(|state| state.over.then(|| state.why.clone())).await
    }

    /// Sets the current step's deadline to `most` (zero if forced) plus the time for killed actors to exit.
    fn limit(&self, now: Duration, most: Duration) {
        let mut state = self.state.lock();
        let most = if self.hurried.load(Ordering::Relaxed) { Duration::ZERO } else { most };
        (state.limit, state.blocked) = (Some(now.saturating_add(most).saturating_add(KILLED_WITHIN)), false);
    }

    /// Resolves when that deadline has passed.
    async fn blocked(&self) {
        self.when(|state| state.blocked.then_some(())).await;
    }

    async fn when<T>(&self, so: impl Fn(&State) -> Option<T>) -> T {
        poll_fn(|cx| {
            let mut state = self.state.lock();
            if let Some(found) = so(&state) {
                return Poll::Ready(found);
            }
            state.waits(cx.waker());
            Poll::Pending
        })
        .await
    }

    /// Checks the deadline. Called from a thread without actors.
    pub(crate) fn look(&self, now: Duration) {
        if self.state.lock().limit.is_some() {
            // Timers may be stuck on a blocked thread, so make all waiters recheck the clock.
            self.wake_all(|state| state.blocked = state.limit.is_some_and(|limit| now >= limit));
        }
    }

    /// Awaits `future` until the deadline or a forced shutdown. Returns true if it completed.
    pub(crate) async fn patiently(&self, core: &Arc<NodeCore>, until: Duration, future: impl Future<Output = ()>) -> bool {
        let (mut future, mut sleep) = (pin!(future), pin!(core.sleep_until(until)));
        poll_fn(|cx| {
            if future.as_mut().poll(cx).is_ready() {
                return Poll::Ready(true);
            }
            if self.hurried.load(Ordering::Relaxed) || sleep.as_mut().poll(cx).is_ready() {
                return Poll::Ready(false);
            }
            self.state.lock().waits(cx.waker());
            Poll::Pending
        })
        .await
    }
}

impl NodeCore {
    /// Watches a top-level supervisor, if the node is configured to shut down when one fails.
    pub(crate) fn watch_top(self: &Arc<Self>, top: &Pid) {
        let (Some(timeout), Some((slot, counter))) = (self.ends_with_top, crate::runtime::actor::context::local(top)) else {
            return;
        };
        let me = self.me.clone();
        let call = Box::new(move |notice: &ExitNotice| {
            let Some(core) = me.upgrade().filter(|_| !notice.reason.is_orderly()) else { return };
            tracing::error!(top = %notice.pid, why = %notice.reason, "top-level supervisor failed; shutting down");
            core.ending.because(&notice.reason);
            let node = Node::from_core(core.clone());
            core.engine.run_apart(Box::pin(async move { node.shut_down(timeout).await }));
        });
        // The supervisor may have failed already, right after its start.
        if let Err(Watcher::Call { call, .. }) = watch(&slot, counter, Watcher::Call { by: self.me.clone(), call })
            && let Some(reason) = self.exits.reason(counter)
        {
            call(&ExitNotice { pid: top.clone(), reason, relation: Relation::Child });
        }
    }

    /// Forces the shutdown by killing all remaining actors.
    fn hurry(&self) {
        self.ending.hurried.store(true, Ordering::Relaxed);
        self.ending.limit(self.clock.now(), Duration::ZERO);
        self.ending.wake_all(|_| {});
        for slot in self.registry.all() {
            slot.kill(present(&*slot));
        }
    }
}

/// A shutdown that continues if its future is dropped, for example because it stopped the calling actor.
struct DetachedShutdown(Arc<NodeCore>, Option<Pin<Box<dyn Future<Output = ()> + Send>>>);

impl Future for DetachedShutdown {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<()> {
        let over = self.1.as_mut().is_none_or(|end| end.as_mut().poll(cx).is_ready());
        if over {
            self.1 = None;
            return Poll::Ready(());
        }
        Poll::Pending
    }
}

impl Drop for DetachedShutdown {
    fn drop(&mut self) {
        if let Some(end) = self.1.take() {
            self.0.engine.run_apart(end);
        }
    }
}

/// # Shutting down
/// ```
/// # use libprocess::prelude::*;
/// # async fn example(node: Node) -> Result<(), Exit> {
/// node.run_until_signal(secs(10), node.wait_for_shutdown()).await?;
/// # Ok(()) }
/// ```
impl Node {
    /// Shuts the node down and waits for it to stop.
    ///
    /// The phases ([`Context::join_shutdown`]) run first, within `timeout` in total. Top-level actors then stop, newest
    /// first, and are killed after another `timeout`. The journal, connections and threads close last. A thread that an
    /// actor blocks is abandoned.
    ///
    /// A second call with a shorter timeout speeds up a shutdown in progress.
    pub async fn shut_down(&self, timeout: Duration) {
        self.shut_down_boxed(timeout).await;
    }

    // Boxed, so that it is compiled once. An `async fn` is compiled in every crate that awaits it.
    fn shut_down_boxed(&self, timeout: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let core = &self.core;
            if core.ending.begin() {
                let node = self.clone();
                return DetachedShutdown(core.clone(), Some(Box::pin(async move { node.end(timeout).await }))).await;
            }
            if !core.ending.patiently(core, core.clock.now() + timeout, async { drop(core.ending.over().await) }).await {
                core.hurry();
                core.ending.over().await;
            }
        })
    }

    async fn end(&self, timeout: Duration) {
        let core = &self.core;
        self.unless_blocked(timeout, self.run_phases(timeout)).await;
        core.down.store(true, Ordering::Relaxed);
        if !self.unless_blocked(timeout, self.end_actors(timeout)).await {
            let left: Vec<String> = core.registry.all().iter().map(|slot| slot.head().name.to_string()).collect();
            tracing::error!(?left, "abandoning actors that block their threads during shutdown");
        }
        self.unless_blocked(GRACEFUL_CLOSE_TIMEOUT, self.part()).await;
        core.observers.traces.close();
        core.dead_letters.close();
        core.ending.wake_all(|state| state.over = true);
        core.engine.shut_down();
    }

    async fn run_phases(&self, timeout: Duration) {
        let until = self.core.clock.now().saturating_add(timeout);
        for phase in PHASES {
            if phase == Phase::Leave {
                self.leave_cluster().await;
            }
            self.run_phase(phase, until).await;
        }
    }

    /// Closes the connections to other nodes gracefully.
    async fn part(&self) {
        let core = &self.core;
        if let Some(last) = self.last_spans() {
            core.ending.patiently(core, core.clock.now() + LAST_WITHIN, last).await;
        }
        if let Some(transport) = core.transport() {
            transport.shut_down().await;
        }
        // Close the port last: peers take a refused connection as proof that this node will send nothing more.
        if let Some(extension) = core.extension.get() {
            extension.stop().await;
        }
    }

    /// Runs a shutdown step. Returns false if it outlasts `most` plus `KILLED_WITHIN`, which happens only if a thread is
    /// blocked.
    async fn unless_blocked(&self, most: Duration, step: impl Future<Output = ()>) -> bool {
        let core = &self.core;
        core.ending.limit(core.clock.now(), most);
        let (mut step, mut blocked) = (pin!(step), pin!(core.ending.blocked()));
        poll_fn(|cx| match step.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(true),
            Poll::Pending => blocked.as_mut().poll(cx).map(|()| false),
        })
        .await
    }

    async fn run_phase(&self, phase: Phase, until: Duration) {
        let tell = |tell: Tell| {
            let (reply, answer) = Reply::pair();
            tell(reply);
            answer
        };
        let answers: Vec<_> = self.core.ending.members(phase).into_iter().map(tell).collect();
        let all = async {
            for answer in answers {
                // An actor that exited or dropped the reply also counts as done.
                let _done = answer.await;
            }
            if phase == Phase::Drain {
                self.core.ending.drain(&self.core, until).await;
            }
        };
        if !self.core.ending.patiently(&self.core, until, all).await {
            tracing::warn!(?phase, "shutdown phase timed out");
        }
    }

    /// Stops all actors, top-level ones from newest to oldest. After four fifths of the timeout one is assumed stuck, and
    /// all the rest are stopped concurrently so that the others can exit cleanly. They are killed at the timeout.
    async fn end_actors(&self, timeout: Duration) {
        let core = &self.core;
        let for_each = core.clock.now().saturating_add(timeout / 5 * 4);
        if core.ending.patiently(core, for_each, self.end_one_by_one()).await {
            return;
        }
        // Relative to now, because a blocked thread can delay the previous deadline check.
        let for_all = core.clock.now().saturating_add(timeout / 5);
        let in_order = async {
            let (journal, others) = self.newest_first().into_iter().partition(|slot| is_journal(&**slot));
            self.end_at_once(others, Shutdown::Unlimited).await;
            self.end_at_once(journal, Shutdown::Unlimited).await;
        };
        if core.ending.patiently(core, for_all, in_order).await {
            return;
        }
        self.end_at_once(self.newest_first(), Shutdown::Within(Duration::ZERO)).await;
    }

    async fn end_one_by_one(&self) {
        // Top-level actors first, since they stop their children. The journal last, since others may write until they exit.
        let place = |slot: &Arc<dyn AnySlot>| match is_journal(&**slot) {
            true => 2,
            false => u8::from(slot.head().family.lock().parent.is_some()),
        };
        for last in 0..=2 {
            for slot in self.newest_first().into_iter().filter(|slot| place(slot) <= last) {
                let _gone = end_and_wait(&self.core, &slot, present(&*slot), Shutdown::Unlimited).await;
            }
        }
    }

    async fn end_at_once(&self, slots: Vec<Arc<dyn AnySlot>>, shutdown: Shutdown) {
        // Stop supervisors before their children, so that the children's exits do not count as failures.
        let ends = slots.iter().rev().map(|slot| end_and_wait(&self.core, slot, present(&**slot), shutdown));
        let _gone = join_all(ends).await;
    }

    fn newest_first(&self) -> Vec<Arc<dyn AnySlot>> {
        let mut all = self.core.registry.all();
        all.sort_by_key(|slot| std::cmp::Reverse(present(&**slot)));
        all
    }

    /// Does [`Context::drain_at_shutdown`] for every actor that runs now. Call it just before [`Node::shut_down`].
    #[doc(hidden)]
    pub fn drain_all_at_shutdown(&self) {
        let slots = self.core.registry.all();
        self.core.ending.drained.lock().extend(slots.iter().map(|slot| (present(&**slot), Arc::downgrade(slot))));
    }

    /// Lets [`Node::shut_down`] end a round trip earlier: distant peers are told of it, but need not confirm that they have read
    /// everything. It is for a program that has the replies to all its messages.
    #[doc(hidden)]
    pub fn skip_confirmations_at_shutdown(&self) {
        self.core.ending.skips_confirmations.store(true, Ordering::Relaxed);
    }

    /// Whether shutdown has begun.
    pub(crate) fn is_ending(&self) -> bool {
        self.core.ending.state.lock().begun
    }

    /// Waits for the node to stop.
    ///
    /// # Errors
    /// The journal failed, or a top-level supervisor failed under
    /// [`Builder::shut_down_on_failure`](crate::Builder::shut_down_on_failure).
    pub async fn wait_for_shutdown(&self) -> Result<(), Exit> {
        self.core.ending.over().await.map_or(Ok(()), Err)
    }
}

/// # Shutdown of the node
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(ctx: &mut Context<Shop>) -> Result<(), Exit> {
/// ctx.drain_at_shutdown();
/// # Ok(()) }
/// ```
impl<A: Actor> Context<A> {
    /// Joins a shutdown phase. When the phase starts, `message` is queued for this actor. The phase waits until the reply
    /// is sent or dropped, or the shutdown times out.
    pub fn join_shutdown(&mut self, phase: Phase, message: impl FnOnce(Reply<()>) -> A::Message + Send + 'static) {
        let (slot, counter) = (self.slot.me.clone(), self.counter);
        let tell = Box::new(move |reply| {
            if let Some(slot) = slot.upgrade() {
                slot.deliver_reserved(counter, Body::own(message(reply), None));
            }
        });
        self.slot.head.family.lock().relations.get_or_insert_default().joins = true;
        self.slot.head.node.ending.join(phase, self.counter, tell);
    }

    /// Makes this actor handle its queued messages during [`Phase::Drain`]. That includes replies to outstanding
    /// [requests](Context::request) and messages forwarded by other draining actors, for up to 16 hops and half of the
    /// remaining time. To wait for other work, such as piped futures, use [`Context::join_shutdown`].
    pub fn drain_at_shutdown(&mut self) {
        self.slot.head.family.lock().relations.get_or_insert_default().joins = true;
        self.slot.head.node.ending.drained.lock().insert(self.counter, self.slot.me.clone());
    }
}
