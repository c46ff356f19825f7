//! `mesos batch limit`, `cancel` and `retry`. Each prints what it has changed, and returns the job as it is afterwards.

use std::time::Duration;

use mesos_client::{
    changes::{self, Report, counted},
    failure::Failure,
    plan::{self, Progress, STALL_TIMEOUT, WaitFlags, unreachable},
};
use mesos_framework::preview::changed_members;
use serde_json::json;

use super::client::Client;
use crate::model::{Indexes, JobId, JobState, JobView, Limit, MAX_PAGE, Resize, TaskState};

pub(super) async fn limit(client: &Client, id: JobId, limit: Limit, report: Report) -> Result<JobView, Failure> {
    let shown = |limit: Option<u32>| limit.map_or_else(|| "none".to_owned(), |count| count.to_string());
    let from = shown(client.job(id).await?.spec.and_then(|spec| spec.max_running));
    let to = shown(limit.max_running);
    let job = client.limit(id, limit).await?;
    if from == to {
        report.line(changes::nothing(format_args!("the limit of job {id} is {to} already")))?;
    } else {
        report.line(format_args!("changed the limit of job {id} from {from} to {to}"))?;
    }
    Ok(job)
}

pub(super) async fn cancel(
    client: &Client,
    id: JobId,
    indexes: Option<&Indexes>,
    report: Report,
) -> Result<JobView, Failure> {
    let before = client.job(id).await?;
    let job = match indexes {
        Some(indexes) => client.cancel_tasks(id, indexes).await?,
        None => client.cancel(id).await?,
    };
    let effect = match indexes {
        _ if before.state.has_ended() => changes::nothing(format_args!("job {id} has ended already")),
        Some(indexes) => match job.counts.cancelled.saturating_sub(before.counts.cancelled) {
            0 => changes::nothing(format_args!("the tasks {indexes} of job {id} have ended already")),
            count => format!("cancelled {} of job {id}, among the indexes {indexes}", counted(count, "task")),
        },
        None if before.state == JobState::Stopping => changes::nothing(format_args!("job {id} is stopping already")),
        None => {
            let waiting = counted(before.counts.waiting, "waiting task");
            format!("cancelled job {id}, with {} running and {waiting}", before.counts.running)
        }
    };
    report.line(effect)?;
    Ok(job)
}

/// Waits until a cancelled job has ended, or these tasks of it. Returns the job as it is then.
pub(super) async fn await_end(client: &Client, mut job: JobView, indexes: Option<&Indexes>) -> Result<JobView, Failure> {
    let id = job.id;
    let grace_period = Duration::from_secs_f64(job.spec.as_ref().and_then(|spec| spec.grace_period).unwrap_or(0.0));
    let progress = async || {
        job = client.job(id).await?;
        let is_stopping = match indexes {
            Some(indexes) => runs_any(client, id, indexes).await?,
            None => job.state == JobState::Stopping,
        };
        if !is_stopping {
            return Ok(Progress::Done);
        }
        Ok(Progress::Stalled { summary: format!("tasks of job {id} are stopping"), limit: grace_period + STALL_TIMEOUT })
    };
    plan::wait(client.node(), WaitFlags::unless_detached(false), progress).await?;
    // A command inside a job cannot ask the masters.
    if let Ok(scheduler) = client.rest() {
        unreachable::require_no_tasks(scheduler, &[], |task| task.has_owner(&id.to_string())).await?;
    }
    Ok(job)
}

async fn runs_any(client: &Client, id: JobId, indexes: &Indexes) -> Result<bool, Failure> {
    let mut next = Some(0);
    while let Some(from) = next {
        let page = client.tasks(id, Some(TaskState::Running), from, MAX_PAGE).await?;
        if page.tasks.iter().any(|task| indexes.position_of(task.index).is_some()) {
            return Ok(true);
        }
        next = page.next;
    }
    Ok(false)
}

pub(super) async fn retry(
    client: &Client,
    id: JobId,
    indexes: Option<&Indexes>,
    resize: Option<Resize>,
    report: Report,
) -> Result<JobView, Failure> {
    let before = client.job(id).await?;
    if let Some(resize) = resize {
        let resized = client.resize(id, &resize).await?;
        let changed = changed_members(&json!(before.spec), &json!(resized.spec));
        if !changed.is_empty() {
            report.line(format_args!("changed job {id}: {changed}"))?;
        }
    }
    let job = client.retry(id, indexes).await?;
    let effect = match indexes {
        Some(indexes) => format!("retrying the tasks {indexes} of job {id}"),
        None if before.state.has_ended() && before.state != JobState::Succeeded => {
            format!("retrying {} of job {id}", counted(job.counts.waiting + job.counts.running, "task"))
        }
        None => changes::nothing(format_args!("the retry of a dependency has resumed job {id} already")),
    };
    report.line(effect)?;
    Ok(job)
}
