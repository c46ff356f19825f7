//! The runs of scheduled, on-demand and run-once requests.

use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

use super::{By, CleanupType, Entry, Shared, State, deploys::FailureReason};
use crate::{
    journal::EventType,
    model::{Millis, RequestType, RunNow, conflict, ensure, now},
    storage,
};

/// The runs of one request that wait or are active.
const MAX_RUNS: usize = 1000;

names!(PendingType { Immediate, Oneoff, NewDeploy, Retry, TaskDone });

/// A run that waits for its time or for resources. Its task keeps it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PendingRun {
    pub(crate) number: u64,
    /// `TaskDone` is the next run by the schedule.
    pub(crate) kind: PendingType,
    pub(crate) created_at: Millis,
    pub(crate) next_run_at: Millis,
    pub(crate) user: Option<String>,
    pub(crate) body: RunNow,
    retries: u32,
}

impl Entry {
    pub(crate) fn run_owner(&self, number: u64) -> String {
        format!("{}/run-{number}", self.id())
    }

    /// Queues a run for a user, and returns its number.
    pub(crate) fn run_now(
        &mut self,
        mut body: RunNow,
        by: By,
        shared: &mut Shared,
        step: &mut Step,
    ) -> Result<u64, ApiError> {
        let kind = self.record.definition.kind();
        ensure(!self.record.definition.is_long_running(), format!("a {kind} always runs; bounce it to restart it"))?;
        let deploy = self.active_deploy().ok_or_else(|| conflict("the request has no deploy; deploy it first"))?;
        body.validate(deploy, now(step))?;
        if self.record.state == State::Paused {
            return Err(conflict("the request is paused; unpause it first"));
        }
        if kind != RequestType::OnDemand
            && (!self.tasks.is_empty() || self.runs.values().any(|run| run.kind != PendingType::TaskDone))
        {
            return Err(conflict("a run is active or about to start; wait for it to end"));
        }
        if self.runs.len() + self.tasks.len() >= MAX_RUNS {
            return Err(ApiError::new(
                429,
                format!("{MAX_RUNS} runs of the request wait or are active; retry when some have ended"),
            ));
        }
        step.check_capacity(serde_json::json!(body).to_string().len() + 1024)?;
        body.run_id = body.run_id.or_else(|| Some(step.new_id()));
        if self.record.state == State::Finished {
            self.set_state(State::Active, EventType::Updated, &by, shared, step);
        }
        let kind = if kind == RequestType::OnDemand { PendingType::Oneoff } else { PendingType::Immediate };
        Ok(self.add_run(kind, body, by.user, step))
    }

    pub(super) fn add_run(&mut self, kind: PendingType, body: RunNow, user: Option<String>, step: &mut Step) -> u64 {
        let (number, created_at) = (self.next_number(), now(step));
        let next_run_at = body.run_at.unwrap_or(created_at);
        self.store_run(PendingRun { number, kind, created_at, next_run_at, user, body, retries: 0 }, step);
        number
    }

    fn store_run(&mut self, run: PendingRun, step: &mut Step) {
        storage::put(step, storage::run(self.id(), run.number), &run);
        self.runs.insert(run.number, run);
    }

    pub(super) fn take_run(&mut self, owner: &str, step: &mut Step) -> Option<PendingRun> {
        let run = self.runs.remove(&owner.rsplit_once("/run-")?.1.parse().ok()?)?;
        step.withdraw(owner);
        step.delete(storage::run(self.id(), run.number));
        Some(run)
    }

    pub(crate) fn drop_runs(&mut self, is_dropped: impl Fn(&PendingRun) -> bool, step: &mut Step) {
        let owners = Vec::from_iter(self.runs.values().filter(|run| is_dropped(run)).map(|run| self.run_owner(run.number)));
        for owner in &owners {
            self.take_run(owner, step);
        }
    }

    pub(super) fn advance_runs(&mut self, shared: &mut Shared, step: &mut Step) {
        self.enforce_time_limits(shared, step);
        let Some(version) = self.record.active.as_ref().map(|marker| marker.version) else { return };
        let may_launch = matches!(self.record.state, State::Active | State::SystemCooldown);
        if may_launch && self.tasks.is_empty() {
            self.schedule(shared, step);
        }
        let limit = match (self.record.definition.kind(), self.record.definition.instances) {
            (RequestType::OnDemand, instances) => instances.map_or(MAX_RUNS, |instances| instances as usize),
            _ => 1,
        };
        let mut free = if may_launch { limit.saturating_sub(self.tasks.len()) } else { 0 };
        for (number, at) in Vec::from_iter(self.runs.values().map(|run| (run.number, run.next_run_at))) {
            let owner = self.run_owner(number);
            if free == 0 || !self.is_due(at.max(self.record.launches_after), step) {
                step.withdraw(&owner);
                continue;
            }
            free -= 1;
            if step.wanted(&owner) == 0 {
                step.want(&owner, self.demand(version, &self.runs[&number].body, shared).since(millis(at)));
            }
        }
    }

    /// Queues the next run of a schedule, or finishes a request that has none left.
    fn schedule(&mut self, shared: &mut Shared, step: &mut Step) {
        let kind = self.record.definition.kind();
        if kind == RequestType::OnDemand || self.runs.values().any(|run| run.kind == PendingType::TaskDone) {
            return;
        }
        if let Ok(Some(next)) = self.record.definition.next_run(self.record.scheduled_since, now(step)) {
            // A run that is about to start comes first, and the schedule goes on from its end.
            if self.runs.values().all(|run| run.next_run_at > next) {
                self.add_run(PendingType::TaskDone, RunNow { run_at: Some(next), ..RunNow::default() }, None, step);
            }
        } else if self.runs.is_empty() {
            self.set_state(State::Finished, EventType::Finished, &By::default(), shared, step);
        }
    }

    fn enforce_time_limits(&mut self, shared: &mut Shared, step: &mut Step) {
        let definition = &self.record.definition;
        let mut deadlines = Vec::new();
        for task in self.tasks.values() {
            let limit = definition.task_execution_time_limit_millis.zip(task.running_since);
            deadlines
                .extend(limit.map(|(limit, since)| (task.id.clone(), since + limit, CleanupType::TaskExceededTimeLimit)));
            let replaced_at = self.record.active.as_ref().filter(|active| active.version != task.version);
            let replaced_at = replaced_at.map(|active| (active.timestamp, CleanupType::NewDeploySucceeded));
            let cleanup = task.cleanup.as_ref().map(|cleanup| (cleanup.timestamp, cleanup.kind)).or(replaced_at);
            let grace = definition.kill_old_non_long_running_tasks_after_millis.zip(cleanup);
            deadlines.extend(grace.map(|(grace, (since, kind))| (task.id.clone(), since + grace, kind)));
        }
        for (id, deadline, kind) in deadlines {
            if self.is_due(deadline, step) {
                self.kill(&id, kind, &By::default(), shared, step);
            }
        }
    }

    /// Repeats a run that has failed, as far as the request allows.
    pub(super) fn end_run(&mut self, task: &Task, outcome: Outcome, message: String, shared: &mut Shared, step: &mut Step) {
        let Some(mut run) = self.tasks.get(&task.id).and_then(|task| task.run.clone()) else { return };
        // Times of the schedule that have passed during the run are left out.
        let ended_at = now(step);
        self.drop_runs(|run| run.kind == PendingType::TaskDone && run.next_run_at <= ended_at, step);
        if outcome == Outcome::Finished && self.record.state == State::SystemCooldown {
            self.leave_cooldown(&By::system("a run has succeeded"), shared, step);
        }
        if outcome == Outcome::Finished || task.is_killing {
            return;
        }
        if outcome != Outcome::NeverStarted {
            // The runs of an on-demand request are independent of each other.
            if self.record.definition.kind() != RequestType::OnDemand {
                self.count_failure(&task.id, FailureReason::TaskFailedOnStartup, message.clone(), shared, step);
            }
            if run.retries >= self.record.definition.num_retries_on_failure.unwrap_or(0) {
                return self.mail(
                    format!("A run of {} has failed", self.id()),
                    format!("{}: {message}", task.id),
                    shared,
                    step,
                );
            }
            run.retries += 1;
        }
        let number = self.next_number();
        self.store_run(PendingRun { number, kind: PendingType::Retry, next_run_at: ended_at, ..run }, step);
    }
}
