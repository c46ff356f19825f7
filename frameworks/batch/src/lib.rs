//! Batch jobs, arrays and gangs, on the framework library.
//!
//! A job's Mesos tasks are *slots* of one executor on each agent. The executors pull the job's commands in batches, so a short
//! command costs one process and no Mesos task.
//!
//! Start reading at `scheduler.rs`. `job.rs` has a job's life cycle, and `job/reports.rs` its exchange with the executors.

#![warn(clippy::needless_for_each)]

mod api;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod commands;
mod fair_share;
mod input;
mod job;
mod mail;
pub mod model;
mod outputs;
mod progress;
mod prospects;
mod scheduler;
mod storage;
#[cfg(test)]
mod tests;
mod ui;
mod usage;

use futures_util::future::LocalBoxFuture;
use libprocess::{Exit, Node, Pid};
use mesos_framework::Settings;
pub use scheduler::{Batch, Config};

/// The default HTTP port.
pub const PORT: u16 = 7070;

/// Starts the scheduler. Calling this, instead of the generic function, compiles its actors with this crate's optimisation
/// level and not the caller's.
#[inline(never)]
pub fn start(node: Node, masters: String, settings: Settings, config: Config) -> LocalBoxFuture<'static, Result<Pid, Exit>> {
    Box::pin(async move { mesos_framework::start::<Batch>(&node, &masters, settings, config).await })
}
