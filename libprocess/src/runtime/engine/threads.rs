//! Production: actix arbiters (one thread each) whose host actor polls the ready actors of its worker.
//!
//! A node starts an actix system of its own on a thread of its own, so it works inside any program, whatever runtime
//! that program uses. An idle actor owns no task and no actix address: it is an entry in a worker's queue when it has work.

#![allow(clippy::disallowed_methods)] // this module wraps the real clock and threads

use std::{
    future::{Future, poll_fn},
    num::NonZero,
    pin::Pin,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    thread::ThreadId,
    time::Duration,
};

use actix::prelude::*;
use parking_lot::RwLock;

use super::{ClockSource, Engine, Placement, Runnable, Worker, polling::Polling};
use crate::node::NodeCore;

/// Number of entries after which the host yields to the thread's sockets and timers.
const TURN: usize = 128;

/// Number of run queue passes between timer checks.
const TIMER_PASSES: u32 = 16;

/// Minimum and maximum time for which an idle thread spins before it sleeps.
const LINGER: (Duration, Duration) = (Duration::from_micros(10), Duration::from_micros(80));

/// What a thread of actors does when it has no work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Idling {
    SpinFirst,
    Sleep,
}

/// Maximum number of threads for blocking actors. Further actors share them.
const BLOCKING_THREADS_MAX: usize = 64;

struct Arbiter {
    worker: Arc<Worker>,
    arbiter: actix::ArbiterHandle,
    /// Number of actors on a dedicated thread. The thread is created for the first one.
    tenants: AtomicUsize,
    /// `None` for an I/O thread.
    kind: Option<Placement>,
}

/// The watchdog's interval.
const LOOK: Duration = Duration::from_millis(500);

/// The watchdog's interval on a minimal node, where it shares the actors' thread and causes most idle wakeups.
const LOOK_MINIMAL: Duration = Duration::from_secs(5);

/// A handler that holds its thread longer than this holds up its neighbours.
const HELD_MAX: Duration = Duration::from_secs(1);

/// Logs an overlong turn once. `told` holds the last logged turn of each worker.
fn look(core: &Arc<NodeCore>, worker: &Worker, told: &mut Vec<u64>) {
    let at = worker.index as usize;
    if told.len() <= at {
        told.resize(at + 1, 0);
    }
    let (turn, running) = (worker.turns.load(Ordering::Relaxed), worker.running.load(Ordering::Relaxed));
    if let Some(held) = worker.turn_of(running).filter(|held| *held > HELD_MAX)
        && told[at] != turn
    {
        told[at] = turn;
        core.note_held(running, held);
    }
}

/// Minimum number of actor exits that justifies releasing memory.
const ENDS_MANY: usize = 4096;

/// The exit count at the last check and at the last memory release.
#[derive(Default)]
struct Ends {
    seen: usize,
    given_back: usize,
}

impl Ends {
    /// Returns true once when a burst of exits has ended.
    fn have_ceased(&mut self, ends: usize) -> bool {
        let ceased = std::mem::replace(&mut self.seen, ends) == ends && ends - self.given_back >= ENDS_MANY;
        if ceased {
            self.given_back = ends;
        }
        ceased
    }
}

/// The arbiters of a node.
pub(crate) struct Threads {
    clock: Arc<ClockSource>,
    system: System,
    shared: Vec<Arc<Worker>>,
    next: AtomicUsize,
    arbiters: RwLock<Vec<Arbiter>>,
    seed: AtomicU64,
    down: AtomicBool,
    node: OnceLock<Weak<NodeCore>>,
    /// The thread of `system`.
    system_thread: ThreadId,
    /// The [`SharedThread`] that owns `system`, if this node does not.
    owner: Option<SharedThread>,
    /// Sleep whenever possible, since a machine may run hundreds of such processes.
    frugal: bool,
    idling: Idling,
    watchdog_interval: Duration,
}

/// A thread that runs many minimal nodes, for load generators. It ends when its last clone and its last node are dropped.
#[derive(Clone)]
pub struct SharedThread(Arc<StopOnDrop>);

struct StopOnDrop(System, ThreadId);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl SharedThread {
    /// Starts the thread.
    ///
    /// # Errors
    /// The operating system cannot create it.
    pub fn start() -> std::io::Result<SharedThread> {
        let (system, thread) = start_system()?;
        Ok(SharedThread(Arc::new(StopOnDrop(system, thread))))
    }
}

fn start_system() -> std::io::Result<(System, ThreadId)> {
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    let thread = std::thread::Builder::new().name("libprocess".into()).spawn(move || {
        let runner = System::new();
        let _ = sender.send(System::current());
        let _ = runner.run();
    })?;
    let system = receiver.recv().map_err(|_| std::io::Error::other("the actor system did not start"))?;
    Ok((system, thread.thread().id()))
}

/// The host actor of an arbiter: owns the future that runs its worker.
struct Host {
    worker: Arc<Worker>,
    linger: bool,
}

impl actix::Actor for Host {
    type Context = actix::Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.spawn(host(self.worker.clone(), self.linger).into_actor(self));
    }
}

/// Runs the ready entries of a worker forever.
async fn host(worker: Arc<Worker>, linger: bool) {
    #[allow(clippy::disallowed_methods)] // the real timer that drives the node's timers
    let sleep = Box::pin(actix_rt::time::sleep(Duration::ZERO));
    // On a single core, spinning blocks the thread that would produce the work.
    let linger = linger && cores_run_in_parallel();
    worker.lingers.store(linger, Ordering::Relaxed);
    let linger = linger.then_some(LINGER.0);
    let mut hosting = Hosting { worker, linger, polling: Polling::default(), batch: Vec::new(), sleep };
    poll_fn(move |cx| hosting.turn(cx)).await
}

/// State of a host's run loop.
struct Hosting {
    worker: Arc<Worker>,
    /// Spin time before sleeping: doubled when work arrives, halved otherwise.
    linger: Option<Duration>,
    /// The equivalent for the thread's sockets, if any.
    polling: Polling,
    batch: Vec<Arc<dyn Runnable>>,
    sleep: Pin<Box<actix_rt::time::Sleep>>,
}

impl Hosting {
    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let worker = &self.worker;
        crate::runtime::current::enter_worker(worker);
        let mut begun = worker.begin_work();
        let mut left = TURN;
        let mut worked = false;
        let mut passes = 0u32;
        loop {
            // A timer check costs as much as a short message, so check only periodically and when idle.
            if passes.is_multiple_of(TIMER_PASSES) {
                worker.fire_due();
            }
            passes += 1;
            worker.take_ready(&mut self.batch);
            // The count includes handoffs.
            let before = worker.turns.load(Ordering::Relaxed);
            for runnable in self.batch.drain(..) {
                worker.run(runnable);
            }
            let ran = (worker.turns.load(Ordering::Relaxed) - before) as usize;
            if ran == 0 && worker.fire_due() {
                continue;
            }
            left = left.saturating_sub(ran);
            worked |= ran > 0;
            if ran > 0 && left > 0 {
                continue;
            }
            let now = worker.now();
            worker.end_work(now);
            if left == 0 {
                worker.pressed.store(true, Ordering::Relaxed);
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let has_worked = std::mem::take(&mut worked);
            if has_worked {
                self.polling.worked(begun, now, worker.has_conversed());
            }
            if self.polling.looks_on(now) {
                // The peer may need this core.
                std::thread::yield_now();
                // Resumes after the thread has polled its sockets.
                return std::pin::pin!(tokio::task::yield_now()).poll(cx);
            }
            // A reply from another core often comes within microseconds; waking this one would take tens of them.
            if has_worked && let Some(linger) = &mut self.linger {
                let found = worker.linger(now + *linger);
                *linger = if found { (*linger * 2).min(LINGER.1) } else { (*linger / 2).max(LINGER.0) };
                if found {
                    begun = worker.begin_work();
                    continue;
                }
            }
            worker.pressed.store(false, Ordering::Relaxed);
            if worker.give_back() {
                self.batch = Vec::new();
                if let Some(give_back) = worker.when_idle.get() {
                    give_back();
                }
            }
            let until = worker.next_deadline().map(Duration::from_nanos);
            if let Some(at) = until {
                let deadline = actix_rt::time::Instant::now() + at.saturating_sub(now);
                self.sleep.as_mut().reset(deadline);
                if self.sleep.as_mut().poll(cx).is_ready() {
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
            }
            if worker.sleep(cx.waker(), until) {
                return Poll::Pending;
            }
            begun = worker.begin_work();
            left = TURN;
        }
    }
}

impl Threads {
    /// Starts `shared` threads (by default one per core) and the actix system that owns them. With `frugal`, sockets have no
    /// thread of their own: for a process of which there may be hundreds, with little to do.
    ///
    /// # Errors
    /// The operating system cannot create a thread.
    pub(crate) fn start(shared: Option<usize>, frugal: bool, idling: Idling) -> std::io::Result<Arc<Threads>> {
        let mut threads = Threads { idling, ..Threads::without_workers(frugal, None)? };
        for _ in 0..shared.unwrap_or_else(cores).max(1) {
            let worker = threads.arbiter(Some(Placement::Spread))?;
            threads.shared.push(worker);
        }
        Ok(Arc::new(threads))
    }

    /// Like a frugal start, with the only shared worker on the system's own thread.
    pub(crate) fn start_minimal(thread: Option<SharedThread>) -> std::io::Result<Arc<Threads>> {
        let mut threads = Threads { watchdog_interval: LOOK_MINIMAL, ..Threads::without_workers(true, thread)? };
        let worker = threads.host_on(threads.system.arbiter().clone(), Some(Placement::Spread));
        threads.shared.push(worker);
        Ok(Arc::new(threads))
    }

    fn without_workers(frugal: bool, owner: Option<SharedThread>) -> std::io::Result<Threads> {
        let clock = Arc::new(ClockSource::real());
        let (system, system_thread) = match &owner {
            Some(SharedThread(shared)) => (shared.0.clone(), shared.1),
            None => start_system()?,
        };
        Ok(Threads {
            clock,
            system,
            shared: Vec::new(),
            next: AtomicUsize::new(1),
            arbiters: RwLock::default(),
            seed: AtomicU64::new(0),
            down: AtomicBool::new(false),
            node: OnceLock::new(),
            system_thread,
            owner,
            frugal,
            idling: Idling::Sleep,
            watchdog_interval: LOOK,
        })
    }

    fn arbiter(&self, kind: Option<Placement>) -> std::io::Result<Arc<Worker>> {
        // An arbiter joins the system of the thread that creates it, so create it on our system's thread. Hold no lock
        // meanwhile, because that thread also reads the arbiter list.
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let create = move || drop(sender.send(actix::Arbiter::try_with_tokio_rt(runtime)));
        if std::thread::current().id() == self.system_thread {
            create();
        } else {
            self.system.arbiter().spawn_fn(create);
        }
        let arbiter = receiver.recv().map_err(|_| std::io::Error::other("the node's threads have stopped"))??;
        Ok(self.host_on(arbiter.handle(), kind))
    }

    fn host_on(&self, arbiter: actix::ArbiterHandle, kind: Option<Placement>) -> Arc<Worker> {
        let mut arbiters = self.arbiters.write();
        let worker = Worker::new(arbiters.len() as u32, self.clock.clone());
        if let Some(node) = self.node.get() {
            let _ = worker.scope.set(node.clone());
        }
        let host = worker.clone();
        // On a thread that serves sockets, replies come through the kernel, and polling the queue only delays them.
        let linger = kind.is_some() && !self.frugal && self.idling == Idling::SpinFirst;
        arbiter.spawn_fn(move || {
            Host { worker: host, linger }.start();
        });
        arbiters.push(Arbiter { worker: worker.clone(), arbiter, tenants: AtomicUsize::new(1), kind });
        worker
    }

    /// Picks an unused thread of this kind, creates one, or at the limit shares the least used.
    fn own(&self, kind: Placement) -> Arc<Worker> {
        let found = {
            let arbiters = self.arbiters.read();
            let same = || arbiters.iter().filter(|a| a.kind == Some(kind));
            // Claim atomically, since concurrent callers may pick the same thread.
            let take = |a: &&Arbiter| a.tenants.compare_exchange(0, 1, Ordering::Relaxed, Ordering::Relaxed).is_ok();
            let share = || {
                let full = same().count() >= BLOCKING_THREADS_MAX;
                let least = same().min_by_key(|a| a.tenants.load(Ordering::Relaxed)).filter(|_| full);
                least.inspect(|a| {
                    a.tenants.fetch_add(1, Ordering::Relaxed);
                })
            };
            same().find(take).or_else(share).map(|a| a.worker.clone())
        };
        // If no thread can be created, use the first shared one.
        found.or_else(|| self.arbiter(Some(kind)).ok()).unwrap_or_else(|| self.shared[0].clone())
    }

    fn first_io_thread(&self) -> Option<Arc<Worker>> {
        Some(self.arbiters.read().iter().find(|arbiter| arbiter.kind.is_none())?.worker.clone())
    }

    pub(crate) fn clock(&self) -> &Arc<ClockSource> {
        &self.clock
    }

    /// Decrements the actor count of a dedicated thread.
    pub(crate) fn leave(&self, worker: &Worker) {
        if let Some(arbiter) = self.arbiters.read().get(worker.index as usize)
            && matches!(arbiter.kind, Some(Placement::Pinned | Placement::Blocking))
        {
            arbiter.tenants.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Runs a future that need not be `Send` on the thread of a worker, beside its actors.
    pub(crate) fn spawn_local(
        &self,
        worker: &Worker,
        make: impl FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send + 'static,
    ) {
        if let Some(arbiter) = self.arbiters.read().get(worker.index as usize) {
            arbiter.arbiter.spawn_fn(move || {
                actix_rt::spawn(make());
            });
        }
    }

    /// Starts the watchdog on the system's thread. It reports actors that block a thread for over a second, and releases
    /// free memory.
    fn watch(&self, node: Weak<NodeCore>) {
        let interval = self.watchdog_interval;
        self.system.arbiter().spawn(async move {
            let mut told = Vec::new();
            let mut ends = Ends::default();
            loop {
                #[allow(clippy::disallowed_methods)] // the watchdog must not depend on the timers of the threads it watches
                actix_rt::time::sleep(interval).await;
                let Some(core) = node.upgrade() else { return };
                core.engine.scan_workers(&mut |worker| look(&core, worker, &mut told));
                core.ending.look(core.clock.now());
                if ends.have_ceased(core.registry.ends()) {
                    core.registry.give_back();
                    core.engine.scan_workers(&mut |worker| worker.ask_back(core.when_idle));
                }
                if let Some(give_back) = core.when_idle {
                    give_back();
                }
            }
        });
    }

    /// Returns a dedicated I/O thread, so that actors cannot delay I/O. A frugal or single-core node shares the actors'
    /// thread: on one core, four extra context switches would take half of a remote request's time.
    pub(crate) fn io_thread(&self) -> std::io::Result<Arc<Worker>> {
        match self.shared.as_slice() {
            // No socket polling: a machine may run hundreds of frugal nodes.
            [only] if self.frugal => Ok(only.clone()),
            [only] if !cores_run_in_parallel() => {
                only.look_at_sockets();
                Ok(only.clone())
            }
            _ => self.arbiter(None),
        }
    }
}

/// The available parallelism. Cached, because the lookup reads about ten files and costs as much as starting a thread.
pub(crate) fn cores() -> usize {
    static CORES: OnceLock<usize> = OnceLock::new();
    *CORES.get_or_init(|| std::thread::available_parallelism().map_or(1, NonZero::get))
}

fn cores_run_in_parallel() -> bool {
    cores() > 1
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    // Tasks that another thread woke take turns with the local ones. By default they get one turn in 31, and a master that has
    // much to send would read the datagrams of its agents last.
    tokio::runtime::Builder::new_current_thread().enable_all().event_interval(61).global_queue_interval(2).build()
}

impl Engine for Threads {
    fn worker(&self, placement: Placement, parent: &Arc<Worker>) -> Arc<Worker> {
        match placement {
            Placement::Beside | Placement::Runtime => parent.clone(),
            Placement::Network => self.first_io_thread().unwrap_or_else(|| self.own(Placement::Pinned)),
            Placement::Spread => {
                let next = self.next.fetch_add(1, Ordering::Relaxed);
                self.shared[next % self.shared.len()].clone()
            }
            Placement::Pinned | Placement::Blocking => self.own(placement),
        }
    }

    fn main_worker(&self) -> &Arc<Worker> {
        &self.shared[0]
    }

    fn by_index(&self, index: u32) -> Option<Arc<Worker>> {
        if let Some(worker) = self.shared.get(index as usize) {
            return Some(worker.clone());
        }
        self.arbiters.read().get(index as usize).map(|a| a.worker.clone())
    }

    fn random(&self) -> u64 {
        // The standard library seeds each `RandomState` from the operating system.
        use std::hash::{BuildHasher, Hasher};
        let mut hasher = std::hash::RandomState::new().build_hasher();
        // A forked process inherits those keys, so mix in values that differ.
        hasher.write_u32(std::process::id());
        hasher.write_u64(self.seed.fetch_add(1, Ordering::Relaxed));
        hasher.write_u128(self.clock.since_epoch().as_nanos());
        hasher.finish()
    }

    fn adopt(&self, node: Weak<NodeCore>) {
        let arbiters = self.arbiters.read();
        for arbiter in arbiters.iter() {
            // Set once, while the node is built.
            let _ = arbiter.worker.scope.set(node.clone());
        }
        let _ = self.node.set(node.clone());
        drop(arbiters);
        self.watch(node);
    }

    fn shut_down(&self) {
        if self.down.swap(true, Ordering::Relaxed) {
            return;
        }
        // On a shared thread, the first arbiter also runs the other nodes.
        for arbiter in self.arbiters.read().iter().skip(usize::from(self.owner.is_some())) {
            arbiter.arbiter.stop();
        }
        match self.owner {
            Some(_) => self.shared[0].close(),
            None => self.system.stop(),
        }
    }

    fn offload(&self, work: Box<dyn FnOnce() + Send>) {
        // The work runs even though its future is dropped.
        drop(crate::runtime::os::blocking::run(move || {
            work();
            Ok(())
        }));
    }

    fn offload_for_program(&self, work: Box<dyn FnOnce() + Send>) {
        drop(crate::runtime::os::blocking::run_for_program(move || {
            work();
            Ok(())
        }));
    }

    fn offload_for_store(&self, work: Box<dyn FnOnce() + Send>) {
        drop(crate::runtime::os::blocking::run_for_store(move || {
            work();
            Ok(())
        }));
    }

    fn offload_look(&self, work: Box<dyn FnOnce() + Send>) {
        crate::runtime::os::blocking::look(work);
    }

    fn run_apart(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        // The system's thread runs no actors.
        self.system.arbiter().spawn(work);
    }

    fn scan_workers(&self, look: &mut dyn FnMut(&Worker)) {
        let arbiters = self.arbiters.read();
        let workers = arbiters
            .iter()
            .filter(|arbiter| arbiter.kind != Some(Placement::Blocking))
            .map(|arbiter| arbiter.worker.clone());
        let workers: Vec<_> = workers.collect();
        drop(arbiters);
        workers.iter().for_each(|worker| look(worker));
    }

    fn loads(&self) -> Vec<(u32, f64)> {
        let total = self.clock.now().as_nanos().max(1) as f64;
        let arbiters = self.arbiters.read();
        arbiters.iter().map(|a| (a.worker.index, a.worker.busy().as_nanos() as f64 / total)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_thread_is_made_while_the_systems_own_thread_looks_at_all_of_them() {
        let threads = Threads::start(Some(1), false, Idling::SpinFirst).unwrap();
        let (looking, (made, is_made)) = (threads.clone(), std::sync::mpsc::sync_channel(1));
        // The scan is queued first, and reads the thread list while the thread creation waits behind it.
        threads.system.arbiter().spawn_fn(move || {
            std::thread::sleep(Duration::from_millis(50));
            looking.scan_workers(&mut |_| {});
        });
        let making = threads.clone();
        std::thread::spawn(move || made.send(making.own(Placement::Pinned).index));
        assert_eq!(is_made.recv_timeout(crate::testing::HANG_TIMEOUT), Ok(1), "they wait for each other");
        threads.shut_down();
    }

    #[test]
    fn actors_that_are_placed_at_the_same_moment_get_each_a_thread_of_its_own() {
        const TOGETHER: usize = 4;
        let (threads, moment) =
            (Threads::start(Some(1), false, Idling::SpinFirst).unwrap(), std::sync::Barrier::new(TOGETHER));
        let place = || {
            let mut indexes = Vec::new();
            for _ in 0..2000 {
                moment.wait();
                let worker = threads.own(Placement::Pinned);
                indexes.push(worker.index);
                moment.wait();
                threads.leave(&worker);
            }
            indexes
        };
        let placed: Vec<Vec<u32>> = std::thread::scope(|scope| {
            let placing: Vec<_> = (0..TOGETHER).map(|_| scope.spawn(place)).collect();
            placing.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        for round in 0..placed[0].len() {
            let workers: std::collections::BTreeSet<u32> = placed.iter().map(|indexes| indexes[round]).collect();
            assert_eq!(workers.len(), TOGETHER, "round {round}: {workers:?}");
        }
        threads.shut_down();
    }
}
