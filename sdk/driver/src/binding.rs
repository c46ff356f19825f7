//! What a binding for another language needs beyond [`Driver`]'s methods. It is not a stable interface.

use libprocess::{Node, Pid};
use mesos_protocol::{
    constraints::OfferConstraints, framework::FrameworkInfo, ids::OfferId, messages::master_scheduler::ToMaster,
    operation::Tracked, roles::Role,
};

use crate::{Driver, desk::Call};

/// What a framework subscribes with.
#[derive(Clone, Debug)]
pub struct Subscription {
    /// The framework's description.
    pub info: FrameworkInfo,
    /// The roles that get no offers.
    pub suppressed: Vec<Role>,
    /// The agents that it wants offers from.
    pub constraints: OfferConstraints,
    /// Whether the driver subscribes again after it has lost the master.
    pub resubscribes: bool,
}

impl Subscription {
    /// A subscription for all offers, which the driver renews.
    pub fn of(info: FrameworkInfo) -> Subscription {
        Subscription { info, suppressed: Vec::new(), constraints: OfferConstraints::none(), resubscribes: true }
    }
}

/// Makes a call of the scheduler API, whatever framework id it names. The driver itself subscribes, acknowledges and sends
/// heartbeats, so those messages have no effect.
pub fn call(driver: &Driver, message: ToMaster) {
    let answer_inverse = |offer_ids: Vec<OfferId>, accept, filters| {
        for offer_id in offer_ids {
            driver.desk.call(Call::AnswerInverse { offer_id, accept, filters });
        }
    };
    let call = match message {
        ToMaster::Accept { offer_ids, operations, filters, .. } => {
            let operations = operations.into_iter().map(|operation| Tracked { id: None, operation }).collect();
            Call::Accept { offer_ids, operations, filters }
        }
        ToMaster::AcceptTracked { offer_ids, operations, filters, .. } => Call::Accept { offer_ids, operations, filters },
        ToMaster::Decline { offer_ids, filters, .. } => {
            for offer_id in offer_ids {
                driver.desk.call(Call::Decline { offer_id, filters });
            }
            return;
        }
        ToMaster::AcceptInverseOffers { offer_ids, filters, .. } => return answer_inverse(offer_ids, true, filters),
        ToMaster::DeclineInverseOffers { offer_ids, filters, .. } => return answer_inverse(offer_ids, false, filters),
        ToMaster::Kill { task_id, kill_policy, .. } => Call::Kill { task_id, kill_policy },
        ToMaster::Reconcile { tasks, .. } => Call::Reconcile { tasks },
        ToMaster::Revive { roles, .. } => Call::Revive { roles },
        ToMaster::Suppress { roles, .. } => Call::Suppress { roles },
        ToMaster::Teardown { .. } => Call::Teardown,
        ToMaster::UpdateFramework { info, suppressed_roles, constraints } => {
            Call::UpdateFramework { info, suppressed: suppressed_roles, constraints }
        }
        ToMaster::Shutdown { executor_id, agent_id, .. } => Call::Shutdown { agent_id, executor_id },
        ToMaster::Message { agent_id, executor_id, data, .. } => Call::Message { agent_id, executor_id, data },
        ToMaster::Request { requests, .. } => Call::Request { requests },
        ToMaster::ReconcileOperations { operations, .. } => Call::ReconcileOperations { operations },
        ToMaster::Subscribe { .. }
        | ToMaster::SubscribeConstrained { .. }
        | ToMaster::Acknowledge { .. }
        | ToMaster::AcknowledgeOperation { .. }
        | ToMaster::Heartbeat { .. }
        | ToMaster::Holds { .. }
        | ToMaster::HeardTerm { .. } => return,
    };
    driver.desk.call(call);
}

/// Declines the offers that the framework holds, and suppresses all its roles.
pub fn deactivate(driver: &Driver) {
    driver.desk.call(Call::Deactivate);
}

/// The master that the driver is subscribed to.
pub fn master(driver: &Driver) -> Option<Pid> {
    driver.desk.master.lock().clone()
}

/// Waits until the driver's actor has exited, as it does after a teardown.
pub async fn ended(driver: &Driver, node: &Node) {
    if let Some(actor) = driver.desk.driver.get() {
        node.wait_for_exit(actor).await;
    }
}
