//! The last failed task of a service, or the task of a run, with the end of its output.

use std::net::SocketAddr;

use mesos_driver::access::Action;
use mesos_framework::{
    http::Answer,
    prelude::*,
    sandbox::{self, Excerpt},
};
use serde_json::{Value, json};

use super::{deployers, find, runs::find_run};
use crate::{Services, deployment::Deployment, model::RunKind, service::runs::Run};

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
    let task = FailedTask { id: &failure.task, message: failure.message.as_deref(), agent: failure.agent };
    Ok(with_output(task, deployers::is_own_failed_deploy(call, stack, failure.version), call, stack, step))
}

pub(crate) fn of_run(
    services: &Services,
    call: &Call<'_>,
    stack: &str,
    id: &str,
    step: &Step,
) -> Result<Answer<Services>, ApiError> {
    let stack = find(services, call, stack)?;
    let Run { view, agent, .. } = find_run(services, stack, id)?;
    let Some(id) = &view.task else { return Ok(Answer::Now(Response::json(&Value::Null))) };
    let is_failed_hook = view.kind == RunKind::Release && view.failure.is_some();
    let is_own_deploy = is_failed_hook && deployers::is_own_failed_deploy(call, stack, view.revision);
    Ok(with_output(FailedTask { id, message: view.failure.as_deref(), agent: *agent }, is_own_deploy, call, stack, step))
}

struct FailedTask<'a> {
    id: &'a TaskId,
    message: Option<&'a str>,
    agent: Option<SocketAddr>,
}

/// A caller who may not read sandboxes gets only the output of their own failed deploy.
fn with_output(
    task: FailedTask<'_>,
    is_own_deploy: bool,
    call: &Call<'_>,
    stack: &Deployment,
    step: &Step,
) -> Answer<Services> {
    let mut body = json!({ "task": task.id, "message": task.message, "output": null });
    let identity = &stack.state.identity;
    let may_read = is_own_deploy || call.approver.allows_in(Action::AccessSandboxes, Some(&identity.role), &identity.user);
    let (true, Some(agent), Some(framework)) = (may_read, task.agent, step.framework_id()) else {
        return Answer::Now(Response::json(&body));
    };
    let directory = sandbox::directory(framework, task.id);
    Answer::later(
        move |node| async move { Excerpt::read(&node, agent, &directory).await },
        move |output, _, _, _| {
            body["output"] = json!(output);
            Answer::Now(Response::json(&body))
        },
    )
}
