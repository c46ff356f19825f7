//! Plans which resources to revoke so that every role can reach its guarantee.

use std::collections::BTreeMap;

use mesos_protocol::ids::{AgentId, FrameworkId};
use mesos_protocol::resources::{Resource, ResourceQuantities};
use mesos_protocol::roles::Role;

use crate::allocator::Allocator;
use crate::amounts::Amounts;
use crate::ledger::Hold;
use crate::quota::Limits;
use crate::run::Headroom;
use crate::slots::Slot;

/// What a framework must give back on one agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Victim {
    /// The framework that holds the resources.
    pub framework: FrameworkId,
    /// In which role.
    pub role: Role,
    /// On which agent.
    pub agent: AgentId,
    /// Whether it is merely offered: then rescinding the offer is enough and no task ends.
    pub is_offered: bool,
    /// The minimum to revoke.
    pub quantities: ResourceQuantities,
}

/// A revocation candidate with its sort keys.
struct Piece {
    agent: Slot,
    client: Slot,
    how: Hold,
    /// The better of the framework's and its role's tier, then the framework's own.
    tiers: [u32; 2],
    since: u64,
    amounts: Amounts,
}

impl Allocator {
    /// Plans which resources to revoke, beyond those already free, so that every role can reach its guarantee.
    ///
    /// Never takes from a role that is at or below its own guarantee of any resource, and from others only what exceeds it.
    /// Offers go first, because no task ends with them; then the lowest priority; then what was granted last. Reserved and
    /// revocable resources help no guarantee and are left alone. Empty if nothing is missing.
    ///
    /// Cost: everything that is held, sorted.
    pub fn plan_revocation(&self) -> Vec<Victim> {
        let headroom = Headroom::of(self);
        self.victims_for(headroom.required().excess_over(headroom.available()))
    }

    /// Like [`plan_revocation`](Allocator::plan_revocation), but only for roles in which a framework wants offers.
    pub fn plan_revocation_on_demand(&self) -> Vec<Victim> {
        let mut required = Amounts::default();
        for node in self.quota_roles.iter().map(|slot| &self.ledger.sorter.roles[*slot]) {
            let unmet = node.quota.guarantees.excess_over(&node.usage.consumed());
            if !unmet.is_empty() && self.frameworks.iter().any(|(_, framework)| framework.takes_part_within(&node.path)) {
                required.add_all(&unmet);
            }
        }
        self.victims_for(required.excess_over(Headroom::of(self).available()))
    }

    fn victims_for(&self, mut needed: Amounts) -> Vec<Victim> {
        if needed.is_empty() {
            return Vec::new();
        }
        let mut budgets: BTreeMap<Slot, Amounts> = BTreeMap::new();
        let mut victims = Vec::new();
        for piece in self.pieces() {
            if needed.is_empty() {
                break;
            }
            let sorter = &self.ledger.sorter;
            let role = sorter.clients[piece.client].role;
            let top = sorter.roles[role].top;
            let guarantees = &sorter.roles[top].quota.guarantees;
            let budget = budgets.entry(top).or_insert_with(|| sorter.roles[top].usage.consumed().excess_over(guarantees));
            // What it was guaranteed would be of little use without the rest that it has.
            if guarantees.iter().any(|(name, _)| budget.get(name) == 0) {
                continue;
            }
            let mut taken = Amounts::default();
            for (name, amount) in piece.amounts.iter() {
                taken.add(name, amount.min(budget.get(name)).min(needed.get(name)).max(0));
            }
            if taken.is_empty() {
                continue;
            }
            budget.subtract_all(&taken);
            needed = needed.excess_over(&taken);
            victims.push(self.victim(&piece, &taken));
        }
        victims
    }

    /// Which offers to rescind after the quotas of these roles were set: those that exceed the new limits, and then offers
    /// of others until what they held, what the role has and what it is offered make up its guarantee.
    ///
    /// Cost: everything that is held, sorted.
    pub fn offers_against_quota(&self, roles: &[Role]) -> Vec<Victim> {
        let sorter = &self.ledger.sorter;
        let mut offers: Vec<Piece> = self.pieces().into_iter().filter(|piece| piece.how == Hold::Offered).collect();
        let top_of = |piece: &Piece| sorter.roles[sorter.clients[piece.client].role].top;
        let roles: Vec<Slot> = roles.iter().filter_map(|role| sorter.find_role(role.as_str())).collect();
        let mut taken = Vec::new();
        for &role in &roles {
            let node = &sorter.roles[role];
            let excess = excess_over_limits(&node.usage.consumed(), &node.quota.limits);
            take_offers(&mut offers, excess, |piece| top_of(piece) == role, &mut taken);
        }
        let mut spent = Amounts::default();
        for &role in &roles {
            let node = &sorter.roles[role];
            let left = node.usage.consumed().excess_over(&sum(taken.iter().filter(|piece| top_of(piece) == role)));
            let lacking = node.quota.guarantees.excess_over(&left);
            let needed = lacking.excess_over(&sum(&taken).excess_over(&spent));
            take_offers(&mut offers, needed, |piece| top_of(piece) != role, &mut taken);
            spent.add_all(&lacking);
        }
        taken.iter().map(|piece| self.victim(piece, &piece.amounts)).collect()
    }

    fn victim(&self, piece: &Piece, quantities: &Amounts) -> Victim {
        let client = &self.ledger.sorter.clients[piece.client];
        Victim {
            framework: client.framework_id.clone(),
            role: self.ledger.sorter.roles[client.role].path.clone(),
            agent: self.ledger.agents[piece.agent].id.clone(),
            is_offered: piece.how == Hold::Offered,
            quantities: self.quantities(quantities),
        }
    }

    /// All that counts against quota and is held, in the order in which it would be given back.
    fn pieces(&self) -> Vec<Piece> {
        let sorter = &self.ledger.sorter;
        let mut names = sorter.names.clone();
        let counts = |resource: &Resource| resource.is_unreserved() && !resource.is_revocable() && !resource.is_shared();
        let mut pieces = Vec::new();
        for (agent, entry) in self.ledger.agents.iter() {
            for held in &entry.held {
                let client = &sorter.clients[held.client];
                let tier = client.account.tier;
                let tiers = [tier.min(sorter.roles[client.role].tier), tier];
                for (how, resources) in [(Hold::Offered, &held.offered), (Hold::Allocated, &held.allocated)] {
                    let amounts = crate::ledger::amounts_of(&mut names, resources, counts);
                    if !amounts.is_empty() {
                        let (client, since) = (held.client, held.since);
                        pieces.push(Piece { agent, client, how, tiers, since, amounts });
                    }
                }
            }
        }
        pieces.sort_by_key(|piece| {
            let newest = std::cmp::Reverse(piece.since);
            (piece.how == Hold::Allocated, std::cmp::Reverse(piece.tiers), newest, piece.client)
        });
        pieces
    }
}

fn sum<'a>(pieces: impl IntoIterator<Item = &'a Piece>) -> Amounts {
    pieces.into_iter().fold(Amounts::default(), |mut sum, piece| {
        sum.add_all(&piece.amounts);
        sum
    })
}

fn excess_over_limits(used: &Amounts, limits: &Limits) -> Amounts {
    let mut excess = Amounts::default();
    for (name, limit) in limits.iter() {
        excess.add(name, used.get(name).saturating_sub(limit).max(0));
    }
    excess
}

/// Moves whole offers to `taken` until they make up what is needed; those that hold nothing of it stay.
fn take_offers(offers: &mut Vec<Piece>, mut needed: Amounts, may: impl Fn(&Piece) -> bool, taken: &mut Vec<Piece>) {
    let helps = |piece: &mut Piece| {
        let helps = may(piece) && piece.amounts.iter().any(|(name, _)| needed.get(name) > 0);
        if helps {
            needed = needed.excess_over(&piece.amounts);
        }
        helps
    };
    taken.extend(offers.extract_if(.., helps));
}
