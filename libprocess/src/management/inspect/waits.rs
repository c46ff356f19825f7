//! Why actors are stuck. Each node reports its busy actors at `/inspect/waits`, and a [`Graph`] joins the reports.
//!
//! The commands, the master and the simulator all use this module, so they give the same explanation.

mod explanation;
mod graph;
mod report;
mod reported_conditions;

pub(crate) use self::report::{busy_actors, report};
pub use self::{
    explanation::{Cause, Explanation, Step},
    graph::Graph,
    report::{Report, Wait},
};
pub use crate::runtime::actor::awaited::Kind;

/// Where a node serves its [`Report`].
pub const ROUTE: &str = "/inspect/waits";

/// A cycle of waits counts as a deadlock once all its waits are this old. Nodes are not read at the same instant.
pub(crate) const DEADLOCK_MS: u64 = 1000;

/// A turn that lasts this long blocks its thread.
const BLOCKED_MS: u64 = 1000;
