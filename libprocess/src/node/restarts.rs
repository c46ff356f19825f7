//! The children that wait for their restart. They hold no name, so inspection finds them here.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use libprocess_wire::Name;
use parking_lot::Mutex;

use crate::runtime::mailbox::AnySlot;

#[derive(Clone)]
pub(crate) struct PendingRestart {
    pub(crate) slot: Arc<dyn AnySlot>,
    pub(crate) supervisor: Name,
    /// Consecutive failures. It is 0 for a child that only restarts with a sibling.
    pub(crate) failures: u32,
    pub(crate) due: Duration,
}

/// How the activity of such a child begins in listings.
pub(crate) const RESTARTING: &str = "(restarting";

impl PendingRestart {
    pub(crate) fn activity(&self) -> String {
        let seconds = self.due.saturating_sub(self.slot.head().worker.now()).as_secs_f64();
        match self.failures {
            0 => format!("{RESTARTING} in {seconds:.1} s, with a sibling)"),
            1 => format!("{RESTARTING} in {seconds:.1} s, after 1 failure)"),
            failures => format!("{RESTARTING} in {seconds:.1} s, after {failures} failures)"),
        }
    }
}

#[derive(Default)]
pub(crate) struct Restarts(Mutex<BTreeMap<Name, PendingRestart>>);

impl Restarts {
    pub(crate) fn get(&self, name: &str) -> Option<PendingRestart> {
        self.0.lock().get(name).cloned()
    }

    /// The pending restart of this mailbox, unless an incarnation is using it.
    pub(crate) fn of(&self, slot: &dyn AnySlot) -> Option<PendingRestart> {
        if slot.counter() == 0 { self.get(&slot.head().name) } else { None }
    }

    /// The mailboxes whose names are free.
    pub(crate) fn slots(&self) -> Vec<Arc<dyn AnySlot>> {
        let mut slots: Vec<_> = self.0.lock().values().map(|restart| restart.slot.clone()).collect();
        slots.retain(|slot| slot.head().node.registry.get(&slot.head().name).is_none());
        slots
    }
}

/// A supervisor's hold on the mailbox of a child that has exited. It keeps the child's counters, and its entry in [`Restarts`].
pub(crate) struct ExitedChild(pub(crate) Arc<dyn AnySlot>);

impl ExitedChild {
    pub(crate) fn list(&self, supervisor: Name, failures: u32, due: Duration) {
        let head = self.0.head();
        let restart = PendingRestart { slot: self.0.clone(), supervisor, failures, due };
        head.node.restarts.0.lock().insert(head.name.clone(), restart);
    }
}

impl Drop for ExitedChild {
    fn drop(&mut self) {
        let head = self.0.head();
        head.node.restarts.0.lock().remove(&head.name);
    }
}
