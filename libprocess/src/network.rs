//! The second layer: connections between nodes, and the keys that authenticate them.

pub mod keys;
pub mod proxy;
pub(crate) mod relay;
pub mod reliable;
pub(crate) mod transport;

/// The name of the actor that takes HTTP requests, inspection requests and relay claims from other nodes.
pub(crate) const FETCHER: &str = "http";
