//! Translates a definition into the Mesos tasks of one instance.

mod checks;
pub(crate) mod container;
mod environment;
#[cfg(test)]
mod tests;

use libprocess::{Exit, time::secs};
use mesos_driver::placement::{Available, Location, Needs};
use mesos_framework::offers::AgentOffers;
use mesos_protocol::{
    container::{DiscoveryInfo, DiscoveryPort, Secret, Visibility},
    executor::{ExecutorInfo, ExecutorKind},
    labels::{TaskLabel, group},
    prelude::*,
    resources::{Name, ResourceLimits},
    task::{KillPolicy, TaskDraft, Uri},
    usage::charged_to,
    values::Labels,
};

use super::{
    instance::{Health, Instance, Port, Readiness, Task},
    placement::{Claim, needs},
    volumes,
};
use crate::{
    Config,
    model::{self, App, Definition, Pod, Spec, Time, container::NetworkMode, isolation::Limit, mesos_labels},
};

/// Stands for the container name in the id of an app's task.
const APP_CONTAINER: &str = "_app";
const FIRST_GENERATED_PORT: u16 = 1025;

pub(super) struct Launch<'a> {
    pub(super) config: &'a Config,
    pub(super) definition: &'a Definition,
    pub(super) agent: &'a AgentOffers,
    pub(super) attempt: u32,
    pub(super) now: Time,
}

pub(crate) fn custom_executor_id(task: &TaskId) -> String {
    format!("marathon-{task}")
}

pub(crate) fn pod_executor_id(instance: &str, attempt: u32) -> String {
    format!("instance-{instance}.{attempt}")
}

impl Launch<'_> {
    pub(super) fn build(&self, mut claim: Claim) -> Result<(Instance, Vec<Operation>), Exit> {
        let app = self.definition.spec.as_app();
        let ports = assign_ports(&app, &claim.host_ports);
        let (tasks, launch) = match &self.definition.spec {
            Spec::Pod(pod) => self.pod(pod, &app, &claim, &ports)?,
            _ => self.app(self.definition.app().unwrap_or(&app), &claim, &ports)?,
        };
        claim.operations.push(launch);
        let instance = Instance {
            id: claim.instance,
            version: self.definition.version,
            generation: self.definition.generation,
            attempt: self.attempt,
            agent_id: self.agent.offer().agent_id.clone(),
            agent_address: self.agent.offer().address.as_ref().and_then(|address| address.parse().ok()),
            location: Location::clone(&self.agent.location),
            staged_at: self.now,
            tasks,
            kill_at: None,
            unreachable_since: None,
            inactive: false,
            reservation: claim.reservation,
            last_request: None,
            starting_since: None,
            ready_since: None,
        };
        Ok((instance, claim.operations))
    }

    fn app(&self, app: &App, claim: &Claim, ports: &[Port]) -> Result<(Vec<Task>, Operation), Exit> {
        let task = self.task(app, claim, APP_CONTAINER, ports)?;
        let mut info = self.task_info(app, &task, environment::of_app(self, app, &task));
        info.resources = claim.resources.clone();
        if app.has_default_mem() {
            info.labels = info.labels.with(TaskLabel::DefaultMem.key(), "true");
        }
        info.container = container::of_app(app, &task.ports, self.config);
        if let Some(docker) = info.container.as_mut().and_then(|container| container.docker.as_mut()) {
            docker.parameters.push(("label".to_owned(), format!("MESOS_TASK_ID={}", task.id)));
        }
        let program = if app.executor.is_empty() { &self.config.executor } else { &app.executor };
        if let Some(command) = info.command.take_if(|_| program != "//cmd") {
            let arguments = app.cmd.clone().unwrap_or_else(|| model::shell_words(app.args.iter().flatten()));
            let program = model::shell_words([program]);
            let line = format!("chmod ug+rx {program} 2>/dev/null; exec {program} {arguments}");
            let mut executor = ExecutorInfo::new(ExecutorId::new(custom_executor_id(&task.id))?);
            executor.command = Some(CommandInfo { value: Some(line), shell: true, arguments: Vec::new(), ..command });
            executor.container = info.container.take();
            executor.labels = group::select(&info.labels);
            if let Some(own) = app.custom_executor_resources() {
                let mut available = Available::from(claim.resources.clone());
                executor.resources = share(&mut available, Needs::new(own.cpus, own.mem, own.disk), claim)?;
                info.resources = available.resources().clone();
            }
            info.executor = Some(Box::new(executor));
        }
        Ok((vec![task], Operation::launch([info])))
    }

    fn pod(&self, pod: &Pod, whole: &App, claim: &Claim, ports: &[Port]) -> Result<(Vec<Task>, Operation), Exit> {
        let (mut available, mut unassigned) = (Available::from(claim.resources.clone()), ports);
        let (mut tasks, mut infos) = (Vec::new(), Vec::new());
        for member in &pod.containers {
            let (app, (own, rest)) = (member.as_app(pod), unassigned.split_at(member.endpoints.len()));
            unassigned = rest;
            let task = self.task(&app, claim, &member.name, own)?;
            let mut info = self.task_info(&app, &task, environment::of_pod_member(self, &app, &task, &member.name, ports));
            info.resources = share(&mut available, needs(&app, &[]), claim)?;
            if member.has_default_mem() {
                info.labels = info.labels.with(TaskLabel::DefaultMem.key(), "true");
            }
            info.name.clone_from(&member.name);
            info.container = container::of_pod_member(pod, member, &app);
            if let (Some(command), Some(true)) =
                (&mut info.command, member.exec.as_ref().and_then(|exec| exec.override_entrypoint))
            {
                command.value = command.value.take().or_else(|| command.arguments.first().cloned());
            }
            tasks.push(task);
            infos.push(info);
        }
        let executor = ExecutorInfo {
            kind: Some(ExecutorKind::Default),
            framework_id: Some(self.agent.offer().framework_id.clone()),
            // Includes the ports and the persistent volumes.
            resources: available.resources().clone(),
            container: container::of_pod(whole, ports, self.config),
            labels: mesos_labels(&pod.labels),
            ..ExecutorInfo::new(ExecutorId::new(pod_executor_id(&claim.instance, self.attempt))?)
        };
        Ok((tasks, Operation::LaunchGroup { executor: Box::new(executor), tasks: infos }))
    }

    fn task(&self, app: &App, claim: &Claim, name: &str, ports: &[Port]) -> Result<Task, Exit> {
        Ok(Task {
            id: TaskId::new(format!("{}.{name}.{}", claim.instance, self.attempt))?,
            state: TaskState::Staging,
            started_at: None,
            ports: ports.to_vec(),
            ip_addresses: Vec::new(),
            health: app.health_checks.iter().map(|check| Health { check: check.clone(), ..Health::default() }).collect(),
            readiness: app.readiness_checks.first().map(|check| Readiness {
                check: check.clone(),
                ready: false,
                last_response: None,
            }),
            check_result: None,
            is_probed: false,
        })
    }

    fn task_info(&self, app: &App, task: &Task, generated: model::Labels) -> TaskInfo {
        let has_image = app.container.as_ref().is_some_and(|container| container.docker.is_some());
        let arguments = app.args.clone().unwrap_or_default();
        let uri = |model::app::Artifact { uri, extract, executable, cache, dest_path }| Uri {
            value: uri,
            executable,
            extract,
            cache,
            output_file: dest_path,
        };
        let command = CommandInfo {
            // Without a value, the arguments go to the image's entry point.
            value: if has_image { app.cmd.clone() } else { app.cmd.clone().or_else(|| arguments.first().cloned()) },
            shell: app.cmd.is_some(),
            arguments,
            user: app.user.clone(),
            environment: environment::with_own(app, generated),
            uris: app.fetch.iter().cloned().map(uri).collect(),
        };
        let name = self.definition.id.task_name();
        TaskInfo {
            health_check: checks::health_check(app, task, &command).map(Box::new),
            check: checks::check(app, task, &command).map(Box::new),
            limits: limits(app),
            kill_policy: app.task_kill_grace_period_seconds.map(|seconds| KillPolicy::grace(secs(seconds.into()))),
            labels: charged_to(
                mesos_labels(&app.labels),
                &self.definition.id.to_string(),
                self.definition.author.as_deref(),
            ),
            discovery: Some(Box::new(discovery(app, task, &name, self.definition.generation))),
            name,
            ..TaskDraft::new(command).on(self.agent.offer().agent_id.clone(), task.id.clone())
        }
    }
}

/// Takes the part of a task or an executor from the rest of an instance's resources.
fn share(rest: &mut Available, needs: Needs, claim: &Claim) -> Result<Resources, Exit> {
    match rest.take(&needs.reservation(volumes::labels(&claim.resources)), 0) {
        Ok(matched) => Ok(matched.resources),
        Err(missing) => Err(Exit::failed(format!("cannot divide an instance's resources: {missing:?}"))),
    }
}

fn limits(app: &App) -> ResourceLimits {
    let wanted = app.resource_limits.unwrap_or_default();
    let mut limits = ResourceLimits::none();
    for (name, limit) in [(Name::CPUS, wanted.cpus), (Name::MEM, wanted.mem)] {
        match limit {
            Some(Limit::Amount(amount)) => limits.set(&name, amount.into()),
            Some(Limit::Unlimited) => limits.set(&name, Scalar::MAX),
            None => {}
        }
    }
    limits
}

fn assign_ports(app: &App, host_ports: &[u16]) -> Vec<Port> {
    let (mappings, mut picked) = (app.ports(), host_ports.iter().copied());
    let is_free = |port: &u16| !host_ports.contains(port) && mappings.iter().all(|mapping| mapping.container_port != *port);
    let mut generated = (FIRST_GENERATED_PORT..u16::MAX).filter(is_free);
    let mut ports = Vec::with_capacity(mappings.len());
    for mapping in &mappings {
        let host = mapping.host_port.and_then(|_| picked.next());
        let fixed = Some(mapping.container_port).filter(|port| *port != 0 && app.network_mode() != NetworkMode::Host);
        ports.push(Port {
            name: mapping.name.clone(),
            host,
            container: fixed.or(host).or_else(|| generated.next()).unwrap_or(0),
        });
    }
    ports
}

fn secret(app: &App, name: &str) -> Secret {
    Secret::Reference { name: app.secrets.get(name).map(|secret| secret.source.clone()).unwrap_or_default(), key: None }
}

fn discovery(app: &App, task: &Task, name: &str, generation: Time) -> DiscoveryInfo {
    let mut ports = Vec::new();
    for (mapping, port) in app.ports().iter().zip(&task.ports) {
        ports.extend(mapping.protocol.split(',').map(|protocol| DiscoveryPort {
            number: port.host.unwrap_or(port.container),
            name: port.name.clone(),
            protocol: Some(protocol.to_owned()),
            visibility: None,
            labels:
                mesos_labels(&mapping.labels).with("network-scope", if port.host.is_some() { "host" } else { "container" }),
        }));
    }
    let (visibility, name) = (Visibility::Framework, Some(name.to_owned()));
    let version = Some(generation.to_string());
    DiscoveryInfo { visibility, name, environment: None, location: None, version, ports, labels: Labels::none() }
}
