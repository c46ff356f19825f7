//! The main thread of a built-in executor. It handles signals and runs short blocking calls, because each further thread
//! would add a noticeable share to the cost of starting a task.

use std::{
    io,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
};

use libprocess::{Reply, os::blocking};
use nix::{
    sys::signal::{SigSet, Signal, kill},
    unistd::getpid,
};
use parking_lot::Mutex;

use crate::runner::Boxed;

/// Wakes the main thread. Its default action is to do nothing, so a stray one is harmless.
const WAKE: Signal = Signal::SIGWINCH;

type Call = Box<dyn FnOnce() + Send>;

/// `None` unless [`serve`] runs. The executor has at most one call of each kind outstanding.
static CALLS: Mutex<Option<Vec<Call>>> = Mutex::new(None);

struct Wakeup;

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        // A process may always signal itself.
        let _ = kill(getpid(), WAKE);
    }
}

/// Runs `call` on the main thread, or on the blocking pool in a process that is no built-in executor.
pub(crate) fn run<T: Send + 'static>(call: impl FnOnce() -> io::Result<T> + Send + 'static) -> Boxed<io::Result<T>> {
    let mut calls = CALLS.lock();
    let Some(queue) = calls.as_mut() else { return Box::pin(blocking::run(call)) };
    let (reply, answer) = Reply::pair();
    queue.push(Box::new(move || reply.send(call())));
    drop(calls);
    Arc::new(Wakeup).wake();
    Box::pin(async move { answer.await.map_err(io::Error::other)? })
}

/// Polls `future` to its end, and passes `signals` to `on_signal`. No other thread may exist yet: later ones inherit the
/// signal mask.
pub(crate) fn serve<T>(signals: SigSet, on_signal: fn(Signal), future: impl Future<Output = T>) -> io::Result<T> {
    let signals = signals | WAKE;
    signals.thread_block()?;
    *CALLS.lock() = Some(Vec::new());
    let (mut future, waker) = (pin!(future), Waker::from(Arc::new(Wakeup)));
    loop {
        let calls = CALLS.lock().replace(Vec::new());
        calls.into_iter().flatten().for_each(|call| call());
        if let Poll::Ready(value) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Ok(value);
        }
        match signals.wait()? {
            WAKE => {}
            signal => on_signal(signal),
        }
    }
}
