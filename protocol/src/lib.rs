//! The data types that the Mesos crates share: ids, resources, tasks and messages.
//!
//! | Module | Holds |
//! |---|---|
//! | [`ids`] | names of agents, frameworks, tasks, executors, offers, containers, clusters; terms and update uuids |
//! | [`values`], [`resources`], [`attributes`], [`roles`] | what an agent has, who it is for, and the arithmetic on it |
//! | [`master`], [`agent`], [`framework`], [`task`], [`executor`], [`container`], [`checks`], [`offer`], [`constraints`], [`operation`], [`status`] | what the messages carry |
//! | [`units`], [`flags`] | durations and sizes as people write them in flags; flags of daemons without a command line |
//! | [`messages`] | one enum per link and direction: master–agent, master–scheduler, agent–executor |
//!
//! Invariants. Input from peers is validated during deserialization: every id, role, range and resource is valid, and a
//! resource collection is always merged and sorted. Arithmetic neither panics nor wraps. Nothing here depends on actors,
//! clocks, sockets or files. Variants are encoded by position, so new ones go at the end of an enum.

pub mod agent;
pub mod attributes;
pub mod checks;
pub mod constraints;
pub mod container;
pub mod executor;
#[cfg(feature = "flags")]
pub mod flags;
pub mod framework;
pub mod ids;
#[doc(hidden)]
pub mod images;
#[doc(hidden)]
pub mod labels;
pub mod master;
pub mod messages;
#[cfg(test)]
#[path = "../../libprocess/wire/src/mutations.rs"]
#[allow(dead_code, reason = "the packages that share it use a part each")]
mod mutations;
pub mod named;
pub mod offer;
pub mod operation;
pub mod resources;
pub mod roles;
mod secret_urls;
pub mod status;
pub mod task;
#[doc(hidden)]
pub mod ui;
pub mod units;
#[doc(hidden)]
pub mod uploads;
#[doc(hidden)]
pub mod usage;
pub mod values;

#[doc(hidden)]
pub use secret_urls::SecretUrl;

#[cfg(test)]
use libprocess_wire::codec; // where `mutations` looks for it

/// The most commonly used types.
pub mod prelude {
    pub use crate::agent::AgentInfo;
    pub use crate::attributes::Attributes;
    pub use crate::framework::FrameworkInfo;
    pub use crate::ids::{AgentId, ClusterId, ContainerId, ExecutorId, FrameworkId, OfferId, TaskId, Term, UpdateUuid};
    pub use crate::offer::{Filters, Offer};
    pub use crate::operation::Operation;
    pub use crate::resources::{Resource, ResourceQuantities, Resources};
    pub use crate::roles::Role;
    pub use crate::status::{Reason, Source, TaskState, TaskStatus};
    pub use crate::task::{CommandInfo, TaskInfo};
    pub use crate::values::{MiB, Scalar};
}
