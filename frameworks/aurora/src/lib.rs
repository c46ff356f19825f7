//! Aurora: services, ad-hoc jobs and cron jobs behind Aurora's Thrift API, on the framework library.
//!
//! The library's `replicas` module places, restarts and updates a job's instances. This crate adds the model, the policy for
//! updates, quota, preemption and drains, and the API. The tasks run under the Thermos executor of `mesos-executors`.
//!
//! Start reading at `model/jobs.rs`. `scheduler.rs` has all jobs, `job.rs` one job, and `api.rs` lists the calls.

#![warn(clippy::needless_for_each)]

mod api;
mod hosts;
mod job;
mod launch;
mod model;
mod preemption;
mod quota;
mod scheduler;
mod storage;
#[cfg(test)]
mod tests;
mod ui;
mod validate;
mod wire;
mod workloads;

pub use scheduler::{Aurora, Config};

/// The default HTTP port.
pub const PORT: u16 = 8081;
