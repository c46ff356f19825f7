//! Recovery from the registry, and state snapshots for a restarted allocator.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::LookupMap;
use mesos_allocator::Subscription;
use mesos_protocol::ids::{AgentId, Term};

use super::{Effect, Master, Settings, Timer, drain};
use crate::allocator::Fact;
use crate::metrics::Metrics;
use crate::registrar::policy;
use crate::registrar::registry::{Absent, Registry};
use crate::state::{State, Unreachable};

impl Master {
    /// A master that has just read the registry: its agents have yet to reregister.
    pub(crate) fn new(settings: Settings, registry: Registry, metrics: Metrics) -> Master {
        let deactivated_hosts = drain::deactivated_hosts(&registry);
        let state = State {
            recovered: registry.agents.into_iter().collect(),
            unreachable: registry.unreachable.into_iter().map(|(id, absent)| (id, seen_by_another(absent))).collect(),
            gone: registry.gone.into_iter().map(|(id, absent)| (id, absent.since)).collect(),
            machines: policy::index(&registry.policy.schedule),
            policy: registry.policy,
            ..State::default()
        };
        let mut master = Master {
            settings,
            state,
            moment: super::Moment::default(),
            metrics,
            approver: Default::default(),
            ownership: Default::default(),
            enforcing_agents: Default::default(),
            vault: None,
            reviews: Default::default(),
            allowed_roles: Default::default(),
            waiting: BTreeMap::new(),
            replaced: BTreeSet::new(),
            effects: Vec::new(),
            questions: LookupMap::new(),
            generation: 0,
            facts: 0,
            taken: 0,
            agents_made: 0,
            frameworks_made: 0,
            offers_made: 0,
            executors_made: 0,
            heard_term: Term::default(),
            closing: false,
            commands_sent: 0,
            operation_ids: LookupMap::new(),
            tickets: Default::default(),
            finishing_drains: BTreeSet::new(),
            deactivated_hosts,
            ignored_conditions: Vec::new(),
            limited_exclusions: BTreeSet::new(),
            revoking: BTreeSet::new(),
            replan_at: 0,
            removals: Default::default(),
            pings: Default::default(),
            is_overloaded: false,
            unoffered: None,
        };
        if !master.state.recovered.is_empty() {
            master.effect(Effect::After(Timer::Recovery, master.settings.agent_reregister_timeout));
        }
        master
    }

    /// Sends the full state to a new allocator incarnation. Outstanding offers stay valid, and it counts them as used.
    pub(crate) fn on_allocator_started(&mut self) {
        self.generation += 1;
        (self.taken, self.unoffered) = (0, None);
        self.feed_policy();
        for offer in self.state.offers.values_mut() {
            offer.adopted = true;
        }
        let mut subscriptions = Vec::new();
        for (id, framework) in &self.state.frameworks {
            subscriptions.push((id.clone(), framework.subscription(), framework.connected));
        }
        let leaving = self.state.completed.iter().filter(|framework| self.state.leaving.contains_key(&framework.id));
        subscriptions.extend(leaving.map(|framework| (framework.id.clone(), Subscription::of(&framework.info, []), false)));
        for (id, subscription, active) in subscriptions {
            self.fact(Fact::FrameworkAdded { id: id.clone(), subscription: Box::new(subscription), active });
            let fed_at = self.facts;
            if let Some(framework) = self.state.frameworks.get_mut(&id) {
                framework.fed_at = fed_at;
            }
        }
        let agents: Vec<AgentId> = self.state.agents.keys().cloned().collect();
        agents.iter().for_each(|id| self.feed_agent(id));
    }

    /// The sequence number of the latest fact for the allocator.
    pub(crate) fn facts(&self) -> u64 {
        self.facts
    }

    /// The current allocator incarnation, and the number of its last processed allocation.
    pub(crate) fn allocator_incarnation(&self) -> (u64, u64) {
        (self.generation, self.taken)
    }
}

/// An agent that was found to be unreachable before this master led.
fn seen_by_another(absent: Absent) -> Unreachable {
    Unreachable { info: absent.info, since: absent.since, place: None, tasks: Vec::new() }
}
