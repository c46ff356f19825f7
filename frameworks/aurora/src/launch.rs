//! Turns a task's configuration into a demand for resources, and into a Mesos task.

use std::collections::BTreeMap;

use mesos_executors::thermos::{self, Assignment, Description};
use mesos_framework::{container, prelude::*, sandbox};
use mesos_protocol::{
    container::{ContainerInfo, ContainerKind, DiscoveryInfo, DiscoveryPort, DockerNetwork, Visibility},
    labels::group,
    resources::Name,
    task::Uri,
    values::Labels,
};

use crate::{
    model::{self, Container, Image, Mode, Resource, TaskConfig, TaskConstraint},
    quota::Amounts,
};

/// In the launch queue, production tasks come before all others, whatever their priorities.
const PRODUCTION_PRIORITY: i32 = 1 << 30;
const MAX_PRIORITY: i32 = 1 << 28;
const METADATA_PREFIX: &str = "org.apache.aurora.metadata.";

pub(crate) fn port_names(config: &TaskConfig) -> impl Iterator<Item = &String> {
    config.resources.iter().filter_map(|resource| match resource {
        Resource::NamedPort(name) => Some(name),
        _ => None,
    })
}

/// Without the constraints and the role.
pub(crate) fn demand(config: &TaskConfig) -> Demand {
    let [cpus, ram, disk, gpus] = Amounts::of(&config.resources).in_units();
    let needs = Needs::new(cpus, ram, disk).scalar(Name::GPUS, gpus).ports(port_names(config).map(|_| 0));
    let tier = if config.production { PRODUCTION_PRIORITY } else { 0 };
    Demand::new(needs).user(&config.job.role).priority(tier + config.priority.clamp(-MAX_PRIORITY, MAX_PRIORITY))
}

pub(crate) fn constraints(config: &TaskConfig) -> Result<Vec<Constraint>, String> {
    let convert = |one: &model::Constraint| constraint(one).map_err(|why| format!("the constraint {:.60}: {why}", one.name));
    config.constraints.iter().map(convert).collect()
}

fn constraint(constraint: &model::Constraint) -> Result<Constraint, String> {
    let field = match constraint.name.as_str() {
        "dedicated" => return Err("it is not supported; reserve the hosts' resources for a Mesos role instead".to_owned()),
        "host" => "@hostname",
        attribute => attribute,
    };
    let (operator, value) = match &constraint.constraint {
        Some(TaskConstraint::Limit(limit)) if limit.limit > 0 => ("MAX_PER", limit.limit.to_string()),
        Some(TaskConstraint::Value(rule)) if !rule.values.is_empty() => {
            let alternatives = Vec::from_iter(rule.values.iter().map(|value| regex::escape(value)));
            (if rule.negated { "UNLIKE" } else { "LIKE" }, format!("({})", alternatives.join("|")))
        }
        _ => return Err("it needs values or a positive limit".to_owned()),
    };
    Constraint::new([field, operator, &value]).map_err(|error| error.to_string())
}

pub(crate) fn container(config: &TaskConfig) -> Result<Option<ContainerInfo>, String> {
    match &config.container {
        Some(Container::Docker(docker)) if docker.image.is_empty() => Err("the Docker container needs an image".to_owned()),
        // Thermos is built into the agent, whose own containerizer can run it in any image.
        Some(Container::Docker(docker)) if config.executor_config.is_some() => {
            if !docker.parameters.is_empty() {
                return Err("Docker parameters need a task without processes; for volumes, use a Mesos container".to_owned());
            }
            Ok(Some(container::with_image(docker.image.clone(), false, None)))
        }
        Some(Container::Docker(docker)) => {
            let mut info = container::with_image(docker.image.clone(), false, None);
            let parameters = docker.parameters.iter().map(|one| (one.name.clone(), one.value.clone()));
            container::use_docker(&mut info, DockerNetwork::Host, false, parameters.collect());
            Ok(Some(info))
        }
        Some(Container::Mesos(mesos)) if mesos.image.is_some() || !mesos.volumes.is_empty() => {
            let mut info = match &mesos.image {
                None => ContainerInfo::new(ContainerKind::Mesos),
                Some(Image::Docker(image)) if image.name.is_empty() || image.tag.is_empty() => {
                    return Err("the container's image needs a name and a tag".to_owned());
                }
                Some(Image::Docker(image)) => container::with_image(format!("{}:{}", image.name, image.tag), false, None),
                Some(Image::Appc(_)) => return Err("AppcImage is not supported; use a DockerImage".to_owned()),
            };
            for model::Volume { container_path, host_path, mode } in &mesos.volumes {
                if container_path.is_empty() || host_path.is_empty() {
                    return Err("a volume needs a containerPath and a hostPath".to_owned());
                }
                info.volumes.push(container::volume(container_path, *mode == Mode::Ro, Some(host_path.clone()), None));
            }
            Ok(Some(info))
        }
        _ => Ok(None),
    }
}

/// Lists the primary port first.
fn discovery(config: &TaskConfig, ports: &BTreeMap<String, u16>) -> Result<DiscoveryInfo, String> {
    let mut ports = ports.clone();
    let mut primary = None;
    if let Some(executor) = &config.executor_config {
        let description = Description::parse(&executor.data)?;
        description.add_port_aliases(&mut ports);
        primary = description.primary_port().and_then(|name| ports.remove_entry(name));
    }
    let port = |(name, number): (String, u16)| DiscoveryPort {
        number,
        name: Some(name),
        protocol: Some("tcp".to_owned()),
        visibility: None,
        labels: Labels::none(),
    };
    Ok(DiscoveryInfo {
        visibility: Visibility::Cluster,
        name: Some(format!("{}.{}.{}", config.job.name, config.job.environment, config.job.role)),
        environment: Some(config.job.environment.clone()),
        location: None,
        version: None,
        ports: primary.into_iter().chain(ports).map(port).collect(),
        labels: Labels::none(),
    })
}

/// The library adds the resources. Without an executor, a Docker container runs its image's own command.
pub(crate) fn task(
    config: &TaskConfig,
    instance: u32,
    id: &str,
    hostname: &str,
    ports: &BTreeMap<String, u16>,
) -> Result<TaskDraft, String> {
    let uri = |uri: &model::MesosFetcherUri| Uri {
        value: uri.value.clone(),
        executable: false,
        extract: uri.extract,
        cache: uri.cache,
        output_file: uri.output_file.clone(),
    };
    let command = CommandInfo {
        value: None,
        arguments: Vec::new(),
        shell: false,
        user: Some(config.job.role.clone()),
        environment: Vec::new(),
        uris: config.mesos_download_uris.iter().map(uri).collect(),
    };
    let mut draft = match (&config.executor_config, container(config)?) {
        (Some(executor), container) => {
            let (data, task_id, hostname) = (executor.data.clone(), id.to_owned(), hostname.to_owned());
            // All tasks have discovery information, so the agent cannot tell which ones are services.
            let command = if config.is_service { sandbox::with_rotated_output(command) } else { command };
            thermos::task(&Assignment { data, instance, task_id, hostname, ports: ports.clone() }, command, container)?
        }
        (None, Some(container)) if container.kind == ContainerKind::Docker => TaskDraft::new(command).container(container),
        (None, _) => return Err("executorConfig is missing; only a Docker container can run without it".to_owned()),
    };
    for metadata in &config.metadata {
        draft = draft.label(format!("{METADATA_PREFIX}{}", metadata.key), &metadata.value);
    }
    let metadata = config.metadata.iter().fold(Labels::none(), |labels, one| labels.with(&one.key, &one.value));
    group::check(&metadata).map_err(|why| format!("the task's metadata: {why}"))?;
    draft = draft.group_labels(&group::select(&metadata));
    let id = TaskId::new(id).map_err(|error| error.to_string())?;
    Ok(draft.id(id).name(config.job.to_string()).discovery(discovery(config, ports)?))
}
