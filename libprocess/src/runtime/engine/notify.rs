//! A wake-up signal for one task. A notification before the wait is not lost.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
    time::Duration,
};

use parking_lot::Mutex;

use crate::node::NodeCore;

#[derive(Default)]
struct State {
    rung: bool,
    waiting: Option<Waker>,
}

/// Wakes one waiting task, at most once per notification.
#[derive(Default)]
pub(crate) struct Notify(Mutex<State>);

impl Notify {
    pub(crate) fn ring(&self) {
        let mut state = self.0.lock();
        state.rung = true;
        let waiting = state.waiting.take();
        drop(state);
        if let Some(waker) = waiting {
            waker.wake();
        }
    }

    fn poll(&self, waker: &Waker) -> Poll<()> {
        let mut state = self.0.lock();
        if std::mem::take(&mut state.rung) {
            state.waiting = None;
            return Poll::Ready(());
        }
        state.waiting = Some(waker.clone());
        Poll::Pending
    }

    pub(crate) async fn wait(&self) {
        poll_fn(|cx| self.poll(cx.waker())).await;
    }

    /// Waits for a notification, or until `at`.
    pub(crate) async fn wait_until(&self, core: &Arc<NodeCore>, at: Duration) {
        use std::future::Future;
        let mut sleep = std::pin::pin!(core.sleep_until(at));
        poll_fn(|cx| if self.poll(cx.waker()).is_ready() { Poll::Ready(()) } else { sleep.as_mut().poll(cx) }).await;
    }

    /// Drops the waker of a task that will not run again.
    pub(crate) fn forget(&self) {
        let waiting = self.0.lock().waiting.take();
        drop(waiting);
    }
}
