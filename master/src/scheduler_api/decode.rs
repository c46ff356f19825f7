//! Converts a request into a scheduler message.

use libprocess::http::{Request, Response};
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::ids::FrameworkId;
use mesos_protocol::messages::master_scheduler::ToMaster;
use mesos_protocol::task::TaskInfo;
use mesos_v1::offer::Operation;
use mesos_v1::scheduler::{Call, call};
use mesos_v1::task_status::{Reason, Source};
use mesos_v1::{Error, Message as _, TaskState, TaskStatus};

pub(super) struct Decoded {
    /// Missing only in a first SUBSCRIBE.
    pub(super) framework: Option<FrameworkId>,
    pub(super) message: ToMaster,
    /// TASK_ERROR for each task that was left out of `message`.
    pub(super) invalid_tasks: Vec<TaskStatus>,
}

pub(super) fn call(request: &Request) -> Result<Decoded, Response> {
    let call: Call = mesos_http::parse(request)?;
    let kind = call.r#type.ok_or_else(|| mesos_http::invalid("Expecting 'type' to be present"))?;
    if kind == call::Type::Unknown {
        return Err(Response::error(501, "The call type UNKNOWN is not implemented"));
    }
    let framework = call.framework_id.clone().and_then(|id| id.try_into().ok());
    let mut invalid_tasks = Vec::new();
    let message = match ToMaster::try_from(call) {
        // Schedulers expect TASK_ERROR for an invalid task, and many ignore the response to ACCEPT.
        Err(_) if kind == call::Type::Accept => {
            let mut call: Call = mesos_http::parse(request)?;
            if let Some(accept) = &mut call.accept {
                accept.operations.retain_mut(|operation| remove_invalid_tasks(operation, &mut invalid_tasks));
            }
            ToMaster::try_from(call)
        }
        converted => converted,
    };
    Ok(Decoded { framework, message: message.map_err(mesos_http::invalid)?, invalid_tasks })
}

/// Returns whether anything is left of the operation.
fn remove_invalid_tasks(operation: &mut Operation, statuses: &mut Vec<TaskStatus>) -> bool {
    let error_of = |task: &mesos_v1::TaskInfo| {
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

fn status(task: &mesos_v1::TaskInfo, reason: Reason, error: &Error) -> TaskStatus {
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
