//! A task's typed result, which travels in its last status update.

use libprocess::Wire;
use mesos_protocol::{labels::StatusLabel, status::TaskStatus};

use crate::values::{Encoded, ValueError};

/// The agent stores the update, and resends it until the scheduler has committed it.
const MAX_BYTES: usize = 1 << 20;

/// The label with the layout of the result's type. Schedulers before 0.6.0 ignore it.
const LAYOUT_LABEL: &str = "mesos.result.layout";

#[derive(Debug, thiserror::Error)]
#[error("cannot return the task's result: {0}")]
pub struct ResultError(ValueError);

/// Adds a result to a status.
///
/// # Errors
/// The result is too large, or could not be decoded.
pub fn attach<T: Wire>(status: TaskStatus, result: &T) -> Result<TaskStatus, ResultError> {
    let Encoded { name, version, layout, bytes } = Encoded::new(result, MAX_BYTES).map_err(ResultError)?;
    let mut labels = status.labels.with(StatusLabel::Result.key(), format!("{name}/{version}"));
    if let Some(layout) = layout {
        labels = labels.with(LAYOUT_LABEL, layout);
    }
    Ok(TaskStatus { data: Some(bytes.into()), labels, ..status })
}

/// The result in a status, if it has one.
pub fn encoded(status: &TaskStatus) -> Option<Encoded> {
    let label = status.labels.get(StatusLabel::Result.key())?;
    let versioned = label.rsplit_once('/').and_then(|(name, version)| Some((name, version.parse().ok()?)));
    // No type has the name of a malformed label.
    let (name, version) = versioned.unwrap_or((label, 0));
    let layout = status.labels.get(LAYOUT_LABEL).map(str::to_owned);
    Some(Encoded { name: name.to_owned(), version, layout, bytes: status.data.as_deref()?.to_vec() })
}

/// The result that an executor has passed to `Driver::finish_with`, or `None` if this status has none.
///
/// An older version of `T` is converted with the `up` of its [conversions](Wire::conversions).
///
/// # Errors
/// The result has another type, or its type has changed and there is no conversion.
pub fn result_of<T: Wire>(status: &TaskStatus) -> Result<Option<T>, String> {
    let decoded = encoded(status).map(|result| result.decode()).transpose();
    decoded.map_err(|cause| format!("cannot read the result of {}: {cause}", status.task_id))
}

/// Whether the task has a result that this status lacks, as a reply to a reconciliation does.
pub fn is_missing(status: &TaskStatus) -> bool {
    status.data.is_none() && status.labels.get(StatusLabel::Result.key()).is_some()
}
