//! The versions and layouts of the user's events and messages, which this crate handles as bytes.

use std::{collections::BTreeSet, fmt, sync::Arc};

use libprocess::wire::internal::{EncodedReply, WireTypeInternal, relay};
use libprocess::{
    WireType,
    prelude::*,
    wire::internal::layout::{Layout, LayoutError},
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
}

impl Types {
    pub(crate) fn versions(self) -> Versions {
        Versions { event: self.event.version(), message: self.message.version() }
    }
}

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
}

fn layout_text(wire: &WireType) -> Option<&str> {
    wire.layout().ok().map(|layout| layout.text())
}

impl Format {
    pub(crate) fn of(wire: &WireType) -> Format {
        Format { version: wire.version(), name: wire.name().to_owned(), layout: layout_text(wire).map(str::to_owned) }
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
        let Format { version, name, layout } = self;
        if name != reader.name() {
            return Err(FormatError::OtherStoredType { stored: name.clone(), own: reader.name() });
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
        let [event, message] =
            [&self.events, &self.reminders].map(|formats| formats.last().map_or(0, |format| format.version));
        Versions { event, message }
    }

    pub(crate) fn check(&self, types: Types) -> Result<(), FormatError> {
        for format in &self.events {
            format.check_stored(types.event)?;
        }
        for format in &self.reminders {
            format.check_stored(types.message).map_err(|cause| FormatError::InMessage(cause.into()))?;
        }
        Ok(())
    }
}
