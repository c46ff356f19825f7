//! Errors of `tell`, `send` and `ask`.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A failed send. Contains the undelivered message.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.cause())]
pub enum TellError<M> {
    /// The mailbox or the flow-control window is full.
    Full(M),
    /// No actor has this name, or the pinned incarnation has exited.
    NoSuchActor(M),
    /// The receiver's node is unreachable or lost.
    ConnectionLost(M),
    /// The message exceeds the size limit.
    TooLarge(M),
    /// The receiver does not understand messages of this type.
    NotUnderstood(M),
    /// The receiver does not admit the sender, or a handler would wait for its own full mailbox.
    Refused(M),
}

impl<M> TellError<M> {
    /// Combines a cause and a message. Causes that apply only to requests become `ConnectionLost`.
    #[cold]
    pub fn new(cause: AskError, message: M) -> TellError<M> {
        match cause {
            AskError::Full => TellError::Full(message),
            AskError::NoSuchActor => TellError::NoSuchActor(message),
            AskError::TooLarge => TellError::TooLarge(message),
            AskError::NotUnderstood | AskError::Unanswered => TellError::NotUnderstood(message),
            AskError::Refused => TellError::Refused(message),
            AskError::TimedOut | AskError::ConnectionLost | AskError::HandlerFailed => TellError::ConnectionLost(message),
        }
    }

    /// Returns the undelivered message.
    pub fn into_inner(self) -> M {
        match self {
            TellError::Full(m)
            | TellError::NoSuchActor(m)
            | TellError::ConnectionLost(m)
            | TellError::TooLarge(m)
            | TellError::NotUnderstood(m)
            | TellError::Refused(m) => m,
        }
    }

    /// The cause as an [`AskError`].
    pub fn cause(&self) -> AskError {
        match self {
            TellError::Full(_) => AskError::Full,
            TellError::NoSuchActor(_) => AskError::NoSuchActor,
            TellError::ConnectionLost(_) => AskError::ConnectionLost,
            TellError::TooLarge(_) => AskError::TooLarge,
            TellError::NotUnderstood(_) => AskError::NotUnderstood,
            TellError::Refused(_) => AskError::Refused,
        }
    }
}

impl<M> fmt::Debug for TellError<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TellError({})", self.cause())
    }
}

/// Why a request failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum AskError {
    /// No reply came in time.
    #[error("the request timed out")]
    TimedOut,
    /// No actor has this name, or the pinned incarnation has exited.
    #[error("there is no such actor")]
    NoSuchActor,
    /// The receiver's node is unreachable or lost.
    #[error("the connection to its node is lost")]
    ConnectionLost,
    /// The actor failed or was killed while it held the request, or exited while a piped future did. Also if the actor passed
    /// the reply on to another one that did not handle it.
    #[error("the actor failed while it handled the message")]
    HandlerFailed,
    /// The actor dropped the request without a reply.
    #[error("the actor dropped the request without replying")]
    Unanswered,
    /// The mailbox or the table of pending requests is full.
    #[error("the mailbox is full")]
    Full,
    /// The receiver does not admit the caller, or is the caller's own actor. A warning in the log names the cause.
    #[error(
        "the actor does not admit this sender (wrong role or key, or clocks over a day apart), or it would await itself; \
         the log says which"
    )]
    Refused,
    /// The receiver does not accept this message type, or decoding failed.
    #[error("the message is not understood")]
    NotUnderstood,
    /// The request or reply exceeds the size limit, or the reply does not fit beside those that the caller has yet to read.
    #[error("the message is too large")]
    TooLarge,
}
