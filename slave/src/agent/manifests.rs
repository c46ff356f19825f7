//! Tells the log archive which container has a task's output, and who owns it.

use libprocess::prelude::*;
use mesos_protocol::ids::ContainerId;

use super::Agent;
use crate::{
    archive::manifest::{self, Manifest},
    status_updates::TaskKey,
};

impl Agent {
    /// After each status update, which names the container `reported`. The manifest is queued at the first update, in case
    /// the agent is lost, and again at the last, so that a store that expires objects keeps it as long as the final logs.
    pub(super) fn archive_manifest(&mut self, key: &TaskKey, reported: Option<ContainerId>, ctx: &Context<Self>) {
        let Some(archive) = &self.args.archive else { return };
        let Some(framework) = self.state.frameworks.get_mut(&key.0) else { return };
        let Some(entry) = framework.tasks.get_mut(&key.1).filter(|entry| entry.sequence > 0) else { return };
        let Some(executor) = framework.executors.get(&entry.executor_id) else { return };
        if let Some(manifest) = &entry.manifest {
            if entry.is_over() {
                archive.add(Manifest { role: executor.ownership.role().cloned(), ..Manifest::clone(manifest) });
            }
            return;
        }
        let container_id = match reported {
            _ if !executor.is_default() => executor.container_id.clone(),
            Some(nested) if nested.parent().as_ref() == Some(&executor.container_id) => nested,
            _ => return,
        };
        let is_custom = !executor.is_default() && entry.executor_id.as_str() != key.1.as_str();
        let system = &self.args.host.system;
        let manifest = Manifest {
            version: manifest::VERSION,
            task_id: key.1.clone(),
            framework_id: key.0.clone(),
            agent_id: executor.config.agent_id.clone(),
            executor_id: is_custom.then(|| entry.executor_id.clone()),
            container_id,
            started: ctx.clock().since_epoch().as_millis() as u64,
            nonce: ctx.random().bits() as u32,
            principal: framework.info.principal.clone(),
            role: executor.ownership.role().cloned(),
            user: executor.ownership.user.clone(),
            owner: executor.config.user.clone().filter(|_| system.can_switch_user()).or_else(|| system.user()),
            is_batch: executor.ownership.is_batch,
        };
        entry.manifest = Some(Box::new(manifest.clone()));
        archive.add(manifest);
    }
}
