//! What each role holds, for operators.

use std::collections::{BTreeMap, BTreeSet};

use mesos_protocol::ids::FrameworkId;
use mesos_protocol::resources::{ResourceQuantities, Resources};
use mesos_protocol::roles::Role;

use crate::allocator::Allocator;

/// The scalar resources of a role and its descendants.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RoleSummary {
    /// Used by tasks and executors.
    pub allocated: ResourceQuantities,
    /// In outstanding offers.
    pub offered: ResourceQuantities,
    /// Reserved, whether used or not.
    pub reserved: ResourceQuantities,
    /// What counts against quota: reservations, and allocations that are neither reserved nor revocable.
    pub consumed: ResourceQuantities,
    /// The frameworks of the role itself.
    pub frameworks: BTreeSet<FrameworkId>,
}

impl Allocator {
    /// Summarises every role with a framework, reservation, quota or weight, and their ancestors.
    ///
    /// Cost: all agents and what is held on them.
    pub fn role_summaries(&self) -> BTreeMap<Role, RoleSummary> {
        let mut summaries: BTreeMap<Role, RoleSummary> = BTreeMap::new();
        let mut update = |role: &Role, change: &dyn Fn(&mut RoleSummary)| {
            role.ancestors().chain([role.clone()]).for_each(|role| change(summaries.entry(role).or_default()));
        };
        let weighted = self.weights().keys().filter_map(|path| Role::new(path).ok());
        self.roles().into_iter().chain(weighted).for_each(|role| update(&role, &|_| {}));
        let sorter = &self.ledger.sorter;
        let sum = Resources::scalar_quantities;
        for (_, agent) in self.ledger.agents.iter() {
            for (role, reserved) in agent.total.reservations() {
                update(&role, &|summary| {
                    summary.reserved.add(&sum(&reserved));
                    summary.consumed.add(&sum(&reserved));
                });
            }
            for held in &agent.held {
                update(&sorter.roles[sorter.clients[held.client].role].path, &|summary| {
                    summary.allocated.add(&sum(&held.allocated));
                    summary.offered.add(&sum(&held.offered));
                    summary.consumed.add(&sum(&held.allocated.unreserved().non_revocable()));
                });
            }
        }
        for (_, framework) in self.frameworks.iter() {
            for member in &framework.members {
                summaries.entry(member.role.clone()).or_default().frameworks.insert(framework.id.clone());
            }
        }
        summaries
    }
}
