//! Inputs about resources that were offered or are used.

use std::time::Duration;

use mesos_protocol::ids::{AgentId, FrameworkId};
use mesos_protocol::offer::{Filters, REFUSE_MAX};
use mesos_protocol::resources::{Resource, Resources};
use mesos_protocol::roles::Role;

use super::Allocator;
use super::frameworks::check_allocated;
use crate::error::Error;
use crate::filters::{Filter, nanoseconds};
use crate::ledger::{Hold, Ledger};
use crate::slots::Slot;

impl Allocator {
    /// Recovers the resources of an offer (declined, unused, rescinded) or of a terminal task (`is_allocated`). `resources`
    /// are allocated to the offer's role. With `filters`, they are not offered to the framework on this agent for that time.
    /// Does not trigger a run. Resources of a removed agent are ignored.
    ///
    /// Cost: the resources, the path of the role; with filters also the logarithm of the agent's filters.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the framework does not have them there; [`Error::RoleMissing`].
    pub fn recover_resources(
        &mut self,
        framework: &FrameworkId,
        agent: &AgentId,
        resources: &Resources,
        filters: Option<Filters>,
        is_allocated: bool,
        now: Duration,
    ) -> Result<(), Error> {
        let Ok(slot) = self.agent_slot(agent) else { return Ok(()) };
        let how = if is_allocated { Hold::Allocated } else { Hold::Offered };
        let Some(&framework_slot) = self.framework_slots.get(framework) else {
            self.ledger.release_orphan(slot, framework, resources);
            return Ok(());
        };
        for (client, part) in self.parts(framework_slot, framework, agent, slot, resources, how)? {
            let part = self.ledger.take(slot, client, part, how);
            if let Some(filters) = filters {
                self.refuse(slot, client, &part, filters, now);
            }
            self.ledger.give_back(slot, client, part, how);
            self.drop_unsubscribed(client);
        }
        Ok(())
    }

    /// Splits resources by client, strips their role, and checks that they are held. `None` means all that the client holds.
    fn parts(
        &self,
        framework: Slot,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        agent: Slot,
        resources: &Resources,
        how: Hold,
    ) -> Result<Vec<(Slot, Option<Resources>)>, Error> {
        if let Some(client) = self.holder_of_all(framework, agent, resources, how) {
            return Ok(vec![(client, None)]);
        }
        let mut parts = Vec::with_capacity(1);
        for (role, part) in by_role(resources)? {
            let client = self.frameworks[framework].member(&role).map(|member| member.client);
            let held = client.and_then(|client| self.ledger.agents[agent].held_by(client));
            let held = held.map(|held| held.of(how));
            match (client, held) {
                (Some(client), Some(held)) if held.contains(&part) => parts.push((client, Some(part))),
                (_, held) => {
                    return Err(Error::NotHeld {
                        framework: framework_id.clone(),
                        agent: agent_id.clone(),
                        wanted: Box::new(part),
                        held: Box::new(held.cloned().unwrap_or_default()),
                    });
                }
            }
        }
        Ok(parts)
    }

    /// The client whose resources on the agent are exactly these, as when an offer comes back whole. Nothing is copied.
    fn holder_of_all(&self, framework: Slot, agent: Slot, resources: &Resources, how: Hold) -> Option<Slot> {
        let role = resources.iter().next()?.allocated_to()?;
        let client = self.frameworks[framework].member(role)?.client;
        let held = self.ledger.agents[agent].held_by(client)?;
        resources.are_allocated(held.of(how), role).then_some(client)
    }

    /// Installs a decline filter for these resources.
    fn refuse(&mut self, agent: Slot, client: Slot, resources: &Resources, filters: Filters, now: Duration) {
        let entry = &self.ledger.sorter.clients[client];
        // A filter for a framework that is not active would outlive the deactivation that ended the others.
        let takes_part = self.frameworks[entry.framework].active;
        #[cfg(test)]
        let takes_part = takes_part && self.ledger.bug != Some(crate::faults::Bug::FilterForgotten);
        if filters.refuse.is_zero() || resources.is_empty() || !takes_part {
            return;
        }
        let lasts = filters.refuse.min(REFUSE_MAX).max(self.options.allocation_interval);
        let filter = Filter {
            client,
            generation: entry.wants.generation,
            refused: 0,
            batch: self.batch,
            until: nanoseconds(now.saturating_add(lasts)),
        };
        let moment = self.moment(now);
        let Ledger { agents, sorter, .. } = &mut self.ledger;
        agents[agent].filters.add(filter, resources, &mut self.refused, |filter| sorter.is_in_force(filter, moment));
    }

    /// Installs a filter for the unallocated `resources` on an agent, as if the framework had declined them, without
    /// recovering anything.
    ///
    /// Cost: the logarithm of the agent's filters.
    ///
    /// # Errors
    /// [`Error::AgentUnknown`]; [`Error::FrameworkUnknown`] if it is not known in that role.
    pub fn refuse_resources(
        &mut self,
        framework: &FrameworkId,
        agent: &AgentId,
        role: &Role,
        resources: &Resources,
        filters: Filters,
        now: Duration,
    ) -> Result<(), Error> {
        let slot = self.agent_slot(agent)?;
        let client = self.client(framework, role).ok_or_else(|| Error::FrameworkUnknown(framework.clone()))?;
        self.refuse(slot, client, resources, filters, now);
        Ok(())
    }

    /// How many refuse filters are kept, invalidated ones included. Cost: the agents.
    pub fn filters_installed(&self) -> usize {
        self.ledger.agents.iter().map(|(_, agent)| agent.filters.iter().count()).sum()
    }

    /// An offer was accepted: these resources (allocated to its role) are used now and count against quota also in reports.
    ///
    /// Cost: the resources.
    ///
    /// # Errors
    /// [`Error::AgentUnknown`], [`Error::FrameworkUnknown`], [`Error::RoleMissing`]; [`Error::NotHeld`] if they were not
    /// offered to the framework.
    pub fn transition_offered_to_allocated(
        &mut self,
        framework: &FrameworkId,
        agent: &AgentId,
        resources: &Resources,
    ) -> Result<(), Error> {
        let slot = self.agent_slot(agent)?;
        let framework_slot = self.framework_slot(framework)?;
        for (client, part) in self.parts(framework_slot, framework, agent, slot, resources, Hold::Offered)? {
            let part = self.ledger.take(slot, client, part, Hold::Offered);
            self.ledger.accept(slot, client, &part);
        }
        Ok(())
    }
}

/// Groups resources by allocation role and strips that role.
fn by_role(resources: &Resources) -> Result<Vec<(Role, Resources)>, Error> {
    check_allocated(resources)?;
    // Nearly always all of one role: then nothing has to be grouped.
    if let Some(first) = resources.iter().next().and_then(Resource::allocated_to)
        && resources.iter().all(|resource| resource.allocated_to() == Some(first))
    {
        let role = first.clone();
        let mut part = resources.clone();
        part.unallocate();
        return Ok(vec![(role, part)]);
    }
    let groups = resources.allocations().into_iter();
    Ok(groups
        .map(|(role, mut part)| {
            part.unallocate();
            (role, part)
        })
        .collect())
}
