//! The calls of the operator API that a framework's node may make, to let its users into their tasks.

use libprocess::{
    Role,
    http::{Request, Response},
};
use mesos_containerizer::ContainerLaunch;
use mesos_http::acl::Action;
use mesos_protocol::{container::ContainerInfo, ids::ContainerId};
use mesos_v1::agent::call::Type;

use super::{Api, container_access::root_of};
use crate::snapshot::{ExecutorContainer, Query};

pub(super) fn is_framework(request: &Request) -> bool {
    request.role == Some(Role::Framework)
}

impl Api {
    /// The framework must be allowed to run tasks as every user, because an operator's session may run as root.
    pub(super) fn confine_framework(&self, request: &Request, kind: Type) -> Result<(), Response> {
        use Type::*;
        match kind {
            _ if !is_framework(request) => Ok(()),
            LaunchNestedContainerSession | AttachContainerInput | AttachContainerOutput | WaitContainer | GetContainers => {
                Ok(self.approver(request).check_all(Action::RunTasks)?)
            }
            _ => Err(Response::error(
                403,
                "a framework may only list its containers, attach to them and run sessions in them",
            )),
        }
    }

    pub(super) async fn require_own_executor(&self, request: &Request, id: &ContainerId) -> Result<(), Response> {
        if !is_framework(request) {
            return Ok(());
        }
        let root = root_of(id);
        let executor = self.query(Query::Containers).await?.into_iter().find(|executor| executor.id == root);
        let executor =
            executor.ok_or_else(|| Response::error(404, &format!("container {id} is not running on this agent")))?;
        self.check_owner(request, &executor.framework_id, id.as_str()).await
    }

    pub(super) async fn confine_framework_launch(
        &self,
        request: &Request,
        launch: &ContainerLaunch,
    ) -> Result<(), Response> {
        let is_plain = |info: &ContainerInfo| *info == ContainerInfo { tty: info.tty, ..ContainerInfo::new(info.kind) };
        if is_framework(request) && (launch.command.user.is_some() || !launch.container.as_ref().is_none_or(is_plain)) {
            return Err(Response::error(
                403,
                "a framework's session can have no user, and no container option but tty_info",
            ));
        }
        self.require_own_executor(request, &launch.id).await
    }

    /// The visible executors. A framework gets only those of its principal.
    pub(super) async fn own_containers(&self, request: &Request) -> Result<Vec<ExecutorContainer>, Response> {
        let mut own = Vec::new();
        for executor in self.visible_containers(request).await? {
            if self.check_owner(request, &executor.framework_id, executor.id.as_str()).await.is_ok() {
                own.push(executor);
            }
        }
        Ok(own)
    }
}
