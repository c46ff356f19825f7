//! The output gate of one incarnation. It holds what may depend on queued commits until those are durable.
//!
//! If a round fails, its owner exits with its actors. The gate then drops all output.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::errors::StoreError;

#[derive(Default)]
pub(crate) struct Gate(Mutex<State>);

#[derive(Default)]
struct State {
    queued: u64,
    durable: u64,
    has_failed: bool,
    /// Bounded by the key's open requests, and by the permits of its calls to other keys.
    held: VecDeque<Output>,
}

struct Output {
    /// It leaves once so many writes are durable.
    after: u64,
    send: Box<dyn FnOnce() + Send>,
}

/// An injected fault, which shows that the tests notice output that leaves too early.
#[cfg(test)]
fn is_forced_open() -> bool {
    crate::tests::OPENS_GATES.get()
}

#[cfg(not(test))]
fn is_forced_open() -> bool {
    false
}

impl State {
    fn is_open(&self) -> bool {
        self.durable == self.queued || is_forced_open()
    }
}

impl Gate {
    pub(crate) fn on_queued(&self) {
        self.0.lock().queued += 1;
    }

    /// Call it for each queued write, in their order.
    pub(crate) fn on_durable(&self) {
        let mut state = self.0.lock();
        state.durable += 1;
        let durable = state.durable;
        // Under the lock, so that new output cannot pass these.
        while let Some(output) = state.held.pop_front_if(|output| output.after <= durable) {
            (output.send)();
        }
        if state.held.is_empty() {
            state.held.shrink_to_fit();
        }
    }

    /// A queued write may be lost.
    pub(crate) fn on_failed(&self) {
        let mut state = self.0.lock();
        state.has_failed = true;
        state.held.clear();
    }

    pub(crate) fn is_open(&self) -> bool {
        self.0.lock().is_open()
    }

    /// Runs `send` once the writes that are queued now are durable, and after all earlier output.
    pub(crate) fn hold(&self, send: impl FnOnce() + Send + 'static) {
        let mut state = self.0.lock();
        if state.is_open() {
            send();
        } else if !state.has_failed {
            let after = state.queued;
            state.held.push_back(Output { after, send: Box::new(send) });
        }
    }

    /// Waits until the writes that are queued now are durable.
    pub(crate) async fn wait(&self) -> Result<(), StoreError> {
        if self.is_open() {
            return Ok(());
        }
        let (sender, opened) = oneshot::channel();
        self.hold(move || _ = sender.send(()));
        opened.await.map_err(|_| StoreError::Deposed)
    }
}
