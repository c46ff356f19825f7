//! Executors: they register, exchange messages, and are told to end.

use std::sync::Arc;

use libprocess::{collections::Collect, prelude::*};
use mesos_protocol::{
    framework::FrameworkInfo,
    ids::{ContainerId, ExecutorId, FrameworkId, TaskId},
    messages::{
        agent_executor::{ToAgent, ToExecutor},
        master_agent::ToMaster,
    },
    status::TaskStatus,
    values::Blob,
};

use super::{Agent, Message};
use crate::{
    checkpoint::Event,
    credential,
    state::{Entry, Phase},
    status_updates,
};

/// The contents of an executor's registration.
struct Registration {
    framework_id: FrameworkId,
    executor_id: ExecutorId,
    container_id: ContainerId,
    tasks: Vec<TaskId>,
    updates: Vec<TaskStatus>,
}

impl Agent {
    /// Dispatches an executor's message.
    pub(super) fn on_executor(&mut self, sender: &Sender, message: ToAgent, ctx: &mut Context<Self>) {
        let pid = sender.as_pid::<ToExecutor>().filter(|_| matches!(sender.role, Role::Executor | Role::Anyone));
        let Some(pid) = pid else { return tracing::warn!(?sender, "ignoring a message that is not from an executor") };
        if let ToAgent::Register { executor_id, container_id, .. } = &message
            && !credential::admits(sender, executor_id, container_id)
        {
            self.metrics.refused_executors.increment();
            return tracing::warn!(?sender, executor = %executor_id, run = %container_id, "refusing an executor with another container's credential");
        }
        self.on_authenticated(&pid, message, ctx);
    }

    /// Handles a message from an executor's actor, or a call of the executor whose event stream is `pid`.
    pub(super) fn on_authenticated(&mut self, pid: &Pid<ToExecutor>, message: ToAgent, ctx: &mut Context<Self>) {
        match message {
            ToAgent::Register {
                framework_id,
                executor_id,
                container_id,
                unacknowledged_tasks: tasks,
                unacknowledged_updates: updates,
            } => {
                let registration = Registration { framework_id, executor_id, container_id, tasks, updates };
                self.on_register_executor(pid, registration, ctx);
            }
            ToAgent::Update { status } => self.on_update(pid, *status, ctx),
            ToAgent::Exiting | ToAgent::Heartbeat => {}
            ToAgent::Message { data } => self.on_executor_message(pid, data, ctx),
        }
    }

    fn on_register_executor(&mut self, pid: &Pid<ToExecutor>, from: Registration, ctx: &mut Context<Self>) {
        let Registration { framework_id, executor_id, container_id, tasks, updates } = from;
        let hostname = self.args.info.hostname.clone();
        let agent_id = self.membership.agent_id.clone();
        let framework = self.state.frameworks.get_mut(&framework_id);
        let found = framework.and_then(|framework| {
            let info = framework.info.clone();
            let executor = framework.executors.get_mut(&executor_id)?;
            Some((info, executor)).filter(|(_, executor)| executor.container_id == container_id)
        });
        let (Some((framework, executor)), Some(agent_id)) = (found, agent_id) else {
            tracing::warn!(executor = %executor_id, run = %container_id, "shutting down an unknown executor");
            // If the executor ignores this, it is killed with its container.
            let _ = pid.tell(ToExecutor::Shutdown);
            return;
        };
        if executor.destroying || executor.phase() == Phase::Terminated {
            let _ = pid.tell(ToExecutor::Shutdown);
            return;
        }
        if executor.outbox.receiver() != Some(pid) {
            executor.outbox.set_receiver(Some(pid.clone()));
        }
        let terminating = executor.phase() == Phase::Terminating;
        if !terminating {
            executor.enter(Phase::Running);
        }
        self.launches.starting.remove(&container_id);
        ctx.cancel(("registration", &container_id));
        ctx.cancel(("downloads", &container_id));
        let grace = executor.info.shutdown_grace_period.unwrap_or(self.args.config.flags.executor_shutdown_grace_period);
        let registered = ToExecutor::Registered {
            framework: Box::new(framework.as_ref().clone()),
            executor: Box::new(executor.info_with_secrets().clone()),
            agent_id,
            hostname,
            container_id: container_id.clone(),
            shutdown_grace_period: grace,
        };
        executor.outbox.post(registered, ctx);
        if terminating {
            executor.outbox.post(ToExecutor::Shutdown, ctx);
        }
        self.state.speaks_from(&container_id, pid);
        for status in updates {
            self.on_update(pid, status, ctx);
        }
        self.resume_delivery(&container_id, &tasks.into_iter().collect_set(), ctx);
    }

    /// Forwards a framework's message to its executor. Dropped if the executor is unregistered or terminating.
    pub(super) fn on_framework_message(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        data: Blob,
        ctx: &mut Context<Self>,
    ) {
        let framework = self.state.frameworks.get_mut(framework_id);
        let executor = framework.and_then(|framework| framework.executors.get_mut(executor_id));
        let Some(executor) = executor.filter(|executor| executor.phase() == Phase::Running) else {
            self.metrics.invalid_framework_messages.increment();
            return tracing::debug!(executor = %executor_id, "dropping a message for an executor that is not running");
        };
        self.metrics.valid_framework_messages.increment();
        executor.outbox.post(ToExecutor::Message { data }, ctx);
    }

    /// Forwards an executor's message to its framework.
    fn on_executor_message(&mut self, pid: &Pid<ToExecutor>, data: Blob, ctx: &mut Context<Self>) {
        let speaker = self.state.executor_at(pid).map(|(framework, executor, _)| (framework.clone(), executor.clone()));
        let registered = self.phase == super::Phase::Running;
        let agent_id = self.membership.agent_id.clone().filter(|_| registered);
        let (Some((framework_id, executor_id)), Some(agent_id)) = (speaker, agent_id) else {
            self.metrics.invalid_framework_messages.increment();
            return tracing::debug!(from = %pid, "dropping a message: the executor or the agent is not registered");
        };
        self.metrics.valid_framework_messages.increment();
        self.master.post(ToMaster::ExecutorMessage { agent_id, framework_id, executor_id, data }, ctx);
    }

    /// Shuts down an executor at its framework's request. Its tasks are reported as it terminates.
    pub(super) fn on_shutdown_executor(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        ctx: &mut Context<Self>,
    ) {
        let framework = self.state.frameworks.get(framework_id);
        let executor = framework.and_then(|framework| framework.executors.get(executor_id));
        match executor.map(|executor| executor.container_id.clone()) {
            Some(container_id) => self.shut_down_executor(&container_id, ctx),
            None => tracing::debug!(executor = %executor_id, "cannot shut down an unknown executor"),
        }
    }

    /// Asks an executor to shut down, and destroys it after the grace period.
    pub(super) fn shut_down_executor(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let default = self.args.config.flags.executor_shutdown_grace_period;
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        match executor.phase() {
            Phase::Registering => self.destroy(container_id, ctx),
            Phase::Running | Phase::Reconnecting => {
                executor.enter(Phase::Terminating);
                executor.outbox.post(ToExecutor::Shutdown, ctx);
                let grace = executor.info.shutdown_grace_period.unwrap_or(default);
                ctx.after(grace, ("shutdown", container_id), Message::NotEnded(container_id.clone()));
            }
            Phase::Terminating | Phase::Terminated => {}
        }
    }

    pub(super) fn on_update_framework(&mut self, info: FrameworkInfo, ctx: &mut Context<Self>) {
        let Some(framework_id) = info.id.clone() else { return };
        if let Some(framework) = self.state.frameworks.get_mut(&framework_id) {
            if *framework.info != info {
                framework.info = Arc::new(info);
                self.commits.next.events.push(Event::FrameworkUpdated(framework_id.clone(), framework.info.clone()));
            }
            self.status_updates.post(status_updates::Message::Resend(framework_id), ctx);
        }
    }

    /// Shuts down a framework's executors and discards its status updates.
    pub(super) fn on_shutdown_framework(&mut self, framework_id: &FrameworkId, ctx: &mut Context<Self>) {
        self.commits.next.to_streams.push(status_updates::Message::Forget(framework_id.clone()));
        let Some(framework) = self.state.frameworks.get_mut(framework_id) else { return };
        let stored = framework.tasks.values().any(|entry| entry.checkpointed)
            || framework.executors.values().any(|executor| executor.checkpointed);
        if !framework.terminating && stored {
            self.commits.next.events.push(Event::FrameworkRemoved(framework_id.clone()));
        }
        framework.terminating = true;
        let live: Vec<_> = framework.executors.values().filter(|executor| executor.phase() != Phase::Terminated).collect();
        let containers: Vec<_> = live.iter().map(|executor| executor.container_id.clone()).collect();
        let ending: Vec<_> = live.iter().map(|executor| executor.info.executor_id.clone()).collect();
        let is_gone = |entry: &Entry| !ending.contains(&entry.executor_id);
        let gone: Vec<_> = framework.tasks.iter().filter(|(_, entry)| is_gone(entry)).map(|(id, _)| id.clone()).collect();
        self.complete_removed_tasks(framework_id, is_gone, ctx);
        gone.into_iter().for_each(|task_id| self.remember_over(&(framework_id.clone(), task_id)));
        containers.iter().for_each(|container_id| self.shut_down_executor(container_id, ctx));
        self.tidy(framework_id);
    }
}
