//! Jobs in the form that all frameworks share.

use mesos_driver::access::Approver;
use mesos_framework::{
    plan::{Action, Effect},
    prelude::{ApiError, Call, Step},
    workloads::{ATTENTION_PERIOD, Change, InstanceView, Problem, SecretUse, State, WorkloadView},
};

use super::{control, find_to_change, may_read_output, remove, summaries, views};
use crate::{
    Batch,
    job::Job,
    model::{JobState, JobView},
};

pub(crate) fn describe(batch: &Batch, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
    let mut jobs = Vec::from_iter(summaries(batch, call, step));
    // The name of several jobs means the newest.
    if let Some(name) = call.query("name") {
        let newest = jobs.iter().filter(|job| job.name == name).map(|job| job.id).max();
        jobs.retain(|job| job.name != name || Some(job.id) == newest || job.id.to_string() == name);
    }
    jobs.into_iter().map(|summary| describe_job(&batch.jobs[&summary.id], summary, call.approver, step)).collect()
}

pub(crate) fn change(
    batch: &mut Batch,
    id: &str,
    change: Change,
    call: &Call<'_>,
    step: &mut Step,
) -> Result<String, ApiError> {
    let job = find_to_change(batch, call, id)?;
    let has_ended = job.stage().has_ended();
    match change {
        Change::Stop if has_ended => Err(change.refuse(format!("it has ended; `mesos remove {id}` deletes its record"))),
        Change::Stop => {
            batch.change(job.id, step, Job::cancel);
            Ok(format!("run `mesos restart {id}`"))
        }
        Change::Restart if job.has_succeeded() => Err(change.refuse("it has succeeded; use `mesos batch submit` again")),
        Change::Restart | Change::Remove { .. } if !has_ended => {
            Err(ApiError::new(409, format!("it has not ended; cancel it first with `mesos stop {id}`")))
        }
        Change::Restart => control::retry(batch, call, id, step).map(|id| format!("run `mesos stop {id}`")),
        Change::Remove { destroy_data: false } if job.has_unfetched_results() => {
            Err(ApiError::new(409, format!("this would {}; add --destroy-data", describe_loss(job))))
        }
        Change::Remove { .. } => remove(batch, call, id, step).map(|()| "submit it again".to_owned()),
        Change::Scale(count) => {
            Err(change.refuse(format!("`mesos batch limit {id} {count}` sets how many tasks run at a time")))
        }
        _ => Err(change.refuse("a batch job has no versions; use `mesos batch submit` again")),
    }
}

pub(crate) fn side_effects(batch: &Batch, id: &str, change: Change) -> Vec<Effect> {
    let job = id.parse().ok().and_then(|id| batch.jobs.get(&id));
    match (change, job) {
        (Change::Remove { .. }, Some(job)) if job.stage().has_ended() && job.has_unfetched_results() => {
            vec![Effect::implied(Action::DestroyData, id, describe_loss(job))]
        }
        _ => Vec::new(),
    }
}

fn describe_loss(job: &Job) -> String {
    let id = job.id;
    let flags = if job.spec().collect.is_empty() { " --unmatched --to DIR" } else { "" };
    format!("lose the output of job {id}, and the files that `mesos batch get {id}{flags}` has not copied")
}

fn describe_job(job: &Job, summary: JobView, approver: &Approver, step: &Step) -> WorkloadView {
    let JobView { id, name, counts, message, submitter, role, .. } = summary;
    let state = match summary.state {
        JobState::Uploading | JobState::Blocked | JobState::Queued => State::Waiting,
        JobState::Running => State::Running,
        JobState::Stopping => State::Stopping,
        JobState::Succeeded => State::Succeeded,
        JobState::Failed => State::Failed,
        JobState::Cancelled => State::Stopped,
    };
    let mut view = WorkloadView::new("batch job", &id.to_string(), state);
    view.name = name;
    view.page = vec!["batch".to_owned(), id.to_string()];
    view.keywords = vec![submitter, role.to_string()];
    if job.state.verdict.is_none() {
        view.secrets = SecretUse::of_names(job.spec().secrets.values());
    }
    view.ready = counts.running;
    view.wanted = counts.running + counts.waiting;
    view.instances = step.tasks_of(&job.owner).map(InstanceView::of).collect();
    view.reasons.extend(message);
    view.reasons.push(format!("{} of {} tasks have succeeded", counts.succeeded, counts.total));
    if let Some((position, tail)) = job.tails.first_key_value() {
        let index = job.spec().index_at(*position);
        let how = job.progress.cells(*position).next().map(|(_, cell)| cell.failure()).unwrap_or_default();
        if may_read_output(approver, job) {
            view.reasons.push(format!("task {index} {how}: {}", tail.lines().last().unwrap_or_default()));
        } else {
            view.reasons.push(format!("task {index} {how}"));
        }
        view.reasons.push(format!("`mesos batch show {id}` lists the failed tasks"));
    }
    let avoided = views::avoided(approver, job).take(10);
    view.reasons.extend(avoided.map(|agent| format!("it avoids {}: {}", agent.host, agent.reason)));
    view.lacks_offers =
        summary.state == JobState::Queued && step.wanted(&job.owner) > 0 && step.why_waiting(&job.owner).is_none();
    view.problem = match job.state.ended {
        Some(ended) if state == State::Failed && step.now() < ended + ATTENTION_PERIOD => Some(Problem::Failing),
        None if counts.failed > 0 || job.executor_failure.is_some() => Some(Problem::Failing),
        None if summary.state == JobState::Queued => Some(Problem::Waiting),
        _ => None,
    };
    view
}
