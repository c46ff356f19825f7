//! The versions and layouts of the user's events and messages, which this crate handles as bytes.

use std::{collections::BTreeSet, fmt, sync::Arc};

use libprocess::wire::{EncodedReply, relay};
use libprocess::{
    WireType,
    prelude::*,
    wire::layout::{Layout, LayoutError},
};
use serde_bytes::ByteBuf;

/// A message without its reply.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Encoded {
    pub(crate) version: u16,
    pub(crate) bytes: Arc<ByteBuf>,
}

impl Encoded {
    pub(crate) fn new(version: u16, bytes: Vec<u8>) -> Self {
        Encoded { version, bytes: Arc::new(bytes.into()) }
    }

    /// Converts the message to `version`. The returned reply takes a value of that version, and passes it on to `reply`.
    pub(crate) fn transcode(
        &self,
        wire: &WireType,
        version: u16,
        reply: Option<EncodedReply>,
    ) -> (Option<Vec<u8>>, Option<EncodedReply>) {
        relay(reply, || {
            let current = wire.transcode(self.version, &self.bytes).ok()?;
            match wire.down_to(version) {
                Some(down) => (down.transcode)(&current).ok(),
                None => (version == wire.version()).then(|| current.into_owned()),
            }
        })
    }
}

impl fmt::Debug for Encoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Versions {
    pub(crate) event: u16,
    pub(crate) message: u16,
}

#[derive(Clone, Copy)]
pub(crate) struct Types {
    pub(crate) event: &'static WireType,
    pub(crate) message: &'static WireType,
    /// `None` if the type has no streams.
    pub(crate) item: Option<&'static WireType>,
}

impl Types {
    pub(crate) fn item_version(self) -> Option<u16> {
        self.item.map(WireType::version)
    }

    pub(crate) fn versions(self) -> Versions {
        Versions { event: self.event.version(), message: self.message.version() }
    }
}

/// The formats of streams' items are stored among those of events, with this before their names. So a release without streams
/// takes them for events of another type, and refuses to lead, open or restore the partition.
const ITEM_PREFIX: &str = "a stream of ";

/// One version of a type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Format {
    pub(crate) version: u16,
    name: String,
    /// `None` if it cannot be traced.
    layout: Option<String>,
}

/// Why a program cannot read a [`Format`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum FormatError {
    #[error("its actors take {own}, not {sent}; use that message type")]
    OtherSentType { sent: String, own: &'static str },
    #[error("{stored} is stored, but this program has {own}; restore the type's NAME")]
    OtherStoredType { stored: String, own: &'static str },
    #[error("{name} version {stored} is stored, but this program has {own}; run the newer program")]
    Newer { name: &'static str, stored: u16, own: u16 },
    #[error(transparent)]
    Layout(#[from] LayoutError),
    #[error("in a reminder or a stored message: {0}")]
    InMessage(Box<FormatError>),
    #[error("a stream of {0} is stored, but this program has none; start the type with Config::stream")]
    NoStreams(String),
    #[error("in a stream: {0}")]
    InStream(Box<FormatError>),
}

fn layout_text(wire: &WireType) -> Option<&str> {
    wire.layout().ok().map(|layout| layout.text())
}

impl Format {
    pub(crate) fn of(wire: &WireType) -> Format {
        Format { version: wire.version(), name: wire.name().to_owned(), layout: layout_text(wire).map(str::to_owned) }
    }

    /// See [`ITEM_PREFIX`].
    pub(crate) fn of_items(wire: &WireType) -> Format {
        Format { name: format!("{ITEM_PREFIX}{}", wire.name()), ..Format::of(wire) }
    }

    fn item_name(&self) -> Option<&str> {
        self.name.strip_prefix(ITEM_PREFIX)
    }

    pub(crate) fn describes_items(&self, wire: &WireType) -> bool {
        self.item_name() == Some(wire.name())
            && self.version == wire.version()
            && self.layout.as_deref() == layout_text(wire)
    }

    /// Identifies the format among the few that a partition stores.
    pub(crate) fn id_of(wire: &WireType) -> u32 {
        let mut hasher = crc32fast::Hasher::new_with_initial(wire.version().into());
        hasher.update(wire.name().as_bytes());
        hasher.update(layout_text(wire).unwrap_or_default().as_bytes());
        hasher.finalize()
    }

    pub(crate) fn describes(&self, wire: &WireType) -> bool {
        (&*self.name, self.version) == wire.protocol() && self.layout.as_deref() == layout_text(wire)
    }

    pub(crate) fn check_sent(&self, reader: &WireType) -> Result<(), FormatError> {
        if self.name != reader.name() {
            return Err(FormatError::OtherSentType { sent: self.name.clone(), own: reader.name() });
        }
        let layout = self.layout.as_deref().map(Layout::parse).transpose()?;
        Ok(reader.check_sent(self.version, layout.as_deref())?)
    }

    pub(crate) fn check_stored(&self, reader: &WireType) -> Result<(), FormatError> {
        let Format { version, layout, .. } = self;
        let name = self.item_name().unwrap_or(&self.name);
        if name != reader.name() {
            return Err(FormatError::OtherStoredType { stored: name.to_owned(), own: reader.name() });
        }
        if *version > reader.version() {
            return Err(FormatError::Newer { name: reader.name(), stored: *version, own: reader.version() });
        }
        let layouts = layout.as_deref().unwrap_or_default().parse()?;
        Ok(reader.check_stored(*version, &layouts)?)
    }
}

/// The formats of stored data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Formats {
    /// Also of the items in streams.
    pub(crate) events: BTreeSet<Format>,
    /// Also of the messages in the inbox.
    pub(crate) reminders: BTreeSet<Format>,
}

impl Formats {
    pub(crate) fn extend(&mut self, other: &Formats) {
        self.events.extend(other.events.iter().cloned());
        self.reminders.extend(other.reminders.iter().cloned());
    }

    pub(crate) fn newest(&self) -> Versions {
        let event = self.events.iter().rfind(|format| format.item_name().is_none());
        let [event, message] = [event, self.reminders.last()].map(|format| format.map_or(0, |format| format.version));
        Versions { event, message }
    }

    /// `None` if no stream has been stored.
    pub(crate) fn newest_item(&self) -> Option<u16> {
        Some(self.events.iter().rfind(|format| format.item_name().is_some())?.version)
    }

    pub(crate) fn check(&self, types: Types) -> Result<(), FormatError> {
        for format in &self.events {
            match (format.item_name(), types.item) {
                (None, _) => format.check_stored(types.event)?,
                (Some(_), Some(item)) => format.check_stored(item).map_err(|cause| FormatError::InStream(cause.into()))?,
                (Some(name), None) => return Err(FormatError::NoStreams(name.to_owned())),
            }
        }
        for format in &self.reminders {
            format.check_stored(types.message).map_err(|cause| FormatError::InMessage(cause.into()))?;
        }
        Ok(())
    }
}
