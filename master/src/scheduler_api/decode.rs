//! Converts a request into a scheduler message.

use libprocess::http::{Request, Response};
use mesos_protocol::ids::FrameworkId;
use mesos_protocol::messages::master_scheduler::ToMaster;
use mesos_v1::TaskStatus;
use mesos_v1::scheduler::{Call, call};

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
            invalid_tasks = mesos_v1::convert::remove_invalid_tasks(&mut call);
            ToMaster::try_from(call)
        }
        converted => converted,
    };
    Ok(Decoded { framework, message: message.map_err(mesos_http::invalid)?, invalid_tasks })
}
