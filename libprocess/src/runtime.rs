//! The first layer: actors, mailboxes and supervisors on one node, and the threads, clocks and files that they run on.

pub(crate) mod actor;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod advice;
pub mod backoff;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod collections;
pub(crate) mod current;
pub(crate) mod engine;
pub mod logging;
pub(crate) mod mailbox;
pub mod metrics;
pub(crate) mod observers;
pub mod os;
pub(crate) mod panics;
pub mod pool;
pub(crate) mod role;
pub mod router;
pub(crate) mod supervisor;
pub(crate) mod sync;
