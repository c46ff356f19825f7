//! `/history` and `/track`. The history of a request outlasts the request.

use std::collections::BTreeSet;

use mesos_framework::prelude::*;
use serde_json::{Value, json};

use super::{Reply, find, number, tasks::find_active, unsupported, visible};
use crate::{Singularity, entry::TaskRecord, journal::Event, views};

const MAX_PAGE_SIZE: u64 = 1000;

/// An active task, or one that has ended.
pub(super) fn find_task<'a>(
    scheduler: &'a Singularity,
    call: &Call<'_>,
    id: &str,
    step: &Step,
) -> Result<&'a TaskRecord, ApiError> {
    let active = find_active(scheduler, call, id, step).ok().map(|(_, task)| task);
    let task =
        active.or(scheduler.shared.journal.task(id)).filter(|task| call.approver.sees_workload(&task.scope.workload()));
    task.ok_or_else(|| ApiError::not_found(format!("there is no task {id:.300?}")))
}

/// What a caller may see of one request, the newest first.
struct Past<'a> {
    scheduler: &'a Singularity,
    call: &'a Call<'a>,
    id: &'a str,
}

impl<'a> Past<'a> {
    fn active(&self) -> impl Iterator<Item = &'a TaskRecord> + use<'a> {
        find(self.scheduler, self.call, self.id).into_iter().flat_map(|entry| entry.tasks.values())
    }

    fn ended(&self) -> impl Iterator<Item = &'a TaskRecord> + use<'a> {
        let approver = self.call.approver;
        self.scheduler.shared.journal.tasks.of(self.id).filter(|task| approver.sees_workload(&task.scope.workload()))
    }

    fn run(&self, run_id: &str) -> Option<&'a TaskRecord> {
        self.active().chain(self.ended()).find(|task| task.run_id() == Some(run_id))
    }

    fn sees(&self, event: &&Event) -> bool {
        self.call.approver.sees_workload(&event.scope.workload())
    }

    fn changes(&self) -> impl Iterator<Item = &'a Value> {
        self.scheduler.shared.journal.requests.of(self.id).filter(|event| self.sees(event)).map(|event| &event.body)
    }

    /// The history may have dropped the deploy that is still active.
    fn deploys(&self) -> Vec<Value> {
        let ended = self.scheduler.shared.journal.deploys.of(self.id).filter(|event| self.sees(event));
        let mut all = Vec::from_iter(ended.map(|event| event.body.clone()));
        let Ok(entry) = find(self.scheduler, self.call, self.id) else { return all };
        if let Some(pending) = &entry.record.pending {
            all.insert(
                0,
                json!({ "deployMarker": views::marker(self.id, &pending.marker), "deploy": entry.pending_deploy() }),
            );
        }
        if let Some(active) =
            entry.record.active.as_ref().filter(|active| !all.iter().any(|one| one["deploy"]["id"] == active.deploy_id))
        {
            let result = json!({ "deployState": "SUCCEEDED", "deployFailures": [], "timestamp": active.timestamp });
            all.push(json!({ "deployMarker": views::marker(self.id, active), "deploy": entry.active_deploy(), "deployResult": result }));
        }
        all
    }

    fn deploy(&self, id: &str) -> Option<Value> {
        self.deploys().into_iter().find(|one| one["deploy"]["id"] == id)
    }
}

pub(super) fn respond(scheduler: &Singularity, call: &Call<'_>, path: &[&str], step: &Step) -> Reply {
    let (path, has_metadata) = path.strip_suffix(&["withmetadata"]).map_or((path, false), |path| (path, true));
    let rows = match path {
        ["task", id] => return Ok(task_history(scheduler, call, find_task(scheduler, call, id, step)?, step)),
        ["tasks"] => match call.query("requestId") {
            Some(id) => search(Past { scheduler, call, id }.ended(), call)?,
            None => {
                let all = scheduler.shared.journal.tasks.all();
                search(all.filter(|task| call.approver.sees_workload(&task.scope.workload())), call)?
            }
        },
        ["requests", "search"] => {
            let known = scheduler
                .shared
                .journal
                .requests
                .owners()
                .filter(|id| Past { scheduler, call, id }.changes().next().is_some());
            let ids = BTreeSet::from_iter(known.chain(visible(scheduler, call).map(|entry| entry.id())));
            ids.into_iter()
                .filter(|id| id.starts_with(call.query("requestIdLike").unwrap_or_default()))
                .map(Value::from)
                .collect()
        }
        ["request", id, path @ ..] => {
            let past = Past { scheduler, call, id };
            match path {
                ["tasks"] => search(past.ended(), call)?,
                ["tasks", "active"] => return Ok(past.active().map(views::task_summary).collect()),
                ["deploy", deploy, "tasks", "active"] => {
                    return Ok(past.active().filter(|task| task.deploy_id == *deploy).map(views::task_summary).collect());
                }
                ["deploy", deploy, "tasks", "inactive"] => {
                    search(past.ended().filter(|task| task.deploy_id == *deploy), call)?
                }
                ["deploy", deploy] => {
                    return past
                        .deploy(deploy)
                        .ok_or_else(|| ApiError::not_found(format!("there is no deploy {deploy:.50?}")));
                }
                ["deploys"] => past.deploys(),
                ["requests"] => {
                    let (after, before) = (number(call, "createdAfter")?, number(call, "createdBefore")?);
                    past.changes()
                        .filter(|change| is_between(change["createdAt"].as_u64(), after, before))
                        .cloned()
                        .collect()
                }
                ["run", run_id] => return past.run(run_id).map(views::task_summary).ok_or_else(|| no_run(run_id)),
                ["command-line-args"] => {
                    let runs = past.active().chain(past.ended()).filter_map(|task| task.run.as_ref());
                    let (mut seen, lists) = (BTreeSet::new(), runs.map(|run| &run.body.command_line_args));
                    lists.filter(|list| !list.is_empty() && seen.insert(*list)).map(|list| json!(list)).collect()
                }
                _ => return Err(unsupported(call)),
            }
        }
        _ => return Err(unsupported(call)),
    };
    page(rows, has_metadata, call)
}

fn no_run(run_id: &str) -> ApiError {
    ApiError::not_found(format!("there is no run {run_id:.100?}"))
}

fn is_between(time: Option<u64>, after: Option<u64>, before: Option<u64>) -> bool {
    after.is_none_or(|after| time > Some(after)) && before.is_none_or(|before| time < Some(before))
}

fn search<'a>(tasks: impl Iterator<Item = &'a TaskRecord>, call: &Call<'_>) -> Result<Vec<Value>, ApiError> {
    let (started_after, started_before) = (number(call, "startedAfter")?, number(call, "startedBefore")?);
    let (updated_after, updated_before) = (number(call, "updatedAfter")?, number(call, "updatedBefore")?);
    let has = |name, value: Option<&str>| call.query(name).is_none_or(|wanted| Some(wanted) == value);
    let matches = |task: &&TaskRecord| {
        let last = task.updates.last();
        has("deployId", Some(&task.deploy_id))
            && has("runId", task.run_id())
            && has("lastTaskStatus", last.map(|update| update.state.as_str()))
            && (has("host", Some(task.site.location.hostname())) || has("host", task.id_object()["host"].as_str()))
            && is_between(Some(task.started_at), started_after, started_before)
            && is_between(last.map(|update| update.timestamp), updated_after, updated_before)
    };
    Ok(tasks.filter(matches).map(views::task_summary).collect())
}

fn page(mut rows: Vec<Value>, has_metadata: bool, call: &Call<'_>) -> Reply {
    let size = number(call, "count")?.unwrap_or(100).clamp(1, MAX_PAGE_SIZE) as usize;
    let page = number(call, "page")?.unwrap_or(1).max(1) as usize;
    if call.query("orderDirection") == Some("ASC") {
        rows.reverse();
    }
    let total = rows.len();
    let objects = Vec::from_iter(rows.into_iter().skip((page - 1).saturating_mul(size)).take(size));
    if !has_metadata {
        return Ok(objects.into());
    }
    Ok(json!({ "objects": objects, "page": page, "pageCount": total.div_ceil(size), "dataCount": total }))
}

/// A request or a deploy that the history has dropped is shown with its id alone.
fn task_history(scheduler: &Singularity, call: &Call<'_>, task: &TaskRecord, step: &Step) -> Value {
    let past = Past { scheduler, call, id: &task.request_id };
    let current = find(scheduler, call, past.id).ok().map(|entry| views::request(&entry.record.definition));
    let request = current.or_else(|| past.changes().next().map(|change| change["request"].clone()));
    let request = request.unwrap_or_else(|| json!({ "id": past.id }));
    let deploy = past.deploy(&task.deploy_id).map(|mut found| found["deploy"].take());
    let definition = deploy.as_ref().and_then(|deploy| mesos_driver::json::from_value(deploy).ok());
    let deploy = deploy.unwrap_or_else(|| json!({ "requestId": past.id, "id": task.deploy_id }));
    let checks = task.checks.results.iter().map(|result| views::with(json!(result), json!({ "taskId": task.id_object() })));
    json!({
        "task": views::task(task, request, deploy, definition.as_ref()),
        "taskUpdates": views::updates(task),
        "healthcheckResults": Vec::from_iter(checks),
        "directory": super::sandbox::directory(task, step),
        "frameworkId": step.framework_id(),
        "loadBalancerUpdates": [],
        "shellCommandHistory": [],
        "taskMetadata": [],
    })
}

pub(super) fn track(scheduler: &Singularity, call: &Call<'_>, path: &[&str], step: &Step) -> Reply {
    let task = match path {
        ["task", id] => find_task(scheduler, call, id, step)?,
        ["run", id, run_id] => {
            let mut waiting = find(scheduler, call, id).into_iter().flat_map(|entry| views::waiting(entry, step));
            if let Some(one) = waiting.find(|one| one.run.is_some_and(|run| run.body.run_id.as_deref() == Some(run_id))) {
                return Ok(
                    json!({ "pendingTaskId": one.id_object(), "runId": run_id, "pending": true, "failed": false, "taskHistory": [] }),
                );
            }
            Past { scheduler, call, id }.run(run_id).ok_or_else(|| no_run(run_id))?
        }
        _ => return Err(unsupported(call)),
    };
    let state = task.updates.last().map(|update| update.state.as_str());
    let has_failed = scheduler.shared.journal.task(task.id.as_str()).is_some() && state != Some("TASK_FINISHED");
    Ok(json!({
        "taskId": task.id_object(),
        "pendingTaskId": views::pending_id(task),
        "runId": task.run_id(),
        "currentState": state,
        "taskHistory": views::updates(task),
        "pending": false,
        "failed": has_failed,
    }))
}
