//! Postpones an executor's registration timeout while its container waits for files, an image or a program. Reports the
//! progress of a program's installation.

use std::time::Duration;

use libprocess::prelude::*;
use mesos_protocol::{
    ids::ContainerId,
    status::{Reason, TaskState, TaskStatus},
};

use super::{Agent, Message};
use crate::state::Phase;

const MIN_INTERVAL: Duration = millis(10);
const MAX_INTERVAL: Duration = secs(2);

impl Agent {
    /// Call it when an executor is launched.
    pub(super) fn watch_downloads(&self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        ctx.after(self.download_interval(), ("downloads", container_id), Message::Downloading(container_id.clone()));
    }

    fn download_interval(&self) -> Duration {
        (self.args.config.flags.executor_registration_timeout / 2).clamp(MIN_INTERVAL, MAX_INTERVAL)
    }

    pub(super) fn on_downloading(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        if executor.phase() != Phase::Registering {
            return;
        }
        self.watch_downloads(container_id, ctx);
        if self.args.host.actors.is_downloading(container_id) {
            self.launches.starting.remove(container_id);
            // The download may end just before the next check, and the executor then still has the whole timeout.
            let timeout = self.args.config.flags.executor_registration_timeout.saturating_add(self.download_interval());
            ctx.after(timeout, ("registration", container_id), Message::NotRegistered(container_id.clone()));
        }
        if let Some(progress) = self.args.host.actors.installation(container_id) {
            self.report_progress(container_id, &progress, ctx);
        }
    }

    /// Skips the tasks whose last update is unacknowledged, so that nothing piles up while a scheduler is away.
    fn report_progress(&mut self, container_id: &ContainerId, progress: &str, ctx: &mut Context<Self>) {
        let Some((framework_id, executor_id)) = self.state.containers.get(container_id) else { return };
        let Some(framework) = self.state.frameworks.get(framework_id) else { return };
        let mut due = Vec::new();
        for entry in framework.tasks_in(executor_id) {
            let reported = entry.task.statuses.last().and_then(|status| status.message.as_deref());
            if entry.pending == 0 && reported != Some(progress) {
                due.push((framework_id.clone(), entry.info.task_id.clone()));
            }
        }
        for key in due {
            let status = self.own_status(&key.1, TaskState::Staging, Reason::Reconciliation, progress, ctx);
            self.accept(&key, TaskStatus { reason: None, ..status }, ctx);
        }
    }
}
