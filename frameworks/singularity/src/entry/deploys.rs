//! A deploy's way from pending to active, or back. Its steps only say how many instances have the new version.

use mesos_framework::{prelude::*, table::Budget};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{By, Entry, PendingType, Shared, State, acceptance::Acceptance};
use crate::{
    journal::EventType,
    model::{Millis, NewDeploy, Request, RequestType, conflict, ensure, now},
    storage,
};

const MAX_LISTED_FAILURES: usize = 20;

names!(DeployState { Succeeded, Failed, Overdue, Canceled });
names!(FailureReason {
    TaskFailedOnStartup,
    TaskFailedHealthChecks,
    TaskCouldNotBeScheduled,
    TaskNeverEnteredRunning,
    TaskExpectedRunningFinished,
    DeployCancelled,
    DeployOverdue,
    LoadBalancerUpdateFailed,
    PendingDeployRemoved,
});

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Marker {
    /// The version of its replicas.
    pub(crate) version: u64,
    pub(crate) deploy_id: String,
    pub(crate) timestamp: Millis,
    pub(crate) by: By,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Pending {
    pub(crate) marker: Marker,
    pub(crate) updated_request: Option<Request>,
    /// The instances that have the new version after this step.
    pub(crate) target: u32,
    /// Those that had it after the last complete step.
    pub(crate) current: u32,
    steps: u32,
    pub(crate) step_began_at: Millis,
    pub(crate) step_ended_at: Option<Millis>,
    step_failures: u32,
    #[serde(default)]
    pub(crate) acceptance: Acceptance,
    /// In the form of the API.
    pub(crate) failures: Vec<Value>,
}

impl Pending {
    fn begin_step(&mut self, target: u32, step: &Step) {
        self.target = target;
        self.current = self.current.min(target);
        self.step_failures = 0;
        self.step_began_at = now(step);
        self.step_ended_at = None;
        self.steps += 1;
        self.acceptance = Acceptance::default();
    }
}

impl Entry {
    /// `new` has been validated.
    pub(crate) fn start_deploy(
        &mut self,
        new: NewDeploy,
        by: By,
        shared: &mut Shared,
        step: &mut Step,
    ) -> Result<(), ApiError> {
        let NewDeploy { deploy, updated_request, unpause_on_successful_deploy, .. } = new;
        if let Some(pending) = &self.record.pending {
            return Err(conflict(format!(
                "the deploy {} is in progress; wait for it, or cancel it",
                pending.marker.deploy_id
            )));
        }
        let is_paused = self.record.state == State::Paused;
        if is_paused && unpause_on_successful_deploy != Some(true) {
            return Err(conflict("the request is paused; unpause it, or set unpauseOnSuccessfulDeploy"));
        }
        let is_used = self.deploys.values().any(|other| other.id == deploy.id)
            || shared.journal.deploy(self.id(), &deploy.id).is_some();
        ensure(!is_used, format!("the deploy id {} has been used; choose another", deploy.id))?;
        step.put(
            storage::deploy(self.id(), self.record.sequence + 1),
            &storage::StoredDeploy::new(deploy.clone()),
            Budget::NewWork,
        )?;

        let marker = Marker { version: self.next_number(), deploy_id: deploy.id.clone(), timestamp: now(step), by };
        shared.journal.deploy_started(&self.record.scope.role, &marker, &deploy, step);
        let count = updated_request.as_ref().unwrap_or(&self.record.definition).count();
        let target = deploy.steps().size.min(count);
        self.deploys.insert(marker.version, deploy);
        if is_paused {
            self.set_state(State::DeployingToUnpause, EventType::DeployedToUnpause, &marker.by, shared, step);
        }
        self.record.pending = Some(Pending {
            marker,
            updated_request,
            target,
            current: 0,
            steps: 1,
            step_began_at: now(step),
            step_ended_at: None,
            step_failures: 0,
            acceptance: Acceptance::default(),
            failures: Vec::new(),
        });
        if !self.record.definition.is_long_running() {
            self.finish_deploy(DeployState::Succeeded, None, shared, step);
            self.start_runs_of_deploy(step);
        }
        Ok(())
    }

    fn start_runs_of_deploy(&mut self, step: &mut Step) {
        let run = self.active_deploy().and_then(|deploy| deploy.run_immediately.clone());
        if self.record.definition.kind() == RequestType::RunOnce || run.is_some() {
            self.drop_runs(|run| run.kind == PendingType::NewDeploy || run.kind == PendingType::TaskDone, step);
            let user = self.record.active.as_ref().and_then(|marker| marker.by.user.clone());
            self.add_run(PendingType::NewDeploy, run.unwrap_or_default(), user, step);
        }
        self.requeue(step);
    }

    fn pending_mut(&mut self, deploy_id: &str) -> Result<&mut Pending, ApiError> {
        let pending = self.record.pending.as_mut().filter(|pending| pending.marker.deploy_id == deploy_id);
        pending.ok_or_else(|| ApiError::bad_request(format!("the deploy {deploy_id:.50} is not pending")))
    }

    /// Moves a pending deploy to a step that a user has chosen.
    pub(crate) fn set_deploy_target(&mut self, deploy_id: &str, target: u32, step: &Step) -> Result<(), ApiError> {
        let version = self.pending_mut(deploy_id)?.marker.version;
        let count = self.definition_of(version).count();
        ensure((1..=count).contains(&target), format!("targetActiveInstances: write 1 to {count}"))?;
        self.pending_mut(deploy_id)?.begin_step(target, step);
        Ok(())
    }

    pub(crate) fn cancel_deploy(
        &mut self,
        deploy_id: &str,
        by: &By,
        shared: &mut Shared,
        step: &mut Step,
    ) -> Result<(), ApiError> {
        self.pending_mut(deploy_id)?;
        let message = format!("canceled by {}", by.user.as_deref().unwrap_or("a user"));
        self.fail_deploy(DeployState::Canceled, FailureReason::DeployCancelled, message, shared, step);
        Ok(())
    }

    /// Counts the failure of a task of the pending deploy.
    pub(super) fn count_deploy_failure(
        &mut self,
        task: &TaskId,
        reason: FailureReason,
        message: String,
        shared: &mut Shared,
        step: &mut Step,
    ) {
        let allowed = self.pending_deploy().map_or(0, |deploy| deploy.steps().allowed_failures);
        let (Some(pending), Some(task)) = (&mut self.record.pending, self.tasks.get(task)) else { return };
        pending.step_failures += 1;
        if pending.failures.len() == MAX_LISTED_FAILURES {
            pending.failures.remove(0);
        }
        pending.failures.push(json!({ "reason": reason, "taskId": task.id_object(), "message": message }));
        if pending.step_failures > allowed {
            let message = format!("the task {} failed: {message}", task.id);
            self.finish_deploy(DeployState::Failed, Some(message), shared, step);
        }
    }

    pub(super) fn fail_deploy(
        &mut self,
        state: DeployState,
        reason: FailureReason,
        message: String,
        shared: &mut Shared,
        step: &mut Step,
    ) {
        if let Some(pending) = &mut self.record.pending {
            pending.failures.push(json!({ "reason": reason, "message": message }));
            self.finish_deploy(state, Some(message), shared, step);
        }
    }

    /// Ends the pending deploy, or its step, if that is due. Returns whether the replicas' target has changed.
    pub(super) fn advance_deploy(&mut self, shared: &mut Shared, step: &mut Step) -> bool {
        let (Some(pending), Some(deploy)) = (&self.record.pending, self.pending_deploy()) else { return false };
        let (steps, version) = (deploy.steps(), pending.marker.version);
        let count = self.definition_of(version).count();
        if let Some(message) = self.replicas.failure() {
            self.fail_overdue(version, message.to_owned(), shared, step);
            return true;
        }
        let has_switched = |index| {
            self.replicas.all().get(&index).is_some_and(|replica| {
                let is_up = replica.run.as_ref().is_some_and(|run| run.version == version && run.is_up());
                is_up && !replica.is_new && replica.old.as_ref().is_none_or(|old| old.is_stopping)
            })
        };
        if self.replicas.awaits_switch() || !(0..pending.target.min(count)).all(has_switched) {
            return false;
        }
        if pending.target >= count {
            self.finish_deploy(DeployState::Succeeded, None, shared, step);
            return true;
        }
        let ended_at = pending.step_ended_at.unwrap_or(now(step));
        let goes_on = steps.advances && self.is_due(ended_at + steps.wait, step);
        let Some(pending) = &mut self.record.pending else { return false };
        pending.current = pending.target;
        pending.step_ended_at = Some(ended_at);
        if goes_on {
            let target = if pending.steps >= steps.cycles { count } else { pending.target.saturating_add(steps.size) };
            pending.begin_step(target.min(count), step);
        }
        goes_on
    }

    fn fail_overdue(&mut self, version: u64, message: String, shared: &mut Shared, step: &mut Step) {
        let own = || self.tasks.values().filter(|task| task.version == version && task.cleanup.is_none());
        let Some(pending) = &mut self.record.pending else { return };
        if own().count() < pending.target as usize {
            pending.failures.push(json!({ "reason": FailureReason::TaskCouldNotBeScheduled, "message": message }));
        }
        for task in own().filter(|task| !task.is_healthy).take(MAX_LISTED_FAILURES) {
            let reason = match task.running_since {
                Some(_) => FailureReason::TaskFailedHealthChecks,
                None => FailureReason::TaskNeverEnteredRunning,
            };
            pending.failures.push(json!({ "reason": reason, "taskId": task.id_object(), "message": task.last_check() }));
        }
        self.fail_deploy(DeployState::Overdue, FailureReason::DeployOverdue, message, shared, step);
    }

    fn finish_deploy(&mut self, state: DeployState, message: Option<String>, shared: &mut Shared, step: &mut Step) {
        let Some(Pending { marker, updated_request, failures, .. }) = self.record.pending.take() else { return };
        let result = json!({ "deployState": state, "message": message, "deployFailures": failures, "timestamp": now(step) });
        let deploy = &self.deploys[&marker.version];
        shared.journal.deploy_ended(self.scope_of(Some(deploy)), &marker, deploy, result, step);
        let by = By { user: marker.by.user.clone(), message: Some(format!("deploy {}: {state}", marker.deploy_id)) };
        if state != DeployState::Succeeded {
            if state != DeployState::Canceled {
                let subject = format!("The deploy {} of {} has failed", marker.deploy_id, self.id());
                self.mail(subject, message.unwrap_or_default(), shared, step);
            }
            if self.record.state == State::DeployingToUnpause {
                self.set_state(State::Paused, EventType::Paused, &by, shared, step);
            }
            return;
        }
        self.record.active = Some(marker);
        if let Some(definition) = updated_request {
            self.redefine(definition, &by, shared, step);
        }
        match self.record.state {
            State::DeployingToUnpause => self.resume(&by, shared, step),
            State::SystemCooldown => self.leave_cooldown(&by, shared, step),
            State::Finished => self.set_state(State::Active, EventType::Updated, &by, shared, step),
            _ => {}
        }
        self.record.cooldown = Default::default();
    }
}
