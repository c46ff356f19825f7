//! `/requests` and `/deploys`.

use mesos_framework::{prelude::*, table};
use serde_json::{Value, json};

use super::{Reply, by, find, find_to_change, number, unsupported, visible};
use crate::{
    Singularity,
    entry::{Entry, ExpiringKind, Scope, State},
    journal::EventType,
    model::{Action, DeployUpdate, NewDeploy, Request, RunNow, conflict, ensure, now, read},
    storage, views,
};

pub(super) fn respond(scheduler: &mut Singularity, call: &Call<'_>, path: &[&str], step: &mut Step) -> Reply {
    match (call.method, path) {
        ("GET", ["request", id]) => Ok(views::parent(find(scheduler, call, id)?, true, step)),
        ("GET", ["request", id, "simple"]) => Ok(views::with_state(find(scheduler, call, id)?)),
        ("GET", ["request", id, "run", run_id]) => {
            let task = find(scheduler, call, id)?.tasks.values().find(|task| task.run_id() == Some(run_id));
            task.map(|task| task.id_object())
                .ok_or_else(|| ApiError::not_found(format!("no active task has the run id {run_id:.100?}")))
        }
        ("GET", _) => list(scheduler, call, path, step),
        ("POST", []) => {
            let id = put(scheduler, call, read(&call.request.body)?, step)?;
            show_changed(scheduler, &id, step)
        }
        ("POST", ["request", id, "run"]) => run(scheduler, call, id, step),
        ("DELETE", ["request", id]) => {
            let action = read::<Action>(&call.request.body)?.allow(&["deleteFromLoadBalancer"])?;
            let (entry, shared) = find_to_change(scheduler, call, id)?;
            entry.record.balancer.deletes_service = action.delete_from_load_balancer == Some(true);
            if entry.record.state != State::Deleting {
                entry.delete(&by(call, &action.message), shared, step);
            }
            Ok(views::request(&entry.record.definition))
        }
        (_, ["request", id, verb]) => {
            act(scheduler, call, id, verb, step)?;
            show_changed(scheduler, id, step)
        }
        _ => Err(unsupported(call)),
    }
}

fn show_changed(scheduler: &mut Singularity, id: &str, step: &mut Step) -> Reply {
    scheduler.before_commit(step);
    Ok(scheduler.entries.get(id).map_or(Value::Null, |entry| views::parent(entry, true, step)))
}

fn list(scheduler: &Singularity, call: &Call<'_>, path: &[&str], step: &Step) -> Reply {
    let states: &[State] = match path {
        [] | ["ids"] => &[],
        ["active"] | ["ids", "active"] => &[State::Active, State::DeployingToUnpause],
        ["paused"] => &[State::Paused],
        ["cooldown"] => &[State::SystemCooldown],
        ["finished"] => &[State::Finished],
        ["batch"] => {
            let (mut found, mut missing) = (Vec::new(), Vec::new());
            for id in call.request.query_values("id") {
                match find(scheduler, call, &id) {
                    Ok(entry) => found.push(views::parent(entry, true, step)),
                    Err(_) => missing.push(id),
                }
            }
            return Ok(json!({ "requests": found, "notFound": missing }));
        }
        // Changes are applied at once, so these queues are always empty.
        ["queued", "pending"] | ["lbcleanup"] => return Ok(json!([])),
        ["queued", "cleanup"] => {
            let deleting = visible(scheduler, call).filter(|entry| entry.record.state == State::Deleting);
            let cleanup = |entry: &Entry| json!({ "requestId": entry.id(), "cleanupType": "DELETING", "timestamp": entry.record.updated_at });
            return Ok(deleting.map(cleanup).collect());
        }
        _ => return Err(unsupported(call)),
    };
    let (kinds, limit) = (call.request.query_values("requestType"), number(call, "limit")?);
    let is_listed = |entry: &&Entry| {
        let has_kind = kinds.is_empty() || kinds.contains(&entry.record.definition.kind().to_string());
        has_kind && (states.is_empty() || states.contains(&entry.record.state))
    };
    let entries = visible(scheduler, call).filter(is_listed).take(limit.map_or(usize::MAX, |limit| limit as usize));
    if path.first() == Some(&"ids") {
        return Ok(entries.map(Entry::id).collect());
    }
    let is_full = call.query("includeFullRequestData") == Some("true");
    Ok(entries.map(|entry| views::parent(entry, is_full, step)).collect())
}

/// Checks that the body of a call, once stored for a role, leaves room for other teams.
fn check_share(scheduler: &Singularity, call: &Call<'_>, role: &Role, step: &Step) -> Result<(), ApiError> {
    let held = || {
        let entries = scheduler.entries.values().filter(|entry| entry.record.scope.role.top_level() == role.top_level());
        let size = |entry: &Entry| storage::size(entry.id(), step) + entry.replicas.stored_size(step);
        entries.map(|entry| (entry.is_visible(call.approver).then_some(entry.id()), size(entry))).collect()
    };
    step.check_share(call.approver, role, call.request.body.len(), held)
}

/// Validates a request, and fills in what follows from its other members.
fn prepare(request: &mut Request, scheduler: &Singularity, call: &Call<'_>, step: &Step) -> Result<(), ApiError> {
    let old = find(scheduler, call, &request.id).ok().map(|entry| &entry.record.definition);
    if let Some(old) = old {
        request.drop_stale_schedule(old);
    }
    let has_new_group = !request.group.is_empty() && old.is_none_or(|old| old.group != request.group);
    if has_new_group && call.approver.is_under_policy() {
        Role::new(&request.group).map_err(|why| ApiError::bad_request(format!("group: it names a role; {why}")))?;
        let role = request.required_role.get_or_insert(request.group.clone());
        ensure(*role == request.group, "group: it names the request's role, so it must equal requiredRole")?;
    }
    request.validate(now(step))
}

/// Creates or updates a request, and returns its id.
fn put(scheduler: &mut Singularity, call: &Call<'_>, mut request: Request, step: &mut Step) -> Result<String, ApiError> {
    prepare(&mut request, scheduler, call, step)?;
    let (id, by) = (request.id.clone(), by(call, &None));
    if let Some(existing) = scheduler.entries.get(&id) {
        if !existing.is_visible(call.approver) {
            return Err(conflict(format!("the id {id} is in use; choose another")));
        }
        if table::size(&request) > table::size(&existing.record.definition) {
            check_share(scheduler, call, &existing.record.scope.role, step)?;
        }
        let (entry, shared) = find_to_change(scheduler, call, &id)?;
        return entry.update(request, &by, shared, step).map(|()| id);
    }
    let settings = step.settings();
    let role = match &request.required_role {
        Some(name) => Role::new(name).map_err(|why| ApiError::bad_request(format!("requiredRole: {why}")))?,
        None => call.approver.default_role(&settings.role).unwrap_or_else(|| settings.role.clone()),
    };
    let configured = settings.user.clone().unwrap_or_default();
    let scope = Scope { user: call.approver.default_user(&role, &configured).unwrap_or(configured), role };
    call.approver.check_workload(&scope.workload())?;
    check_share(scheduler, call, &scope.role, step)?;
    let mut entry = Entry::create(request, scope, step)?;
    entry.note(EventType::Created, &by, &mut scheduler.shared, step);
    scheduler.entries.insert(id.clone(), entry);
    scheduler.change(&id);
    Ok(id)
}

fn act(scheduler: &mut Singularity, call: &Call<'_>, id: &str, verb: &str, step: &mut Step) -> Result<(), ApiError> {
    let action: Action = read(&call.request.body)?;
    let by = &by(call, &action.message);
    let (entry, shared) = find_to_change(scheduler, call, id)?;
    match (call.method, verb) {
        ("POST", "pause") => entry.pause(action.allow(&["killTasks", "durationMillis"])?, by, shared, step),
        ("POST", "unpause") => entry.unpause(&action.allow(&["skipHealthchecks"])?, by, shared, step),
        ("POST", "exit-cooldown") => entry.exit_cooldown(&action.allow(&["skipHealthchecks"])?, by, shared, step),
        ("POST", "bounce") => {
            entry.bounce(action.allow(&["incremental", "skipHealthchecks", "durationMillis"])?, by, shared, step)
        }
        ("PUT", "scale") => {
            let action = action.allow(&["instances", "bounce", "incremental", "skipHealthchecks", "durationMillis"])?;
            entry.scale(action, call.query("largeScaleDownAcknowledged") == Some("true"), by, shared, step)
        }
        ("PUT", "skip-healthchecks" | "skipHealthchecks") => {
            entry.skip_healthchecks(action.allow(&["skipHealthchecks", "durationMillis"])?, by, shared, step);
            Ok(())
        }
        ("DELETE", "pause") => entry.cancel_expiry(ExpiringKind::Pause, step),
        ("DELETE", "scale") => entry.cancel_expiry(ExpiringKind::Scale, step),
        ("DELETE", "bounce") => entry.cancel_expiry(ExpiringKind::Bounce, step),
        ("DELETE", "skip-healthchecks" | "skipHealthchecks") => entry.cancel_expiry(ExpiringKind::SkipHealthchecks, step),
        _ => Err(unsupported(call)),
    }
}

fn run(scheduler: &mut Singularity, call: &Call<'_>, id: &str, step: &mut Step) -> Reply {
    let body: RunNow = read(&call.request.body)?;
    check_share(scheduler, call, &find(scheduler, call, id)?.record.scope.role, step)?;
    let (entry, shared) = find_to_change(scheduler, call, id)?;
    if let Some(deploy) = entry.active_deploy() {
        entry.check_deploy(deploy, body.run_as_user_override.as_deref(), call.approver)?;
    }
    let by = by(call, &body.message);
    let number = entry.run_now(body, by, shared, step)?;
    let waiting = views::waiting(entry, step).into_iter().find(|one| one.run.is_some_and(|run| run.number == number));
    let pending = json!({ "pendingRequest": waiting.map(|waiting| waiting.pending_request()) });
    Ok(views::with(views::parent(entry, call.query("minimal") != Some("true"), step), pending))
}

pub(super) fn respond_for_deploys(scheduler: &mut Singularity, call: &Call<'_>, path: &[&str], step: &mut Step) -> Reply {
    let id = match (call.method, path) {
        ("GET", ["pending"]) => return Ok(visible(scheduler, call).filter_map(views::pending_deploy).collect()),
        ("POST", []) => deploy(scheduler, call, read(&call.request.body)?, step)?,
        ("POST", ["update"]) => {
            let DeployUpdate { request_id, deploy_id, target_active_instances } = read(&call.request.body)?;
            find_to_change(scheduler, call, &request_id)?.0.set_deploy_target(&deploy_id, target_active_instances, step)?;
            request_id
        }
        ("DELETE", ["deploy", deploy, "request", id]) => {
            let (entry, shared) = find_to_change(scheduler, call, id)?;
            entry.cancel_deploy(deploy, &by(call, &None), shared, step)?;
            (*id).to_owned()
        }
        _ => return Err(unsupported(call)),
    };
    show_changed(scheduler, &id, step)
}

/// Returns the request's id.
fn deploy(scheduler: &mut Singularity, call: &Call<'_>, mut new: NewDeploy, step: &mut Step) -> Result<String, ApiError> {
    let id = new.deploy.request_id.clone();
    ensure(!id.is_empty(), r#"deploy: it needs a requestId; send {"deploy": {"requestId": …}}"#)?;
    check_share(scheduler, call, &find(scheduler, call, &id)?.record.scope.role, step)?;
    if let Some(request) = &mut new.updated_request {
        prepare(request, scheduler, call, step)?;
    }
    let (entry, shared) = find_to_change(scheduler, call, &id)?;
    if let Some(request) = &new.updated_request {
        entry.check_update(request)?;
    }
    if new.deploy.id.is_empty() {
        new.deploy.id = step.new_id().replace('-', "_");
    }
    new.deploy.validate(&entry.record.definition, now(step))?;
    ensure(
        !new.deploy.has_checks() || shared.config.acceptance_hook.is_some(),
        "acceptanceMode: CHECKS needs Singularity to run with --acceptance_hook",
    )?;
    if shared.config.load_balancer_uri.is_none() && entry.record.definition.is_load_balanced() {
        super::balancer::check(&new.deploy, call)?;
    }
    entry.check_deploy(&new.deploy, None, call.approver)?;
    call.approver.check_labels(new.deploy.label_keys())?;
    if let Some(run) = &new.deploy.run_immediately {
        entry.check_deploy(&new.deploy, run.run_as_user_override.as_deref(), call.approver)?;
    }
    let by = by(call, &new.message);
    entry.start_deploy(new, by, shared, step).map(|()| id)
}
