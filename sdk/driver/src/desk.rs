//! The call queue from a framework to its driver. Calls neither block nor get lost when the driver's mailbox is full. The
//! driver drains the queue after each message.

use std::{collections::VecDeque, sync::OnceLock};

use libprocess::Pid;
use mesos_protocol::{
    constraints::OfferConstraints,
    framework::FrameworkInfo,
    ids::{AgentId, ExecutorId, OfferId, TaskId, UpdateUuid},
    offer::{Filters, ResourceRequest},
    operation::{AskedOperation, Tracked},
    roles::Role,
    task::KillPolicy,
    values::Blob,
};
use parking_lot::Mutex;

use crate::scheduler::Message;

/// Capacity of the call queue. Replies to offers are bounded by the outstanding offers, and the driver drains the queue as
/// fast as a mailbox, so only a framework in an endless loop reaches it.
const CALLS_MAX: usize = 100_000;

/// What a framework asks its driver for.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Call {
    Accept { offer_ids: Vec<OfferId>, operations: Vec<Tracked>, filters: Filters },
    Decline { offer_id: OfferId, filters: Filters },
    AnswerInverse { offer_id: OfferId, accept: bool, filters: Filters },
    Kill { task_id: TaskId, kill_policy: Option<KillPolicy> },
    Reconcile { tasks: Vec<(TaskId, Option<AgentId>)> },
    Revive { roles: Vec<Role> },
    Suppress { roles: Vec<Role> },
    Teardown,
    Deactivate,
    Message { agent_id: AgentId, executor_id: ExecutorId, data: Blob },
    Shutdown { agent_id: AgentId, executor_id: ExecutorId },
    UpdateFramework { info: Box<FrameworkInfo>, suppressed: Vec<Role>, constraints: Box<OfferConstraints> },
    Request { requests: Vec<ResourceRequest> },
    ReconcileOperations { operations: Vec<AskedOperation> },
}

/// A status that the framework has handled.
#[derive(Clone, Debug)]
pub(crate) enum Handled {
    Update(UpdateUuid),
    /// A terminal status without a uuid.
    End(TaskId),
}

/// Work queued for the driver.
#[derive(Default, Debug)]
pub(crate) struct Work {
    pub(crate) calls: VecDeque<Call>,
    pub(crate) handled: Vec<Handled>,
    pub(crate) abandoned: Vec<Handled>,
}

/// The call queue between one framework incarnation and its driver.
#[derive(Default)]
pub(crate) struct Desk {
    work: Mutex<Work>,
    pub(crate) driver: OnceLock<Pid<Message>>,
    /// The master of the current subscription.
    pub(crate) master: Mutex<Option<Pid>>,
}

impl Desk {
    /// Sets the driver to wake. Called once, when the driver starts.
    pub(crate) fn sits(&self, driver: Pid<Message>) {
        let _ = self.driver.set(driver);
    }

    pub(crate) fn call(&self, call: Call) {
        self.put(|work| {
            if work.calls.len() < CALLS_MAX {
                work.calls.push_back(call);
            } else {
                tracing::error!(?call, "dropping a call: the driver already has {CALLS_MAX} queued");
            }
        });
    }

    pub(crate) fn handled(&self, handled: Handled) {
        self.put(|work| work.handled.push(handled));
    }

    pub(crate) fn abandoned(&self, status: Handled) {
        self.put(|work| work.abandoned.push(status));
    }

    pub(crate) fn take(&self) -> Work {
        std::mem::take(&mut *self.work.lock())
    }

    fn put(&self, add: impl FnOnce(&mut Work)) {
        add(&mut self.work.lock());
        // A full mailbox means that the driver is about to drain the queue anyway.
        if let Some(driver) = self.driver.get() {
            let _ = driver.tell(Message::Called);
        }
    }
}
