//! The calls that describe jobs and tasks. They show only what the caller may see.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use libprocess::collections::Collect;
use mesos_driver::access::{Approver, Workload};
use mesos_framework::prelude::*;

use super::{Answer, Api};
use crate::{
    Aurora,
    job::Job,
    model::*,
    validate::{PREEMPTIBLE, PREFERRED},
};

/// Whether the caller may see a job that runs in a Mesos role.
pub(super) fn sees(approver: &Approver, role: &Role, key: &JobKey) -> bool {
    approver.sees_workload(&Workload::new(role, &key.role))
}

/// A `limit` of 0 means none.
pub(super) fn page<T>(items: impl Iterator<Item = T>, offset: u32, limit: u32) -> impl Iterator<Item = T> {
    items.skip(offset as usize).take(if limit == 0 { usize::MAX } else { limit as usize })
}

fn allows<T: Ord>(wanted: &BTreeSet<T>, value: &T) -> bool {
    wanted.is_empty() || wanted.contains(value)
}

impl TaskQuery {
    fn matches_job(&self, key: &JobKey) -> bool {
        let parts = [(&self.role, &key.role), (&self.environment, &key.environment), (&self.job_name, &key.name)];
        parts.iter().all(|(wanted, part)| wanted.is_empty() || wanted == part) && allows(&self.job_keys, key)
    }

    fn matches_task(&self, id: &String, instance: u32, status: ScheduleStatus, host: Option<&String>) -> bool {
        allows(&self.task_ids, id)
            && allows(&self.instance_ids, &instance)
            && allows(&self.statuses, &status)
            && (self.slave_hosts.is_empty() || host.is_some_and(|host| self.slave_hosts.contains(host)))
    }

    /// The groups of the jobs that it names, if it does.
    fn groups(&self) -> Option<BTreeSet<String>> {
        let key = JobKey { role: self.role.clone(), environment: self.environment.clone(), name: self.job_name.clone() };
        if [&key.role, &key.environment, &key.name].iter().all(|part| !part.is_empty()) {
            return Some(BTreeSet::from([key.group()]));
        }
        (!self.job_keys.is_empty()).then(|| self.job_keys.iter().map(JobKey::group).collect_set())
    }
}

/// The tasks that match a query and that the caller may see: first the active ones, then the ended ones, newest first.
pub(crate) fn find_tasks(aurora: &Aurora, query: &TaskQuery, approver: &Approver) -> Vec<ScheduledTask> {
    let history = &aurora.archive.tasks;
    let (jobs, ended): (Vec<&Job>, Vec<_>) = match query.groups() {
        Some(groups) => (
            groups.iter().filter_map(|group| aurora.jobs.get(group)).collect(),
            groups.iter().flat_map(|group| history.of(group)).collect(),
        ),
        None => (aurora.jobs_of(&query.role).collect(), history.all().collect()),
    };
    let shows = |role: &Role, key: &JobKey| query.matches_job(key) && sees(approver, role, key);
    let active = jobs.into_iter().filter(|job| shows(&job.state.role, &job.state.key)).flat_map(|job| {
        let tasks = job.tasks.iter();
        let matching = tasks.filter(|(id, task)| query.matches_task(&task.id, **id, task.status(), task.host.as_ref()));
        matching.map(|(instance, task)| job.scheduled_task(*instance, task))
    });
    let ended = ended.into_iter().filter(|ended| {
        let AssignedTask { task_id, instance_id, slave_host, task, .. } = &ended.record.assigned_task;
        query.matches_task(task_id, *instance_id, ended.record.status, slave_host.as_ref()) && shows(&ended.role, &task.job)
    });
    page(active.chain(ended.map(|ended| ended.record.clone())), query.offset, query.limit).collect()
}

/// The jobs of a role, or of all roles, including those of which only ended tasks remain.
pub(crate) fn summaries(aurora: &Aurora, role: &str, approver: &Approver) -> Vec<JobSummary> {
    let mut summaries = BTreeMap::<String, JobSummary>::new();
    for job in aurora.jobs_of(role).filter(|job| approver.sees_workload(&job.workload())) {
        let Some(configuration) = configuration(job) else { continue };
        let pending = job.tasks.values().filter(|task| task.status().is_waiting()).count() as u32;
        let active_task_count = job.tasks.len() as u32 - pending;
        let stats = JobStats { active_task_count, pending_task_count: pending, ..JobStats::default() };
        let next_cron_run_ms = job.state.cron.as_ref().and_then(|cron| cron.next_run_millis);
        summaries.insert(job.group.clone(), JobSummary { job: configuration, stats, next_cron_run_ms });
    }
    for ended in aurora.archive.tasks.all() {
        let config = &ended.record.assigned_task.task;
        if !(role.is_empty() || config.job.role == role) || !sees(approver, &ended.role, &config.job) {
            continue;
        }
        let of_ended = || JobSummary { job: plain_configuration(config, 0), ..JobSummary::default() };
        let stats = &mut summaries.entry(config.job.group()).or_insert_with(of_ended).stats;
        match ended.record.status {
            ScheduleStatus::Failed | ScheduleStatus::Lost => stats.failed_task_count += 1,
            _ => stats.finished_task_count += 1,
        }
    }
    summaries.into_values().collect()
}

fn plain_configuration(config: &Arc<TaskConfig>, instance_count: u32) -> JobConfiguration {
    let (key, owner) = (config.job.clone(), config.owner.clone());
    JobConfiguration { key, owner, task_config: config.clone(), instance_count, ..JobConfiguration::default() }
}

/// A cron job's template, or else the job's newest configuration.
pub(crate) fn configuration(job: &Job) -> Option<JobConfiguration> {
    let Some(cron) = &job.state.cron else {
        return Some(plain_configuration(job.configs().next_back()?, job.tasks.len() as u32));
    };
    Some(JobConfiguration {
        cron_schedule: Some(cron.schedule.clone()),
        cron_collision_policy: cron.collision_policy,
        ..plain_configuration(job.config(cron.version), cron.instance_count)
    })
}

impl Api<'_> {
    pub(super) fn tasks(&self, query: &TaskQuery, has_executor: bool) -> Answer {
        let mut tasks = find_tasks(self.aurora, query, self.call.approver);
        if !has_executor {
            // Tasks share their configurations, and so do the copies. The originals keep the addresses unique.
            let mut copies = BTreeMap::new();
            for task in &mut tasks {
                let config = &mut task.assigned_task.task;
                let copy = || (config.clone(), Arc::new(TaskConfig { executor_config: None, ..config.abridged() }));
                *config = copies.entry(Arc::as_ptr(config)).or_insert_with(copy).1.clone();
            }
        }
        Ok(Payload::ScheduleStatus(TaskList { tasks }).into())
    }

    pub(super) fn pending_reasons(&self, query: TaskQuery) -> Answer {
        if !query.slave_hosts.is_empty() || !query.statuses.is_empty() {
            return Err("getPendingReason takes no slaveHosts and no statuses".to_owned().into());
        }
        let query = TaskQuery { statuses: BTreeSet::from([ScheduleStatus::Pending]), ..query };
        let reason = |ScheduledTask { assigned_task: task, .. }| {
            let reason = self.aurora.jobs.get(&task.task.job.group())?.pending_reason(task.instance_id, self.step)?;
            Some(PendingReason { task_id: task.task_id, reason })
        };
        let reasons = find_tasks(self.aurora, &query, self.call.approver).into_iter().filter_map(reason).collect_set();
        Ok(Payload::GetPendingReason(PendingReasons { reasons }).into())
    }

    pub(super) fn config_summary(&self, key: JobKey) -> Answer {
        let groups = |job: &Job| job.config_groups(job.tasks.iter().map(|(instance, task)| (*instance, task.version)));
        let summary = ConfigSummary { groups: self.visible(&key).map(groups).unwrap_or_default(), key };
        Ok(Payload::ConfigSummary(ConfigSummaryResult { summary }).into())
    }

    pub(super) fn jobs(&self, role: &str) -> Answer {
        let visible = self.aurora.jobs_of(role).filter(|job| self.call.approver.sees_workload(&job.workload()));
        Ok(Payload::GetJobs(JobList { configs: visible.filter_map(configuration).collect_set() }).into())
    }

    pub(super) fn job_summary(&self, role: &str) -> Answer {
        let summaries = summaries(self.aurora, role, self.call.approver).into_iter().collect_set();
        Ok(Payload::JobSummary(JobSummaries { summaries }).into())
    }

    pub(super) fn role_summary(&self) -> Answer {
        let mut roles = BTreeMap::<String, RoleSummary>::new();
        for JobSummary { job, .. } in summaries(self.aurora, "", self.call.approver) {
            let new = || RoleSummary { role: job.key.role.clone(), ..RoleSummary::default() };
            let summary = roles.entry(job.key.role.clone()).or_insert_with(new);
            summary.job_count += 1;
            summary.cron_job_count += u32::from(job.cron_schedule.is_some());
        }
        Ok(Payload::RoleSummary(RoleSummaries { summaries: roles.into_values().collect_set() }).into())
    }

    pub(super) fn tiers(&self) -> Answer {
        let tier = |name: &str| {
            let settings = [("preemptible", name == PREEMPTIBLE), ("revocable", false)];
            TierConfig { name: name.to_owned(), settings: settings.map(|(key, on)| (key.to_owned(), on.to_string())).into() }
        };
        let tiers = BTreeSet::from([tier(PREFERRED), tier(PREEMPTIBLE)]);
        Ok(Payload::GetTierConfig(Tiers { default_tier_name: PREEMPTIBLE.to_owned(), tiers }).into())
    }
}
