//! `mesos job run --wait`.

use std::time::Duration;

use mesos_client::{
    failure::Failure,
    logs::excerpt,
    rest::{Rest, Wait},
};

use super::{
    JobArgs,
    replies::{History, Run},
};

/// `due` identifies the run and its retries.
pub(super) fn until_succeeded(job: &JobArgs, due: &str, timeout: Option<Duration>) -> Result<(), Failure> {
    job.chronos.with(async |api| {
        let run = last_attempt(api, job, due, timeout).await?;
        if run.status == "success" {
            return Ok(());
        }
        let mut why = format!("{}: {}", job.name, run.describe());
        if let Some(task) = &run.task_id {
            why += &excerpt::of_task(&api.cluster, task).await;
        }
        Err(Failure::new(why))
    })
}

/// Shows the run's progress on stderr until it has ended.
async fn last_attempt(api: &Rest, job: &JobArgs, due: &str, timeout: Option<Duration>) -> Result<Run, Failure> {
    let mut wait = Wait::new(&api.node, timeout);
    loop {
        let History { runs } = api.read(&format!("{}/history", job.path("job")?)).await?;
        let mut attempts = runs.into_iter().filter(|run| run.due == due);
        let run = attempts.next().ok_or_else(|| Failure::new("the run is no longer listed in `mesos job history`"))?;
        if run.ended.is_some() {
            return Ok(run);
        }
        let mut line = run.describe();
        if let Some(previous) = attempts.next() {
            line += &format!(", after {}", previous.describe());
        }
        wait.report("the run is", line).await?;
    }
}
