//! One job: which configuration each instance should have, and the replicas that run them.
//!
//! A *version* is the number of a task configuration within its job.

pub(crate) mod cron;
pub(crate) mod partition;
pub(crate) mod sla;
mod tasks;
pub(crate) mod update;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use libprocess::collections::Collect;
use mesos_driver::access::Workload;
use mesos_framework::{
    prelude::*,
    replicas::{Order, Policy, Replicas, Target},
    table::Budget,
};
use serde::{Deserialize, Serialize};

pub(crate) use self::tasks::TaskRecord;
use self::{cron::CronJob, sla::Sla, update::Update};
use crate::{
    hosts::Maintenance,
    launch,
    model::{ConfigGroup, JobKey, TaskConfig, ranges},
    storage::{self, Archive},
};

/// The configurations that a job may use at one time.
const MAX_VERSIONS: usize = 16;

#[derive(Serialize, Deserialize)]
pub(crate) struct JobState {
    pub(crate) key: JobKey,
    /// The Mesos role of its resources. The key's role is the Unix user.
    pub(crate) role: Role,
    /// The version of each instance that should run. An active update changes this only when it ends.
    pub(crate) instances: BTreeMap<u32, u64>,
    pub(crate) cron: Option<CronJob>,
    /// The user who last submitted a configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) author: Option<String>,
    /// Identifies the last update or rollback to the replicas. No version has this number.
    rollout: u64,
    /// The last number that was given to a version or a rollout.
    last_number: u64,
}

struct Version {
    config: Arc<TaskConfig>,
    demand: Demand,
    constraints: Vec<Constraint>,
}

pub(crate) struct Job {
    pub(crate) group: String,
    pub(crate) state: JobState,
    pub(crate) update: Option<Update>,
    /// The active task of each instance.
    pub(crate) tasks: BTreeMap<u32, TaskRecord>,
    pub(crate) replicas: Replicas,
    pub(crate) sla: Sla,
    versions: BTreeMap<u64, Version>,
}

impl Version {
    fn new(config: Arc<TaskConfig>, role: &Role) -> Result<Version, String> {
        let constraints = launch::constraints(&config)?;
        let demand = launch::demand(&config).role(role.clone()).constraints(constraints.clone());
        Ok(Version { config, demand, constraints })
    }
}

impl Job {
    pub(crate) fn new(key: JobKey, role: Role) -> Job {
        Job::of(JobState { key, role, instances: BTreeMap::new(), cron: None, author: None, rollout: 0, last_number: 0 })
    }

    fn of(state: JobState) -> Job {
        let group = state.key.group();
        Job {
            replicas: Replicas::new(&group),
            group,
            state,
            update: None,
            tasks: BTreeMap::new(),
            sla: Sla::default(),
            versions: BTreeMap::new(),
        }
    }

    pub(crate) fn load(state: JobState, stored: &Snapshot, step: &mut Step) -> Result<Job, LoadError> {
        let mut job = Job::of(state);
        job.replicas = Replicas::load(&job.group, stored, step)?;
        job.update = stored.get(&job.key(storage::UPDATES))?;
        job.tasks = storage::numbered(stored, storage::TASKS, &job.group)?;
        let error = |job: &Job, number, why| LoadError::new(format!("{}/{number}", job.key(storage::CONFIGS)), why);
        for (number, config) in storage::numbered(stored, storage::CONFIGS, &job.group)? {
            let version = Version::new(config, &job.state.role).map_err(|why| error(&job, number, why))?;
            job.versions.insert(number, version);
        }
        if let Some(missing) = job.used_versions().into_iter().find(|number| !job.versions.contains_key(number)) {
            return Err(error(&job, missing, "it is missing".to_owned()));
        }
        job.set_cron_timer(step);
        Ok(job)
    }

    /// The key of one of the job's stored values.
    fn key(&self, prefix: &str) -> String {
        format!("{prefix}{}", self.group)
    }

    /// The bytes that are stored for it, without its history.
    pub(crate) fn stored_size(&self, step: &Step) -> usize {
        let prefixes = [storage::JOBS, storage::CONFIGS, storage::TASKS, storage::UPDATES];
        prefixes.iter().map(|prefix| step.stored_size(&self.key(prefix))).sum::<usize>() + self.replicas.stored_size(step)
    }

    /// The key of one of the job's timers.
    fn timer(&self, name: &str) -> String {
        format!("{name}/{}", self.group)
    }

    pub(crate) fn save(&self, step: &mut Step) {
        storage::put(step, self.key(storage::JOBS), &self.state);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state.instances.is_empty() && self.tasks.is_empty() && self.state.cron.is_none() && self.update.is_none()
    }

    /// Deletes what is left of an empty job.
    pub(crate) fn delete(self, step: &mut Step) {
        step.delete(self.key(storage::JOBS));
        self.replicas.remove(false, step);
    }

    /// What decides who may see the job.
    pub(crate) fn workload(&self) -> Workload<'_> {
        Workload::new(&self.state.role, &self.state.key.role)
    }

    pub(crate) fn config(&self, version: u64) -> &Arc<TaskConfig> {
        &self.versions[&version].config
    }

    /// The configurations in use, the newest last.
    pub(crate) fn configs(&self) -> impl DoubleEndedIterator<Item = &Arc<TaskConfig>> {
        self.versions.values().map(|version| &version.config)
    }

    /// Returns a configuration's version, and stores it if it is new. The next `advance` drops it unless something uses it.
    pub(crate) fn add_config(&mut self, config: &Arc<TaskConfig>, step: &mut Step) -> Result<u64, ApiError> {
        if let Some((number, _)) = self.versions.iter().find(|(_, version)| version.config == *config) {
            return Ok(*number);
        }
        if self.versions.len() >= MAX_VERSIONS {
            let why = format!("the job's instances have {MAX_VERSIONS} configurations; update some to one of those first");
            return Err(ApiError::bad_request(why));
        }
        let version = Version::new(config.clone(), &self.state.role).map_err(ApiError::bad_request)?;
        let number = self.next_number();
        step.put(format!("{}/{number}", self.key(storage::CONFIGS)), config, Budget::NewWork)?;
        self.versions.insert(number, version);
        Ok(number)
    }

    /// Groups ascending instances by their versions.
    pub(crate) fn config_groups(&self, instances: impl IntoIterator<Item = (u32, u64)>) -> BTreeSet<ConfigGroup> {
        let mut by_version = BTreeMap::<u64, Vec<u32>>::new();
        for (instance, version) in instances {
            by_version.entry(version).or_default().push(instance);
        }
        let group =
            |(version, instances)| ConfigGroup { config: self.config(version).clone(), instances: ranges(instances) };
        by_version.into_iter().map(group).collect_set()
    }

    fn next_number(&mut self) -> u64 {
        self.state.last_number += 1;
        self.state.last_number
    }

    fn used_versions(&self) -> BTreeSet<u64> {
        let mut used: BTreeSet<u64> = self.state.instances.values().copied().collect_set();
        used.extend(self.state.cron.iter().map(|cron| cron.version));
        used.extend(self.update.iter().flat_map(Update::versions));
        used.extend(self.tasks.values().map(|task| task.version));
        used.extend(self.replicas.all().values().map(|replica| replica.version));
        used
    }

    /// Applies whatever is due: a cron run, the next step of an update, drains, launches and kills.
    pub(crate) fn advance(&mut self, maintenance: &Maintenance, archive: &mut Archive, step: &mut Step) {
        self.start_due_run(step);
        self.drain(maintenance, step);
        self.check_pulse(step);
        loop {
            self.advance_replicas(step);
            self.sync_tasks(step);
            if !self.follow_update(archive, step) {
                break;
            }
        }
        self.finish_sla_checks(step);

        let used = self.used_versions();
        let prefix = self.key(storage::CONFIGS);
        for (number, _) in self.versions.extract_if(.., |number, _| !used.contains(number)) {
            step.delete(format!("{prefix}/{number}"));
        }
    }

    fn advance_replicas(&mut self, step: &mut Step) {
        let sla_policy = self.leading_config().and_then(|config| config.sla_policy.clone());
        let Job { state, update, tasks, versions, replicas, sla, .. } = self;
        let update = update.as_ref();

        let mut policy = Policy::default();
        policy.surges = false;
        policy.batch = update.map_or(Policy::UNLIMITED, Update::capacity);
        policy.watch = update.map_or(Duration::ZERO, Update::watch);
        policy.max_failures =
            update.map_or(Policy::UNLIMITED, |update| update.settings.max_failed_instances.saturating_add(1));
        // This paces the drains that the master announces.
        policy.max_unavailable =
            sla_policy.as_ref().map_or(Policy::UNLIMITED, |policy| sla::max_unavailable(policy, tasks.len()));

        let version_of = |instance| {
            update.and_then(|update| update.version_of(instance)).or_else(|| state.instances.get(&instance).copied())
        };
        // The replicas ask for the rollout's demand to learn the fields by which they have to be counted.
        let all_constraints = || versions.values().flat_map(|version| version.constraints.iter().cloned());
        let demand = |number| match versions.get(&number) {
            Some(version) => version.demand.clone(),
            None => Demand::new(Needs::default()).constraints(all_constraints()),
        };
        let sla = RefCell::new(sla);
        let now = step.now();
        let is_sla_aware = update.is_some_and(|update| update.settings.sla_aware);
        let sla_policy = if is_sla_aware { sla_policy } else { None };
        let may_stop =
            |instance| sla_policy.as_ref().is_none_or(|policy| sla.borrow_mut().admit(policy, instance, tasks, now));
        let covers = |instance| update.is_some_and(|update| update.changed.contains(&instance));

        let last = state.instances.keys().next_back().max(update.and_then(|update| update.changed.last()));
        let mut target = Target::new(state.rollout, last.map_or(0, |last| last + 1), &policy, &demand);
        target.versions = Some(&version_of);
        target.order = update.map(|update| {
            let mut order = Order::new(&covers, &may_stop);
            order.is_reversed = update.status().is_backwards();
            order.max_failures = update.settings.max_per_instance_failures;
            order
        });
        replicas.advance(&target, step);
    }

    /// The configuration whose SLA policy applies to the whole job: that which an update rolls out, or else the newest.
    fn leading_config(&self) -> Option<&Arc<TaskConfig>> {
        self.update.as_ref().map(|update| self.config(update.version)).or_else(|| self.configs().next_back())
    }
}
