//! Records what handlers await. A pending future owns its record, and the worker keeps a weak reference for inspection.

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use libprocess_wire::{
    Address, AnyRoute,
    waits::{Need, Record},
};
use serde::{Deserialize, Serialize};

use crate::{
    lock::Lock,
    runtime::{
        current::with_handler,
        mailbox::{AnySlot, Head},
        sync::waiter_list,
    },
};

/// What a handler awaits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "only this workspace uses it")]
pub enum Kind {
    Reply,
    Capacity,
    Start,
    Exit,
    Journal,
    Timer,
    /// A kind from a later release.
    #[serde(other)]
    Other,
}

pub(crate) struct Awaited {
    pub(crate) kind: Kind,
    pub(crate) target: Option<Address>,
    pub(crate) since: Duration,
    /// The waiting incarnation.
    pub(crate) counter: u64,
    /// Its message count, which identifies the handler. A future may outlive that handler, as in `pipe`.
    handled: u64,
    /// Lets the simulator count the waits for actors.
    _counted: Option<Arc<()>>,
}

impl Awaited {
    pub(crate) fn is_of_current_handler(&self, head: &Head) -> bool {
        self.handled == head.handled.load(Ordering::Relaxed)
    }
}

/// The waits of one worker's handlers.
#[derive(Default)]
pub(crate) struct Waits(Lock<Vec<Weak<Awaited>>>);

impl Waits {
    pub(crate) fn pending(&self) -> Vec<Arc<Awaited>> {
        self.0.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

/// Records a wait until the result is dropped. Does nothing outside a handler.
pub(crate) fn record(kind: Kind) -> Option<Arc<Awaited>> {
    with_handler(|counter, head| insert(counter, head, kind, None))
}

/// Like [`record`], for a wait that ends only if another actor makes progress.
pub(crate) fn record_for(kind: Kind, target: &dyn AnySlot) -> Option<Arc<Awaited>> {
    let target = target.head();
    with_handler(|counter, head| insert(counter, head, kind, Some(Address::new(target.name.clone(), target.node.address()))))
}

/// The recorder for `ask` and `send`.
pub(crate) fn record_for_route(need: Need, target: &dyn AnyRoute) -> Option<Record> {
    let (kind, refusal) = match need {
        Need::Reply => (Kind::Reply, "refused a handler's ask to its own actor, which would deadlock; use ctx.request"),
        Need::Capacity => {
            (Kind::Capacity, "refused a handler's send to its own full mailbox, which would deadlock; use ctx.pipe")
        }
    };
    if target.runs_now() {
        tracing::warn!(actor = %target.address().name, "{refusal}");
        return None;
    }
    with_handler(|counter, head| insert(counter, head, kind, Some(target.address())) as Record)
}

fn insert(counter: u64, head: &Head, kind: Kind, target: Option<Address>) -> Arc<Awaited> {
    let worker = &head.worker;
    let wait = Arc::new(Awaited {
        _counted: worker.trace.as_ref().filter(|_| target.is_some()).map(|trace| trace.actor_waits.clone()),
        kind,
        target,
        since: worker.clock.lately(),
        counter,
        handled: head.handled.load(Ordering::Relaxed),
    });
    waiter_list::push(&mut worker.waits.0.lock(), Arc::downgrade(&wait), |wait| wait.strong_count() > 0);
    wait
}
