//! State of the current message: start time, message context and deferred actions.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use libprocess_wire::{Incarnation, LetGo};

use crate::runtime::{
    actor::message_context,
    current::{current_slot, has_turn},
    mailbox::Head,
    observers::preview::{READY, STARTING},
};

/// Flag in `Head::after`, which only the actor's thread writes: callbacks wait for the current handler to succeed.
const SUCCEEDS: u8 = 1;

/// The current handler is suspended, and its message has a context.
const HAS_CONTEXT: u8 = 2;

/// The current activity spans several turns. `Head::since_ms` holds its start time.
const LASTS: u8 = 4;

/// The current handler dropped requests without replying.
const LETS_GO: u8 = 8;

/// `Relations::unanswered` is not empty.
pub(super) const HAS_UNANSWERED: u8 = 16;

/// Runs `then` after the given incarnation's current handler returns `Ok`.
///
/// A message can call this from its `Drop`, for example to acknowledge itself. `then` is dropped without running if the
/// handler fails, or if the caller is not that incarnation.
pub fn after_success(of: Incarnation, then: impl FnOnce() + Send + 'static) {
    let Some((counter, slot)) = current_slot() else { return };
    let head = slot.head();
    if counter == of.counter && head.node.incarnation == of.node {
        head.family.lock().relations.get_or_insert_default().succeeded.push(Box::new(then));
        head.after.store(head.after.load(Ordering::Relaxed) | SUCCEEDS, Ordering::Relaxed);
    }
}

/// Runs the deferred actions after a handler has succeeded.
#[cold]
pub(super) fn succeed(head: &Head) {
    settle(head);
    let after = head.after.load(Ordering::Relaxed);
    head.after.store(after & !(SUCCEEDS | LASTS), Ordering::Relaxed);
    if after & SUCCEEDS == 0 {
        return;
    }
    let wanted = head.family.lock().relations.as_mut().map(|relations| std::mem::take(&mut relations.succeeded));
    wanted.into_iter().flatten().for_each(|then| then());
}

/// Defers the error for a dropped reply until the handler's outcome is known, since the handler may be failing, for example
/// through `?`. Returns the request if no handler is running on this thread.
pub(crate) fn let_go(question: LetGo) -> Option<LetGo> {
    let slot = current_slot().map(|(_, slot)| slot);
    let Some(slot) = slot.filter(|slot| has_turn(Arc::as_ptr(slot).cast())) else { return Some(question) };
    let head = slot.head();
    head.family.lock().relations.get_or_insert_default().let_go.push(question);
    head.after.store(head.after.load(Ordering::Relaxed) | LETS_GO, Ordering::Relaxed);
    None
}

pub(super) fn take_dropped_requests(head: &Head) -> Vec<LetGo> {
    let after = head.after.load(Ordering::Relaxed);
    if after & LETS_GO == 0 {
        return Vec::new();
    }
    head.after.store(after & !LETS_GO, Ordering::Relaxed);
    head.family.lock().relations.as_mut().map(|relations| std::mem::take(&mut relations.let_go)).unwrap_or_default()
}

/// Reports dropped requests as unanswered, once the current handler has suspended or succeeded.
pub(super) fn settle(head: &Head) {
    take_dropped_requests(head).into_iter().for_each(|question| head.node.unanswered(question, Some(&head.name)));
}

impl Head {
    /// Records that an incarnation is entering `start`.
    pub(crate) fn begin(&self, now: Duration) {
        self.current.store(STARTING, Ordering::Relaxed);
        self.since_ms.store(now.as_millis() as u32, Ordering::Relaxed);
        self.after.store(LASTS, Ordering::Release);
    }

    /// True while the actor's `start` runs.
    pub(crate) fn is_starting(&self) -> bool {
        self.current.load(Ordering::Relaxed) == STARTING
    }

    /// The sender of the request whose handler is suspended.
    pub(crate) fn asked_by(&self) -> Option<u64> {
        let context = self.family.lock().relations.as_ref()?.msg_context?;
        context.asked.then_some(context.from)
    }

    /// Records a current activity other than a message. 0 means idle.
    pub(super) fn turn_to(&self, what: u32) {
        self.current.store(what, Ordering::Relaxed);
        self.after.store(self.after.load(Ordering::Relaxed) & !LASTS, Ordering::Relaxed);
    }

    /// At the end of a turn, records the start time of an unfinished activity, unless it is already recorded.
    pub(super) fn go_on(&self) {
        let after = self.after.load(Ordering::Relaxed);
        if self.current.load(Ordering::Relaxed) > READY && after & LASTS == 0 {
            self.since_ms.store(self.worker.began_ms(), Ordering::Relaxed);
            self.after.store(after | LASTS, Ordering::Release);
        }
    }

    /// The current activity, as an index into the node's variant table, and its duration so far. `turn` is the duration of
    /// the running turn, if any. Callable from any thread.
    pub(crate) fn in_work(&self, turn: Option<Duration>) -> (u32, Option<Duration>) {
        let lasts = self.after.load(Ordering::Acquire) & LASTS != 0;
        let since = self.since_ms.load(Ordering::Relaxed);
        let passed = |now: Duration| Duration::from_millis(u64::from((now.as_millis() as u32).wrapping_sub(since)));
        let time = if lasts { Some(passed(self.worker.now())) } else { turn };
        let current = self.current.load(Ordering::Relaxed);
        (current, time.filter(|_| current > READY))
    }
}

/// Restores a suspended handler's message context at the start of a turn.
#[inline]
pub(super) fn take_up(head: &Head) {
    if head.after.load(Ordering::Relaxed) & HAS_CONTEXT != 0 {
        restore_context(head);
    }
}

#[cold]
fn restore_context(head: &Head) {
    head.after.store(head.after.load(Ordering::Relaxed) & !HAS_CONTEXT, Ordering::Relaxed);
    if let Some(msg_context) = head.family.lock().relations.as_mut().and_then(|relations| relations.msg_context.take()) {
        message_context::enter(msg_context);
    }
}

/// Saves the message context when a handler suspends.
#[cold]
pub(super) fn put_aside(head: &Head) {
    head.family.lock().relations.get_or_insert_default().msg_context = message_context::current();
    head.after.store(head.after.load(Ordering::Relaxed) | HAS_CONTEXT, Ordering::Relaxed);
}
