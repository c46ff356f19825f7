//! Jobs and tasks as the API shows them.

use std::collections::BTreeSet;

use libprocess::{collections::Collect, http::Response};
use mesos_driver::access::Approver;
use mesos_framework::{
    offers::Prospect,
    prelude::{ApiError, Call, Step},
};

use super::may_read_output;
use crate::{
    Batch,
    job::{Job, dependencies},
    model::{
        AvoidedAgent, Counts, JobState, JobView, MAX_PAGE, OutputPage, TaskPage, TaskState, TaskView, is_slurm_setting,
    },
    outputs,
    progress::{Cell, Progress, Status},
};

const DEFAULT_PAGE: usize = 100;

pub(super) fn job(batch: &Batch, approver: &Approver, job: &Job, step: &Step) -> JobView {
    let mut spec = job.spec().clone();
    if !may_read_output(approver, job) {
        spec.env.retain(|name, _| is_slurm_setting(name));
        // With an upload's checksum, a member of the role could fetch it into a job of their own.
        spec.uploads.clear();
    }
    JobView { spec: Some(spec), avoided: avoided(approver, job).collect(), ..summary(batch, approver, job, step) }
}

/// A reason may quote a task's output.
pub(super) fn avoided(approver: &Approver, job: &Job) -> impl Iterator<Item = AvoidedAgent> {
    let shows_reasons = may_read_output(approver, job);
    job.hosts.describe().map(move |agent| {
        if shows_reasons { agent } else { AvoidedAgent { reason: "the job fails there".to_owned(), ..agent } }
    })
}

pub(super) fn summary(batch: &Batch, approver: &Approver, job: &Job, step: &Step) -> JobView {
    let (state, progress) = (job.stage(), &job.progress);
    let running = job.executors.running();
    let (waiting, cancelled) =
        if state.has_ended() { (0, progress.unfinished()) } else { (progress.unfinished() - running, 0) };
    let cancelled = cancelled + progress.count(Status::Cancelled);
    let (succeeded, failed) = (progress.count(Status::Succeeded), progress.failed());
    let prospect = if state == JobState::Queued { batch.prospect(job, step) } else { Prospect::default() };
    JobView {
        id: job.id,
        name: job.spec().name.clone(),
        state,
        message: message(job, batch.why_behind(job, &prospect, approver), step),
        submitter: job.definition.submitter.clone(),
        role: job.definition.role.clone(),
        counts: Counts { total: job.spec().total(), waiting, running, succeeded, failed, cancelled },
        slots: job.executors.slots(),
        submitted: job.definition.submitted.as_secs_f64(),
        started: job.state.started.map(|time| time.as_secs_f64()),
        estimated_start: prospect.start.map(|time| time.as_secs_f64()),
        evictions: job.state.evictions,
        ended: job.state.ended.map(|time| time.as_secs_f64()),
        spec: None,
        max_usage: job.usages.max,
        avoided: Vec::new(),
    }
}

fn message(job: &Job, behind: Option<String>, step: &Step) -> Option<String> {
    let failure = job.executor_failure.as_ref().map(|cause| format!("an executor failed with {cause}"));
    match job.stage() {
        JobState::Uploading => Some(format!("{} bytes of input are missing", job.input.missing(&job.spec().input))),
        JobState::Blocked if let Some(time) = job.state.waits_until => {
            Some(format!("waiting until {}", jiff::Timestamp::from_second(time.as_secs() as i64).ok()?))
        }
        JobState::Blocked if job.state.waits_for.is_empty() => {
            Some(format!("waiting for the tasks of job {}", dependencies::list(&job.active_follows)))
        }
        JobState::Blocked => Some(format!("waiting for job {}", dependencies::list(&job.state.waits_for))),
        JobState::Queued if job.spec().max_running == Some(0) => {
            Some(format!("its limit is 0 tasks; `mesos batch limit {} none` lets it go on", job.id))
        }
        JobState::Queued if !job.hosts.diverted_from().is_empty() => Some("its retries wait for another agent".to_owned()),
        JobState::Queued if failure.is_some() => failure,
        JobState::Queued => match (behind, step.why_waiting(&job.owner)) {
            (Some(behind), Some(reason)) => Some(format!("{behind}; {reason}")),
            (Some(behind), None) => Some(behind),
            (None, reason) => Some(reason.unwrap_or("waiting for offers").to_owned()),
        },
        JobState::Running => failure,
        _ => job.state.verdict.as_ref()?.message.clone(),
    }
}

fn number(call: &Call<'_>, name: &str) -> Result<Option<u32>, ApiError> {
    let parsed = call.query(name).map(str::parse).transpose();
    parsed.map_err(|_| ApiError::bad_request(format!("{name}: expected a whole number")))
}

/// The routes that read tasks. Below `previous`, they read the last success of those that were retried afterwards.
pub(super) fn of_tasks(job: &Job, path: &[&str], call: &Call<'_>) -> Result<Response, ApiError> {
    let (progress, path) = match path {
        ["previous", ..] if job.previous.progress.count(Status::Succeeded) == 0 => {
            return Err(ApiError::not_found(format!(
                "no task of job {} was retried after a success; omit --previous",
                job.id
            )));
        }
        ["previous", rest @ ..] => (&job.previous.progress, rest),
        _ => (&job.progress, path),
    };
    match path {
        ["tasks"] => Ok(Response::json(&page(job, progress, call)?)),
        ["tasks", index] => Ok(Response::json(&task(job, progress, index, call.approver)?)),
        ["outputs"] => Ok(Response::json(&outputs(job, progress, call)?)),
        _ => Err(call.no_route()),
    }
}

fn outputs(job: &Job, progress: &Progress, call: &Call<'_>) -> Result<OutputPage, ApiError> {
    let with_failed = call.query("failed").map_or(Ok(false), str::parse);
    let with_failed = with_failed.map_err(|_| ApiError::bad_request("failed: expected true or false"))?;
    // Until the job has ended, a cancelled task may still be writing.
    let has_ended = job.stage().has_ended();
    let is_wanted = |status: Status| status == Status::Succeeded || (with_failed && (status.is_failure() || has_ended));
    let listing = outputs::list(job, progress, number(call, "from")?.unwrap_or(0), outputs::LISTING_TASKS, is_wanted);
    let executors = listing.runs.iter().map(|run| run.executor).collect_set();
    let sandboxes =
        executors.into_iter().filter_map(|number| Some((number, job.sandboxes.get(&number)?.clone()))).collect_map();
    Ok(OutputPage { listing, sandboxes })
}

fn page(job: &Job, progress: &Progress, call: &Call<'_>) -> Result<TaskPage, ApiError> {
    let from = number(call, "from")?.unwrap_or(0);
    let limit = number(call, "limit")?.map_or(DEFAULT_PAGE, |limit| limit as usize);
    if !(1..=MAX_PAGE).contains(&limit) {
        return Err(ApiError::bad_request("limit: expected 1 to 1,000"));
    }
    let wanted = call.query("state").map(|state| serde_json::from_value::<TaskState>(state.into())).transpose();
    let wanted = wanted.map_err(|error| ApiError::bad_request(format!("state: {error}")))?;

    let running = job.executors.running_positions();
    let cells = progress.cells(from).map(|(position, cell)| (position, cell, state_of(job, position, cell, &running)));
    let mut cells = cells.filter(|(_, _, state)| wanted.is_none_or(|wanted| wanted == *state));
    let mut tasks =
        Vec::from_iter(cells.by_ref().take(limit).map(|(position, cell, state)| view(job, position, cell, state)));
    hide_output(&mut tasks, call.approver, job);
    Ok(TaskPage { tasks, next: cells.next().map(|(position, ..)| position) })
}

fn task(job: &Job, progress: &Progress, index: &str, approver: &Approver) -> Result<TaskView, ApiError> {
    let position = index.parse().ok().and_then(|index| job.spec().position_of(index));
    let (position, cell) = position.and_then(|position| progress.cells(position).next()).ok_or_else(|| {
        let (first, last) = (job.spec().index_at(0), job.spec().index_at(job.spec().total() - 1));
        ApiError::not_found(format!("job {} has no task {index:.40}; its first is {first}, and its last {last}", job.id))
    })?;
    let mut task = view(job, position, cell, state_of(job, position, cell, &job.executors.running_positions()));
    hide_output(std::slice::from_mut(&mut task), approver, job);
    Ok(task)
}

/// Removes the tasks' last lines, unless the caller may read them.
fn hide_output(tasks: &mut [TaskView], approver: &Approver, job: &Job) {
    if !may_read_output(approver, job) {
        for task in tasks {
            task.tail = None;
        }
    }
}

pub(super) fn state_of(job: &Job, position: u32, cell: Cell, running: &BTreeSet<u32>) -> TaskState {
    match cell.status {
        Status::Succeeded => TaskState::Succeeded,
        Status::Cancelled => TaskState::Cancelled,
        status if status.is_failure() => TaskState::Failed,
        _ if job.state.ended.is_some() => TaskState::Cancelled,
        Status::Assigned if running.contains(&position) => TaskState::Running,
        _ => TaskState::Waiting,
    }
}

pub(super) fn view(job: &Job, position: u32, cell: Cell, state: TaskState) -> TaskView {
    let has_result = matches!(state, TaskState::Succeeded | TaskState::Failed);
    TaskView {
        index: job.spec().index_at(position),
        position,
        state,
        attempt: cell.attempt,
        exit_code: has_result.then_some(cell.exit_code),
        timed_out: cell.status == Status::TimedOut,
        tail: if state == TaskState::Failed { job.tails.get(&position).cloned() } else { None },
        line: job.input.line(position),
        sandbox: job.sandboxes.get(&cell.executor).cloned(),
        exceeded: match cell.status {
            Status::OutOfMemory => Some("memory".to_owned()),
            Status::OutOfDisk => Some("disk".to_owned()),
            _ => None,
        },
        usage: if has_result { job.usages.get(position) } else { None },
    }
}
