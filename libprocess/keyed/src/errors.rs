//! Why stored data cannot be read or written.

use std::{io, sync::Arc};

use libprocess::{RoundTripError, WireType, codec::CodecError, hosted, journal::JournalError};

use crate::{
    budget::Limit,
    commit::MAX_SENDS,
    config::{MAX_KEY_BYTES, MAX_VALUE_BYTES},
    state::{MAX_HISTORY_BYTES, MAX_REMINDERS, mail::Count},
    stream::{MAX_APPENDS, MAX_ITEM_BYTES, StreamError},
};

/// A row is not what this crate has written.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Damage {
    #[error("a row has an invalid key")]
    Key,
    #[error("a row is missing")]
    Missing,
    #[error("a key's events are damaged; restore a backup")]
    Events,
    #[error("a reminder is damaged: {0}")]
    Reminder(CodecError),
    #[error("a stored message or reply is damaged: {0}")]
    Mail(CodecError),
    #[error("a stream is damaged ({0}); restore a backup")]
    Stream(CodecError),
    #[error("a snapshot is damaged: {0}")]
    Snapshot(CodecError),
}

/// For `StateMachine`, whose released methods fail with a text.
impl From<Damage> for String {
    fn from(damage: Damage) -> String {
        damage.to_string()
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(transparent)]
    Table(#[from] io::Error),
    #[error(transparent)]
    Damaged(#[from] Damage),
}

/// Why an actor's write, or the recovery of its events, has failed. Actors get it inside [`JournalError::Disk`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    #[error(
        "the partition's outbox has reached its limit of {} messages or {} MiB; see why they wait with `mesos partitions`, and \
         try again later",
        .0.rows,
        .0.bytes >> 20
    )]
    OutboxFull(Count),
    #[error("earlier stored messages pile up at a partition that they lead to; see `mesos partitions`, and try again later")]
    Congested,
    #[error("{}{}", .limit.explain(), explain_receipts(*.receipt_bytes))]
    StorageFull {
        limit: Limit,
        /// What the partition's idempotency keys take, if that is much.
        receipt_bytes: Option<u64>,
    },
    #[error(
        "the key's events would exceed {MAX_HISTORY_BYTES} bytes; implement Durable::compact, or split the data over keys"
    )]
    HistoryFull,
    #[error("a write has {0} bytes, and the limit is {MAX_VALUE_BYTES}; split the data over keys")]
    WriteTooLarge(usize),
    #[error("a commit has {0} messages, and the limit is {MAX_SENDS}; send them in steps")]
    TooManyMessages(usize),
    #[error("a commit has {0} items, and the limit is {MAX_APPENDS}; append them in steps")]
    TooManyItems(usize),
    #[error("an item has {0} bytes, and the limit is {MAX_ITEM_BYTES}; split it")]
    ItemTooLarge(usize),
    #[error("the keyed type {0} has no streams; start it with Config::stream, and finish any update that adds that")]
    NoStreams(Arc<str>),
    #[error("the streams of this type hold {expected:?}, not {given:?}; use that type")]
    WrongItemType { expected: &'static WireType, given: &'static WireType },
    /// With the conversion's explanation.
    #[error("item {0} cannot be converted for this reader: {1}; upgrade the reader")]
    UnconvertedItem(u64, String),
    #[error("cannot read the stream: {0}")]
    Unread(ReadError),
    #[error(transparent)]
    Undecoded(StreamError),
    #[error("a key may have {MAX_REMINDERS} reminders; cancel one first")]
    TooManyReminders,
    #[error("a reminder's name has {0} bytes; shorten it to {MAX_KEY_BYTES}")]
    LongReminderName(usize),
    #[error("a key of {type_name} has {bytes} bytes; shorten it to {MAX_KEY_BYTES}")]
    LongKey { type_name: Arc<str>, bytes: usize },
    #[error("this node has no keyed type {0:?}; call Keyed::start for it")]
    UnknownType(Arc<str>),
    #[error("{type_name} takes {expected:?}, not {given:?}; send that type")]
    WrongType { type_name: Arc<str>, expected: &'static WireType, given: &'static WireType },
    #[error("cannot encode the message: {0}")]
    Unencodable(CodecError),
    #[error(transparent)]
    Undecodable(RoundTripError),
    #[error("a reminder or a stored message cannot hold a Reply; use a message without one")]
    HoldsReply,
    #[error("a commit has at most one reply; send the others after it")]
    SecondReply,
    #[error(
        "a commit that forgets its key cannot add events, reminders or items; to reset the key instead, store an event for that"
    )]
    ForgetsAndAdds,
    /// With the conversion's explanation.
    #[error("cannot store {0:?} yet: {1}; upgrade all instances first")]
    Unconverted(&'static WireType, String),
    #[error("only a keyed actor has reminders and commits; start this one with Keyed::start")]
    NotKeyed,
    #[error(
        "stored messages and streams need the partition on disk; start all instances, with release 0.5.0 or later, and with volumes that \
         have the capacity for it"
    )]
    NotOnDisk,
    #[error("busy keys use all the memory for awake keys; raise the service's mem (without Mesos, memory_bytes)")]
    NoMemory,
    #[error("an earlier attempt of this call has taken effect")]
    Repeated,
    #[error("the key has events or reminders; to replace them, add --destroy-data")]
    Occupied,
    #[error("the key's stored data is damaged; restore a backup")]
    Damaged,
    #[error("this node no longer owns the key; a write may still take effect")]
    Deposed,
}

pub(crate) fn explain_receipts(bytes: Option<u64>) -> String {
    let Some(bytes) = bytes else { return String::new() };
    format!("; idempotency keys take {} KiB, so a lower Config::keep_idempotency_keys helps too", bytes >> 10)
}

impl StoreError {
    pub(crate) fn inside(error: &JournalError) -> Option<&StoreError> {
        let JournalError::Disk(error) = error else { return None };
        error.get_ref()?.downcast_ref()
    }

    /// Whether the same write can succeed later, without a change of the program.
    pub(crate) fn is_temporary(&self) -> bool {
        matches!(self, StoreError::OutboxFull(_) | StoreError::Congested | StoreError::StorageFull { .. })
    }
}

impl From<StoreError> for JournalError {
    fn from(error: StoreError) -> JournalError {
        io::Error::from(error).into()
    }
}

impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> io::Error {
        let kind = match error {
            StoreError::OutboxFull(_) | StoreError::Congested => io::ErrorKind::QuotaExceeded,
            StoreError::StorageFull { .. } => io::ErrorKind::StorageFull,
            StoreError::HistoryFull => hosted::HISTORY_FULL,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    }
}
