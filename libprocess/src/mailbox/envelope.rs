//! Mailbox entries.

use libprocess_wire::Reply;

use crate::actor::{
    Exit, ExitNotice,
    message_context::{MessageContext, WithContext},
};

/// What waits in a mailbox.
pub(crate) enum Body<M> {
    Message(M),
    /// The message of a timer and the number of its arming, to find out whether it was replaced meanwhile.
    Timer(Box<(u64, M)>),
    /// The same of a periodic timer, whose message is made when its turn comes.
    Tick(u64),
    Exit(Box<ExitNotice>),
    /// A message with what travels with it.
    WithContext(Box<WithContext<M>>),
    /// A message that the actor arranged for itself and counts on, such as what it piped: never dropped for want of
    /// capacity.
    Own(Box<WithContext<M>>),
    Mark(Box<Mark>),
}

/// A place in the mailbox: what came before it has been handled when it is reached.
pub(crate) enum Mark {
    /// The actor ends here.
    Stop(Exit),
    /// Tells that it was reached, and how much was handled by then, marks not counted.
    Reached(Reply<u64>),
    /// One that was moved behind the replies that the actor waited for when it was first reached.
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

    /// What somebody sent; `None` for notices and timers.
    pub(crate) fn into_message(self) -> Option<M> {
        match self {
            Body::Message(message) => Some(message),
            Body::WithContext(contextual) | Body::Own(contextual) => Some(contextual.message),
            Body::Timer(_) | Body::Tick(_) | Body::Exit(_) | Body::Mark(_) => None,
        }
    }

    /// True for what somebody sent: only that may be dropped for want of capacity.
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
