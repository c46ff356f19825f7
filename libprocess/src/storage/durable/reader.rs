//! Reads a stored event as the current type: unchanged, converted, or not at all.

use std::{cell::Cell, collections::BTreeMap};

use libprocess_wire::{
    WireType,
    codec::{self, CodecError},
    layout::{LayoutError, Layouts},
};

use super::Durable;
use crate::{Wire, storage::journal::Stored};

thread_local! {
    /// Tells the default [`Durable::older`] from an actor's own, which may read any layout.
    static USED_DEFAULT: Cell<bool> = const { Cell::new(false) };
}

/// The default of [`Durable::older`].
pub(super) fn decode_unchanged<E: Wire>(bytes: &[u8]) -> Result<E, CodecError> {
    USED_DEFAULT.set(true);
    codec::decode(bytes)
}

pub(super) struct Reader<'a> {
    wire: &'static WireType,
    layouts: &'a Layouts,
    /// The result of comparing layouts, by version.
    checked: BTreeMap<u16, Result<(), LayoutError>>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(wire: &'static WireType, layouts: &'a Layouts) -> Self {
        Reader { wire, layouts, checked: BTreeMap::new() }
    }

    pub(super) fn check(&mut self, version: u16) -> Result<(), LayoutError> {
        self.checked.entry(version).or_insert_with(|| self.wire.check_stored(version, self.layouts)).clone()
    }

    pub(super) fn read<A: Durable>(&mut self, stored: &Stored) -> Result<A::Event, Box<dyn std::error::Error>> {
        let version = stored.version;
        let newest = self.wire.version();
        if version > newest {
            return Err(format!(
                "it has version {version}, but this program supports up to {newest}: run the newer program"
            )
            .into());
        }
        if self.wire.accepts(version) {
            self.check(version)?;
            return Ok(libprocess_wire::WireType::decode(version, &stored.bytes)?);
        }
        USED_DEFAULT.set(false);
        let event = A::older(version, &stored.bytes);
        if USED_DEFAULT.get() {
            self.check(version)?;
        }
        Ok(event?)
    }
}
