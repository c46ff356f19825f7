//! Durable actors whose parent keeps their history and starts them on demand. `libprocess-keyed` is built on this.

use std::{
    any::Any,
    fmt::Debug,
    sync::{Arc, atomic::Ordering},
};

use futures_util::{FutureExt, future::BoxFuture};
use libprocess_wire::{Answer, AskError, Incarnation, Pid, Reply, Route, Term};
use serde::{Deserialize, Serialize};

use crate::{
    Actor, Context, Exit, Inspection, Spawn, SpawnError,
    actor::{
        lifecycle::{KeptMailbox, after_success},
        message_context::{self, MessageContext, TraceContext},
        spawn::typed,
    },
    journal::JournalError,
    mailbox::{AnySlot, Control, Head, Mark},
    node::current_slot,
};

/// The kind of error with which a history refuses events until it is compacted.
pub const HISTORY_FULL: std::io::ErrorKind = std::io::ErrorKind::FileTooLarge;

/// An encoded event and the version of its type.
pub type Event = (u16, Vec<u8>);

/// What a write does to the earlier events.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Write {
    Append,
    Replace,
    /// Like `Replace`, with a state that has events which are not stored yet.
    Overwrite,
    Forget,
}

/// The result of a write.
#[derive(Debug, Default)]
pub struct Written {
    pub should_compact: bool,
    /// The stored events, if they were converted to an older version.
    pub converted: Option<Vec<Event>>,
}

/// Replaces the node's journal for one incarnation. It is responsible for checking layouts.
pub trait History: Any + Send + Sync {
    fn read(&self) -> BoxFuture<'_, Result<Vec<Event>, JournalError>>;
    fn write(&self, events: Vec<Vec<u8>>, kind: Write) -> BoxFuture<'_, Result<Written, JournalError>>;
    /// The actor's state has events that could not be stored, so no caller may see it.
    fn discard_replies(&self);
    /// Each piped future of the actor holds a clone of this.
    fn job_token(&self) -> Arc<()>;
    /// Follows the work for a message with this tag beyond its first handler.
    fn on_progress(&self, tag: u32, progress: Progress);
}

/// How the work for a message outlasts its handler.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Detour {
    Pipe,
    Stash,
}

/// Each `Left` is followed by a `Resumed` and a `Returned`, unless the actor exits first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    Left(Detour),
    /// A handler has got the detour's message, or its future has panicked.
    Resumed,
    /// That handler has succeeded.
    Returned(Detour),
}

/// Does nothing for a message without a tag.
pub(crate) fn report(head: &Head, tag: u32, progress: Progress) {
    if tag != 0
        && let Some(history) = history_of(head)
    {
        history.on_progress(tag, progress);
    }
}

/// Call it before the handler of a message with a tag.
pub(crate) fn resume(head: &Head, incarnation: Incarnation, msg_context: MessageContext) {
    let detour = match msg_context {
        MessageContext { is_stashed: true, .. } => Detour::Stash,
        MessageContext { is_piped: true, .. } => Detour::Pipe,
        _ => return,
    };
    let Some(history) = history_of(head) else { return };
    history.on_progress(msg_context.tag, Progress::Resumed);
    after_success(incarnation, move || history.on_progress(msg_context.tag, Progress::Returned(detour)));
}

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

pub(crate) fn history_of(head: &Head) -> Option<Arc<dyn History>> {
    head.family.lock().relations.as_ref()?.history.clone()
}

/// The history of a hosted actor.
pub fn history<A: Actor>(ctx: &Context<A>) -> Option<Arc<dyn History>> {
    history_of(&ctx.slot.head)
}

/// The tag of the message that this thread is handling, or 0.
pub fn current_tag() -> u32 {
    message_context::current().map_or(0, |msg_context| msg_context.tag)
}

/// The name of the actor whose code runs on this thread. A signal handler may call it.
pub fn current_actor() -> Option<libprocess_wire::Name> {
    crate::node::current_name()
}

/// Whether the caller is a hosted actor, or one of its futures.
pub fn is_running() -> bool {
    current_slot().is_some_and(|(_, slot)| history_of(slot.head()).is_some())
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
