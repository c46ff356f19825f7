//! `/tasks/task/ID/statistics`: a task's resource usage, as its agent measures it.

use libprocess::http::Request;
use mesos_driver::access::Action;
use mesos_framework::{http::Answer, prelude::*};
use serde_json::Value;

use super::{agent, refusal, tasks::find_active};
use crate::Singularity;

/// Singularity writes these as 0 if the agent's isolators do not measure them.
const ALWAYS_WRITTEN: &str = "cpusLimit cpusNrPeriods cpusNrThrottled cpusSystemTimeSecs cpusThrottledTimeSecs \
    cpusUserTimeSecs memAnonBytes memFileBytes memLimitBytes memMappedFileBytes memRssBytes memTotalBytes diskLimitBytes \
    diskUsedBytes";

pub(super) fn answer(
    scheduler: &Singularity,
    call: &Call<'_>,
    id: &str,
    step: &Step,
) -> Result<Answer<Singularity>, ApiError> {
    let (_, task) = find_active(scheduler, call, id, step)?;
    call.approver.check_in(Action::ViewContainers, Some(&task.scope.role), &task.scope.user)?;
    let agent = agent::address(task)?;
    let mut request = Request::get("/containers");
    request.query.insert("framework_id".into(), step.framework_id().ok_or_else(agent::not_subscribed)?.to_string());
    request.query.insert("executor_id".into(), id.to_owned());
    let respond = |result: Result<Value, ApiError>, _: &mut Singularity, _: &Call<'_>, _: &mut Step| {
        Answer::Now(result.and_then(|containers| view(&containers)).unwrap_or_else(refusal))
    };
    Ok(Answer::later(move |node| mesos_framework::sandbox::json(node, agent, request), respond))
}

fn view(containers: &Value) -> Result<Response, ApiError> {
    let statistics = containers[0]["statistics"].as_object();
    let statistics =
        statistics.ok_or_else(|| ApiError::not_found("the agent has no statistics of the task; retry when it runs"))?;
    let renamed = statistics.iter().map(|(name, value)| (camel_case(name), value.clone()));
    let zeros = ALWAYS_WRITTEN.split_whitespace().map(|name| (name.to_owned(), Value::from(0)));
    Ok(Response::json(&Value::Object(zeros.chain(renamed).collect())))
}

fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut joined = words.next().unwrap_or_default().to_owned();
    for (initial, rest) in words.filter_map(|word| word.split_at_checked(1)) {
        joined += &initial.to_ascii_uppercase();
        joined += rest;
    }
    joined
}
