//! The layouts that a peer has declared, and whether this node's types can read them.

use std::{net::SocketAddr, sync::Arc};

use libprocess_wire::{
    WireType,
    layout::{Layout, LayoutError},
};
use parking_lot::Mutex;

use super::Unexpected;

/// Limits on one peer's layouts. They include replaced ones, which open channels may still hold.
const LAYOUTS_MAX: usize = 4096;
const BYTES_MAX: usize = 4 << 20;

/// The layout of one version of a peer's message type.
pub(super) struct PeerLayout {
    peer: SocketAddr,
    protocol: String,
    version: u16,
    /// `None` if the peer cannot trace the type.
    layout: Option<Arc<Layout>>,
    /// The result for each local type that it was compared with.
    results: Mutex<Vec<(&'static WireType, Result<(), LayoutError>)>>,
}

impl PeerLayout {
    /// Checks that `reader` can read the peer's messages. The first refusal is logged.
    pub(super) fn check(&self, reader: &'static WireType) -> Result<(), LayoutError> {
        let mut results = self.results.lock();
        if let Some((_, result)) = results.iter().find(|(compared, _)| std::ptr::eq(*compared, reader)) {
            return result.clone();
        }
        let result = reader.check_sent(self.version, self.layout.as_deref());
        if let Err(error) = &result {
            tracing::warn!(peer = %self.peer, "refusing messages: {error}");
        }
        results.push((reader, result.clone()));
        result
    }

    fn is_of(&self, protocol: &str, version: u16) -> bool {
        self.version == version && self.protocol == protocol
    }
}

#[derive(Default)]
pub(super) struct PeerLayouts {
    /// The latest declaration is last.
    declared: Vec<Arc<PeerLayout>>,
    bytes: usize,
}

impl PeerLayouts {
    pub(super) fn declare(
        &mut self,
        peer: SocketAddr,
        protocol: String,
        version: u16,
        text: Option<&str>,
    ) -> Result<(), Unexpected> {
        let layout = text.map(Layout::parse).transpose().map_err(|_| Unexpected("malformed layout"))?;
        // Each new link repeats the declarations.
        if let Some(at) = self.declared.iter().position(|known| known.is_of(&protocol, version) && known.layout == layout) {
            self.declared[at..].rotate_left(1);
            return Ok(());
        }
        self.bytes += text.map_or(0, str::len);
        if self.declared.len() >= LAYOUTS_MAX || self.bytes > BYTES_MAX {
            return Err(Unexpected("too many layouts"));
        }
        self.declared.push(Arc::new(PeerLayout { peer, protocol, version, layout, results: Mutex::default() }));
        Ok(())
    }

    /// The layout for a channel that opens now. A peer of an earlier release declares none.
    pub(super) fn latest(&self, protocol: &str, version: u16) -> Option<Arc<PeerLayout>> {
        self.declared.iter().rfind(|known| known.is_of(protocol, version)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declarations_are_bounded() {
        let peer = SocketAddr::from(([10, 0, 0, 1], 1));
        let mut layouts = PeerLayouts::default();
        assert!(layouts.declare(peer, "a".to_owned(), 1, Some("nonsense")).is_err());
        let text = format!("layout 1 of a version 1 is {}\n", "x".repeat(50_000));
        let mut declare = |version| layouts.declare(peer, "a".to_owned(), version, Some(&text));
        assert!((0..100).all(|_| declare(1).is_ok()), "a repeated declaration is free");
        assert!((0..100).any(|version| declare(version).is_err()));
    }
}
