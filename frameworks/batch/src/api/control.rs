//! The requests that retry a job, change its limit, mark it as fetched, or act on some of its tasks.

use mesos_framework::prelude::*;

use super::find_to_change;
use crate::{
    Batch,
    job::{Job, dependencies},
    model::{Indexes, JobId, JobSpec, JobState, Limit, Resize},
    progress::Status,
};

fn conflict(why: String) -> ApiError {
    ApiError::new(409, why)
}

pub(super) fn retry(batch: &mut Batch, call: &Call<'_>, id: &str, step: &mut Step) -> Result<JobId, ApiError> {
    let job = find_to_change(batch, call, id)?;
    let id = job.id;
    // A script that retries each job of a chain finds that the first retry has resumed the others.
    if job.state.was_resumed && (!job.stage().has_ended() || job.has_succeeded()) {
        return Ok(id);
    }
    if !job.stage().has_ended() {
        return Err(conflict(format!(
            "job {id} has not ended; wait for it, cancel it, or name the tasks to run again with --tasks"
        )));
    }
    if job.has_succeeded() {
        return Err(conflict(format!("job {id} has succeeded, so there is nothing to retry")));
    }
    let is_only_blocked = job.progress.count(Status::Blocked) + job.progress.count(Status::Succeeded) == job.spec().total();
    if is_only_blocked && job.state.lacks_dependency && batch.stays_blocked(job) {
        let jobs = dependencies::list(&job.state.follows);
        return Err(conflict(format!("its other tasks need those of job {jobs}; retry that, which resumes job {id}")));
    }
    check_reopening(batch, call, job, step)?;
    batch.change(id, step, Job::retry);
    batch.follow_dependencies(id, step);
    Ok(id)
}

pub(super) fn retry_tasks(
    batch: &mut Batch,
    call: &Call<'_>,
    id: &str,
    indexes: &str,
    step: &mut Step,
) -> Result<JobId, ApiError> {
    let job = find_to_change(batch, call, id)?;
    let id = job.id;
    let positions = positions(job, indexes)?;
    check_rerun(batch, call, job, step)?;
    let mut unfinished = positions.iter().filter(|position| job.progress.status(**position).is_unfinished());
    if !job.stage().has_ended()
        && let Some(position) = unfinished.next()
    {
        let index = job.spec().index_at(*position);
        return Err(conflict(format!(
            "task {index} has not ended; wait for it, or run `mesos batch cancel {id} --tasks {index}`"
        )));
    }
    batch.change(id, step, |job, step| job.retry_tasks(&positions, step));
    batch.follow_dependencies(id, step);
    Ok(id)
}

pub(super) fn requeue(
    batch: &mut Batch,
    call: &Call<'_>,
    id: &str,
    indexes: &str,
    step: &mut Step,
) -> Result<JobId, ApiError> {
    let job = find_to_change(batch, call, id)?;
    let id = job.id;
    let positions = positions(job, indexes)?;
    if job.spec().at_most_once {
        return Err(conflict(format!(
            "job {id} was submitted with --no-requeue; cancel it, and run `mesos batch retry {id}`"
        )));
    }
    check_rerun(batch, call, job, step)?;
    batch.change(id, step, |job, step| job.requeue_tasks(&positions, step));
    batch.mail.on_requeue(&batch.jobs[&id], step);
    batch.follow_dependencies(id, step);
    Ok(id)
}

/// Checks that some of a job's tasks can run again.
fn check_rerun(batch: &Batch, call: &Call<'_>, job: &Job, step: &Step) -> Result<(), ApiError> {
    if job.stage() == JobState::Stopping {
        return Err(conflict(format!("job {} is stopping; try again when it has ended", job.id)));
    }
    if job.stage().has_ended() {
        check_reopening(batch, call, job, step)?;
    }
    step.check_capacity(job.previous.progress.possible_growth())
}

fn check_reopening(batch: &Batch, call: &Call<'_>, job: &Job, step: &Step) -> Result<(), ApiError> {
    let id = job.id;
    if job.has_succeeded() && job.spec().loses_input_on_success() {
        return Err(conflict(format!(
            "the input of job {id} was deleted when it succeeded; submit these tasks as a new job"
        )));
    }
    if !job.input.is_ready(&job.spec().input) {
        return Err(conflict(format!("the input of job {id} is incomplete or invalid; submit it again")));
    }
    batch.check_dependencies(job)?;
    batch.check_capacity(&job.definition.role, job.progress.possible_growth(), call.approver, step)
}

pub(super) fn cancel_tasks(
    batch: &mut Batch,
    call: &Call<'_>,
    id: &str,
    indexes: &str,
    step: &mut Step,
) -> Result<JobId, ApiError> {
    let job = find_to_change(batch, call, id)?;
    let id = job.id;
    let positions = positions(job, indexes)?;
    batch.change(id, step, |job, step| job.cancel_tasks(&positions, step));
    Ok(id)
}

pub(super) fn limit(batch: &mut Batch, call: &Call<'_>, id: &str, step: &mut Step) -> Result<JobId, ApiError> {
    let job = find_to_change(batch, call, id)?;
    let id = job.id;
    refuse_gang(job)?;
    let Limit { max_running } = call.json()?;
    let spec = JobSpec { max_running, ..job.spec().clone() };
    batch.change(id, step, |job, step| job.set_spec(spec, step));
    Ok(id)
}

pub(super) fn hold(batch: &mut Batch, call: &Call<'_>, id: &str, is_held: bool, step: &mut Step) -> Result<JobId, ApiError> {
    let job = find_to_change(batch, call, id)?;
    let id = job.id;
    refuse_gang(job)?;
    batch.change(id, step, |job, step| job.hold(is_held, step));
    Ok(id)
}

pub(super) fn resize(batch: &mut Batch, call: &Call<'_>, id: &str, step: &mut Step) -> Result<JobId, ApiError> {
    let job = find_to_change(batch, call, id)?;
    let id = job.id;
    if !job.stage().has_ended() {
        return Err(conflict(format!("job {id} has not ended, so its tasks keep their size; wait for it, or cancel it")));
    }
    let resize: Resize = call.json()?;
    let mut spec = job.spec().clone();
    spec.cpus = resize.cpus.unwrap_or(spec.cpus);
    if let Some(mem) = resize.mem {
        spec.set_mem(mem);
    }
    spec.disk = resize.disk.unwrap_or(spec.disk);
    spec.time_limit = resize.time_limit.or(spec.time_limit);
    spec.validate()?;
    batch.change(id, step, |job, step| job.set_spec(spec, step));
    Ok(id)
}

pub(super) fn mark_fetched(batch: &mut Batch, call: &Call<'_>, id: &str, step: &mut Step) -> Result<JobId, ApiError> {
    let job = find_to_change(batch, call, id)?;
    let id = job.id;
    if !job.stage().has_ended() {
        return Err(conflict(format!("job {id} has not ended, so it may collect more files; wait for it")));
    }
    batch.change(id, step, |job, _| job.state.was_fetched = true);
    Ok(id)
}

fn refuse_gang(job: &Job) -> Result<(), ApiError> {
    match job.spec().gang {
        Some(_) => Err(conflict(format!("job {} is a gang, whose members run together; cancel or retry all of it", job.id))),
        None => Ok(()),
    }
}

/// The job's tasks among some indexes. A range may include indexes that the job lacks.
fn positions(job: &Job, text: &str) -> Result<Vec<u32>, ApiError> {
    refuse_gang(job)?;
    let indexes: Indexes = text.parse().map_err(ApiError::bad_request)?;
    if indexes.limit.is_some() {
        return Err(ApiError::bad_request("expected indexes without %N; `mesos batch limit` changes the limit"));
    }
    let positions = Vec::from_iter(indexes.iter().filter_map(|index| job.spec().position_of(index)));
    if positions.is_empty() {
        return Err(ApiError::not_found(format!("job {} has no task {text:.40}", job.id)));
    }
    Ok(positions)
}
