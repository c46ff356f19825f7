//! A future that sleeps on the node's clock.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context as TaskContext, Poll},
    time::Duration,
};

use libprocess_wire::TimerKey;

use crate::{
    node::NodeCore,
    runtime::actor::awaited::{self, Awaited, Kind},
};

/// A future that sleeps on the node's clock.
pub(crate) struct SleepUntil {
    core: Arc<NodeCore>,
    at: Duration,
    key: Option<TimerKey>,
    wait: Option<Arc<Awaited>>,
}

impl NodeCore {
    pub(crate) fn sleep_until(self: &Arc<Self>, at: Duration) -> SleepUntil {
        SleepUntil { core: self.clone(), at, key: None, wait: None }
    }

    pub(crate) fn sleep(self: &Arc<Self>, time: Duration) -> SleepUntil {
        self.sleep_until(self.clock.now().saturating_add(time))
    }

    /// The result of `future`, unless it takes longer than `timeout`.
    pub(crate) async fn within<T>(self: &Arc<Self>, timeout: Duration, future: impl Future<Output = T>) -> Option<T> {
        let mut future = std::pin::pin!(future);
        let mut sleep = std::pin::pin!(self.sleep(timeout));
        std::future::poll_fn(|cx| match future.as_mut().poll(cx) {
            Poll::Ready(value) => Poll::Ready(Some(value)),
            Poll::Pending => sleep.as_mut().poll(cx).map(|()| None),
        })
        .await
    }
}

impl Future for SleepUntil {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<()> {
        use libprocess_wire::Runtime;
        if let Some(key) = self.key.take() {
            self.core.disarm(key);
        }
        if self.core.clock.now() >= self.at {
            self.wait = None;
            return Poll::Ready(());
        }
        if self.wait.is_none() {
            self.wait = awaited::record(Kind::Timer);
        }
        let key = self.core.arm(self.at, cx.waker().clone());
        self.key = Some(key);
        Poll::Pending
    }
}

impl Drop for SleepUntil {
    fn drop(&mut self) {
        use libprocess_wire::Runtime;
        if let Some(key) = self.key.take() {
            self.core.disarm(key);
        }
    }
}
