//! The REST API. [`crate::model`] lists its routes.

mod control;
pub(crate) mod from_job;
mod search;
mod views;
pub(crate) mod workloads;

use mesos_driver::{
    access::{Action, Approver, Caller, SecretName, Workload},
    json::Members,
};
use mesos_framework::{
    plan::{self, Effect},
    prelude::*,
    preview::{Preview, Rollout},
};
use mesos_protocol::container::ContainerKind;
use serde_json::{Value, json};

use crate::{
    Batch,
    job::{Definition, Job},
    model::{INPUT_PART_BYTES, JobId, JobSpec, JobState, JobView},
    ui,
};

pub(crate) fn respond(batch: &mut Batch, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
    let ["v1", "jobs", path @ ..] = call.path else { return Err(call.no_route()) };
    let id = match (call.method, path) {
        ("GET", []) => return Ok(Response::json(&json!({ "jobs": Vec::from_iter(summaries(batch, call, step)) }))),
        ("GET", ["ui"]) => return Ok(ui::page(summaries(batch, call, step), call.request)),
        ("POST", []) => return submit(batch, call, step),
        ("POST", ["plan"]) => return preview(batch, call, step),
        ("POST", ["search"]) => return Ok(Response::json(&search::search(batch, call, |_| true)?)),
        ("GET", ["site"]) => return Ok(Response::json(&batch.site())),
        ("GET", [id]) => find(batch, call, id)?.id,
        ("GET", [id, "tasks" | "outputs" | "previous", ..]) => {
            return views::of_tasks(find(batch, call, id)?, &path[1..], call);
        }
        ("PUT", [id, "input", part]) => upload(batch, call, id, part, step)?,
        ("POST", [id, "cancel"]) => {
            let id = find_to_change(batch, call, id)?.id;
            batch.change(id, step, Job::cancel);
            id
        }
        ("POST", [id, "retry"]) => control::retry(batch, call, id, step)?,
        ("POST", [id, "fetched"]) => control::mark_fetched(batch, call, id, step)?,
        ("POST", [id, "resize"]) => control::resize(batch, call, id, step)?,
        ("POST", [id, "limit"]) => control::limit(batch, call, id, step)?,
        ("POST", [id, "tasks", indexes, "cancel"]) => control::cancel_tasks(batch, call, id, indexes, step)?,
        ("POST", [id, "tasks", indexes, "retry"]) => control::retry_tasks(batch, call, id, indexes, step)?,
        ("POST", [id, "tasks", indexes, "requeue"]) => control::requeue(batch, call, id, indexes, step)?,
        ("POST", [id, action @ ("hold" | "release")]) => control::hold(batch, call, id, *action == "hold", step)?,
        ("DELETE", [id]) => {
            remove(batch, call, id, step)?;
            return Ok(Response { status: 204, ..Response::text("") });
        }
        _ => return Err(call.no_route()),
    };
    Ok(Response::json(&views::job(batch, call.approver, &batch.jobs[&id], step)))
}

/// The jobs that the caller may see, newest first.
fn summaries<'a>(batch: &'a Batch, call: &Call<'a>, step: &'a Step) -> impl Iterator<Item = JobView> + use<'a> {
    let approver = call.approver;
    let jobs = batch.jobs.values().rev().filter(move |job| approver.sees_workload(&workload(job)));
    jobs.map(move |job| views::summary(batch, approver, job, step))
}

pub(crate) fn workload(job: &Job) -> Workload<'_> {
    Workload::new(&job.definition.role, &job.definition.user)
}

/// Applies the rules of the job's sandboxes, which a viewer or a member with other Unix users may not read.
fn check_reader(approver: &Approver, job: &Job) -> Result<(), ApiError> {
    let Definition { role, user, .. } = &job.definition;
    approver.check_in(Action::AccessSandboxes, Some(role), user)?;
    Ok(approver.check_batch_user(Some(role), user)?)
}

/// The last lines of a task's output are part of its sandbox, and so are the job's variables and uploads.
fn may_read_output(approver: &Approver, job: &Job) -> bool {
    check_reader(approver, job).is_ok()
}

fn unknown_job(id: &str) -> ApiError {
    ApiError::not_found(format!("there is no job {id:.40}"))
}

/// A hidden job looks like one that does not exist.
fn find<'a>(batch: &'a Batch, call: &Call<'_>, id: &str) -> Result<&'a Job, ApiError> {
    let job = id.parse().ok().and_then(|id| batch.jobs.get(&id));
    job.filter(|job| call.approver.sees_workload(&workload(job))).ok_or_else(|| unknown_job(id))
}

fn find_to_change<'a>(batch: &'a Batch, call: &Call<'_>, id: &str) -> Result<&'a Job, ApiError> {
    let job = find(batch, call, id)?;
    call.approver.check_workload(&workload(job))?;
    Ok(job)
}

fn remove(batch: &mut Batch, call: &Call<'_>, id: &str, step: &mut Step) -> Result<(), ApiError> {
    let job = find_to_change(batch, call, id)?;
    if !job.stage().has_ended() {
        return Err(ApiError::new(409, format!("job {id} has not ended; cancel it first")));
    }
    if let Some(reader) = batch.reader_of(job.id) {
        return Err(ApiError::new(409, format!("job {reader} needs the files of job {id}; wait for it to end")));
    }
    batch.remove(job.id, step);
    Ok(())
}

/// Reads a job, fills in the caller's defaults, and checks that the caller may run it.
fn admit(call: &Call<'_>, step: &Step) -> Result<Definition, ApiError> {
    let mut spec: JobSpec = call.json()?;
    spec.validate()?;
    // In Slurm, %0 means no limit.
    if let Some(limit @ 1..) = spec.array.as_mut().and_then(|array| array.limit.take()) {
        spec.max_running = Some(limit);
    }
    let (approver, settings) = (call.approver, step.settings());
    let role = spec.role.clone().or_else(|| approver.default_role(&settings.role)).unwrap_or_else(|| settings.role.clone());
    let own_user = settings.user.clone().unwrap_or_default();
    let user = spec.user.clone().or_else(|| approver.default_user(&role, &own_user)).unwrap_or(own_user);
    approver.check_workload(&Workload::new(&role, &user))?;
    for (variable, secret) in &spec.secrets {
        let checked = secret.parse::<SecretName>().and_then(|secret| secret.check_role(&role));
        checked.map_err(|why| ApiError::bad_request(format!("/secrets/{variable:.100}: {why}")))?;
    }

    let caller = Caller::of(call.request);
    let submitter = caller.name().unwrap_or(&user).to_owned();
    let caller = spec.is_of_sbatch().then_some(caller);
    // It is stored, so that the jobs of earlier releases keep their shared sandbox. The members of a gang work together, and the
    // script of `sbatch` runs in its submitter's directory.
    spec.task_dir |= spec.total() > 1 && spec.gang.is_none() && spec.wdir.is_none() && !spec.is_of_sbatch();
    spec.fill_name();
    spec.role = Some(role.clone());
    spec.user = if user.is_empty() { None } else { Some(user.clone()) };
    Ok(Definition {
        resolves_tag: spec.image.is_some(),
        spec,
        role,
        user,
        submitter,
        submitted: step.now(),
        has_details: true,
        limit_before_hold: None,
        caller,
    })
}

fn check_dependencies(batch: &Batch, call: &Call<'_>, spec: &JobSpec) -> Result<(), ApiError> {
    for id in spec.dependencies() {
        let member = if spec.input_from.contains(&id) { "/input_from" } else { "/after" };
        let other =
            find(batch, call, &id.to_string()).map_err(|error| ApiError::bad_request(format!("{member}: {error}")))?;
        if spec.input_from.contains(&id) {
            check_reader(call.approver, other)?;
            if other.spec().collect.is_empty() {
                return Err(ApiError::bad_request(format!(
                    "/input_from: job {id} collects no files; submit it with --collect"
                )));
            }
        }
        if let Some(index) = spec.awaited_indexes(id).find(|index| other.spec().position_of(*index).is_none()) {
            return Err(ApiError::bad_request(format!("/after_tasks: job {id} has no task {index}; use its indexes")));
        }
        let mut indexes = (0..spec.total()).map(|position| spec.index_at(position));
        if spec.after_each.contains(&id)
            && let Some(index) = indexes.find(|index| other.spec().position_of(*index).is_none())
        {
            return Err(ApiError::bad_request(format!("/after_each: job {id} has no task {index}; use its indexes")));
        }
    }
    Ok(())
}

fn check_mail(batch: &Batch, spec: &JobSpec) -> Result<(), ApiError> {
    if spec.mail.is_some() && !batch.site().sends_mail {
        return Err(ApiError::bad_request("/mail: the scheduler has no --mail_server; remove the member"));
    }
    Ok(())
}

fn preview(batch: &Batch, call: &Call<'_>, step: &Step) -> Result<Response, ApiError> {
    let document: Value = call.json()?;
    let members = Members::of(&document);
    members.read::<JobSpec>(&document);
    if let Some(unknown) = members.unknown().first() {
        return Err(ApiError::bad_request(unknown.to_string()));
    }
    let definition = admit(call, step)?;
    let spec = &definition.spec;
    check_dependencies(batch, call, spec)?;
    check_mail(batch, spec)?;
    let tasks = match spec.total() {
        1 => "1 task".to_owned(),
        count if spec.gang.is_some() => format!("{count} tasks, which start only if all fit"),
        count => match spec.max_running {
            Some(limit) => format!("{count} tasks, at most {limit} at a time"),
            None => format!("{count} tasks, as many at a time as fit"),
        },
    };
    let at_once = spec.total().min(spec.max_running.unwrap_or(u32::MAX));
    let mut preview = Preview::new(None);
    preview.add(Effect::named(plan::Action::Start, &spec.name, format!("run {tasks}")));
    let mut rollout = Rollout::new(&spec.name, definition.demand(at_once));
    rollout.image_containerizer = spec.image.is_some().then_some(ContainerKind::Mesos);
    preview.rollouts.push(rollout);
    preview.compare(&spec.name, Value::Null, json!(spec));
    Ok(Response::json(&preview))
}

fn add_namesakes(batch: &Batch, call: &Call<'_>, definition: &mut Definition) -> Result<(), ApiError> {
    let named = definition.spec.dependencies();
    let is_namesake =
        |job: &&Job| job.definition.submitter == definition.submitter && job.spec().name == definition.spec.name;
    let namesakes = batch.jobs.values().filter(|job| job.state.ended.is_none()).filter(is_namesake);
    let added = namesakes.filter(|job| !named.contains(&job.id) && call.approver.sees_workload(&workload(job)));
    let added = Vec::from_iter(added.map(|job| job.id));
    definition.spec.after_any.extend(added);
    let too_many = |_| ApiError::new(429, "a singleton waits for at most 1,000 jobs; wait for some with its name to end");
    definition.spec.validate().map_err(too_many)
}

fn submit(batch: &mut Batch, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
    let mut definition = admit(call, step)?;
    if let Some(id) = definition.spec.token.as_ref().and_then(|token| batch.find_token(&definition.submitter, token)) {
        return Ok(Response::json(&views::job(batch, call.approver, find(batch, call, &id.to_string())?, step)));
    }
    if definition.spec.singleton {
        add_namesakes(batch, call, &mut definition)?;
    }
    check_dependencies(batch, call, &definition.spec)?;
    check_mail(batch, &definition.spec)?;
    let id = batch.submit(definition, call.approver, step)?;
    Ok(Response { status: 201, ..Response::json(&views::job(batch, call.approver, &batch.jobs[&id], step)) })
}

fn upload(batch: &mut Batch, call: &Call<'_>, id: &str, part: &str, step: &mut Step) -> Result<JobId, ApiError> {
    let job = find_to_change(batch, call, id)?;
    let part: usize = part.parse().map_err(|_| ApiError::bad_request("expected the number of a part, from 0"))?;
    let (id, bytes) = (job.id, &call.request.body[..]);
    // A request is repeated if its response was lost. By then, the job may have run and dropped its input.
    let is_repeated = job.has_succeeded() || job.input.parts.get(part).is_some_and(|stored| **stored == *bytes);
    if !is_repeated {
        if job.stage() != JobState::Uploading {
            return Err(ApiError::new(409, format!("job {id} takes no more input")));
        }
        let (next, size) = (job.input.parts.len(), job.input.missing(&job.spec().input).min(INPUT_PART_BYTES));
        if (part, bytes.len()) != (next, size) {
            return Err(ApiError::bad_request(format!("expected part {next} with {size} bytes")));
        }
        batch.change(id, step, |job, step| job.add_input(bytes, step));
    }
    let job = &batch.jobs[&id];
    let is_invalid = job.input.missing(&job.spec().input) == 0 && !job.input.is_ready(&job.spec().input);
    match job.state.verdict.as_ref().and_then(|verdict| verdict.message.clone()) {
        Some(why) if is_invalid => Err(ApiError::bad_request(why)),
        _ => Ok(id),
    }
}
