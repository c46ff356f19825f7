//! Host names in actors' addresses.

use futures_util::future::BoxFuture;
use libprocess_wire::{Address, AddressError};

use super::Node;
use crate::{cluster::membership::Seed, runtime::os::names::addresses_of};

impl Node {
    /// Parses an address. Of a host's addresses, it prefers the first in this node's IP version.
    pub(super) fn resolve(&self, text: String) -> BoxFuture<'_, Result<Address, AddressError>> {
        Box::pin(async move {
            let Some((actor, rest)) = text.split_once('@') else { return text.parse() };
            let (node, incarnation) = rest.split_at(rest.find('#').unwrap_or(rest.len()));
            let Ok(Seed::Host { name, port }) = node.parse() else { return text.parse() };
            let found = self.offload(move || addresses_of(&name, port)).await.flatten().unwrap_or_default();
            match found.iter().min_by_key(|found| found.is_ipv4() != self.address().is_ipv4()) {
                Some(node) => format!("{actor}@{node}{incarnation}").parse(),
                None => Err(AddressError::new(&text, "the host name cannot be resolved")),
            }
        })
    }
}
