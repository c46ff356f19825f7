//! Applies the policy and `--acls` to what frameworks, agents and operators ask for.

use libprocess::http::Request;
use mesos_access::policy::Grant;
use mesos_access::{Caller, Workload, role_of};
use mesos_http::acl::{self, Action, Approver, Denied};
use mesos_protocol::agent::AgentInfo;
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::framework::FrameworkInfo;
use mesos_protocol::ids::FrameworkId;
use mesos_protocol::messages::schedulers::StackScheduler;
use mesos_protocol::resources::{ReservationKind, Resource};
use mesos_protocol::roles::Role;
use mesos_protocol::task::{Task, TaskInfo};

use super::Master;
use crate::access::framework_ids::Authentication;
use crate::operator::calls;
use crate::registrar::policy::Edit;
use crate::state::Agent;

/// Why a member's scheduler may not subscribe. Each variant has the stack's name.
#[derive(Debug, thiserror::Error)]
pub(super) enum StackSchedulerError {
    #[error("the scheduler of the stack {0} must have that name; remove --framework_name")]
    OtherName(String),
    #[error("another framework is named {0}; give the stack another name")]
    NameInUse(String),
}

impl Master {
    pub(crate) fn approver_of(&self, request: &Request) -> Approver {
        self.approver.for_caller(&Caller::of(request))
    }

    pub(super) fn authentication_of(&self, framework: &FrameworkInfo) -> Authentication {
        let known = framework.id.as_ref().and_then(|id| self.state.frameworks.get(id));
        known.map(|known| known.authentication).unwrap_or_default()
    }

    pub(super) fn approver_for(&self, framework: &FrameworkInfo) -> Approver {
        self.approver.for_caller(&self.authentication_of(framework).caller(framework.principal.as_deref()))
    }

    /// Disconnects the frameworks that could not subscribe any more. Their tasks follow their failover timeouts.
    pub(crate) fn disconnect_unauthorized(&mut self) {
        let mut refused = Vec::new();
        for (id, framework) in &self.state.frameworks {
            let Some(address) = framework.address.as_ref().filter(|_| framework.connected) else { continue };
            let (info, authentication) = (&framework.info, framework.authentication);
            let checked = self.authorize_roles(info, authentication).map_err(|denied| denied.to_string());
            if let Err(why) = checked.and_then(|()| self.check_ownership(id, info.principal.as_deref(), authentication)) {
                refused.push((id.clone(), address.clone(), why));
            }
        }
        for (id, address, why) in refused {
            tracing::info!(target: "audit", framework = %id, why, "disconnecting a framework");
            self.on_framework_lost(&id, &address);
            self.refuse(address, why);
        }
    }

    /// Whether a framework may use an agent. On one that does not enforce the policy, any user could enter a member's task.
    pub(super) fn may_use_agent(&self, framework: &FrameworkInfo, agent: &Agent) -> bool {
        self.approver_for(framework).serves_all_roles()
            || self.enforcing_agents.contains(agent.address.node, self.moment.now)
    }

    pub(super) fn authorize_roles(&self, framework: &FrameworkInfo, authentication: Authentication) -> Result<(), Denied> {
        let approver = self.approver.for_caller(&authentication.caller(framework.principal.as_deref()));
        // Otherwise a framework without roles would pass every rule.
        if framework.roles.is_empty() {
            return approver.check(Action::RegisterFrameworks, "*");
        }
        framework.roles.iter().try_for_each(|role| approver.check(Action::RegisterFrameworks, role.as_str()))
    }

    /// A member's scheduler has its stack's name, and not that of a framework which acts for all roles.
    pub(super) fn check_stack_scheduler(&self, framework: &FrameworkInfo) -> Result<(), StackSchedulerError> {
        let Some(StackScheduler { stack, .. }) = framework.principal.as_deref().and_then(StackScheduler::of_principal)
        else {
            return Ok(());
        };
        if framework.name != stack {
            return Err(StackSchedulerError::OtherName(stack));
        }
        // A framework that has subscribed earlier keeps its name, so that it can still fail over.
        let is_known = framework.id.as_ref().is_some_and(|id| self.state.frameworks.get(id).is_some());
        let is_shared = |other: &FrameworkInfo| {
            other.name == stack && other.principal != framework.principal && self.approver_for(other).serves_all_roles()
        };
        if !is_known && self.state.frameworks.values().any(|other| is_shared(&other.info)) {
            return Err(StackSchedulerError::NameInUse(stack));
        }
        Ok(())
    }

    pub(super) fn authorize_launch(
        &self,
        framework: &FrameworkInfo,
        executor: Option<&ExecutorInfo>,
        tasks: &[TaskInfo],
    ) -> Result<(), Denied> {
        let approver = self.approver_for(framework);
        let inherited = executor.map_or(framework.user.as_str(), |executor| acl::executor_user(executor, framework));
        for task in tasks {
            let user = task.command.as_ref().and_then(|command| command.user.as_deref()).unwrap_or(inherited);
            let role = role_of(&task.resources, framework);
            approver.check_run_as(&Workload::new(role, user).container(task.container.as_deref()))?;
            if let Some(executor) = executor {
                // The default executor runs as the framework's user. As in Mesos, ACLs do not check that, unless it has volumes.
                let has_volumes = executor.container.as_ref().is_some_and(|container| !container.volumes.is_empty());
                let user =
                    if executor.command.is_some() || has_volumes || approver.is_under_policy() { inherited } else { user };
                approver.check_run_as(&Workload::new(role, user).container(executor.container.as_deref()))?;
            }
        }
        // A role is also offered the volumes of the roles above it.
        let resources = tasks.iter().map(|task| &task.resources).chain(executor.map(|executor| &executor.resources));
        for role in resources.flatten().filter(|one| one.is_persistent_volume()).filter_map(Resource::reserved_for) {
            require_membership(&approver, role, "mounting a volume")?;
        }
        Ok(())
    }

    pub(crate) fn authorize_agent(&self, principal: Option<&str>, agent: &AgentInfo) -> Result<(), Denied> {
        // An agent needs no grant: only a holder of the cluster key can give a node that role.
        let approver = self.approver.for_caller(&Caller::new(principal, true));
        approver.check_all(Action::RegisterAgents)?;
        let reservations = agent.resources.iter().flat_map(|resource| resource.reservations());
        reservations
            .filter(|reservation| reservation.kind == ReservationKind::Static)
            .try_for_each(|reservation| approver.check(Action::ReserveResources, reservation.role.as_str()))
    }

    pub(crate) fn authorize_call(&self, request: &Request, action: &calls::Action) -> Result<(), Denied> {
        let approver = self.approver_of(request);
        match action {
            calls::Action::Convert(_, operation) => approver.check_operation(operation),
            calls::Action::Quotas { quotas, .. } | calls::Action::Edit(Edit::Quotas(quotas)) => {
                quotas.keys().try_for_each(|role| approver.check(Action::UpdateQuotas, role.as_str()))
            }
            calls::Action::Edit(Edit::Weights(weights)) => {
                weights.keys().try_for_each(|role| approver.check(Action::UpdateWeights, role.as_str()))
            }
            calls::Action::Edit(Edit::Schedule(_)) => approver.check_all(Action::UpdateMaintenanceSchedules),
            calls::Action::Edit(Edit::Down(_)) => approver.check_all(Action::StartMaintenances),
            calls::Action::Edit(Edit::Up(_)) => approver.check_all(Action::StopMaintenances),
            calls::Action::Edit(Edit::Deactivate(_)) => approver.check_all(Action::DeactivateAgents),
            calls::Action::Edit(Edit::Reactivate(_)) => approver.check_all(Action::ReactivateAgents),
            calls::Action::Edit(Edit::Drain(_, drain)) if drain.mark_gone => {
                approver.check_all(Action::DrainAgents).and_then(|()| approver.check_all(Action::MarkAgentsGone))
            }
            calls::Action::Edit(Edit::Drain(..) | Edit::Drained(_)) => approver.check_all(Action::DrainAgents),
            calls::Action::MarkGone(_) => approver.check_all(Action::MarkAgentsGone),
            calls::Action::Teardown(id) => self.authorize_teardown(&Caller::of(request), id),
        }
    }

    fn authorize_teardown(&self, caller: &Caller, id: &FrameworkId) -> Result<(), Denied> {
        let approver = self.approver.for_caller(caller);
        let owner = self.state.frameworks.get(id).and_then(|framework| framework.info.principal.as_deref());
        approver.check_owner(Action::TeardownFrameworks, owner)?;
        // The caller could run such a scheduler, and so acts for it.
        let principal = owner.filter(|owner| StackScheduler::of_principal(owner).is_some()).or(caller.name());
        // Another's framework may have claimed the member's name.
        if !approver.serves_all_roles() && self.check_ownership(id, principal, Authentication::of(caller)).is_err() {
            return Err(approver.missing_grant("tearing down another's framework", &Grant::Administrator));
        }
        Ok(())
    }

    /// The policy decides by the task's role and a batch job's Unix user, and the ACLs by its framework's principal.
    pub(crate) fn authorize_kill(&self, approver: &Approver, task: &Task, framework: &FrameworkInfo) -> Result<(), Denied> {
        let role = role_of(&task.resources, framework);
        match role {
            Some(role) => require_membership(approver, role, "killing a task")?,
            None if approver.serves_all_roles() => {}
            None => return Err(approver.missing_grant("killing a task without a role", &Grant::Administrator)),
        }
        if let Some(executor_id) = &task.executor_id
            && let Some(agent) = self.state.agents.get(&task.agent_id)
            && let Some(executor) = agent.executors.get(&(task.framework_id.clone(), executor_id.clone()))
            && acl::is_batch_executor(&executor.info)
        {
            approver.check_batch_user(role, acl::executor_user(&executor.info, framework))?;
        }
        approver.acls_only().check_owner(Action::TeardownFrameworks, framework.principal.as_deref())
    }
}

fn require_membership(approver: &Approver, role: &Role, what: &str) -> Result<(), Denied> {
    approver.check_grants(Action::RegisterFrameworks, role.as_str()).map_err(|_| {
        let grant = Grant::Member { role: role.clone(), run_as: Default::default() };
        approver.missing_grant(&format!("{what} of role {:?}", role.as_str()), &grant)
    })
}
