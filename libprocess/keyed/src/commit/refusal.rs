//! The error that returns a commit's reply to its actor.

use std::{
    fmt,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use libprocess::{journal::JournalError, prelude::*};

use crate::{awake::Awake, errors::StoreError};

/// [`commit_and_reply`](crate::CommitContext::commit_and_reply) has failed. If the caller gets a reply now, nothing of the commit
/// was stored.
pub struct CommitError<T: Send + 'static> {
    pub(super) reply: Reply<T>,
    pub(super) cause: JournalError,
    pub(super) awake: Option<Arc<Awake>>,
}

/// Why a commit has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommitErrorKind {
    /// The commit has messages, and earlier ones pile up. It can succeed later.
    Overloaded,
    /// The commit adds data, and a volume is full.
    StorageFull,
    /// The commit, or the key with it, exceeds a limit. If the key has [`Durable::compact`](libprocess::Durable::compact), its
    /// events may have been applied to find that out. Do not reply from the actor's state then; it restarts after this handler.
    TooLarge,
    /// A mistake in the program, damaged data, or a change of the leader.
    Other,
}

impl<T: Send + 'static> CommitError<T> {
    /// The cause.
    pub fn kind(&self) -> CommitErrorKind {
        match StoreError::inside(&self.cause) {
            Some(StoreError::OutboxFull(_) | StoreError::Congested) => CommitErrorKind::Overloaded,
            Some(StoreError::StorageFull { .. }) => CommitErrorKind::StorageFull,
            Some(
                StoreError::HistoryFull
                | StoreError::WriteTooLarge(_)
                | StoreError::TooManyMessages(_)
                | StoreError::TooManyItems(_)
                | StoreError::ItemTooLarge(_)
                | StoreError::TooManyReminders,
            ) => CommitErrorKind::TooLarge,
            _ => CommitErrorKind::Other,
        }
    }

    /// The reply, to tell the caller in the program's own terms.
    pub fn into_reply(self) -> Reply<T> {
        self.reply
    }

    /// For `Overloaded` and `StorageFull`, gives the caller [`AskError::Full`], which is status 429 over HTTP. That says that the
    /// call has had no effect, so use it only if the handler has done nothing else.
    ///
    /// # Errors
    /// The other kinds, so that `?` fails the actor.
    pub fn push_back(self) -> Result<(), JournalError> {
        if !StoreError::inside(&self.cause).is_some_and(StoreError::is_temporary) {
            self.reply.refuse(AskError::HandlerFailed);
            return Err(self.cause);
        }
        if let Some(awake) = &self.awake {
            awake.refusals.fetch_add(1, Relaxed);
            awake.is_pushed_back.store(false, Relaxed);
        }
        self.reply.refuse(AskError::Full);
        Ok(())
    }
}

impl<T: Send + 'static> fmt::Debug for CommitError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CommitError").field(&self.cause).finish()
    }
}

impl<T: Send + 'static> fmt::Display for CommitError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.cause.fmt(f)
    }
}

impl<T: Send + 'static> std::error::Error for CommitError<T> {}
