//! Recipients of an incarnation's exit notice.

use std::{
    any::Any,
    future::Future,
    sync::{Arc, Weak},
};

use libprocess_wire::{AskError, Life, Reply};

use crate::{
    actor::{Exit, ExitNotice, Relation},
    mailbox::AnySlot,
    sync::waiter_list,
};

/// Somebody who is told when an incarnation ends.
pub(crate) enum Watcher {
    Local {
        slot: Weak<dyn AnySlot>,
        counter: u64,
        relation: Relation,
    },
    /// Told through a function: the transport's watchers, and whoever waits outside of actors.
    Call {
        /// Is there as long as the end is of interest.
        by: Weak<dyn Any + Send + Sync>,
        call: Box<dyn FnOnce(&ExitNotice) + Send>,
    },
}

impl Watcher {
    /// For whoever waits outside of actors: a watcher, and the end that it tells. It is of no interest once that is dropped.
    pub(crate) fn outside() -> (Watcher, impl Future<Output = Result<Exit, AskError>> + Send) {
        let (reply, answer) = Reply::pair();
        let waits: Arc<dyn Any + Send + Sync> = Arc::new(());
        let by = Arc::downgrade(&waits);
        let call = Box::new(move |notice: &ExitNotice| reply.send(notice.reason.clone()));
        let ended = async move {
            let _waits = waits;
            answer.await
        };
        (Watcher::Call { by, call }, ended)
    }

    /// False once nobody is left to be told.
    pub(crate) fn waits(&self) -> bool {
        match self {
            Watcher::Local { slot, counter, .. } => slot.upgrade().is_some_and(|slot| slot.counter() == *counter),
            Watcher::Call { by, .. } => by.strong_count() > 0,
        }
    }
}

/// Adds a watcher to an incarnation, or calls it back if that incarnation is over.
pub(crate) fn watch(slot: &Arc<dyn AnySlot>, counter: u64, watcher: Watcher) -> Result<(), Watcher> {
    let mut family = slot.head().family.lock();
    // `finish` ends the incarnation first and takes the relations then: whoever enters here in between is told late, not
    // never.
    if !family.lasts(&**slot, counter) {
        return Err(watcher);
    }
    waiter_list::push(&mut family.relations.get_or_insert_default().watchers, watcher, Watcher::waits);
    Ok(())
}

/// Calls when that incarnation ends, for as long as what this returns is held; `None` if it is over.
pub(crate) fn when_ended(
    slot: &Arc<dyn AnySlot>,
    life: Life,
    call: impl FnOnce(&ExitNotice) + Send + 'static,
) -> Option<Arc<Life>> {
    let held = Arc::new(life);
    let by = Arc::downgrade(&held);
    watch(slot, life.counter, Watcher::Call { by, call: Box::new(call) }).ok().map(|()| held)
}
