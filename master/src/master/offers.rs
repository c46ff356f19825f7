//! Creating, declining and rescinding offers.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

use libprocess::{Address, collections::Collect};
use mesos_protocol::attributes::Attribute;
use mesos_protocol::ids::{FrameworkId, OfferId};
use mesos_protocol::labels::FrameworkLabel;
use mesos_protocol::messages::master_scheduler::ToScheduler;
use mesos_protocol::offer::{Filters, Offer};
use mesos_protocol::resources::Resource;
use mesos_protocol::roles::Role;

use super::{Effect, Master, Timer, given};
use crate::allocator::{Allocation, Fact};
use crate::state;

/// Offers in one message at most, so that it stays small.
const OFFERS_AT_ONCE: usize = 200;

/// Offers that are made before other messages have their turn.
const OFFERS_PER_TURN: usize = 1000;

/// Why an offer is rescinded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rescind {
    /// Its agent is disconnected, unreachable, removed, or came back with other resources.
    AgentLost,
    /// Its framework is disconnected or removed.
    FrameworkGone,
    /// Its framework failed over or restarted, and does not know the offer.
    FailedOver,
    /// Its framework left the role.
    RoleLeft,
    /// It was not answered within `--offer_timeout`.
    Timeout,
    /// It was accepted together with incompatible or unknown offers.
    InvalidAccept,
    /// Its framework does not have it: it was lost on its way, or its answer was.
    NotThere,
    /// An operation, a quota or a weight needs its resources.
    Reallocation,
}

impl Rescind {
    /// Whether the framework may still think that it has the offer.
    fn is_told(self) -> bool {
        matches!(self, Rescind::AgentLost | Rescind::RoleLeft | Rescind::Timeout | Rescind::NotThere | Rescind::Reallocation)
    }
}

impl Master {
    /// Creates offers from an allocation. Resources that cannot be offered are recovered immediately.
    pub(crate) fn on_allocated(&mut self, mut allocation: Allocation) {
        if allocation.generation != self.generation || self.closing {
            return;
        }
        self.revoke(take(&mut allocation.victims), take(&mut allocation.consumed), allocation.seen);
        // `offer_some` pops from the end, and offers keep the allocator's order.
        allocation.allocated.reverse();
        self.unoffered = Some(allocation);
        self.offer_some();
    }

    /// Makes the next [`OFFERS_PER_TURN`] offers. The allocator does not decide again until none are left.
    pub(super) fn offer_some(&mut self) {
        let Some(mut allocation) = self.unoffered.take().filter(|_| !self.closing) else { return };
        let mut made: BTreeMap<FrameworkId, Vec<Offer>> = BTreeMap::new();
        for allocated in std::iter::from_fn(|| allocation.allocated.pop()).take(OFFERS_PER_TURN) {
            let (framework, agent) =
                (self.state.frameworks.get(&allocated.framework), self.state.agents.get(&allocated.agent));
            let told_later = framework.is_some_and(|framework| framework.fed_at > allocation.seen)
                || agent.is_some_and(|agent| agent.fed_at > allocation.seen);
            if told_later {
                // The allocation is for an earlier framework or agent with this id, and the allocator dropped it on removal.
                continue;
            }
            // An operation may have converted the resources since the allocator chose them.
            let changed = agent.filter(|agent| agent.operations.changed_at > allocation.seen);
            let is_free = changed
                .is_none_or(|agent| self.state.free_on(agent).contains(&allocated.resources.map(Resource::unallocated)));
            let barred = framework.zip(agent).filter(|(framework, agent)| !self.may_use_agent(&framework.info, agent));
            let filters = barred.map(|(_, agent)| self.barring_filters(agent));
            match (is_free && filters.is_none()).then(|| self.make_offer(&allocated)).flatten() {
                Some(offer) => made.entry(allocated.framework).or_default().push(offer),
                None => self.fact(Fact::Recovered {
                    framework: allocated.framework,
                    agent: allocated.agent,
                    resources: allocated.resources,
                    filters,
                    used: false,
                }),
            }
        }
        for (framework, offers) in made {
            self.send_offers(&framework, offers);
        }
        if !allocation.allocated.is_empty() {
            self.unoffered = Some(allocation);
            return self.effect(Effect::After(Timer::Allocation, Duration::ZERO));
        }
        self.taken = allocation.number;
        allocation.inverse_offers.into_iter().for_each(|offer| self.make_inverse_offer(offer.framework, offer.agent));
    }

    /// Lets other frameworks have the agent. One that has just registered may still be fetching the policy, so the time grows.
    fn barring_filters(&self, agent: &state::Agent) -> Filters {
        let age = self.moment.epoch.saturating_sub(agent.reregistered_at.unwrap_or(agent.registered_at));
        Filters::refuse(age.clamp(Duration::from_secs(1), Duration::from_secs(60)))
    }

    fn make_offer(&mut self, allocated: &mesos_allocator::Allocated) -> Option<Offer> {
        let connected = self.state.frameworks.get(&allocated.framework).filter(|framework| framework.connected);
        let framework = connected.filter(|framework| framework.info.roles.contains(&allocated.role))?;
        let agent = self.state.agents.get_hidden_mut(&allocated.agent).filter(|agent| agent.is_active())?;
        // The allocator may have decided before it learned of the exclusion.
        if agent.health.is_excluded() && !allocated.resources.iter().any(Resource::is_persistent_volume) {
            return None;
        }
        let id: OfferId = given(format!("{}-O{}", self.settings.master_id, self.offers_made))?;
        self.offers_made += 1;
        agent.offers.insert(id.clone());
        let uses_library = framework.info.labels.get(FrameworkLabel::Kind.key()).is_some();
        let mut executor_ids = Vec::new();
        // No task can join a command executor, so the framework library has no use for their ids.
        if !uses_library {
            let own = agent.tasks.iter().filter(|key| key.0 == allocated.framework).map(|key| &key.1);
            let commands =
                own.filter(|task| framework.tasks.get(*task).is_some_and(|active| active.task.executor_id.is_none()));
            executor_ids.extend(commands.map(|task| task.clone().into()));
        }
        executor_ids.extend(agent.executors.keys().filter(|key| key.0 == allocated.framework).map(|key| key.1.clone()));
        let mut attributes = agent.info.attributes.clone();
        if let (Some(own), Some(other)) = (&self.settings.domain, &agent.info.domain)
            && own.region != other.region
            && uses_library
            && let Ok(mark) = Attribute::new(Offer::MASTER_REGION, own.region.as_str())
        {
            attributes.push(mark);
        }
        let offer = Offer {
            id: id.clone(),
            framework_id: allocated.framework.clone(),
            agent_id: allocated.agent.clone(),
            hostname: agent.info.hostname.clone(),
            address: Some(agent.address.node.to_string()),
            resources: allocated.resources.clone(),
            attributes,
            role: allocated.role.clone(),
            executor_ids,
            domain: agent.info.domain.clone(),
            unavailability: agent.unavailability,
        };
        if let Some(framework) = self.state.frameworks.get_hidden_mut(&allocated.framework) {
            framework.offers.insert(id.clone());
        }
        let kept = state::Offer {
            framework: allocated.framework.clone(),
            agent: allocated.agent.clone(),
            role: allocated.role.clone(),
            resources: allocated.resources.clone(),
            adopted: false,
            made_at: self.moment.now,
        };
        self.state.offers.insert(id.clone(), kept);
        if let Some(timeout) = self.settings.offer_timeout {
            self.effect(Effect::After(Timer::Offer(id), timeout));
        }
        Some(offer)
    }

    fn send_offers(&mut self, framework: &FrameworkId, mut offers: Vec<Offer>) {
        self.metrics.offers_sent.add(offers.len() as u64);
        let term = self.settings.term;
        while !offers.is_empty() {
            let rest = offers.split_off(offers.len().min(OFFERS_AT_ONCE));
            self.tell_framework(framework, ToScheduler::Offers { term, offers });
            offers = rest;
        }
    }

    /// Handles DECLINE.
    pub(crate) fn on_decline(&mut self, from: &Address, framework: &FrameworkId, offers: Vec<OfferId>, filters: Filters) {
        if self.state.framework_at(framework, from).is_none() {
            return self.drop_message("decline", framework);
        }
        self.metrics.messages_decline_offers.increment();
        for id in offers {
            if self.state.offers.get(&id).is_some_and(|offer| offer.framework == *framework) {
                self.give_back(&id, Some(filters));
            }
        }
    }

    /// Reconciles the offers that a framework holds. Old offers missing from `held` will never be answered. For invalid
    /// offers in `held`, the framework missed the rescind.
    pub(crate) fn on_holds(&mut self, from: &Address, id: &FrameworkId, held: Vec<OfferId>) {
        let (now, max_age) = (self.moment.now, self.settings.heartbeat_interval * 2);
        let Some(framework) = self.state.framework_at(id, from) else { return self.drop_message("holds", id) };
        let held: BTreeSet<OfferId> = held.into_iter().collect_set();
        let known = framework.offers.clone();
        let is_old = |offer: &&OfferId| {
            self.state.offers.get(*offer).is_some_and(|offer| now.saturating_sub(offer.made_at) >= max_age)
        };
        let not_there: Vec<OfferId> = known.difference(&held).filter(is_old).cloned().collect();
        for offer in not_there {
            tracing::debug!(%offer, framework = %id, "rescinding an offer that the framework did not receive");
            self.rescind(&offer, Rescind::NotThere);
        }
        let term = self.settings.term;
        for offer_id in held.difference(&known).cloned() {
            self.tell_framework(id, ToScheduler::Rescind { term, offer_id });
        }
    }

    pub(crate) fn rescind(&mut self, id: &OfferId, why: Rescind) {
        let Some(framework) = self.state.offers.get(id).map(|offer| offer.framework.clone()) else { return };
        self.give_back(id, None);
        self.metrics.offers_rescinded.increment();
        if why.is_told() {
            let term = self.settings.term;
            self.tell_framework(&framework, ToScheduler::Rescind { term, offer_id: id.clone() });
        }
    }

    /// Removes an offer and recovers its resources.
    fn give_back(&mut self, id: &OfferId, filters: Option<Filters>) {
        let Some(offer) = self.take_offer(id) else { return };
        let state::Offer { framework, agent, resources, adopted, .. } = offer;
        self.fact(Fact::Recovered { framework, agent, resources, filters, used: adopted });
    }

    /// Removes an offer and all references to it.
    pub(super) fn take_offer(&mut self, id: &OfferId) -> Option<state::Offer> {
        let offer = self.state.offers.remove(id)?;
        if let Some(agent) = self.state.agents.get_hidden_mut(&offer.agent) {
            agent.offers.remove(id);
        }
        if let Some(framework) = self.state.frameworks.get_hidden_mut(&offer.framework) {
            framework.offers.remove(id);
        }
        if self.settings.offer_timeout.is_some() {
            self.effect(Effect::Cancel(Timer::Offer(id.clone())));
        }
        Some(offer)
    }

    /// Handles SUPPRESS for `roles`, or all roles if empty.
    pub(crate) fn on_suppress(&mut self, from: &Address, id: &FrameworkId, roles: Vec<Role>) {
        let Some(roles) = self.roles_of_call("SUPPRESS", from, id, roles) else { return };
        self.metrics.messages_suppress_offers.increment();
        for role in roles {
            if let Some(framework) = self.state.frameworks.get_mut(id) {
                framework.wants.suppressed.insert(role.clone());
            }
            self.fact(Fact::Suppressed { id: id.clone(), role });
        }
    }

    /// Handles REVIVE for `roles`, or all roles if empty. Also clears decline filters.
    pub(crate) fn on_revive(&mut self, from: &Address, id: &FrameworkId, roles: Vec<Role>) {
        let Some(roles) = self.roles_of_call("REVIVE", from, id, roles) else { return };
        self.metrics.messages_revive_offers.increment();
        for role in roles {
            if let Some(framework) = self.state.frameworks.get_mut(id) {
                framework.wants.suppressed.remove(&role);
            }
            self.fact(Fact::Revived { id: id.clone(), role });
        }
    }

    /// The roles that a call applies to. Rejects the whole call if the framework lacks one of them.
    fn roles_of_call(&mut self, call: &str, from: &Address, id: &FrameworkId, roles: Vec<Role>) -> Option<BTreeSet<Role>> {
        let Some(framework) = self.state.framework_at(id, from) else {
            self.drop_message(call, id);
            return None;
        };
        let all = &framework.info.roles;
        if roles.is_empty() {
            return Some(all.iter().cloned().collect_set());
        }
        if let Some(role) = roles.iter().find(|role| !all.contains(role)) {
            let why = format!("role {role} is not one of its roles; name only those, or none to mean all");
            self.refuse_call(id, call, why);
            return None;
        }
        Some(roles.into_iter().collect_set())
    }
}
