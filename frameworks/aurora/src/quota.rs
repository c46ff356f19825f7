//! What a role's jobs use. Production jobs must stay within the role's quota.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::Collect;
use serde::{Deserialize, Serialize};

use crate::{
    Aurora,
    job::Job,
    model::{Resource, ResourceAggregate, TaskConfig},
    wire::Double,
};

const NAMES: [&str; 4] = ["CPUs", "MiB of RAM", "MiB of disk", "GPUs"];

/// CPUs, RAM, disk and GPUs, in thousandths so that sums are exact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Amounts([u64; 4]);

impl Amounts {
    pub(crate) fn of(resources: &BTreeSet<Resource>) -> Amounts {
        let mut amounts = Amounts::default();
        for resource in resources {
            match resource {
                Resource::NumCpus(cpus) => amounts.0[0] = (cpus.0 * 1000.0).round() as u64,
                Resource::RamMb(ram) => amounts.0[1] = ram.saturating_mul(1000),
                Resource::DiskMb(disk) => amounts.0[2] = disk.saturating_mul(1000),
                Resource::NumGpus(gpus) => amounts.0[3] = gpus.saturating_mul(1000),
                Resource::NamedPort(_) => {}
            }
        }
        amounts
    }

    pub(crate) fn in_units(self) -> [f64; 4] {
        self.0.map(|amount| amount as f64 / 1000.0)
    }

    pub(crate) fn aggregate(self) -> ResourceAggregate {
        let [_, ram, disk, gpus] = self.0.map(|amount| amount / 1000);
        let plain = [Resource::NumCpus(Double(self.in_units()[0])), Resource::RamMb(ram), Resource::DiskMb(disk)];
        ResourceAggregate { resources: plain.into_iter().chain((gpus > 0).then_some(Resource::NumGpus(gpus))).collect_set() }
    }

    fn combine(self, other: Amounts, operation: fn(u64, u64) -> u64) -> Amounts {
        Amounts(std::array::from_fn(|at| operation(self.0[at], other.0[at])))
    }

    fn plus(self, other: Amounts) -> Amounts {
        self.combine(other, u64::saturating_add)
    }

    /// Describes the first amount that is above both `quota` and `before`.
    pub(crate) fn excess(self, quota: Amounts, before: Amounts) -> Option<String> {
        let at = (0..NAMES.len()).find(|at| self.0[*at] > quota.0[*at].max(before.0[*at]))?;
        Some(format!("{} {}, but the quota is {}", self.in_units()[at], NAMES[at], quota.in_units()[at]))
    }
}

/// Instances that a request wants to run.
pub(crate) struct Addition<'a> {
    pub(crate) config: &'a TaskConfig,
    pub(crate) instances: &'a BTreeSet<u32>,
}

/// Each instance counts with the most that it has, may get through an update, or gets in the next cron run.
fn consumption(job: Option<&Job>, addition: Option<&Addition<'_>>, is_production: bool) -> Amounts {
    let mut instances = BTreeMap::<u32, Amounts>::new();
    let mut count = |instance: u32, config: &TaskConfig| {
        if config.production == is_production {
            let amounts = instances.entry(instance).or_default();
            *amounts = amounts.combine(Amounts::of(&config.resources), u64::max);
        }
    };
    if let Some(job) = job {
        for (instance, version) in &job.state.instances {
            count(*instance, job.config(*version));
        }
        if let Some(update) = &job.update {
            for instance in &update.changed {
                count(*instance, job.config(update.version));
            }
        }
        if let Some(cron) = &job.state.cron {
            for instance in 0..cron.instance_count {
                count(instance, job.config(cron.version));
            }
        }
    }
    if let Some(addition) = addition {
        for instance in addition.instances.iter() {
            count(*instance, addition.config);
        }
    }
    instances.into_values().fold(Amounts::default(), Amounts::plus)
}

impl Aurora {
    pub(crate) fn quota(&self, role: &str) -> Amounts {
        self.quotas.get(role).copied().unwrap_or_default()
    }

    pub(crate) fn consumption(&self, role: &str, is_production: bool) -> Amounts {
        self.jobs_of(role).map(|job| consumption(Some(job), None, is_production)).fold(Amounts::default(), Amounts::plus)
    }

    pub(crate) fn check_quota(&self, addition: &Addition<'_>) -> Result<(), String> {
        if !addition.config.production {
            return Ok(());
        }
        let role = &addition.config.job.role;
        let job = self.jobs.get(&addition.config.job.group());
        let before = self.consumption(role, true);
        let growth = consumption(job, Some(addition), true).combine(consumption(job, None, true), u64::saturating_sub);
        match before.plus(growth).excess(self.quota(role), before) {
            Some(excess) => Err(format!(
                "Insufficient resource quota: the production jobs of {role} would need {excess}; use the preemptible \
                 tier, or have an administrator raise the quota"
            )),
            None => Ok(()),
        }
    }
}
