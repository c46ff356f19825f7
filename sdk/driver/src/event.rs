//! What a framework receives from its cluster: [`Event`], and [`Update`], which acknowledges itself.

use std::{fmt, ops::Deref, sync::Arc};

use libprocess::{Incarnation, after_success};
use mesos_protocol::{
    ids::{AgentId, ClusterId, ExecutorId, FrameworkId, OfferId},
    offer::{InverseOffer, Offer},
    operation::OperationStatus,
    status::TaskStatus,
    values::Blob,
};

use crate::desk::{Desk, Handled};

/// A message from the cluster to a framework.
#[derive(Debug)]
pub enum Event {
    /// The framework is subscribed. This is the first event, and it recurs after each [`Event::Disconnected`].
    Subscribed {
        /// The framework's permanent id.
        framework_id: FrameworkId,
        /// The cluster's id.
        cluster_id: ClusterId,
    },
    /// The master was lost, and the driver is resubscribing. All offers are invalid; tasks keep running.
    Disconnected,
    /// Resource offers. Launch on, accept or decline each one.
    Offers(Vec<Offer>),
    /// An offer was rescinded.
    Rescinded(OfferId),
    /// A task status update.
    Update(Update),
    /// An executor exited, or an agent was lost. The affected tasks get their own updates.
    Failure {
        /// The agent.
        agent_id: Option<AgentId>,
        /// The executor, or `None` if the agent was lost.
        executor_id: Option<ExecutorId>,
        /// The executor's raw wait status.
        status: Option<i32>,
    },
    /// Opaque data from an executor.
    Message {
        /// The executor's agent.
        agent_id: AgentId,
        /// The sender.
        executor_id: ExecutorId,
        /// The payload.
        data: Blob,
    },
    /// The status of an operation that has an id. The driver acknowledges it.
    Operation(Box<OperationStatus>),
    /// Requests to vacate agents before maintenance. They are advisory.
    InverseOffers(Vec<InverseOffer>),
    /// An inverse offer was rescinded.
    InverseRescinded(OfferId),
    /// The master rejected a call, and nothing changed.
    Refused {
        /// The call's name in the scheduler API, such as `UPDATE_FRAMEWORK`.
        call: String,
        /// A human-readable reason.
        why: String,
    },
    /// A fatal error. The driver exits, and so does the framework unless it traps exits.
    Error(String),
}

/// A task status update. Dereferences to [`TaskStatus`].
///
/// It is acknowledged after the handler that drops it returns `Ok`. If that handler fails, the framework's next incarnation
/// receives it again. Keeping the value delays the acknowledgement, and so the task's next update.
pub struct Update {
    status: Box<TaskStatus>,
    receipt: Option<Receipt>,
}

impl Update {
    pub(crate) fn new(status: Box<TaskStatus>, receipt: Option<Receipt>) -> Update {
        Update { status, receipt }
    }

    /// Switches to explicit acknowledgement, so that another actor can commit the update first.
    pub fn defer(mut self) -> DeferredUpdate {
        let receipt = self.receipt.take();
        DeferredUpdate { update: self, receipt }
    }
}

impl Drop for Update {
    fn drop(&mut self) {
        if let Some(Receipt { status, framework, desk }) = self.receipt.take() {
            after_success(framework, move || desk.handled(status));
        }
    }
}

/// A status update that any actor can acknowledge. Dereferences to [`TaskStatus`].
///
/// If it is dropped unacknowledged, as when its actor fails, the framework receives it again.
#[must_use = "acknowledge it once its effect is committed"]
pub struct DeferredUpdate {
    update: Update,
    receipt: Option<Receipt>,
}

impl DeferredUpdate {
    /// Acknowledges the update, which releases the task's next one.
    pub fn acknowledge(mut self) {
        if let Some(receipt) = self.receipt.take() {
            receipt.desk.handled(receipt.status);
        }
    }
}

impl Drop for DeferredUpdate {
    fn drop(&mut self) {
        if let Some(receipt) = self.receipt.take() {
            receipt.desk.abandoned(receipt.status);
        }
    }
}

impl Deref for DeferredUpdate {
    type Target = TaskStatus;

    fn deref(&self) -> &TaskStatus {
        &self.update
    }
}

impl fmt::Debug for DeferredUpdate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.update, f)
    }
}

impl Deref for Update {
    type Target = TaskStatus;

    fn deref(&self) -> &TaskStatus {
        &self.status
    }
}

impl fmt::Debug for Update {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Update({} {}", self.status.task_id, self.status.state)?;
        if let Some(message) = &self.status.message {
            write!(f, ": {message}")?;
        }
        f.write_str(")")
    }
}

/// What is needed to tell the driver that an update was handled.
pub(crate) struct Receipt {
    pub(crate) status: Handled,
    pub(crate) framework: Incarnation,
    pub(crate) desk: Arc<Desk>,
}
