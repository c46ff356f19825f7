//! Turns a pod into a task group: one task for each container, and an executor that holds the network and the volumes.

mod downward;
pub(crate) mod environment;
pub(crate) mod files;
mod objects;
mod probes;
mod security;
mod volumes;

use std::{collections::BTreeMap, time::Duration};

use mesos_executors::lifecycle::{self, Lifecycle, Report, Restart};
use mesos_framework::{capacity::Agent, container::with_image, offers::TaskGroup, prelude::*};
use mesos_protocol::{
    container::{ContainerInfo, ContainerKind, IpcMode, LinuxInfo, NetworkInfo, PortMapping, TtyInfo, Volume},
    executor::ExecutorInfo,
    ids::ExecutorId,
    labels::{COOPERATIVE, TaskLabel, group},
    resources::{Name, ResourceLimits},
    values::{Labels, Scalar},
};
use serde_json::json;

use self::environment::Environment;
pub(crate) use self::objects::{Objects, Reference};
use crate::{
    Config,
    cluster::Cluster,
    model::{Container, Pod, Port},
    namespaces::Mapping,
    quantity::Size,
    record::{ContainerRecord, Record},
    status::Problem,
};

pub(crate) const EXECUTOR: Size = Size { millicpus: 10, mebibytes: 32 };
/// For a container without requests.
pub(crate) const DEFAULT_REQUEST: Size = Size { millicpus: 100, mebibytes: 32 };
/// An init container uses the resources of the containers that wait for it, so its task has almost none.
const INIT_TASK: Size = Size { millicpus: 1, mebibytes: 1 };
pub(crate) const MAX_GRACE: Duration = mins(365 * 24 * 60);
const SHM_MEBIBYTES: u32 = 64;
const MAX_CONTAINERS: usize = 32;
const MAX_DATA_BYTES: usize = 1 << 20;

/// Checks what does not depend on other objects, and returns the mapping of the pod's namespace.
pub(crate) fn admit<'a>(pod: &Pod, namespaces: &'a BTreeMap<String, Mapping>) -> Result<&'a Mapping, Problem> {
    let namespace = &pod.metadata.namespace;
    let Some(mapping) = namespaces.get(namespace) else {
        let message =
            format!("the namespace {namespace} has no Mesos role; run `mesos kubernetes map {namespace} ROLE:USER`");
        return Err(Problem::new("Forbidden", message));
    };
    if !pod.unsupported.is_empty() {
        let message = format!("Mesos does not support {}; create the pod without that", pod.unsupported.join(", "));
        return Err(Problem::new("Unsupported", message));
    }
    if pod.spec.all_containers().count() > MAX_CONTAINERS {
        return Err(Problem::new("Unsupported", format!("a pod may have {MAX_CONTAINERS} containers; split it")));
    }
    security::admit(pod, mapping).map_err(|cause| Problem::new("Forbidden", cause))?;
    group::check(&group_labels(pod)).map_err(|why| Problem::new("Unsupported", format!("the pod's annotations: {why}")))?;
    if group_labels(pod).get(TaskLabel::RunsFramework.key()).is_some() {
        // A user of Kubernetes need not be a member of the role whose principal the framework would get.
        let message = format!("a pod cannot enrol a framework; remove the annotation {}", TaskLabel::RunsFramework.key());
        return Err(Problem::new("Forbidden", message));
    }
    Ok(mapping)
}

/// The annotations that give the pod's actor nodes an identity.
fn group_labels(pod: &Pod) -> Labels {
    group::select(&pod.metadata.annotations.iter().fold(Labels::none(), |labels, (key, value)| labels.with(key, value)))
}

/// What the pod takes from its role.
pub(crate) fn size(pod: &Pod) -> Size {
    pod.spec.total(request)
        + pod.spec.init_containers.iter().filter(|container| !container.is_sidecar()).map(|_| INIT_TASK).sum()
        + EXECUTOR
}

fn request(container: &Container) -> Size {
    let limits = container.resources.limits.size();
    let default = limits.combine(DEFAULT_REQUEST, |limit, default| if limit == 0 { default } else { limit.min(default) });
    container.resources.requests.size().combine(default, |request, default| if request == 0 { default } else { request })
}

/// Kubernetes does not limit a container to its request, as Mesos would.
fn limits(container: &Container) -> ResourceLimits {
    let size = container.resources.limits.size();
    let limit = |amount: f64| if amount > 0.0 { Scalar::from(amount) } else { Scalar::MAX };
    ResourceLimits::none().with(Name::CPUS, limit(size.cpus())).with(Name::MEM, limit(size.mebibytes as f64))
}

fn linux(ipc_mode: IpcMode) -> LinuxInfo {
    LinuxInfo {
        capabilities: None,
        bounding_capabilities: None,
        effective_capabilities: None,
        share_pid_namespace: false,
        seccomp: None,
        ipc_mode: Some(ipc_mode),
        shm_size: None,
        share_cgroups: false,
    }
}

/// Counts the bytes of a pod's arguments, variables and files, which travel in one message.
#[derive(Default)]
pub(crate) struct Budget(usize);

impl Budget {
    fn spend(&mut self, bytes: usize) -> Result<(), String> {
        self.0 += bytes;
        if self.0 > MAX_DATA_BYTES {
            return Err("the pod's arguments, variables and files exceed 1 MiB; move data into the image".into());
        }
        Ok(())
    }
}

/// A pod that has been [admitted](admit), with all that it refers to.
pub(crate) struct Launch<'a> {
    pub(crate) pod: &'a Pod,
    pub(crate) mapping: &'a Mapping,
    pub(crate) agent: &'a Agent,
    pub(crate) objects: &'a Objects,
    pub(crate) config: &'a Config,
    pub(crate) cluster: &'a Cluster,
}

impl Launch<'_> {
    pub(crate) fn demand(&self) -> Demand {
        // One number may be mapped for TCP and for UDP.
        let ports = std::collections::BTreeSet::from_iter(self.host_ports().map(|port| port.host_port));
        let demand = Demand::new(size(self.pod).needs().ports(ports))
            .task_group(self.agent.id.clone())
            .role(self.mapping.role.clone())
            .user(&self.mapping.users[0].name)
            .priority(self.pod.spec.priority);
        self.cluster.claims.add_to(demand, self.pod)
    }

    fn host_ports(&self) -> impl Iterator<Item = &Port> {
        let offered = self.agent.total.ranges(&Name::PORTS);
        // In the host's network, a port needs no mapping, and is claimed only if another task could get it.
        let is_claimed = move |port: u16| port != 0 && (!self.pod.spec.host_network || offered.has(port.into()));
        let sidecars = self.pod.spec.init_containers.iter().filter(|container| container.is_sidecar());
        sidecars
            .chain(&self.pod.spec.containers)
            .flat_map(|container| &container.ports)
            .filter(move |port| is_claimed(port.host_port))
    }

    pub(crate) fn describe(&self, step: &mut Step) -> Result<(TaskGroup, Record), Problem> {
        // A claim may have changed while the pod was queued.
        self.cluster.admit(self.pod, self.mapping)?;
        let Pod { metadata, spec, .. } = self.pod;
        let id = format!("{}.{:.80}.{}", metadata.namespace, metadata.name, step.new_id());
        let executor_id = ExecutorId::new(&id).map_err(|error| Problem::in_config(error.to_string()))?;
        let mut budget = Budget::default();
        let mut tasks = Vec::new();
        let mut containers = Vec::new();
        for (index, container) in spec.all_containers().enumerate() {
            let invalid = |cause: String| Problem::in_config(format!("container {}: {cause}", container.name));
            let is_init = index < spec.init_containers.len() && !container.is_sidecar();
            let task = TaskId::new(format!("{id}.{}", container.name)).map_err(|error| invalid(error.to_string()))?;
            let draft = self.task(container, is_init, &mut budget, step).map_err(invalid)?;
            let size = if is_init { INIT_TASK } else { request(container) };
            tasks.push((draft.on(self.agent.id.clone(), task.clone()), size.needs()));
            containers.push(ContainerRecord {
                name: container.name.clone(),
                task,
                image: container.image.clone(),
                limits: container.resources.limits.size(),
                report: Report::default(),
                has_been_healthy: false,
                passes_readiness: false,
                result: None,
            });
        }
        let record = Record {
            agent: self.agent.address,
            executor: executor_id.clone(),
            launched_at: step.now(),
            requests: spec.total(|container| container.resources.requests.size()),
            ip: spec.host_network.then(|| self.agent.address.ip().to_string()),
            containers,
            failure: None,
        };
        Ok((TaskGroup::new(self.executor(executor_id), tasks), record))
    }

    fn hostname(&self) -> String {
        if self.pod.spec.host_network {
            return self.agent.hostname.clone();
        }
        let name = self.pod.spec.hostname.as_ref().unwrap_or(&self.pod.metadata.name);
        format!("{name:.63}").trim_end_matches(['-', '.']).to_owned()
    }

    fn executor(&self, id: ExecutorId) -> ExecutorInfo {
        let mapping = |port: &Port| PortMapping {
            host_port: port.host_port,
            container_port: port.container_port,
            protocol: Some(port.protocol.to_lowercase()),
        };
        let network = NetworkInfo {
            name: Some(self.config.pod_network.clone()),
            port_mappings: self.host_ports().map(mapping).collect(),
            labels: self.cluster.services.network_labels(self.pod),
            ..NetworkInfo::default()
        };
        let linux = LinuxInfo { shm_size: Some(SHM_MEBIBYTES), share_cgroups: true, ..linux(IpcMode::Private) };
        let mut container = ContainerInfo { linux: Some(Box::new(linux)), ..ContainerInfo::new(ContainerKind::Mesos) };
        if !self.pod.spec.host_network {
            container.hostname = Some(self.hostname());
            container.networks.push(network);
        }
        ExecutorInfo { container: Some(Box::new(container)), labels: group_labels(self.pod), ..ExecutorInfo::new(id) }
    }

    fn task(&self, container: &Container, is_init: bool, budget: &mut Budget, step: &Step) -> Result<TaskDraft, String> {
        let Pod { metadata, spec, .. } = self.pod;
        let environment = Environment::of(self, container, budget)?;
        let mut command = environment.command(container, budget)?;
        let default_user = &self.mapping.users[0].name;
        let user = security::user(self.pod, container, self.mapping)?;
        command.user = match user {
            Some(user) => Some(user.name.clone()),
            // The image's user replaces a root that the task inherits.
            None if default_user == "root" && step.settings().user.as_ref() == Some(default_user) => None,
            None => Some(default_user.clone()),
        };
        let restart = match container.restart_policy.unwrap_or(spec.restart_policy) {
            Restart::Always if is_init => Restart::OnFailure,
            policy => policy,
        };
        let mounts = volumes::of(self, container, budget)?;
        let mut options = security::options(self.pod, container);
        options["scratch"] = json!(mounts.scratch);
        options["host_paths"] = json!(mounts.host_paths);
        options["confines_host_paths"] = json!(!self.mapping.allows_host_path("/"));
        let mut lifecycle = Lifecycle {
            is_init,
            is_sidecar: container.is_sidecar(),
            restart,
            address_variables: environment.address_variables(),
            pod: Some(options),
            files: mounts.modes,
            ..Lifecycle::default()
        };
        let draft = probes::add(container, &environment, TaskDraft::new(command), &mut lifecycle, budget)?;
        Ok(draft
            .name(format!("{}.{}.{}", container.name, metadata.name, metadata.namespace))
            .container(self.container(container, mounts.volumes, budget)?)
            .limits(limits(container))
            .kill_grace(secs(spec.termination_grace_period_seconds).min(MAX_GRACE))
            // In a drain, the bridge evicts the pod once its disruption budget allows.
            .label(TaskLabel::Drain.key(), COOPERATIVE)
            .label(lifecycle::LABEL, json!(lifecycle).to_string()))
    }

    fn container(&self, container: &Container, volumes: Vec<Volume>, budget: &mut Budget) -> Result<ContainerInfo, String> {
        let login = self.objects.registry_login(self.pod, budget)?;
        Ok(ContainerInfo {
            volumes,
            linux: Some(Box::new(linux(IpcMode::ShareParent))),
            tty: container.tty.then_some(TtyInfo { window: None }),
            ..with_image(container.image.clone(), container.image_pull_policy == "Always", login)
        })
    }
}
