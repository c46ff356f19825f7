//! Applies operations on reservations and persistent volumes to the master's copy of an agent's resources.

use std::sync::Arc;

use mesos_access::Approver;
use mesos_allocator::AgentFacts;
use mesos_protocol::ids::{AgentId, FrameworkId, OperationId};
use mesos_protocol::operation::Operation;
use mesos_protocol::resources::{Conversion, Resources};

use super::accept::Pool;
use super::agent_limits::{self, MAX_BYTES};
use super::operations::encoded_size;
use super::{Master, Rescind};
use crate::allocator::Fact;
use crate::operator::Refusal;
use crate::validation::operation as validation;

impl Master {
    /// Applies a framework's operation to the resources of its accepted offers.
    pub(super) fn convert_offered(
        &mut self,
        framework: &FrameworkId,
        id: Option<OperationId>,
        operation: Operation,
        pool: &mut Pool,
    ) -> Result<(), String> {
        let info = &self.state.frameworks.get(framework).ok_or("the framework is unknown")?.info;
        let operation = validation::unallocated(operation, Some(&pool.role))?;
        validation::of_framework(&operation, info, &pool.role)?;
        let approver = self.approver_for(info);
        approver.check_operation(&operation).map_err(|denied| denied.to_string())?;
        if let Some(id) = id.as_ref().filter(|id| self.find_operation(framework, id).is_some()) {
            return Err(format!("the operation id {id} is in use; acknowledge its status, or choose another id"));
        }
        let (conversion, total) =
            self.plan(&pool.agent, &operation, info.principal.as_deref(), &approver).map_err(|no| no.why)?;
        let (mut before, mut after) = (conversion.consumed.clone(), conversion.converted);
        before.allocate(&pool.role);
        after.allocate(&pool.role);
        pool.left.subtract(&before).map_err(|_| format!("it needs {before}, but the offer has {} left", pool.left))?;
        let other_copies = pool.left.filter(|one| one.is_shared() && before.contains_one(one));
        pool.left.subtract_what_is_there(&other_copies);
        before.add(&other_copies);
        // As in Mesos, a resized volume is available only from the next offer.
        if matches!(operation, Operation::GrowVolume { .. } | Operation::ShrinkVolume { .. }) {
            after = Resources::none();
        }
        pool.left.add(&after);
        self.rescind_conflicting(&pool.agent, &conversion.consumed.shared());
        self.set_total(&pool.agent, total);
        self.fact(Fact::Converted { framework: framework.clone(), agent: pool.agent.clone(), before, after });
        self.send_operation(&pool.agent, Some(framework.clone()), id, operation, None);
        Ok(())
    }

    /// Adds a copy of an offered shared volume for each task that wants it.
    pub(super) fn copy_shared(&mut self, framework: &FrameworkId, operation: &Operation, pool: &mut Pool) {
        let (Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. }) = operation else { return };
        let mut after = Resources::none();
        tasks.iter().for_each(|task| after.add(&task.resources.shared()));
        after.allocate(&pool.role);
        after.retain(|volume| pool.left.contains_one(volume));
        if !after.is_empty() {
            pool.left.add(&after);
            let (framework, agent) = (framework.clone(), pool.agent.clone());
            self.fact(Fact::Converted { framework, agent, before: Resources::none(), after });
        }
    }

    /// Applies an operator's operation to resources that no task uses.
    pub(crate) fn convert_unused(
        &mut self,
        agent: &AgentId,
        operation: Operation,
        principal: Option<&str>,
        approver: &Approver,
        ticket: u64,
    ) -> Result<(), Refusal> {
        let operation = validation::unallocated(operation, None)?;
        let (conversion, total) = self.plan(agent, &operation, principal, approver)?;
        self.rescind_conflicting(agent, &conversion.consumed);
        self.set_total(agent, total);
        self.send_operation(agent, None, None, operation, Some(ticket));
        Ok(())
    }

    /// Validates an operation. Returns its effect, and the agent's resources afterwards.
    fn plan(
        &self,
        id: &AgentId,
        operation: &Operation,
        principal: Option<&str>,
        approver: &Approver,
    ) -> Result<(Conversion, Resources), Refusal> {
        let Some(agent) = self.state.connected_agent(id) else {
            self.require_agent(id)?;
            return Err(Refusal::new(409, format!("agent {id} is not connected; retry when it has reregistered")));
        };
        if encoded_size(operation) > MAX_BYTES {
            return Err("the operation exceeds 256 KiB; use fewer resources or labels".into());
        }
        let conversion = validation::check(operation, principal, &agent.info.resources)?;
        let used = self.state.used_total(agent);
        if let Some(volume) = conversion.consumed.iter().find(|one| one.is_persistent_volume() && used.contains_one(one)) {
            return Err(format!("{volume} is in use; kill the tasks that use it first").into());
        }
        let (mut total, mut unused) = (agent.info.resources.clone(), agent.info.resources.clone());
        unused.subtract_what_is_there(&used);
        if !unused.contains(&conversion.consumed) {
            let unused = approver.visible_resources(&unused);
            let why = format!("it needs {}, but the unused resources of agent {id} are {unused}", conversion.consumed);
            return Err(Refusal::new(409, why));
        }
        total.convert(&conversion).map_err(|error| error.to_string())?;
        // A shared framework acts for members, so its operations count against the share of their role.
        let team = if approver.is_under_policy() { agent_limits::team_of(operation) } else { None };
        agent_limits::check_resources(&agent.info.resources, &total, team)?;
        agent_limits::check_operations(agent.operations.tracked.values(), operation, team)?;
        Ok((conversion, total))
    }

    /// Takes a total that differs only in its revocable resources. Offers that still fit stay valid.
    pub(super) fn update_estimate(&mut self, id: &AgentId, total: Resources) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let mut withdrawn = agent.info.resources.revocable();
        withdrawn.subtract_what_is_there(&total);
        self.rescind_conflicting(id, &withdrawn);
        self.set_total(id, total);
    }

    /// Rescinds offers until `needed` is free, and no offer has a copy of a shared volume in it.
    fn rescind_conflicting(&mut self, id: &AgentId, needed: &Resources) {
        let Some(agent) = self.state.agents.get(id).filter(|_| !needed.is_empty()) else { return };
        let mut missing = needed.clone();
        missing.subtract_what_is_there(&self.state.free_on(agent).non_shared());
        for offer in agent.offers.clone() {
            let Some(mut offered) = self.state.offers.get(&offer).map(|offer| offer.resources.clone()) else { continue };
            offered.unallocate();
            let before = missing.clone();
            missing.subtract_what_is_there(&offered.non_shared());
            if missing != before || offered.shared().iter().any(|volume| needed.contains_one(volume)) {
                self.rescind(&offer, Rescind::Reallocation);
            }
        }
    }

    pub(super) fn set_total(&mut self, id: &AgentId, total: Resources) {
        let Some(agent) = self.state.agents.get_mut(id) else { return };
        Arc::make_mut(&mut agent.info).resources = total.clone();
        agent.operations.changed_at = self.facts + 1;
        let facts = Box::new(AgentFacts::of(&agent.info));
        self.fact(Fact::AgentUpdated { id: id.clone(), facts, total });
    }
}
