//! Inputs and reports about quota, and the checks on what an operator asks for.

use mesos_protocol::resources::{Name, ResourceLimits, ResourceQuantities};
use mesos_protocol::roles::Role;
use mesos_protocol::values::Scalar;

use super::Allocator;
use crate::amounts::Amounts;
use crate::error::Error;
use crate::quota::{Limits, Quota};

/// Guarantees and limits of a top-level role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuotaConfig {
    /// Scalars guaranteed to the role's subtree. A missing name has no guarantee.
    pub guarantees: ResourceQuantities,
    /// Scalar limits of the role's subtree. A missing name is unlimited.
    pub limits: ResourceLimits,
}

impl QuotaConfig {
    /// Validates the quota, and that `role` may have one.
    fn check(&self, role: &Role) -> Result<(), Error> {
        if role.is_nested() {
            return Err(Error::QuotaForNestedRole(role.to_string()));
        }
        for (name, amount) in self.guarantees.iter().chain(self.limits.iter()) {
            let most = quota_max(name);
            if amount > most {
                let (role, resource) = (role.to_string(), name.to_string());
                return Err(Error::QuotaTooLarge { role, resource, amount, most });
            }
        }
        for (name, guarantee) in self.guarantees.iter() {
            if let Some(limit) = self.limits.get(name).filter(|limit| guarantee > *limit) {
                let (role, resource) = (role.to_string(), name.to_string());
                return Err(Error::GuaranteeAboveLimit { role, resource, guarantee, limit });
            }
        }
        Ok(())
    }
}

/// The maximum quota: an exabyte of memory or disk, 10^12 of other resources.
fn quota_max(name: &Name) -> Scalar {
    Scalar::whole(if [Name::MEM, Name::DISK].contains(name) { 1 << 40 } else { 1_000_000_000_000 })
}

impl Allocator {
    /// Sets the quota of a top-level role; one without guarantees and limits removes it. Does not trigger a run. Whether it
    /// fits the cluster is asked beforehand, with [`check_quotas`](Allocator::check_quotas).
    ///
    /// Cost: the resources named.
    ///
    /// # Errors
    /// [`Error::QuotaForNestedRole`], [`Error::QuotaTooLarge`], [`Error::GuaranteeAboveLimit`].
    pub fn update_quota(&mut self, role: &Role, quota: &QuotaConfig) -> Result<(), Error> {
        quota.check(role)?;
        let names = &mut self.ledger.sorter.names;
        let mut guarantees = Amounts::default();
        for (name, amount) in quota.guarantees.iter() {
            guarantees.add(names.number(name.as_str()), amount.thousandths());
        }
        let limits =
            Limits::new(quota.limits.iter().map(|(name, limit)| (names.number(name.as_str()), limit.thousandths())));
        let quota = Quota { guarantees, limits };
        let slot = self.ledger.sorter.role(role);
        if quota.is_default() {
            self.quota_roles.remove(&slot);
        } else {
            self.quota_roles.insert(slot);
        }
        self.ledger.sorter.roles[slot].quota = quota;
        self.ledger.sorter.tidy_role(slot);
        Ok(())
    }

    /// Whether an operator may set these quotas, all together; one that is `forced` may limit a role to less than it uses, and
    /// guarantee more than there is.
    ///
    /// Cost: the quotas there are; with guarantees also the agents.
    ///
    /// # Errors
    /// As [`update_quota`](Allocator::update_quota); [`Error::LimitBelowUse`], [`Error::GuaranteesAboveCapacity`].
    pub fn check_quotas(&self, quotas: &[(Role, QuotaConfig)], forced: bool) -> Result<(), Error> {
        quotas.iter().try_for_each(|(role, quota)| quota.check(role))?;
        if forced {
            return Ok(());
        }
        for (role, quota) in quotas {
            let used = self.consumed_quota(role);
            if let Some((name, limit)) = quota.limits.iter().find(|(name, limit)| used.get(name) > *limit) {
                let (role, resource, used) = (role.to_string(), name.to_string(), used.get(name));
                return Err(Error::LimitBelowUse { role, resource, limit, used });
            }
        }
        self.check_capacity(quotas)
    }

    /// The guarantees of all roles must fit the cluster together.
    fn check_capacity(&self, quotas: &[(Role, QuotaConfig)]) -> Result<(), Error> {
        if quotas.iter().all(|(_, quota)| quota.guarantees.is_empty()) {
            return Ok(());
        }
        let kept = self.quota_roles.iter().map(|slot| &self.ledger.sorter.roles[*slot]);
        let kept = kept.filter(|node| quotas.iter().all(|(role, _)| *role != node.path));
        let mut guaranteed = ResourceQuantities::none();
        kept.for_each(|node| guaranteed.add(&self.quantities(&node.quota.guarantees)));
        let capacity = self.capacity();
        for (role, quota) in quotas {
            guaranteed.add(&quota.guarantees);
            let above = |(name, _): &(&Name, Scalar)| guaranteed.get(name) > capacity.get(name);
            if let Some((name, _)) = quota.guarantees.iter().find(above) {
                let (guaranteed, capacity) = (guaranteed.get(name), capacity.get(name));
                let (role, resource) = (role.to_string(), name.to_string());
                return Err(Error::GuaranteesAboveCapacity { role, resource, guaranteed, capacity });
            }
        }
        Ok(())
    }

    /// The scalars of all agents that are not revocable.
    fn capacity(&self) -> ResourceQuantities {
        let mut capacity = self.ledger.sorter.totals().clone();
        let agents = self.ledger.agents.iter().map(|(_, agent)| agent).filter(|agent| agent.traits.revocable);
        agents.for_each(|agent| capacity.subtract_all(&self.scalars(&agent.total.revocable())));
        self.quantities(&capacity)
    }

    /// What counts against the quota of a top-level role when it is checked or reported: all its reservations, and what is
    /// allocated to it, but not what is merely offered. Constant cost.
    pub fn consumed_quota(&self, role: &Role) -> ResourceQuantities {
        let sorter = &self.ledger.sorter;
        let consumed = sorter.find_role(role.as_str()).map(|slot| sorter.roles[slot].usage.consumed_allocated());
        self.quantities(&consumed.unwrap_or_default())
    }

    /// What counts against the quota of a top-level role during a run: also what is offered. Constant cost.
    #[cfg(test)]
    pub(crate) fn consumed_or_offered_quota(&self, role: &Role) -> ResourceQuantities {
        let sorter = &self.ledger.sorter;
        let consumed = sorter.find_role(role.as_str()).map(|slot| sorter.roles[slot].usage.consumed());
        self.quantities(&consumed.unwrap_or_default())
    }
}
