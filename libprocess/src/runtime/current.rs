//! Thread-local state: the running actor and the current worker.

use std::{
    cell::{Cell, RefCell},
    future::Future,
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context as TaskContext, Poll},
};

use libprocess_wire::Incarnation;

use crate::node::NodeCore;
use crate::runtime::{
    actor::{
        message_context::{self, MessageContext, with_context},
        port::Sender,
    },
    engine::Worker,
    mailbox::{AnySlot, Head},
    sync::scoped::Scoped,
};

thread_local! {
    static SENDER: Cell<u64> = const { Cell::new(0) };
    /// The mailbox of `SENDER`: [`with_sender`] sets both.
    static CURRENT: Scoped<dyn AnySlot> = const { Scoped::empty() };
    /// Address of the mailbox whose turn is running on this thread. Only compared, never dereferenced.
    static TURN: Cell<*const ()> = const { Cell::new(std::ptr::null()) };
    static WORKER: RefCell<Option<Arc<Worker>>> = const { RefCell::new(None) };
}

/// Flag in the sender id: the current message has a context. Counters never reach this bit.
const HAS_CONTEXT: u64 = 1 << 63;

/// Flag in the sender id: the context has a trace, so it propagates to all outgoing messages, not only to requests.
const TRACED: u64 = 1 << 62;

/// Counter of the actor whose code runs on this thread; 0 outside of actors.
#[inline]
pub(crate) fn current_sender() -> u64 {
    SENDER.get() & !(HAS_CONTEXT | TRACED)
}

/// Whether the current message has a context; see [`crate::runtime::actor::message_context`].
#[inline]
pub(crate) fn has_context() -> bool {
    SENDER.get() & HAS_CONTEXT != 0
}

/// The current sender id, and whether the message context propagates to outgoing messages.
#[inline]
pub(crate) fn sender_and_traced() -> (u64, bool) {
    let sender = SENDER.get();
    (sender & !(HAS_CONTEXT | TRACED), sender & TRACED != 0)
}

/// The current message's context flags; see [`set_has_context`].
#[derive(Clone, Copy)]
pub(crate) struct MessageFlags(u64);

impl MessageFlags {
    pub(crate) fn new(contextual: bool, traced: bool) -> MessageFlags {
        MessageFlags(if contextual { HAS_CONTEXT } else { 0 } | if traced { TRACED } else { 0 })
    }
}

/// Sets whether the current message has a context and a trace. Returns the previous flags.
pub(crate) fn set_has_context(said: MessageFlags) -> MessageFlags {
    let before = SENDER.get();
    SENDER.set(before & !(HAS_CONTEXT | TRACED) | said.0);
    MessageFlags(before & (HAS_CONTEXT | TRACED))
}

/// Calls `ask` with the actor that is running on this thread.
pub(crate) fn with_current<R>(ask: impl FnOnce(u64, &dyn AnySlot) -> R) -> Option<R> {
    // Also `None` during thread teardown, when no actor runs.
    CURRENT.try_with(|current| current.with(|slot| ask(current_sender(), slot))).ok()?
}

/// The actor whose code runs on this thread.
pub(crate) fn current_slot() -> Option<(u64, Arc<dyn AnySlot>)> {
    with_current(|counter, slot| (counter, slot.arc()))
}

/// Calls `ask` with the actor whose turn is running on this thread. Its background futures do not count.
pub(crate) fn with_handler<R>(ask: impl FnOnce(u64, &Head) -> R) -> Option<R> {
    with_current(|counter, slot| has_turn(std::ptr::from_ref(slot).cast()).then(|| ask(counter, slot.head())))?
}

/// Calls `ask` with the node of the actor that is running on this thread.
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

/// Whether an actor of `worker` is running its turn on this thread.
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

/// Sets this thread's current worker.
pub(crate) fn enter_worker(worker: &Arc<Worker>) {
    let changes = WORKER.with_borrow(|held| !held.as_ref().is_some_and(|held| Arc::ptr_eq(held, worker)));
    if changes {
        WORKER.set(Some(worker.clone()));
    }
    if let Some(scope) = worker.scope.get() {
        libprocess_wire::enter_scope(scope);
    }
}

/// Clears this thread's current worker.
pub(crate) fn leave_worker() {
    WORKER.set(None);
}

/// Calls `ask` with this thread's worker, if any.
pub(crate) fn with_worker<R>(ask: impl FnOnce(Option<&Arc<Worker>>) -> R) -> R {
    WORKER.with_borrow(|worker| ask(worker.as_ref()))
}

/// Records that this thread sent a request or reply to another node.
pub(crate) fn converse() {
    with_worker(|worker| {
        if let Some(worker) = worker {
            worker.converse();
        }
    });
}

/// A future that sends as the given actor, with the context of the message that started it.
pub(crate) struct AsSender<F> {
    sender: (u64, Weak<dyn AnySlot>),
    msg_context: Option<Box<MessageContext>>,
    future: Pin<Box<F>>,
}

impl<F: Future> AsSender<F> {
    pub(crate) fn new(sender: (u64, Arc<dyn AnySlot>), future: F) -> Self {
        let msg_context = message_context::going_on().map(Box::new);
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

/// The current sender, as a port of `node` sees it.
pub(crate) fn local_sender(node: &Arc<NodeCore>) -> (u64, Sender) {
    let (role, address, node) = (node.role, Some(node.address()), Some(node.clone()));
    match current_slot() {
        Some((counter, slot)) => {
            let incarnation = Incarnation { node: slot.head().node.incarnation, counter };
            (
                counter,
                Sender {
                    pid: Some(slot.pid().with_incarnation(Some(incarnation))),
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
