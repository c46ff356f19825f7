//! Asks `--acceptance_hook` whether a step of a deploy with `acceptanceMode` `CHECKS` may replace the old tasks.

use mesos_framework::{
    fetch::{Fetch, Fetched},
    prelude::*,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{ACCEPTANCE, DeployState, Entry, Shared, TaskRecord, deploys::FailureReason};
use crate::{
    model::{Deploy, Millis, now},
    views,
};

const POLL_INTERVAL: Millis = 5000;

/// The check of one step.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Acceptance {
    pub(crate) began_at: Option<Millis>,
    pub(crate) has_passed: bool,
    /// The hook's last message, or why it gave none.
    pub(crate) message: Option<String>,
    /// When the last request of this step was sent. A response is ignored without it.
    #[serde(skip)]
    asked_at: Option<Millis>,
}

impl Entry {
    pub(super) fn needs_acceptance(&self) -> bool {
        let has_passed = self.record.pending.as_ref().is_some_and(|pending| pending.acceptance.has_passed);
        self.pending_deploy().is_some_and(Deploy::has_checks) && !has_passed
    }

    /// Call it while the new tasks of the step are all healthy. It may fail the deploy.
    pub(super) fn poll_acceptance(&mut self, shared: &mut Shared, step: &mut Step) {
        let timeout = self.deploy_timeout().as_millis() as Millis;
        let Some(pending) = &mut self.record.pending else { return };
        let deadline = *pending.acceptance.began_at.get_or_insert(now(step)) + timeout;
        let next_at = pending.acceptance.asked_at.map_or(0, |time| time + POLL_INTERVAL);
        let cause = pending.acceptance.message.clone().unwrap_or_else(|| "it has not responded".into());
        let Some(url) = shared.config.acceptance_hook.clone() else {
            return self.reject(DeployState::Failed, "the leader has no --acceptance_hook".into(), shared, step);
        };
        if self.is_due(deadline, step) {
            let message = format!("the acceptance hook did not decide within deployHealthTimeoutSeconds: {cause}");
            return self.reject(DeployState::Overdue, message, shared, step);
        }
        let key = format!("{ACCEPTANCE}{}", self.id());
        if !step.is_fetching(&key) && self.is_due(next_at, step) {
            let mut fetch = Fetch::new("POST", url);
            fetch.body = self.question();
            fetch.role = Some(self.record.scope.role.clone());
            step.fetch(key, fetch);
            if let Some(pending) = &mut self.record.pending {
                pending.acceptance.asked_at = Some(now(step));
            }
        }
    }

    fn question(&self) -> Option<Value> {
        let version = self.record.pending.as_ref()?.marker.version;
        let describe =
            |task: &TaskRecord| json!({ "taskId": task.id_object(), "host": task.site.host, "ports": task.site.ports });
        let tasks = |is_new: bool| {
            let active = self.tasks.values().filter(|task| task.cleanup.is_none() && (task.version == version) == is_new);
            Vec::from_iter(active.map(describe))
        };
        let mut body = json!({
            "request": views::request(self.definition_of(version)),
            "deploy": self.pending_deploy(),
            "pendingDeploy": views::pending_deploy(self),
            "activeTasksForPendingDeploy": tasks(true),
            "otherActiveTasksForRequest": tasks(false),
        });
        views::complete(&mut body);
        Some(body)
    }

    /// Anything but a decision leads to another request.
    pub(crate) fn on_acceptance_response(&mut self, result: Result<Fetched, String>, shared: &mut Shared, step: &mut Step) {
        let Some(pending) = self.record.pending.as_mut().filter(|pending| pending.acceptance.asked_at.is_some()) else {
            return;
        };
        let body = match result {
            Ok(response) if response.is_success() => serde_json::from_str(&response.body).unwrap_or(Value::Null),
            Ok(response) => json!({ "message": format!("status {}", response.status) }),
            Err(error) => json!({ "message": error }),
        };
        let message = body["message"].as_str().or(body["state"].as_str()).unwrap_or("its response has no state");
        let message = format!("{message:.500}");
        pending.acceptance.message = Some(message.clone());
        pending.acceptance.has_passed = body["state"] == "SUCCEEDED";
        if body["state"] == "FAILED" {
            self.reject(DeployState::Failed, format!("the acceptance hook has failed it: {message}"), shared, step);
        }
    }

    fn reject(&mut self, state: DeployState, message: String, shared: &mut Shared, step: &mut Step) {
        self.fail_deploy(state, FailureReason::TaskFailedHealthChecks, message, shared, step);
    }
}
