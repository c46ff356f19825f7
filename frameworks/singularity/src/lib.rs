//! Singularity: services, workers and jobs behind Singularity's REST API, on the framework library.
//!
//! The library's `replicas` module places, replaces and rolls back the instances. This crate adds the model, the steps of a
//! deploy, health checks, and the API.
//!
//! Start reading at `model.rs`. `scheduler.rs` has all requests, and `entry.rs` one request with its deploys and tasks.

#![warn(clippy::needless_for_each)]

#[macro_use]
mod model;

mod api;
mod config;
mod entry;
mod journal;
mod machines;
mod reconciliation;
mod scheduler;
mod storage;
#[cfg(test)]
mod tests;
mod ui;
mod views;
mod webhooks;
mod workloads;

pub use config::Config;
pub use scheduler::Singularity;

/// The default HTTP port.
pub const PORT: u16 = 7099;
