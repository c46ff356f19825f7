//! Durable actors whose parent keeps their history and starts them on demand. `libprocess-keyed` is built on this.

use std::{
    fmt::Debug,
    sync::{Arc, atomic::Ordering},
};

use futures_util::FutureExt;
use libprocess_wire::{Answer, AskError, Pid, Reply, Route, Term};
use serde::{Deserialize, Serialize};

pub use crate::runtime::actor::history::{Detour, Event, HISTORY_FULL, History, Progress, Write, Written, current_tag};
use crate::{
    Actor, Context, Exit, Inspection, Spawn, SpawnError,
    runtime::{
        actor::{
            history::history_of,
            lifecycle::KeptMailbox,
            message_context::{self, MessageContext, TraceContext},
            spawn::typed,
        },
        current::current_slot,
        mailbox::{AnySlot, Control, Mark},
    },
};

/// While it exists, an incarnation takes no further messages.
pub struct Pause {
    slot: Arc<dyn AnySlot>,
    counter: u64,
}

impl Pause {
    /// Pauses the hosted actor whose code runs on this thread. `None` if there is none, or it is paused or suspended already.
    pub fn of_current() -> Option<Pause> {
        let (counter, slot) = current_slot()?;
        if slot.head().is_suspended() || history_of(slot.head()).is_none() {
            return None;
        }
        slot.control(counter, Control::Suspend).ok()?;
        Some(Pause { slot, counter })
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        // It fails only if the incarnation has exited.
        let _ = self.slot.control(self.counter, Control::Resume);
    }
}

/// An incarnation. After its exit, queued messages stay for the next one until this is dropped.
pub struct Hosted {
    slot: Arc<dyn AnySlot>,
    counter: u64,
    started: Answer<Result<(), Exit>>,
    _mailbox: Arc<KeptMailbox>,
}

impl Hosted {
    /// Spawns the actor without waiting for its `start`. The mailbox takes messages at once.
    pub fn spawn<A: Actor>(spawn: Spawn<A>, history: Arc<dyn History>) -> Result<Hosted, SpawnError> {
        let mailbox = Arc::default();
        let (slot, counter, started) = spawn.start_hosted(history, Arc::downgrade(&mailbox))?;
        Ok(Hosted { slot, counter, started, _mailbox: mailbox })
    }

    /// `M` must be the actor's message type.
    pub fn pid<M: Debug + Send + 'static>(&self) -> Pid<M> {
        Pid::from_route(typed::<M>(self.slot.clone()) as Arc<dyn Route<M>>)
    }

    /// Puts a message into the mailbox. Its handler, and the futures that it pipes, see `tag` as their [`current_tag`].
    pub fn deliver_tagged<M: Debug + Send + 'static>(
        &self,
        message: &mut Option<M>,
        term: Option<Term>,
        tag: u32,
    ) -> Result<(), AskError> {
        typed::<M>(self.slot.clone()).deliver_tagged(message, term, tag)
    }

    pub fn untyped(&self) -> Pid {
        self.slot.pid()
    }

    /// Call it once, after the exit.
    pub fn had_started(&mut self) -> bool {
        matches!((&mut self.started).now_or_never(), Some(Ok(Ok(()))))
    }

    /// After the exit, drops the queued messages with these tags, and returns the tags that it has found.
    pub fn discard_tagged(&self, tags: &[u32]) -> Vec<u32> {
        self.slot.discard_tagged(tags)
    }

    pub fn has_messages(&self) -> bool {
        self.slot.progress().0 > 0
    }

    pub fn is_idle(&self) -> bool {
        let head = self.slot.head();
        !self.has_messages() && head.current.load(Ordering::Relaxed) == 0
    }

    /// Succeeds once this incarnation has handled the messages that are queued now.
    pub fn handled(&self) -> Answer<u64> {
        let (reply, reached) = Reply::pair();
        if let Err(Mark::Reached(reply)) = self.slot.mark(self.counter, Mark::Reached(reply)) {
            reply.refuse(AskError::NoSuchActor);
        }
        reached
    }

    /// The actor's [`Actor::inspect`], once it has started.
    pub fn inspect(&self) -> Answer<Inspection> {
        let (reply, inspection) = Reply::pair();
        if let Err(Control::Inspect(reply)) = self.slot.control(self.counter, Control::Inspect(reply)) {
            reply.refuse(AskError::NoSuchActor);
        }
        inspection
    }

    /// Counts a restart after a failure in the figures of the actor's type.
    pub fn count_restart(&self) {
        let head = self.slot.head();
        head.node.type_totals.on_restart(head);
    }
}

/// The history of a hosted actor.
pub fn history<A: Actor>(ctx: &Context<A>) -> Option<Arc<dyn History>> {
    history_of(&ctx.slot.head)
}

/// The name of the actor whose code runs on this thread. A signal handler may call it.
pub fn current_actor() -> Option<libprocess_wire::Name> {
    crate::runtime::current::current_name()
}

/// The history of the hosted actor whose code runs on this thread, in a handler or in one of its futures.
pub fn current_history() -> Option<Arc<dyn History>> {
    current_slot().and_then(|(_, slot)| history_of(slot.head()))
}

/// Whether the caller is a hosted actor, or one of its futures.
pub fn is_running() -> bool {
    current_history().is_some()
}

/// A span of a sampled trace, for a message that is delivered later. It is stored.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ParentSpan {
    trace: u128,
    span: u64,
}

/// The span of the message that this thread is handling.
pub fn current_span() -> Option<ParentSpan> {
    let TraceContext { trace, span, flags } = message_context::current()?.trace?;
    (flags & 1 == 1).then_some(ParentSpan { trace, span })
}

/// The messages that `send` sends continue the trace of `parent`, or none.
pub fn with_span<R>(parent: Option<ParentSpan>, send: impl FnOnce() -> R) -> R {
    let trace = parent.map(|ParentSpan { trace, span }| TraceContext { trace, span, flags: 1 });
    let current = message_context::current().unwrap_or_default();
    if current.trace == trace { send() } else { message_context::with_context(MessageContext { trace, ..current }, send) }
}

/// From now on, the actor passes traces on without spans of its own, so that they show only the user's handlers.
pub fn hide_spans<A: Actor>(ctx: &Context<A>) {
    ctx.slot.head.family.lock().relations.get_or_insert_default().hides_spans = true;
}
