//! Recipients of an incarnation's exit notice.

use std::{
    any::Any,
    future::Future,
    sync::{Arc, Weak},
};

use libprocess_wire::{AskError, Incarnation, Reply};

use crate::runtime::{
    actor::{Exit, ExitNotice, Relation},
    mailbox::AnySlot,
    sync::waiter_list,
};

/// A recipient of an incarnation's exit notice.
pub(crate) enum Watcher {
    Local {
        slot: Weak<dyn AnySlot>,
        counter: u64,
        relation: Relation,
    },
    /// A callback, for the transport and for callers outside actors.
    Call {
        /// The watcher is active while this is alive.
        by: Weak<dyn Any + Send + Sync>,
        call: Box<dyn FnOnce(&ExitNotice) + Send>,
    },
}

impl Watcher {
    /// Creates a watcher and a future of the exit reason, for callers outside actors. Dropping the future cancels the
    /// watcher.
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

    /// False once the recipient is gone.
    pub(crate) fn waits(&self) -> bool {
        match self {
            Watcher::Local { slot, counter, .. } => slot.upgrade().is_some_and(|slot| slot.counter() == *counter),
            Watcher::Call { by, .. } => by.strong_count() > 0,
        }
    }
}

/// Adds a watcher to an incarnation. Returns the watcher if that incarnation has exited.
pub(crate) fn watch(slot: &Arc<dyn AnySlot>, counter: u64, watcher: Watcher) -> Result<(), Watcher> {
    let mut family = slot.head().family.lock();
    // `finish` ends the incarnation before it takes the relations, so a watcher added in between is still notified.
    if !family.lasts(&**slot, counter) {
        return Err(watcher);
    }
    waiter_list::push(&mut family.relations.get_or_insert_default().watchers, watcher, Watcher::waits);
    Ok(())
}

/// Registers an exit callback, which stays active while the result is held. Returns `None` if the incarnation has exited.
pub(crate) fn when_ended(
    slot: &Arc<dyn AnySlot>,
    incarnation: Incarnation,
    call: impl FnOnce(&ExitNotice) + Send + 'static,
) -> Option<Arc<Incarnation>> {
    let held = Arc::new(incarnation);
    let by = Arc::downgrade(&held);
    watch(slot, incarnation.counter, Watcher::Call { by, call: Box::new(call) }).ok().map(|()| held)
}
