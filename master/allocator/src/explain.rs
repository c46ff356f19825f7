//! Explains missing offers: reasons with counts and examples, as data and as text.

mod sentences;

use std::collections::BTreeMap;
use std::time::Duration;

use mesos_protocol::framework::FrameworkCapability;
use mesos_protocol::ids::{AgentId, FrameworkId};
use mesos_protocol::resources::{ResourceQuantities, Resources};
use mesos_protocol::roles::Role;

use crate::allocator::Allocator;
use crate::draws::SeededDraws;
use crate::error::Error;
use crate::filters::Moment;
use crate::framework::Unsuited;
use crate::run::{Bound, Claim, Headroom, Refusal, Visit};
use crate::slots::Slot;
use crate::sorter::Rank;

/// Maximum agent-framework pairs examined per query: about 30 ms.
const LOOKS_MAX: usize = 200_000;

/// A query. Must name a framework, a role, or wanted resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Question {
    /// The framework to explain. `None` means any framework of the role.
    pub framework: Option<FrameworkId>,
    /// In which role; absent: in all roles of the framework.
    pub role: Option<Role>,
    /// What an offer would have to hold; absent: anything.
    pub wanted: ResourceQuantities,
    /// Agents to report individually, in addition to the groups.
    pub agents: Vec<AgentId>,
}

impl Question {
    /// Why does this framework get no offers?
    pub fn about(framework: FrameworkId) -> Question {
        Question { framework: Some(framework), ..Question::default() }
    }

    /// Why do frameworks of this role get no offers?
    #[cfg(test)]
    pub(crate) fn about_role(role: Role) -> Question {
        Question { role: Some(role), ..Question::default() }
    }

    /// Asks why no offer contains `wanted`.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn wanting(mut self, wanted: ResourceQuantities) -> Question {
        self.wanted = wanted;
        self
    }

    /// Also reports this agent individually.
    #[must_use]
    pub fn on(mut self, agent: AgentId) -> Question {
        self.agents.push(agent);
        self
    }
}

/// The answer, by role.
#[derive(Clone, Debug, PartialEq)]
pub struct Explanation {
    /// Allocation is paused, by the master or by a recovery that waits for agents.
    pub paused: bool,
    /// One part per role in question.
    pub parts: Vec<Part>,
}

/// The answer for one role.
#[derive(Clone, Debug, PartialEq)]
pub struct Part {
    /// The role; absent if only resources were asked about.
    pub role: Option<Role>,
    /// The framework, if one was asked about.
    pub framework: Option<FrameworkId>,
    /// A reason that blocks offers regardless of agent resources.
    pub standstill: Option<Standstill>,
    /// Agents by reason, the most frequent first.
    pub groups: Vec<Group>,
    /// The reasons of the agents asked for by name.
    pub agents: Vec<(AgentId, Answer)>,
    /// Roles and frameworks that are served before this one, at most three of each, with their shares.
    pub before: Vec<Competitor>,
    /// Its own share in its role, or that of the role.
    pub share: f64,
    /// The roles for which headroom is kept, with their unsatisfied guarantees.
    pub kept_for: Vec<(Role, ResourceQuantities)>,
    /// What the quota of the top-level role leaves, if it has limits.
    pub limit_left: Vec<(String, f64)>,
}

/// A reason that blocks offers regardless of agent resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standstill {
    /// The framework is not connected.
    Inactive,
    /// The framework suppressed offers in this role.
    Suppressed,
    /// The framework left this role and is kept only for what it still has.
    NotSubscribed,
    /// The role has no active framework.
    NobodyActive,
}

/// Agents with the same reason.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    /// The reason.
    pub reason: Reason,
    /// How many agents.
    pub agents: usize,
    /// At most three of them.
    pub examples: Vec<(AgentId, Answer)>,
}

/// The reason of one agent, with its particulars.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer {
    /// The reason.
    pub reason: Reason,
    /// The filter's expiry time.
    pub until: Option<Duration>,
    /// What is missing of the wanted resources; all of them if nothing can be offered.
    pub missing: ResourceQuantities,
}

/// Why an agent is not offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The agent is deactivated or unhealthy.
    AgentInactive,
    /// Its host name is not on the whitelist.
    NotWhitelisted,
    /// Everything on it is offered or allocated.
    NothingFree,
    /// What is free on it is reserved for others.
    NotForRole,
    /// What is free on it takes a capability that the framework lacks.
    Incapable(FrameworkCapability),
    /// The framework's offer constraints exclude it.
    Constraint,
    /// The agent as a whole does not suit the framework.
    Unsuited(Unsuited),
    /// The free resources are below the minimum offer size.
    BelowMinimum,
    /// The framework has a decline filter that covers the resources.
    Filtered,
    /// The limit of the role's quota is reached.
    QuotaLimit,
    /// What is free is kept for guarantees of other roles.
    KeptForGuarantees,
    /// The allocator's policy grants no more.
    PolicyBound,
    /// It could be offered, but has less than wanted.
    TooSmall,
    /// It could be offered: others rank higher, or the next run has not come yet.
    Eligible,
}

/// A role or framework that is served earlier.
#[derive(Clone, Debug, PartialEq)]
pub struct Competitor {
    /// The role.
    pub role: Role,
    /// The framework, if it competes within the role.
    pub framework: Option<FrameworkId>,
    /// Its rank: a lower tier goes first whatever the shares are.
    pub tier: u32,
    /// Its share.
    pub share: f64,
}

/// The query as evaluated against each agent.
struct Asked<'a> {
    role: Option<Slot>,
    /// The queried framework, or all active ones in the role.
    clients: Vec<Slot>,
    wanted: &'a ResourceQuantities,
    headroom: Headroom,
    moment: Moment,
}

impl Allocator {
    /// Explains why no offer was made.
    ///
    /// Cost: all agents once per queried role; agents with nothing free are negligible. A query for a role checks each agent
    /// against the role's active frameworks until one is eligible. If that would exceed 200,000 checks, only the frameworks
    /// first in order are used.
    ///
    /// # Errors
    /// [`Error::FrameworkUnknown`], [`Error::AgentUnknown`].
    pub fn explain(&self, question: &Question, now: Duration) -> Result<Explanation, Error> {
        for agent in &question.agents {
            self.agent_slot(agent)?;
        }
        let parts = match &question.framework {
            Some(id) => {
                let framework = &self.frameworks[self.framework_slot(id)?];
                let members = framework.members.iter();
                let asked = members.filter(|member| question.role.as_ref().is_none_or(|role| *role == member.role));
                asked.map(|member| self.part(question, Some(member.role.clone()), Some(member.client), now)).collect()
            }
            None => vec![self.part(question, question.role.clone(), None, now)],
        };
        Ok(Explanation { paused: self.is_paused(now), parts })
    }

    fn part(&self, question: &Question, role: Option<Role>, client: Option<Slot>, now: Duration) -> Part {
        let sorter = &self.ledger.sorter;
        let role_slot = role.as_ref().and_then(|role| sorter.find_role(role.as_str()));
        let mut asked = Asked {
            role: role_slot,
            clients: client.map_or_else(|| role_slot.map(|role| self.active_in(role)).unwrap_or_default(), |one| vec![one]),
            wanted: &question.wanted,
            headroom: Headroom::of(self),
            moment: self.moment(now),
        };
        let agents = question.agents.iter().filter_map(|id| {
            let slot = self.agent_slot(id).ok()?;
            Some((id.clone(), self.answer(slot, &asked)))
        });
        let agents = agents.collect();
        asked.clients.truncate((LOOKS_MAX / self.ledger.agents.len().max(1)).max(1));
        let mut groups: BTreeMap<Reason, Group> = BTreeMap::new();
        for (slot, agent) in self.ledger.agents.iter() {
            let answer = self.answer(slot, &asked);
            let reason = answer.reason;
            let group = groups.entry(reason).or_insert_with(|| Group { reason, agents: 0, examples: Vec::new() });
            group.agents += 1;
            if group.examples.len() < 3 {
                group.examples.push((agent.id.clone(), answer));
            }
        }
        let mut groups: Vec<Group> = groups.into_values().collect();
        groups.sort_by_key(|group| std::cmp::Reverse(group.agents));
        Part {
            framework: client.map(|client| sorter.clients[client].framework_id.clone()),
            standstill: self.standstill(role_slot, client),
            agents,
            before: role_slot.map(|role| self.before(role, client)).unwrap_or_default(),
            share: client
                .map(|client| sorter.client_rank(client).share)
                .or(role_slot.map(|role| sorter.role_rank(role).share))
                .unwrap_or(0.0),
            kept_for: self.kept_for(role_slot),
            limit_left: self.limit_left(role_slot),
            groups,
            role,
        }
    }

    /// The active frameworks of a role, in order.
    fn active_in(&self, role: Slot) -> Vec<Slot> {
        let mut clients = self.ledger.sorter.roles[role].active.clone();
        clients.sort_by(|a, b| self.compare(*a, *b));
        clients
    }

    fn compare(&self, a: Slot, b: Slot) -> std::cmp::Ordering {
        let sorter = &self.ledger.sorter;
        let key = |client: Slot| {
            let Rank { tier, share } = sorter.client_rank(client);
            (tier, share, sorter.clients[client].account.count, &sorter.clients[client].framework_id)
        };
        let (a, b) = (key(a), key(b));
        a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)).then_with(|| (a.2, a.3).cmp(&(b.2, b.3)))
    }

    fn standstill(&self, role: Option<Slot>, client: Option<Slot>) -> Option<Standstill> {
        let sorter = &self.ledger.sorter;
        let Some(client) = client else {
            let active = role.is_none_or(|role| sorter.roles[role].has_active());
            return (!active).then_some(Standstill::NobodyActive);
        };
        let framework = &self.frameworks[sorter.clients[client].framework];
        let member = framework.members.iter().find(|member| member.client == client)?;
        if !framework.active {
            Some(Standstill::Inactive)
        } else if !member.subscribed {
            Some(Standstill::NotSubscribed)
        } else {
            member.suppressed.then_some(Standstill::Suppressed)
        }
    }

    /// Why one agent is not offered: to the framework in question, or to that of the role which is nearest to an offer.
    fn answer(&self, slot: Slot, asked: &Asked<'_>) -> Answer {
        let agent = &self.ledger.agents[slot];
        let plain = |reason| Answer { reason, until: None, missing: asked.wanted.clone() };
        let has_no_volume = || asked.role.is_none_or(|role| self.begin_visit(slot, role, &[]).is_empty(agent));
        if !agent.active || agent.excluded && has_no_volume() {
            return plain(Reason::AgentInactive);
        }
        if !self.may_be_offered(slot) {
            return plain(Reason::NotWhitelisted);
        }
        if agent.free.is_empty() {
            return plain(Reason::NothingFree);
        }
        let Some(role) = asked.role else { return self.sized(slot, &agent.free, None, asked) };
        let mut visit = self.begin_visit(slot, role, &[]);
        if visit.is_empty(agent) {
            return plain(Reason::NotForRole);
        }
        let mut best: Option<Answer> = None;
        for &client in &asked.clients {
            let answer = match self.claim(&mut visit, client, asked) {
                Ok(claim) => self.sized(slot, &claim.resources, claim.bound, asked),
                Err(refusal) => refused(refusal, asked),
            };
            let is_eligible = answer.reason == Reason::Eligible;
            if best.as_ref().is_none_or(|best| best.reason < answer.reason) {
                best = Some(answer);
            }
            if is_eligible {
                break;
            }
        }
        best.unwrap_or_else(|| self.sized(slot, visit.available(agent), None, asked))
    }

    /// Whether an offer has all that is wanted, and if not, whether the agent has too little or something cut the offer.
    fn sized(&self, agent: Slot, offer: &Resources, bound: Option<Bound>, asked: &Asked<'_>) -> Answer {
        let missing = asked.wanted.clone().minus(&offer.quantities());
        let reason = match bound {
            _ if missing.is_empty() => Reason::Eligible,
            Some(bound) if self.ledger.agents[agent].free.contains_quantities(asked.wanted) => bound.into(),
            _ => Reason::TooSmall,
        };
        Answer { reason, until: None, missing }
    }

    /// What the next run would offer if the client ranked first.
    fn claim(&self, visit: &mut Visit, client: Slot, asked: &Asked<'_>) -> Result<Claim, Refusal> {
        // Which of several equal parts would be cut makes no difference to the reason.
        let mut draws = SeededDraws::new(0);
        if !self.ledger.sorter.roles[visit.role].quota.guarantees.is_empty()
            && let Ok(claim) = self.claim_guarantee(visit, client, asked.moment, &asked.headroom, &mut draws)
        {
            return Ok(claim);
        }
        self.claim_fair_share(visit, client, asked.moment, &asked.headroom, &mut draws)
    }

    /// The roles that rank ahead of this one at each level, and the frameworks that rank ahead of the client.
    fn before(&self, role: Slot, client: Option<Slot>) -> Vec<Competitor> {
        let sorter = &self.ledger.sorter;
        let mut before = Vec::new();
        let mut at = role;
        while at != crate::sorter::ROOT {
            let parent = sorter.roles[at].parent;
            let own = (sorter.role_rank(at), sorter.roles[at].whole.count);
            let siblings = sorter.roles[parent].children.iter().copied();
            let ahead = siblings.filter(|sibling| *sibling != at && sorter.roles[*sibling].below > 0).filter(|sibling| {
                let other = (sorter.role_rank(*sibling), sorter.roles[*sibling].whole.count);
                let order = other.0.tier.cmp(&own.0.tier).then(other.0.share.total_cmp(&own.0.share));
                order.then(other.1.cmp(&own.1)).then_with(|| sorter.roles[*sibling].path.cmp(&sorter.roles[at].path)).is_lt()
            });
            before.extend(ahead.take(3).map(|sibling| {
                let Rank { tier, share } = sorter.role_rank(sibling);
                Competitor { role: sorter.roles[sibling].path.clone(), framework: None, tier, share }
            }));
            at = parent;
        }
        if let Some(client) = client {
            let others = sorter.roles[role].clients.iter().copied().filter(|other| sorter.clients[*other].active);
            let ahead = others.filter(|other| *other != client && self.compare(*other, client).is_lt());
            before.extend(ahead.take(3).map(|other| {
                let Rank { tier, share } = sorter.client_rank(other);
                let framework = Some(sorter.clients[other].framework_id.clone());
                Competitor { role: sorter.roles[role].path.clone(), framework, tier, share }
            }));
        }
        before
    }

    fn kept_for(&self, role: Option<Slot>) -> Vec<(Role, ResourceQuantities)> {
        let sorter = &self.ledger.sorter;
        let own = role.map(|role| sorter.roles[role].top);
        let others = self.quota_roles.iter().filter(|slot| Some(**slot) != own).map(|slot| &sorter.roles[*slot]);
        let lacking = others
            .map(|node| (node.path.clone(), self.quantities(&node.quota.guarantees.excess_over(&node.usage.consumed()))));
        lacking.filter(|(_, lacking)| !lacking.is_empty()).collect()
    }

    fn limit_left(&self, role: Option<Slot>) -> Vec<(String, f64)> {
        let sorter = &self.ledger.sorter;
        let Some(top) = role.map(|role| &sorter.roles[sorter.roles[role].top]) else { return Vec::new() };
        let left = top.quota.limits.minus(&top.usage.consumed());
        left.iter().map(|(name, left)| (sorter.names.name(name).to_owned(), left as f64 / 1000.0)).collect()
    }
}

impl From<Bound> for Reason {
    fn from(bound: Bound) -> Reason {
        match bound {
            Bound::Limit => Reason::QuotaLimit,
            Bound::Headroom => Reason::KeptForGuarantees,
            Bound::Policy => Reason::PolicyBound,
        }
    }
}

fn refused(refusal: Refusal, asked: &Asked<'_>) -> Answer {
    let mut until = None;
    let reason = match refusal {
        Refusal::Constraint => Reason::Constraint,
        Refusal::Unsuited(unsuited) => Reason::Unsuited(unsuited),
        Refusal::Nothing => Reason::NotForRole,
        Refusal::Incapable(capability) => Reason::Incapable(capability),
        Refusal::Minimum | Refusal::Satisfied => Reason::BelowMinimum,
        Refusal::Filtered(filter) => {
            until = Some(Duration::from_nanos(filter.until));
            Reason::Filtered
        }
        Refusal::Quota(bound) => bound.into(),
    };
    Answer { reason, until, missing: asked.wanted.clone() }
}
