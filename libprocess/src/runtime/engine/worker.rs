//! A worker: one thread's run queue and timers.

use std::{
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::Waker,
    time::Duration,
};

use libprocess_wire::{Scope, TimerKey};

use super::{ClockSource, Fire, Trace, clock::nanos, handoff::Handoff, timers::Timers};
use crate::{lock::Lock, runtime::actor::awaited::Waits};

/// Mean number of turns between timing samples. A sample covers the turn's first message.
const TIMED_TURN: u64 = 16;

/// Spin iterations in `lull`. Each takes about 20 ns.
const LULL: u32 = 32;

/// A run queue entry: an actor with work, or a job.
pub(crate) trait Runnable: Send + Sync {
    fn run(self: Arc<Self>);
}

#[derive(Default)]
struct Ready {
    queue: Vec<Arc<dyn Runnable>>,
    /// The waker of a host that sleeps on an empty queue.
    asleep: Option<Waker>,
    /// The deadline that the sleeping host has armed.
    wakes_at: Option<Duration>,
    /// The node is gone, so new entries are dropped.
    closed: bool,
}

/// The queue of ready actors of one thread, and its timers.
pub(crate) struct Worker {
    pub(crate) index: u32,
    pub(crate) clock: Arc<ClockSource>,
    ready: Lock<Ready>,
    /// The queue's length, readable without the lock.
    waiting: AtomicUsize,
    /// Other threads take this lock only rarely, for their own timers.
    timers: Lock<Timers>,
    /// A lower bound on the next deadline in ns, written under the timers' lock and read without it. Not exact if the
    /// earliest timer has since been cancelled.
    none_due_before: AtomicU64,
    /// The host is asleep and has not been woken. Written under the `ready` lock.
    asleep: AtomicBool,
    /// Whether an idle host spins before it sleeps.
    pub(crate) lingers: AtomicBool,
    /// For the watchdog: the running incarnation's counter (0 for none), and the number of turns.
    pub(crate) running: AtomicU64,
    pub(crate) turns: AtomicU64,
    /// Start of the current turn in ns, moved forward by the time spent in handoffs.
    pub(super) began: AtomicU64,
    /// The thread has run more than one round without sleeping. See [`Worker::lap`].
    pub(super) pressed: AtomicBool,
    /// Total busy time, and the start of the current busy period (0 while idle), in ns.
    busy_nanos: AtomicU64,
    works_since: AtomicU64,
    pub(crate) handoff: Handoff,
    pub(crate) waits: Waits,
    /// The next turn to time, and the random state that picks the following one.
    timed_turn: AtomicU64,
    draws: AtomicU64,
    /// Set after many actors exited: the host releases memory when it is next idle.
    gives_back: AtomicBool,
    /// The thread also serves transport sockets, and may poll them before it sleeps.
    has_sockets: AtomicBool,
    /// A request or reply went to another node, so incoming traffic is expected soon.
    converses: AtomicBool,
    /// The application's hook for releasing memory on this thread.
    pub(crate) when_idle: OnceLock<fn()>,
    /// The record of a simulated run.
    pub(crate) trace: Option<Arc<Trace>>,
    /// The node whose actors run here.
    pub(crate) scope: OnceLock<Weak<dyn Scope>>,
}

impl Worker {
    pub(crate) fn new(index: u32, clock: Arc<ClockSource>) -> Arc<Worker> {
        Worker::make(index, clock, None)
    }

    /// A worker of a simulated run.
    pub(crate) fn traced(index: u32, clock: Arc<ClockSource>, trace: Arc<Trace>) -> Arc<Worker> {
        Worker::make(index, clock, Some(trace))
    }

    fn make(index: u32, clock: Arc<ClockSource>, trace: Option<Arc<Trace>>) -> Arc<Worker> {
        Arc::new(Worker {
            index,
            clock,
            ready: Lock::default(),
            waiting: AtomicUsize::new(0),
            timers: Lock::default(),
            none_due_before: AtomicU64::new(u64::MAX),
            asleep: AtomicBool::new(false),
            lingers: AtomicBool::new(false),
            running: AtomicU64::new(0),
            turns: AtomicU64::new(0),
            began: AtomicU64::new(0),
            pressed: AtomicBool::new(false),
            busy_nanos: AtomicU64::new(0),
            works_since: AtomicU64::new(0),
            handoff: Handoff::default(),
            waits: Waits::default(),
            timed_turn: AtomicU64::new(1),
            draws: AtomicU64::new(u64::from(index)),
            gives_back: AtomicBool::new(false),
            has_sockets: AtomicBool::new(false),
            converses: AtomicBool::new(false),
            when_idle: OnceLock::new(),
            trace,
            scope: OnceLock::new(),
        })
    }

    pub(crate) fn enqueue(&self, runnable: Arc<dyn Runnable>) {
        let mut ready = self.ready.lock();
        if ready.closed {
            // Dropped outside of the lock: its destructor may wake something of this worker.
            drop(ready);
            drop(runnable);
            return;
        }
        ready.queue.push(runnable);
        self.waiting.store(ready.queue.len(), Ordering::Relaxed);
        let asleep = self.rouse(&mut ready);
        drop(ready);
        if let Some(host) = asleep {
            host.wake();
        }
    }

    /// Takes a sleeping host's waker. The caller must wake it.
    fn rouse(&self, ready: &mut Ready) -> Option<Waker> {
        let host = ready.asleep.take()?;
        self.asleep.store(false, Ordering::Relaxed);
        Some(host)
    }

    #[inline]
    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Starts a busy period.
    pub(super) fn begin_work(&self) -> Duration {
        let now = self.now();
        self.works_since.store(nanos(now).max(1), Ordering::Relaxed);
        now
    }

    /// Ends a busy period.
    pub(super) fn end_work(&self, now: Duration) {
        let worked = nanos(now).saturating_sub(self.works_since.load(Ordering::Relaxed));
        // In this order, so that a concurrent reader does not count the period twice.
        self.works_since.store(0, Ordering::Relaxed);
        self.busy_nanos.store(self.busy_nanos.load(Ordering::Relaxed) + worked, Ordering::Release);
    }

    /// Total busy time, including the current period.
    pub(super) fn busy(&self) -> Duration {
        let before = self.busy_nanos.load(Ordering::Acquire);
        let since = self.works_since.load(Ordering::Relaxed);
        let present = if since == 0 { 0 } else { self.clock.now_nanos().saturating_sub(since) };
        Duration::from_nanos(before + present)
    }

    /// Returns the current turn's elapsed time in ns, and restarts the measurement.
    ///
    /// A saturated thread uses the coarse clock, at a fifth of the cost. A whole tick is charged to the turn in which it
    /// occurs, which is correct on average and within one tick for long turns.
    #[inline]
    pub(crate) fn lap(&self) -> u64 {
        let now = if self.pressed.load(Ordering::Relaxed) { self.clock.lately_nanos() } else { self.clock.now_nanos() };
        let began = self.began.load(Ordering::Relaxed);
        self.began.store(now, Ordering::Relaxed);
        now.saturating_sub(began)
    }

    /// Elapsed time of the current turn, accurate to one tick of the coarse clock.
    pub(crate) fn turn_lasts(&self) -> Duration {
        Duration::from_nanos(self.clock.lately_nanos().saturating_sub(self.began.load(Ordering::Relaxed)))
    }

    /// Start of the current turn in ms. Wraps after 49 days.
    pub(crate) fn began_ms(&self) -> u32 {
        (self.began.load(Ordering::Relaxed) / 1_000_000) as u32
    }

    /// Elapsed time of the current turn, if it belongs to that incarnation.
    pub(crate) fn turn_of(&self, counter: u64) -> Option<Duration> {
        // Read `running` first, or `began` could belong to a much earlier turn.
        if counter == 0 || self.running.load(Ordering::Acquire) != counter {
            return None;
        }
        let began = Duration::from_nanos(self.began.load(Ordering::Relaxed));
        Some(self.now().saturating_sub(began))
    }

    pub(crate) fn arm(&self, at: Duration, fire: Fire) -> TimerKey {
        let key = self.note_timer(at, fire);
        self.rouse_for(at);
        key
    }

    /// Like [`Worker::arm`], on the worker's own thread. The host is then awake, unless the caller is another task on that
    /// thread.
    pub(crate) fn arm_here(&self, at: Duration, fire: Fire) -> TimerKey {
        let key = self.note_timer(at, fire);
        if self.asleep.load(Ordering::Relaxed) {
            self.rouse_for(at);
        }
        key
    }

    fn note_timer(&self, at: Duration, fire: Fire) -> TimerKey {
        let (at, mut timers) = (nanos(at), self.timers.lock());
        let armed = timers.arm(at, fire);
        if at < self.none_due_before() {
            self.none_due_before.store(at, Ordering::Relaxed);
        }
        drop(timers);
        // A closed worker returns the action. Drop it outside the lock, and return a key that matches no timer.
        let (slot, generation) = armed.unwrap_or((u32::MAX, 0));
        TimerKey { home: self.index, slot, generation }
    }

    /// Wakes the host if it would sleep past `at`.
    fn rouse_for(&self, at: Duration) {
        let mut ready = self.ready.lock();
        let host = match ready.wakes_at {
            Some(armed) if armed <= at => None,
            _ => self.rouse(&mut ready),
        };
        drop(ready);
        if let Some(host) = host {
            host.wake();
        }
    }

    pub(crate) fn disarm(&self, key: TimerKey) {
        let fire = self.timers.lock().disarm(key.slot, key.generation);
        drop(fire);
    }

    /// Fires the due timers. Returns true if there were any.
    pub(crate) fn fire_due(&self) -> bool {
        let now = self.clock.now_nanos();
        let mut fired = false;
        while self.none_due_before() <= now {
            let mut timers = self.timers.lock();
            let fire = timers.pop_due(now);
            self.note_next(&mut timers);
            drop(timers);
            match fire {
                Some(Fire::Wake(waker)) => waker.wake(),
                Some(Fire::Run(run)) => run(),
                None => break,
            }
            fired = true;
        }
        fired
    }

    /// When the first timer is due, in ns of the clock.
    pub(super) fn next_deadline(&self) -> Option<u64> {
        self.note_next(&mut self.timers.lock())
    }

    /// A lock-free lower bound on [`Worker::next_deadline`], exact right after a call to it.
    #[inline]
    pub(super) fn none_due_before(&self) -> u64 {
        self.none_due_before.load(Ordering::Relaxed)
    }

    fn note_next(&self, timers: &mut Timers) -> Option<u64> {
        let next = timers.next();
        self.none_due_before.store(next.unwrap_or(u64::MAX), Ordering::Relaxed);
        next
    }

    /// Swaps the whole queue into `batch`, which must be empty.
    pub(crate) fn take_ready(&self, batch: &mut Vec<Arc<dyn Runnable>>) {
        let mut ready = self.ready.lock();
        std::mem::swap(&mut ready.queue, batch);
        self.waiting.store(0, Ordering::Relaxed);
    }

    /// Takes the `n`th ready entry; the newest takes its place.
    pub(crate) fn take_nth(&self, n: usize) -> Option<Arc<dyn Runnable>> {
        let mut ready = self.ready.lock();
        let taken = (n < ready.queue.len()).then(|| ready.queue.swap_remove(n));
        self.waiting.store(ready.queue.len(), Ordering::Relaxed);
        taken
    }

    /// Takes the newest ready entry if it is `wanted`.
    pub(super) fn take_newest(&self, wanted: *const ()) -> Option<Arc<dyn Runnable>> {
        let mut ready = self.ready.lock();
        let taken = ready.queue.pop_if(|newest| std::ptr::addr_eq(Arc::as_ptr(newest), wanted))?;
        self.waiting.store(ready.queue.len(), Ordering::Relaxed);
        Some(taken)
    }

    pub(crate) fn ready_len(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Spins until an entry arrives, without taking the senders' lock. Returns false on timeout.
    pub(crate) fn linger(&self, until: Duration) -> bool {
        loop {
            for _ in 0..50 {
                if self.waiting.load(Ordering::Relaxed) > 0 {
                    return true;
                }
                std::hint::spin_loop();
            }
            if self.now() >= until {
                return false;
            }
        }
    }

    /// Records that this thread also serves transport sockets.
    pub(super) fn look_at_sockets(&self) {
        self.has_sockets.store(true, Ordering::Relaxed);
    }

    /// Records that a request or reply was sent to another node.
    pub(crate) fn converse(&self) {
        self.converses.store(self.has_sockets.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Returns and clears the flag that `converse` sets on a thread that serves sockets.
    pub(super) fn has_conversed(&self) -> bool {
        let conversed = self.converses.load(Ordering::Relaxed);
        self.converses.store(false, Ordering::Relaxed);
        conversed
    }

    /// Spins for about 0.5 µs if the worker has no other work, so that senders can queue more messages.
    pub(crate) fn lull(&self) {
        if self.lingers.load(Ordering::Relaxed) && self.waiting.load(Ordering::Relaxed) == 0 {
            for _ in 0..LULL {
                std::hint::spin_loop();
            }
        }
    }

    /// Registers the host to be woken by a new entry or a timer due before `until`. Returns false if there already is one.
    pub(crate) fn sleep(&self, host: &Waker, until: Option<Duration>) -> bool {
        let mut ready = self.ready.lock();
        if !ready.queue.is_empty() {
            return false;
        }
        // Another thread may have armed a timer after `until` was computed, when there was no sleeping host to wake.
        if self.next_deadline().is_some_and(|next| until.is_none_or(|until| next < nanos(until))) {
            return false;
        }
        ready.asleep = Some(host.clone());
        self.asleep.store(true, Ordering::Relaxed);
        ready.wakes_at = until;
        true
    }

    /// Asks the worker to release memory when it is next idle, after a burst of actor exits.
    pub(crate) fn ask_back(&self, when_idle: Option<fn()>) {
        if let Some(when_idle) = when_idle {
            // The hook is always the same.
            let _ = self.when_idle.set(when_idle);
        }
        self.gives_back.store(true, Ordering::Relaxed);
        let asleep = self.rouse(&mut self.ready.lock());
        if let Some(host) = asleep {
            host.wake();
        }
    }

    /// Releases unused capacity. Returns false if that was not requested.
    pub(crate) fn give_back(&self) -> bool {
        if !self.gives_back.load(Ordering::Relaxed) || !self.gives_back.swap(false, Ordering::Relaxed) {
            return false;
        }
        self.ready.lock().queue.shrink_to_fit();
        self.timers.lock().give_back();
        true
    }

    /// Drops all entries and timers and rejects new ones, after the node is gone.
    pub(crate) fn close(&self) {
        let mut ready = self.ready.lock();
        ready.closed = true;
        self.waiting.store(0, Ordering::Relaxed);
        let entries = std::mem::take(&mut ready.queue);
        drop(ready);
        let timers = self.timers.lock().close();
        drop(entries);
        drop(timers);
    }

    /// Runs one queue entry with a fresh handoff budget.
    pub(crate) fn run(&self, runnable: Arc<dyn Runnable>) {
        self.handoff.begin();
        // Do not charge earlier time to this turn.
        self.lap();
        self.run_entry(runnable);
    }

    /// Runs one entry, from the queue or in a handoff, and counts the turn.
    pub(super) fn run_entry(&self, runnable: Arc<dyn Runnable>) {
        // Only this worker's thread writes these.
        let turns = self.turns.load(Ordering::Relaxed) + 1;
        self.turns.store(turns, Ordering::Relaxed);
        runnable.run();
        if turns >= self.timed_turn.load(Ordering::Relaxed) {
            self.draw_timed_turn(turns);
        }
    }

    /// Whether the current turn is timed.
    #[inline]
    pub(crate) fn times_turn(&self) -> bool {
        self.turns.load(Ordering::Relaxed) == self.timed_turn.load(Ordering::Relaxed)
    }

    /// Picks the next timed turn at random. With a fixed step, actors that run in a fixed order would be timed always or
    /// never.
    #[cold]
    fn draw_timed_turn(&self, turns: u64) {
        let draw = self.draws.load(Ordering::Relaxed).wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        self.draws.store(draw, Ordering::Relaxed);
        self.timed_turn.store(turns + 1 + (draw >> 33) % (2 * TIMED_TURN - 1), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_busy_also_with_what_it_has_not_ended() {
        let worker = Worker::new(0, Arc::new(ClockSource::simulated()));
        let pass = |time: u64| worker.clock.advance_to(worker.now() + Duration::from_secs(time));
        pass(1);
        worker.begin_work();
        pass(3);
        assert_eq!(worker.busy(), Duration::from_secs(3));
        worker.end_work(worker.now());
        pass(10);
        assert_eq!(worker.busy(), Duration::from_secs(3));
        worker.begin_work();
        pass(2);
        assert_eq!(worker.busy(), Duration::from_secs(5));
    }
}
