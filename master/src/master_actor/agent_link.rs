//! The link to one agent. It keeps the messages of all protocols in order, so a launch follows the creation of its volume.

use std::collections::VecDeque;

use libprocess::prelude::*;
use libprocess::{Outbox, Room};
use mesos_access::secrets::messages as secrets;
use mesos_access::shares::{Slot, Slots};
use mesos_protocol::ids::AgentId;
use mesos_protocol::messages::{executors, master_agent, operations};

use super::{Leader, Message};

/// An agent with more queued messages is disconnected.
const MAX_QUEUED: usize = 10_000;

pub(super) enum Outgoing {
    Base(master_agent::ToAgent),
    Operations(operations::ToAgent),
    Executors(executors::ToAgent),
    Secrets(secrets::ToAgent),
}

/// The messages behind the one that an outbox is sending.
struct Backlog {
    queue: VecDeque<(Outgoing, Option<Slot>)>,
    /// A framework can send its executors any number of messages. They may fill half of the queue.
    framework_messages: Slots,
}

impl Backlog {
    fn new() -> Backlog {
        Backlog { queue: VecDeque::new(), framework_messages: Slots::new("queued framework messages", MAX_QUEUED / 2) }
    }

    /// Returns false if the queue has overflowed. A framework's message beyond its share is dropped instead, because its
    /// delivery is best-effort.
    fn push(&mut self, message: Outgoing) -> bool {
        let mut slot = None;
        if let Outgoing::Base(master_agent::ToAgent::FrameworkMessage { framework_id, .. }) = &message {
            match self.framework_messages.take_for(Some(framework_id.as_str()), 1) {
                Ok(taken) => slot = Some(taken),
                Err(why) => {
                    tracing::debug!(why, "dropping a framework's message for a slow agent");
                    return true;
                }
            }
        }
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
        let (node, resume) = (ctx.node(), move |room| Message::AgentRoom(id.clone(), room));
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

    /// Returns the agent's address if the message was dropped.
    pub(super) fn tell(&mut self, message: Outgoing, ctx: &mut Context<Leader>) -> Option<Address> {
        let accepted = match message {
            message if !self.is_idle() => self.backlog.push(message),
            Outgoing::Base(message) => self.base.post(message, ctx),
            Outgoing::Operations(message) => self.operations.post(message, ctx),
            Outgoing::Executors(message) => self.executors.post(message, ctx),
            Outgoing::Secrets(message) => self.secrets.post(message, ctx),
        };
        (!accepted).then(|| self.address.clone())
    }

    pub(super) fn resume(&mut self, room: Room, ctx: &mut Context<Leader>) {
        // Only one outbox is waiting.
        self.base.go_on(room, ctx);
        self.operations.go_on(room, ctx);
        self.executors.go_on(room, ctx);
        self.secrets.go_on(room, ctx);
        while self.is_idle()
            && let Some(message) = self.backlog.pop()
        {
            // The monitor reports an agent that is gone.
            self.tell(message, ctx);
        }
    }
}

#[cfg(test)]
mod tests {
    use mesos_protocol::ids::{ExecutorId, FrameworkId};

    use super::*;

    #[test]
    fn framework_messages_cannot_overflow_the_backlog() {
        let mut backlog = Backlog::new();
        let mut flood = |framework: &str| {
            let before = backlog.queue.len();
            for _ in 0..2 * MAX_QUEUED {
                assert!(backlog.push(Outgoing::Base(master_agent::ToAgent::FrameworkMessage {
                    term: Default::default(),
                    framework_id: FrameworkId::new(framework).unwrap(),
                    executor_id: ExecutorId::new("executor").unwrap(),
                    data: Default::default(),
                })));
            }
            backlog.queue.len() - before
        };
        assert_eq!([flood("greedy"), flood("other")], [4375, 546]);
    }
}
