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
use crate::lock::Lock;

/// The first message of one turn in so many is timed, on average.
const TIMED_TURN: u64 = 16;

/// Turns of a lull; one takes about 20 ns.
const LULL: u32 = 32;

/// Something that a worker can run for a while: an actor with work, or a job.
pub(crate) trait Runnable: Send + Sync {
    fn run(self: Arc<Self>);
}

#[derive(Default)]
struct Ready {
    queue: Vec<Arc<dyn Runnable>>,
    /// The host that went to sleep on an empty queue, to be woken once.
    asleep: Option<Waker>,
    /// The deadline that the sleeping host has armed.
    wakes_at: Option<Duration>,
    /// Its node is gone: nothing is taken any more.
    closed: bool,
}

/// The queue of ready actors of one thread, and its timers.
pub(crate) struct Worker {
    pub(crate) index: u32,
    pub(crate) clock: Arc<ClockSource>,
    ready: Lock<Ready>,
    /// Entries in the queue, to be looked at without its lock.
    waiting: AtomicUsize,
    /// Taken by other threads seldom, and then for a timer of theirs.
    timers: Lock<Timers>,
    /// No timer is due before this, in ns of the clock: to be looked at without their lock, written under it. Too early if the
    /// first one was disarmed since.
    none_due_before: AtomicU64,
    /// The host went to sleep and nobody has woken it; written under the lock of what is ready.
    asleep: AtomicBool,
    /// An idle host of this worker looks for work for a while before it sleeps.
    pub(crate) lingers: AtomicBool,
    /// The slot that runs now (counter of its incarnation; 0 for none) and how many turns were taken: what the watchdog
    /// looks at.
    pub(crate) running: AtomicU64,
    pub(crate) turns: AtomicU64,
    /// When the current turn began, in ns of the clock; later by as much as it lent to others.
    pub(super) began: AtomicU64,
    /// Its thread had more to do than for one round and has not slept since: see [`Worker::lap`].
    pub(super) pressed: AtomicBool,
    /// How long its thread has worked, and since when it works now, in ns of the clock; 0 while it waits for something to do.
    busy_nanos: AtomicU64,
    works_since: AtomicU64,
    pub(crate) handoff: Handoff,
    /// The next turn that is timed, and the state from which the one after it is drawn.
    timed_turn: AtomicU64,
    draws: AtomicU64,
    /// Many lives ended: its host gives memory back when it has nothing else to do.
    gives_back: AtomicBool,
    /// Its thread serves the sockets of other nodes beside its actors, and may look at them before it sleeps.
    has_sockets: AtomicBool,
    /// Something was asked of another node, or answered: the next word will come soon.
    converses: AtomicBool,
    /// What the program does for that on its thread.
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

    /// The host, if it sleeps: whoever takes it wakes it.
    fn rouse(&self, ready: &mut Ready) -> Option<Waker> {
        let host = ready.asleep.take()?;
        self.asleep.store(false, Ordering::Relaxed);
        Some(host)
    }

    #[inline]
    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Its thread works from now on.
    pub(super) fn begin_work(&self) -> Duration {
        let now = self.now();
        self.works_since.store(nanos(now).max(1), Ordering::Relaxed);
        now
    }

    /// Its thread has worked until now.
    pub(super) fn end_work(&self, now: Duration) {
        let worked = nanos(now).saturating_sub(self.works_since.load(Ordering::Relaxed));
        // In this order: whoever looks meanwhile counts nothing twice.
        self.works_since.store(0, Ordering::Relaxed);
        self.busy_nanos.store(self.busy_nanos.load(Ordering::Relaxed) + worked, Ordering::Release);
    }

    /// How long its thread has worked, up to now.
    pub(super) fn busy(&self) -> Duration {
        let before = self.busy_nanos.load(Ordering::Acquire);
        let since = self.works_since.load(Ordering::Relaxed);
        let present = if since == 0 { 0 } else { self.clock.now_nanos().saturating_sub(since) };
        Duration::from_nanos(before + present)
    }

    /// What the current turn took until now, in ns; time counts for the next one from here on.
    ///
    /// A thread that has no rest reads the clock that costs a fifth. If that ticks during a turn, all of the tick is this
    /// turn's, else the turn took nothing: that is right on average, and within a tick for each long one.
    #[inline]
    pub(crate) fn lap(&self) -> u64 {
        let now = if self.pressed.load(Ordering::Relaxed) { self.clock.lately_nanos() } else { self.clock.now_nanos() };
        let began = self.began.load(Ordering::Relaxed);
        self.began.store(now, Ordering::Relaxed);
        now.saturating_sub(began)
    }

    /// How long the current turn lasts, give or take the step of the clock that costs a fifth.
    pub(crate) fn turn_lasts(&self) -> Duration {
        Duration::from_nanos(self.clock.lately_nanos().saturating_sub(self.began.load(Ordering::Relaxed)))
    }

    /// When the current turn began, in ms of the clock, which begin anew after 49 days.
    pub(crate) fn began_ms(&self) -> u32 {
        (self.began.load(Ordering::Relaxed) / 1_000_000) as u32
    }

    /// How long the current turn lasts, if it is one of that incarnation.
    pub(crate) fn turn_of(&self, counter: u64) -> Option<Duration> {
        // In this order: an earlier turn may have begun long ago.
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

    /// As [`Worker::arm`], on this worker's own thread: its host is at work, but for what else runs there.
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
        // What a closed worker does not take is dropped here, outside of the lock; the key is nobody's.
        let (slot, generation) = armed.unwrap_or((u32::MAX, 0));
        TimerKey { home: self.index, slot, generation }
    }

    /// Wakes the host if it means to sleep for longer.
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

    /// Fires what is due; true if anything was.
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

    /// At most [`Worker::next_deadline`], and just that after it was asked; takes no lock.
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

    /// Takes the entry that became ready last, if that is this one.
    pub(super) fn take_newest(&self, wanted: *const ()) -> Option<Arc<dyn Runnable>> {
        let mut ready = self.ready.lock();
        let taken = ready.queue.pop_if(|newest| std::ptr::addr_eq(Arc::as_ptr(newest), wanted))?;
        self.waiting.store(ready.queue.len(), Ordering::Relaxed);
        Some(taken)
    }

    pub(crate) fn ready_len(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Looks for new entries for a short while, without taking the lock that senders need; false if none came.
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

    /// The sockets of other nodes are served here as well.
    pub(super) fn look_at_sockets(&self) {
        self.has_sockets.store(true, Ordering::Relaxed);
    }

    /// A request or a reply goes to another node.
    pub(crate) fn converse(&self) {
        self.converses.store(self.has_sockets.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Whether any did since this was asked last, and the next word comes to this very thread.
    pub(super) fn has_conversed(&self) -> bool {
        let conversed = self.converses.load(Ordering::Relaxed);
        self.converses.store(false, Ordering::Relaxed);
        conversed
    }

    /// For an actor that expects more messages at once: half a microsecond for others to send them, if nothing else is to
    /// be done here.
    pub(crate) fn lull(&self) {
        if self.lingers.load(Ordering::Relaxed) && self.waiting.load(Ordering::Relaxed) == 0 {
            for _ in 0..LULL {
                std::hint::spin_loop();
            }
        }
    }

    /// Goes to sleep until the queue is no longer empty or a timer is due earlier than `until`; false if that is so already.
    pub(crate) fn sleep(&self, host: &Waker, until: Option<Duration>) -> bool {
        let mut ready = self.ready.lock();
        if !ready.queue.is_empty() {
            return false;
        }
        // Another thread may have armed a timer since `until` was looked up, and found nobody asleep to wake.
        if self.next_deadline().is_some_and(|next| until.is_none_or(|until| next < nanos(until))) {
            return false;
        }
        ready.asleep = Some(host.clone());
        self.asleep.store(true, Ordering::Relaxed);
        ready.wakes_at = until;
        true
    }

    /// Many lives ended, and no more do: has this worker give memory back as soon as it has nothing else to do.
    pub(crate) fn ask_back(&self, when_idle: Option<fn()>) {
        if let Some(when_idle) = when_idle {
            // The same each time.
            let _ = self.when_idle.set(when_idle);
        }
        self.gives_back.store(true, Ordering::Relaxed);
        let asleep = self.rouse(&mut self.ready.lock());
        if let Some(host) = asleep {
            host.wake();
        }
    }

    /// Gives back what it does not need; false if nobody asked for it.
    pub(crate) fn give_back(&self) -> bool {
        if !self.gives_back.load(Ordering::Relaxed) || !self.gives_back.swap(false, Ordering::Relaxed) {
            return false;
        }
        self.ready.lock().queue.shrink_to_fit();
        self.timers.lock().give_back();
        true
    }

    /// Forgets what is ready and every timer, and takes nothing any more: the node is gone.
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

    /// Runs one entry of the queue. What it may lend others is counted anew.
    pub(crate) fn run(&self, runnable: Arc<dyn Runnable>) {
        self.handoff.begin();
        // What was before is no part of its turn.
        self.lap();
        self.run_entry(runnable);
    }

    /// Runs one entry, of the queue or within the turn of another, and counts the turn.
    pub(super) fn run_entry(&self, runnable: Arc<dyn Runnable>) {
        // Only this worker's thread writes these.
        let turns = self.turns.load(Ordering::Relaxed) + 1;
        self.turns.store(turns, Ordering::Relaxed);
        runnable.run();
        if turns >= self.timed_turn.load(Ordering::Relaxed) {
            self.draw_timed_turn(turns);
        }
    }

    /// Is the current turn timed?
    #[inline]
    pub(crate) fn times_turn(&self) -> bool {
        self.turns.load(Ordering::Relaxed) == self.timed_turn.load(Ordering::Relaxed)
    }

    /// Draws the next timed turn: at a fixed step, actors that take turns in a fixed order would be timed never or always.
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
