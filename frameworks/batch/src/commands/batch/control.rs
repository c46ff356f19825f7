//! `mesos batch limit`, `cancel` and `retry`. Each prints what it has changed, and returns the job as it is afterwards.

use mesos_client::{
    changes::{self, Report, counted},
    failure::Failure,
};
use mesos_framework::preview::changed_members;
use serde_json::json;

use super::client::Client;
use crate::model::{Indexes, JobId, JobState, JobView, Limit, Resize};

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
