//! The commands that take any workload: `mesos deploy`, `list`, `status NAME`, `why NAME` and `logs NAME`.

pub(crate) mod deploy;
pub(crate) mod details;
pub(crate) mod list;
pub(crate) mod logs;
