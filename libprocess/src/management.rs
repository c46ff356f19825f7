//! The top layer: HTTP, identities, and the inspection of a running node.

#[allow(missing_docs, reason = "internal")]
pub(crate) mod conditions;
pub mod http;
pub mod identity;
pub(crate) mod inspect;
pub mod spans;
pub mod ui;
