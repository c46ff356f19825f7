//! Mailbox entries.

use libprocess_wire::{Dropped, Reply};

use crate::runtime::actor::{
    Exit, ExitNotice,
    message_context::{MessageContext, WithContext},
};

/// The payload of a mailbox entry.
pub(crate) enum Body<M> {
    Message(M),
    /// A timer's message and arming number. The number shows whether the timer has been replaced.
    Timer(Box<(u64, M)>),
    /// A periodic timer's arming number. The message is built when it is dequeued.
    Tick(u64),
    Exit(Box<ExitNotice>),
    /// A message with its context.
    WithContext(Box<WithContext<M>>),
    /// A message from the actor to itself, such as a piped result. The overflow policy never drops it.
    Own(Box<WithContext<M>>),
    /// Like `Own`, but the actor may cancel it while it is queued.
    Piped(Box<PipeOutput<M>>),
    Mark(Box<Mark>),
}

/// A message of a named future or stream.
pub(crate) struct PipeOutput<M> {
    /// It shows whether the pipe has been cancelled or replaced.
    pub(crate) id: u64,
    pub(crate) is_last: bool,
    pub(crate) contextual: WithContext<M>,
}

/// A barrier: when it is reached, all earlier messages have been handled.
pub(crate) enum Mark {
    /// The actor ends here.
    Stop(Exit),
    /// Replies with the number of messages handled so far, excluding marks.
    Reached(Reply<u64>),
    /// A mark that was moved behind the replies outstanding when it was first reached.
    Deferred(Box<Mark>),
}

impl<M> Body<M> {
    pub(crate) fn new(message: M, msg_context: Option<MessageContext>) -> Self {
        match msg_context {
            None => Body::Message(message),
            Some(msg_context) => Body::WithContext(Box::new(WithContext { msg_context, message })),
        }
    }

    pub(crate) fn own(message: M, msg_context: Option<MessageContext>) -> Self {
        Body::Own(Box::new(WithContext { msg_context: msg_context.unwrap_or_default(), message }))
    }

    /// The message, or `None` for notices, and for what the actor may have cancelled.
    pub(crate) fn into_message(self) -> Option<M> {
        match self {
            Body::Message(message) => Some(message),
            Body::WithContext(contextual) | Body::Own(contextual) => Some(contextual.message),
            Body::Timer(_) | Body::Tick(_) | Body::Piped(_) | Body::Exit(_) | Body::Mark(_) => None,
        }
    }

    /// See [`MessageContext::tag`].
    pub(super) fn tag(&self) -> u32 {
        match self {
            Body::WithContext(contextual) | Body::Own(contextual) => contextual.msg_context.tag,
            _ => 0,
        }
    }

    /// True for ordinary messages, the only entries that the overflow policy may drop.
    pub(super) fn is_sent(&self) -> bool {
        matches!(self, Body::Message(_) | Body::WithContext(_))
    }

    /// True if [`Body::into_message`] finds one.
    pub(super) fn is_message(&self) -> bool {
        self.is_sent() || matches!(self, Body::Own(_))
    }
}

pub(crate) struct Envelope<M> {
    pub(crate) body: Body<M>,
    /// Counter of the sending actor; 0 from outside of actors.
    pub(crate) from: u64,
    /// Milliseconds of the node's clock, 0 where not sampled.
    pub(crate) sent_ms: u32,
}

impl<M> Envelope<M> {
    /// What the caller of a request in this entry learns if the entry is dropped.
    ///
    /// `if_new` tells it that the request was not handled, after which it may be repeated. That is not certain for a reply that
    /// an actor has passed on, to another actor or through a timer or a piped future.
    pub(crate) fn drop_reason(&self, if_new: Dropped) -> Dropped {
        let is_new = match &self.body {
            Body::Message(_) => self.from == 0,
            Body::WithContext(contextual) => {
                // The stash forgets senders. A deadline without a request marks the result of a piped future there.
                let MessageContext { asked, deadline, .. } = contextual.msg_context;
                asked || (self.from == 0 && deadline.is_none())
            }
            Body::Timer(_) | Body::Own(_) | Body::Piped(_) => false,
            // These hold no message.
            Body::Tick(_) | Body::Exit(_) | Body::Mark(_) => true,
        };
        if is_new { if_new } else { Dropped::HandlerFailed }
    }
}
