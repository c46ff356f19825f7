//! Durable actors that are addressed by key, and survive the loss of their host. The guide is `docs/keyed-actors.md`.
//!
//! ```text
//!   Pid ─▶ router ─▶ owner of the partition ─▶ the key's actor
//!                          │      ▲──── persist, reply ───┘
//!                          ▼
//!                     Raft replica ─▶ two more instances
//! ```
//!
//! Each node opens a [`Site`], and starts each type with [`Keyed`]. A type's *host* actor exchanges reports with the other
//! instances, places the replicas, and starts an *owner* for each partition that it leads.

mod awake;
mod backup;
mod browse;
mod budget;
mod commit;
mod config;
mod context;
#[doc(hidden)]
pub mod data_versions;
mod erasure;
mod errors;
mod formats;
mod gate;
mod host;
mod http;
mod json;
mod keyed;
mod keys;
mod metrics;
mod name;
mod needs;
mod owner;
mod pacing;
mod protocol;
mod removed;
mod router;
mod site;
mod state;
mod stream;
mod tags;
#[cfg(test)]
mod tests;

pub use browse::{ExportPage, KeyPage, KeySummary};
pub use commit::{Commit, CommitContext, CommitError, CommitErrorKind};
pub use config::{Config, SiteConfig};
pub use context::KeyedContext;
pub use keyed::Keyed;
pub use keys::{CallError, Keys};
pub use name::KeyedName;
#[doc(hidden)]
pub use needs::Needs;
pub use removed::DeleteTypeError;
pub use site::Site;
pub use stream::{
    Followed, Follower, Gap, Position, Projection, StreamChange, StreamConfig, StreamError, StreamItem, StreamPage,
};
