//! The bodies of actions.

use mesos_framework::prelude::*;

use super::{Artifact, Attributes, Deploy, Millis, Request, Resources, Texts, check_id, check_variables, ensure};

const MAX_RUN_BYTES: usize = 32 << 10;
const MAX_DELAY: Millis = 30 * 24 * 3600 * 1000;

names!(MachineState { MissingOnStartup, Active, StartingDecommission, Decommissioning, Decommissioned, Dead, Frozen });

object!(NewDeploy {
    deploy: Deploy,
    unpause_on_successful_deploy: Option<bool>,
    message: Option<String>,
    updated_request: Option<Request>,
});

object!(DeployUpdate { request_id: String, deploy_id: String, target_active_instances: u32 });

object!(
    /// The body of an action on a request or a task. Each action [allows](Action::allow) some of the members.
    Action {
        message: Option<String>,
        action_id: Option<String>,
        duration_millis: Option<Millis>,
        skip_healthchecks: Option<bool>,
        kill_tasks: Option<bool>,
        incremental: Option<bool>,
        instances: Option<u32>,
        bounce: Option<bool>,
        r#override: Option<bool>,
        wait_for_replacement_task: Option<bool>,
        delete_from_load_balancer: Option<bool>,
        /// No mail is sent about actions anyway.
        skip_email_notification: Option<bool>,
        /// Some clients repeat the request's id.
        id: Option<String>,
    }
);

object!(RunNow {
    message: Option<String>,
    run_id: Option<String>,
    /// Only long-running tasks have health checks, so it changes nothing.
    skip_healthchecks: Option<bool>,
    command_line_args: Vec<String>,
    resources: Option<Resources>,
    run_as_user_override: Option<String>,
    env_overrides: Texts,
    required_agent_attribute_overrides: Attributes,
    allowed_agent_attribute_overrides: Attributes,
    extra_artifacts: Vec<Artifact>,
    run_at: Option<Millis>,
});

object!(MachineChange {
    message: Option<String>,
    action_id: Option<String>,
    duration_millis: Option<Millis>,
    revert_to_state: Option<MachineState>,
    kill_tasks_on_decommission_timeout: Option<bool>,
});

impl Action {
    /// Refuses the members that are set, and are neither in `members` nor common to all actions.
    pub(crate) fn allow(self, members: &[&str]) -> Result<Action, ApiError> {
        let common = ["message", "actionId", "skipEmailNotification", "id"];
        for (name, value) in serde_json::json!(self).as_object().into_iter().flatten() {
            let is_allowed = *value == false || common.contains(&name.as_str()) || members.contains(&name.as_str());
            ensure(is_allowed, format!("{name}: this action does not take it; remove it"))?;
        }
        super::check_duration("durationMillis", self.duration_millis)?;
        Ok(self)
    }
}

impl RunNow {
    pub(crate) fn validate(&self, deploy: &Deploy, now: Millis) -> Result<(), ApiError> {
        ensure(serde_json::json!(self).to_string().len() <= MAX_RUN_BYTES, "a run has at most 32 KiB")?;
        ensure(self.run_at.is_none_or(|time| time <= now + MAX_DELAY), "runAt: at most 30 days ahead")?;
        if let Some(id) = &self.run_id {
            check_id("runId", id, 100, "_-.:@")?;
        }
        if let Some(resources) = &self.resources {
            resources.validate()?;
            if let Some(container) = &deploy.container_info {
                container.validate(resources.num_ports)?;
            }
        }
        ensure(
            !self.required_agent_attribute_overrides.contains_key(""),
            "the name of an agent attribute must not be empty",
        )?;
        check_variables("envOverrides", &self.env_overrides)
    }
}
