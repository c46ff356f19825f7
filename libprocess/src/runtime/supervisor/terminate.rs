//! Stops one incarnation and waits for its exit.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use libprocess_wire::AskError;

use super::Shutdown;
use crate::{
    node::NodeCore,
    runtime::{
        actor::{
            Exit,
            awaited::{self, Kind},
            lifecycle::{Watcher, kill_all, present, watch},
        },
        engine::Job,
        mailbox::{AnySlot, Control},
    },
};

/// Asks an incarnation to stop, kills it on timeout, and waits for its exit.
pub(crate) async fn end_and_wait(
    core: &Arc<NodeCore>,
    slot: &Arc<dyn AnySlot>,
    counter: u64,
    shutdown: Shutdown,
) -> Result<(), AskError> {
    let (watcher, ended) = Watcher::outside();
    if let Err(_watcher) = watch(slot, counter, watcher) {
        // Before the watcher, whose reply would otherwise be logged as dropped.
        drop(ended);
        return Ok(());
    }
    let _wait = awaited::record_for(Kind::Exit, &**slot);
    match shutdown {
        Shutdown::Brutal => kill_all(slot, counter),
        Shutdown::Within(_) | Shutdown::Unlimited => {
            let _ = slot.control(counter, Control::Stop(Exit::Shutdown));
        }
    }
    let Shutdown::Within(time) = shutdown else { return ended.await.map(drop) };
    let timeout = KillTimer { core, slot, counter, ends: core.clock.now().saturating_add(time), waits: true };
    timeout.wait(ended).await.map(drop)
}

/// Kills an incarnation on timeout, even if the waiting future was dropped.
struct KillTimer<'a> {
    core: &'a Arc<NodeCore>,
    slot: &'a Arc<dyn AnySlot>,
    counter: u64,
    ends: Duration,
    waits: bool,
}

impl KillTimer<'_> {
    async fn wait<T>(mut self, answer: impl Future<Output = T>) -> T {
        let (mut answer, mut sleep) = (pin!(answer), pin!(self.core.sleep_until(self.ends)));
        let in_time = poll_fn(|cx| match answer.as_mut().poll(cx) {
            Poll::Ready(ended) => Poll::Ready(Some(ended)),
            Poll::Pending => sleep.as_mut().poll(cx).map(|()| None),
        });
        let in_time = in_time.await;
        self.waits = false;
        match in_time {
            Some(ended) => ended,
            None => {
                kill(self.slot, self.counter);
                answer.await
            }
        }
    }
}

impl Drop for KillTimer<'_> {
    fn drop(&mut self) {
        if self.waits {
            let (weak, counter, sleep) = (Arc::downgrade(self.slot), self.counter, self.core.sleep_until(self.ends));
            Job::start(&self.slot.head().worker, async move {
                sleep.await;
                if let Some(slot) = weak.upgrade() {
                    kill(&slot, counter);
                }
            });
        }
    }
}

fn kill(slot: &Arc<dyn AnySlot>, counter: u64) {
    if present(&**slot) == counter {
        tracing::warn!(actor = %slot.head().name, "shutdown timed out; killing the actor");
        kill_all(slot, counter);
    }
}
