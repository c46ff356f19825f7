//! An event service on Kafka, and an example of actors that work together across nodes.
//!
//! ```text
//!   client ──HTTPS──▶ API node                     back-end node
//!                     api                          backend, a member of the service's group
//!                     └ handlers, a pool ─router─▶ └ sessions, a supervisor
//!                          │                         ├ writer-…  ──▶ ┐
//!                          └────────── PID ────────▶ ├ reader-…  ◀── ├ Kafka
//!                                                    └ watcher-… ◀── ┘
//! ```
//!
//! All that must outlive a crash is in Kafka or in the client's cookie. A session only buffers, so an API node replaces one that
//! does not answer. The API nodes encrypt and decrypt, and the back ends never see a payload or a key.
//!
//! Read `protocol.rs` first, then `api/calls.rs`, `backend.rs` and the sessions in `backend/`.

#![warn(clippy::needless_for_each)]

#[doc(hidden)]
pub mod api;
#[doc(hidden)]
pub mod backend;
pub mod client;
#[allow(missing_docs, reason = "only this workspace uses it")]
#[doc(hidden)]
pub mod commands;
mod cookie;
mod kafka;
mod keys;
mod log;
mod membership;
mod messages;
mod protocol;
#[cfg(test)]
mod tests;

pub use protocol::{Error, Event, MAX_BATCH_BYTES, MAX_BATCH_EVENTS, MAX_EVENT_BYTES, Payload};
