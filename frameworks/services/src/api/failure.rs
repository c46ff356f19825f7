//! The last failed task of a service, with the end of its output.

use mesos_driver::access::Action;
use mesos_framework::{http::Answer, internal::Excerpt, prelude::*, sandbox};
use serde_json::{Value, json};

use super::{deployers, find};
use crate::Services;

pub(crate) fn answer(
    services: &Services,
    call: &Call<'_>,
    stack: &str,
    service: &str,
    step: &Step,
) -> Result<Answer<Services>, ApiError> {
    let stack = find(services, call, stack)?;
    let unknown = || ApiError::not_found(format!("the stack {} has no service {service:.60?}", stack.name()));
    let Some(failure) = &stack.services.get(service).ok_or_else(unknown)?.last_failure else {
        return Ok(Answer::Now(Response::json(&Value::Null)));
    };
    let mut body = json!({ "task": failure.task, "message": failure.message, "output": null });
    let identity = &stack.state.identity;
    let may_read = call.approver.allows_in(Action::AccessSandboxes, Some(&identity.role), &identity.user)
        || deployers::is_own_failed_deploy(call, stack, failure.version);
    let (true, Some(agent), Some(framework)) = (may_read, failure.agent, step.framework_id()) else {
        return Ok(Answer::Now(Response::json(&body)));
    };
    let directory = sandbox::directory(framework, &failure.task);
    Ok(Answer::later(
        move |node| async move { Excerpt::read(&node, agent, &directory).await },
        move |output, _, _, _| {
            body["output"] = json!(output);
            Answer::Now(Response::json(&body))
        },
    ))
}
