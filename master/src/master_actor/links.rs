//! Connections to agents and frameworks: outboxes, incoming messages and disconnection.

use std::collections::BTreeMap;

use libprocess::prelude::*;
use libprocess::{CapacityNotice, Outbox, collections::LookupMap};
use mesos_allocator::InverseAnswer;
use mesos_protocol::constraints::OfferConstraints;
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::ids::{AgentId, FrameworkId};
use mesos_protocol::messages::{executors, master_agent, master_scheduler};
use mesos_protocol::operation::Tracked;

use super::agent_link::{AgentLink, Outgoing};
use super::{Leader, Message, enrolled};
use crate::access::framework_ids::Authentication;
use crate::master::Returning;
use crate::state::IdMap;

/// High-water mark of a framework's queue. Above it, reconciliation pauses and executors' messages are dropped.
const CROWDED: usize = 5_000;

/// A framework with more queued events is disconnected. Many tasks or agents can change at once, with an event for each.
const QUEUED_MAX: usize = 2_000_000;

/// A framework's queue above [`CROWDED`].
#[derive(Default)]
struct Backlog {
    /// Nothing was read since the last heartbeat.
    stalled: bool,
}

/// The outboxes of all connected peers.
#[derive(Default)]
pub(super) struct Links {
    agents: IdMap<AgentId, AgentLink>,
    frameworks: IdMap<FrameworkId, Link<master_scheduler::ToScheduler>>,
    /// Frameworks whose outboxes are above the high-water mark. Updated on each enqueue and dequeue.
    crowded: BTreeMap<FrameworkId, Backlog>,
    /// The monitored peers, by monitor reference.
    monitors: LookupMap<u64, Peer>,
}

#[derive(Clone)]
enum Peer {
    Agent(AgentId, Address),
    Framework(FrameworkId, Address),
}

struct Link<M: 'static> {
    address: Address,
    monitor: u64,
    outbox: Outbox<Leader, M>,
}

impl<M: Wire + std::fmt::Debug + Send> Link<M> {
    fn new(
        address: Address,
        bound: usize,
        notice: impl Fn(CapacityNotice) -> Message + Send + Sync + 'static,
        ctx: &mut Context<Leader>,
    ) -> Link<M> {
        let pid: Pid<M> = ctx.node().pid(&address);
        let monitor = ctx.monitor(&pid);
        Link { address, monitor, outbox: Outbox::new(bound, notice).to(pid) }
    }

    fn end(self, ctx: &mut Context<Leader>) -> u64 {
        if let Some(pid) = self.outbox.receiver() {
            ctx.demonitor(pid, self.monitor);
        }
        self.monitor
    }

    fn is_crowded(&mut self) -> bool {
        self.outbox.waiting().len() >= CROWDED
    }

    /// The address, if the message was dropped.
    fn tell(&mut self, message: M, ctx: &mut Context<Leader>) -> Option<Address> {
        (!self.outbox.post(message, ctx)).then(|| self.address.clone())
    }
}

impl Links {
    pub(super) fn connect_agent(&mut self, id: AgentId, address: Address, ctx: &mut Context<Leader>) {
        if self.agents.get(&id).is_some_and(|link| link.address == address) {
            return;
        }
        self.disconnect_agent(&id, ctx);
        let link = AgentLink::new(id.clone(), address.clone(), ctx);
        self.monitors.insert(link.monitor, Peer::Agent(id.clone(), address));
        self.agents.insert(id, link);
    }

    pub(super) fn disconnect_agent(&mut self, id: &AgentId, ctx: &mut Context<Leader>) {
        if let Some(link) = self.agents.swap_remove(id) {
            self.monitors.remove(&link.end(ctx));
        }
    }

    pub(super) fn connect_framework(&mut self, id: FrameworkId, address: Address, ctx: &mut Context<Leader>) {
        if self.frameworks.get(&id).is_some_and(|link| link.address == address) {
            return;
        }
        self.disconnect_framework(&id, ctx);
        let notice = id.clone();
        let link =
            Link::new(address.clone(), QUEUED_MAX, move |answer| Message::FrameworkCapacity(notice.clone(), answer), ctx);
        self.monitors.insert(link.monitor, Peer::Framework(id.clone(), address));
        self.frameworks.insert(id, link);
    }

    pub(super) fn disconnect_framework(&mut self, id: &FrameworkId, ctx: &mut Context<Leader>) {
        self.crowded.remove(id);
        if let Some(link) = self.frameworks.swap_remove(id) {
            self.monitors.remove(&link.end(ctx));
        }
    }

    /// Sends to an agent. Returns its address if the message was dropped, so that the caller can disconnect it.
    pub(super) fn tell_agent(
        &mut self,
        id: &AgentId,
        message: Outgoing,
        sender: Option<&str>,
        ctx: &mut Context<Leader>,
    ) -> Option<Address> {
        self.agents.get_mut(id)?.tell(message, sender, ctx)
    }

    /// Sends to a framework. Returns its address if the message was dropped, so that the caller can disconnect it.
    pub(super) fn tell_framework(
        &mut self,
        id: &FrameworkId,
        message: master_scheduler::ToScheduler,
        ctx: &mut Context<Leader>,
    ) -> Option<Address> {
        let link = self.frameworks.get_mut(id)?;
        let dropped = link.tell(message, ctx);
        if link.is_crowded() {
            self.crowded.entry(id.clone()).or_default();
        }
        dropped
    }

    /// Whether a framework's outbox has capacity for bulk sends. A framework without an outbox is sent nothing anyway.
    pub(super) fn takes_more(&self, id: &FrameworkId) -> bool {
        !self.crowded.contains_key(id)
    }

    /// The frameworks that have read nothing of their backlog since the last call.
    pub(super) fn stalled(&mut self) -> Vec<(FrameworkId, Address)> {
        let ids =
            self.crowded.iter_mut().filter_map(|(id, backlog)| std::mem::replace(&mut backlog.stalled, true).then_some(id));
        ids.filter_map(|id| Some((id.clone(), self.frameworks.get(id)?.address.clone()))).collect()
    }

    /// Whether all agent outboxes are empty. Scans all of them, so it is called only during shutdown.
    pub(super) fn agents_have_all(&self) -> bool {
        self.agents.values().all(AgentLink::is_idle)
    }

    pub(super) fn agent_has_capacity(&mut self, id: &AgentId, notice: CapacityNotice, ctx: &mut Context<Leader>) {
        if let Some(link) = self.agents.get_mut(id) {
            link.resume(notice, ctx);
        }
    }

    pub(super) fn framework_has_capacity(&mut self, id: &FrameworkId, notice: CapacityNotice, ctx: &mut Context<Leader>) {
        if let Some(link) = self.frameworks.get_mut(id) {
            link.outbox.resume(notice, ctx);
            if !link.is_crowded() {
                self.crowded.remove(id);
            } else if let Some(backlog) = self.crowded.get_mut(id) {
                backlog.stalled = false;
            }
        }
    }
}

impl Leader {
    /// Handles the exit of a peer or the loss of its node.
    pub(super) fn on_peer_ended(&mut self, reference: u64, notice: &ExitNotice) {
        let Some(peer) = self.links.monitors.remove(&reference) else { return };
        tracing::debug!(peer = %notice.pid, why = %notice.reason, "a peer ended");
        match peer {
            Peer::Agent(id, address) => self.master.on_agent_lost(&id, &address),
            Peer::Framework(id, address) if self.admission.throttle.defer_loss(&id, &address) => {}
            Peer::Framework(id, address) => self.master.on_framework_lost(&id, &address),
        }
    }

    pub(super) fn on_executors(&mut self, sender: &Sender, message: executors::ToMaster) {
        match (message, &sender.pid) {
            (executors::ToMaster::Reregister { registration, executors }, _) => {
                self.on_agent(sender, *registration, executors)
            }
            (executors::ToMaster::Exited { agent_id, run, status }, Some(from)) => {
                self.master.on_run_exited(&from.address(), agent_id, run, status)
            }
            _ => {}
        }
    }

    /// Handles an agent's message. `executors` come with a reregistration.
    pub(super) fn on_agent(
        &mut self,
        sender: &Sender,
        message: master_agent::ToMaster,
        executors: Vec<(executors::RunId, ExecutorInfo)>,
    ) {
        use master_agent::ToMaster;
        let Some(from) = sender.pid.as_ref().map(Pid::address) else { return };
        let master = &mut self.master;
        match message {
            // Agents retry and find the next master.
            ToMaster::Register { .. } | ToMaster::Reregister { .. } if master.closing => {}
            ToMaster::Register { info, version } => master.on_register(from, *info, version, sender.key_id()),
            ToMaster::Reregister { agent_id, cluster_id, info, version, tasks, frameworks } => {
                if let Err(why) = enrolled::check_agent(sender, &agent_id) {
                    return master.turn_away(from, why, false);
                }
                let (info, version) = (std::sync::Arc::new(*info), version.into());
                let agent = Returning { id: agent_id, from, info, version, tasks, frameworks, executors };
                master.on_reregister(agent, &cluster_id);
            }
            ToMaster::Pong { agent_id, seq, tasks } => master.on_pong(&from, &agent_id, seq, tasks),
            ToMaster::StatusUpdate { agent_id, update } => master.on_status_update(&from, &agent_id, *update),
            ToMaster::ExecutorExited { agent_id, framework_id, executor_id, status } => {
                master.on_executor_exited(&from, agent_id, &framework_id, executor_id, status);
            }
            ToMaster::Unregister { agent_id } => master.on_unregister(&from, &agent_id),
            ToMaster::ExecutorMessage { agent_id, framework_id, executor_id, data } => {
                master.on_executor_message(&from, agent_id, &framework_id, executor_id, data);
            }
            ToMaster::HeardTerm { cluster_id, term } => master.on_heard_term(&cluster_id, term),
        }
    }

    /// Dispatches a scheduler's message.
    pub(super) fn on_scheduler(&mut self, sender: &Sender, verified: bool, message: master_scheduler::ToMaster) {
        if let Some(pid) = &sender.pid {
            let holds_key = mesos_access::Caller::of_sender(sender, None).holds_key();
            self.on_scheduler_at(pid.address(), Authentication { holds_key, verified }, message);
        }
    }

    pub(super) fn on_scheduler_at(
        &mut self,
        from: Address,
        authentication: Authentication,
        message: master_scheduler::ToMaster,
    ) {
        use master_scheduler::ToMaster;
        self.audit_scheduler(&from, &message);
        let master = &mut self.master;
        match message {
            // Schedulers retry and find the next master.
            ToMaster::Subscribe { .. } | ToMaster::SubscribeConstrained { .. } if master.closing => {}
            ToMaster::Subscribe { info, suppressed_roles } => {
                master.on_subscribe(from, authentication, *info, suppressed_roles, &OfferConstraints::none());
            }
            ToMaster::Accept { framework_id, offer_ids, operations, filters } => {
                let operations = operations.into_iter().map(|operation| Tracked { id: None, operation }).collect();
                master.on_accept(&from, &framework_id, offer_ids, operations, filters);
            }
            ToMaster::Decline { framework_id, offer_ids, filters } => {
                master.on_decline(&from, &framework_id, offer_ids, filters);
            }
            ToMaster::Kill { framework_id, task_id, agent_id, kill_policy } => {
                master.on_kill(&from, framework_id, task_id, agent_id, kill_policy);
            }
            ToMaster::Acknowledge { framework_id, agent_id, task_id, uuid } => {
                master.on_acknowledge(&from, framework_id, &agent_id, task_id, uuid);
            }
            ToMaster::Reconcile { framework_id, tasks } => master.on_reconcile(&from, &framework_id, tasks),
            ToMaster::Revive { framework_id, roles } => master.on_revive(&from, &framework_id, roles),
            ToMaster::Suppress { framework_id, roles } => master.on_suppress(&from, &framework_id, roles),
            ToMaster::Teardown { framework_id } => master.on_teardown(&from, &framework_id),
            // Liveness is tracked per node, so there is nothing to do.
            ToMaster::Heartbeat { .. } => {}
            ToMaster::SubscribeConstrained { info, suppressed_roles, constraints } => {
                master.on_subscribe(from, authentication, *info, suppressed_roles, &constraints);
            }
            ToMaster::UpdateFramework { info, suppressed_roles, constraints } => {
                master.on_update_framework(&from, *info, suppressed_roles, &constraints);
            }
            ToMaster::AcceptTracked { framework_id, offer_ids, operations, filters } => {
                master.on_accept(&from, &framework_id, offer_ids, operations, filters);
            }
            ToMaster::Shutdown { framework_id, executor_id, agent_id } => {
                master.on_shutdown_executor(&from, framework_id, executor_id, &agent_id);
            }
            ToMaster::Message { framework_id, agent_id, executor_id, data } => {
                master.on_framework_message(&from, framework_id, &agent_id, executor_id, data);
            }
            ToMaster::Request { framework_id, requests } => master.on_request(&from, &framework_id, requests),
            ToMaster::AcceptInverseOffers { framework_id, offer_ids, filters } => {
                master.on_inverse_answer(&from, &framework_id, &offer_ids, InverseAnswer::Accept, filters);
            }
            ToMaster::DeclineInverseOffers { framework_id, offer_ids, filters } => {
                master.on_inverse_answer(&from, &framework_id, &offer_ids, InverseAnswer::Decline, filters);
            }
            ToMaster::AcknowledgeOperation { framework_id, agent_id, operation_id, uuid, .. } => {
                master.on_acknowledge_operation(&from, &framework_id, &agent_id, &operation_id, uuid);
            }
            ToMaster::ReconcileOperations { framework_id, operations } => {
                master.on_reconcile_operations(&from, &framework_id, operations);
            }
            ToMaster::Holds { framework_id, offer_ids } => master.on_holds(&from, &framework_id, offer_ids),
            ToMaster::HeardTerm { cluster_id, term } => master.on_heard_term(&cluster_id, term),
        }
    }
}
