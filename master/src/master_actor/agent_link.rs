//! The link to one agent. It keeps the messages of all protocols in order, so a launch follows the creation of its volume.

use std::collections::VecDeque;

use libprocess::prelude::*;
use libprocess::{CapacityNotice, Outbox};
use mesos_access::secrets::messages as secrets;
use mesos_access::shares::{Slot, Slots};
use mesos_protocol::ids::{AgentId, FrameworkId};
use mesos_protocol::messages::{executors, master_agent, operations};

use super::{Leader, Message};

/// An agent with more queued messages is disconnected.
const MAX_QUEUED: usize = 20_000;
/// The parts of the queue that frameworks can fill. The rest is for the master's own messages.
const MAX_FRAMEWORK_MESSAGES: usize = 5_000;
const MAX_TASK_MESSAGES: usize = 10_000;

pub(super) enum Outgoing {
    Base(master_agent::ToAgent),
    Operations(operations::ToAgent),
    Executors(executors::ToAgent),
    Secrets(secrets::ToAgent),
}

impl Outgoing {
    /// The framework whose call has caused the message. The protocol tolerates the loss of all such messages.
    pub(super) fn framework(&self) -> Option<&FrameworkId> {
        match self {
            Outgoing::Base(message) => framework_of_base(message),
            Outgoing::Executors(message) => framework_of_executor(message),
            Outgoing::Secrets(secrets::ToAgent::Launch { launch, .. }) => match launch {
                secrets::Launch::Command(message) => framework_of_base(message),
                secrets::Launch::Executor(message) => framework_of_executor(message),
            },
            Outgoing::Secrets(_) | Outgoing::Operations(_) => None,
        }
    }
}

fn framework_of_base(message: &master_agent::ToAgent) -> Option<&FrameworkId> {
    use master_agent::ToAgent;
    match message {
        ToAgent::RunTask { framework, .. } | ToAgent::UpdateFramework { framework, .. } => framework.id.as_ref(),
        ToAgent::KillTask { framework_id, .. }
        | ToAgent::Acknowledge { framework_id, .. }
        | ToAgent::FrameworkMessage { framework_id, .. }
        | ToAgent::ShutdownExecutor { framework_id, .. } => Some(framework_id),
        _ => None,
    }
}

fn framework_of_executor(message: &executors::ToAgent) -> Option<&FrameworkId> {
    match message {
        executors::ToAgent::Launch { launch, .. } => launch.framework.id.as_ref(),
        _ => None,
    }
}

/// The messages behind the one that an outbox is sending.
struct Backlog {
    queue: VecDeque<(Outgoing, Option<Slot>)>,
    /// These have their own limit, so that they cannot displace their framework's launches.
    framework_messages: Slots,
    /// Launches, kills, acknowledgements and the like.
    task_messages: Slots,
}

impl Backlog {
    fn new() -> Backlog {
        Backlog {
            queue: VecDeque::new(),
            framework_messages: Slots::new("queued framework messages", MAX_FRAMEWORK_MESSAGES),
            task_messages: Slots::new("queued messages about tasks", MAX_TASK_MESSAGES),
        }
    }

    /// Returns false if the queue has overflowed. A message beyond its sender's share is dropped instead.
    fn push(&mut self, message: Outgoing, sender: Option<&str>) -> bool {
        let slots = match message {
            Outgoing::Base(master_agent::ToAgent::FrameworkMessage { .. }) => &self.framework_messages,
            _ => &self.task_messages,
        };
        let slot = match sender.map(|sender| slots.take_for(Some(sender), 1)).transpose() {
            Ok(slot) => slot,
            Err(why) => {
                tracing::debug!(why, "dropping a framework's message for a slow agent");
                return true;
            }
        };
        if self.queue.len() >= MAX_QUEUED {
            return false;
        }
        self.queue.push_back((message, slot));
        true
    }

    fn pop(&mut self) -> Option<Outgoing> {
        self.queue.pop_front().map(|(message, _slot)| message)
    }
}

pub(super) struct AgentLink {
    pub(super) address: Address,
    pub(super) monitor: u64,
    backlog: Backlog,
    base: Outbox<Leader, master_agent::ToAgent>,
    operations: Outbox<Leader, operations::ToAgent>,
    executors: Outbox<Leader, executors::ToAgent>,
    secrets: Outbox<Leader, secrets::ToAgent>,
}

impl AgentLink {
    pub(super) fn new(id: AgentId, address: Address, ctx: &mut Context<Leader>) -> AgentLink {
        let (node, resume) = (ctx.node(), move |notice| Message::AgentCapacity(id.clone(), notice));
        let pid: Pid<master_agent::ToAgent> = node.pid(&address);
        AgentLink {
            monitor: ctx.monitor(&pid),
            backlog: Backlog::new(),
            base: Outbox::new(0, resume.clone()).to(pid),
            executors: Outbox::new(0, resume.clone()).to(node.pid(&address)),
            secrets: Outbox::new(0, resume.clone()).to(node.pid(&address)),
            operations: Outbox::new(0, resume).to(node.pid(&address)),
            address,
        }
    }

    /// Returns the monitor, which it has removed.
    pub(super) fn end(self, ctx: &mut Context<Leader>) -> u64 {
        if let Some(pid) = self.base.receiver() {
            ctx.demonitor(pid, self.monitor);
        }
        self.monitor
    }

    pub(super) fn is_idle(&self) -> bool {
        self.base.is_empty() && self.operations.is_empty() && self.executors.is_empty() && self.secrets.is_empty()
    }

    /// Returns the agent's address if the message was dropped. A message with a `sender` counts towards that one's share.
    pub(super) fn tell(&mut self, message: Outgoing, sender: Option<&str>, ctx: &mut Context<Leader>) -> Option<Address> {
        let accepted = match message {
            message if !self.is_idle() => self.backlog.push(message, sender),
            Outgoing::Base(message) => self.base.post(message, ctx),
            Outgoing::Operations(message) => self.operations.post(message, ctx),
            Outgoing::Executors(message) => self.executors.post(message, ctx),
            Outgoing::Secrets(message) => self.secrets.post(message, ctx),
        };
        (!accepted).then(|| self.address.clone())
    }

    pub(super) fn resume(&mut self, notice: CapacityNotice, ctx: &mut Context<Leader>) {
        // Only one outbox is waiting.
        self.base.resume(notice, ctx);
        self.operations.resume(notice, ctx);
        self.executors.resume(notice, ctx);
        self.secrets.resume(notice, ctx);
        while self.is_idle()
            && let Some(message) = self.backlog.pop()
        {
            // The monitor reports an agent that is gone.
            self.tell(message, None, ctx);
        }
    }
}

#[cfg(test)]
mod tests {
    use mesos_protocol::ids::{ExecutorId, TaskId};

    use super::*;

    /// Returns the number of messages that were queued.
    fn flood(backlog: &mut Backlog, sender: &str, message: &master_agent::ToAgent) -> usize {
        let before = backlog.queue.len();
        for _ in 0..MAX_QUEUED {
            let message = Outgoing::Base(message.clone());
            assert!(message.framework().is_some());
            assert!(backlog.push(message, Some(sender)));
        }
        backlog.queue.len() - before
    }

    #[test]
    fn frameworks_cannot_overflow_the_backlog() {
        let (term, framework_id) = (Default::default(), FrameworkId::new("framework").unwrap());
        let data = master_agent::ToAgent::FrameworkMessage {
            term,
            framework_id: framework_id.clone(),
            executor_id: ExecutorId::new("executor").unwrap(),
            data: Default::default(),
        };
        let kill =
            master_agent::ToAgent::KillTask { term, framework_id, task_id: TaskId::new("task").unwrap(), kill_policy: None };
        let mut backlog = Backlog::new();
        assert_eq!(["greedy", "other"].map(|sender| flood(&mut backlog, sender, &data)), [4375, 546]);
        assert_eq!(["greedy", "other"].map(|sender| flood(&mut backlog, sender, &kill)), [8750, 1093]);
        assert!(backlog.push(Outgoing::Base(master_agent::ToAgent::Ping { term, seq: 1, connected: true }), None));
    }
}
