//! Tasks, executors, agents and resources as the operator APIs show them. The values of secrets are always omitted.

use libprocess::http::Request;
use mesos_access::acl::is_batch_executor;
use mesos_protocol::agent::AgentInfo;
use mesos_protocol::checks::HealthCheck;
use mesos_protocol::container::ContainerInfo;
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::resources::{Resource, Resources};
use mesos_protocol::task::{CommandInfo, Task};
use mesos_protocol::values::Scalar;
use mesos_v1 as v1;

/// How much of other users' tasks a caller sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Detail {
    /// Everything except secrets.
    Full,
    /// No environment, URIs, executor data, Docker parameters or volume driver options, since these often hold passwords.
    Restricted,
}

impl Detail {
    /// The level of a request's caller.
    pub fn of(request: &Request) -> Detail {
        if request.restricted_user().is_some() { Detail::Restricted } else { Detail::Full }
    }

    /// The level for an executor's command. That of a batch job has its submitter's variables, and the checksums with which
    /// another member could fetch its uploads. The batch scheduler shows these to those who may see them.
    pub(crate) fn for_command_of(self, executor: &ExecutorInfo) -> Detail {
        if is_batch_executor(executor) { Detail::Restricted } else { self }
    }
}

/// Resources with `reservations`, and also with `role` and `reservation` unless the reservation is refined.
pub fn resources(resources: &Resources) -> Vec<v1::Resource> {
    let both_formats = |resource: &Resource| {
        let mut resource = v1::Resource::from(resource);
        let reservations = resource.reservations.clone();
        v1::convert::single_reservations(std::slice::from_mut(&mut resource));
        v1::Resource { reservations, ..resource }
    };
    resources.iter().map(both_formats).collect()
}

/// An agent's description.
pub fn agent_info(info: &AgentInfo) -> v1::AgentInfo {
    v1::AgentInfo {
        hostname: Some(info.hostname.clone()),
        port: Some(info.port.into()),
        resources: resources(&info.resources),
        attributes: info.attributes.iter().map(Into::into).collect(),
        id: info.id.as_ref().map(Into::into),
        domain: info.domain.as_ref().map(Into::into),
    }
}

/// A task.
pub fn task(task: &Task, detail: Detail) -> v1::Task {
    let limit = |amount: Scalar| v1::value::Scalar {
        value: Some(if amount == Scalar::MAX { f64::INFINITY } else { amount.as_f64() }),
    };
    let labels = task.labels.iter().map(|label| v1::Label { key: Some(label.key.clone()), value: label.value.clone() });
    v1::Task {
        name: Some(task.name.clone()),
        task_id: Some((&task.task_id).into()),
        framework_id: Some((&task.framework_id).into()),
        executor_id: task.executor_id.as_ref().map(Into::into),
        agent_id: Some((&task.agent_id).into()),
        state: Some((&task.state).into()),
        resources: resources(&task.resources),
        statuses: task.statuses.iter().map(|status| v1::TaskStatus { data: None, ..status.into() }).collect(),
        status_update_state: task.status_update_state.as_ref().map(Into::into),
        status_update_uuid: task.status_update_uuid.map(|uuid| uuid.as_bytes().to_vec()),
        labels: (!task.labels.is_empty()).then(|| v1::Labels { labels: labels.collect() }),
        discovery: task.discovery.as_deref().map(|info| Box::new(info.into())),
        container: task.container.as_deref().map(|info| Box::new(container(info, detail))),
        health_check: task.health_check.as_deref().map(|check| Box::new(health_check(check, detail))),
        kill_policy: task.kill_policy.as_ref().map(Into::into),
        user: task.user.clone(),
        limits: task.limits.iter().map(|(name, amount)| (name.to_string(), limit(amount))).collect(),
    }
}

/// An executor's description.
pub fn executor(info: &ExecutorInfo, detail: Detail) -> v1::ExecutorInfo {
    let mut executor = v1::ExecutorInfo::from(info);
    executor.resources = resources(&info.resources);
    executor.command.iter_mut().for_each(|command| redact_command(command, detail.for_command_of(info)));
    executor.container = info.container.as_deref().map(|info| Box::new(container(info, detail)));
    executor.data.take_if(|_| detail == Detail::Restricted);
    executor
}

pub(crate) fn command(info: &CommandInfo, detail: Detail) -> v1::CommandInfo {
    let mut command = v1::CommandInfo::from(info);
    redact_command(&mut command, detail);
    command
}

pub(crate) fn health_check(check: &HealthCheck, detail: Detail) -> v1::HealthCheck {
    let mut check = v1::HealthCheck::from(check);
    check.command.iter_mut().for_each(|command| redact_command(command, detail));
    check
}

pub(crate) fn container(info: &ContainerInfo, detail: Detail) -> v1::ContainerInfo {
    let mut container = v1::ContainerInfo::from(info);
    container.mesos.iter_mut().for_each(|mesos| redact_image(&mut mesos.image));
    for volume in &mut container.volumes {
        redact_image(&mut volume.image);
        let Some(source) = &mut volume.source else { continue };
        redact_secret(&mut source.secret);
        if detail == Detail::Restricted {
            source.docker_volume.iter_mut().for_each(|volume| volume.driver_options = None);
        }
    }
    if detail == Detail::Restricted {
        container.docker.iter_mut().for_each(|docker| docker.parameters.clear());
    }
    container
}

fn redact_command(command: &mut v1::CommandInfo, detail: Detail) {
    if detail == Detail::Restricted {
        command.environment = None;
        command.uris.clear();
    }
    let variables = command.environment.iter_mut().flat_map(|environment| &mut environment.variables);
    variables.for_each(|variable| redact_secret(&mut variable.secret));
}

fn redact_image(image: &mut Option<v1::Image>) {
    image.iter_mut().flat_map(|image| &mut image.docker).for_each(|docker| redact_secret(&mut docker.config));
}

fn redact_secret(secret: &mut Option<Box<v1::Secret>>) {
    secret.iter_mut().flat_map(|secret| &mut secret.value).for_each(|value| value.data = Some(Vec::new()));
}
