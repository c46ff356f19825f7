//! The batch executor: runs many short commands of one job, without a container for each.

pub mod output;
pub mod protocol;
