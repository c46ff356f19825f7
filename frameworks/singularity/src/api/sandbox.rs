//! `/sandbox`: reads a task's files from its agent, for a caller that may read them there.

use std::net::SocketAddr;

use libprocess::{Node, http::Request};
use mesos_driver::access::Action;
use mesos_framework::{http::Answer, prelude::*};
use serde_json::{Value, json};

use super::{history::find_task, number, refusal};
use crate::{
    Singularity,
    entry::TaskRecord,
    model::{conflict, ensure},
};

const MAX_READ_BYTES: u64 = 64 << 10;

/// The sandbox's path in the agent's `/files`.
pub(super) fn directory(task: &TaskRecord, step: &Step) -> Option<String> {
    Some(format!("/frameworks/{}/executors/{}/runs/latest", step.framework_id()?, task.id))
}

pub(super) fn answer(
    scheduler: &Singularity,
    call: &Call<'_>,
    id: &str,
    verb: &str,
    step: &Step,
) -> Result<Answer<Singularity>, ApiError> {
    let task = find_task(scheduler, call, id, step)?;
    call.approver.check_in(Action::AccessSandboxes, Some(&task.scope.role), &task.scope.user)?;
    let root =
        directory(task, step).ok_or_else(|| ApiError::new(503, "Singularity has not subscribed yet; retry shortly"))?;
    let agent: Option<SocketAddr> = task.agent_address.as_ref().and_then(|address| address.parse().ok());
    let agent = agent.ok_or_else(|| conflict("the address of the task's agent is unknown"))?;

    let given = call.query("path").unwrap_or_default().replace("$TASK_ID", id);
    let parts =
        Vec::from_iter(given.strip_prefix(&root).unwrap_or(&given).split('/').filter(|part| !matches!(*part, "" | ".")));
    ensure(!parts.contains(&".."), "path: it must stay within the sandbox")?;
    let relative = parts.join("/");
    let mut request = Request::get(&format!("/files/{verb}"));
    request.query.insert("path".into(), format!("{root}/{relative}"));
    let is_read = verb == "read";
    if is_read {
        // Without an offset, the agent reports the file's size.
        let offset = number(call, "offset")?.map_or("-1".to_owned(), |offset| offset.to_string());
        request.query.insert("offset".into(), offset);
        request
            .query
            .insert("length".into(), number(call, "length")?.unwrap_or(MAX_READ_BYTES).min(MAX_READ_BYTES).to_string());
    }
    let host = task.site.location.hostname().to_owned();
    let respond = move |result: Result<Value, ApiError>, _: &mut Singularity, call: &Call<'_>, _: &mut Step| {
        let view = result
            .map(|body| if is_read { chunk(&body, call.query("grep")) } else { listing(&body, &root, &relative, &host) });
        Answer::Now(view.map_or_else(refusal, |view| Response::json(&view)))
    };
    Ok(Answer::later(move |node| fetch(node, agent, request), respond))
}

async fn fetch(node: Node, agent: SocketAddr, request: Request) -> Result<Value, ApiError> {
    let response = node.fetch(agent, request, secs(10)).await;
    let response = response.map_err(|error| ApiError::new(502, format!("the agent at {agent} did not respond: {error}")))?;
    match response.status {
        200 => serde_json::from_slice(&response.body)
            .map_err(|error| ApiError::new(502, format!("the agent sent no JSON: {error}"))),
        404 => Err(ApiError::not_found(
            "there is no such file, or the sandbox is gone; `mesos logs` also reads archived output",
        )),
        status => {
            Err(ApiError::new(status, format!("the agent answered: {:.500}", String::from_utf8_lossy(&response.body))))
        }
    }
}

/// `grep` is literal text.
fn chunk(body: &Value, grep: Option<&str>) -> Value {
    let (data, offset) = (body["data"].as_str().unwrap_or_default(), body["offset"].as_u64().unwrap_or(0));
    let next = body["next_offset"].as_u64().unwrap_or(offset + data.len() as u64);
    let lines = data.split_inclusive('\n').filter(|line| line.contains(grep.unwrap_or_default()));
    json!({ "data": lines.collect::<String>(), "offset": offset, "nextOffset": next })
}

fn listing(body: &Value, root: &str, relative: &str, host: &str) -> Value {
    let file = |file: &Value| {
        let name = file["path"].as_str().and_then(|path| path.rsplit('/').next());
        json!({ "name": name, "mtime": file["mtime"], "size": file["size"], "mode": file["mode"] })
    };
    let files = Vec::from_iter(body.as_array().into_iter().flatten().map(file));
    json!({ "files": files, "fullPathToRoot": root, "currentDirectory": relative, "agentHostname": host, "slaveHostname": host })
}
