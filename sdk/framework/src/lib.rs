//! A library for highly available Mesos frameworks, on top of `mesos-driver`.
//!
//! A framework implements [`Framework`]: callbacks that change its state and do no I/O. They record their writes and effects in
//! a [`Step`]. The [`Host`] actor commits the writes to the masters' replicated log, and only then runs the effects.
//!
//! ```text
//!   election               every instance: competes for the lease, and forwards requests to the leader
//!   └ host                 the leader: passes requests, placements, updates and timers to the framework ◀──▶ driver
//!     └ the framework's own actors
//! ```
//!
//! | Module | Job |
//! |---|---|
//! | [`table`] | Typed values, the format version, and the store's limits |
//! | [`tasks`] | The record of launched tasks, and what a status update means |
//! | [`typed`] | Tasks that are actors of the same program, with a typed input and result |
//! | [`offers`] | The launch queue: order, fair sharing, gangs, task groups, and why a launch waits |
//! | [`http`] | Requests, errors and authorisation |
//! | [`replicas`] | Long-running instances: spreading, rolling updates, stable homes and drains |
//! | [`volumes`] | Persistent volumes |
//! | [`container`] | Images and volumes of a task's container |
//! | [`schedule`] | Cron expressions and time zones |
//! | [`history`] | Stored records of work that has ended, with a retention |
//! | [`fetch`] | HTTP requests to other servers, such as health checks and webhooks |
//! | [`sandbox`] | Reads the files of tasks from their agents |
//! | [`notify`] | Mail and other notifications, with retries |
//! | [`workloads`] | What `mesos list`, `status`, `why`, `logs` and `exec` show |
//! | [`preview`] | The response to a dry run |
//! | [`testing`] | Runs a framework without a cluster |

#![warn(clippy::needless_for_each)]

mod agents;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod capacity;
pub mod container;
#[doc(hidden)]
pub mod daemon;
mod descriptor;
mod fair_queue;
pub mod fetch;
mod framework;
pub mod history;
mod host;
pub mod http;
mod instance;
pub mod maintenance;
mod messages;
pub mod notify;
pub mod offers;
pub mod plan;
pub mod preview;
pub mod replicas;
pub mod sandbox;
pub mod schedule;
mod settings;
mod step;
pub mod table;
pub mod tasks;
pub mod testing;
mod timers;
pub mod typed;
mod ui;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod upload;
pub mod volumes;
pub mod workloads;

#[doc(inline)]
pub use capacity::Agent as ListedAgent;
pub use daemon::main;
pub use descriptor::Descriptor;
#[doc(hidden)]
pub use descriptor::LocalNeeds;
pub use framework::Framework;
pub use host::{Handle, Host, start};
pub use messages::Origin;
pub use settings::Settings;
pub use step::Step;
#[doc(hidden)]
pub use ui::SHARED_ASSETS;
pub(crate) use workloads::listing::list_workloads;

/// The types that most frameworks use.
///
/// ```
/// use mesos_framework::prelude::*;
///
/// assert_eq!(mins(2), secs(120));
/// assert!(Outcome::Finished.is_final());
/// ```
pub mod prelude {
    pub use libprocess::{
        http::Response,
        time::{millis, mins, secs},
    };
    pub use mesos_driver::placement::{Constraint, Needs};
    pub use mesos_protocol::{
        prelude::{AgentId, CommandInfo, Role, TaskId, TaskState, TaskStatus},
        task::TaskDraft,
    };

    pub use crate::{
        Descriptor, Framework, Step,
        http::{ApiError, Call},
        offers::{Demand, Placement},
        table::{LoadError, Snapshot, Table},
        tasks::{Outcome, Task},
        typed::{Assignment, Never, TaskError, TaskTypes, TypedTask},
    };
}

/// Compiles the guide's examples.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/writing-a-framework.md")]
mod manual {}
