//! Signal handling, with buffering until a handler is set.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::Poll,
};

use libprocess::{
    Reply,
    os::{
        process::Signal,
        signals::{self, ENDING},
    },
};

use crate::failure::Failure;

/// Asks an agent to shut down its executors gracefully and then exit, as in Mesos.
pub const LEISURELY: Signal = Signal::SIGUSR1;

/// Blocks the termination signals until they are watched. Call before any other thread starts.
pub fn hold_back() -> Result<(), Failure> {
    hold(&ENDING)
}

/// Like [`hold_back`], and also blocks the agent's graceful shutdown signal.
pub fn hold_back_all() -> Result<(), Failure> {
    hold(&ENDING).and_then(|()| hold(&[LEISURELY]))
}

fn hold(those: &[Signal]) -> Result<(), Failure> {
    signals::block(those).map_err(|error| Failure::new(format!("signals cannot be held back: {error}")))
}

/// Calls `on` with each termination signal, from a thread of its own.
pub fn watch(on: impl Fn(Signal) + Send + 'static) -> Result<(), Failure> {
    signals::watch(&ENDING, on).map_err(|error| Failure::new(format!("signals cannot be watched: {error}")))
}

/// Buffers termination signals until a handler is set.
#[derive(Clone)]
pub struct Inbox(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Signals received before a handler was set.
    early: Vec<Signal>,
    /// Waiters for the first buffered signal.
    waiters: Vec<Reply<()>>,
    taker: Option<Box<dyn Fn(Signal) + Send>>,
}

impl Inbox {
    /// Keeps all termination signals from now on.
    pub fn watch() -> Result<Inbox, Failure> {
        let inbox = Inbox(Arc::default());
        let kept = inbox.clone();
        watch(move |signal| {
            let mut state = kept.state();
            match &state.taker {
                Some(taker) => taker(signal),
                None => state.early.push(signal),
            }
            for waiter in state.waiters.drain(..) {
                waiter.send(());
            }
        })?;
        Ok(inbox)
    }

    /// Passes buffered and future signals to `taker`.
    pub fn deliver(&self, taker: impl Fn(Signal) + Send + 'static) {
        let mut state = self.state();
        for signal in state.early.drain(..) {
            taker(signal);
        }
        state.taker = Some(Box::new(taker));
    }

    /// Runs `work`. Returns `None` if a signal is buffered or arrives first.
    pub async fn unless_signalled<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let (waiter, signal) = Reply::pair();
        self.wait(waiter);
        let (mut work, mut signal) = (pin!(work), pin!(signal));
        poll_fn(|context| match work.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(Some(done)),
            Poll::Pending => signal.as_mut().poll(context).map(|_| None),
        })
        .await
    }

    fn wait(&self, waiter: Reply<()>) {
        let mut state = self.state();
        match state.early.is_empty() {
            true => state.waiters.push(waiter),
            false => waiter.send(()),
        }
    }

    /// The first buffered signal.
    pub fn first(&self) -> Option<Signal> {
        self.state().early.first().copied()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // The state is consistent after every statement, so poisoning is harmless.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The exit status of a program that ended for a signal: 128 and its number.
pub fn exit_code(signal: Signal) -> u8 {
    128 + signal as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_came_before_is_delivered_first_and_once() {
        let inbox = Inbox(Arc::default());
        inbox.state().early.push(Signal::SIGINT);
        assert_eq!(inbox.first(), Some(Signal::SIGINT));
        let (sender, receiver) = std::sync::mpsc::channel();
        inbox.deliver(move |signal| sender.send(signal).unwrap());
        assert_eq!((receiver.try_iter().collect::<Vec<_>>(), inbox.first()), (vec![Signal::SIGINT], None));
    }
}
