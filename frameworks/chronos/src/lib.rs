//! Chronos: runs jobs on a schedule, or after other jobs. It is built on `mesos-framework`.
//!
//! ```text
//!   election               every instance: competes for the lease, and forwards requests to the leader
//!   └ chronos              the leader: applies requests, offers, updates and timers to the jobs ◀──▶ driver
//!     └ notifiers
//!       └ mail, webhook, slack, mattermost
//! ```
//!
//! Start reading at `framework.rs`. `job.rs` and `jobs.rs` hold the decisions, and do no I/O.

#![warn(clippy::needless_for_each)]

mod api;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod commands;
mod config;
mod definition;
mod framework;
mod history;
mod job;
mod jobs;
mod notify;
mod schedule;
mod storage;
mod time;

use libprocess::{Exit, Node, Pid};

pub use config::Config;
use definition::unknown_members;

/// The default HTTP port.
pub const PORT: u16 = 4400;

/// The response header that says why a manual run was skipped.
pub const SKIPPED_HEADER: &str = "x-chronos-skipped";

/// The response header with the due time of a manual run, which identifies the run in the job's history.
const DUE_HEADER: &str = "x-chronos-due";

/// Starts an instance on `node`, and returns its top actor. `masters` has the syntax of `--master`.
///
/// # Errors
/// A flag is invalid, or the node already runs a framework.
pub async fn start(node: &Node, masters: &str, mut config: Config) -> Result<Pid, Exit> {
    config.notify.channels(config.hostname.as_deref()).map_err(Exit::failed)?;
    // Authorisation needs the user of jobs that name none.
    config.user = config.user.or_else(mesos_driver::current_user);
    mesos_framework::start::<jobs::Jobs>(node, masters, config.settings(), config).await
}
