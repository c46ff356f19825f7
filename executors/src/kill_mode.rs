//! How a task asks that its stop signal goes to its main process alone.

use mesos_protocol::task::TaskInfo;

/// A label of the task. With the value [`MAIN`], the command executor signals only the task's main process.
pub const LABEL: &str = "mesos.kill_mode";
/// The only value that has an effect.
pub const MAIN: &str = "main";
/// The script of a stack's scheduler of release 0.6.0 fails unless this variable is [`MAIN`].
pub(crate) const VARIABLE: &str = "MESOS_KILL_MODE";

pub(crate) fn is_main(task: &TaskInfo) -> bool {
    task.labels.get(LABEL) == Some(MAIN)
}
