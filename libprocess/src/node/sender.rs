//! Thread-local state: the running actor and the current worker.

use std::{
    cell::{Cell, RefCell},
    future::Future,
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context as TaskContext, Poll},
};

use libprocess_wire::Life;

use super::NodeCore;
use crate::{
    actor::{
        message_context::{self, MessageContext, with_context},
        port::Sender,
    },
    engine::Worker,
    mailbox::AnySlot,
    sync::scoped::Scoped,
};

thread_local! {
    static SENDER: Cell<u64> = const { Cell::new(0) };
    /// The mailbox of `SENDER`: [`with_sender`] sets both.
    static CURRENT: Scoped<dyn AnySlot> = const { Scoped::empty() };
    /// The mailbox whose actor has its turn on this thread, as an address: compared, never followed.
    static TURN: Cell<*const ()> = const { Cell::new(std::ptr::null()) };
    static WORKER: RefCell<Option<Arc<Worker>>> = const { RefCell::new(None) };
}

/// In the number of the sender: the current message carries something. No counter grows so large.
const HAS_CONTEXT: u64 = 1 << 63;

/// In the number of the sender: what it carries goes on with what is sent now, a request or not.
const TRACED: u64 = 1 << 62;

/// Counter of the actor whose code runs on this thread; 0 outside of actors.
#[inline]
pub(crate) fn current_sender() -> u64 {
    SENDER.get() & !(HAS_CONTEXT | TRACED)
}

/// True if the current message carries something, see [`crate::actor::message_context`].
#[inline]
pub(crate) fn has_context() -> bool {
    SENDER.get() & HAS_CONTEXT != 0
}

/// The sender of what is sent now, and whether what the current message carries goes with it.
#[inline]
pub(crate) fn sender_and_traced() -> (u64, bool) {
    let sender = SENDER.get();
    (sender & !(HAS_CONTEXT | TRACED), sender & TRACED != 0)
}

/// What is said of the current message; see [`set_has_context`].
#[derive(Clone, Copy)]
pub(crate) struct MessageFlags(u64);

impl MessageFlags {
    pub(crate) fn new(contextual: bool, traced: bool) -> MessageFlags {
        MessageFlags(if contextual { HAS_CONTEXT } else { 0 } | if traced { TRACED } else { 0 })
    }
}

/// Says whether the current message carries something, and whether that is a trace; what was said before.
pub(crate) fn set_has_context(said: MessageFlags) -> MessageFlags {
    let before = SENDER.get();
    SENDER.set(before & !(HAS_CONTEXT | TRACED) | said.0);
    MessageFlags(before & (HAS_CONTEXT | TRACED))
}

/// Asks the actor whose code runs on this thread.
fn with_current<R>(ask: impl FnOnce(u64, &dyn AnySlot) -> R) -> Option<R> {
    // None as well while the thread ends, and nothing runs there as an actor.
    CURRENT.try_with(|current| current.with(|slot| ask(current_sender(), slot))).ok()?
}

/// The actor whose code runs on this thread.
pub(crate) fn current_slot() -> Option<(u64, Arc<dyn AnySlot>)> {
    with_current(|counter, slot| (counter, slot.arc()))
}

/// Asks the node of the actor whose code runs on this thread.
pub(crate) fn with_current_node<R>(ask: impl FnOnce(&NodeCore) -> R) -> Option<R> {
    with_current(|_, slot| ask(&slot.head().node))
}

/// Name of the actor whose code runs on this thread.
pub(crate) fn current_name() -> Option<libprocess_wire::Name> {
    with_current(|_, slot| slot.head().name.clone())
}

/// Runs one turn of the actor of that mailbox.
pub(crate) fn in_turn<R>(slot: *const (), f: impl FnOnce() -> R) -> R {
    struct Restore(*const ());
    impl Drop for Restore {
        fn drop(&mut self) {
            TURN.set(self.0);
        }
    }
    let _restore = Restore(TURN.replace(slot));
    f()
}

/// True if the actor of that mailbox has its turn on this thread.
pub(crate) fn has_turn(slot: *const ()) -> bool {
    TURN.get() == slot
}

/// True if an actor of that home has its turn on this thread.
pub(crate) fn works_at(worker: &Arc<Worker>) -> bool {
    !TURN.get().is_null() && WORKER.with_borrow(|held| held.as_ref().is_some_and(|held| Arc::ptr_eq(held, worker)))
}

/// Runs `f` as code of that actor.
#[inline]
pub(crate) fn with_sender<R>(counter: u64, slot: &dyn AnySlot, f: impl FnOnce() -> R) -> R {
    struct Restore(u64);
    impl Drop for Restore {
        #[inline]
        fn drop(&mut self) {
            SENDER.set(self.0);
        }
    }
    let _restore = Restore(SENDER.replace(counter));
    CURRENT.with(|current| current.lend(slot, f))
}

/// Names the worker that this thread serves.
pub(crate) fn enter_worker(worker: &Arc<Worker>) {
    let changes = WORKER.with_borrow(|held| !held.as_ref().is_some_and(|held| Arc::ptr_eq(held, worker)));
    if changes {
        WORKER.set(Some(worker.clone()));
    }
    if let Some(scope) = worker.scope.get() {
        libprocess_wire::enter_scope(scope);
    }
}

/// This thread serves no worker any more.
pub(crate) fn leave_worker() {
    WORKER.set(None);
}

/// Asks the worker that this thread serves, if it serves one.
pub(crate) fn with_worker<R>(ask: impl FnOnce(Option<&Arc<Worker>>) -> R) -> R {
    WORKER.with_borrow(|worker| ask(worker.as_ref()))
}

/// A request or a reply goes from this thread to another node.
pub(crate) fn converse() {
    with_worker(|worker| {
        if let Some(worker) = worker {
            worker.converse();
        }
    });
}

/// A future whose sends count as those of an actor, and as part of the work on the message that started it.
pub(crate) struct AsSender<F> {
    sender: (u64, Weak<dyn AnySlot>),
    msg_context: Option<Box<MessageContext>>,
    future: Pin<Box<F>>,
}

impl<F: Future> AsSender<F> {
    pub(crate) fn new(sender: (u64, Arc<dyn AnySlot>), future: F) -> Self {
        let msg_context = message_context::current().map(Box::new);
        AsSender { sender: (sender.0, Arc::downgrade(&sender.1)), msg_context, future: Box::pin(future) }
    }
}

impl<F: Future> Future for AsSender<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<F::Output> {
        let (counter, slot) = (self.sender.0, self.sender.1.upgrade());
        let Some(slot) = slot else { return self.future.as_mut().poll(cx) };
        let msg_context = self.msg_context.as_deref().copied();
        with_sender(counter, &*slot, || match msg_context {
            Some(msg_context) => with_context(msg_context, || self.future.as_mut().poll(cx)),
            None => self.future.as_mut().poll(cx),
        })
    }
}

/// Who sends on this thread, for a port of this node.
pub(crate) fn local_sender(node: &Arc<NodeCore>) -> (u64, Sender) {
    let (role, address, node) = (node.role, Some(node.address()), Some(node.clone()));
    match current_slot() {
        Some((counter, slot)) => {
            let life = Life { node: slot.head().node.life, counter };
            (
                counter,
                Sender {
                    pid: Some(slot.pid().with_life(Some(life))),
                    role,
                    executor: None,
                    address,
                    certificate: None,
                    node,
                },
            )
        }
        None => (0, Sender { pid: None, role, executor: None, address, certificate: None, node }),
    }
}
