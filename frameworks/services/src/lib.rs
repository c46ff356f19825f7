//! Stacks of stateless and stateful services, and a catalogue of packages, on the framework library.
//!
//! The library's `replicas` module places, updates and moves the instances. This crate adds the stack file, templates,
//! dependencies, hooks and the API.
//!
//! Start reading at `stack.rs`, the file format. `scheduler.rs` has all stacks, `deployment.rs` one stack, and `service.rs` one
//! service.

#![warn(clippy::needless_for_each)]

mod api;
mod catalogue;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod commands;
mod dcos;
mod deployment;
mod images;
pub mod model;
mod program;
mod recovery;
mod revision;
mod scheduler;
mod service;
mod stack;
mod storage;
mod template;
#[cfg(test)]
mod tests;
mod ui;
mod uploads;

pub use scheduler::Services;

/// The default HTTP port.
pub const PORT: u16 = 7080;
