//! Declares the layout of each message type once on a link, before the first channel that uses it.

use libprocess_wire::{Protocol, WireType};

use super::super::frame::{self, Control, LAYOUTS};

/// The type of an outgoing message.
#[derive(Clone, Copy)]
pub(crate) struct MessageType {
    pub(crate) protocol: Protocol,
    /// `None` if the sender gave only a protocol and bytes.
    pub(crate) wire: Option<&'static WireType>,
}

impl MessageType {
    #[inline]
    pub(crate) fn of(wire: &'static WireType) -> MessageType {
        MessageType { protocol: wire.protocol(), wire: Some(wire) }
    }

    /// The type, if it can be converted to an older version.
    #[inline]
    pub(crate) fn convertible(&self) -> Option<&'static WireType> {
        self.wire.filter(|wire| !wire.downs().is_empty())
    }
}

/// The type that was last declared for each protocol on the current link.
#[derive(Default)]
pub(super) struct SentLayouts(Vec<&'static WireType>);

impl SentLayouts {
    /// Appends the declaration of `wire`, unless the peer has it or its frame version is too old.
    pub(super) fn declare(&mut self, wire: Option<&'static WireType>, frame_version: u16, out: &mut Vec<u8>) {
        let Some(wire) = wire else { return };
        if frame_version < LAYOUTS || self.0.iter().any(|sent| std::ptr::eq(*sent, wire)) {
            return;
        }
        self.0.retain(|sent| sent.protocol() != wire.protocol());
        self.0.push(wire);
        let text = wire.layout().ok().map(|layout| layout.text().to_owned());
        // Cannot fail: a layout that would not fit in a frame counts as untraceable.
        let _ =
            frame::put_control(out, &Control::Layout { protocol: wire.name().to_owned(), version: wire.version(), text });
    }
}
