//! The calls that create, change and kill jobs.

use std::{collections::BTreeSet, sync::Arc};

use libprocess::collections::Collect;
use mesos_driver::access::{Action, Caller, Workload};
use mesos_framework::{prelude::*, table};

use super::{Answer, Api, Refusal};
use crate::{
    job::{
        Job,
        cron::{self, CronJob},
    },
    launch,
    model::*,
    quota::Addition,
    validate::{self, MAX_INSTANCES},
};

/// An estimate of what is stored for an instance: its task, its replica, and its events in an update.
const INSTANCE_BYTES: usize = 4096;

impl Api<'_> {
    /// A job that the caller may see. A hidden one looks like one that does not exist.
    pub(super) fn visible(&self, key: &JobKey) -> Option<&Job> {
        let job = self.aurora.jobs.get(&key.group()).filter(|job| job.state.key == *key)?;
        self.call.approver.sees_workload(&job.workload()).then_some(job)
    }

    fn check_may_run(&self, role: &Role, config: &TaskConfig) -> Result<(), Refusal> {
        let container = launch::container(config)?;
        Ok(self.call.approver.check_workload(&Workload::new(role, &config.job.role).container(container.as_ref()))?)
    }

    /// A visible job, after checking that the caller may change it.
    pub(super) fn changeable(&self, key: &JobKey) -> Result<Option<&Job>, Refusal> {
        let Some(job) = self.visible(key) else { return Ok(None) };
        for config in job.configs() {
            self.check_may_run(&job.state.role, config)?;
        }
        Ok(Some(job))
    }

    /// Like `changeable`, for a change that an update would undo.
    fn idle(&self, key: &JobKey) -> Result<Option<&Job>, Refusal> {
        let job = self.changeable(key)?;
        if job.is_some_and(|job| job.update.is_some()) {
            let why = format!("{key} is being updated; wait for the update to end, or abort it");
            return Err(Refusal::Failure(ResponseCode::JobUpdatingError, why));
        }
        Ok(job)
    }

    /// Checks that the caller may submit a configuration, and returns its job's Mesos role.
    pub(super) fn authorise(&self, config: &TaskConfig) -> Result<Role, Refusal> {
        let configured = &self.step.settings().role;
        let role = match self.changeable(&config.job)? {
            Some(job) => job.state.role.clone(),
            None => self.call.approver.default_role(configured).unwrap_or_else(|| configured.clone()),
        };
        self.check_may_run(&role, config)?;
        // The scheduler would call the coordinator from its own place in the network.
        if matches!(config.sla_policy, Some(SlaPolicy::Coordinator(_))) {
            self.call.approver.check_all(Action::Administer)?;
        }
        if self.visible(&config.job).is_none() && self.aurora.jobs.contains_key(&config.job.group()) {
            return Err(format!("the key {} is taken; choose another", config.job).into());
        }
        Ok(role)
    }

    /// Checks the quota and the store's capacity for instances, and returns their job. A job that stays empty is dropped.
    pub(super) fn admit(&mut self, addition: &Addition<'_>, role: Role) -> Result<(&mut Job, &mut Step), Refusal> {
        self.aurora.check_quota(addition)?;
        let instance_bytes = addition.instances.len() * INSTANCE_BYTES;
        let approver = self.call.approver;
        let held = || {
            let jobs = self.aurora.jobs.values().filter(|job| job.state.role.top_level() == role.top_level());
            let name = |job: &Job| approver.sees_workload(&job.workload()).then(|| job.state.key.to_string());
            jobs.map(|job| (name(job), job.stored_size(self.step))).collect()
        };
        self.step.check_share(approver, &role, instance_bytes + table::size(addition.config), held)?;
        self.step.check_capacity(instance_bytes)?;
        let key = &addition.config.job;
        self.aurora.change(&key.group());
        let job = self.aurora.jobs.entry(key.group()).or_insert_with(|| Job::new(key.clone(), role));
        if !job.configs().any(|config| **config == *addition.config) {
            job.state.author = Caller::of(self.call.request).name().map(str::to_owned);
        }
        Ok((job, self.step))
    }

    fn start_instances(&mut self, config: &Arc<TaskConfig>, instances: &BTreeSet<u32>, role: Role) -> Answer {
        let (job, step) = self.admit(&Addition { config, instances }, role)?;
        let version = job.add_config(config, step)?;
        job.state.instances.extend(instances.iter().map(|instance| (*instance, version)));
        job.save(step);
        Ok(Reply::ok())
    }

    pub(super) fn populate_job(&mut self, mut job: JobConfiguration) -> Answer {
        validate::job(&mut job)?;
        Ok(Payload::PopulateJob(PopulatedJob { task_config: job.task_config }).into())
    }

    pub(super) fn create_job(&mut self, mut job: JobConfiguration) -> Answer {
        validate::job(&mut job)?;
        let role = self.authorise(&job.task_config)?;
        if job.cron_schedule.is_some() {
            return Err("the job has a cronSchedule; use scheduleCronJob".to_owned().into());
        }
        if self.idle(&job.key)?.is_some() {
            return Err(format!("Job {} already exists", job.key).into());
        }
        self.start_instances(&job.task_config, &(0..job.instance_count).collect_set(), role)
    }

    pub(super) fn add_instances(&mut self, key: &InstanceKey, count: u32) -> Answer {
        let InstanceKey { job_key, instance_id } = key;
        let found = self.idle(job_key)?.and_then(|job| Some((job, *job.state.instances.get(instance_id)?)));
        let (job, version) = found.ok_or_else(|| format!("{job_key} has no active instance {instance_id} to copy"))?;
        if job.state.cron.is_some() {
            return Err(format!("{job_key} is a cron job; use replaceCronTemplate").into());
        }
        let first = job.tasks.keys().next_back().map_or(0, |last| last + 1);
        if count == 0 || first.saturating_add(count) > MAX_INSTANCES {
            return Err(format!("count must be positive, and a job's instances are numbered below {MAX_INSTANCES}").into());
        }
        let (config, role) = (job.config(version).clone(), job.state.role.clone());
        self.start_instances(&config, &(first..first + count).collect_set(), role)
    }

    pub(super) fn restart(&mut self, key: &JobKey, instances: &BTreeSet<u32>) -> Answer {
        let job = self.idle(key)?;
        if instances.is_empty() || !job.is_some_and(|job| instances.iter().all(|id| job.state.instances.contains_key(id))) {
            return Err(format!("name at least one instance of {key}, and only active ones").into());
        }
        let message = format!("Restarted by {}", self.user);
        if let Some(job) = self.aurora.change(&key.group()) {
            for instance in instances {
                job.stop(*instance, ScheduleStatus::Restarting, &message, self.step);
            }
        }
        Ok(Reply::ok())
    }

    /// No `instances` means all.
    pub(super) fn kill(&mut self, key: &JobKey, instances: &BTreeSet<u32>, message: &str) -> Answer {
        validate::message(message)?;
        let active = self.idle(key)?.into_iter().flat_map(|job| job.tasks.keys().copied());
        let killed = Vec::from_iter(active.filter(|instance| instances.is_empty() || instances.contains(instance)));
        match self.aurora.change(&key.group()) {
            Some(job) if !killed.is_empty() => {
                let separator = if message.is_empty() { "" } else { ": " };
                job.kill(&killed, &format!("Killed by {}{separator}{message}", self.user), self.step);
                Ok(Reply::ok())
            }
            // Clients take any detail to mean that nothing was killed.
            _ => Ok(Reply::saying(ResponseCode::Ok, "No tasks to kill.")),
        }
    }

    pub(super) fn schedule_cron_job(&mut self, mut job: JobConfiguration, must_exist: bool) -> Answer {
        validate::job(&mut job)?;
        let role = self.authorise(&job.task_config)?;
        let schedule = job.cron_schedule.ok_or_else(|| "the job has no cronSchedule; use createJob".to_owned())?;
        let next_run_millis = cron::next_run(&schedule, self.step).map_err(|why| format!("cronSchedule: {why}"))?;
        let is_due = match self.idle(&job.key)?.map(|existing| &existing.state.cron) {
            Some(Some(earlier)) => earlier.is_due,
            None if !must_exist => false,
            None => return Err(not_scheduled(&job.key).into()),
            Some(None) => return Err(format!("Job {} already exists, and is not a cron job", job.key).into()),
        };
        let addition = Addition { config: &job.task_config, instances: &(0..job.instance_count).collect_set() };
        let (scheduled, step) = self.admit(&addition, role)?;
        let cron = CronJob {
            version: scheduled.add_config(&job.task_config, step)?,
            schedule,
            collision_policy: job.cron_collision_policy,
            instance_count: job.instance_count,
            next_run_millis,
            is_due,
        };
        scheduled.set_cron(Some(cron), step);
        Ok(Reply::ok())
    }

    /// The tasks of the current run stay.
    pub(super) fn deschedule_cron_job(&mut self, key: &JobKey) -> Answer {
        if self.changeable(key)?.is_none_or(|job| job.state.cron.is_none()) {
            return Ok(Reply::saying(ResponseCode::Ok, not_scheduled(key)));
        }
        if let Some(job) = self.aurora.change(&key.group()) {
            job.set_cron(None, self.step);
        }
        Ok(Reply::ok())
    }

    pub(super) fn start_cron_job(&mut self, key: &JobKey) -> Answer {
        if self.changeable(key)?.is_none_or(|job| job.state.cron.is_none()) {
            return Err(not_scheduled(key).into());
        }
        let has_started = self.aurora.change(&key.group()).is_some_and(|job| job.trigger_run(self.step));
        if !has_started {
            return Ok(Reply::saying(ResponseCode::Ok, "The last run is still active, so CANCEL_NEW cancels this one."));
        }
        Ok(Reply::ok())
    }
}

fn not_scheduled(key: &JobKey) -> String {
    format!("Job {key} is not scheduled with cron")
}
