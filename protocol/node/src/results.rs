//! A task's typed result, which travels in its last status update.

use libprocess::{Wire, codec};
use mesos_protocol::{internal::labels::StatusLabel, status::TaskStatus};

/// The agent stores the update, and resends it until the scheduler has committed it.
const MAX_BYTES: usize = 1 << 20;

fn type_of<T: Wire>() -> String {
    format!("{}/{}", T::NAME, T::VERSION)
}

/// Adds a result to a status.
///
/// # Errors
/// The result is too large.
pub fn attach<T: Wire>(status: TaskStatus, result: &T) -> Result<TaskStatus, String> {
    let bytes = codec::encode(result).map_err(|error| format!("cannot encode the task's result: {error}"))?;
    if bytes.len() > MAX_BYTES {
        return Err(format!(
            "the task's result has {} bytes, and the limit is {MAX_BYTES}; write it to a file",
            bytes.len()
        ));
    }
    Ok(TaskStatus {
        data: Some(bytes.into()),
        labels: status.labels.with(StatusLabel::Result.key(), type_of::<T>()),
        ..status
    })
}

/// The result that an executor has passed to `Driver::finish_with`, or `None` if this status has none.
///
/// # Errors
/// The result has another type or version.
pub fn result_of<T: Wire>(status: &TaskStatus) -> Result<Option<T>, String> {
    let (Some(sent), Some(bytes)) = (status.labels.get(StatusLabel::Result.key()), &status.data) else { return Ok(None) };
    if sent != type_of::<T>() {
        return Err(format!("the result of {} is a {sent:.100}, not a {}", status.task_id, type_of::<T>()));
    }
    codec::decode(bytes).map(Some).map_err(|error| format!("cannot decode the result of {}: {error}", status.task_id))
}

/// Whether the task has a result that this status lacks, as a reply to a reconciliation does.
pub fn is_missing(status: &TaskStatus) -> bool {
    status.data.is_none() && status.labels.get(StatusLabel::Result.key()).is_some()
}
