//! `/tasks`: the active and the pending tasks.

use mesos_framework::{prelude::*, replicas::group_of};
use serde_json::{Value, json};

use super::{Reply, by, find, find_to_change, unsupported, visible};
use crate::{
    Singularity,
    entry::{Entry, PendingType, TaskRecord},
    model::{Action, ensure, read},
    views::{self, Waiting},
};

pub(super) fn find_active<'a>(
    scheduler: &'a Singularity,
    call: &Call<'_>,
    id: &str,
    step: &Step,
) -> Result<(&'a Entry, &'a TaskRecord), ApiError> {
    let task = TaskId::new(id).ok().and_then(|id| step.task(&id));
    let found = task.and_then(|task| {
        let entry = find(scheduler, call, group_of(&task.owner)).ok()?;
        Some((entry, entry.tasks.get(&task.id)?))
    });
    found.ok_or_else(|| ApiError::not_found(format!("there is no active task {id:.300?}")))
}

/// A pending task's id is its request's id and five more parts.
fn find_waiting<'a>(
    scheduler: &'a Singularity,
    call: &Call<'_>,
    id: &str,
    step: &'a Step,
) -> Result<(&'a Entry, Waiting<'a>), ApiError> {
    let entry = id.rsplitn(6, '-').nth(5).and_then(|request| find(scheduler, call, request).ok());
    let found = entry.and_then(|entry| Some((entry, views::waiting(entry, step).into_iter().find(|one| one.id() == id)?)));
    found.ok_or_else(|| ApiError::not_found(format!("there is no pending task {id:.300?}")))
}

pub(super) fn respond(scheduler: &mut Singularity, call: &Call<'_>, path: &[&str], step: &mut Step) -> Reply {
    match (call.method, path) {
        ("GET", _) => show(scheduler, call, path, step),
        ("DELETE", ["task", id]) => {
            let action = read::<Action>(&call.request.body)?.allow(&["override", "waitForReplacementTask"])?;
            let (request, id) =
                find_active(scheduler, call, id, step).map(|(entry, task)| (entry.id().to_owned(), task.id.clone()))?;
            let (entry, shared) = find_to_change(scheduler, call, &request)?;
            entry.kill_task(&id, &action, &by(call, &action.message), shared, step)?;
            Ok(json!(entry.tasks.get(&id).and_then(views::cleanup)))
        }
        ("POST", ["reconcile", id]) => {
            let (entry, task) = find_active(scheduler, call, id, step)?;
            entry.check_change(call.approver)?;
            step.reconcile(&task.id);
            Ok(Value::Null)
        }
        ("DELETE", ["scheduled", "task", id]) => {
            let (entry, waiting) = find_waiting(scheduler, call, id, step)?;
            let number = waiting.run.filter(|run| run.kind != PendingType::TaskDone).map(|run| run.number);
            ensure(number.is_some(), "this task would be queued again; pause or scale the request instead")?;
            let (request, view) = (entry.id().to_owned(), waiting.task_request()["pendingTask"].take());
            find_to_change(scheduler, call, &request)?.0.drop_runs(|run| Some(run.number) == number, step);
            Ok(view)
        }
        _ => Err(unsupported(call)),
    }
}

fn show(scheduler: &Singularity, call: &Call<'_>, path: &[&str], step: &Step) -> Reply {
    let active = || visible(scheduler, call).flat_map(|entry| entry.tasks.values().map(move |task| (entry, task)));
    let waiting = || visible(scheduler, call).flat_map(|entry| views::waiting(entry, step));
    let killed = || active().map(|(_, task)| task).filter(|task| views::is_killed(task, step));
    let on_agent = |agent: &str| Vec::from_iter(active().filter(|(_, task)| task.site.agent.as_str() == agent));
    Ok(match path {
        ["active"] => active().map(|(entry, task)| views::active_task(entry, task)).collect(),
        ["active", "ids"] => active().map(|(_, task)| task.id_object()).collect(),
        ["active", "states"] => {
            Value::Object(active().map(|(_, task)| (task.id.to_string(), json!(views::updates(task)))).collect())
        }
        ["active", "agent" | "slave", agent] => {
            on_agent(agent).iter().map(|(entry, task)| views::active_task(entry, task)).collect()
        }
        ["active", "agent" | "slave", agent, "ids"] => on_agent(agent).iter().map(|(_, task)| task.id_object()).collect(),
        ["scheduled"] => waiting().map(|one| one.task_request()).collect(),
        ["scheduled", "ids"] => waiting().map(|one| one.id_object()).collect(),
        ["scheduled", "request", id] => {
            views::waiting(find(scheduler, call, id)?, step).iter().map(Waiting::task_request).collect()
        }
        ["scheduled", "task", id] => find_waiting(scheduler, call, id, step)?.1.task_request(),
        ["cleaning"] => active().filter_map(|(_, task)| views::cleanup(task)).collect(),
        ["killed"] => {
            let record = |task: &TaskRecord| {
                let (time, kind) = task.cleanup.as_ref().map(|cleanup| (cleanup.timestamp, cleanup.kind)).unzip();
                let id = task.id_object();
                json!({ "taskId": id, "timestamp": time, "originalTimestamp": time, "taskCleanupType": kind, "retries": 0 })
            };
            killed().map(record).collect()
        }
        ["lbcleanup"] => {
            let is_balanced =
                |task: &&TaskRecord| scheduler.entries[&task.request_id].record.balancer.upstreams.contains_key(&task.id);
            killed().filter(is_balanced).map(TaskRecord::id_object).collect()
        }
        // Shell commands are refused, so none waits.
        ["commands", "queued"] => json!([]),
        ["ids", "request", id] => views::task_ids(find(scheduler, call, id)?, step),
        ["task", id] => find_active(scheduler, call, id, step).map(|(entry, task)| views::active_task(entry, task))?,
        ["task", id, "cleanup"] => {
            let cleanup = views::cleanup(find_active(scheduler, call, id, step)?.1);
            cleanup.ok_or_else(|| ApiError::not_found("the task is not being cleaned up"))?
        }
        _ => return Err(unsupported(call)),
    })
}
