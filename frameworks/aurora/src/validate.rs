//! Checks what users submit, and fills in its defaults.

use std::{collections::BTreeSet, mem::discriminant, sync::Arc};

use libprocess::collections::Collect;
use mesos_executors::thermos::Description;
use mesos_framework::fetch::check_url;

use crate::{launch, model::*, quota::Amounts};

pub(crate) const MAX_INSTANCES: u32 = 1000;
pub(crate) const PREFERRED: &str = "preferred";
pub(crate) const PREEMPTIBLE: &str = "preemptible";
const THERMOS: &str = "AuroraExecutor";
const MAX_NAME_BYTES: usize = 64;
/// For what the history keeps of a configuration, and for an update's metadata and settings.
const MAX_RECORD_BYTES: usize = 16 << 10;
const MAX_MESSAGE_BYTES: usize = 1024;
const MAX_CONSTRAINTS: usize = 32;
const MAX_PORTS: usize = 100;
const MAX_AMOUNT: f64 = 1e9;

fn require(condition: bool, why: impl Into<String>) -> Result<(), String> {
    if condition { Ok(()) } else { Err(why.into()) }
}

pub(crate) fn name(what: &str, name: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    require(
        (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(is_allowed) && !name.chars().all(|c| c == '.'),
        format!("{what} {:?} is invalid; use 1 to {MAX_NAME_BYTES} letters, digits, _, - and .", format!("{name:.70}")),
    )
}

pub(crate) fn message(message: &str) -> Result<(), String> {
    require(message.len() <= MAX_MESSAGE_BYTES, format!("a message has at most {MAX_MESSAGE_BYTES} bytes"))?;
    // Their escapes could make an update's record too large for the store.
    let has_control = message.contains(|c: char| c.is_control() && !"\n\r\t".contains(c));
    require(!has_control, "a message must not have control characters other than line breaks and tabs")
}

fn size(what: &str, value: &impl serde::Serialize) -> Result<(), String> {
    let bytes = serde_json::to_vec(value).map_or(usize::MAX, |json| json.len());
    require(bytes <= MAX_RECORD_BYTES, format!("{what} has {bytes} bytes as JSON; at most 16 KiB are allowed"))
}

pub(crate) fn job(job: &mut JobConfiguration) -> Result<(), String> {
    require((1..=MAX_INSTANCES).contains(&job.instance_count), format!("instanceCount must be from 1 to {MAX_INSTANCES}"))?;
    let config = Arc::make_mut(&mut job.task_config);
    if config.job == JobKey::default() {
        config.job = job.key.clone();
    }
    require(config.job == job.key, "taskConfig.job differs from the job's key")?;
    if config.owner.user.is_empty() {
        config.owner = job.owner.clone();
    }
    job.cron_schedule.take_if(|schedule| schedule.is_empty());
    if job.cron_schedule.is_some() {
        require(!config.is_service, "a service cannot have a cronSchedule")?;
        let overlaps = job.cron_collision_policy == CronCollisionPolicy::RunOverlap;
        require(!overlaps, "cronCollisionPolicy RUN_OVERLAP is not supported; use KILL_EXISTING or CANCEL_NEW")?;
    }
    task(config)
}

pub(crate) fn update(request: &mut JobUpdateRequest) -> Result<(), String> {
    task(Arc::make_mut(&mut request.task_config))?;
    require(request.instance_count <= MAX_INSTANCES, format!("instanceCount must be at most {MAX_INSTANCES}"))?;
    size("the update's metadata", &request.metadata)?;
    let settings = &mut request.settings;
    size("settings", settings)?;
    let is_valid = |range: &Range| range.first <= range.last && range.last < MAX_INSTANCES;
    require(
        settings.update_only_these_instances.iter().all(is_valid),
        format!("updateOnlyTheseInstances needs ascending ranges below {MAX_INSTANCES}"),
    )?;
    require(settings.block_if_no_pulses_after_ms != Some(0), "blockIfNoPulsesAfterMs must be positive")?;
    require(!settings.sla_aware || request.task_config.sla_policy.is_some(), "slaAware needs an slaPolicy in the task")?;

    let group_size = settings.update_group_size;
    let implied = if settings.wait_for_batch_completion {
        JobUpdateStrategy::Batch(BatchStrategy { group_size, autopause_after_batch: false })
    } else {
        JobUpdateStrategy::Queue(QueueStrategy { group_size })
    };
    let sizes = match settings.update_strategy.get_or_insert(implied) {
        JobUpdateStrategy::Queue(queue) => vec![queue.group_size],
        JobUpdateStrategy::Batch(batch) => vec![batch.group_size],
        JobUpdateStrategy::VariableBatch(batches) => batches.group_sizes.clone(),
    };
    require(!sizes.is_empty() && !sizes.contains(&0), "the update's group size must be positive")
}

fn task(config: &mut TaskConfig) -> Result<(), String> {
    name("the role", &config.job.role)?;
    name("the environment", &config.job.environment)?;
    name("the job name", &config.job.name)?;
    size("the task's configuration without the executor's data", &config.abridged())?;
    require(config.max_task_failures >= -1, "maxTaskFailures must be -1, for no limit, or more")?;

    let tier = config.tier.take().filter(|tier| !tier.is_empty());
    let tier = tier.unwrap_or_else(|| if config.production { PREFERRED } else { PREEMPTIBLE }.to_owned());
    require(
        tier == PREFERRED || tier == PREEMPTIBLE,
        format!("the tier {tier:.60} is not supported; use {PREFERRED} or {PREEMPTIBLE}"),
    )?;
    require(tier == PREFERRED || !config.production, format!("production contradicts the tier {tier}; set only the tier"))?;
    config.production = tier == PREFERRED;
    config.tier = Some(tier);

    if let Some(policy) = &config.sla_policy {
        sla_policy(policy)?;
    }
    require(config.constraints.len() <= MAX_CONSTRAINTS, format!("a task has at most {MAX_CONSTRAINTS} constraints"))?;
    launch::constraints(config)?;

    resources(&config.resources)?;
    let [cpus, ram, disk, _] = Amounts::of(&config.resources).in_units();
    require(cpus > 0.0 && ram > 0.0 && disk > 0.0, "numCpus, ramMb and diskMb must be positive")?;
    require(launch::port_names(config).count() <= MAX_PORTS, format!("a task has at most {MAX_PORTS} ports"))?;
    for port in launch::port_names(config) {
        name("the port name", port)?;
    }

    require(config.mesos_download_uris.iter().all(|uri| !uri.value.is_empty()), "each of mesosFetcherUris needs a value")?;
    config.container.get_or_insert(Container::Mesos(MesosContainer::default()));
    config.executor_config.take_if(|executor| executor.name.is_empty() && executor.data.is_empty());
    executor(config)?;
    // Whatever would fail at the launch fails now.
    let ports = launch::port_names(config).cloned().zip(31000..).collect_map();
    launch::task(config, 0, "task", "localhost", &ports).map(drop)
}

fn executor(config: &TaskConfig) -> Result<(), String> {
    let Some(executor) = &config.executor_config else { return Ok(()) };
    require(executor.name == THERMOS, format!("the executor {:.60} is not supported; use {THERMOS}", executor.name))?;
    let description = Description::parse(&executor.data).map_err(|why| format!("executorConfig.data: {why}"))?;
    for port in description.port_names() {
        let is_requested = launch::port_names(config).any(|name| *name == port);
        require(is_requested, format!("the task uses the port {port:.60}; add it to the resources as a namedPort"))?;
    }
    Ok(())
}

pub(crate) fn resources(resources: &BTreeSet<Resource>) -> Result<(), String> {
    let scalars = Vec::from_iter(resources.iter().filter(|resource| !matches!(resource, Resource::NamedPort(_))));
    let is_repeated = scalars.windows(2).any(|pair| discriminant(pair[0]) == discriminant(pair[1]));
    require(!is_repeated, "resources has two amounts of one kind")?;
    let is_negative = scalars.iter().any(|resource| matches!(resource, Resource::NumCpus(cpus) if cpus.0 < 0.0));
    let is_huge = Amounts::of(resources).in_units().iter().any(|amount| *amount > MAX_AMOUNT);
    require(!is_negative && !is_huge, format!("an amount of resources must be from 0 to {MAX_AMOUNT}"))
}

pub(crate) fn sla_policy(policy: &SlaPolicy) -> Result<(), String> {
    match policy {
        SlaPolicy::Percentage(policy) => {
            require((0.0..=100.0).contains(&policy.percentage.0), "slaPolicy: the percentage must be from 0 to 100")
        }
        SlaPolicy::Count(_) => Ok(()),
        SlaPolicy::Coordinator(policy) => {
            size("slaPolicy", policy)?;
            check_url(&policy.coordinator_url).map(drop).map_err(|why| format!("slaPolicy: coordinatorUrl: {why}"))
        }
    }
}
