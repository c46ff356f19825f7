//! Myriad: runs the NodeManagers of Hadoop YARN on Mesos, and scales them with demand.
//!
//! The library's `replicas` module places and restarts the NodeManagers. This crate polls the ResourceManager's REST API, and
//! sets each node's capacity there to what Mesos has allocated for it. YARN needs no plug-in.
//!
//! Start reading at `model.rs`. `poll.rs` has the control loop, which runs the policies in `capacity.rs`, `scaling.rs` and
//! `decommission.rs`.

#![warn(clippy::needless_for_each)]

mod api;
mod capacity;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod commands;
mod config;
mod decommission;
mod launch;
mod model;
mod poll;
mod scaling;
mod scheduler;
mod size;
#[cfg(test)]
mod tests;
mod views;
mod workloads;
mod yarn;

pub use config::Config;
pub use scheduler::Myriad;

/// The default HTTP port.
pub const PORT: u16 = 8192;
