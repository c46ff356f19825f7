//! While a task's program is being installed, reports the progress and postpones the executor's registration timeout.

use std::time::Duration;

use libprocess::prelude::*;
use mesos_fetcher::internal::programs::REQUEST_VARIABLE;
use mesos_protocol::{
    ids::ContainerId,
    status::{Reason, TaskState, TaskStatus},
};

use super::{Agent, Message};
use crate::state::Phase;

const INTERVAL: Duration = secs(2);

impl Agent {
    /// Call it when an executor is launched.
    pub(super) fn watch_installation(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let command = self.state.executor_mut(container_id).and_then(|executor| executor.info.command.as_ref());
        if command.is_some_and(|command| command.environment.iter().any(|variable| variable.name == REQUEST_VARIABLE)) {
            self.postpone_registration(container_id, ctx);
            ctx.after(INTERVAL, ("installation", container_id), Message::Installing(container_id.clone()));
        }
    }

    pub(super) fn on_installing(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        if self.state.executor_mut(container_id).is_none_or(|executor| executor.phase() != Phase::Registering) {
            return;
        }
        ctx.after(INTERVAL, ("installation", container_id), Message::Installing(container_id.clone()));
        if let Some(progress) = self.args.host.actors.installation(container_id) {
            self.launches.starting.remove(container_id);
            self.postpone_registration(container_id, ctx);
            self.report_progress(container_id, &progress, ctx);
        }
    }

    pub(super) fn postpone_registration(&self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let timeout = self.args.config.flags.executor_registration_timeout.saturating_add(INTERVAL);
        ctx.after(timeout, ("registration", container_id), Message::NotRegistered(container_id.clone()));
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
