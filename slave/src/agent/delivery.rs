//! Sends launches and kills to executors. A task waits until it is checkpointed and its container has grown.

use std::{collections::BTreeSet, time::Duration};

use libprocess::{collections::Collect, prelude::*};
use mesos_containerizer::{LaunchError, actors::Command};
use mesos_protocol::{
    framework::FrameworkInfo,
    ids::{ContainerId, TaskId},
    messages::agent_executor::ToExecutor,
    status::{Reason, TaskState},
};

use super::{Agent, Message, spec};
use crate::state::{Phase, Verdict};

/// The most that one pause of the agent takes from an executor's time to register again.
const RECONNECTION_STEP: Duration = Duration::from_secs(5);

impl Agent {
    /// Resizes a running executor's container if its tasks have changed, and sends what is due.
    pub(super) fn deliver(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let Some((framework_id, executor_id)) = self.state.containers.get(container_id) else { return };
        let Some(framework) = self.state.frameworks.get_mut(framework_id) else { return };
        let Some(executor) = framework.executors.get_mut(executor_id).filter(|run| run.phase() == Phase::Running) else {
            return;
        };
        let mut tasks: Vec<_> =
            framework.tasks.values_mut().filter(|entry| entry.executor_id == *executor_id && !entry.is_over()).collect();
        tasks.sort_by_key(|entry| entry.sequence);

        if !executor.updating {
            let totals = executor.run.as_ref().map(|_| spec::totals(&executor.info, tasks.iter().map(|entry| &*entry.info)));
            match totals.filter(|totals| executor.applied.as_ref() != Some(totals)) {
                None => executor.provisioned = executor.assigned,
                Some((resources, limits)) => {
                    (executor.applied, executor.updating) = (Some((resources.clone(), limits.clone())), true);
                    let (done, updated) = Reply::pair();
                    self.containerizer.post(Command::update(container_id.clone(), resources, limits, done), ctx);
                    let (container_id, upto) = (container_id.clone(), executor.assigned);
                    ctx.pipe(updated, move |outcome| Message::ContainerUpdated(container_id, upto, outcome));
                }
            }
        }

        let due = tasks.iter_mut().filter(|entry| entry.launch_due && !entry.heard && !entry.has_lost_secrets);
        let mut due: Vec<_> = due.take_while(|entry| !entry.storing && entry.sequence <= executor.provisioned).collect();
        for launch in due.chunk_by_mut(|one, next| one.group.is_some() && one.group == next.group) {
            let framework = Box::new(FrameworkInfo::clone(&framework.info));
            let message = match launch[0].group {
                Some(_) => ToExecutor::LaunchGroup {
                    tasks: launch.iter().map(|entry| entry.info_with_secrets()).collect(),
                    framework,
                },
                None => ToExecutor::Launch { task: Box::new(launch[0].info_with_secrets()), framework },
            };
            if !executor.outbox.post(message, ctx) {
                break;
            }
            executor.used = true;
            launch.iter_mut().for_each(|entry| (entry.sent, entry.launch_due) = (true, false));
        }

        for entry in tasks.into_iter().filter(|entry| entry.kill_due && (entry.heard || !entry.launch_due)) {
            let kill = ToExecutor::Kill { task_id: entry.task.task_id.clone(), kill_policy: entry.kill.flatten() };
            entry.kill_due = !executor.outbox.post(kill, ctx);
        }
    }

    pub(super) fn on_container_updated(
        &mut self,
        container_id: &ContainerId,
        upto: u64,
        outcome: Result<Result<(), LaunchError>, AskError>,
        ctx: &mut Context<Self>,
    ) {
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        executor.updating = false;
        match outcome {
            Ok(Ok(())) => {
                executor.provisioned = upto;
                self.deliver(container_id, ctx);
            }
            Ok(Err(error)) => {
                let message = format!("Failed to update the container's resources: {error}");
                executor.verdict.get_or_insert(Verdict {
                    state: TaskState::Gone,
                    reason: Reason::ContainerUpdateFailed,
                    message,
                });
                self.destroy(container_id, ctx);
            }
            // The container's actor has exited. If the container lives on, the next delivery tries again.
            Err(_) => executor.applied = None,
        }
    }

    /// Sends again all kills, and the launches of tasks that the executor has neither reported on nor listed in `known`.
    pub(super) fn resume_delivery(&mut self, container_id: &ContainerId, known: &BTreeSet<TaskId>, ctx: &mut Context<Self>) {
        let Some((framework_id, executor_id)) = self.state.containers.get(container_id) else { return };
        let Some(framework) = self.state.frameworks.get_mut(framework_id) else { return };
        for (task_id, entry) in framework.tasks.iter_mut().filter(|(_, entry)| entry.executor_id == *executor_id) {
            entry.heard |= entry.sent && known.contains(task_id);
            (entry.launch_due, entry.kill_due) = (true, entry.kill.is_some());
        }
        let is_default = framework.executors.get(executor_id).is_some_and(|executor| executor.is_default());
        if is_default && !framework.runs_tasks_in(executor_id) {
            return self.shut_down_executor(container_id, ctx);
        }
        self.drop_tasks_without_secrets(container_id, ctx);
        self.deliver(container_id, ctx);
    }

    /// Retries launches and kills that have shown no effect.
    pub(super) fn on_resend(&mut self, ctx: &mut Context<Self>) {
        let waiting = self.state.tasks().filter(|(_, _, entry)| !entry.is_over() && (!entry.heard || entry.kill.is_some()));
        let executors =
            waiting.filter_map(|(framework_id, _, entry)| self.state.executor_named(framework_id, &entry.executor_id));
        let executors = executors.filter(|executor| executor.phase() == Phase::Running && executor.outbox.is_empty());
        for container_id in executors.map(|executor| executor.container_id.clone()).collect_set() {
            let Some(executor) = self.state.executor_mut(&container_id) else { continue };
            if !executor.http {
                self.resume_delivery(&container_id, &BTreeSet::new(), ctx);
            } else if executor
                .outbox
                .receiver()
                .is_some_and(|stream| ctx.node().find::<ToExecutor>(&stream.address().name).is_some())
            {
                // An open stream loses nothing, and an HTTP executor would run a repeated launch twice.
                self.deliver(&container_id, ctx);
            } else {
                self.await_reconnection(&container_id, ctx);
            }
        }
    }

    /// Destroys the container unless its executor registers again in time.
    pub(super) fn await_reconnection(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        executor.enter(Phase::Reconnecting);
        let timeout = self.args.config.recovery.executor_reregistration_timeout;
        self.count_down_reconnection(container_id.clone(), timeout, ctx);
    }

    /// The timeout passes in steps, so that the time in which the agent itself stands still does not count.
    pub(super) fn count_down_reconnection(
        &mut self,
        container_id: ContainerId,
        remaining: Duration,
        ctx: &mut Context<Self>,
    ) {
        if self.state.executor_mut(&container_id).is_none_or(|executor| executor.phase() != Phase::Reconnecting) {
            return;
        }
        if remaining.is_zero() {
            return self.on_not_registered(&container_id, ctx);
        }
        let step = remaining.min(RECONNECTION_STEP);
        ctx.after(step, ("registration", &container_id), Message::Reconnecting(container_id.clone(), remaining - step));
    }
}
