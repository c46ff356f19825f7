//! The commands that take any workload, such as `mesos deploy`, `list`, `logs` and `stop`.

pub(crate) mod change;
pub(crate) mod deploy;
pub(crate) mod details;
pub(crate) mod list;
pub(crate) mod logs;
