//! Messages between master and scheduler, the part of a framework that receives offers.

use std::time::Duration;

use libprocess_wire::Wire;
use serde::{Deserialize, Serialize};

use crate::constraints::OfferConstraints;
use crate::framework::FrameworkInfo;
use crate::ids::{
    AgentId, ClusterId, ExecutorId, FrameworkId, OfferId, OperationId, ResourceProviderId, TaskId, Term, UpdateUuid,
};
use crate::offer::{Filters, InverseOffer, Offer, ResourceRequest};
use crate::operation::{AskedOperation, Operation, OperationStatus, Tracked};
use crate::roles::Role;
use crate::status::TaskStatus;
use crate::task::KillPolicy;
use crate::values::Blob;

/// The start of a [`ToScheduler::Error`] whose framework id can never subscribe again. The text is that of Mesos, and
/// frameworks match it.
pub const FRAMEWORK_REMOVED: &str = "Framework has been removed";

/// A message from a scheduler to the master.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToMaster {
    /// Subscribes, or with an id resubscribes. Retried by the driver with backoff until it gets a reply.
    Subscribe {
        /// The framework's description.
        info: Box<FrameworkInfo>,
        /// The roles that start with offers suppressed.
        suppressed_roles: Vec<Role>,
    },
    /// Accepts offers and applies operations to them; without operations it declines them. Not sent again: if it is lost,
    /// the driver's next reconciliation reports the tasks as lost, and the offers are rescinded after the next `Holds`.
    Accept {
        /// The sending framework.
        framework_id: FrameworkId,
        /// Of one agent, and in one role.
        offer_ids: Vec<OfferId>,
        /// In this order.
        operations: Vec<Operation>,
        /// Filters for the unused resources.
        filters: Filters,
    },
    /// Declines offers. Not sent again: if it is lost, the offers are rescinded after the next `Holds`.
    Decline {
        /// The sending framework.
        framework_id: FrameworkId,
        /// Unknown ids are ignored.
        offer_ids: Vec<OfferId>,
        /// How long to filter the declined resources.
        filters: Filters,
    },
    /// Kills a task. Sent again by the driver after each resubscription, until the task is terminal.
    Kill {
        /// The sending framework.
        framework_id: FrameworkId,
        /// The task to kill.
        task_id: TaskId,
        /// Where it runs, if known.
        agent_id: Option<AgentId>,
        /// Overrides the task's kill policy.
        kill_policy: Option<KillPolicy>,
    },
    /// Acknowledges a status update. If it is lost, the agent resends the update and the driver only acknowledges the
    /// duplicate.
    Acknowledge {
        /// The sending framework.
        framework_id: FrameworkId,
        /// The agent that sent the update.
        agent_id: AgentId,
        /// The update's task.
        task_id: TaskId,
        /// The acknowledged update.
        uuid: UpdateUuid,
    },
    /// Requests the state of tasks; an empty list means all known tasks. Sent again by the driver after each re-subscription
    /// and every four minutes.
    Reconcile {
        /// The sending framework.
        framework_id: FrameworkId,
        /// The tasks, and where they run, if known.
        tasks: Vec<(TaskId, Option<AgentId>)>,
    },
    /// Resumes offers and clears decline filters. Sent again by the driver after each re-subscription.
    Revive {
        /// The sending framework.
        framework_id: FrameworkId,
        /// In these roles; all if there are none.
        roles: Vec<Role>,
    },
    /// Suppresses offers until `Revive`. Not retried: each subscription lists the suppressed roles, and a loss only causes
    /// an offer to decline.
    Suppress {
        /// The sending framework.
        framework_id: FrameworkId,
        /// In these roles; all if there are none.
        roles: Vec<Role>,
    },
    /// Removes the framework and kills its tasks. Retried by the driver until the master confirms; failing that, the
    /// failover timeout has the same effect.
    Teardown {
        /// The sending framework.
        framework_id: FrameworkId,
    },
    /// A liveness signal. Not retried: the next heartbeat follows.
    Heartbeat {
        /// The sending framework.
        framework_id: FrameworkId,
    },
    /// `Subscribe` with offer constraints. Retried by the driver with backoff until it gets a reply.
    SubscribeConstrained {
        /// The framework's description.
        info: Box<FrameworkInfo>,
        /// The roles that start with offers suppressed.
        suppressed_roles: Vec<Role>,
        /// The offer constraints.
        constraints: Box<OfferConstraints>,
    },
    /// Updates the framework's description; id, user, principal and checkpointing cannot change. Not retried: the next
    /// subscription carries the same description.
    UpdateFramework {
        /// The new description, with the id.
        info: Box<FrameworkInfo>,
        /// The suppressed roles. All others receive offers.
        suppressed_roles: Vec<Role>,
        /// Replaces the offer constraints.
        constraints: Box<OfferConstraints>,
    },
    /// As `Accept`, with operations that request status updates. Not sent again: if it is lost, the driver's next
    /// reconciliation reports the tasks as lost, asking with `ReconcileOperations` does so for operations, and the offers
    /// are rescinded after the next `Holds`.
    AcceptTracked {
        /// The sending framework.
        framework_id: FrameworkId,
        /// Of one agent, and in one role.
        offer_ids: Vec<OfferId>,
        /// In this order.
        operations: Vec<Tracked>,
        /// Filters for the unused resources.
        filters: Filters,
    },
    /// Shuts down an executor and its tasks. Not retried: the framework is notified of the exit, and otherwise repeats the
    /// call.
    Shutdown {
        /// The sending framework.
        framework_id: FrameworkId,
        /// The executor.
        executor_id: ExecutorId,
        /// The executor's agent.
        agent_id: AgentId,
    },
    /// An opaque message from a framework to its executor. Not retried: a sender that needs a reply must request one.
    Message {
        /// The sending framework.
        framework_id: FrameworkId,
        /// The executor's agent.
        agent_id: AgentId,
        /// The executor.
        executor_id: ExecutorId,
        /// The payload.
        data: Blob,
    },
    /// Requests resources. Not retried: the request is only logged.
    Request {
        /// The sending framework.
        framework_id: FrameworkId,
        /// The requested resources.
        requests: Vec<ResourceRequest>,
    },
    /// Accepts inverse offers. Not retried: the reply is not binding, and maintenance proceeds regardless.
    AcceptInverseOffers {
        /// The sending framework.
        framework_id: FrameworkId,
        /// Unknown ids are ignored.
        offer_ids: Vec<OfferId>,
        /// How long to filter further inverse offers.
        filters: Filters,
    },
    /// Declines inverse offers. Not retried: maintenance proceeds regardless.
    DeclineInverseOffers {
        /// The sending framework.
        framework_id: FrameworkId,
        /// Unknown ids are ignored.
        offer_ids: Vec<OfferId>,
        /// How long to filter further inverse offers.
        filters: Filters,
    },
    /// Acknowledges an operation status update. If it is lost, the update is resent and acknowledged again.
    AcknowledgeOperation {
        /// The sending framework.
        framework_id: FrameworkId,
        /// The agent that sent the update.
        agent_id: AgentId,
        /// The agent's provider that did the operation; absent: the agent itself.
        provider_id: Option<ResourceProviderId>,
        /// The update's operation.
        operation_id: OperationId,
        /// The acknowledged update.
        uuid: UpdateUuid,
    },
    /// Requests the state of operations; an empty list means all known ones. Not retried: the framework asks again if it
    /// gets no reply.
    ReconcileOperations {
        /// The sending framework.
        framework_id: FrameworkId,
        /// The operations to reconcile.
        operations: Vec<AskedOperation>,
    },
    /// A heartbeat that lists the offers held. The master rescinds unlisted offers made two heartbeat intervals earlier,
    /// because the offer or its reply was lost. It rescinds listed offers that it does not know again. Sent every heartbeat
    /// interval.
    Holds {
        /// The sending framework.
        framework_id: FrameworkId,
        /// All offers that are neither answered nor rescinded.
        offer_ids: Vec<OfferId>,
    },
    /// The driver has seen a higher term and ignores this master, whose registry is stale. The master moves above that term.
    /// Sent again for each subscription reply that the driver ignores.
    HeardTerm {
        /// Terms are comparable only within one cluster.
        cluster_id: ClusterId,
        /// The highest term seen.
        term: Term,
    },
}

impl Wire for ToMaster {
    const NAME: &'static str = "mesos.scheduler-to-master";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

/// A message from the master to a scheduler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToScheduler {
    /// Confirms the subscription. If it is lost, the driver subscribes again and gets the same answer.
    Subscribed {
        /// The master's term.
        term: Term,
        /// The master's cluster.
        cluster_id: ClusterId,
        /// The assigned id.
        framework_id: FrameworkId,
        /// Interval between the master's heartbeats: 15 s.
        heartbeat_interval: Duration,
    },
    /// Resources to use. Not sent again: if it is lost, the offers are rescinded after the next `Holds`, and come anew.
    Offers {
        /// The master's term.
        term: Term,
        /// Each of one agent and in one role.
        offers: Vec<Offer>,
    },
    /// Rescinds an offer. If it is lost, it comes again after the next `Holds`; until then, the tasks that use the offer are
    /// reported as lost.
    Rescind {
        /// The master's term.
        term: Term,
        /// The rescinded offer.
        offer_id: OfferId,
    },
    /// A task status update. With a uuid the agent sends it again until it is acknowledged; without, the driver's
    /// reconciliation brings the state again.
    Update {
        /// The master's term.
        term: Term,
        /// The status update.
        status: Box<TaskStatus>,
    },
    /// An executor ended, or, without one, an agent is gone. Not sent again: the tasks have updates of their own.
    Failure {
        /// The master's term.
        term: Term,
        /// The affected agent.
        agent_id: Option<AgentId>,
        /// Which executor ended; absent if the agent is gone.
        executor_id: Option<ExecutorId>,
        /// As returned by `wait`.
        status: Option<i32>,
    },
    /// A fatal error for the framework. If it is lost, the next subscription gets the same answer.
    Error {
        /// The master's term.
        term: Term,
        /// A human-readable explanation.
        message: String,
    },
    /// A liveness signal. Not retried: the next heartbeat follows.
    Heartbeat {
        /// The master's term.
        term: Term,
    },
    /// An opaque message from an executor to its framework. Not retried: a sender that needs a reply must request one.
    Message {
        /// The master's term.
        term: Term,
        /// The executor's agent.
        agent_id: AgentId,
        /// The executor.
        executor_id: ExecutorId,
        /// The payload.
        data: Blob,
    },
    /// Asks the framework to release resources on agents scheduled for maintenance. Not sent again: if it is lost, the
    /// inverse offers end with the connection or are rescinded, and come anew.
    InverseOffers {
        /// The master's term.
        term: Term,
        /// Each of one agent.
        offers: Vec<InverseOffer>,
    },
    /// Rescinds an inverse offer. If it is lost, a reply to that offer is ignored.
    RescindInverse {
        /// The master's term.
        term: Term,
        /// The rescinded offer.
        offer_id: OfferId,
    },
    /// An operation status update. With a uuid the agent sends it again until it is acknowledged; without, reconciliation
    /// recovers it.
    OperationUpdate {
        /// The master's term.
        term: Term,
        /// The status update.
        status: Box<OperationStatus>,
    },
    /// A call was rejected and had no effect. Not retried: if it is lost, the framework sees no result and repeats the call.
    Refused {
        /// The master's term.
        term: Term,
        /// Which call, by its name in the public API: `UPDATE_FRAMEWORK`.
        call: String,
        /// A human-readable explanation.
        why: String,
    },
}

impl Wire for ToScheduler {
    const NAME: &'static str = "mesos.master-to-scheduler";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

impl ToScheduler {
    /// The term of the master that sent it.
    pub const fn term(&self) -> Term {
        match self {
            ToScheduler::Subscribed { term, .. }
            | ToScheduler::Offers { term, .. }
            | ToScheduler::Rescind { term, .. }
            | ToScheduler::Update { term, .. }
            | ToScheduler::Failure { term, .. }
            | ToScheduler::Error { term, .. }
            | ToScheduler::Heartbeat { term }
            | ToScheduler::Message { term, .. }
            | ToScheduler::InverseOffers { term, .. }
            | ToScheduler::RescindInverse { term, .. }
            | ToScheduler::OperationUpdate { term, .. }
            | ToScheduler::Refused { term, .. } => *term,
        }
    }
}
