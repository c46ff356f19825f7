//! Signal handling on a dedicated thread.
//!
//! Block the signals before starting any thread. An early signal then waits for its handler, and no other thread is
//! interrupted.

use std::{io, sync::mpsc, task::Poll};

use nix::sys::signal::{SigSet, Signal};
use tokio::{
    runtime::{Builder, Runtime},
    signal::unix::{self, SignalKind},
};

use super::process::ignores;

/// Signals that ask a program to end.
pub const ENDING: [Signal; 3] = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP];

/// The termination signals that a terminal sends.
const OF_TERMINALS: [Signal; 2] = [Signal::SIGINT, Signal::SIGHUP];

/// Blocks signals in this thread and its future threads, for [`watch`] to handle. Call it before starting any thread. Child
/// processes do not inherit the mask.
///
/// # Errors
/// The system call fails.
pub fn block(signals: &[Signal]) -> io::Result<()> {
    Ok(set(signals).thread_block()?)
}

/// Calls `on` from a dedicated thread for each of these signals, instead of their default action. Repeated signals may be
/// coalesced. SIGINT and SIGHUP stay ignored if they already are, as under `nohup`.
///
/// # Errors
/// The thread cannot be started, or a system call fails.
pub fn watch(signals: &[Signal], mut on: impl FnMut(Signal) + Send + 'static) -> io::Result<()> {
    let signals = signals.to_vec();
    let (told, begun) = mpsc::channel();
    let serve = move || {
        let (runtime, mut heard) = match listen(&signals) {
            Ok(listening) => listening,
            Err(error) => return drop(told.send(Err(error))),
        };
        let _ = told.send(Ok(()));
        loop {
            on(runtime.block_on(next(&mut heard)));
        }
    };
    std::thread::Builder::new().name("signals".into()).spawn(serve)?;
    begun.recv().map_err(io::Error::other)?
}

type Heard = Vec<(Signal, unix::Signal)>;

fn listen(signals: &[Signal]) -> io::Result<(Runtime, Heard)> {
    let runtime = Builder::new_current_thread().enable_io().build()?;
    let entered = runtime.enter();
    let hear = |signal: &Signal| Ok((*signal, unix::signal(SignalKind::from_raw(*signal as i32))?));
    let is_wanted = |signal: &&Signal| !(OF_TERMINALS.contains(signal) && ignores(**signal));
    let heard = signals.iter().filter(is_wanted).map(hear).collect::<io::Result<Heard>>()?;
    drop(entered);
    // Unblock the signals only here, so that they are delivered to this thread.
    set(signals).thread_unblock()?;
    Ok((runtime, heard))
}

async fn next(heard: &mut Heard) -> Signal {
    std::future::poll_fn(|cx| {
        let come = heard.iter_mut().find_map(|(signal, stream)| stream.poll_recv(cx).is_ready().then_some(*signal));
        come.map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

fn set(signals: &[Signal]) -> SigSet {
    signals.iter().copied().collect()
}
