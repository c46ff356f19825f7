//! A command that runs on a schedule, in the setting of its service.

use mesos_framework::schedule::{Cron, TimeZone, time_zone};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Service, Text, Time,
    validate::{check_interval, check_name, require},
};

const MAX_JOBS: usize = 20;

/// A script that runs in a task of its own, with the service's code, secrets and addresses.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Job {
    /// A script for sh.
    pub(crate) command: Text,
    /// A cron expression. If it is empty, the job runs only on request.
    pub(crate) schedule: String,
    /// Such as Europe/Berlin. The default is UTC.
    pub(crate) time_zone: Option<String>,
    /// How long one run may take. The default is no limit.
    pub(crate) timeout: Option<Time>,
}

impl Job {
    /// An error starts with the member's name.
    pub(crate) fn cron(&self) -> Result<Cron, String> {
        let zone = self.time_zone.as_deref().map_or(Some(TimeZone::UTC), time_zone);
        Cron::parse(&self.schedule, zone.ok_or("time_zone: there is no such zone; write one such as Europe/Berlin")?, 0)
            .map_err(|why| format!("schedule: {why}; write cron's five fields, such as '0 3 * * *'"))
    }
}

impl Service {
    /// The scripts that run in tasks of their own, each with the name of its member.
    pub(crate) fn run_scripts(&self) -> impl Iterator<Item = (String, &Text)> {
        let jobs = self.jobs.iter().map(|(name, job)| (format!("jobs.{name}.command"), &job.command));
        self.hooks.release.iter().map(|script| ("hooks.release".to_owned(), script)).chain(jobs)
    }

    pub(super) fn validate_jobs(&self) -> Result<(), String> {
        require(self.jobs.len() <= MAX_JOBS, || format!("jobs: at most {MAX_JOBS} are allowed"))?;
        for (name, job) in &self.jobs {
            check_name("job", name).map_err(|why| format!("jobs: {why}"))?;
            check_interval(&format!("jobs.{name}.timeout"), job.timeout)?;
            if !job.schedule.is_empty() {
                job.cron().map_err(|why| format!("jobs.{name}.{why}"))?;
            }
        }
        Ok(())
    }
}
