//! The modules of the web UI that masters and frameworks both serve.

/// The path and source of the web UI's navigation module, which masters and frameworks both serve.
pub const NAVIGATION: (&str, &str) = ("navigation.js", include_str!("../ui/navigation.js"));

/// The same for the module that follows the leading master.
pub const FAILOVER: (&str, &str) = ("failover.js", include_str!("../ui/failover.js"));

/// The same for the module that shows the actor nodes of tasks.
pub const TASK_NODES: (&str, &str) = ("task-nodes.js", include_str!("../ui/task-nodes.js"));
