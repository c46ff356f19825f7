//! What an operator should attend to, although the service may be ready.

use mesos_framework::prelude::Step;
use mesos_protocol::messages::task_nodes::keyed::Needs;

use super::Service;
use crate::stack::{self, Param};

/// The share of a volume from which it is reported.
const NEARLY_FULL: f64 = 0.8;

/// What the scheduler's metrics count of a service.
#[derive(Clone, Copy, Default)]
pub(crate) struct Alerts {
    /// It has been ready, and has no ready instance now.
    pub(crate) is_down: bool,
    /// Those that have failed or are late.
    pub(crate) failed_jobs: usize,
    pub(crate) has_failed_backup: bool,
}

impl Service {
    pub(super) fn find_alerts(&self, step: &Step) -> Alerts {
        if self.conditions.stops {
            return Alerts::default();
        }
        Alerts {
            is_down: self.state.ready_version.is_some() && !self.can_serve_runs(),
            failed_jobs: self.job_warnings(step).len(),
            has_failed_backup: self.state.backups.failure().is_some()
                || self.backup_delay(step).is_some()
                || self.awaits_lost_data(),
        }
    }

    pub(crate) fn warnings(&self, step: &Step) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.fullest_volume());
        let backups = &self.state.backups;
        if self.conditions.stops {
            return warnings;
        }
        if self.needs_restore() {
            warnings.push("a restore has failed, so the data is incomplete; run `mesos service restore` again".to_owned());
        }
        warnings.extend(self.loss_warning());
        warnings.extend(backups.failure().map(|why| format!("the last backup failed: {why}")));
        warnings.extend(self.backup_delay(step).map(|why| format!("a scheduled backup is overdue: {why}")));
        warnings.extend(self.job_warnings(step));
        warnings.extend(self.move_warning(step));
        warnings.extend(self.full_agents(step));
        if let Some(index) = self.stalled_restart(step) {
            warnings.push(format!("instance {index} has an outdated address of a dependency, and its restart has stalled"));
        }
        if let Some(warning) = self.deploy_warning() {
            warnings.push(warning);
        } else if self.spec.service.stateful
            && let Some(index) = self.of_unknown_revision().first()
        {
            let advice = self.redeploy_advice();
            warnings.push(format!("instance {index} runs a revision that the masters' restored state lacks; {advice}"));
        }
        warnings
    }

    /// The effects of a change after which the instances of a keyed service would lack more memory or volume than they do now.
    pub(crate) fn keyed_shortages(&self, next: &stack::Service, instances: u32) -> Vec<String> {
        let volume_of = |service: &stack::Service| service.volume.as_ref().map_or(0.0, Param::get);
        let current = &self.spec.service;
        let mem = self.shortage(|needs| &needs.mem, current.mem(), next.mem(), instances);
        let volume = self.shortage(|needs| &needs.volume, volume_of(current), volume_of(next), instances);

        let subject = format!("leave {} too small: at a scale of {instances}, each instance", self.spec.group());
        let mut warnings = Vec::new();
        if let Some(needed) = mem {
            warnings.push(format!(
                "{subject} needs {needed} MiB of memory for its replicas, and has {}, so it may run out under load; raise `mem` \
                 in the stack file",
                next.mem()
            ));
        }
        if let Some(needed) = volume {
            warnings.push(format!(
                "{subject} needs a volume of {needed} MiB for its replicas, and has {}, so replicas may fail to move, and writes \
                 may be refused; raise `volume` in the stack file",
                volume_of(next)
            ));
        }
        warnings
    }

    /// The MiB of one resource that each of `instances` needs, if it would lack more of that than it does now.
    fn shortage(&self, resource: fn(&Needs) -> &Vec<u64>, has: f64, will_have: f64, instances: u32) -> Option<u64> {
        let needed_with = |instances: u32| {
            let index = instances.checked_sub(1)? as usize;
            self.calls.keyed_needs().filter_map(|needs| resource(needs).get(index).copied()).max()
        };
        let needed = needed_with(instances)?;
        let lacking_now = (needed_with(self.state.count)? as f64 - has).max(0.0);
        (needed as f64 - will_have > lacking_now).then_some(needed)
    }

    fn full_agents(&self, step: &Step) -> Option<String> {
        let mut deferred = self.replicas.all().iter().filter(|(_, replica)| replica.is_deferred());
        let (index, replica) = deferred.next()?;
        let (_, hostname) = self.replicas.assigned_agent(*index, step)?;
        let agents = match deferred.count() {
            0 => hostname.to_owned(),
            others => format!("{hostname} and {others} more"),
        };
        let advice =
            if replica.old.is_some() { ", or set update.surge to false to stop the old instance first" } else { "" };
        Some(format!("the current revision does not fit on {agents}; free resources there{advice}"))
    }

    fn fullest_volume(&self) -> Option<String> {
        let shares = self.replicas.all().iter().filter_map(|(index, replica)| {
            let size = replica.home.as_ref()?.volume?;
            Some((self.calls.used_space(&replica.run.as_ref()?.task)? / size, index, size))
        });
        let (share, index, size) = shares.max_by(|a, b| a.0.total_cmp(&b.0))?;
        if share < NEARLY_FULL {
            return None;
        }
        let advice = match &self.spec.volume_option {
            Some(option) => format!("run `mesos service up --name {} --set {option}={}`", self.spec.stack.name, size * 2.0),
            None => "raise `volume` in the stack file".to_owned(),
        };
        Some(format!("the volume of instance {index} is {:.0} % full; to grow it, {advice}", share * 100.0))
    }
}
