//! The one-shot channel behind a [`crate::Reply`].

use std::{
    cell::Cell,
    future::Future,
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll, Waker},
    time::Duration,
};

use crate::{AskError, lock::Lock, scope::Scope};

enum State<T> {
    Empty,
    Waiting(Waker),
    Done(Result<T, AskError>),
    Taken,
    /// The caller gave up.
    Unwanted,
}

struct Inner<T> {
    state: State<T>,
    /// The task that works on the reply, woken on cancellation.
    worker: Option<Waker>,
    /// The node that exported the request, and the request's id there. Also notified on cancellation.
    away: Option<(Weak<dyn Scope>, u64)>,
}

/// The only foreign code called under the lock is a waker's `clone`, which increments a reference count.
pub(crate) struct OneShot<T> {
    inner: Lock<Inner<T>>,
    /// The caller's, if it has one.
    pub(crate) deadline: Option<Duration>,
}

impl<T> OneShot<T> {
    pub(crate) fn new(deadline: Option<Duration>) -> Arc<Self> {
        Arc::new(OneShot { inner: Lock::new(Inner { state: State::Empty, worker: None, away: None }), deadline })
    }

    /// The first result counts; later ones are dropped.
    pub(crate) fn complete(&self, result: Result<T, AskError>) {
        let mut inner = self.inner.lock();
        let waiting = match &inner.state {
            State::Empty | State::Waiting(_) => std::mem::replace(&mut inner.state, State::Done(result)),
            State::Done(_) | State::Taken | State::Unwanted => return,
        };
        let worker = inner.worker.take();
        drop(inner);
        if let State::Waiting(waker) = waiting {
            waker.wake();
        }
        if let Some(worker) = worker {
            worker.wake();
        }
    }

    fn poll(&self, cx: &mut Context<'_>) -> Poll<Result<T, AskError>> {
        let mut inner = self.inner.lock();
        match std::mem::replace(&mut inner.state, State::Taken) {
            State::Done(result) => Poll::Ready(result),
            State::Waiting(waker) if waker.will_wake(cx.waker()) => {
                inner.state = State::Waiting(waker);
                Poll::Pending
            }
            State::Empty | State::Waiting(_) => {
                inner.state = State::Waiting(cx.waker().clone());
                Poll::Pending
            }
            ended @ (State::Taken | State::Unwanted) => {
                inner.state = ended;
                Poll::Pending
            }
        }
    }

    /// Whether the caller is still waiting for the result.
    pub(crate) fn is_wanted(&self) -> bool {
        matches!(self.inner.lock().state, State::Empty | State::Waiting(_))
    }

    /// Ready once the caller has stopped waiting.
    pub(crate) fn poll_unwanted(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut inner = self.inner.lock();
        if !matches!(inner.state, State::Empty | State::Waiting(_)) {
            return Poll::Ready(());
        }
        inner.worker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Records that `node` exported the request under this id.
    pub(crate) fn goes_away(&self, node: Weak<dyn Scope>, question: u64) {
        self.inner.lock().away = Some((node, question));
    }

    /// Cancels the request.
    fn give_up(&self) {
        let mut inner = self.inner.lock();
        let before = match inner.state {
            State::Empty | State::Waiting(_) | State::Done(_) => std::mem::replace(&mut inner.state, State::Unwanted),
            State::Taken | State::Unwanted => return,
        };
        let (worker, away) = (inner.worker.take(), inner.away.take());
        drop(inner);
        let away = away.filter(|_| !matches!(before, State::Done(_)));
        // A late result's destructor is user code, so drop it outside the lock.
        drop(before);
        if let Some(worker) = worker {
            worker.wake();
        }
        if let Some((node, question)) = away
            && let Some(node) = node.upgrade()
        {
            node.give_up(question);
        }
    }
}

/// The future of a reply. Dropping it cancels the request.
pub struct Answer<T>(Arc<OneShot<T>>);

impl<T> Answer<T> {
    pub(crate) fn of(shot: Arc<OneShot<T>>) -> Self {
        Answer(shot)
    }

    /// Cancels the request, and notifies the task that works on the reply.
    pub(crate) fn give_up(&self) {
        self.0.give_up();
    }
}

impl<T> Future for Answer<T> {
    type Output = Result<T, AskError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll(cx)
    }
}

impl<T> Drop for Answer<T> {
    fn drop(&mut self) {
        // No cancellation is needed if the `Reply` has been consumed.
        if Arc::strong_count(&self.0) > 1 {
            self.0.give_up();
        }
    }
}

/// The reason reported for replies that this thread drops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dropped {
    /// The actor dropped the reply.
    Unanswered,
    /// The actor failed or was killed.
    HandlerFailed,
    /// The request was queued when the actor exited.
    NoSuchActor,
    /// The message was returned to the caller, who gets the error separately.
    TakenBack,
    /// The deadline passed before the request was handled.
    TooLate,
    /// The mailbox's overflow policy dropped the request.
    Displaced,
}

thread_local! {
    static DROPPED: Cell<Dropped> = const { Cell::new(Dropped::Unanswered) };
}

/// Runs `f`, reporting this reason for any reply that it drops.
pub fn dropping_because<R>(reason: Dropped, f: impl FnOnce() -> R) -> R {
    struct Restore(Dropped);
    impl Drop for Restore {
        fn drop(&mut self) {
            DROPPED.set(self.0);
        }
    }
    let _restore = Restore(DROPPED.replace(reason));
    f()
}

pub(crate) fn dropped() -> Dropped {
    if std::thread::panicking() { Dropped::HandlerFailed } else { DROPPED.get() }
}
