//! The top layer: HTTP, identities, and the inspection of a running node.

#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod conditions;
pub mod http;
pub mod identity;
pub(crate) mod inspect;
pub mod spans;
pub mod ui;
