//! Applies the access policy and `--acls` to the agent's endpoints, and confines an executor's token to its own nested containers.

use std::sync::Arc;

use libprocess::http::{Request, Response};
use mesos_access::{Workload, privilege};
use mesos_containerizer::{ContainerError, ContainerLaunch, Privileges, SandboxPath};
use mesos_http::{
    acl::{Action, Approver},
    security::{Security, executor_container},
};
use mesos_protocol::{container::ContainerInfo, framework::FrameworkInfo, ids::ContainerId, roles::Role};
use mesos_v1::agent::call::Type;

use super::{Api, container_access::root_of, containers::refusal, files};
use crate::{
    ownership::Ownership,
    snapshot::{ExecutorContainer, ExecutorView, Query, Snapshot},
};

const INHERITED_PRIVILEGES: &str = "a container that was launched with privileges";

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
    approver.allows_in(Action::ViewExecutors, executor.ownership.role(), &executor.ownership.user)
}

/// Refuses a caller outside the executor's role, before a reply can tell it which containers exist.
fn require_role(approver: &Approver, action: Action, executor: &Ownership) -> Result<(), Response> {
    let is_inside = match executor.role() {
        Some(role) => approver.check_grants(Action::RegisterFrameworks, role.as_str()).is_ok(),
        None => approver.serves_all_roles(),
    };
    if is_inside { Ok(()) } else { Ok(approver.check_in(action, executor.role(), &executor.user)?) }
}

/// What a process in an existing container could do.
fn workload_of<'a>(container: &'a Privileges, executor: &'a Ownership) -> Workload<'a> {
    let workload = Workload::new(executor.role(), effective_user(container));
    match executor.privilege.or(container.beyond_user.then_some(INHERITED_PRIVILEGES)) {
        Some(privilege) => workload.privileged(privilege),
        None => workload,
    }
}

/// The user that rules must allow. A host or an image may have other names for uid 0.
fn effective_user(privileges: &Privileges) -> &str {
    if privileges.is_root { "root" } else { &privileges.user }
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
        containers.retain(|ExecutorContainer { ownership, .. }| {
            approver.allows_in(Action::ViewContainers, ownership.role(), &ownership.user)
        });
        Ok(containers)
    }

    /// Also resolves `latest`, which could otherwise move to another user's run after the check.
    pub(super) async fn authorize_sandbox(&self, request: &Request, path: SandboxPath) -> Result<SandboxPath, Response> {
        let approver = self.approver(request);
        let Err(denied) = approver.check_all(Action::AccessSandboxes) else { return Ok(path) };
        if let Some((run, ownership)) = self.query(|reply| Query::Run(path.clone(), reply)).await? {
            approver.check_in(Action::AccessSandboxes, ownership.role(), &ownership.user)?;
            if ownership.is_batch {
                approver.check_batch_user(ownership.role(), &ownership.user)?;
            }
            return Ok(SandboxPath { container_id: Some(run), ..path });
        }
        if !approver.is_under_policy() {
            return Err(denied.into());
        }
        // The agent has forgotten the run. Its role is on disk, and so is a batch job's user.
        let found = self.host.sandboxes.role(path.clone()).await;
        let (run, role) = found.map_err(files::refusal)?;
        approver.check_all_in(Action::AccessSandboxes, role.as_ref())?;
        let path = SandboxPath { container_id: Some(run), ..path };
        if let Some(user) = self.host.sandboxes.batch_user(path.clone()).await.map_err(files::refusal)? {
            approver.check_batch_user(role.as_ref(), &user)?;
        }
        Ok(path)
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

    /// Of the running executor that the container is, or is nested in.
    async fn ownership(&self, id: &ContainerId) -> Result<Option<Ownership>, Response> {
        let (root, executors) = (root_of(id), self.query(Query::Containers).await?);
        Ok(executors.into_iter().find(|executor| executor.id == root).map(|executor| executor.ownership))
    }

    /// `None` if the launcher has no nested containers, so that the call fails anyway.
    fn privileges(&self, id: &ContainerId) -> Result<Option<Privileges>, Response> {
        match self.host.containers.privileges(id) {
            Ok(privileges) => Ok(Some(privileges)),
            Err(ContainerError::Unsupported) => Ok(None),
            Err(error) => Err(refusal(&error, 409)),
        }
    }

    /// For a container without a running executor. A member is told that a task has ended, rather than to get a grant.
    fn check_standalone(&self, approver: &Approver, action: Action, id: &ContainerId) -> Result<(), Response> {
        let root = root_of(id);
        let is_standalone = || self.host.containers.running().iter().any(|one| one.id == root && one.standalone);
        match approver.check_all(action) {
            Err(_) if approver.is_under_policy() && id.parent().is_some() && !is_standalone() => {
                Err(refusal(&ContainerError::NotFound(id.clone()), 404))
            }
            checked => Ok(checked?),
        }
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
        let Some(executor) = self.ownership(id).await? else {
            return self.check_standalone(&approver, what.action(false), id);
        };
        let (action, role) = (what.action(id.parent().is_some()), executor.role());
        self.approver(request).acls_only().check(action, &executor.user)?;
        if matches!(what, Use::Input) {
            return self.authorize_entry(&approver, action, id, &executor);
        }
        if !approver.is_under_policy() || approver.allows_all(action) {
            return Ok(());
        }
        require_role(&approver, action, &executor)?;
        let container = match (self.privileges(id), id.parent()) {
            // A container that is gone, or never ran, may have left a directory in its parent's sandbox.
            (Err(response), Some(parent)) if response.status == 404 && matches!(what, Use::Remove) => {
                self.privileges(&parent)?
            }
            (found, _) => found?,
        };
        Ok(approver.check_in(action, role, container.as_ref().map_or(executor.user.as_str(), effective_user))?)
    }

    /// Checks that the caller may run commands with the privileges of an existing container, by its input or nested in it.
    fn authorize_entry(
        &self,
        approver: &Approver,
        action: Action,
        id: &ContainerId,
        executor: &Ownership,
    ) -> Result<(), Response> {
        require_role(approver, action, executor)?;
        // Attaching waits for a launch in progress, whose user is not known yet.
        if approver.allows_all(Action::RunTasks) {
            return Ok(());
        }
        let Some(container) = self.privileges(id)? else {
            return Ok(approver.check_in(action, executor.role(), &executor.user)?);
        };
        // Without the policy, the ACLs for the executor's user cover what runs as the executor does.
        if approver.is_under_policy() || self.privileges(&root_of(id))?.as_ref() != Some(&container) {
            approver.check_run_as(&workload_of(&container, executor))?;
        }
        Ok(())
    }

    /// Also marks a launch whose options need root.
    pub(super) async fn authorize_new_container(
        &self,
        request: &Request,
        launch: &mut ContainerLaunch,
    ) -> Result<(), Response> {
        launch.command.user.take_if(|user| user.is_empty());
        launch.privileged = launch.container.as_ref().and_then(privilege).is_some();
        if self.is_own_executor(request, &launch.id)? {
            return self.authorize_token_launch(launch).await;
        }
        let (approver, forbids_root) = (self.approver(request), Security::of(&self.node).policy().forbids_root);
        if !approver.is_enforcing() && !forbids_root {
            return Ok(());
        }
        let executor = self.ownership(&launch.id).await?.filter(|_| launch.id.parent().is_some());
        match (launch.id.parent(), &executor, &launch.command.user) {
            (Some(parent), Some(executor), _) => self.authorize_nesting(request, launch, &parent, executor)?,
            (None, _, Some(user)) => approver.check(Action::LaunchStandaloneContainers, user)?,
            _ => self.check_standalone(&approver, Action::LaunchStandaloneContainers, &launch.id)?,
        }
        self.authorize_privileges(request, launch, executor.as_ref().and_then(Ownership::role), forbids_root).await
    }

    fn authorize_nesting(
        &self,
        request: &Request,
        launch: &ContainerLaunch,
        parent: &ContainerId,
        executor: &Ownership,
    ) -> Result<(), Response> {
        let (as_user, under_parent) = match launch.session {
            true => (Action::LaunchNestedContainerSessionsAsUser, Action::LaunchNestedContainerSessionsUnderParentWithUser),
            false => (Action::LaunchNestedContainersAsUser, Action::LaunchNestedContainersUnderParentWithUser),
        };
        let acls = self.approver(request).acls_only();
        acls.check(under_parent, &executor.user)?;
        self.authorize_entry(&self.approver(request), under_parent, parent, executor)?;
        let inherited = if parent.parent().is_some() { self.privileges(parent)? } else { None };
        let inherited = inherited.as_ref().map_or(&executor.user, |parent| &parent.user);
        Ok(acls.check(as_user, launch.command.user.as_ref().unwrap_or(inherited))?)
    }

    /// Checks the user that a new container will really have, and its options, as the masters check those of a task.
    async fn authorize_privileges(
        &self,
        request: &Request,
        launch: &ContainerLaunch,
        role: Option<&Role>,
        forbids_root: bool,
    ) -> Result<(), Response> {
        let approver = self.approver(request);
        let parent = launch.id.parent().map(|parent| self.privileges(&parent)).transpose()?.flatten();
        let named = match request.restricted_user() {
            // `authorize_launch` refuses every other user.
            Some(user) => user.name().map(str::to_owned),
            None => launch.command.user.clone().filter(|_| self.switch_user),
        };
        let is_parents = |name: &str| parent.as_ref().is_some_and(|parent| parent.user == name);
        // Before the lookup, whose error tells which users exist.
        if let Some(name) = named.as_deref().filter(|name| !is_parents(name)) {
            approver.check_run_as(&Workload::new(role, name))?;
        }
        let real = match &parent {
            Some(parent) if named.is_none() => parent.clone(),
            _ => self.host.system.user_privileges(named).await.map_err(|error| refusal(&error, 400))?,
        };
        let option = launch.container.as_ref().and_then(privilege);
        if option.is_some() || !is_parents(&real.user) {
            approver.check_run_as(&Workload::new(role, effective_user(&real)).container(launch.container.as_ref()))?;
        }
        let forbidden = match option {
            _ if !forbids_root => return Ok(()),
            _ if real.is_root => "run as root",
            Some(option) => &format!("use {option}"),
            None => return Ok(()),
        };
        Err(Response::error(403, &format!("the container may not {forbidden}: the masters run with --no-root_submissions")))
    }

    /// An executor launches only as its own user, and without container options, which could give it more than it has.
    async fn authorize_token_launch(&self, launch: &mut ContainerLaunch) -> Result<(), Response> {
        let own = self.ownership(&launch.id).await?.ok_or_else(outside_token)?.user;
        // Left unset, the user would be that of the enclosing nested container, which is not the one checked here.
        let user = launch.command.user.take().unwrap_or_else(|| own.clone());
        launch.command.user = Some(user.clone()).filter(|user| !user.is_empty());
        let plain = |info: &ContainerInfo| *info == ContainerInfo { tty: info.tty, ..ContainerInfo::new(info.kind) };
        let is_own_parent = |id: ContainerId| id.parent().is_none() || self.launched_by_token.lock().contains(&id);
        if user == own && launch.container.as_ref().is_none_or(plain) && launch.id.parent().is_some_and(is_own_parent) {
            return Ok(());
        }
        Err(Response::error(
            403,
            "an executor may launch only as its own user, in its own containers, with no container option but tty_info",
        ))
    }

    /// Records whether a container that has just started was launched with an executor's token.
    pub(super) fn record_token_launch(&self, request: &Request, id: &ContainerId) {
        self.launched_by_token.lock().remove(id);
        if executor_container(&self.node, request).is_some() {
            let running = self.host.containers.running();
            let mut launched = self.launched_by_token.lock();
            launched.retain(|id| running.iter().any(|container| container.id == *id));
            launched.insert(id.clone());
        }
    }
}
