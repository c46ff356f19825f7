//! Schedulers expect TASK_ERROR for an invalid task, and the other tasks of the call to start.

use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::task::TaskInfo;

use crate::offer::Operation;
use crate::scheduler::Call;
use crate::task_status::{Reason, Source};
use crate::{Error, Message as _, TaskState, TaskStatus};

/// Takes the tasks that cannot be converted out of an ACCEPT, and returns a TASK_ERROR for each.
pub fn remove_invalid_tasks(call: &mut Call) -> Vec<TaskStatus> {
    let mut statuses = Vec::new();
    if let Some(accept) = &mut call.accept {
        accept.operations.retain_mut(|operation| keep_valid_tasks(operation, &mut statuses));
    }
    statuses
}

/// Returns whether anything is left of the operation.
fn keep_valid_tasks(operation: &mut Operation, statuses: &mut Vec<TaskStatus>) -> bool {
    let error_of = |task: &crate::TaskInfo| {
        // Without an id there can be no status update, so the whole call fails.
        task.task_id.as_ref()?.value.as_ref()?;
        task.check().and_then(|()| TaskInfo::try_from(task.clone())).err()
    };
    if let Some(launch) = &mut operation.launch {
        launch.task_infos.retain(|task| {
            let error = error_of(task);
            statuses.extend(error.as_ref().map(|error| status(task, Reason::TaskInvalid, error)));
            error.is_none()
        });
        return !launch.task_infos.is_empty();
    }
    let Some(launch) = &operation.launch_group else { return true };
    let tasks = || launch.task_group.iter().flat_map(|group| &group.tasks);
    let executor =
        launch.executor.clone().and_then(|executor| executor.check().and_then(|()| ExecutorInfo::try_from(*executor)).err());
    let Some(error) = executor.map(|error| error.within("executor")).or_else(|| tasks().find_map(error_of)) else {
        return true;
    };
    statuses.extend(tasks().map(|task| status(task, Reason::TaskGroupInvalid, &error)));
    false
}

fn status(task: &crate::TaskInfo, reason: Reason, error: &Error) -> TaskStatus {
    TaskStatus {
        task_id: task.task_id.clone(),
        agent_id: task.agent_id.clone(),
        state: Some(TaskState::Error),
        source: Some(Source::Master),
        reason: Some(reason),
        message: Some(error.to_string()),
        ..TaskStatus::default()
    }
}
