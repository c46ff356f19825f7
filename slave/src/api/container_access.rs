//! Limits a restricted local user to the containers of their own executors.

use std::{fs, os::unix::fs::MetadataExt};

use libprocess::{
    collections::Collect,
    http::{Request, Response},
    os::blocking,
};
use mesos_containerizer::ContainerLaunch;
use mesos_protocol::{container::ContainerInfo, ids::ContainerId};

use super::Api;

pub(super) fn root_of(id: &ContainerId) -> ContainerId {
    id.parent().map_or_else(|| id.clone(), |parent| root_of(&parent))
}

impl Api {
    /// For waiting, killing and removing. As for files, the owner of the executor's sandbox decides.
    pub(super) async fn require_owner(&self, request: &Request, id: &ContainerId) -> Result<(), Response> {
        self.require_own_executor(request, id).await?;
        let Some(user) = request.restricted_user() else { return Ok(()) };
        let root = root_of(id);
        let executor = self.host.containers.running().into_iter().find(|found| found.id == root && !found.standalone);
        if let Some(executor) = executor
            && let Ok(sandbox) = blocking::run(move || fs::symlink_metadata(executor.sandbox)).await
            && user.uid() == Some(sandbox.uid())
        {
            return Ok(());
        }
        Err(user.refuse("use a container outside their own running tasks"))
    }

    /// For attaching and nesting. A nested container that someone else launched, such as an operator's shell, may run as root.
    pub(super) async fn require_creator(&self, request: &Request, id: &ContainerId) -> Result<(), Response> {
        self.require_owner(request, id).await?;
        match request.restricted_user() {
            Some(user) if id.parent().is_some() && self.launched_by.lock().get(id).copied() != user.uid() => {
                Err(user.refuse("enter a nested container that they did not launch"))
            }
            _ => Ok(()),
        }
    }

    /// Also sets the command's user, which for a restricted caller must not come from the parent.
    pub(super) async fn authorize_launch(&self, request: &Request, launch: &mut ContainerLaunch) -> Result<(), Response> {
        let Some(user) = request.restricted_user() else {
            launch.command.user.take_if(|_| !self.switch_user);
            self.launched_by.lock().remove(&launch.id);
            return Ok(());
        };
        let parent = launch.id.parent().ok_or_else(|| user.refuse("launch a standalone container"))?;
        self.require_creator(request, &parent).await?;
        let name = user.name().filter(|name| launch.command.user.as_deref().is_none_or(|wanted| wanted == *name));
        launch.command.user = Some(name.ok_or_else(|| user.refuse("run a command as another user"))?.to_owned());
        match &launch.container {
            Some(info) if *info != (ContainerInfo { tty: info.tty, ..ContainerInfo::new(info.kind) }) => {
                Err(user.refuse("set container options other than tty_info"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn record_creator(&self, request: &Request, id: ContainerId) {
        let Some(uid) = request.restricted_user().and_then(|user| user.uid()) else { return };
        let running = self.host.containers.running().into_iter().map(|container| container.id).collect_set();
        let mut launched_by = self.launched_by.lock();
        launched_by.retain(|id, _| running.contains(id));
        launched_by.insert(id, uid);
    }
}
