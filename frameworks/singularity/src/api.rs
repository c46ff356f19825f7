//! The REST API. As in Singularity, an error is plain text.

mod agent;
mod balancer;
pub(crate) mod change;
mod history;
mod machines;
mod requests;
mod sandbox;
mod state;
mod statistics;
mod tasks;

use mesos_driver::access::Action;
use mesos_framework::{http::Answer, prelude::*};
use serde_json::{Value, json};

use crate::{
    Singularity,
    entry::{By, Entry, Shared},
    machines::Kind,
    model::{conflict, read},
    ui, views,
    webhooks::WebhookType,
};

pub(crate) const ROUTES: &[(&str, &str)] = &[
    ("/singularity", "Leads to the web UI."),
    ("/singularity/api/requests", "Creates, lists and controls requests."),
    ("/singularity/api/deploys", "Starts, advances and cancels deploys."),
    ("/singularity/api/tasks", "Lists and kills active and pending tasks."),
    ("/singularity/api/history", "Ended tasks and deploys, and the changes of requests."),
    ("/singularity/api/track", "The state of a task or a run."),
    ("/singularity/api/sandbox", "The files of a task."),
    ("/singularity/api/agents", "Lists, freezes and decommissions agents."),
    ("/singularity/api/slaves", "The same, under the older name."),
    ("/singularity/api/racks", "Lists, freezes and decommissions racks."),
    ("/singularity/api/webhooks", "Lists, adds and removes webhooks."),
    ("/singularity/api/state", "Counts of requests, tasks and agents."),
    ("/singularity/balancer", "The requests for the load balancer."),
    ("/singularity/ui-api", "Lists for the web UI."),
];

pub(crate) type Reply = Result<Value, ApiError>;

pub(crate) fn answer(scheduler: &mut Singularity, call: &Call<'_>, step: &mut Step) -> Answer<Singularity> {
    let answer = match (call.method, call.path) {
        ("GET", [_, "api", "sandbox", task, verb @ ("browse" | "read")]) => {
            sandbox::answer(scheduler, call, task, verb, step)
        }
        ("GET", [_, "api", "tasks", verb @ ("download" | "open")]) => {
            sandbox::download(scheduler, call, *verb == "open", step)
        }
        ("GET", [_, "api", "tasks", "task", task, "statistics"]) => statistics::answer(scheduler, call, task, step),
        _ => scheduler.on_request(call, step).map(Answer::Now),
    };
    answer.unwrap_or_else(|error| Answer::Now(refusal(error)))
}

fn refusal(error: ApiError) -> Response {
    let text = Response::text(error.to_string());
    Response { status: Response::from(error).status, ..text }
}

pub(crate) fn respond(scheduler: &mut Singularity, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
    let mut body = match (call.method, &call.path[1..]) {
        (_, ["api", "requests", path @ ..]) => requests::respond(scheduler, call, path, step)?,
        (_, ["api", "deploys", path @ ..]) => requests::respond_for_deploys(scheduler, call, path, step)?,
        (_, ["api", "tasks", path @ ..]) => tasks::respond(scheduler, call, path, step)?,
        (_, ["api", "agents" | "slaves", path @ ..]) => machines::respond(scheduler, call, Kind::Agent, path, step)?,
        (_, ["api", "racks", path @ ..]) => machines::respond(scheduler, call, Kind::Rack, path, step)?,
        (_, ["api", "webhooks", path @ ..]) => webhooks(scheduler, call, path, step)?,
        ("GET", ["api", "history", path @ ..]) => history::respond(scheduler, call, path, step)?,
        ("GET", ["api", "track", path @ ..]) => history::track(scheduler, call, path, step)?,
        ("GET", ["api", "state", path @ ..]) => state::respond(scheduler, call, path, step)?,
        ("GET", ["balancer"]) => balancer::apps(scheduler, call)?,
        ("GET", ["ui-api", path @ ..]) => return ui::respond(scheduler, call, path, step),
        ("GET", [] | ["ui", ..]) => {
            let mut response = Response { status: 302, ..Response::text("") };
            response.headers.insert("location".into(), "/".into());
            return Ok(response);
        }
        _ => return Err(unsupported(call)),
    };
    views::complete(&mut body);
    Ok(if body.is_null() { Response { status: 204, ..Response::text("") } } else { Response::json(&body) })
}

/// Clients take status 404 for a missing object, so a call that is not served has another.
fn unsupported(call: &Call<'_>) -> ApiError {
    let message = format!("{} {:.200} is unknown or not supported; see docs/singularity.md", call.method, call.request.path);
    ApiError::new(501, message)
}

fn webhooks(scheduler: &mut Singularity, call: &Call<'_>, path: &[&str], step: &mut Step) -> Reply {
    // Webhooks get the events of all roles, and their URLs may be secrets.
    call.approver.check_all(Action::Administer)?;
    let webhooks = &mut scheduler.shared.journal.webhooks;
    let (all, id) = (webhooks.table.rows().values(), call.query("webhookId").unwrap_or_default());
    Ok(match (call.method, path) {
        ("GET", []) => json!(Vec::from_iter(all)),
        ("GET", ["summary"]) => {
            all.map(|one| json!({ "webhook": one, "queueSize": webhooks.queued(&one.id).count() })).collect()
        }
        ("GET", [kind @ ("request" | "deploy" | "task")]) => {
            let is_of_kind = |own: WebhookType| own.to_string().eq_ignore_ascii_case(kind);
            let webhook = webhooks.table.get(id).filter(|webhook| webhook.r#type.is_some_and(is_of_kind));
            webhook.into_iter().flat_map(|webhook| webhooks.queued(&webhook.id)).cloned().collect()
        }
        ("POST", []) => {
            json!(if webhooks.add(read(&call.request.body)?, user(call), step)? { "CREATED" } else { "EXISTED" })
        }
        ("DELETE", []) => json!(if webhooks.remove(id, step) { "DELETED" } else { "DIDNT_EXIST" }),
        _ => return Err(unsupported(call)),
    })
}

fn user(call: &Call<'_>) -> Option<String> {
    let principal = call.request.principal.as_ref().map(ToString::to_string);
    principal.or_else(|| call.request.peer_principal().map(str::to_owned))
}

fn by(call: &Call<'_>, message: &Option<String>) -> By {
    By { user: user(call), message: message.clone().filter(|message| !message.is_empty()) }
}

/// A query parameter that is a number.
fn number(call: &Call<'_>, name: &str) -> Result<Option<u64>, ApiError> {
    let parsed = call.query(name).map(str::parse).transpose();
    parsed.map_err(|_| ApiError::bad_request(format!("{name}: write a whole number of 0 or more")))
}

pub(crate) fn visible<'a>(scheduler: &'a Singularity, call: &Call<'a>) -> impl Iterator<Item = &'a Entry> + use<'a> {
    let approver = call.approver;
    scheduler.entries.values().filter(move |entry| entry.is_visible(approver))
}

/// A hidden request looks like one that does not exist.
pub(crate) fn find<'a>(scheduler: &'a Singularity, call: &Call<'_>, id: &str) -> Result<&'a Entry, ApiError> {
    let entry = scheduler.entries.get(id).filter(|entry| entry.is_visible(call.approver));
    entry.ok_or_else(|| ApiError::not_found(format!("there is no request {id:.100?}")))
}

fn find_to_change<'a>(
    scheduler: &'a mut Singularity,
    call: &Call<'_>,
    id: &str,
) -> Result<(&'a mut Entry, &'a mut Shared), ApiError> {
    let entry = find(scheduler, call, id)?;
    entry.check_change(call.approver)?;
    if entry.record.state == crate::entry::State::Deleting && call.method != "DELETE" {
        return Err(conflict(format!("the request {id} is being deleted; retry when its tasks have ended")));
    }
    Ok(scheduler.change(id).expect("it was just found"))
}
