//! Jobs in the form that all frameworks share.

use mesos_framework::{
    prelude::{Call, Step},
    workloads::{ATTENTION_PERIOD, InstanceView, Problem, State, WorkloadView},
};

use super::summaries;
use crate::{
    Batch,
    job::Job,
    model::{JobState, JobView},
};

pub(crate) fn describe(batch: &Batch, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
    summaries(batch, call, step).map(|summary| describe_job(&batch.jobs[&summary.id], summary, step)).collect()
}

fn describe_job(job: &Job, summary: JobView, step: &Step) -> WorkloadView {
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
    view.ready = counts.running;
    view.wanted = counts.running + counts.waiting;
    view.instances = step.tasks_of(&job.owner).map(InstanceView::of).collect();
    view.reasons.extend(message);
    view.reasons.push(format!("{} of {} tasks have succeeded", counts.succeeded, counts.total));
    if let Some((position, tail)) = job.tails.first_key_value() {
        let index = job.spec().index_at(*position);
        let how = job.progress.cells(*position).next().map(|(_, cell)| cell.failure()).unwrap_or_default();
        view.reasons.push(format!("task {index} {how}: {}", tail.lines().last().unwrap_or_default()));
        view.reasons.push(format!("`mesos batch show {id}` lists the failed tasks"));
    }
    view.reasons.extend(job.hosts.describe().take(10).map(|agent| format!("it avoids {}: {}", agent.host, agent.reason)));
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
