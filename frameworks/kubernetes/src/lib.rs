//! The bridge between Kubernetes and Mesos. It presents each agent as a Node, and runs the pods that Kubernetes binds to
//! those Nodes as task groups.
//!
//! ```text
//!   API server ── watch.rs ──▶ pods.rs ── launch.rs ──▶ the library's launch queue ──▶ default executor
//!              ◀─ status.rs ── record.rs ◀── status updates ◀───────────────────────────┘
//!              ◀─ nodes.rs ◀── the master's list of agents
//!              ── kubelet.rs ──▶ agents, for `kubectl logs`, `exec`, `port-forward` and `top`
//!              ── cluster.rs ──▶ services.rs and claims.rs, which complete a launch
//!              ── host.rs, on each agent ──▶ the pod network, routes and DNS
//! ```
//!
//! The executor runs init containers, probes and restarts, so they go on without the bridge. Start reading at `bridge.rs`.

#![warn(clippy::needless_for_each)]

mod bridge;
mod claims;
mod client;
mod cluster;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod commands;
mod config;
mod host;
mod kubelet;
mod launch;
mod mappings;
mod model;
mod namespaces;
mod nodes;
mod pods;
mod quantity;
mod record;
mod services;
mod status;
mod subnets;
mod support;
#[cfg(test)]
mod tests;
mod watch;
mod worker;

pub use bridge::Kubernetes;
pub use config::Config;
