//! The values of secrets are kept only in memory, in `resolved` beside the description of a task or executor. The checkpoint,
//! the APIs and the master get the description without them.

use libprocess::prelude::*;
use mesos_access::secrets::{
    Values,
    messages::{Launch, ToAgent},
};
use mesos_protocol::{
    ids::ContainerId,
    status::{Reason, TaskState},
};

use super::{Agent, Message};

/// Turns a launch with secrets into an ordinary one and its values. Other messages have no values.
pub(super) fn unpack(message: Message) -> (Message, Values) {
    match message {
        Message::Secrets(sender, ToAgent::Launch { launch, values }) => match launch {
            Launch::Command(launch) => (Message::Master(sender, launch), values),
            Launch::Executor(launch) => (Message::Runs(sender, launch), values),
        },
        other => (other, Values::new()),
    }
}

pub(super) fn answer_probe(message: ToAgent) {
    if let ToAgent::Probe { reply } = message {
        reply.send(());
    }
}

impl Agent {
    /// Drops the tasks that a registering executor has not received, if their values went with the previous agent process.
    pub(super) fn drop_tasks_without_secrets(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let Some((framework_id, executor_id)) = self.state.containers.get(container_id).cloned() else { return };
        let Some(framework) = self.state.frameworks.get(&framework_id) else { return };
        let undelivered: Vec<_> = framework.tasks_in(&executor_id).filter(|entry| !entry.heard).collect();
        let mut dropped = Vec::new();
        for entry in &undelivered {
            let mut group = undelivered.iter().filter(|other| entry.group.is_some() && other.group == entry.group);
            if entry.has_lost_secrets || group.any(|other| other.has_lost_secrets) {
                dropped.push((framework_id.clone(), entry.task.task_id.clone()));
            }
        }
        if dropped.is_empty() {
            return;
        }
        // The framework may have other work for a custom executor.
        let is_built_in = framework.executors.get(&executor_id).is_some_and(|executor| !executor.is_custom());
        let is_unneeded = is_built_in && dropped.len() == framework.tasks_in(&executor_id).count();
        for key in dropped {
            let why = "The agent restarted before the task had received its secrets; launch it again";
            self.report(&key, TaskState::Dropped, Reason::AgentRestarted, why, ctx);
        }
        if is_unneeded {
            self.shut_down_executor(container_id, ctx);
        }
    }
}
