//! What the users of a key's stream see. The guide is `docs/keyed-streams.md`.

mod client;
mod config;
pub(crate) mod http;

use libprocess::{WireType, prelude::*, wire};
use serde_bytes::ByteBuf;

pub(crate) use self::config::{NamedProjection, ProjectionError, RawChange, Streams};
pub use self::{
    client::{Followed, Follower},
    config::{Projection, StreamChange, StreamConfig},
};
use crate::formats::Format;

pub(crate) const MAX_ITEM_BYTES: usize = 64 << 10;
/// In one commit.
pub(crate) const MAX_APPENDS: usize = 1024;
pub(crate) const MAX_PAGE_ITEMS: usize = 1000;

/// Where in a stream to start reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position(pub(crate) Start);

impl Position {
    /// At the oldest item that the stream still holds.
    pub const START: Position = Position(Start::Offset(0));

    /// Just after the item with this number, which the reader has seen. With 0, it has seen none.
    pub const fn after(number: u64) -> Position {
        Position(Start::After(number))
    }

    /// At the newest `count` items. With 0, a follower gets only later ones.
    pub const fn last(count: u64) -> Position {
        Position::before(u64::MAX, count)
    }

    /// At the `count` items that precede this number, for paging backwards. A page ends before that number.
    pub const fn before(number: u64, count: u64) -> Position {
        Position(Start::Before { number, count })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Start {
    /// After so many of the items that the stream holds.
    Offset(u64),
    After(u64),
    Before {
        number: u64,
        count: u64,
    },
}

/// An item of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamItem<I> {
    /// Higher than that of the key's earlier items, and never used again. The numbers may start anywhere, and may jump.
    pub number: u64,
    /// What was appended.
    pub value: I,
}

/// Why the items do not continue where their reader has stopped. They go on at the oldest one that the stream holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Gap {
    /// The next items were trimmed.
    Trimmed,
    /// The stream has never had the reader's last item, since it was deleted, or a restore has taken it back. Discard what you
    /// have read.
    Reset,
}

/// Consecutive items of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamPage<I> {
    /// Only for [`Position::after`].
    pub gap: Option<Gap>,
    /// There may be fewer than were asked for, because a page ends with the item that reaches 512 KiB.
    pub items: Vec<StreamItem<I>>,
    /// Where the next page starts.
    pub next: Position,
    /// Whether the stream had no later item.
    pub is_at_end: bool,
}

/// Why a stream cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The key's leader has not replied. `Full` means that there are too many readers.
    #[error("cannot read the stream: {0}")]
    Failed(AskError),
    /// The type has no streams, their items are of another type, or they are damaged. The text has the cause and the fix.
    #[error("cannot read the stream: {0}")]
    Refused(String),
}

/// To a key's owner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReadRequest {
    pub(crate) start: Start,
    pub(crate) limit: u32,
    /// For a follower, how long to wait for an item or a gap. Its page is smaller, and may lack the newest items.
    pub(crate) wait_ms: Option<u32>,
    /// Of the reader's type of items.
    pub(crate) version: u16,
    pub(crate) format_id: u32,
}

impl ReadRequest {
    pub(crate) fn new(wire: &WireType, start: Start, limit: usize) -> ReadRequest {
        let limit = limit.clamp(1, MAX_PAGE_ITEMS) as u32;
        ReadRequest { start, limit, wait_ms: None, version: wire.version(), format_id: Format::id_of(wire) }
    }
}

/// A [`StreamPage`] whose items are encoded.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RawPage {
    /// Of the items. `None` if it is the reader's own.
    pub(crate) format: Option<Format>,
    pub(crate) gap: Option<Gap>,
    pub(crate) items: Vec<(u64, ByteBuf)>,
    /// The number that the next page starts after.
    pub(crate) cursor: u64,
    pub(crate) is_at_end: bool,
}

impl RawPage {
    /// The version of the items, unless `reader` would misread them.
    fn version_for(&self, reader: &WireType) -> Result<u16, StreamError> {
        let Some(format) = &self.format else { return Ok(reader.version()) };
        format.check_stored(reader).map_err(|cause| StreamError::Refused(cause.to_string()))?;
        Ok(format.version)
    }

    pub(crate) fn decode<I: Wire>(self) -> Result<StreamPage<I>, StreamError> {
        let version = self.version_for(WireType::of::<I>())?;
        let mut items = Vec::with_capacity(self.items.len());
        for (number, bytes) in self.items {
            let value = wire::WireType::decode(version, &bytes);
            let value = value.map_err(|cause| StreamError::Refused(format!("item {number} cannot be decoded: {cause}")))?;
            items.push(StreamItem { number, value });
        }
        Ok(StreamPage { gap: self.gap, items, next: Position::after(self.cursor), is_at_end: self.is_at_end })
    }
}
