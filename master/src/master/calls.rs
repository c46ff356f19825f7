//! Less common scheduler calls: UPDATE_FRAMEWORK, MESSAGE, SHUTDOWN and REQUEST.

use libprocess::{Address, collections::Collect};
use mesos_protocol::constraints::OfferConstraints;
use mesos_protocol::framework::FrameworkInfo;
use mesos_protocol::ids::{AgentId, ExecutorId, FrameworkId};
use mesos_protocol::messages::{master_agent::ToAgent, master_scheduler::ToScheduler};
use mesos_protocol::offer::ResourceRequest;
use mesos_protocol::roles::Role;
use mesos_protocol::values::Blob;

use super::Master;
use crate::access::framework_ids::Authentication;
use crate::allocator::Fact;
use crate::state::{Framework, Wants};
use crate::validation;

impl Master {
    /// Handles UPDATE_FRAMEWORK atomically.
    pub(crate) fn on_update_framework(
        &mut self,
        from: &Address,
        mut info: FrameworkInfo,
        suppressed: Vec<Role>,
        constraints: &OfferConstraints,
    ) {
        let Some(id) = info.id.clone() else { return self.drop_message("update framework", &info.name) };
        let Some(known) = self.state.framework_at(&id, from).map(|framework| framework.info.clone()) else {
            return self.drop_message("update framework", &id);
        };
        // The master may have filled in the principal at the subscription.
        info.principal = info.principal.or_else(|| known.principal.clone());
        let wants = self.wants(&info, self.authentication_of(&info), suppressed, constraints);
        let wants = match wants.and_then(|wants| may_update(&known, &info).map(|()| wants)) {
            Ok(wants) => wants,
            Err(why) => return self.refuse_call(&id, "UPDATE_FRAMEWORK", why),
        };
        let changed = *known != info;
        self.update_framework(&id, info, wants);
        if changed {
            self.tell_its_agents(&id);
        }
    }

    /// Validates and authorizes a framework's description, and compiles its offer constraints.
    pub(super) fn wants(
        &self,
        info: &FrameworkInfo,
        authentication: Authentication,
        suppressed: Vec<Role>,
        constraints: &OfferConstraints,
    ) -> Result<Wants, String> {
        validation::framework(info, &suppressed, self.settings.root_submissions)?;
        self.allowed_roles.check(&info.roles)?;
        self.authorize_roles(info, authentication).map_err(|denied| denied.to_string())?;
        self.check_stack_scheduler(info).map_err(|error| error.to_string())?;
        let declared = std::sync::Arc::new(constraints.clone());
        let constraints = validation::constraints(info, constraints, self.settings.pattern_limits)?;
        Ok(Wants { suppressed: suppressed.into_iter().collect_set(), constraints, declared })
    }

    /// Tells the framework that a call was rejected.
    pub(super) fn refuse_call(&mut self, id: &FrameworkId, call: &str, why: String) {
        tracing::info!(framework = %id, call, why, "a call is refused");
        let term = self.settings.term;
        self.tell_framework(id, ToScheduler::Refused { term, call: call.to_owned(), why });
    }

    /// Forwards a framework's message to its executor.
    pub(crate) fn on_framework_message(
        &mut self,
        from: &Address,
        framework_id: FrameworkId,
        agent: &AgentId,
        executor_id: ExecutorId,
        data: Blob,
    ) {
        if self.state.framework_at(&framework_id, from).is_none() {
            return self.drop_message("message", &framework_id);
        }
        self.metrics.messages_framework_to_executor.increment();
        if self.state.connected_agent(agent).is_none() {
            self.metrics.invalid_framework_to_executor_messages.increment();
            return tracing::debug!(%agent, executor = %executor_id, "dropped a framework message: the agent is not connected");
        }
        self.metrics.valid_framework_to_executor_messages.increment();
        let term = self.settings.term;
        self.tell_agent(agent, ToAgent::FrameworkMessage { term, framework_id, executor_id, data });
    }

    /// Forwards an executor's message to its framework.
    pub(crate) fn on_executor_message(
        &mut self,
        from: &Address,
        agent_id: AgentId,
        framework: &FrameworkId,
        executor_id: ExecutorId,
        data: Blob,
    ) {
        if self.state.agent_at(&agent_id, from).is_none() {
            return self.drop_message("executor message", &agent_id);
        }
        self.metrics.messages_executor_to_framework.increment();
        let term = self.settings.term;
        match self.tell_framework(framework, ToScheduler::Message { term, agent_id, executor_id, data }) {
            true => self.metrics.valid_executor_to_framework_messages.increment(),
            false => self.metrics.invalid_executor_to_framework_messages.increment(),
        }
    }

    /// Handles SHUTDOWN of an executor.
    pub(crate) fn on_shutdown_executor(
        &mut self,
        from: &Address,
        framework_id: FrameworkId,
        executor_id: ExecutorId,
        agent: &AgentId,
    ) {
        if self.state.framework_at(&framework_id, from).is_none() {
            return self.drop_message("shutdown", &framework_id);
        }
        if self.state.connected_agent(agent).is_none() {
            let why = format!("executor {executor_id} cannot be shut down: its agent {agent} is not connected");
            return self.refuse_call(&framework_id, "SHUTDOWN", why);
        }
        self.kill_waiting_for_executor(agent, &framework_id, &executor_id);
        let term = self.settings.term;
        self.tell_agent(agent, ToAgent::ShutdownExecutor { term, framework_id, executor_id });
    }

    /// Handles REQUEST.
    pub(crate) fn on_request(&mut self, from: &Address, id: &FrameworkId, requests: Vec<ResourceRequest>) {
        if self.state.framework_at(id, from).is_none() {
            return self.drop_message("request", id);
        }
        self.metrics.messages_resource_request.increment();
        tracing::info!(framework = %id, ?requests, "ignoring a resource request");
        self.fact(Fact::Requested { id: id.clone(), requests });
    }
}

/// Rejects changes to fields that are immutable while subscribed.
fn may_update(known: &FrameworkInfo, info: &FrameworkInfo) -> Result<(), String> {
    let fixed = [
        ("user", known.user != info.user),
        ("principal", known.principal != info.principal),
        ("checkpoint", known.checkpoint != info.checkpoint),
    ];
    match fixed.into_iter().find(|(_, changed)| *changed) {
        Some((what, _)) => Err(format!("{what} of a framework cannot be changed; leave it as it was")),
        None => Ok(()),
    }
}

impl Framework {
    /// The allocator's view of the framework.
    pub(crate) fn subscription(&self) -> mesos_allocator::Subscription {
        let Wants { suppressed, constraints, .. } = &self.wants;
        mesos_allocator::Subscription::of(&self.info, suppressed.iter().cloned()).constrained(constraints.clone())
    }
}
