//! The simulator: one thread runs the workers of all nodes of a run, under virtual time, in an order drawn from the seed.
//!
//! ```text
//!   loop   some entries are ready      run a random one, from any worker; no time passes
//!          none, but a task waits      for quiescence (a test that advanced the clock): wake it
//!          none                        jump to the earliest timer of any worker and fire what is due
//!          none, and no timer          deadlock
//! ```
//!
//! Invariants: nothing here reads a real clock, a thread or a hash order; a run is a function of its seed and its body.

use std::{
    collections::VecDeque,
    fmt,
    future::Future,
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use libprocess_wire::TimerKey;
use parking_lot::Mutex;

use super::{ClockSource, Engine, Fire, Job, Placement, Rng, Runnable, Trace, Worker};
use crate::{lock::Lock, node::NodeCore};

/// Limits beyond which a run is considered non-terminating.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) time: Duration,
    pub(crate) steps: u64,
}

/// Why a run cannot go on.
#[derive(Debug)]
pub(crate) enum Stuck {
    Deadlock { at: Duration },
    Cycle { at: Duration, report: String },
    Time { at: Duration, next: Duration },
    Steps { at: Duration, steps: u64 },
}

impl fmt::Display for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stuck::Deadlock { at } => {
                write!(f, "the run is stuck at {at:?}: deadlock with no runnable actor and no timer")
            }
            Stuck::Cycle { at, report } => {
                write!(f, "the run is stuck at {at:?}: {report}\nIf the test intends this, call sim.expect_deadlocks().")
            }
            Stuck::Time { at, next } => {
                write!(f, "the run exceeded its limit of virtual time at {at:?} (the next timer is due at {next:?})")
            }
            Stuck::Steps { at, steps } => {
                write!(f, "the run exceeded its limit of {steps} steps at {at:?}: probably a livelock")
            }
        }
    }
}

/// Takes the current time and that of the next timer, and reports actors that await each other.
pub(crate) type FindDeadlock<'a> = &'a dyn Fn(Duration, Duration) -> Option<String>;

/// All workers of one run.
pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) clock: Arc<ClockSource>,
    pub(crate) trace: Arc<Trace>,
    order: Lock<Rng>,
    /// Indexed by worker. Workers of crashed nodes remain, closed.
    workers: Mutex<Vec<Placed>>,
    /// Incremented when the set of running workers changes.
    changes: AtomicU64,
    /// Tasks waiting for quiescence at the current instant, oldest first.
    quiet: Lock<VecDeque<Waker>>,
    limits: Limits,
    steps: AtomicU64,
}

struct Placed {
    worker: Arc<Worker>,
    /// The worker is scheduled: its node has neither ended nor stalled.
    runs: bool,
}

/// The main loop's cached list of running workers.
#[derive(Default)]
struct Turns {
    workers: Vec<Arc<Worker>>,
    changes: Option<u64>,
}

impl World {
    pub(crate) fn new(seed: u64, limits: Limits, texts: bool) -> Arc<World> {
        Arc::new(World {
            seed,
            clock: Arc::new(ClockSource::simulated()),
            trace: Arc::new(Trace::new(texts)),
            order: Lock::new(Rng::new(seed, "order")),
            workers: Mutex::default(),
            changes: AtomicU64::new(0),
            quiet: Lock::default(),
            limits,
            steps: AtomicU64::new(0),
        })
    }

    /// An independent random number generator for `purpose`.
    pub(crate) fn rng(&self, purpose: &str) -> Rng {
        Rng::new(self.seed, purpose)
    }

    pub(crate) fn steps(&self) -> u64 {
        self.steps.load(Ordering::Relaxed)
    }

    fn new_worker(&self) -> Arc<Worker> {
        let mut workers = self.workers.lock();
        let worker = Worker::traced(workers.len() as u32, self.clock.clone(), self.trace.clone());
        workers.push(Placed { worker: worker.clone(), runs: true });
        self.changes.fetch_add(1, Ordering::Relaxed);
        worker
    }

    /// Pauses or resumes a worker. A paused worker's timers do not fire, as in a stopped process.
    pub(crate) fn let_run(&self, worker: &Worker, runs: bool) {
        if let Some(placed) = self.workers.lock().get_mut(worker.index as usize) {
            placed.runs = runs;
        }
        self.changes.fetch_add(1, Ordering::Relaxed);
    }

    /// Runs all workers until `body`, which lives on `worker`, is done.
    pub(crate) fn run<T>(
        &self,
        worker: &Arc<Worker>,
        body: impl Future<Output = T>,
        find_deadlock: FindDeadlock<'_>,
    ) -> Result<T, Stuck> {
        let mut body = std::pin::pin!(body);
        let flag =
            Arc::new(BodyReady { worker: worker.clone(), queued: AtomicBool::new(true), ready: AtomicBool::new(false) });
        worker.enqueue(flag.clone());
        let mut turns = Turns::default();
        loop {
            self.step(&mut turns, find_deadlock)?;
            if flag.ready.load(Ordering::Relaxed) {
                flag.ready.store(false, Ordering::Relaxed);
                let waker = Waker::from(flag.clone());
                if let Poll::Ready(value) = body.as_mut().poll(&mut Context::from_waker(&waker)) {
                    return Ok(value);
                }
            }
        }
    }

    #[inline]
    fn step(&self, turns: &mut Turns, find_deadlock: FindDeadlock<'_>) -> Result<(), Stuck> {
        let changes = Some(self.changes.load(Ordering::Relaxed));
        if turns.changes != changes {
            turns.changes = changes;
            turns.workers =
                self.workers.lock().iter().filter(|placed| placed.runs).map(|placed| placed.worker.clone()).collect();
        }
        let workers = &turns.workers;
        let ready: usize = workers.iter().map(|worker| worker.ready_len()).sum();
        if ready == 0 {
            return self.pass_time(workers, find_deadlock);
        }
        let steps = self.steps();
        self.steps.store(steps + 1, Ordering::Relaxed);
        if steps >= self.limits.steps {
            return Err(Stuck::Steps { at: self.clock.now(), steps });
        }
        let drawn = self.order.lock().below(ready as u64) as usize;
        let mut left = drawn;
        for worker in workers {
            let here = worker.ready_len();
            if left < here {
                self.trace.step(self.clock.now_nanos(), worker.index, drawn, ready);
                if let Some(runnable) = worker.take_nth(left) {
                    crate::runtime::current::enter_worker(worker);
                    worker.run(runnable);
                }
                break;
            }
            left -= here;
        }
        Ok(())
    }

    /// Called when nothing is ready. Wakes one task that waits for quiescence, or advances time to the next timers and fires
    /// them.
    fn pass_time(&self, workers: &[Arc<Worker>], find_deadlock: FindDeadlock<'_>) -> Result<(), Stuck> {
        let now = self.clock.now_nanos();
        // The deadline may have passed while its node was stalled.
        let due = next_deadline(workers).map(|due| due.max(now));
        // A timer that is already due runs before quiescence is reported.
        let waiting = if due == Some(now) { None } else { self.quiet.lock().pop_front() };
        if let Some(waker) = waiting {
            waker.wake();
            return Ok(());
        }
        let waits = Arc::strong_count(&self.trace.actor_waits) - 1;
        if waits >= 2
            && let Some(report) = find_deadlock(self.clock.now(), due.map_or(Duration::MAX, Duration::from_nanos))
        {
            return Err(Stuck::Cycle { at: self.clock.now(), report });
        }
        let Some(due) = due else { return Err(Stuck::Deadlock { at: self.clock.now() }) };
        let next = Duration::from_nanos(due);
        if next > self.limits.time {
            return Err(Stuck::Time { at: self.clock.now(), next });
        }
        self.clock.advance_to(next);
        for worker in workers {
            if worker.none_due_before() <= due {
                crate::runtime::current::enter_worker(worker);
                worker.fire_due();
            }
        }
        Ok(())
    }

    /// Runs a future on the test body's worker, so that it outlives the node that started it.
    pub(crate) fn spawn_future(&self, work: impl Future<Output = ()> + Send + 'static) {
        let first = self.workers.lock().first().map(|placed| placed.worker.clone());
        if let Some(worker) = first {
            Job::start(&worker, work);
        }
    }

    /// Sleeps on the current worker.
    pub(crate) fn sleep(self: &Arc<Self>, time: Duration) -> Sleep {
        Sleep { world: self.clone(), at: self.clock.now().saturating_add(time), key: None }
    }

    /// Wakes the task once nothing is ready at this instant.
    pub(crate) fn when_quiet(&self, waker: Waker) {
        self.quiet.lock().push_back(waker);
    }

    /// Drops all entries, timers and waiting tasks at the end of the run.
    pub(crate) fn close(&self) {
        let workers: Vec<_> = self.workers.lock().iter().map(|placed| placed.worker.clone()).collect();
        for worker in workers {
            worker.close();
        }
        let quiet = std::mem::take(&mut *self.quiet.lock());
        drop(quiet);
        crate::runtime::current::leave_worker();
    }
}

/// The earliest timer deadline of these workers in ns, ignoring timers set to the maximum time. Queries only the worker
/// whose cached deadline is earliest.
fn next_deadline(workers: &[Arc<Worker>]) -> Option<u64> {
    loop {
        let first = workers.iter().min_by_key(|worker| worker.none_due_before())?;
        let seems = Some(first.none_due_before()).filter(|due| *due < u64::MAX)?;
        if first.next_deadline() == Some(seems) {
            return Some(seems);
        }
    }
}

/// Sleeps on virtual time.
pub(crate) struct Sleep {
    world: Arc<World>,
    at: Duration,
    key: Option<(Arc<Worker>, TimerKey)>,
}

impl Sleep {
    fn disarm(&mut self) {
        if let Some((worker, key)) = self.key.take() {
            worker.disarm(key);
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.disarm();
        if self.world.clock.now() >= self.at {
            return Poll::Ready(());
        }
        // The loop enters a worker before it runs anything.
        if let Some(worker) = crate::runtime::current::with_worker(|worker| worker.cloned()) {
            let key = worker.arm(self.at, Fire::Wake(cx.waker().clone()));
            self.key = Some((worker, key));
        }
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.disarm();
    }
}

/// Wakes the run's body, which is scheduled randomly like any other entry.
struct BodyReady {
    worker: Arc<Worker>,
    queued: AtomicBool,
    ready: AtomicBool,
}

impl Wake for BodyReady {
    fn wake(self: Arc<Self>) {
        if !self.queued.swap(true, Ordering::Relaxed) {
            self.worker.clone().enqueue(self);
        }
    }
}

impl Runnable for BodyReady {
    fn run(self: Arc<Self>) {
        self.queued.store(false, Ordering::Relaxed);
        self.ready.store(true, Ordering::Relaxed);
    }
}

/// The engine of one simulated node: one worker, since its threads could not be told apart anyway.
pub(crate) struct SimEngine {
    world: Arc<World>,
    worker: Arc<Worker>,
    rng: Mutex<Rng>,
}

impl SimEngine {
    /// `name` identifies this incarnation of the node within the run, and seeds its random number generator.
    pub(crate) fn new(world: &Arc<World>, name: &str) -> Arc<SimEngine> {
        let rng = Mutex::new(world.rng(name));
        Arc::new(SimEngine { world: world.clone(), worker: world.new_worker(), rng })
    }
}

impl Engine for SimEngine {
    fn worker(&self, _placement: Placement, _parent: &Arc<Worker>) -> Arc<Worker> {
        self.worker.clone()
    }

    fn main_worker(&self) -> &Arc<Worker> {
        &self.worker
    }

    fn by_index(&self, index: u32) -> Option<Arc<Worker>> {
        // A timer is stored on the worker that armed it, which may belong to another node of the run.
        self.world.workers.lock().get(index as usize).map(|placed| placed.worker.clone())
    }

    fn random(&self) -> u64 {
        self.rng.lock().bits()
    }

    fn adopt(&self, node: Weak<NodeCore>) {
        // Set once, while the node is built.
        let _ = self.worker.scope.set(node);
    }

    fn shut_down(&self) {
        self.worker.close();
        self.world.let_run(&self.worker, false);
    }

    fn loads(&self) -> Vec<(u32, f64)> {
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_never_jumps_to_a_timer_that_was_taken_back() {
        let clock = Arc::new(ClockSource::simulated());
        let workers = [0, 1].map(|index| Worker::new(index, clock.clone()));
        let arm = |worker: usize, at| workers[worker].arm(Duration::from_nanos(at), Fire::Wake(Waker::noop().clone()));
        let (third, second, first) = (arm(0, 30), arm(1, 20), arm(0, 10));
        for (key, due) in [(first, 10), (second, 20), (third, 30)] {
            assert_eq!(next_deadline(&workers), Some(due));
            workers[key.home as usize].disarm(key);
        }
        assert_eq!(next_deadline(&workers), None);
    }
}
