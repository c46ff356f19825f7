//! The bridge between Kubernetes and Mesos. It presents each agent as a Node, and runs the pods that Kubernetes binds to
//! those Nodes as task groups.
//!
//! ```text
//!   API server ── watch.rs ──▶ pods.rs ── launch.rs ──▶ the library's launch queue ──▶ default executor
//!              ◀─ status.rs ── record.rs ◀── status updates ◀───────────────────────────┘
//!              ◀─ nodes.rs ◀── the master's list of agents
//!              ── kubelet.rs ──▶ sandboxes, for `kubectl logs`
//! ```
//!
//! The executor runs init containers, probes and restarts, so they go on without the bridge. Start reading at `bridge.rs`.

#![warn(clippy::needless_for_each)]

mod bridge;
mod client;
mod config;
mod kubelet;
mod launch;
mod model;
mod namespaces;
mod nodes;
mod pods;
mod quantity;
mod record;
mod status;
mod support;
#[cfg(test)]
mod tests;
mod watch;
mod worker;

pub use bridge::Kubernetes;
pub use config::Config;
