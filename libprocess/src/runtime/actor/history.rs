//! How a parent keeps an actor's events in place of the journal, and follows the work for its messages.

use std::{any::Any, io, sync::Arc};

use futures_util::future::BoxFuture;
use libprocess_wire::Incarnation;

use super::{
    lifecycle::after_success,
    message_context::{self, MessageContext},
};
use crate::runtime::mailbox::Head;

/// The kind of error with which a history refuses events until it is compacted.
pub const HISTORY_FULL: io::ErrorKind = io::ErrorKind::FileTooLarge;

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
    fn read(&self) -> BoxFuture<'_, io::Result<Vec<Event>>>;
    fn write(&self, events: Vec<Vec<u8>>, kind: Write) -> BoxFuture<'_, io::Result<Written>>;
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

/// Each `Left` is followed by a `Resumed` and a `Returned`, or by a `Cancelled`, unless the actor exits first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    Left(Detour),
    /// A handler has got the detour's message, or its future has panicked.
    Resumed,
    /// That handler has succeeded.
    Returned(Detour),
    /// The actor has cancelled a named pipe, in a handler that has succeeded.
    Cancelled,
    /// The pipe that has just left is a stream, which may never end.
    Streaming,
    /// A handler has got an item of a stream. The stream's detour goes on until its end. This is also reported without a tag.
    Item,
    /// That handler has succeeded.
    ItemHandled,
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

pub(crate) fn history_of(head: &Head) -> Option<Arc<dyn History>> {
    head.family.lock().relations.as_ref()?.history.clone()
}

/// The tag of the message that this thread is handling, or 0.
pub fn current_tag() -> u32 {
    message_context::current().map_or(0, |msg_context| msg_context.tag)
}
