//! openraft's runtime on a libprocess node.
//!
//! All tasks of a replica are polled by one future, which ends with the actor. openraft's runtime functions are static, so
//! that future sets a thread-local scope with the node's clock and random number generator.

pub(crate) mod channels;

use std::{
    cell::{Cell, RefCell},
    convert::Infallible,
    future::poll_fn,
    io, ops,
    pin::pin,
    task::Poll,
    time::Duration,
};

use futures_util::{
    FutureExt, StreamExt,
    future::{self, BoxFuture, Either},
    stream::FuturesUnordered,
};
use libprocess::{Clock, Node, time::hours};
use openraft::OptionalSend;
use tokio::sync::{mpsc, oneshot};

type Task = BoxFuture<'static, ()>;

struct Scope {
    node: Node,
    clock: Clock,
    spawner: Spawner,
    /// The end of the last sleep that was skipped. Time does not go back behind it.
    skipped_to: Cell<Instant>,
}

thread_local! {
    static SCOPE: RefCell<Option<Scope>> = const { RefCell::new(None) };
}

fn with_scope<T>(f: impl FnOnce(&Scope) -> T) -> T {
    SCOPE.with_borrow(|scope| f(scope.as_ref().expect("Raft code runs only in the tasks of a replica")))
}

/// Lends a scope to this thread until dropped.
struct Entered<'a>(&'a mut Option<Scope>);

impl<'a> Entered<'a> {
    fn new(scope: &'a mut Option<Scope>) -> Self {
        *scope = SCOPE.replace(scope.take());
        Entered(scope)
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        *self.0 = SCOPE.replace(self.0.take());
    }
}

/// Starts tasks, in order. Callers limit their number.
#[derive(Clone)]
pub(crate) struct Spawner(mpsc::UnboundedSender<Task>);

impl Spawner {
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let _ = self.0.send(Box::pin(task));
    }
}

/// Returns a spawner, and the future that runs its tasks until it is dropped.
pub(crate) fn executor(node: &Node) -> (Spawner, BoxFuture<'static, Infallible>) {
    let (sender, mut spawned) = mpsc::unbounded_channel();
    let (spawner, clock) = (Spawner(sender), node.clock());
    let skipped_to = Cell::new(Instant::of(&clock));
    let mut scope = Some(Scope { node: node.clone(), clock, spawner: spawner.clone(), skipped_to });
    let mut tasks = FuturesUnordered::new();
    let run = poll_fn(move |cx| {
        let _entered = Entered::new(&mut scope);
        while let Poll::Ready(Some(task)) = spawned.poll_recv(cx) {
            tasks.push(task);
        }
        while let Poll::Ready(Some(())) = tasks.poll_next_unpin(cx) {}
        Poll::Pending
    });
    // libprocess does the scheduling, so tokio's channels must not yield on their own.
    (spawner, Box::pin(tokio::task::unconstrained(run)))
}

/// A time on the node's clock, with an offset because openraft subtracts leases from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Instant(Duration);

impl Instant {
    pub(crate) fn of(clock: &Clock) -> Self {
        Instant(clock.now() + hours(24))
    }

    /// The first later time that is a multiple of `interval`.
    pub(crate) fn next_multiple_of(self, interval: Duration) -> Self {
        let elapsed = self.0.as_nanos() % interval.as_nanos();
        self + (interval - Duration::from_nanos(elapsed as u64))
    }
}

impl openraft::Instant for Instant {
    fn now() -> Self {
        now()
    }

    fn checked_add(&self, time: Duration) -> Option<Self> {
        self.0.checked_add(time).map(Instant)
    }

    fn checked_sub(&self, time: Duration) -> Option<Self> {
        self.0.checked_sub(time).map(Instant)
    }
}

impl ops::Add<Duration> for Instant {
    type Output = Self;
    fn add(self, time: Duration) -> Self {
        Instant(self.0.saturating_add(time))
    }
}

impl ops::Sub<Duration> for Instant {
    type Output = Self;
    fn sub(self, time: Duration) -> Self {
        Instant(self.0.saturating_sub(time))
    }
}

impl ops::Sub for Instant {
    type Output = Duration;
    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl ops::AddAssign<Duration> for Instant {
    fn add_assign(&mut self, time: Duration) {
        *self = *self + time;
    }
}

impl ops::SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, time: Duration) {
        *self = *self - time;
    }
}

pub(crate) fn now() -> Instant {
    with_scope(|scope| Instant::of(&scope.clock).max(scope.skipped_to.get()))
}

pub(crate) async fn sleep_until(deadline: Instant) {
    // openraft sleeps 1 µs between disk completions, which a real timer would stretch to a millisecond.
    if deadline - now() <= Duration::from_micros(1) {
        return with_scope(|scope| scope.skipped_to.set(deadline.max(scope.skipped_to.get())));
    }
    let (node, time) = with_scope(|scope| (scope.node.clone(), deadline - Instant::of(&scope.clock)));
    node.sleep(time).await;
}

pub(crate) async fn sleep(time: Duration) {
    sleep_until(now() + time).await;
}

/// The output of the future that finishes first; `a` wins a tie.
pub(crate) async fn race<T>(a: impl Future<Output = T>, b: impl Future<Output = T>) -> T {
    future::select(pin!(a), pin!(b)).await.factor_first().0
}

pub(crate) async fn timeout<T>(time: Duration, future: impl Future<Output = T>) -> Option<T> {
    race(future.map(Some), sleep(time).map(|()| None)).await
}

pub(crate) struct Rng(libprocess::Random);

impl rand_core::TryRng for Rng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(self.0.bits() as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.0.bits())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        bytes.fill_with(|| self.0.bits() as u8);
        Ok(())
    }
}

#[derive(Debug, thiserror::Error)]
#[error("timed out")]
pub(crate) struct Elapsed;

pub(crate) struct Timeout<F>(future::Select<std::pin::Pin<Box<F>>, Task>);

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: std::pin::Pin<&mut Self>, cx: &mut std::task::Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(cx).map(|first| match first {
            Either::Left((output, _)) => Ok(output),
            Either::Right(_) => Err(Elapsed),
        })
    }
}

#[derive(Debug)]
pub(crate) struct Runtime;

impl openraft::AsyncRuntime for Runtime {
    type JoinError = oneshot::error::RecvError;
    type JoinHandle<T: OptionalSend + 'static> = oneshot::Receiver<T>;
    type Sleep = Task;
    type Instant = Instant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = Rng;
    type Mpsc = channels::Channels;
    type Watch = channels::Channels;
    type Oneshot = channels::Channels;
    type Mutex<T: OptionalSend + 'static> = channels::Tokio<tokio::sync::Mutex<T>>;

    fn spawn<T>(future: T) -> oneshot::Receiver<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (sender, handle) = oneshot::channel();
        with_scope(|scope| scope.spawner.spawn(future.map(|output| drop(sender.send(output)))));
        handle
    }

    fn sleep(time: Duration) -> Task {
        Self::sleep_until(now() + time)
    }

    fn sleep_until(deadline: Instant) -> Task {
        Box::pin(sleep_until(deadline))
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(time: Duration, future: F) -> Timeout<F> {
        Self::timeout_at(now() + time, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Instant, future: F) -> Timeout<F> {
        Timeout(future::select(Box::pin(future), Self::sleep_until(deadline)))
    }

    /// A panic ends all tasks and the actor, so no task ever observes one.
    fn is_panic(_: &Self::JoinError) -> bool {
        false
    }

    fn thread_rng() -> Rng {
        with_scope(|scope| Rng(scope.node.random()))
    }

    fn new(_threads: usize) -> Self {
        Runtime
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        libprocess::os::blocking::wait(future)
    }

    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        with_scope(|scope| scope.node.offload_for_store(work))
    }
}
