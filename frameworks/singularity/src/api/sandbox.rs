//! `/sandbox`: reads a task's files from its agent, for a caller that may read them there.

use std::net::SocketAddr;

use libprocess::http::Request;
use mesos_driver::access::Action;
use mesos_framework::{http::Answer, prelude::*};
use serde_json::{Value, json};

use super::{agent, history::find_task, number, refusal};
use crate::{Singularity, entry::TaskRecord, model::ensure};

const MAX_READ_BYTES: u64 = 64 << 10;

/// The sandbox's path in the agent's `/files`.
pub(super) fn directory(task: &TaskRecord, step: &Step) -> Option<String> {
    Some(mesos_framework::sandbox::directory(step.framework_id()?, &task.id))
}

/// A path in a sandbox that the caller may read.
struct Target {
    agent: SocketAddr,
    host: String,
    root: String,
    relative: String,
}

impl Target {
    /// The path is the query parameter `path`.
    fn find(scheduler: &Singularity, call: &Call<'_>, id: &str, step: &Step) -> Result<Target, ApiError> {
        let task = find_task(scheduler, call, id, step)?;
        call.approver.check_in(Action::AccessSandboxes, Some(&task.scope.role), &task.scope.user)?;
        let root = directory(task, step).ok_or_else(agent::not_subscribed)?;
        let given = call.query("path").unwrap_or_default().replace("$TASK_ID", id);
        let parts =
            Vec::from_iter(given.strip_prefix(&root).unwrap_or(&given).split('/').filter(|part| !matches!(*part, "" | ".")));
        ensure(!parts.contains(&".."), "path: it must stay within the sandbox")?;
        let host = task.site.location.hostname().to_owned();
        Ok(Target { agent: agent::address(task)?, host, relative: parts.join("/"), root })
    }

    fn request(&self, verb: &str) -> Request {
        let mut request = Request::get(&format!("/files/{verb}"));
        request.query.insert("path".into(), format!("{}/{}", self.root, self.relative));
        request
    }
}

/// `/tasks/download` and `/tasks/open`. The agent is that of the task in the path, so that a caller cannot choose a host.
pub(super) fn download(
    scheduler: &Singularity,
    call: &Call<'_>,
    is_inline: bool,
    step: &Step,
) -> Result<Answer<Singularity>, ApiError> {
    let parts = Vec::from_iter(call.query("path").unwrap_or_default().splitn(8, '/'));
    let ["", "frameworks", _, "executors", id, "runs", "latest", _] = parts[..] else {
        return Err(ApiError::bad_request("path: write the fullPathToRoot of /sandbox/TASK/browse, a slash and the file"));
    };
    let target = Target::find(scheduler, call, id, step)?;
    let host = call.query("agentHostname").or(call.query("slaveHostname"));
    ensure(host.is_none_or(|host| host == target.host), format!("agentHostname: the task ran on {}", target.host))?;
    let respond = move |result: Result<Response, ApiError>, _: &mut Singularity, _: &Call<'_>, _: &mut Step| {
        let mut response = result.unwrap_or_else(refusal);
        if is_inline {
            // A browser must not run what a task has written.
            response.content_type = "text/plain; charset=utf-8".into();
            response.headers.remove("content-disposition");
        }
        Answer::Now(response)
    };
    Ok(Answer::later(move |node| mesos_framework::sandbox::stream(node, target.agent, target.request("download")), respond))
}

pub(super) fn answer(
    scheduler: &Singularity,
    call: &Call<'_>,
    id: &str,
    verb: &str,
    step: &Step,
) -> Result<Answer<Singularity>, ApiError> {
    let target = Target::find(scheduler, call, id, step)?;
    let mut request = target.request(verb);
    let Target { agent, host, root, relative } = target;
    let is_read = verb == "read";
    if is_read {
        // Without an offset, the agent reports the file's size.
        let offset = number(call, "offset")?.map_or("-1".to_owned(), |offset| offset.to_string());
        request.query.insert("offset".into(), offset);
        request
            .query
            .insert("length".into(), number(call, "length")?.unwrap_or(MAX_READ_BYTES).min(MAX_READ_BYTES).to_string());
    }
    let respond = move |result: Result<Value, ApiError>, _: &mut Singularity, call: &Call<'_>, _: &mut Step| {
        let view = result
            .map(|body| if is_read { chunk(&body, call.query("grep")) } else { listing(&body, &root, &relative, &host) });
        Answer::Now(view.map_or_else(refusal, |view| Response::json(&view)))
    };
    Ok(Answer::later(move |node| mesos_framework::sandbox::json(node, agent, request), respond))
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
