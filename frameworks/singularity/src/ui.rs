//! The Singularity section of the web UI, and the responses below `/singularity/ui-api`, which exist for it.

use libprocess::{
    ui::{Asset, Listing},
    ui_assets,
};
use mesos_framework::prelude::*;
use serde_json::{Value, json};

use crate::{
    Singularity, api,
    entry::{Entry, PendingType, Scope, State, TaskRecord},
    machines::{Kind, Machine},
    views::{self, Waiting},
    workloads,
};

pub(crate) const MAIN: &str = "singularity/main.js";

pub(crate) const ASSETS: &[Asset] = ui_assets![
    "singularity/actions.js",
    "singularity/common.js",
    "singularity/deploy.js",
    "singularity/forms.js",
    "singularity/list.js",
    "singularity/main.js",
    "singularity/request.js",
    "singularity/task.js",
];

pub(crate) fn respond(scheduler: &Singularity, call: &Call<'_>, path: &[&str], step: &Step) -> Result<Response, ApiError> {
    let journal = &scheduler.shared.journal;
    let sees = |scope: &Scope| call.approver.sees_workload(&scope.workload());
    let has_deploy = |id: &str| call.query("deploy").is_none_or(|wanted| wanted == id);
    let machines = |kind| scheduler.shared.machines.of(kind).iter().map(|(id, machine)| machine_row(id, machine));
    let rows: Vec<Value> = match path {
        ["agents"] => machines(Kind::Agent).collect(),
        ["racks"] => machines(Kind::Rack).collect(),
        ["requests"] => api::visible(scheduler, call).map(|entry| request_row(entry, step)).collect(),
        ["requests", id] => return Ok(Response::json(&request_row(api::find(scheduler, call, id)?, step))),
        // The history of a request outlasts it, so its lists are empty rather than missing.
        ["requests", id, "tasks"] => {
            let entry = api::find(scheduler, call, id).ok();
            let active = entry.iter().flat_map(|entry| entry.tasks.values()).filter(|task| has_deploy(&task.deploy_id));
            let waiting = entry.iter().flat_map(|entry| views::waiting(entry, step)).filter(|one| has_deploy(one.deploy_id));
            active.map(active_row).chain(waiting.map(waiting_row)).collect()
        }
        ["requests", id, "history"] => {
            journal.tasks.of(id).filter(|task| sees(&task.scope) && has_deploy(&task.deploy_id)).map(task_row).collect()
        }
        ["requests", id, "deploys"] => {
            journal.deploys.of(id).filter(|event| sees(&event.scope)).map(|event| deploy_row(&event.body)).collect()
        }
        ["requests", id, "changes"] => {
            journal.requests.of(id).filter(|event| sees(&event.scope)).map(|event| change_row(&event.body)).collect()
        }
        _ => return Err(call.no_route()),
    };
    Ok(match Listing::parse(call.request) {
        Ok(listing) => Response::json(&listing.page(rows)),
        Err(refusal) => refusal,
    })
}

/// A row's `state`, which is also the label of a filter: `TASK_RUNNING` becomes `running`.
fn words(name: &str) -> String {
    name.trim_start_matches("TASK_").replace('_', " ").to_lowercase()
}

fn request_row(entry: &Entry, step: &Step) -> Value {
    let request = &entry.record.definition;
    let reason = views::waiting(entry, step).into_iter().find_map(|waiting| waiting.reason);
    let healthy = entry.tasks.values().filter(|task| views::is_healthy(task)).count();
    let state = match entry.record.state {
        State::Active => workloads::state(entry, healthy).to_string(),
        other => words(&other.to_string()),
    };
    json!({
        "id": request.id,
        "type": request.kind(),
        "state": state,
        "instances": request.count(),
        "healthy": healthy,
        "activeDeploy": entry.active_deploy().map(|deploy| &deploy.id),
        "pendingDeploy": entry.pending_deploy().map(|deploy| &deploy.id),
        "owners": request.owners,
        "schedule": request.schedule.as_ref().or(request.quartz_schedule.as_ref()),
        "message": entry.record.balancer.error.as_deref().or(reason),
    })
}

fn task_row(task: &TaskRecord) -> Value {
    let last = task.updates.last();
    let cleanup = task.cleanup.as_ref().map(|cleanup| words(&cleanup.kind.to_string()));
    json!({
        "id": task.id,
        "instance": task.instance,
        "deploy": task.deploy_id,
        "run": task.run_id(),
        "isRun": task.run.is_some(),
        "state": words(last.map_or("TASK_LAUNCHED", |update| &update.state)),
        "message": cleanup.or(last.and_then(|update| update.message.clone())),
        "host": task.site.location.hostname(),
        "started": task.started_at,
        "updated": last.map(|update| update.timestamp),
    })
}

fn active_row(task: &TaskRecord) -> Value {
    let mut row = task_row(task);
    if task.is_healthy && task.cleanup.is_none() && task.run.is_none() {
        row["state"] = json!("healthy");
    } else if let (None, Some(check)) = (&task.cleanup, task.last_check()) {
        row["message"] = json!(check);
    }
    row
}

fn waiting_row(waiting: Waiting<'_>) -> Value {
    json!({
        "id": waiting.id(),
        "deploy": waiting.deploy_id,
        "run": waiting.run.and_then(|run| run.body.run_id.as_ref()),
        "state": "pending",
        "message": waiting.reason,
        "started": waiting.next_run_at,
        "canDrop": waiting.run.is_some_and(|run| run.kind != PendingType::TaskDone),
    })
}

fn deploy_row(ended: &Value) -> Value {
    let (marker, result) = (&ended["deployMarker"], &ended["deployResult"]);
    json!({
        "id": marker["deployId"],
        "state": result["deployState"].as_str().map(words),
        "message": result["message"].as_str().or(marker["message"].as_str()),
        "user": marker["user"],
        "time": marker["timestamp"],
    })
}

fn change_row(change: &Value) -> Value {
    json!({
        "event": change["eventType"].as_str().map(words),
        "instances": change["request"]["instances"],
        "message": change["message"],
        "user": change["user"],
        "time": change["createdAt"],
    })
}

fn machine_row(id: &str, machine: &Machine) -> Value {
    json!({
        "id": id,
        "host": machine.location.hostname(),
        "rack": machine.rack,
        "state": words(&machine.state().to_string()),
        "message": machine.current.by.message,
        "since": machine.current.timestamp,
    })
}
