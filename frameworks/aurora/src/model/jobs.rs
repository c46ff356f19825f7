//! Jobs, their tasks and hosts.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use libprocess::collections::Collect;

use crate::wire::{Double, enums, structs, unions};

structs! {
    Identity { 2: user: String }
    JobKey { 1: role: String, 2: environment: String, 3: name: String }
    InstanceKey { 1: job_key: JobKey, 2: instance_id: u32 }
    /// Both ends belong to it.
    Range { 1: first: u32, 2: last: u32 }
    Metadata { 1: key: String, 2: value: String }

    JobConfiguration {
        4: cron_schedule: Option<String>,
        5: cron_collision_policy: CronCollisionPolicy,
        6: task_config: Arc<TaskConfig>,
        7: owner: Identity,
        8: instance_count: u32,
        9: key: JobKey,
    }
    TaskConfig {
        7: is_service: bool,
        11: priority: i32,
        13: max_task_failures: i32,
        17: owner: Identity,
        18: production: bool,
        20: constraints: BTreeSet<Constraint>,
        22: task_links: BTreeMap<String, String>,
        23: contact_email: Option<String>,
        25: executor_config: Option<ExecutorConfig>,
        27: metadata: BTreeSet<Metadata>,
        28: job: JobKey,
        29: container: Option<Container>,
        30: tier: Option<String>,
        32: resources: BTreeSet<Resource>,
        33: mesos_download_uris: BTreeSet<MesosFetcherUri>,
        34: partition_policy: Option<PartitionPolicy>,
        35: sla_policy: Option<SlaPolicy>,
    }
    ExecutorConfig { 1: name: String, 2: data: String }
    MesosFetcherUri { 1: value: String, 2: extract: bool, 3: cache: bool, 4: output_file: Option<String> }
    ResourceAggregate { 4: resources: BTreeSet<Resource> }
    PartitionPolicy { 1: reschedule: bool, 2: delay_secs: u64 }

    Constraint { 1: name: String, 2: constraint: Option<TaskConstraint> }
    ValueConstraint { 1: negated: bool, 2: values: BTreeSet<String> }
    LimitConstraint { 1: limit: u32 }

    MesosContainer { 1: image: Option<Image>, 2: volumes: Vec<Volume> }
    Volume { 1: container_path: String, 2: host_path: String, 3: mode: Mode }
    DockerImage { 1: name: String, 2: tag: String }
    AppcImage { 1: name: String, 2: image_id: String }
    DockerContainer { 1: image: String, 2: parameters: Vec<DockerParameter> }
    DockerParameter { 1: name: String, 2: value: String }

    PercentageSlaPolicy { 1: percentage: Double, 2: duration_secs: u64 }
    CountSlaPolicy { 1: count: u64, 2: duration_secs: u64 }
    CoordinatorSlaPolicy { 1: coordinator_url: String, 2: status_key: String }

    ScheduledTask {
        1: assigned_task: AssignedTask,
        2: status: ScheduleStatus,
        3: failure_count: u32,
        4: task_events: Vec<TaskEvent>,
        5: ancestor_id: Option<String>,
        6: times_partitioned: u32,
    }
    AssignedTask {
        1: task_id: String,
        2: slave_id: Option<String>,
        3: slave_host: Option<String>,
        4: task: Arc<TaskConfig>,
        5: assigned_ports: BTreeMap<String, u32>,
        6: instance_id: u32,
    }
    TaskEvent { 1: timestamp: u64, 2: status: ScheduleStatus, 3: message: Option<String> }
    /// An empty member matches every task.
    TaskQuery {
        2: job_name: String,
        4: task_ids: BTreeSet<String>,
        5: statuses: BTreeSet<ScheduleStatus>,
        7: instance_ids: BTreeSet<u32>,
        9: environment: String,
        10: slave_hosts: BTreeSet<String>,
        11: job_keys: BTreeSet<JobKey>,
        12: offset: u32,
        13: limit: u32,
        14: role: String,
    }

    Hosts { 1: host_names: BTreeSet<String> }
    HostStatus { 1: host: String, 2: mode: MaintenanceMode }
}

unions! {
    Resource { 1: NumCpus(Double), 2: RamMb(u64), 3: DiskMb(u64), 4: NamedPort(String), 5: NumGpus(u64) }
    TaskConstraint { 1: Value(ValueConstraint), 2: Limit(LimitConstraint) }
    Container { 1: Mesos(MesosContainer), 2: Docker(DockerContainer) }
    Image { 1: Docker(DockerImage), 2: Appc(AppcImage) }
    SlaPolicy { 1: Percentage(PercentageSlaPolicy), 2: Count(CountSlaPolicy), 3: Coordinator(CoordinatorSlaPolicy) }
}

enums! {
    CronCollisionPolicy { KillExisting = 0, CancelNew = 1, RunOverlap = 2 }
    Mode { Ro = 2, Rw = 1 }
    MaintenanceMode { None = 1, Scheduled = 2, Draining = 3, Drained = 4 }
    ScheduleStatus {
        Pending = 0,
        Starting = 1,
        Running = 2,
        Finished = 3,
        Failed = 4,
        Killed = 5,
        Killing = 6,
        Lost = 7,
        Assigned = 9,
        Init = 11,
        Restarting = 12,
        Preempting = 13,
        Throttled = 16,
        Draining = 17,
        Partitioned = 18,
    }
}

impl JobKey {
    /// The name of the job's replicas and stored keys. No valid part of a key has a colon.
    pub(crate) fn group(&self) -> String {
        format!("{}:{}:{}", self.role, self.environment, self.name)
    }
}

impl fmt::Display for JobKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.64}/{:.64}/{:.64}", self.role, self.environment, self.name)
    }
}

impl ScheduleStatus {
    pub(crate) fn is_terminal(self) -> bool {
        matches!(self, Self::Finished | Self::Failed | Self::Killed | Self::Lost)
    }

    pub(crate) fn is_waiting(self) -> bool {
        matches!(self, Self::Pending | Self::Throttled)
    }

    pub(crate) fn is_stopping(self) -> bool {
        matches!(self, Self::Killing | Self::Restarting | Self::Preempting | Self::Draining)
    }
}

impl TaskConfig {
    /// The configuration without the executor's data, which is most of its size.
    pub(crate) fn abridged(&self) -> TaskConfig {
        let executor = self.executor_config.as_ref();
        let executor_config = executor.map(|executor| ExecutorConfig { name: executor.name.clone(), data: String::new() });
        TaskConfig { executor_config, ..self.clone() }
    }
}

/// Joins ascending instance ids into ranges.
pub(crate) fn ranges(instances: impl IntoIterator<Item = u32>) -> BTreeSet<Range> {
    let mut ranges: Vec<Range> = Vec::new();
    for instance in instances {
        match ranges.last_mut() {
            Some(range) if range.last + 1 == instance => range.last = instance,
            _ => ranges.push(Range { first: instance, last: instance }),
        }
    }
    ranges.into_iter().collect_set()
}
