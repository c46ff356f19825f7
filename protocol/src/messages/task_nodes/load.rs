//! How a probe beside a task reads the load of one actor type.
//!
//! The probe writes the type's name to [`REQUEST_FILE`] in the sandbox. The task's node removes that file, and writes a [`Sample`]
//! to [`REPLY_FILE`] as JSON. Files need no rights and no route to the node, and work in every kind of container.

use serde::{Deserialize, Serialize};

/// Its number is the version of the exchange.
pub const REQUEST_FILE: &str = ".actors-load-1.request";

/// Its number is the version of the exchange.
pub const REPLY_FILE: &str = ".actors-load-1";

/// The figures of one node's actors of one type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The node's age.
    pub uptime_seconds: f64,
    /// Whether the node knows the type.
    pub has_type: bool,
    /// The messages in all their mailboxes.
    pub mailbox_length: u64,
    /// The age of the oldest of those.
    pub oldest_age_seconds: f64,
    /// Their total time in handlers.
    pub handler_seconds: f64,
    /// Their total restarts.
    pub restarts: u64,
}
