//! What an operator should attend to, although the service may be ready.

use mesos_framework::internal::ReplicaInternal;
use mesos_framework::internal::ReplicasInternal;
use mesos_framework::prelude::Step;

use super::Service;

/// The share of a volume from which it is reported.
const NEARLY_FULL: f64 = 0.8;

impl Service {
    pub(crate) fn warnings(&self, step: &Step) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.fullest_volume());
        let backups = &self.state.backups;
        if self.conditions.stops {
            return warnings;
        }
        if self.needs_restore() {
            warnings.push("a restore has failed, so the data is incomplete; run `mesos service restore` again".to_owned());
        }
        warnings.extend(backups.failure().map(|why| format!("the last backup failed: {why}")));
        warnings.extend(self.backup_delay(step).map(|why| format!("a scheduled backup is overdue: {why}")));
        warnings.extend(self.full_agents(step));
        warnings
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
