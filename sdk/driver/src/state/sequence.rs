//! Numbers a store's commits, so that the masters can recognise retries.

use std::{collections::BTreeSet, time::Duration};

use libprocess::{Node, time::millis};
use mesos_protocol::messages::state::{COMMIT_WINDOW, CommitId};
use parking_lot::Mutex;

use super::Error;

/// How often a commit checks whether a full window has advanced.
const POLL_INTERVAL: Duration = millis(10);

pub(super) struct Sequencer {
    session: u128,
    window: Mutex<Window>,
}

#[derive(Default)]
struct Window {
    next: u64,
    in_flight: BTreeSet<u64>,
}

impl Window {
    fn completed_below(&self) -> u64 {
        self.in_flight.first().copied().unwrap_or(self.next)
    }

    fn take(&mut self) -> Option<u64> {
        let sequence = self.next;
        (sequence - self.completed_below() < COMMIT_WINDOW).then(|| {
            self.next += 1;
            self.in_flight.insert(sequence);
            sequence
        })
    }
}

/// A sequence number that is in flight until this is dropped.
pub(super) struct Slot<'a> {
    sequencer: &'a Sequencer,
    sequence: u64,
}

impl Sequencer {
    pub(super) fn new(session: u128) -> Sequencer {
        Sequencer { session, window: Mutex::default() }
    }

    /// Waits while the window is full.
    pub(super) async fn reserve(&self, node: &Node, deadline: Duration) -> Result<Slot<'_>, Error> {
        loop {
            if let Some(sequence) = self.window.lock().take() {
                return Ok(Slot { sequencer: self, sequence });
            }
            if node.clock().now() >= deadline {
                return Err(Error::TimedOut("earlier commits of this store are still pending".into()));
            }
            node.sleep(POLL_INTERVAL).await;
        }
    }
}

impl Slot<'_> {
    pub(super) fn id(&self) -> CommitId {
        CommitId::new(self.sequencer.session, self.sequence, self.sequencer.window.lock().completed_below())
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.sequencer.window.lock().in_flight.remove(&self.sequence);
    }
}
