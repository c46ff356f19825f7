//! Applies `--acls` to the agent's endpoints, and confines an executor's token to its own nested containers.

use std::sync::Arc;

use libprocess::http::{Request, Response};
use mesos_containerizer::{ContainerLaunch, SandboxPath};
use mesos_http::{
    acl::{self, Action, Approver},
    security::executor_container,
};
use mesos_protocol::{container::ContainerInfo, framework::FrameworkInfo, ids::ContainerId};
use mesos_v1::agent::call::Type;

use super::{Api, container_access::root_of};
use crate::snapshot::{ExecutorContainer, ExecutorView, Query, Snapshot};

/// What a call does to an existing container.
#[derive(Clone, Copy)]
pub(super) enum Use {
    Wait,
    Kill,
    Remove,
    Input,
    Output,
}

impl Use {
    fn action(self, nested: bool) -> Action {
        match (self, nested) {
            (Use::Wait, true) => Action::WaitNestedContainers,
            (Use::Wait, false) => Action::WaitStandaloneContainers,
            (Use::Kill, true) => Action::KillNestedContainers,
            (Use::Kill, false) => Action::KillStandaloneContainers,
            (Use::Remove, true) => Action::RemoveNestedContainers,
            (Use::Remove, false) => Action::RemoveStandaloneContainers,
            (Use::Input, _) => Action::AttachContainersInput,
            (Use::Output, _) => Action::AttachContainersOutput,
        }
    }
}

fn outside_token() -> Response {
    Response::error(403, "an executor's token covers only the containers nested in its own")
}

/// Returns whether the executor is visible, and removes its hidden tasks.
fn filter_executor(executor: &mut ExecutorView, framework: &FrameworkInfo, approver: &Approver) -> bool {
    for tasks in [&mut executor.queued, &mut executor.launched, &mut executor.terminated] {
        tasks.retain(|task| approver.sees_task(task, framework));
    }
    executor.completed.retain(|task| approver.sees_task(task, framework));
    approver.sees_executor(&executor.info, framework)
}

impl Api {
    pub(super) fn approver(&self, request: &Request) -> Approver {
        Approver::of(&self.node, request)
    }

    pub(super) async fn visible_state(&self, request: &Request) -> Result<Snapshot, Response> {
        let (mut snapshot, approver) = (self.query(Query::Snapshot).await?, self.approver(request));
        if approver.sees_everything() {
            return Ok(snapshot);
        }
        for resources in [&mut snapshot.info.resources, &mut snapshot.total, &mut snapshot.used] {
            *resources = approver.visible_resources(resources);
        }
        snapshot.operations.retain(|record| approver.sees_operation(&record.operation));
        for frameworks in [&mut snapshot.frameworks, &mut snapshot.completed_frameworks] {
            frameworks.retain_mut(|view| {
                view.executors.retain_mut(|executor| filter_executor(executor, &view.info, &approver));
                view.completed_executors
                    .retain_mut(|executor| filter_executor(Arc::make_mut(executor), &view.info, &approver));
                approver.sees_framework(&view.info)
            });
        }
        Ok(snapshot)
    }

    pub(super) async fn visible_containers(&self, request: &Request) -> Result<Vec<ExecutorContainer>, Response> {
        let (mut containers, approver) = (self.query(Query::Containers).await?, self.approver(request));
        containers.retain(|container| approver.allows(Action::ViewContainers, &container.user));
        Ok(containers)
    }

    /// Also resolves `latest`, which could otherwise move to another user's run after the check.
    pub(super) async fn authorize_sandbox(&self, request: &Request, path: SandboxPath) -> Result<SandboxPath, Response> {
        let approver = self.approver(request);
        let Err(denied) = approver.check_all(Action::AccessSandboxes) else { return Ok(path) };
        let snapshot = self.query(Query::Snapshot).await?;
        let frameworks = snapshot.completed_frameworks.iter().chain(&snapshot.frameworks);
        let runs = frameworks.filter(|view| view.info.id.as_ref() == Some(&path.framework_id)).flat_map(|view| {
            view.completed_executors.iter().map(Arc::as_ref).chain(&view.executors).map(move |run| (&view.info, run))
        });
        let mut runs = runs.filter(|(_, run)| run.info.executor_id == path.executor_id);
        // The user of a run that the agent has forgotten is unknown.
        let found = runs.rfind(|(_, run)| path.container_id.as_ref().is_none_or(|id| *id == run.container_id));
        let (framework, run) = found.ok_or(denied)?;
        approver.check(Action::AccessSandboxes, acl::executor_user(&run.info, framework))?;
        Ok(SandboxPath { container_id: Some(run.container_id.clone()), ..path.clone() })
    }

    /// Refuses an executor's token for calls that name no container.
    pub(super) fn confine_token(&self, request: &Request, kind: Type) -> Result<(), Response> {
        use Type::*;
        let names_container = matches!(
            kind,
            LaunchContainer
                | LaunchNestedContainer
                | LaunchNestedContainerSession
                | WaitContainer
                | WaitNestedContainer
                | KillContainer
                | KillNestedContainer
                | RemoveContainer
                | RemoveNestedContainer
                | AttachContainerOutput
        );
        if names_container || executor_container(&self.node, request).is_none() { Ok(()) } else { Err(outside_token()) }
    }

    /// Returns whether the caller is the executor that the container is nested in, which needs no ACL.
    fn is_own_executor(&self, request: &Request, id: &ContainerId) -> Result<bool, Response> {
        match executor_container(&self.node, request) {
            Some(own) if id.parent().is_some() && root_of(id).as_str() == own => Ok(true),
            Some(_) => Err(outside_token()),
            None => Ok(false),
        }
    }

    async fn executor_user(&self, id: &ContainerId) -> Result<Option<String>, Response> {
        let root = root_of(id);
        Ok(self
            .query(Query::Containers)
            .await?
            .into_iter()
            .find(|executor| executor.id == root)
            .map(|executor| executor.user))
    }

    pub(super) async fn authorize_container(&self, request: &Request, id: &ContainerId, what: Use) -> Result<(), Response> {
        let approver = self.approver(request);
        if self.is_own_executor(request, id)? {
            // An operator's session in the same executor may run as root.
            let is_foreign = matches!(what, Use::Input | Use::Output) && !self.launched_by_token.lock().contains(id);
            return if is_foreign {
                Err(Response::error(403, "an executor may attach only to containers that it launched"))
            } else {
                Ok(())
            };
        }
        if !approver.is_enforcing() {
            return Ok(());
        }
        Ok(match self.executor_user(id).await? {
            Some(user) => approver.check(what.action(id.parent().is_some()), &user),
            None => approver.check_all(what.action(false)),
        }?)
    }

    /// An executor launches only as its own user, and without container options, which could give it more than it has.
    pub(super) async fn authorize_new_container(
        &self,
        request: &Request,
        launch: &mut ContainerLaunch,
    ) -> Result<(), Response> {
        let (approver, is_executor) = (self.approver(request), self.is_own_executor(request, &launch.id)?);
        if !is_executor && !approver.is_enforcing() {
            return Ok(());
        }
        let parent = self.executor_user(&launch.id).await?.filter(|_| launch.id.parent().is_some());
        let Some(parent) = parent else {
            return Ok(
                match launch.command.user.as_deref().filter(|user| !user.is_empty() && launch.id.parent().is_none()) {
                    _ if is_executor => return Err(outside_token()),
                    Some(user) => approver.check(Action::LaunchStandaloneContainers, user),
                    None => approver.check_all(Action::LaunchStandaloneContainers),
                }?,
            );
        };
        // Left unset, the user would be that of the enclosing nested container, which is not the one checked here.
        let user = launch.command.user.take().filter(|user| !user.is_empty()).unwrap_or_else(|| parent.clone());
        launch.command.user = Some(user.clone()).filter(|user| !user.is_empty());
        if is_executor {
            let plain = |info: &ContainerInfo| *info == ContainerInfo { tty: info.tty, ..ContainerInfo::new(info.kind) };
            let is_own_parent = |id: ContainerId| id.parent().is_none() || self.launched_by_token.lock().contains(&id);
            return match user == parent
                && launch.container.as_ref().is_none_or(plain)
                && launch.id.parent().is_some_and(is_own_parent)
            {
                true => Ok(()),
                false => Err(Response::error(
                    403,
                    "an executor may launch only as its own user, in its own containers, with no container option but tty_info",
                )),
            };
        }
        let (as_user, under_parent) = match launch.session {
            true => (Action::LaunchNestedContainerSessionsAsUser, Action::LaunchNestedContainerSessionsUnderParentWithUser),
            false => (Action::LaunchNestedContainersAsUser, Action::LaunchNestedContainersUnderParentWithUser),
        };
        approver.check(as_user, &user)?;
        Ok(approver.check(under_parent, &parent)?)
    }

    /// Records whether a container that has just started was launched with an executor's token.
    pub(super) fn record_token_launch(&self, request: &Request, id: &ContainerId) {
        self.launched_by_token.lock().remove(id);
        if executor_container(&self.node, request).is_some() {
            let running = self.launcher.containers(&self.work_dir);
            let mut launched = self.launched_by_token.lock();
            launched.retain(|id| running.iter().any(|container| container.id == *id));
            launched.insert(id.clone());
        }
    }
}
