//! Updates on their way from executors, and from the agent itself, to the status update manager and the master.

use libprocess::prelude::*;
use mesos_protocol::{
    ids::{ContainerId, FrameworkId, TaskId, UpdateUuid},
    labels::StatusLabel,
    messages::{agent_executor::ToExecutor, master_agent::ToMaster},
    status::{Reason, Source, StatusUpdate, TaskState, TaskStatus, USER_LABEL},
};

use super::{Agent, Phase};
use crate::{
    checkpoint::Event,
    state::Entry,
    status_updates::{self, News, TaskKey},
};

const IMAGE_LABEL: &str = StatusLabel::ImageDigest.key();

/// Whether an executor may report this state.
pub(super) fn is_for_executors(state: TaskState) -> bool {
    !matches!(state, TaskState::Staging | TaskState::Unreachable | TaskState::Unknown)
}

impl Agent {
    /// Handles an executor's status update.
    pub(super) fn on_update(&mut self, pid: &Pid<ToExecutor>, mut status: TaskStatus, ctx: &mut Context<Self>) {
        let Some((framework_id, executor_id, executor)) = self.state.executor_at(pid) else {
            self.metrics.invalid_status_updates.increment();
            return tracing::warn!(task = %status.task_id, from = %pid, "an update of an unknown executor is ignored");
        };
        let (key, executor_id) = ((framework_id.clone(), status.task_id.clone()), executor_id.clone());
        let container_id = executor.container_id.clone();
        let _span = task_span!("status_update", self, key);
        let Some(uuid) = status.uuid else {
            self.metrics.invalid_status_updates.increment();
            return tracing::warn!("an update without a uuid is ignored");
        };
        if !is_for_executors(status.state) {
            self.metrics.invalid_status_updates.increment();
            tracing::warn!("shutting down an executor that sent {}", status.state);
            return self.shut_down_executor(&container_id, ctx);
        }
        status.source = Some(Source::Executor);
        status.agent_id = self.membership.agent_id.clone();
        status.executor_id = Some(executor_id.clone());
        self.metrics.valid_status_updates.increment();
        let terminating = self.state.frameworks.get(&key.0).is_some_and(|framework| framework.terminating);
        let entry = self.state.task_mut(&key).filter(|entry| entry.executor_id == executor_id && entry.sent);
        let Some(entry) = entry.filter(|_| !terminating) else {
            // The update has no recipient, so acknowledge it immediately.
            return self.acknowledge_to_executor(&container_id, key.1, uuid, ctx);
        };
        entry.heard = true;
        if entry.is_backlogged(&status) {
            return tracing::debug!("leaving an update with its executor until the scheduler catches up");
        }
        if entry.checkpointed {
            self.commits.next.acknowledgements.insert((container_id.clone(), key.1.clone(), uuid));
        } else {
            self.acknowledge_to_executor(&container_id, key.1.clone(), uuid, ctx);
        }
        let frees_resources = status.state.is_terminal();
        self.accept(&key, status, ctx);
        if frees_resources {
            self.deliver(&container_id, ctx);
        }
    }

    /// Applies and forwards an update, unless it is a duplicate or follows the terminal one.
    pub(super) fn accept(&mut self, key: &TaskKey, mut status: TaskStatus, ctx: &mut Context<Self>) {
        let Some(framework) = self.state.frameworks.get_mut(&key.0) else { return };
        status.state = framework.translate(status.state);
        let Some(entry) = framework.tasks.get_mut(&key.1) else { return };
        status.agent_id = self.membership.agent_id.clone();
        status.executor_id = Some(entry.executor_id.clone());
        if let Some(executor) = framework.executors.get(&entry.executor_id).filter(|_| entry.sequence > 0) {
            // The agent's own updates name the nested container that the executor has reported.
            let last = entry.task.statuses.last().filter(|_| status.source == Some(Source::Agent));
            let container = status
                .container_status
                .get_or_insert_with(|| last.and_then(|last| last.container_status.clone()).unwrap_or_default());
            executor.complete(container, ctx.node().address().ip(), &self.args.host.actors);
        }
        let is_from_executor = |key: &str| key != USER_LABEL && key != IMAGE_LABEL;
        status.labels = status.labels.iter().filter(|label| is_from_executor(&label.key)).cloned().collect();
        let container_id = status.container_status.as_ref().and_then(|container| container.container_id.clone());
        if let Some(digest) = container_id.as_ref().and_then(|id| self.args.host.actors.image_digest(id)) {
            status.labels = status.labels.with(IMAGE_LABEL, digest.to_string());
        }
        let requested = super::spec::user(true, super::spec::command_of(&entry.info), &framework.info);
        if let Some(user) = entry.task.user.as_ref().filter(|_| entry.task.user != requested) {
            status.labels = status.labels.with(USER_LABEL, user);
        }
        if entry.take(&status) {
            tracing::info!(state = %status.state, detail = status.message, "task changed state");
            self.metrics.count_final(status.state);
            self.archive_manifest(key, container_id, ctx);
            if status.state.is_terminal() {
                self.account_for_task(key, ctx);
            }
            self.enqueue(key, status, ctx);
        }
    }

    /// The agent itself reports on a task that it knows.
    pub(super) fn report(&mut self, key: &TaskKey, state: TaskState, reason: Reason, why: &str, ctx: &mut Context<Self>) {
        let status = self.own_status(&key.1, state, reason, why, ctx);
        self.accept(key, status, ctx);
    }

    /// A status that the agent makes.
    pub(super) fn own_status(
        &self,
        task_id: &TaskId,
        state: TaskState,
        reason: Reason,
        why: &str,
        ctx: &Context<Self>,
    ) -> TaskStatus {
        TaskStatus {
            agent_id: self.membership.agent_id.clone(),
            ..TaskStatus::new(task_id.clone(), state, Source::Agent)
                .reason(reason)
                .message(why)
                .at(ctx.clock().since_epoch())
                .uuid(UpdateUuid::from_random(ctx.random().bytes()))
        }
    }

    /// Appends an update to its task's stream. A checkpointed task's update is written first.
    pub(super) fn enqueue(&mut self, key: &TaskKey, status: TaskStatus, ctx: &mut Context<Self>) {
        let update = |status| status_updates::Message::Update { framework_id: key.0.clone(), status: Box::new(status) };
        if self.state.task(key).is_some_and(|entry| entry.checkpointed) {
            self.commits.next.events.push(Event::Updated(key.0.clone(), status.clone()));
            self.commits.next.to_streams.push(update(status));
        } else {
            self.status_updates.post(update(status), ctx);
        }
    }

    /// The next update waits until the acknowledgement is on disk, so a restart never repeats an older update after it.
    pub(super) fn on_acknowledge(&mut self, key: TaskKey, uuid: UpdateUuid, ctx: &mut Context<Self>) {
        let _span = task_span!("acknowledge", self, key);
        tracing::debug!(%uuid, "the framework acknowledged a status update");
        let Some(entry) = self.state.task_mut(&key).filter(|entry| entry.checkpointed) else {
            self.status_updates.post(status_updates::Message::Acknowledge { key, uuid }, ctx);
            return;
        };
        if entry.task.status_update_uuid.take_if(|sent| *sent == uuid).is_some() {
            self.commits.next.events.push(Event::Acknowledged(key.clone(), uuid));
            self.commits.next.to_streams.push(status_updates::Message::Acknowledge { key, uuid });
        }
    }

    /// Handles an event from the status update manager.
    pub(super) fn on_news(&mut self, news: News, ctx: &mut Context<Self>) {
        match news {
            News::Send { key, status } => self.send_update(&key, *status, ctx),
            News::Delivered { key, uuid, last } => self.on_delivered(&key, uuid, last),
        }
    }

    fn send_update(&mut self, key: &TaskKey, status: TaskStatus, ctx: &mut Context<Self>) {
        let Some(agent_id) = self.membership.agent_id.clone().filter(|_| self.phase == Phase::Running) else { return };
        let _span = task_span!("status_update", self, key);
        tracing::debug!(state = %status.state, "forwarding a status update to the master");
        let mut latest_state = Some(status.state);
        if let Some(entry) = self.state.task_mut(key) {
            entry.task.status_update_state = Some(status.state);
            entry.task.status_update_uuid = status.uuid;
            latest_state = Some(entry.task.state);
        }
        let update = Box::new(StatusUpdate { framework_id: key.0.clone(), status, latest_state });
        self.master.post(ToMaster::StatusUpdate { agent_id, update }, ctx);
    }

    /// Forgets the tasks of a removed framework that `matches` selects, and tells the master that their resources are free.
    /// The updates have no uuid and are not retried, because the next pong says the same.
    pub(super) fn complete_removed_tasks(
        &mut self,
        framework_id: &FrameworkId,
        matches: impl Fn(&Entry) -> bool,
        ctx: &mut Context<Self>,
    ) {
        let Some(framework) = self.state.frameworks.get_mut(framework_id) else { return };
        let mut ended = Vec::new();
        for (task_id, entry) in framework.tasks.iter().filter(|(_, entry)| matches(entry)) {
            let state = if entry.is_over() { entry.task.state } else { TaskState::Killed };
            ended.push(((framework_id.clone(), task_id.clone()), state));
        }
        framework.complete_tasks(matches);
        for (key, state) in ended {
            let status = self.own_status(&key.1, state, Reason::FrameworkRemoved, "its framework was removed", ctx);
            self.send_update(&key, TaskStatus { uuid: None, ..status }, ctx);
        }
    }

    /// Tells the executor that the agent has taken responsibility for an update.
    pub(super) fn acknowledge_to_executor(
        &mut self,
        container_id: &ContainerId,
        task_id: TaskId,
        uuid: UpdateUuid,
        ctx: &mut Context<Self>,
    ) {
        if let Some(executor) = self.state.executor_mut(container_id) {
            executor.outbox.post(ToExecutor::Acknowledged { task_id, uuid }, ctx);
        }
    }

    fn on_delivered(&mut self, key: &TaskKey, uuid: UpdateUuid, last: bool) {
        if let Some(entry) = self.state.task_mut(key) {
            entry.task.status_update_uuid.take_if(|sent| *sent == uuid);
            entry.pending = entry.pending.saturating_sub(1);
        }
        if last {
            if let Some(framework) = self.state.frameworks.get_mut(&key.0) {
                framework.complete_task(&key.1);
            }
            self.remember_over(key);
            self.tidy(&key.0);
        }
    }
}
