//! Runs blocking calls outside the actors' threads.

use std::{
    any::Any,
    collections::VecDeque,
    future::Future,
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

use libprocess_wire::Reply;
use parking_lot::{Condvar, Mutex};

/// Maximum number of threads. Further calls are queued.
const THREADS_MAX: usize = 32;

/// A thread without work ends after this time.
const IDLE_MAX: Duration = Duration::from_secs(10);

type Call = Box<dyn FnOnce() + Send>;

type AnyResult = io::Result<Box<dyn Any + Send>>;

struct Pool {
    state: Mutex<State>,
    work: Condvar,
    threads_max: usize,
    /// Takes the calls while this pool has no thread, and cannot start one.
    fallback: Option<&'static Pool>,
}

struct State {
    calls: VecDeque<Call>,
    threads: usize,
    idle: usize,
    /// The last thread stays when it is idle.
    reserved: bool,
}

static POOL: Pool = Pool::new(THREADS_MAX);

/// For the program's calls of `Node::offload`, which may take long, and must not delay the library's own.
static OFFLOADS: Pool = Pool::new(THREADS_MAX).with_fallback(&POOL);

/// For journals and Raft stores. Writes and leases wait for their syncs, so those must not queue behind other work.
static STORES: Pool = Pool::new(THREADS_MAX).with_fallback(&POOL);

/// For inspection scans, which run one at a time and must not queue behind a hung disk.
static LOOKS: Pool = Pool::new(1);

/// For CPU-bound work, which must not queue behind a hung disk.
static COMPUTE: Pool = Pool::new(4);

/// For disk probes, whose time must not include a wait for other calls.
static PROBES: Pool = Pool::new(THREADS_MAX);

/// Like [`run`], for a disk probe.
pub(crate) fn probe<T: Send + 'static>(
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> impl Future<Output = io::Result<T>> + Send + 'static {
    run_in(&PROBES, call)
}

/// Like [`run`], for the work of a journal or a Raft store.
pub(crate) fn run_for_store<T: Send + 'static>(
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> impl Future<Output = io::Result<T>> + Send + 'static {
    run_in(&STORES, call)
}

/// Like [`run`], for the program's own work.
pub(crate) fn run_for_program<T: Send + 'static>(
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> impl Future<Output = io::Result<T>> + Send + 'static {
    run_in(&OFFLOADS, call)
}

/// Keeps one thread for [`run`] from now on, so that disk I/O continues when the system has run out of threads.
pub(crate) fn reserve_thread() -> io::Result<()> {
    POOL.state.lock().reserved = true;
    POOL.enter(Box::new(|| {}))
}

/// Like [`run`], for CPU-bound work.
pub(crate) async fn compute<T: Send + 'static>(call: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    run_in(&COMPUTE, call).await
}

/// Runs an inspection scan on its own pool.
pub(crate) fn look(call: Box<dyn FnOnce() + Send>) {
    // If no thread can be started, the call is dropped, and its reply with it.
    let _begun = LOOKS.enter(Box::new(|| drop(catch_unwind(AssertUnwindSafe(call)))));
}

/// Runs `call` on a thread where it may block. It runs even if the future is dropped.
///
/// # Errors
/// No thread can be started, or `call` panics.
pub fn run<T: Send + 'static>(
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> impl Future<Output = io::Result<T>> + Send + 'static {
    run_in(&POOL, call)
}

fn run_in<T: Send + 'static>(
    pool: &'static Pool,
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> impl Future<Output = io::Result<T>> + Send + 'static {
    downcast(run_boxed(pool, Box::new(move || Ok(Box::new(call()?)))))
}

async fn downcast<T: 'static>(result: impl Future<Output = AnyResult>) -> io::Result<T> {
    Ok(*result.await?.downcast().expect("the call returns a `T`"))
}

/// Has no type parameter, because it would be compiled for each of many callers.
fn run_boxed(
    pool: &'static Pool,
    call: Box<dyn FnOnce() -> AnyResult + Send>,
) -> impl Future<Output = AnyResult> + Send + 'static {
    let (reply, answer) = Reply::pair();
    let begun = pool.enter(Box::new(move || {
        let result = catch_unwind(AssertUnwindSafe(call));
        let panicked = |payload: Box<dyn Any + Send>| {
            io::Error::other(format!("the call panicked: {}", crate::runtime::actor::lifecycle::panic_text(&*payload)))
        };
        reply.send(result.unwrap_or_else(|payload| Err(panicked(payload))));
    }));
    async move {
        begun?;
        answer.await.unwrap_or_else(|error| Err(io::Error::other(error)))
    }
}

impl Pool {
    const fn new(threads_max: usize) -> Pool {
        let state = State { calls: VecDeque::new(), threads: 0, idle: 0, reserved: false };
        Pool { state: Mutex::new(state), work: Condvar::new(), threads_max, fallback: None }
    }

    const fn with_fallback(mut self, fallback: &'static Pool) -> Pool {
        self.fallback = Some(fallback);
        self
    }

    fn enter(&'static self, call: Call) -> io::Result<()> {
        let mut state = self.state.lock();
        state.calls.push_back(call);
        if state.idle >= state.calls.len() || state.threads >= self.threads_max {
            self.work.notify_one();
            return Ok(());
        }
        // Under the lock, so that the last thread cannot exit in favour of one that fails to start.
        match std::thread::Builder::new().name("libprocess-os".into()).spawn(|| self.serve()) {
            Ok(_) => state.threads += 1,
            Err(_) if state.threads > 0 => _ = self.work.notify_one(),
            Err(error) => {
                let call = state.calls.pop_back();
                drop(state);
                if let (Some(fallback), Some(call)) = (self.fallback, call) {
                    return fallback.enter(call);
                }
                return Err(io::Error::new(error.kind(), format!("cannot start a thread: {error}")));
            }
        }
        Ok(())
    }

    fn serve(&self) {
        let mut state = self.state.lock();
        loop {
            if let Some(call) = state.calls.pop_front() {
                drop(state);
                call();
                state = self.state.lock();
                continue;
            }
            state.idle += 1;
            let waited = self.work.wait_for(&mut state, IDLE_MAX);
            state.idle -= 1;
            if waited.timed_out() && state.calls.is_empty() && state.threads > usize::from(state.reserved) {
                state.threads -= 1;
                return;
            }
        }
    }
}

/// Not `thread::park`: a future that blocks on a channel while it is polled would consume the unpark token.
struct Wakeup(std::sync::mpsc::SyncSender<()>);

impl std::task::Wake for Wakeup {
    fn wake(self: std::sync::Arc<Self>) {
        let _already_pending = self.0.try_send(());
    }
}

/// Blocks this thread until the future completes. Use it in `main`, never in an actor.
pub fn wait<T>(future: impl Future<Output = T>) -> T {
    wait_pinned(std::pin::pin!(future))
}

fn wait_pinned<T>(mut future: std::pin::Pin<&mut dyn Future<Output = T>>) -> T {
    let (wakeup, woken) = std::sync::mpsc::sync_channel(1);
    let waker = std::task::Waker::from(std::sync::Arc::new(Wakeup(wakeup)));
    let mut context = std::task::Context::from_waker(&waker);
    loop {
        match future.as_mut().poll(&mut context) {
            std::task::Poll::Ready(value) => return value,
            std::task::Poll::Pending => _ = woken.recv(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wakeup_survives_parking_inside_poll() {
        let mut polls = 0;
        wait(std::future::poll_fn(|cx| {
            polls += 1;
            cx.waker().wake_by_ref();
            std::thread::park_timeout(Duration::ZERO);
            if polls < 3 { std::task::Poll::Pending } else { std::task::Poll::Ready(()) }
        }));
        assert_eq!(polls, 3);
    }

    #[test]
    fn calls_come_back_with_their_value_error_or_panic() {
        assert_eq!(wait(run(|| Ok(7))).unwrap(), 7);
        let error = wait(run(|| Err::<(), _>(io::Error::other("no")))).unwrap_err();
        assert_eq!(error.to_string(), "no");
        let panic = wait(run(|| -> io::Result<()> { panic!("planted") })).unwrap_err();
        assert!(panic.to_string().contains("planted"));
    }

    #[test]
    fn more_calls_than_threads_all_run() {
        let calls: Vec<_> = (0..200).map(|n| run(move || Ok(n))).collect();
        let sum: u64 = calls.into_iter().map(|call| wait(call).unwrap()).sum();
        assert_eq!(sum, 199 * 200 / 2);
        assert!(POOL.state.lock().threads <= THREADS_MAX);
    }
}
