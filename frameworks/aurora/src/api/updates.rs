//! The calls that start, control and describe updates.

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc};

use libprocess::collections::Collect;
use mesos_driver::access::Approver;

use super::{
    Answer, Api, Refusal,
    queries::{page, sees},
};
use crate::{
    Aurora,
    job::{
        Job,
        update::{Command, Difference, Update},
    },
    model::*,
    quota::Addition,
    validate,
};

/// An update that a query has found.
pub(crate) enum Found<'a> {
    Active(&'a Job, &'a Update),
    Ended(&'a JobUpdateDetails),
}

impl Found<'_> {
    pub(crate) fn summary(&self) -> &JobUpdateSummary {
        match self {
            Found::Active(_, update) => &update.summary,
            Found::Ended(details) => &details.update.summary,
        }
    }

    pub(crate) fn details(&self) -> JobUpdateDetails {
        match self {
            Found::Active(job, update) => job.update_details(update, Arc::clone),
            Found::Ended(details) => (*details).clone(),
        }
    }
}

/// The updates that match a query and that the caller may see, the last modified first.
pub(crate) fn find<'a>(aurora: &'a Aurora, query: &JobUpdateQuery, approver: &Approver) -> Vec<Found<'a>> {
    let (jobs, ended): (Vec<&Job>, Vec<_>) = match query.key.as_ref().map(|key| &key.job).or(query.job_key.as_ref()) {
        Some(key) => {
            (aurora.jobs.get(&key.group()).into_iter().collect(), aurora.archive.updates.of(&key.group()).collect())
        }
        None => (aurora.jobs_of(&query.role).collect(), aurora.archive.updates.all().collect()),
    };
    let active = jobs.into_iter().filter_map(|job| Some((&job.state.role, Found::Active(job, job.update.as_ref()?))));
    let ended = ended.into_iter().map(|ended| (&ended.role, Found::Ended(&ended.record)));
    let matches = |summary: &JobUpdateSummary| {
        (query.role.is_empty() || query.role == summary.key.job.role)
            && (query.user.is_empty() || query.user == summary.user)
            && query.job_key.as_ref().is_none_or(|key| *key == summary.key.job)
            && query.key.as_ref().is_none_or(|key| *key == summary.key)
            && (query.update_statuses.is_empty() || query.update_statuses.contains(&summary.state.status))
    };
    let shown =
        active.chain(ended).filter(|(role, one)| matches(one.summary()) && sees(approver, role, &one.summary().key.job));
    let mut found = Vec::from_iter(shown.map(|(_, found)| found));
    found.sort_by_key(|found| Reverse(found.summary().state.last_modified_timestamp_ms));
    page(found.into_iter(), query.offset, query.limit).collect()
}

impl Api<'_> {
    pub(super) fn update_summaries(&self, query: &JobUpdateQuery) -> Answer {
        let found = find(self.aurora, query, self.call.approver);
        let update_summaries = found.iter().map(|found| found.summary().clone()).collect();
        Ok(Payload::GetJobUpdateSummaries(UpdateSummaries { update_summaries }).into())
    }

    /// Older clients send a key, and newer ones a query.
    pub(super) fn update_details(&self, key: Option<JobUpdateKey>, query: Option<JobUpdateQuery>) -> Answer {
        if key.is_none() && query.is_none() {
            return Err("set the key or the query".to_owned().into());
        }
        let details =
            |query: &JobUpdateQuery| Vec::from_iter(find(self.aurora, query, self.call.approver).iter().map(Found::details));
        let mut result = UpdateDetails { details: None, details_list: query.as_ref().map(details).unwrap_or_default() };
        if let Some(key) = key {
            result.details = details(&JobUpdateQuery { key: Some(key.clone()), ..JobUpdateQuery::default() }).pop();
            if result.details.is_none() && query.is_none() {
                return Err(format!("{} has no update {:.60}", key.job, key.id).into());
            }
        }
        Ok(Payload::GetJobUpdateDetails(result).into())
    }

    /// Validates a request, and compares it with its job.
    fn compare(&self, request: &mut JobUpdateRequest) -> Result<Difference, Refusal> {
        validate::update(request)?;
        let job = self.visible(&request.task_config.job);
        if job.is_some_and(|job| job.state.cron.is_some()) {
            return Err(format!("{} is a cron job; use replaceCronTemplate", request.task_config.job).into());
        }
        let exists = |id: &u32| *id < request.instance_count || job.is_some_and(|job| job.state.instances.contains_key(id));
        let mut scope = request.settings.update_only_these_instances.iter().flat_map(|range| range.first..=range.last);
        if let Some(unknown) = scope.find(|instance| !exists(instance)) {
            return Err(format!("updateOnlyTheseInstances has {unknown}, which is neither active nor to be added").into());
        }
        Ok(Difference::new(job, request))
    }

    pub(super) fn update_diff(&self, mut request: JobUpdateRequest) -> Answer {
        let Difference { added, updated, removed } = self.compare(&mut request)?;
        let job = self.visible(&request.task_config.job);
        let existing = |keeps: &dyn Fn(&u32) -> bool| match job {
            Some(job) => job.config_groups(job.state.instances.clone().into_iter().filter(|(id, _)| keeps(id))),
            None => BTreeSet::new(),
        };
        let add = ConfigGroup { config: request.task_config.clone(), instances: ranges(added) };
        Ok(Payload::GetJobUpdateDiff(UpdateDiff {
            add: (!add.instances.is_empty()).then_some(add).into_iter().collect_set(),
            remove: existing(&|id| removed.contains(id)),
            update: existing(&|id| updated.contains(id)),
            unchanged: existing(&|id| !removed.contains(id) && !updated.contains(id)),
        })
        .into())
    }

    pub(super) fn start_update(&mut self, mut request: JobUpdateRequest, message: &str) -> Answer {
        let difference = self.compare(&mut request)?;
        validate::message(message)?;
        let config = request.task_config.clone();
        let role = self.authorise(&config)?;
        if !config.is_service {
            return Err("only a service can be updated; set isService, or use createJob".to_owned().into());
        }
        if let Some(active) = self.visible(&config.job).and_then(|job| job.update.as_ref()) {
            // Clients look at the result to recognise their own update after a lost reply.
            let why = format!("An active update already exists for {}; wait for it to end, or abort it", config.job);
            let reply = Reply::saying(ResponseCode::InvalidRequest, why);
            return Ok(Reply { result: Some(started(active.summary.clone())), ..reply });
        }
        let instances = difference.changed();
        if instances.is_empty() && difference.removed.is_empty() {
            return Ok(Reply::saying(ResponseCode::Ok, "Job is unchanged by proposed update."));
        }
        let user = self.user.clone();
        let (job, step) = self.admit(&Addition { config: &config, instances: &instances }, role)?;
        Ok(started(job.start_update(request, &difference, &user, message, step)?).into())
    }

    /// Whether an update is active. The caller may then change it.
    fn is_active(&self, key: &JobUpdateKey) -> Result<bool, Refusal> {
        Ok(self.changeable(&key.job)?.and_then(|job| job.update.as_ref()).is_some_and(|update| update.summary.key == *key))
    }

    pub(super) fn control(&mut self, key: &JobUpdateKey, command: Command, message: &str) -> Answer {
        validate::message(message)?;
        if !self.is_active(key)? {
            return Err(format!("{} has no active update {:.60}", key.job, key.id).into());
        }
        let group = key.job.group();
        self.aurora.change(&group);
        if let Some(job) = self.aurora.jobs.get_mut(&group) {
            let result = job.control_update(command, &self.user, message, &mut self.aurora.archive, self.step);
            result.map_err(|status| format!("the update is {status}, so that is not possible now"))?;
        }
        Ok(Reply::ok())
    }

    pub(super) fn pulse(&mut self, key: &JobUpdateKey) -> Answer {
        if !self.is_active(key)? {
            return Ok(Payload::PulseJobUpdate(Pulse { status: JobUpdatePulseStatus::Finished }).into());
        }
        if let Some(job) = self.aurora.change(&key.job.group()) {
            job.pulse(self.step);
        }
        Ok(Payload::PulseJobUpdate(Pulse { status: JobUpdatePulseStatus::Ok }).into())
    }
}

fn started(update_summary: JobUpdateSummary) -> Payload {
    Payload::StartJobUpdate(StartedUpdate { key: update_summary.key.clone(), update_summary })
}
