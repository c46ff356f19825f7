//! The calls that launch, wait for, kill and remove nested and standalone containers.

use libprocess::http::{Request, Response, pipe};
use mesos_containerizer::{ContainerError, ContainerLaunch, Termination};
use mesos_http::{acl::Action, daemon, empty, invalid, model, security::audit};
use mesos_protocol::{
    container::{ContainerKind, Image},
    ids::ContainerId,
    task::{CommandInfo, TaskInfo},
};
use mesos_v1::{
    self as v1,
    agent::{self, Call, call, call::Type, response},
};

use super::{Api, Served, authorization::Use, frameworks::is_framework, until};
use crate::snapshot::Query;

pub(super) const SIGKILL: i32 = 9;

const SIGNAL_MAX: i32 = 64;

/// `status` applies to a request that the containerizer could not meet.
pub(super) fn refusal(error: &ContainerError, status: u16) -> Response {
    match error {
        ContainerError::NotFound(_) => Response::error(404, &error.to_string()),
        _ => Response::error(status, &error.to_string()),
    }
}

/// The calls with NESTED in their name need a parent.
pub(super) fn container_id(id: Option<v1::ContainerId>, nested: bool) -> Result<ContainerId, Response> {
    let id = id.ok_or_else(|| invalid("Expecting 'container_id' to be present"))?;
    let id = ContainerId::try_from(id).map_err(|error| invalid(format!("in 'container_id', {error}")))?;
    if nested && id.parent().is_none() {
        return Err(invalid("Expecting 'container_id.parent' to be present"));
    }
    Ok(id)
}

pub(super) fn describe(call: call::LaunchContainer, nested: bool) -> Result<ContainerLaunch, Response> {
    let id = container_id(call.container_id, nested)?;
    // A task has the same members under the same names, so its conversion gives the right errors.
    let name = Some("container".to_owned());
    let task = v1::TaskInfo {
        task_id: Some(v1::TaskId { value: name.clone() }),
        agent_id: Some(v1::AgentId { value: name.clone() }),
        name,
        command: call.command,
        container: call.container,
        resources: call.resources,
        limits: call.limits,
        ..Default::default()
    };
    v1::Message::check(&task).map_err(invalid)?;
    let task = TaskInfo::try_from(task).map_err(invalid)?;
    let entry_point = CommandInfo { value: None, shell: false, ..CommandInfo::shell("") };
    let mut launch = ContainerLaunch::new(id, task.command.unwrap_or(entry_point));
    (launch.container, launch.resources, launch.limits) = (task.container.map(|info| *info), task.resources, task.limits);
    validate(&launch).map_err(invalid)?;
    Ok(launch)
}

fn validate(launch: &ContainerLaunch) -> Result<(), &'static str> {
    let (container, resources) = (launch.container.as_ref(), &launch.resources);
    let own_cgroups = container.and_then(|info| info.linux.as_ref()).is_some_and(|linux| !linux.share_cgroups);
    let second_level = launch.id.parent().is_some_and(|parent| parent.parent().is_some());
    if container.is_some_and(|info| info.kind != ContainerKind::Mesos) {
        Err("'container.type' must be MESOS")
    } else if launch.command.value.is_none() && (launch.command.shell || container.is_none_or(|info| info.image.is_none())) {
        Err("Expecting 'command.value' to be present, or an image with 'command.shell' set to false")
    } else if second_level && (own_cgroups || !resources.is_empty() || launch.limits.iter().next().is_some()) {
        Err("a container at the second level of nesting cannot have its own resources, limits or cgroups")
    } else if !resources.persistent_volumes().is_empty() {
        Err("'resources' cannot include persistent volumes")
    } else if launch.id.parent().is_none() && resources.iter().any(|one| one.is_revocable() || !one.is_unreserved()) {
        Err("the resources of a standalone container must be unreserved and not revocable")
    } else {
        Ok(())
    }
}

impl Api {
    /// Waits for recovery, before which the containerizer would not know the containers.
    pub(super) async fn recovered(&self) -> Result<(), Response> {
        self.query(Query::Id).await.map(drop)
    }

    pub(super) async fn require_write(&self, request: &mut Request) -> Result<(), Response> {
        // `confine_framework` has checked a framework.
        if !is_framework(request) {
            self.node.require_write(request).await?;
        }
        self.recovered().await
    }

    pub(super) async fn launch(&self, call: Call, mut request: Request) -> Result<Response, Response> {
        self.require_write(&mut request).await?;
        let launch = match call.launch_nested_container.filter(|_| call.r#type == Some(Type::LaunchNestedContainer)) {
            Some(call::LaunchNestedContainer { container_id, command, container }) => {
                describe(call::LaunchContainer { container_id, command, container, ..Default::default() }, true)?
            }
            None => describe(*call.launch_container.unwrap_or_default(), false)?,
        };
        let launch = self.authorized(launch, &request).await?;
        Ok(empty(if self.start_container(launch, &request).await? { 200 } else { 202 }))
    }

    pub(super) async fn authorized(
        &self,
        mut launch: ContainerLaunch,
        request: &Request,
    ) -> Result<ContainerLaunch, Response> {
        self.confine_framework_launch(request, &launch).await?;
        self.authorize_new_container(request, &mut launch).await?;
        self.authorize_launch(request, &mut launch).await?;
        Ok(launch)
    }

    /// Starts an [authorized](Self::authorized) launch. Returns false if the container already exists.
    pub(super) async fn start_container(&self, launch: ContainerLaunch, request: &Request) -> Result<bool, Response> {
        let id = launch.id.clone();
        tracing::info!(target: "audit", container = %id, user = launch.command.user, caller = request.describe_caller(), "launching a container");
        match self.host.containers.launch(launch).await {
            Ok(()) => {
                self.record_token_launch(request, &id);
                self.record_creator(request, id);
            }
            Err(ContainerError::AlreadyLaunched(_)) => return Ok(false),
            Err(error) => return Err(refusal(&error, 400)),
        }
        Ok(true)
    }

    pub(super) async fn wait(&self, call: Call, request: &Request) -> Result<Served, Response> {
        let (encoding, nested) = (mesos_http::accepted(request)?, call.r#type == Some(Type::WaitNestedContainer));
        let id = match nested {
            true => container_id(call.wait_nested_container.unwrap_or_default().container_id, true)?,
            false => container_id(call.wait_container.unwrap_or_default().container_id, false)?,
        };
        self.recovered().await?;
        self.require_owner(request, &id).await?;
        self.authorize_container(request, &id, Use::Wait).await?;
        let ended = self.host.containers.wait(&id);
        if !self.host.containers.running().iter().any(|running| running.id == id) {
            let ended = ended.await.map_err(|error| refusal(&error, 400))?;
            return Ok(mesos_http::reply(encoding, &waited(ended, nested)).into());
        }
        // Only a streamed body shows when the client stops waiting.
        let (writer, reader) = pipe();
        let body = async move {
            if let Some(Ok(ended)) = until(writer.reader_closed(), ended).await {
                let _ = writer.write(encoding.encode(&waited(ended, nested))).await;
                writer.close();
            }
        };
        Ok(Served(Response::stream(encoding.media_type(), reader), Some(Box::pin(body))))
    }

    pub(super) async fn kill(&self, call: Call, mut request: Request) -> Result<Response, Response> {
        self.require_write(&mut request).await?;
        let (nested, any) = (call.kill_nested_container.unwrap_or_default(), call.kill_container.unwrap_or_default());
        let (id, signal) = match call.r#type {
            Some(Type::KillNestedContainer) => (container_id(nested.container_id, true)?, nested.signal),
            _ => (container_id(any.container_id, false)?, any.signal),
        };
        let signal = signal.unwrap_or(SIGKILL);
        if !(1..=SIGNAL_MAX).contains(&signal) {
            return Err(invalid(format!("'signal' must be from 1 to {SIGNAL_MAX}")));
        }
        self.require_owner(&request, &id).await?;
        self.authorize_container(&request, &id, Use::Kill).await?;
        tracing::info!(target: "audit", container = %id, signal, caller = request.describe_caller(), "signalling a container");
        self.host.containers.signal(&id, signal).await.map_err(|error| refusal(&error, 400))?;
        Ok(empty(200))
    }

    pub(super) async fn remove(&self, call: Call, mut request: Request) -> Result<Response, Response> {
        self.require_write(&mut request).await?;
        let id = match call.r#type {
            Some(Type::RemoveNestedContainer) => {
                container_id(call.remove_nested_container.unwrap_or_default().container_id, true)?
            }
            _ => container_id(call.remove_container.unwrap_or_default().container_id, false)?,
        };
        self.require_owner(&request, &id).await?;
        self.authorize_container(&request, &id, Use::Remove).await?;
        audit(&request, "removing a container", &id);
        self.host.containers.remove(&id).await.map_err(|error| refusal(&error, 409))?;
        Ok(empty(200))
    }

    pub(super) async fn prune_images(&self, call: Call, mut request: Request) -> Result<Response, Response> {
        self.require_write(&mut request).await?;
        daemon::require_full_access(&request, "prune images")?;
        self.approver(&request).check_all(Action::PruneImages)?;
        audit(&request, "pruning images", "unused images");
        let excluded = call.prune_images.unwrap_or_default().excluded_images;
        let excluded = excluded.into_iter().map(Image::try_from).collect::<Result<_, _>>().map_err(invalid)?;
        self.host.containers.prune_images(excluded).await.map_err(|error| refusal(&error, 400))?;
        Ok(empty(200))
    }
}

fn waited(ended: Termination, nested: bool) -> agent::Response {
    let (exit_status, exceeded) = (ended.status, ended.limitation.as_ref());
    let state = exceeded.map(|_| (&mesos_protocol::status::TaskState::Failed).into());
    let reason = exceeded.map(|exceeded| (&exceeded.reason).into());
    let limitation =
        exceeded.map(|exceeded| v1::TaskResourceLimitation { resources: model::resources(&exceeded.resources) });
    let message = exceeded.map(|exceeded| exceeded.message.clone()).or(ended.message);
    if nested {
        let wait_nested_container = Some(response::WaitNestedContainer { exit_status, state, reason, limitation, message });
        return agent::Response {
            r#type: Some(response::Type::WaitNestedContainer),
            wait_nested_container,
            ..Default::default()
        };
    }
    let wait_container = Some(response::WaitContainer { exit_status, state, reason, limitation, message });
    agent::Response { r#type: Some(response::Type::WaitContainer), wait_container, ..Default::default() }
}
