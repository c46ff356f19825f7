//! The record of a task, and what its end means for its request.

use mesos_framework::{prelude::*, replicas::Site};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{By, Entry, PendingRun, Scope, Shared, State, deploys::FailureReason, health::Checks};
use crate::{
    journal::EventType,
    model::{Action, Millis, now},
    storage,
};

const MAX_UPDATES: usize = 12;
const MINUTE: Millis = 60_000;
/// Cooldowns count as a series if each begins within this time after the last one has ended.
const SERIES_GAP: Millis = 60 * MINUTE;

names!(CleanupType {
    UserRequested,
    UserRequestedTaskBounce,
    UserRequestedDestroy,
    /// Singularity spells it so.
    Decomissioning,
    DecommissionTimeout,
    ScalingDown,
    Bouncing,
    IncrementalBounce,
    DeployFailed,
    NewDeploySucceeded,
    DeployStepFinished,
    DeployCanceled,
    TaskExceededTimeLimit,
    UnhealthyNewTask,
    OverdueNewTask,
    Pause,
    RequestDeleting,
});

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Cleanup {
    pub(crate) kind: CleanupType,
    pub(crate) timestamp: Millis,
    pub(crate) by: By,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Update {
    pub(crate) timestamp: Millis,
    pub(crate) state: String,
    pub(crate) message: Option<String>,
    pub(crate) reason: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct TaskRecord {
    pub(crate) id: TaskId,
    pub(crate) request_id: String,
    pub(crate) deploy_id: String,
    pub(crate) version: u64,
    pub(crate) started_at: Millis,
    /// From 1.
    pub(crate) instance: u32,
    pub(crate) rack: String,
    pub(crate) site: Site,
    pub(crate) agent_address: Option<String>,
    pub(crate) scope: Scope,
    pub(crate) run: Option<PendingRun>,
    pub(crate) updates: Vec<Update>,
    pub(crate) checks: Checks,
    /// Why it is being replaced or killed.
    pub(crate) cleanup: Option<Cleanup>,
    pub(crate) running_since: Option<Millis>,
    pub(crate) is_healthy: bool,
    pub(crate) skips_checks: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Cooldown {
    /// The times of the failures of the last minute.
    failures: Vec<Millis>,
    rounds: u32,
    ends_at: Millis,
}

/// A part of a task's id, in which `-` separates the parts.
pub(super) fn sanitize(name: &str) -> String {
    name.chars().take(36).map(|c| if c.is_ascii_alphanumeric() || c == '.' { c } else { '_' }).collect()
}

impl TaskRecord {
    /// The id as the API shows it.
    pub(crate) fn id_object(&self) -> Value {
        let (host, rack) = (sanitize(self.site.location.hostname()), sanitize(&self.rack));
        json!({
            "id": self.id,
            "requestId": self.request_id,
            "deployId": self.deploy_id,
            "startedAt": self.started_at,
            "instanceNo": self.instance,
            "host": host,
            "sanitizedHost": host,
            "rackId": rack,
            "sanitizedRackId": rack,
        })
    }

    pub(crate) fn run_id(&self) -> Option<&str> {
        self.run.as_ref()?.body.run_id.as_deref()
    }

    fn cleanup_type(&self) -> Option<CleanupType> {
        self.cleanup.as_ref().map(|cleanup| cleanup.kind)
    }

    pub(super) fn is_bouncing(&self) -> bool {
        matches!(self.cleanup_type(), Some(CleanupType::Bouncing | CleanupType::IncrementalBounce))
    }

    /// Whether it is to be killed once another task has taken its place.
    pub(super) fn awaits_replacement(&self) -> bool {
        self.is_bouncing()
            || matches!(self.cleanup_type(), Some(CleanupType::Decomissioning | CleanupType::UserRequestedTaskBounce))
    }
}

impl Entry {
    pub(super) fn save_task(&self, id: &TaskId, step: &mut Step) {
        if let Some(task) = self.tasks.get(id) {
            storage::put(step, storage::task(self.id(), id), task);
        }
    }

    pub(super) fn add_update(
        &mut self,
        id: &TaskId,
        state: &str,
        message: Option<&str>,
        reason: Option<String>,
        shared: &mut Shared,
        step: &mut Step,
    ) {
        let Some(task) = self.tasks.get_mut(id) else { return };
        if task.updates.len() == MAX_UPDATES {
            task.updates.remove(MAX_UPDATES / 2);
        }
        let message = message.map(|message| format!("{message:.500}"));
        task.updates.push(Update { timestamp: now(step), state: state.to_owned(), message, reason });
        self.save_task(id, step);
        shared.journal.task_changed(self, &self.tasks[id], step);
    }

    /// Records why a task goes. It does not kill it.
    pub(crate) fn clean(&mut self, id: &TaskId, kind: CleanupType, by: &By, shared: &mut Shared, step: &mut Step) {
        let Some(task) = self.tasks.get_mut(id).filter(|task| task.cleanup_type() != Some(kind)) else { return };
        task.cleanup = Some(Cleanup { kind, timestamp: now(step), by: by.clone() });
        let message = by.message.as_ref().map_or(kind.to_string(), |message| format!("{kind}: {message}"));
        self.add_update(id, "TASK_CLEANING", Some(&message), None, shared, step);
    }

    /// Calls off the cleanups of a kind whose tasks have not been killed.
    pub(crate) fn keep(&mut self, id: &TaskId, kinds: &[CleanupType], step: &mut Step) {
        let is_alive = step.task(id).is_some_and(|task| !task.is_killing);
        if !is_alive {
            return;
        }
        let Some(task) = self.tasks.get_mut(id) else { return };
        if task.cleanup.take_if(|cleanup| kinds.contains(&cleanup.kind)).is_some() {
            task.updates.retain(|update| update.state != "TASK_CLEANING");
            self.save_task(id, step);
        }
    }

    pub(crate) fn kill(&mut self, id: &TaskId, kind: CleanupType, by: &By, shared: &mut Shared, step: &mut Step) {
        let Some(task) = step.task(id).cloned() else { return };
        if !task.is_killing {
            self.clean(id, kind, by, shared, step);
            self.replicas.stop(&task, step);
        }
        if step.task(id).is_some_and(|task| !task.is_killing) {
            step.kill(id);
        }
    }

    pub(crate) fn on_task(
        &mut self,
        task: &Task,
        outcome: Outcome,
        status: &TaskStatus,
        shared: &mut Shared,
        step: &mut Step,
    ) {
        // The replicas would take the result file for an approval, which may need a request to succeed too.
        let mut unchecked = status.clone();
        unchecked.check_status = None;
        self.replicas.on_task(task, outcome, &unchecked, step);
        let Some(record) = self.tasks.get_mut(&task.id) else { return };
        if outcome == Outcome::Running {
            record.running_since.get_or_insert(now(step));
        }
        let has_found_file = record.note_result_file(status, now(step));
        // Reconciliation repeats states.
        let state = status.state.to_string();
        if record.updates.iter().all(|update| update.state != state) {
            let reason = status.reason.map(|reason| reason.to_string());
            self.add_update(&task.id, &state, status.message.as_deref(), reason, shared, step);
        } else if has_found_file {
            self.save_task(&task.id, step);
        }
        if !outcome.is_final() {
            return;
        }
        let message = format!("{:.500}", status.message.as_deref().unwrap_or(&state));
        if self.record.definition.is_long_running() {
            // A lost agent is not the fault of the deploy.
            if !task.is_killing && !matches!(outcome, Outcome::NeverStarted | Outcome::Lost) {
                let reason = match outcome {
                    Outcome::Finished => FailureReason::TaskExpectedRunningFinished,
                    _ => FailureReason::TaskFailedOnStartup,
                };
                self.count_failure(&task.id, reason, message, shared, step);
            }
        } else {
            self.end_run(task, outcome, message, shared, step);
        }
        let wait = self.record.definition.wait_at_least_millis_after_task_finishes_for_reschedule;
        if let Some(wait) = wait
            && !task.is_killing
        {
            self.record.launches_after = self.record.launches_after.max(now(step) + wait);
        }
        // The next leader does not see this task end again, so its failure is stored in the same transaction.
        self.save_record(step);
        step.delete(storage::task(self.id(), &task.id));
        if let Some(ended) = self.tasks.remove(&task.id) {
            shared.journal.task_ended(ended, step);
        }
    }

    /// A failure counts against the pending deploy, or towards a cooldown.
    pub(super) fn count_failure(
        &mut self,
        id: &TaskId,
        reason: FailureReason,
        message: String,
        shared: &mut Shared,
        step: &mut Step,
    ) {
        let version = self.tasks.get(id).map(|task| task.version);
        if version == self.record.pending.as_ref().map(|pending| pending.marker.version) {
            return self.count_deploy_failure(id, reason, message, shared, step);
        }
        if self.record.state != State::Active || version != self.record.active.as_ref().map(|marker| marker.version) {
            return;
        }
        let (cooldown, now) = (&mut self.record.cooldown, now(step));
        cooldown.failures.retain(|time| time + MINUTE > now);
        cooldown.failures.push(now);
        if cooldown.failures.len() < usize::from(shared.config.cooldown_failures) {
            return;
        }
        let rounds = if now < cooldown.ends_at.saturating_add(SERIES_GAP) { cooldown.rounds + 1 } else { 1 };
        let ends_at = now.saturating_add(shared.config.cooldown_delay.as_millis() as Millis);
        *cooldown = Cooldown { failures: Vec::new(), rounds, ends_at };
        let why = format!("{} tasks failed within a minute; the last was {id}: {message}", shared.config.cooldown_failures);
        let limit = shared.config.pause_after_cooldowns;
        if limit > 0 && rounds > limit && self.record.pending.is_none() {
            let by = By::system(format!("it failed again after {limit} cooldowns: {why}"));
            shared.journal.mail(self, format!("{} has been paused", self.id()), why, step);
            self.suspend(&Action { kill_tasks: Some(false), ..Action::default() }, &by, shared, step);
        } else {
            self.record.launches_after = self.record.launches_after.max(ends_at);
            shared.journal.mail(self, format!("{} is in cooldown", self.id()), why.clone(), step);
            self.set_state(State::SystemCooldown, EventType::EnteredCooldown, &By::system(why), shared, step);
        }
    }

    pub(super) fn expire_cooldown(&mut self, shared: &mut Shared, step: &mut Step) {
        if self.record.state == State::SystemCooldown && self.is_due(self.record.cooldown.ends_at, step) {
            self.leave_cooldown(&By::default(), shared, step);
        }
    }

    pub(crate) fn leave_cooldown(&mut self, by: &By, shared: &mut Shared, step: &mut Step) {
        self.record.launches_after = 0;
        self.record.cooldown.ends_at = now(step);
        // This resets their back-off.
        let idle = self.replicas.all().iter().filter(|(_, replica)| replica.run.is_none()).map(|(index, _)| *index);
        for index in Vec::from_iter(idle) {
            self.replicas.restart(index, step);
        }
        self.set_state(State::Active, EventType::ExitedCooldown, by, shared, step);
    }

    /// Mails the owners about a failure, at most once a minute.
    pub(super) fn mail(&mut self, subject: String, text: String, shared: &Shared, step: &mut Step) {
        if self.mailed_at.is_none_or(|time| time + MINUTE <= now(step)) {
            self.mailed_at = Some(now(step));
            shared.journal.mail(self, subject, text, step);
        }
    }
}
