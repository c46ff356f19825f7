//! The Aurora section of the web UI, and the responses below `/v1/ui`, which exist for it. Its actions use `/api`.

use libprocess::{
    ui::{Asset, Listing},
    ui_assets,
};
use mesos_framework::prelude::*;
use serde_json::{Value, json};

use crate::{
    Aurora,
    api::{
        queries::{configuration, find_tasks, summaries},
        updates::{self, Found},
    },
    model::*,
    quota::Amounts,
    validate,
    workloads::state,
};

pub(crate) const MAIN: &str = "aurora/main.js";

pub(crate) const ASSETS: &[Asset] = ui_assets![
    "aurora/actions.js",
    "aurora/common.js",
    "aurora/job.js",
    "aurora/list.js",
    "aurora/main.js",
    "aurora/update.js"
];

/// Aurora's client prints links of the form `/scheduler/ROLE/ENVIRONMENT/NAME/update/ID`, and shorter ones.
pub(crate) fn redirect(path: &[&str]) -> Response {
    let is_safe = path.iter().all(|segment| validate::name("", segment).is_ok());
    let page = match path {
        [role, environment, name, "update", id] if is_safe => format!("updates/{role}/{environment}/{name}/{id}"),
        [role, environment, name, ..] if is_safe => format!("jobs/{role}/{environment}/{name}"),
        [_, ..] if is_safe => format!("jobs?search={}", path.join("%2F")),
        _ => "jobs".to_owned(),
    };
    let mut response = Response { status: 307, ..Response::text("") };
    response.headers.insert("location".to_owned(), format!("/#/{page}"));
    response
}

pub(crate) fn respond(aurora: &Aurora, path: &[&str], call: &Call<'_>, step: &Step) -> Result<Response, ApiError> {
    let rows = match path {
        ["jobs"] => summaries(aurora, "", call.approver).iter().map(|summary| job_row(aurora, summary)).collect(),
        ["updates"] => updates::find(aurora, &JobUpdateQuery::default(), call.approver).iter().map(update_row).collect(),
        ["jobs", role, environment, name, rest @ ..] => {
            let key = JobKey { role: (*role).to_owned(), environment: (*environment).to_owned(), name: (*name).to_owned() };
            let tasks =
                || find_tasks(aurora, &TaskQuery { job_keys: [key.clone()].into(), ..TaskQuery::default() }, call.approver);
            let query = JobUpdateQuery { job_key: Some(key.clone()), ..JobUpdateQuery::default() };
            let updates = updates::find(aurora, &query, call.approver);
            match rest {
                [] => return job(aurora, &key, &tasks(), &updates, call),
                [list @ ("tasks" | "history")] => {
                    let listed = tasks().into_iter().filter(|task| task.status.is_terminal() == (*list == "history"));
                    listed.map(|task| task_row(aurora, &task, step)).collect()
                }
                ["updates"] => updates.iter().map(update_row).collect(),
                ["updates", id] => {
                    let found = updates.iter().find(|found| found.summary().key.id == *id);
                    let found = found.ok_or_else(|| ApiError::not_found(format!("{key} has no update {id:.60}")))?;
                    return Ok(Response::json(&update(found)));
                }
                _ => return Err(call.no_route()),
            }
        }
        _ => return Err(call.no_route()),
    };
    Ok(page(rows, call))
}

fn page(rows: Vec<Value>, call: &Call<'_>) -> Response {
    match Listing::parse(call.request) {
        Ok(listing) => Response::json(&listing.page(rows)),
        Err(refusal) => refusal,
    }
}

fn seconds(millis: u64) -> f64 {
    millis as f64 / 1000.0
}

pub(crate) fn path(key: &JobKey) -> String {
    format!("{}/{}/{}", key.role, key.environment, key.name)
}

fn kind(job: &JobConfiguration) -> &'static str {
    match (&job.cron_schedule, job.task_config.is_service) {
        (Some(_), _) => "cron",
        (None, true) => "service",
        (None, false) => "ad hoc",
    }
}

fn job_row(aurora: &Aurora, JobSummary { job, stats, .. }: &JobSummary) -> Value {
    json!({
        "job": path(&job.key),
        "kind": kind(job),
        "state": state(aurora, &job.key).0,
        "tier": job.task_config.tier,
        "stats": stats,
    })
}

fn job(
    aurora: &Aurora,
    key: &JobKey,
    tasks: &[ScheduledTask],
    updates: &[Found<'_>],
    call: &Call<'_>,
) -> Result<Response, ApiError> {
    let job = aurora.jobs.get(&key.group());
    let visible = job.filter(|job| call.approver.sees_workload(&job.workload()));
    if visible.is_none() && (job.is_some() || (tasks.is_empty() && updates.is_empty())) {
        return Err(ApiError::not_found(format!("there is no job {key}")));
    }
    let configuration = visible.and_then(configuration);
    let config = configuration.as_ref().map(|job| &job.task_config).or(tasks.first().map(|task| &task.assigned_task.task));
    let cron = visible.and_then(|job| job.state.cron.as_ref());
    Ok(Response::json(&json!({
        "job": path(key),
        "kind": configuration.as_ref().map(kind),
        "state": state(aurora, key).0,
        "instances": visible.map_or(0, |job| job.tasks.len()),
        "schedule": cron.map(|cron| &cron.schedule),
        "next_run": cron.and_then(|cron| cron.next_run_millis).map(seconds),
        "config": config,
        "resources": config.map(|config| Amounts::of(&config.resources).in_units()),
        "update": updates.iter().find(|found| found.summary().state.status.is_active()).map(update_row),
    })))
}

fn task_row(aurora: &Aurora, task: &ScheduledTask, step: &Step) -> Value {
    let assigned = &task.assigned_task;
    let event = task.task_events.last();
    let job = if task.status.is_waiting() { aurora.jobs.get(&assigned.task.job.group()) } else { None };
    let reason = job.and_then(|job| job.pending_reason(assigned.instance_id, step));
    json!({
        "id": assigned.task_id,
        "instance": assigned.instance_id,
        "state": task.status.to_string().to_lowercase(),
        "message": reason.as_ref().or(event.and_then(|event| event.message.as_ref())),
        "since": event.map(|event| seconds(event.timestamp)),
        "agent": assigned.slave_id,
        "host": assigned.slave_host,
        "ports": assigned.assigned_ports,
        "failures": task.failure_count,
    })
}

fn update_row(found: &Found<'_>) -> Value {
    let JobUpdateSummary { user, state, key, .. } = found.summary();
    json!({
        "id": key.id,
        "job": path(&key.job),
        "state": state.status.to_string().to_lowercase(),
        "active": state.status.is_active(),
        "user": user,
        "created": seconds(state.created_timestamp_ms),
        "modified": seconds(state.last_modified_timestamp_ms),
    })
}

fn update(found: &Found<'_>) -> Value {
    let details = found.details();
    let mut update = update_row(found);
    update["settings"] = json!(details.update.instructions.settings);
    update["events"] = json!(details.update_events);
    update["instance_events"] = json!(details.instance_events);
    update
}
