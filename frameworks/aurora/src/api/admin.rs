//! The calls for quota, host maintenance and the history.

use std::collections::BTreeSet;

use libprocess::collections::Collect;
use mesos_driver::access::{Action, Workload};

use super::{Answer, Api, Refusal, queries::find_tasks};
use crate::{hosts::Drain, model::*, quota::Amounts, storage::now_millis, validate};

const MAX_HOST_BYTES: usize = 255;
const MAX_HOSTS: usize = 1000;

impl Api<'_> {
    pub(super) fn quota(&self, role: &str) -> Answer {
        validate::name("the role", role)?;
        let (approver, configured) = (self.call.approver, &self.step.settings().role);
        let mesos_role = approver.default_role(configured).unwrap_or_else(|| configured.clone());
        let mut workloads = self.aurora.jobs_of(role).map(|job| job.workload()).chain([Workload::new(&mesos_role, role)]);
        // The sums would tell about jobs that the caller may not see.
        if !workloads.all(|workload| approver.sees_workload(&workload)) {
            approver.check_all(Action::Administer)?;
        }
        Ok(Payload::GetQuota(QuotaUse {
            quota: self.aurora.quota(role).aggregate(),
            prod_shared_consumption: self.aurora.consumption(role, true).aggregate(),
            non_prod_shared_consumption: self.aurora.consumption(role, false).aggregate(),
            prod_dedicated_consumption: Amounts::default().aggregate(),
            non_prod_dedicated_consumption: Amounts::default().aggregate(),
        })
        .into())
    }

    pub(super) fn set_quota(&mut self, role: &str, quota: &ResourceAggregate) -> Answer {
        self.call.approver.check_all(Action::Administer)?;
        validate::name("the role", role)?;
        validate::resources(&quota.resources)?;
        if quota.resources.iter().any(|resource| matches!(resource, Resource::NamedPort(_))) {
            return Err("a quota has no namedPort".to_owned().into());
        }
        let quota = Amounts::of(&quota.resources);
        if let Some(excess) = self.aurora.consumption(role, true).excess(quota, Amounts::default()) {
            return Err(format!("the production jobs of {role} use {excess}; kill some first").into());
        }
        self.aurora.quotas.insert(role, quota, self.step)?;
        Ok(Reply::ok())
    }

    pub(super) fn prune_tasks(&mut self, mut query: TaskQuery) -> Answer {
        use ScheduleStatus::{Failed, Finished, Killed, Lost};
        self.call.approver.check_all(Action::Administer)?;
        if !query.statuses.iter().all(|status| status.is_terminal()) {
            return Err("only ended tasks can be pruned; remove the other statuses".to_owned().into());
        }
        if query.statuses.is_empty() {
            query.statuses = BTreeSet::from([Failed, Finished, Killed, Lost]);
        }
        for task in find_tasks(self.aurora, &query, self.call.approver) {
            self.aurora.archive.tasks.remove(&task.assigned_task.task_id, self.step);
        }
        Ok(Reply::ok())
    }

    fn check_hosts(&self, hosts: &Hosts) -> Result<(), Refusal> {
        self.call.approver.check_all(Action::Administer)?;
        let is_valid = |host: &String| (1..=MAX_HOST_BYTES).contains(&host.len()) && !host.contains(char::is_control);
        if hosts.host_names.len() > MAX_HOSTS || !hosts.host_names.iter().all(is_valid) {
            return Err(format!("name at most {MAX_HOSTS} hosts, each with 1 to {MAX_HOST_BYTES} printable bytes").into());
        }
        Ok(())
    }

    fn statuses(&self, hosts: &Hosts) -> HostStatuses {
        let status = |host: &String| HostStatus { host: host.clone(), mode: self.aurora.maintenance.mode(host) };
        HostStatuses { statuses: hosts.host_names.iter().map(status).collect_set() }
    }

    pub(super) fn maintenance_status(&self, hosts: &Hosts) -> Answer {
        self.check_hosts(hosts)?;
        Ok(Payload::MaintenanceStatus(self.statuses(hosts)).into())
    }

    pub(super) fn start_maintenance(&mut self, hosts: &Hosts, drain: Option<Drain>) -> Answer {
        self.check_hosts(hosts)?;
        for host in &hosts.host_names {
            self.aurora.maintenance.begin(host, drain.clone(), self.step)?;
            for group in self.aurora.maintenance.jobs_on(host) {
                self.aurora.change(&group);
            }
        }
        let payload = if drain.is_some() { Payload::DrainHosts } else { Payload::StartMaintenance };
        Ok(payload(self.statuses(hosts)).into())
    }

    pub(super) fn sla_drain(&mut self, hosts: &Hosts, default_policy: Option<SlaPolicy>, timeout_secs: u64) -> Answer {
        if let Some(policy) = &default_policy {
            validate::sla_policy(policy)?;
        }
        let deadline_millis = now_millis(self.step).saturating_add(timeout_secs.saturating_mul(1000));
        self.start_maintenance(hosts, Some(Drain { default_policy, deadline_millis }))
    }

    pub(super) fn end_maintenance(&mut self, hosts: &Hosts) -> Answer {
        self.check_hosts(hosts)?;
        for host in &hosts.host_names {
            self.aurora.maintenance.end(host, self.step);
        }
        Ok(Payload::EndMaintenance(self.statuses(hosts)).into())
    }
}
