//! The master's updates to the allocator, and how queued ones are coalesced.
//!
//! One message of facts is in flight at a time; later facts queue in a [`Feed`]. They are coalesced per agent and framework,
//! so the queue is bounded by the cluster's size, not by its rate of change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mesos_allocator::{AgentFacts, QuotaConfig, Subscription};
use mesos_protocol::agent::Unavailability;
use mesos_protocol::ids::{AgentId, FrameworkId};
use mesos_protocol::offer::{Filters, ResourceRequest};
use mesos_protocol::resources::Resources;
use mesos_protocol::roles::Role;

/// Something that the allocator has to know.
#[derive(Clone, Debug)]
pub(crate) enum Fact {
    /// An agent was added.
    AgentAdded {
        id: AgentId,
        /// The agent's properties, besides resources, that affect which frameworks it is offered to.
        facts: Box<AgentFacts>,
        total: Resources,
        /// What is in use, by framework.
        used: Vec<(FrameworkId, Resources)>,
    },
    /// An agent's description changed.
    AgentUpdated {
        id: AgentId,
        /// The agent's properties, besides resources, that affect which frameworks it is offered to.
        facts: Box<AgentFacts>,
        total: Resources,
    },
    /// Resumes or stops the offers of an agent.
    AgentActive {
        id: AgentId,
        /// False stops offers.
        active: bool,
    },
    /// An agent has become unhealthy, or has recovered.
    AgentExcluded { id: AgentId, excluded: bool },
    /// An agent is gone, and all that was on it.
    AgentRemoved {
        /// The removed agent.
        id: AgentId,
    },
    /// A framework was added.
    FrameworkAdded {
        id: FrameworkId,
        subscription: Box<Subscription>,
        /// Whether it is connected.
        active: bool,
    },
    /// A framework's description changed.
    FrameworkUpdated {
        id: FrameworkId,
        /// The new subscription.
        subscription: Box<Subscription>,
    },
    /// Resumes or stops offers to a framework.
    FrameworkActive {
        id: FrameworkId,
        /// False stops offers.
        active: bool,
    },
    /// A framework is gone, and nothing of it is left.
    FrameworkRemoved {
        /// The removed framework.
        id: FrameworkId,
    },
    /// A framework wants no offers in a role.
    Suppressed {
        id: FrameworkId,
        /// The suppressed role.
        role: Role,
    },
    /// A framework wants offers again in a role, also those that it declined.
    Revived {
        id: FrameworkId,
        /// The revived role.
        role: Role,
    },
    /// What was offered is used from now on.
    Accepted {
        framework: FrameworkId,
        agent: AgentId,
        /// All of the offer, allocated to its role.
        resources: Resources,
    },
    /// Resources came back.
    Recovered {
        framework: FrameworkId,
        agent: AgentId,
        /// Allocated to their role.
        resources: Resources,
        /// For how long the framework does not want them.
        filters: Option<Filters>,
        /// Whether they were used; else only offered.
        used: bool,
    },
    /// A framework's resource request.
    Requested {
        id: FrameworkId,
        /// The requested resources.
        requests: Vec<ResourceRequest>,
    },
    /// An operation replaced part of what a framework uses.
    Converted { framework: FrameworkId, agent: AgentId, before: Resources, after: Resources },
    /// An agent's maintenance was scheduled, moved or cancelled.
    Unavailability { id: AgentId, unavailability: Option<Unavailability> },
    /// An inverse offer was answered or rescinded. The next one waits for `refuse`.
    InverseOfferEnded { framework: FrameworkId, agent: AgentId, refuse: Option<Duration> },
    /// The registry's quotas and its number of agents, for a new allocator.
    Recovery { agents: usize, quotas: Vec<(Role, QuotaConfig)> },
    /// A role's quota changed.
    Quota { role: Role, quota: QuotaConfig },
    /// The weights of all roles.
    Weights(BTreeMap<Role, f64>),
}

/// The subject of a fact. Facts about held resources belong to their agent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Agent(AgentId),
    Framework(FrameworkId),
    Role(Role),
    Cluster,
}

impl Fact {
    fn subject(&self) -> Subject {
        match self {
            Fact::AgentAdded { id, .. }
            | Fact::AgentUpdated { id, .. }
            | Fact::AgentActive { id, .. }
            | Fact::AgentExcluded { id, .. }
            | Fact::AgentRemoved { id }
            | Fact::Accepted { agent: id, .. }
            | Fact::Converted { agent: id, .. }
            | Fact::Unavailability { id, .. }
            | Fact::InverseOfferEnded { agent: id, .. }
            | Fact::Recovered { agent: id, .. } => Subject::Agent(id.clone()),
            Fact::FrameworkAdded { id, .. }
            | Fact::FrameworkUpdated { id, .. }
            | Fact::FrameworkActive { id, .. }
            | Fact::FrameworkRemoved { id }
            | Fact::Suppressed { id, .. }
            | Fact::Revived { id, .. }
            | Fact::Requested { id, .. } => Subject::Framework(id.clone()),
            Fact::Quota { role, .. } => Subject::Role(role.clone()),
            Fact::Recovery { .. } | Fact::Weights(_) => Subject::Cluster,
        }
    }

    /// Whether this fact supersedes an earlier one about the same subject.
    fn replaces(&self, earlier: &Fact) -> bool {
        match (self, earlier) {
            (Fact::AgentRemoved { .. } | Fact::FrameworkRemoved { .. }, _)
            | (Fact::AgentUpdated { .. }, Fact::AgentUpdated { .. })
            | (Fact::AgentExcluded { .. }, Fact::AgentExcluded { .. })
            | (Fact::AgentActive { .. }, Fact::AgentActive { .. })
            | (Fact::FrameworkUpdated { .. }, Fact::FrameworkUpdated { .. } | Fact::Suppressed { .. })
            | (Fact::FrameworkActive { .. }, Fact::FrameworkActive { .. })
            | (Fact::Unavailability { .. }, Fact::Unavailability { .. })
            | (Fact::Quota { .. }, Fact::Quota { .. })
            | (Fact::Weights(_), Fact::Weights(_))
            | (Fact::Requested { .. }, Fact::Requested { .. }) => true,
            (Fact::Suppressed { role, .. }, Fact::Suppressed { role: known, .. })
            | (Fact::Revived { role, .. }, Fact::Suppressed { role: known, .. } | Fact::Revived { role: known, .. }) => {
                role == known
            }
            _ => false,
        }
    }

    /// Whether the subject was unknown before this fact, or `None` if the fact does not tell.
    fn was_new(&self) -> Option<bool> {
        match self {
            Fact::AgentAdded { .. } | Fact::FrameworkAdded { .. } => Some(true),
            Fact::AgentRemoved { .. } | Fact::FrameworkRemoved { .. } => Some(false),
            _ => None,
        }
    }
}

/// Facts that wait, oldest first. A new one is compared with those about the same agent or framework only.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    /// By their number.
    waiting: BTreeMap<u64, Fact>,
    /// The numbers of the queued facts, by subject.
    about: BTreeMap<Subject, BTreeSet<u64>>,
    next: u64,
}

impl Feed {
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Discards the queue after the allocator has exited.
    pub(crate) fn clear(&mut self) {
        self.take();
    }

    /// Drains the queue.
    pub(crate) fn take(&mut self) -> Vec<Fact> {
        self.about.clear();
        std::mem::take(&mut self.waiting).into_values().collect()
    }

    /// Queues a fact and drops superseded ones. Adding and then removing a subject cancels out entirely.
    pub(crate) fn push(&mut self, fact: Fact) {
        let numbers = self.about.entry(fact.subject()).or_default();
        let mut was_new = None;
        numbers.retain(|number| {
            let earlier = self.waiting.get(number);
            let stays = !earlier.is_some_and(|earlier| fact.replaces(earlier));
            if !stays && let Some(dropped) = self.waiting.remove(number) {
                was_new = was_new.or(dropped.was_new());
            }
            stays
        });
        if fact.was_new() == Some(false) && was_new == Some(true) {
            self.about.remove(&fact.subject());
            return;
        }
        numbers.insert(self.next);
        self.waiting.insert(self.next, fact);
        self.next += 1;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn agent() -> AgentId {
        AgentId::new("a").unwrap()
    }

    fn framework() -> FrameworkId {
        FrameworkId::new("f").unwrap()
    }

    fn added() -> Fact {
        let facts = Box::new(AgentFacts::named("a"));
        Fact::AgentAdded { id: agent(), facts, total: Resources::none().cpus(1), used: Vec::new() }
    }

    fn recovered() -> Fact {
        let resources = Resources::none().cpus(1);
        Fact::Recovered { framework: framework(), agent: agent(), resources, filters: None, used: false }
    }

    fn names(feed: &mut Feed) -> Vec<String> {
        feed.take().iter().map(|fact| format!("{fact:?}").split_once([' ', '{']).unwrap().0.to_owned()).collect()
    }

    fn fed(facts: impl IntoIterator<Item = Fact>) -> Vec<String> {
        let mut feed = Feed::default();
        facts.into_iter().for_each(|fact| feed.push(fact));
        names(&mut feed)
    }

    #[test]
    fn an_agent_that_flaps_while_the_allocator_is_busy_leaves_at_most_two_facts() {
        let removed = || Fact::AgentRemoved { id: agent() };
        assert!(fed([added(), removed()]).is_empty());
        assert_eq!(fed([recovered(), removed()]), ["AgentRemoved"]);
        assert_eq!(fed([removed(), added(), recovered(), removed(), added()]), ["AgentRemoved", "AgentAdded"]);
        let active = |active| Fact::AgentActive { id: agent(), active };
        assert_eq!(fed([active(false), recovered(), active(true), active(false)]), ["Recovered", "AgentActive"]);
    }

    #[test]
    fn the_last_word_about_a_role_counts() {
        let role = Role::any;
        let suppressed = || Fact::Suppressed { id: framework(), role: role() };
        let revived = || Fact::Revived { id: framework(), role: role() };
        assert_eq!(fed([suppressed(), revived(), suppressed(), suppressed()]), ["Revived", "Suppressed"]);
        assert_eq!(fed([suppressed(), revived(), suppressed(), revived()]), ["Revived"]);
        let subscription = || Box::new(Subscription::to([role()]));
        let updated = || Fact::FrameworkUpdated { id: framework(), subscription: subscription() };
        assert_eq!(fed([updated(), suppressed(), updated()]), ["FrameworkUpdated"]);
        let added = Fact::FrameworkAdded { id: framework(), subscription: subscription(), active: true };
        assert!(fed([added, updated(), revived(), Fact::FrameworkRemoved { id: framework() }]).is_empty());
    }

    #[test]
    fn nothing_that_came_back_is_merged_away() {
        assert_eq!(fed([recovered(), recovered()]), ["Recovered", "Recovered"]);
    }

    /// A naive reference implementation that compares each fact with all queued ones.
    fn plain(facts: &[Fact]) -> Vec<String> {
        let mut waiting: Vec<&Fact> = Vec::new();
        for fact in facts {
            let replaced = |earlier: &Fact| earlier.subject() == fact.subject() && fact.replaces(earlier);
            let first = waiting.iter().filter(|earlier| replaced(earlier)).find_map(|earlier| earlier.was_new());
            waiting.retain(|earlier| !replaced(earlier));
            if !(fact.was_new() == Some(false) && first == Some(true)) {
                waiting.push(fact);
            }
        }
        waiting.iter().map(|fact| format!("{fact:?}")).collect()
    }

    fn any_fact() -> impl Strategy<Value = Fact> {
        let (agent, framework) = (0..3u8, 0..3u8);
        let role = prop_oneof![Just(Role::any()), Just(Role::new("a").unwrap())];
        (0..13u8, agent, framework, role, any::<bool>()).prop_map(|(kind, agent, framework, role, active)| {
            let agent = AgentId::new(format!("a{agent}")).unwrap();
            let id = FrameworkId::new(format!("f{framework}")).unwrap();
            let resources = Resources::none().cpus(1);
            let (subscription, facts) = (Box::new(Subscription::to([role.clone()])), Box::new(AgentFacts::named("a")));
            match kind {
                0 => Fact::AgentAdded { id: agent, facts, total: resources, used: Vec::new() },
                1 => Fact::AgentUpdated { id: agent, facts, total: resources },
                2 => Fact::AgentActive { id: agent, active },
                3 => Fact::AgentRemoved { id: agent },
                4 => Fact::FrameworkAdded { id, subscription, active },
                5 => Fact::FrameworkUpdated { id, subscription },
                6 => Fact::FrameworkActive { id, active },
                7 => Fact::FrameworkRemoved { id },
                8 => Fact::Suppressed { id, role },
                9 => Fact::Revived { id, role },
                10 => Fact::Accepted { framework: id, agent, resources },
                11 => Fact::Recovered { framework: id, agent, resources, filters: None, used: active },
                _ => Fact::Requested { id, requests: Vec::new() },
            }
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn facts_are_merged_as_if_each_were_compared_with_all(facts in prop::collection::vec(any_fact(), 0..60)) {
            let mut feed = Feed::default();
            facts.iter().for_each(|fact| feed.push(fact.clone()));
            prop_assert_eq!(feed.about.values().map(BTreeSet::len).sum::<usize>(), feed.len());
            let merged: Vec<String> = feed.take().iter().map(|fact| format!("{fact:?}")).collect();
            prop_assert_eq!(merged, plain(&facts));
        }
    }
}
