//! The driver's state machine, without actors, clocks or I/O. `scheduler.rs` applies its effects.
//!
//! ```text
//!   from the master ─ on_message ──────────────┐             ┌ Say ─▶ master
//!   from the framework ─ on_call, on_handled ──┼─▶ Session ──┤ Show, Update ─▶ framework
//!   from the connection ─ on_lost ─────────────┘             └ GiveUp, Left ─▶ the driver's end
//! ```
//!
//! Invariants. An update is delivered once per framework incarnation and acknowledged only after it was handled. No update
//! of a task is delivered after a terminal one. Messages from an older term or another cluster are ignored.

mod over;
mod reconcile;

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::LookupMap;
use mesos_protocol::{
    constraints::OfferConstraints,
    framework::FrameworkInfo,
    ids::{AgentId, ClusterId, FrameworkId, OfferId, TaskId, Term, UpdateUuid},
    messages::master_scheduler::{ToMaster, ToScheduler},
    offer::Filters,
    operation::{Operation, OperationState, OperationStatus, Tracked},
    roles::Role,
    status::{Reason, Source, TaskState, TaskStatus},
    task::{KillPolicy, TaskInfo},
};

use crate::{cluster::Identity, desk::Call, event::Event, flags::Planted};
use over::Over;

/// Tasks per reconciliation request: far below the message size limit for any id length.
const ASKED_AT_ONCE: usize = 500;

/// Update uuids kept per task to detect late duplicates. Only a task's oldest unacknowledged update is in flight, so a
/// duplicate is at most a few behind.
const SEEN_MAX: usize = 32;

/// Maximum offers listed in a heartbeat, to stay far below the message size limit. A driver that holds more lists none.
const HELD_MAX: usize = 5_000;

/// A side effect for the actor to apply.
#[derive(Debug)]
pub(crate) enum Effect {
    /// Tell the master.
    Say(ToMaster),
    /// Tell the framework.
    Show(Event),
    /// Deliver a status update, with a receipt if the status has a uuid.
    Update(Box<TaskStatus>),
    /// The framework subscribed with this id.
    Subscribed(Identity),
    /// A fatal error: exit with this reason.
    GiveUp(String),
    /// Teardown is complete: exit.
    Left,
}

/// A non-terminal task.
#[derive(Debug)]
struct Known {
    agent_id: Option<AgentId>,
    state: TaskState,
    /// Updates that were handled, oldest first.
    seen: Vec<UpdateUuid>,
    /// The framework requested reconciliation of this task.
    asked: bool,
}

/// Whether `state` always precedes `known` in a task's lifecycle.
fn is_behind(state: TaskState, known: TaskState) -> bool {
    let order = [TaskState::Staging, TaskState::Starting, TaskState::Running];
    let place = |state| order.iter().position(|one| *one == state);
    place(state).zip(place(known)).is_some_and(|(state, known)| state < known)
}

/// A kill that is repeated until its task is terminal.
type Kill = (Option<AgentId>, Option<KillPolicy>);

/// The session of one framework incarnation.
#[derive(Debug)]
pub(crate) struct Session {
    info: FrameworkInfo,
    cluster_id: Option<ClusterId>,
    term: Option<Term>,
    subscribed: bool,
    /// A previous incarnation had this id, so there may be tasks unknown to this one.
    came_back: bool,
    leaving: bool,
    suppressed: BTreeSet<Role>,
    /// Which agents it wants offers from.
    constraints: OfferConstraints,
    /// The description and constraints of the last accepted subscription.
    admitted_as: Option<(FrameworkInfo, OfferConstraints)>,
    /// Roles revived since subscribing. Resent after the next subscription, in case the call was lost.
    revived: BTreeSet<Role>,
    offers: BTreeMap<OfferId, AgentId>,
    tasks: BTreeMap<TaskId, Known>,
    over: Over,
    /// Updates delivered but not yet handled.
    shown: LookupMap<UpdateUuid, (TaskId, AgentId)>,
    kills: BTreeMap<TaskId, Kill>,
    unanswered: BTreeMap<TaskId, reconcile::Unanswered>,
    /// Tasks whose terminal status came without a uuid and is not handled yet, with the acknowledgement that waits for that.
    unhandled_ends: LookupMap<TaskId, Option<(AgentId, UpdateUuid)>>,
    effects: Vec<Effect>,
    planted: Planted,
}

impl Session {
    pub(crate) fn new(info: FrameworkInfo, known: Option<Identity>) -> Session {
        let (framework_id, cluster_id) = known.map(|who| (who.framework_id, who.cluster_id)).unzip();
        let info = FrameworkInfo { id: framework_id.or_else(|| info.id.clone()), ..info };
        Session {
            cluster_id,
            term: None,
            subscribed: false,
            came_back: info.id.is_some(),
            leaving: false,
            suppressed: BTreeSet::new(),
            constraints: OfferConstraints::none(),
            admitted_as: None,
            revived: BTreeSet::new(),
            offers: BTreeMap::new(),
            tasks: BTreeMap::new(),
            over: Over::default(),
            shown: LookupMap::new(),
            kills: BTreeMap::new(),
            unanswered: BTreeMap::new(),
            unhandled_ends: LookupMap::new(),
            effects: Vec::new(),
            planted: Planted::default(),
            info,
        }
    }

    /// Sets what the first subscription asks for.
    pub(crate) fn restrict_offers(&mut self, suppressed: Vec<Role>, constraints: OfferConstraints) {
        self.suppressed = suppressed.into_iter().collect();
        self.constraints = constraints;
    }

    /// Enables a test's injected faults.
    pub(crate) fn plant(&mut self, planted: Planted) {
        self.planted = planted;
    }

    /// Takes the pending effects, in order.
    pub(crate) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscribed
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving
    }

    /// The number of non-terminal tasks.
    pub(crate) fn tasks(&self) -> usize {
        self.tasks.len()
    }

    /// Builds the subscription message.
    pub(crate) fn subscribe(&self) -> ToMaster {
        let (info, suppressed_roles) = (Box::new(self.info.clone()), self.suppressed.iter().cloned().collect());
        match self.constraints.is_empty() {
            true => ToMaster::Subscribe { info, suppressed_roles },
            false => {
                let constraints = Box::new(self.constraints.clone());
                ToMaster::SubscribeConstrained { info, suppressed_roles, constraints }
            }
        }
    }

    // --- from the master --------------------------------------------------------------------------------------------

    pub(crate) fn on_message(&mut self, message: ToScheduler) {
        let term = message.term();
        match message {
            ToScheduler::Subscribed { cluster_id, framework_id, .. } => self.on_subscribed(term, cluster_id, framework_id),
            ToScheduler::Error { message, .. } => self.on_error(term, message),
            // Ignore masters that the session is not subscribed to.
            _ if !self.subscribed || self.term != Some(term) => {}
            ToScheduler::Offers { offers, .. } => {
                self.offers.extend(offers.iter().map(|offer| (offer.id.clone(), offer.agent_id.clone())));
                self.effects.push(Effect::Show(Event::Offers(offers)));
            }
            ToScheduler::Rescind { offer_id, .. } => {
                if self.offers.remove(&offer_id).is_some() {
                    self.effects.push(Effect::Show(Event::Rescinded(offer_id)));
                }
            }
            ToScheduler::Update { status, .. } => self.on_update(status),
            ToScheduler::Failure { agent_id, executor_id, status, .. } => {
                self.effects.push(Effect::Show(Event::Failure { agent_id, executor_id, status }));
            }
            ToScheduler::Heartbeat { .. } => {}
            ToScheduler::Message { agent_id, executor_id, data, .. } => {
                self.effects.push(Effect::Show(Event::Message { agent_id, executor_id, data }));
            }
            ToScheduler::InverseOffers { offers, .. } => self.effects.push(Effect::Show(Event::InverseOffers(offers))),
            ToScheduler::RescindInverse { offer_id, .. } => {
                self.effects.push(Effect::Show(Event::InverseRescinded(offer_id)));
            }
            ToScheduler::OperationUpdate { status, .. } => self.on_operation_update(status),
            ToScheduler::Refused { call, why, .. } => self.on_refused(call, why),
        }
    }

    /// Updates with a uuid are resent until acknowledged. They only report the operation's state, so duplicates are
    /// harmless.
    fn on_operation_update(&mut self, status: Box<OperationStatus>) {
        if let (Some(uuid), Some(agent_id), Some(operation_id)) =
            (status.uuid, status.agent_id.clone(), status.operation_id.clone())
        {
            let provider_id = status.provider_id.clone();
            self.say(|framework_id| ToMaster::AcknowledgeOperation {
                framework_id,
                agent_id,
                provider_id,
                operation_id,
                uuid,
            });
        }
        self.effects.push(Effect::Show(Event::Operation(status)));
    }

    /// A rejected description would fail the next subscription and stop the framework, so revert to that of the last
    /// subscription.
    fn on_refused(&mut self, call: String, why: String) {
        if call == "UPDATE_FRAMEWORK"
            && let Some((info, constraints)) = self.admitted_as.clone()
        {
            self.suppressed.retain(|role| info.roles.contains(role));
            self.info = info;
            self.constraints = constraints;
        }
        self.effects.push(Effect::Show(Event::Refused { call, why }));
    }

    /// The reply to a master whose term is below the highest seen. Without it the driver would wait forever for an
    /// acceptable master.
    pub(crate) fn objection(&self, cluster_id: &ClusterId, term: Term) -> Option<ToMaster> {
        let heard = self.term.filter(|heard| !self.subscribed && term < *heard)?;
        let same = self.cluster_id.as_ref() == Some(cluster_id);
        same.then(|| ToMaster::HeardTerm { cluster_id: cluster_id.clone(), term: heard })
    }

    fn on_subscribed(&mut self, term: Term, cluster_id: ClusterId, framework_id: FrameworkId) {
        if let Some(known) = self.cluster_id.as_ref().filter(|known| **known != cluster_id) {
            let why = format!(
                "the master belongs to the cluster {cluster_id}, but this framework subscribed in the cluster {known} and its \
                 tasks are there; point --master at a master of that cluster, or restart the framework"
            );
            return self.give_up(why);
        }
        if self.term.is_some_and(|known| term < known) || (self.subscribed && self.term == Some(term)) {
            return;
        }
        if self.subscribed {
            self.on_lost();
        }
        self.subscribed = true;
        self.term = Some(term);
        self.cluster_id = Some(cluster_id.clone());
        self.info.id = Some(framework_id.clone());
        self.admitted_as = Some((self.info.clone(), self.constraints.clone()));
        let who = Identity { framework_id: framework_id.clone(), cluster_id: cluster_id.clone() };
        self.effects.push(Effect::Subscribed(who));
        if self.leaving {
            return self.effects.push(Effect::Say(ToMaster::Teardown { framework_id }));
        }
        self.effects.push(Effect::Show(Event::Subscribed { framework_id: framework_id.clone(), cluster_id }));
        let roles: Vec<Role> = std::mem::take(&mut self.revived).into_iter().collect();
        if !roles.is_empty() {
            self.effects.push(Effect::Say(ToMaster::Revive { framework_id, roles }));
        }
        self.expect_all_answers();
        self.repeat();
    }

    fn on_error(&mut self, term: Term, message: String) {
        if self.leaving {
            // Whatever the master objects to, it does not know the framework any more.
            self.effects.push(Effect::Left);
        } else if !self.subscribed || self.term.is_none_or(|known| term >= known) {
            self.give_up(message);
        }
    }

    fn give_up(&mut self, why: String) {
        self.subscribed = false;
        self.effects.push(Effect::Show(Event::Error(why.clone())));
        self.effects.push(Effect::GiveUp(why));
    }

    fn on_update(&mut self, status: Box<TaskStatus>) {
        if !self.accept_answer(&status) {
            return;
        }
        match self.worth_showing(&status) {
            Worth::Nothing => {}
            Worth::Acknowledging(agent_id, uuid) => self.acknowledge(status.task_id, agent_id, uuid),
            Worth::Showing => self.show(status),
        }
    }

    fn worth_showing(&self, status: &TaskStatus) -> Worth {
        let known = self.tasks.get(&status.task_id);
        let over = self.over.state(&status.task_id).is_some();
        if self.planted.shows_copies && status.uuid.is_some() {
            return Worth::Showing;
        }
        match (status.uuid, &status.agent_id) {
            (Some(uuid), _) if self.shown.contains_key(&uuid) => Worth::Nothing,
            (Some(uuid), Some(agent_id)) if over || known.is_some_and(|known| known.seen.contains(&uuid)) => {
                Worth::Acknowledging(agent_id.clone(), uuid)
            }
            (Some(_), _) if !over => Worth::Showing,
            // The reconciliation reply is stale: newer updates overtook it.
            (None, _) if known.is_some_and(|known| is_behind(status.state, known.state)) => Worth::Nothing,
            // Replies to the driver's own reconciliation mostly repeat the known state.
            (None, _) if !over && known.is_none_or(|known| known.asked || known.state != status.state) => Worth::Showing,
            _ => Worth::Nothing,
        }
    }

    /// Delivers an update that has new information.
    fn show(&mut self, mut status: Box<TaskStatus>) {
        let task_id = &status.task_id;
        match (status.uuid, &status.agent_id) {
            (Some(uuid), Some(agent_id)) => drop(self.shown.insert(uuid, (task_id.clone(), agent_id.clone()))),
            // There is no agent to acknowledge it to.
            (Some(_), None) => status.uuid = None,
            (None, _) => {}
        }
        if status.state.is_terminal() {
            self.tasks.remove(task_id);
            self.kills.remove(task_id);
            self.over.insert(task_id.clone(), status.state);
        } else {
            let known = self.tasks.entry(task_id.clone()).or_insert_with(|| Known::new(None));
            known.state = status.state;
            known.asked = false;
            known.agent_id = status.agent_id.clone().or(known.agent_id.take());
        }
        self.effects.push(Effect::Update(status));
    }

    fn acknowledge(&mut self, task_id: TaskId, agent_id: AgentId, uuid: UpdateUuid) {
        match self.unhandled_ends.get_mut(&task_id) {
            Some(waiting) => *waiting = Some((agent_id, uuid)),
            None => self.say(|framework_id| ToMaster::Acknowledge { framework_id, agent_id, task_id, uuid }),
        }
    }

    // --- from the connection ----------------------------------------------------------------------------------------

    /// The master is gone, or silent.
    pub(crate) fn on_lost(&mut self) {
        if std::mem::take(&mut self.subscribed) {
            self.offers.clear();
            self.effects.push(Effect::Show(Event::Disconnected));
        }
    }

    /// Resends kills and the reconciliation request, which may have been lost.
    pub(crate) fn repeat(&mut self) {
        self.repeat_kills();
        if self.came_back {
            self.ask(Vec::new());
        }
        let tasks: Vec<_> = self.tasks.iter().map(|(id, known)| (id.clone(), known.agent_id.clone())).collect();
        for some in tasks.chunks(ASKED_AT_ONCE) {
            self.ask(some.to_vec());
        }
    }

    fn repeat_kills(&mut self) {
        for (task_id, (agent_id, kill_policy)) in self.kills.clone() {
            self.say(|framework_id| ToMaster::Kill { framework_id, task_id, agent_id, kill_policy });
        }
    }

    fn ask(&mut self, tasks: Vec<(TaskId, Option<AgentId>)>) {
        self.say(|framework_id| ToMaster::Reconcile { framework_id, tasks });
    }

    /// Sends a heartbeat that lists the held offers, so that the master can rescind lost ones.
    pub(crate) fn heartbeat(&mut self) {
        if self.offers.len() > HELD_MAX {
            return self.say(|framework_id| ToMaster::Heartbeat { framework_id });
        }
        let offer_ids = self.offers.keys().cloned().collect();
        self.say(|framework_id| ToMaster::Holds { framework_id, offer_ids });
    }

    fn say(&mut self, message: impl FnOnce(FrameworkId) -> ToMaster) {
        if self.subscribed
            && let Some(id) = self.info.id.clone()
        {
            self.effects.push(Effect::Say(message(id)));
        }
    }

    // --- from the framework -----------------------------------------------------------------------------------------

    /// An update was handled.
    pub(crate) fn on_handled(&mut self, uuid: UpdateUuid) {
        let Some((task_id, agent_id)) = self.shown.remove(&uuid) else { return };
        if let Some(known) = self.tasks.get_mut(&task_id) {
            if known.seen.len() == SEEN_MAX {
                known.seen.remove(0);
            }
            known.seen.push(uuid);
        }
        self.acknowledge(task_id, agent_id, uuid);
    }

    /// A terminal status without a uuid was delivered. It replaces the agent's update, which must therefore stay
    /// unacknowledged until the framework has handled it.
    pub(crate) fn on_end_shown(&mut self, task_id: TaskId) {
        self.unhandled_ends.entry(task_id).or_default();
    }

    pub(crate) fn on_end_handled(&mut self, task_id: TaskId) {
        if let Some((agent_id, uuid)) = self.unhandled_ends.remove(&task_id).flatten() {
            self.acknowledge(task_id, agent_id, uuid);
        }
    }

    /// The framework dropped a terminal status without a uuid. The master is asked for it again.
    pub(crate) fn on_end_abandoned(&mut self, task_id: TaskId) {
        self.unhandled_ends.remove(&task_id);
        self.over.remove(&task_id);
        self.expect_answer(task_id, None);
    }

    /// An update did not reach the framework: it counts as undelivered, and will be resent.
    pub(crate) fn on_not_shown(&mut self, uuid: UpdateUuid) {
        let Some((task_id, agent_id)) = self.shown.remove(&uuid) else { return };
        if self.over.remove(&task_id) {
            self.tasks.insert(task_id, Known::new(Some(agent_id)));
        }
    }

    /// An offer did not reach the framework: it is declined in its name.
    pub(crate) fn on_not_offered(&mut self, offer_id: OfferId) {
        self.on_decline(offer_id, Filters::default());
    }

    pub(crate) fn on_call(&mut self, call: Call) {
        match call {
            Call::Accept { offer_ids, operations, filters } => self.on_accept(offer_ids, operations, filters),
            Call::Decline { offer_id, filters } => self.on_decline(offer_id, filters),
            Call::AnswerInverse { offer_id, accept, filters } => self.say(|framework_id| match accept {
                true => ToMaster::AcceptInverseOffers { framework_id, offer_ids: vec![offer_id], filters },
                false => ToMaster::DeclineInverseOffers { framework_id, offer_ids: vec![offer_id], filters },
            }),
            Call::Kill { task_id, kill_policy } => self.on_kill(task_id, kill_policy),
            Call::Reconcile { tasks } => self.on_reconcile(tasks),
            Call::Revive { roles } => self.on_revive(roles),
            Call::Suppress { roles } => self.on_suppress(roles),
            Call::Teardown => self.leave(),
            Call::Deactivate => self.on_deactivate(),
            Call::Message { agent_id, executor_id, data } => {
                self.say(|framework_id| ToMaster::Message { framework_id, agent_id, executor_id, data });
            }
            Call::Shutdown { agent_id, executor_id } => {
                self.say(|framework_id| ToMaster::Shutdown { framework_id, executor_id, agent_id });
            }
            Call::UpdateFramework { info, suppressed, constraints } => {
                self.on_update_framework(*info, suppressed, *constraints);
            }
            Call::Request { requests } => self.say(|framework_id| ToMaster::Request { framework_id, requests }),
            Call::ReconcileOperations { operations } => {
                self.say(|framework_id| ToMaster::ReconcileOperations { framework_id, operations });
            }
        }
    }

    /// Unset fields keep the values that the driver filled in at startup. While disconnected, the next subscription carries
    /// the change.
    fn on_update_framework(&mut self, info: FrameworkInfo, suppressed_roles: Vec<Role>, constraints: OfferConstraints) {
        let before = &self.info;
        let user = if info.user.is_empty() { before.user.clone() } else { info.user };
        let principal = info.principal.or_else(|| before.principal.clone());
        let hostname = info.hostname.or_else(|| before.hostname.clone());
        self.info = FrameworkInfo { id: before.id.clone(), user, principal, hostname, ..info };
        self.suppressed = suppressed_roles.iter().cloned().collect();
        self.constraints = constraints.clone();
        let (info, suppressed) = (Box::new(self.info.clone()), &self.suppressed);
        self.revived.retain(|role| info.roles.contains(role) && !suppressed.contains(role));
        self.say(|_| ToMaster::UpdateFramework { info, suppressed_roles, constraints: Box::new(constraints) });
    }

    fn on_accept(&mut self, offer_ids: Vec<OfferId>, operations: Vec<Tracked>, filters: Filters) {
        let valid = self.subscribed && offer_ids.iter().all(|id| self.offers.contains_key(id));
        if !valid {
            let (reason, why) = match self.subscribed {
                true => (Reason::InvalidOffers, "the offer was taken back before the task was launched on it"),
                false => (Reason::MasterDisconnected, "the driver has no master, so the offer is void"),
            };
            // The framework considers all of the offers answered, so the valid ones would be held for ever.
            for offer_id in offer_ids {
                self.on_decline(offer_id, Filters::none());
            }
            self.show_dropped(&operations, why);
            for task in launched(&operations) {
                self.drop_task(task, reason, why);
            }
            return;
        }
        for offer in &offer_ids {
            self.offers.remove(offer);
        }
        for task in launched(&operations) {
            self.over.remove(&task.task_id);
            self.tasks.insert(task.task_id.clone(), Known::new(Some(task.agent_id.clone())));
        }
        if operations.iter().any(|tracked| tracked.id.is_some()) {
            return self.say(|framework_id| ToMaster::AcceptTracked { framework_id, offer_ids, operations, filters });
        }
        let operations = operations.into_iter().map(|tracked| tracked.operation).collect();
        self.say(|framework_id| ToMaster::Accept { framework_id, offer_ids, operations, filters });
    }

    /// Reports operations that cannot be sent as dropped. Launches are reported through task updates.
    fn show_dropped(&mut self, operations: &[Tracked], why: &str) {
        let others = operations.iter().filter(|tracked| launched(std::slice::from_ref(tracked)).next().is_none());
        for id in others.filter_map(|tracked| tracked.id.clone()) {
            let status = OperationStatus::new(id, OperationState::Dropped).message(why);
            self.effects.push(Effect::Show(Event::Operation(Box::new(status))));
        }
    }

    /// A task that is never sent becomes terminal immediately, so killing it does not contact the master.
    fn drop_task(&mut self, task: &TaskInfo, reason: Reason, why: &str) {
        let state = if self.info.is_partition_aware() { TaskState::Dropped } else { TaskState::Lost };
        let status = TaskStatus::new(task.task_id.clone(), state, Source::Master);
        let status = status.reason(reason).message(why).agent(task.agent_id.clone());
        self.over.insert(task.task_id.clone(), state);
        self.effects.push(Effect::Update(Box::new(status)));
    }

    fn on_decline(&mut self, offer_id: OfferId, filters: Filters) {
        if self.offers.remove(&offer_id).is_some() {
            let offer_ids = vec![offer_id];
            self.say(|framework_id| ToMaster::Decline { framework_id, offer_ids, filters });
        }
    }

    fn on_kill(&mut self, task_id: TaskId, kill_policy: Option<KillPolicy>) {
        if self.over.state(&task_id).is_some() {
            return;
        }
        let agent_id = self.tasks.get(&task_id).and_then(|known| known.agent_id.clone());
        self.kills.insert(task_id.clone(), (agent_id.clone(), kill_policy));
        self.say(|framework_id| ToMaster::Kill { framework_id, task_id, agent_id, kill_policy });
    }

    fn on_reconcile(&mut self, tasks: Vec<(TaskId, Option<AgentId>)>) {
        if tasks.is_empty() {
            for known in self.tasks.values_mut() {
                known.asked = true;
            }
            return self.ask(tasks);
        }
        // The master may have forgotten a terminal task's state, so reply from the driver's record.
        let (over, open): (Vec<_>, Vec<_>) = tasks.into_iter().partition(|(task_id, _)| self.over.state(task_id).is_some());
        for (task_id, agent_id) in over {
            let Some(state) = self.over.state(&task_id) else { continue };
            let status = TaskStatus { agent_id, ..TaskStatus::new(task_id, state, Source::Master) };
            self.effects.push(Effect::Update(Box::new(status.reason(Reason::Reconciliation))));
        }
        for (task_id, agent_id) in &open {
            self.expect_answer(task_id.clone(), agent_id.clone());
            if let Some(known) = self.tasks.get_mut(task_id) {
                known.asked = true;
            }
        }
        for some in open.chunks(ASKED_AT_ONCE) {
            self.ask(some.to_vec());
        }
    }

    fn on_revive(&mut self, roles: Vec<Role>) {
        let roles = self.or_all(roles);
        self.suppressed.retain(|role| !roles.contains(role));
        self.revived.extend(roles.iter().cloned());
        self.say(|framework_id| ToMaster::Revive { framework_id, roles });
    }

    fn on_suppress(&mut self, roles: Vec<Role>) {
        let roles = self.or_all(roles);
        self.suppressed.extend(roles.iter().cloned());
        self.revived.retain(|role| !roles.contains(role));
        self.say(|framework_id| ToMaster::Suppress { framework_id, roles });
    }

    fn on_deactivate(&mut self) {
        self.on_suppress(Vec::new());
        let held: Vec<OfferId> = self.offers.keys().cloned().collect();
        for offer_id in held {
            self.on_decline(offer_id, Filters::none());
        }
    }

    fn or_all(&self, roles: Vec<Role>) -> Vec<Role> {
        if roles.is_empty() { self.info.roles.clone() } else { roles }
    }

    /// Tears down the framework.
    pub(crate) fn leave(&mut self) {
        self.leaving = true;
        match self.info.id {
            Some(_) => self.say(|framework_id| ToMaster::Teardown { framework_id }),
            None => self.effects.push(Effect::Left),
        }
    }
}

/// How to handle an update.
enum Worth {
    Nothing,
    Acknowledging(AgentId, UpdateUuid),
    Showing,
}

impl Known {
    fn new(agent_id: Option<AgentId>) -> Known {
        Known { agent_id, state: TaskState::Staging, seen: Vec::new(), asked: false }
    }
}

/// The tasks that operations launch.
fn launched(operations: &[Tracked]) -> impl Iterator<Item = &TaskInfo> {
    operations.iter().flat_map(|tracked| match &tracked.operation {
        Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. } => tasks.as_slice(),
        _ => &[],
    })
}

#[cfg(test)]
mod tests;
