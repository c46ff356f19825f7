//! What users do to a request. Some actions expire, and are then undone.

use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

use super::{By, CleanupType, DeployState, Entry, PendingType, Shared, State, deploys::FailureReason};
use crate::{
    journal::EventType,
    model::{Action, Millis, Request, RequestType, conflict, ensure, now},
};

const DEFAULT_BOUNCE_TIME: Millis = 3_600_000;
/// Scaling down by more, or to less than half of more, has to be acknowledged.
const LARGE_SCALE_DOWN: u32 = 10;

names!(ExpiringKind { Bounce, Pause, Scale, SkipHealthchecks });

#[derive(Serialize, Deserialize)]
pub(crate) struct Expiring {
    pub(crate) started_at: Millis,
    pub(crate) user: Option<String>,
    /// It has a duration and an id.
    pub(crate) action: Action,
    pub(crate) revert_to_instances: Option<u32>,
    pub(crate) revert_to_skip_healthchecks: Option<bool>,
}

impl Entry {
    /// Checks a new definition against the present one, and against the deploys.
    pub(crate) fn check_update(&self, new: &Request) -> Result<(), ApiError> {
        let old = &self.record.definition;
        ensure(new.id == old.id, "updatedRequest: its id must be the deploy's requestId")?;
        let is_alike = new.is_long_running() && old.is_long_running() && !old.is_load_balanced();
        ensure(
            new.kind() == old.kind() || is_alike,
            format!("requestType: it cannot change from {}; use another id", old.kind()),
        )?;
        ensure(new.is_load_balanced() == old.is_load_balanced(), "loadBalanced: it cannot change; use another id")?;
        let role = &self.record.scope.role;
        let keeps_role = new.required_role.as_ref().is_none_or(|name| name == role.as_str());
        ensure(keeps_role, format!("requiredRole or group: it cannot change from {role}; use another id"))
    }

    pub(crate) fn update(&mut self, new: Request, by: &By, shared: &mut Shared, step: &mut Step) -> Result<(), ApiError> {
        self.check_update(&new)?;
        self.check_no_update_is_pending()?;
        let size = |request: &Request| serde_json::json!(request).to_string().len();
        step.check_capacity(size(&new).saturating_sub(size(&self.record.definition)))?;
        if new != self.record.definition {
            self.redefine(new, by, shared, step);
        }
        Ok(())
    }

    fn check_no_update_is_pending(&self) -> Result<(), ApiError> {
        match self.record.pending.as_ref().filter(|pending| pending.updated_request.is_some()) {
            Some(pending) => {
                Err(conflict(format!("the deploy {} is about to update the request; wait for it", pending.marker.deploy_id)))
            }
            None => Ok(()),
        }
    }

    pub(super) fn redefine(&mut self, new: Request, by: &By, shared: &mut Shared, step: &mut Step) {
        if new.instances != self.record.definition.instances {
            self.record.expiring.remove(&ExpiringKind::Scale);
        }
        if self.record.state == State::Finished && new.kind() == RequestType::Scheduled {
            self.record.state = State::Active;
        }
        if new.schedule != self.record.definition.schedule {
            self.record.scheduled_since = now(step);
        }
        self.record.definition = new;
        self.drop_runs(|run| run.kind == PendingType::TaskDone, step);
        self.requeue(step);
        self.note(EventType::Updated, by, shared, step);
    }

    pub(crate) fn delete(&mut self, by: &By, shared: &mut Shared, step: &mut Step) {
        let message = "the request was deleted".to_owned();
        self.fail_deploy(DeployState::Canceled, FailureReason::PendingDeployRemoved, message, shared, step);
        self.record.keeps_tasks = false;
        self.record.expiring.clear();
        self.drop_runs(|_| true, step);
        self.kill_all(CleanupType::RequestDeleting, by, shared, step);
        self.set_state(State::Deleting, EventType::Deleting, by, shared, step);
    }

    fn kill_all(&mut self, kind: CleanupType, by: &By, shared: &mut Shared, step: &mut Step) {
        let ids = Vec::from_iter(self.tasks.keys().cloned());
        for id in &ids {
            self.kill(id, kind, by, shared, step);
        }
    }

    pub(crate) fn pause(&mut self, action: Action, by: &By, shared: &mut Shared, step: &mut Step) -> Result<(), ApiError> {
        if self.record.state == State::Paused {
            return Err(conflict("the request is already paused"));
        }
        self.suspend(&action, by, shared, step);
        self.set_expiry(ExpiringKind::Pause, action, by, step);
        Ok(())
    }

    /// Whether a user made its active or pending deploy, and that can still have tasks.
    pub(crate) fn runs_work_of(&self, user: &str) -> bool {
        let record = &self.record;
        let mut markers = record.active.iter().chain(record.pending.iter().map(|pending| &pending.marker));
        let may_resume =
            record.keeps_tasks || record.pending.is_some() || record.expiring.contains_key(&ExpiringKind::Pause);
        let is_stopped = record.state == State::Deleting || (record.state == State::Paused && !may_resume);
        !is_stopped && markers.any(|marker| marker.by.user.as_deref() == Some(user))
    }

    /// Pauses it without an expiry, and kills its tasks.
    pub(crate) fn pause_for_good(&mut self, shared: &mut Shared, step: &mut Step) {
        let by = By::system("an administrator stopped the workloads of its user");
        self.record.expiring.remove(&ExpiringKind::Pause);
        self.suspend(&Action::default(), &by, shared, step);
    }

    pub(super) fn suspend(&mut self, action: &Action, by: &By, shared: &mut Shared, step: &mut Step) {
        let message = "the request was paused".to_owned();
        self.fail_deploy(DeployState::Canceled, FailureReason::DeployCancelled, message, shared, step);
        self.end_bounce(step);
        self.record.keeps_tasks = action.kill_tasks == Some(false);
        if !self.record.keeps_tasks {
            self.kill_all(CleanupType::Pause, by, shared, step);
        }
        self.drop_runs(|run| run.kind == PendingType::TaskDone, step);
        self.set_state(State::Paused, EventType::Paused, by, shared, step);
    }

    pub(crate) fn unpause(
        &mut self,
        action: &Action,
        by: &By,
        shared: &mut Shared,
        step: &mut Step,
    ) -> Result<(), ApiError> {
        if self.record.state != State::Paused {
            return Err(conflict(format!("the request is {}, not paused", self.record.state)));
        }
        self.record.skips_checks = action.skip_healthchecks == Some(true);
        self.resume(by, shared, step);
        Ok(())
    }

    pub(super) fn resume(&mut self, by: &By, shared: &mut Shared, step: &mut Step) {
        self.record.expiring.remove(&ExpiringKind::Pause);
        self.record.cooldown = Default::default();
        self.record.launches_after = 0;
        self.set_state(State::Active, EventType::Unpaused, by, shared, step);
    }

    pub(crate) fn exit_cooldown(
        &mut self,
        action: &Action,
        by: &By,
        shared: &mut Shared,
        step: &mut Step,
    ) -> Result<(), ApiError> {
        if self.record.state != State::SystemCooldown {
            return Err(conflict(format!("the request is {}, not in cooldown", self.record.state)));
        }
        self.record.skips_checks = action.skip_healthchecks == Some(true);
        self.leave_cooldown(by, shared, step);
        Ok(())
    }

    pub(crate) fn scale(
        &mut self,
        action: Action,
        is_acknowledged: bool,
        by: &By,
        shared: &mut Shared,
        step: &mut Step,
    ) -> Result<(), ApiError> {
        self.check_no_update_is_pending()?;
        ensure(action.instances.is_some(), "instances: it is missing")?;
        let mut scaled = Request { instances: action.instances, ..self.record.definition.clone() };
        scaled.validate(now(step))?;
        let (from, to) = (self.record.definition.count(), scaled.count());
        let is_large = from.saturating_sub(to) > LARGE_SCALE_DOWN || (from > LARGE_SCALE_DOWN && to * 2 < from);
        let advice = format!("scaling from {from} to {to} instances needs ?largeScaleDownAcknowledged=true");
        ensure(!is_large || is_acknowledged || !scaled.is_long_running(), advice)?;
        let bounces = action.bounce.unwrap_or(scaled.bounce_after_scale == Some(true) && self.check_bounce().is_ok());
        if bounces {
            self.bounce(Action { duration_millis: None, ..action.clone() }, by, shared, step)?;
        }
        self.record.skips_checks = action.skip_healthchecks == Some(true);
        let instances = action.instances;
        self.set_expiry(ExpiringKind::Scale, action, by, step);
        self.set_instances(instances, EventType::Scaled, by, shared, step);
        Ok(())
    }

    fn set_instances(&mut self, instances: Option<u32>, event: EventType, by: &By, shared: &mut Shared, step: &mut Step) {
        self.record.definition.instances = instances;
        self.requeue(step);
        self.note(event, by, shared, step);
    }

    fn check_bounce(&self) -> Result<(), ApiError> {
        ensure(self.record.definition.is_long_running(), "only a SERVICE or a WORKER can be bounced")?;
        let objection = match self.record.state {
            State::Paused => "the request is paused; unpause it first",
            _ if self.record.pending.is_some() => "a deploy is in progress; wait for it",
            _ if self.record.active.is_none() => "the request has no deploy; deploy it first",
            _ if self.record.expiring.contains_key(&ExpiringKind::Bounce) => {
                "a bounce is in progress; wait for it, or cancel it"
            }
            _ => return Ok(()),
        };
        Err(conflict(objection))
    }

    pub(crate) fn bounce(
        &mut self,
        mut action: Action,
        by: &By,
        shared: &mut Shared,
        step: &mut Step,
    ) -> Result<(), ApiError> {
        self.check_bounce()?;
        let is_incremental = action.incremental == Some(true);
        let (policy, count) = (self.policy(0, shared), self.record.definition.count() as usize);
        let needed = if is_incremental { count + 1 } else { count * 2 };
        let advice =
            format!("with separate placement, this bounce needs {needed} agents; set allowBounceToSameHost, or add agents");
        ensure(!policy.counts_replaced || shared.machines.active_agents() >= needed, advice)?;

        let kind = if is_incremental { CleanupType::IncrementalBounce } else { CleanupType::Bouncing };
        for id in Vec::from_iter(self.tasks.values().filter(|task| task.cleanup.is_none()).map(|task| task.id.clone())) {
            self.clean(&id, kind, by, shared, step);
        }
        self.record.skips_checks = action.skip_healthchecks == Some(true);
        action.duration_millis = action.duration_millis.or(Some(DEFAULT_BOUNCE_TIME));
        self.set_expiry(ExpiringKind::Bounce, action, by, step);
        self.note(EventType::Bounced, by, shared, step);
        Ok(())
    }

    /// The tasks that have not been replaced stay.
    fn end_bounce(&mut self, step: &mut Step) {
        self.record.expiring.remove(&ExpiringKind::Bounce);
        for id in Vec::from_iter(self.tasks.keys().cloned()) {
            self.keep(&id, &[CleanupType::Bouncing, CleanupType::IncrementalBounce], step);
        }
    }

    pub(crate) fn skip_healthchecks(&mut self, action: Action, by: &By, shared: &mut Shared, step: &mut Step) {
        let skips = action.skip_healthchecks;
        self.set_expiry(ExpiringKind::SkipHealthchecks, action, by, step);
        self.record.definition.skip_healthchecks = skips;
        self.note(EventType::Updated, by, shared, step);
    }

    /// Call it before the action takes effect. An action without a duration lasts, and cancels an earlier expiry.
    fn set_expiry(&mut self, kind: ExpiringKind, mut action: Action, by: &By, step: &mut Step) {
        let earlier = self.record.expiring.remove(&kind);
        if action.duration_millis.is_none() {
            return;
        }
        action.action_id = action.action_id.or_else(|| Some(step.new_id()));
        let (revert_to_instances, revert_to_skip_healthchecks) = match earlier {
            Some(earlier) => (earlier.revert_to_instances, earlier.revert_to_skip_healthchecks),
            None => (self.record.definition.instances, self.record.definition.skip_healthchecks),
        };
        let (started_at, user) = (now(step), by.user.clone());
        self.record
            .expiring
            .insert(kind, Expiring { started_at, user, action, revert_to_instances, revert_to_skip_healthchecks });
    }

    /// Makes an expiring action last. A bounce is called off instead.
    pub(crate) fn cancel_expiry(&mut self, kind: ExpiringKind, step: &mut Step) -> Result<(), ApiError> {
        self.record
            .expiring
            .remove(&kind)
            .ok_or_else(|| ApiError::not_found(format!("the request has no expiring {kind}")))?;
        if kind == ExpiringKind::Bounce {
            self.end_bounce(step);
        }
        Ok(())
    }

    pub(super) fn expire_actions(&mut self, shared: &mut Shared, step: &mut Step) {
        let end_of = |expiring: &Expiring| expiring.started_at + expiring.action.duration_millis.unwrap_or(0);
        for (kind, end) in Vec::from_iter(self.record.expiring.iter().map(|(kind, expiring)| (*kind, end_of(expiring)))) {
            if !self.is_due(end, step) {
                continue;
            }
            let Some(expired) = self.record.expiring.remove(&kind) else { continue };
            let by = By { user: expired.user, message: Some(format!("{kind} has expired")) };
            match kind {
                ExpiringKind::Bounce => self.end_bounce(step),
                ExpiringKind::Pause => self.resume(&by, shared, step),
                ExpiringKind::Scale => {
                    self.set_instances(expired.revert_to_instances, EventType::ScaleReverted, &by, shared, step)
                }
                ExpiringKind::SkipHealthchecks => {
                    self.record.definition.skip_healthchecks = expired.revert_to_skip_healthchecks;
                    self.note(EventType::Updated, &by, shared, step);
                }
            }
        }
    }

    pub(crate) fn kill_task(
        &mut self,
        id: &TaskId,
        action: &Action,
        by: &By,
        shared: &mut Shared,
        step: &mut Step,
    ) -> Result<(), ApiError> {
        if action.r#override == Some(true) {
            self.kill(id, CleanupType::UserRequestedDestroy, by, shared, step);
            step.release_kill(id);
        } else if action.wait_for_replacement_task == Some(true) {
            ensure(self.record.definition.is_long_running(), "waitForReplacementTask: only for SERVICE and WORKER")?;
            self.clean(id, CleanupType::UserRequestedTaskBounce, by, shared, step);
        } else {
            self.kill(id, CleanupType::UserRequested, by, shared, step);
        }
        Ok(())
    }
}
