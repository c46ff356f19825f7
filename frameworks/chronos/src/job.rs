//! The state machine of one job: a run is queued, launched, retried and finished.

use std::collections::BTreeMap;

use mesos_driver::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    Config,
    definition::{CatchUp, Counters, Definition},
    history::{Entry, Outcome},
    notify::Notification,
    schedule::{Cursor, Schedule},
    time::{Millis, iso},
};

const MAX_CONCURRENT_RUNS: usize = 100;
/// A launch that never reached its agent is repeated this often before it counts as a failed attempt.
const MAX_RELAUNCHES: u32 = 10;
/// With `catchUp: none`, a run that is later than this counts as missed.
const ON_TIME: Millis = 5000;
const MAX_MESSAGE_BYTES: usize = 512;

#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) definition: Definition,
    /// `None` for a dependent job.
    pub(crate) schedule: Option<Schedule>,
    pub(crate) state: State,
    /// Why the last offers did not fit the queued run.
    pub(crate) waiting_for: Option<String>,
}

/// Stored with every change, so a schedule advances in the same write that queues its run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) cursor: Cursor,
    pub(crate) counters: Counters,
    pub(crate) runs: Vec<Run>,
    /// The last instant of the schedule that was run or skipped.
    pub(crate) last_due: Option<Millis>,
    pub(crate) last_run_id: Millis,
    /// Runs that let the children start.
    pub(crate) completions: u64,
    /// Each parent's `completions` when this job was last triggered.
    pub(crate) consumed: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Run {
    /// The due time, raised where needed to keep task ids unique.
    id: Millis,
    pub(crate) due: Millis,
    scheduled: bool,
    pub(crate) attempt: u32,
    relaunches: u32,
    pub(crate) arguments: String,
    /// Set while the run waits for a retry.
    pub(crate) not_before: Option<Millis>,
    /// Stored before the task is launched.
    pub(crate) task: Option<Task>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Task {
    pub(crate) id: TaskId,
    pub(crate) agent: AgentId,
    pub(crate) host: String,
    pub(crate) launched: Millis,
    pub(crate) phase: Phase,
    pub(crate) elements: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    Launched,
    Started,
    Killing,
    /// The command of an asynchronous job has exited.
    AwaitingResult,
}

/// The inputs of one transition, and its results besides the new state.
pub(crate) struct Step<'a> {
    pub(crate) now: Millis,
    pub(crate) config: &'a Config,
    pub(crate) history: Vec<Entry>,
    pub(crate) effects: &'a mut Effects,
}

/// What happens once the state is committed.
#[derive(Default)]
pub(crate) struct Effects {
    pub(crate) kills: Vec<TaskId>,
    pub(crate) notifications: Vec<Notification>,
}

impl Run {
    fn is_queued(&self) -> bool {
        self.task.is_none() && self.not_before.is_none()
    }

    /// When the run is skipped unless it has been launched.
    fn deadline(&self, epsilon: Option<Millis>) -> Option<Millis> {
        (self.scheduled && self.attempt == 0 && self.task.is_none()).then_some(self.due + epsilon?)
    }
}

/// The job's name in `ct:<due>:<attempt>:<name>:<arguments>`.
pub(crate) fn name_of_task(id: &str) -> &str {
    id.split(':').nth(3).unwrap_or_default()
}

impl Job {
    pub(crate) fn tasks(&self) -> impl Iterator<Item = &Task> {
        self.state.runs.iter().filter_map(|run| run.task.as_ref())
    }

    pub(crate) fn task_mut(&mut self, id: &str) -> Option<(usize, &mut Task)> {
        let mut tasks = self.state.runs.iter_mut().enumerate().filter_map(|(index, run)| Some((index, run.task.as_mut()?)));
        tasks.find(|(_, task)| task.id.as_str() == id)
    }

    /// Orders the run that waits for an offer, if there is one, among those of other jobs.
    pub(crate) fn queued_since(&self) -> Option<Millis> {
        self.state.runs.iter().find(|run| run.is_queued()).map(|run| run.id)
    }

    /// When [`Job::on_time`] has work to do.
    pub(crate) fn wakes_at(&self) -> Option<Millis> {
        let epsilon = self.definition.epsilon();
        self.state
            .runs
            .iter()
            .flat_map(|run| [run.not_before, run.deadline(epsilon)])
            .chain([self.next_due()])
            .flatten()
            .min()
    }

    fn next_due(&self) -> Option<Millis> {
        let is_held_back = self.definition.catch_up == Some(CatchUp::All) && self.busy().is_some();
        self.state.cursor.due().filter(|_| !self.definition.disabled && !is_held_back)
    }

    /// Why another run cannot be queued now.
    fn busy(&self) -> Option<&'static str> {
        let runs = &self.state.runs;
        match runs.first()? {
            _ if runs.iter().any(Run::is_queued) => Some("the previous run is still queued"),
            _ if self.definition.concurrent => (runs.len() >= MAX_CONCURRENT_RUNS).then_some("100 runs are still active"),
            Run { task: None, .. } => Some("the previous run is waiting for a retry"),
            _ => Some("the previous run is still running"),
        }
    }

    pub(crate) fn on_time(&mut self, step: &mut Step<'_>) {
        let (now, epsilon) = (step.now, self.definition.epsilon());
        let cause = self.waiting_for.as_deref().unwrap_or("no offers");
        let late = self.state.runs.extract_if(.., |run| run.deadline(epsilon).is_some_and(|deadline| deadline <= now));
        step.history.extend(late.map(|run| Entry::skipped(run.due, now, format!("not started within epsilon: {cause}"))));
        for run in &mut self.state.runs {
            run.not_before.take_if(|time| *time <= now);
        }
        if let Some(first) = self.next_due().filter(|due| *due <= now) {
            self.fire(first, step);
        }
    }

    /// Advances the schedule past the run that is due, and records the instants that it passes over.
    fn fire(&mut self, first: Millis, step: &mut Step<'_>) {
        let (Some(schedule), now, epsilon) = (&self.schedule, step.now, self.definition.epsilon()) else { return };
        let latest = schedule.latest(now).unwrap_or(first);
        let (due, tolerance) = match self.definition.catch_up.unwrap_or(CatchUp::Once) {
            CatchUp::None => (latest, epsilon.or(Some(ON_TIME))),
            CatchUp::Once => (latest, epsilon),
            CatchUp::All => {
                (epsilon.and_then(|epsilon| schedule.after(now - epsilon)).unwrap_or(first).min(latest), epsilon)
            }
        };
        let due = due.max(first);
        if due > first {
            let missed = Entry::skipped(first, now, "missed: Chronos was not running, or the start was in the past".into());
            step.history.push(Entry { until: schedule.latest(due - 1), ..missed });
        }
        let cursor = &mut self.state.cursor;
        (cursor.next, cursor.remaining) = (schedule.after(due), cursor.remaining.map(|left| left - 1));
        self.state.last_due = Some(due);
        if tolerance.is_some_and(|tolerance| now - due >= tolerance) {
            step.history.push(Entry::skipped(due, now, format!("missed: too late by {} s", (now - due) / 1000)));
        } else {
            self.enqueue(Run { due, scheduled: true, ..Run::default() }, step);
        }
    }

    /// Queues a run outside the schedule. Returns the reason if it is skipped.
    pub(crate) fn run_now(&mut self, arguments: &str, step: &mut Step<'_>) -> Option<&'static str> {
        self.enqueue(Run { due: step.now, arguments: arguments.to_owned(), ..Run::default() }, step)
    }

    fn enqueue(&mut self, run: Run, step: &mut Step<'_>) -> Option<&'static str> {
        let busy = self.busy();
        if let Some(reason) = busy {
            step.history.push(Entry::skipped(run.due, step.now, reason.to_owned()));
        } else {
            self.state.last_run_id = run.due.max(self.state.last_run_id + 1);
            self.state.runs.push(Run { id: self.state.last_run_id, ..run });
        }
        busy
    }

    /// Assigns the queued run to an offer's agent.
    pub(crate) fn launch(&mut self, offer: &Offer, now: Millis) -> Option<(Run, Task)> {
        let run = self.state.runs.iter_mut().find(|run| run.is_queued())?;
        let allowed = run.arguments.chars().filter(|c| c.is_ascii_alphanumeric() || " -_=.,".contains(*c));
        let arguments: String = allowed.take(64).collect();
        let relaunch = if run.relaunches == 0 { String::new() } else { format!("~{}", run.relaunches) };
        let id =
            TaskId::new(format!("ct:{}:{}:{}:{arguments}{relaunch}", run.id, run.attempt, self.definition.name)).ok()?;
        let (agent, host) = (offer.agent_id.clone(), offer.hostname.clone());
        let task = Task { id, agent, host, launched: now, phase: Phase::Launched, elements: 0 };
        (run.task, self.waiting_for) = (Some(task.clone()), None);
        Some((run.clone(), task))
    }

    /// Returns false if the task does not belong to an active run.
    pub(crate) fn on_update(&mut self, status: &TaskStatus, step: &mut Step<'_>) -> bool {
        let is_async = self.definition.is_async;
        let Some((index, task)) = self.task_mut(status.task_id.as_str()) else { return false };
        // Reconciliation yields TASK_GONE if the agent is registered and has never heard of the task.
        let never_arrived = status.state == TaskState::Dropped
            || (status.state == TaskState::Gone && status.reason == Some(Reason::Reconciliation));
        let message = format!("{}: {}", status.state, status.message.as_deref().unwrap_or("no message"));
        match (status.state, task.phase) {
            (TaskState::Starting | TaskState::Running, Phase::Launched) => task.phase = Phase::Started,
            (TaskState::Staging | TaskState::Starting | TaskState::Running | TaskState::Killing, _) => {}
            (_, Phase::AwaitingResult) => {}
            (TaskState::Finished, Phase::Launched | Phase::Started) if is_async => task.phase = Phase::AwaitingResult,
            (TaskState::Finished, _) if !is_async => self.finish(index, Outcome::Success, "", step),
            (TaskState::Killed, _) | (_, Phase::Killing) => self.finish(index, Outcome::Killed, &message, step),
            (TaskState::Failed | TaskState::Error, _) => self.finish(index, Outcome::Failure, &message, step),
            (_, Phase::Launched) if never_arrived => self.relaunch(index, &message, step),
            _ => self.finish(index, Outcome::Lost, &message, step),
        }
        true
    }

    fn relaunch(&mut self, index: usize, message: &str, step: &mut Step<'_>) {
        let run = &mut self.state.runs[index];
        if run.relaunches >= MAX_RELAUNCHES || self.definition.disabled {
            return self.finish(index, Outcome::Lost, message, step);
        }
        (run.task, run.not_before) = (None, Some(step.now + 1000 * Millis::from(run.relaunches)));
        run.relaunches += 1;
    }

    /// Ends an attempt.
    pub(crate) fn finish(&mut self, index: usize, outcome: Outcome, message: &str, step: &mut Step<'_>) {
        let run = self.state.runs.remove(index);
        let message = message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)].to_owned();
        let entry =
            Entry { outcome, attempt: run.attempt, task: run.task.clone(), ..Entry::skipped(run.due, step.now, message) };
        match outcome {
            Outcome::Killed | Outcome::Skipped => {}
            Outcome::Success => {
                self.succeed(step.now);
                if run.scheduled && self.state.cursor.remaining == Some(0) && self.state.runs.is_empty() {
                    self.disable("It has exhausted all of its recurrences.".into(), step);
                }
            }
            _ if run.attempt < self.definition.retries && !self.definition.disabled => {
                let not_before = Some(step.now + Millis::from(step.config.failure_retry));
                self.state.runs.push(Run { attempt: run.attempt + 1, relaunches: 0, not_before, task: None, ..run });
            }
            Outcome::Failure | Outcome::Lost => self.fail(&entry, step),
        }
        step.history.push(entry);
    }

    pub(crate) fn succeed(&mut self, now: Millis) {
        let counters = &mut self.state.counters;
        counters.success_count = counters.success_count.saturating_add(1);
        (counters.errors_since_last_success, counters.last_success) = (0, iso(now));
        self.state.completions += 1;
    }

    fn fail(&mut self, last: &Entry, step: &mut Step<'_>) {
        let counters = &mut self.state.counters;
        let failures = counters.errors_since_last_success.saturating_add(1);
        counters.error_count = counters.error_count.saturating_add(1);
        (counters.errors_since_last_success, counters.last_error) = (failures, iso(step.now));
        self.state.completions += u64::from(self.definition.soft_error);
        let task = last.task.as_ref().map_or("", |task| task.id.as_str());
        let text =
            format!("Failed at {}. Retries attempted: {}.\nTask id: {task}\n{}", iso(step.now), last.attempt, last.message);
        if (1..=failures).contains(&step.config.disable_after_failures) {
            self.disable(format!("It failed {failures} times in a row.\n{text}"), step);
        } else {
            step.effects.notifications.push(Notification::new(
                self,
                format!("job '{}' failed!", self.definition.name),
                text,
            ));
        }
    }

    fn disable(&mut self, reason: String, step: &mut Step<'_>) {
        self.definition.disabled = true;
        self.drop_waiting("the job was disabled", step);
        step.effects.notifications.push(Notification::new(self, format!("job '{}' disabled", self.definition.name), reason));
    }

    pub(crate) fn drop_waiting(&mut self, reason: &str, step: &mut Step<'_>) {
        while let Some(index) = self.state.runs.iter().position(|run| run.task.is_none()) {
            self.finish(index, Outcome::Skipped, reason, step);
        }
    }

    pub(crate) fn kill(&mut self, step: &mut Step<'_>) {
        self.drop_waiting("killed before it started", step);
        for index in (0..self.state.runs.len()).rev() {
            match &mut self.state.runs[index].task {
                Some(task) if task.phase != Phase::AwaitingResult => {
                    task.phase = Phase::Killing;
                    step.effects.kills.push(task.id.clone());
                }
                _ => self.finish(index, Outcome::Killed, "killed while awaiting its result", step),
            }
        }
    }

    /// `idle`, `queued` or `2 running`.
    pub(crate) fn activity(&self) -> String {
        match self.tasks().count() {
            0 if self.state.runs.is_empty() => "idle".into(),
            0 => "queued".into(),
            running => format!("{running} running"),
        }
    }

    pub(crate) fn shown_schedule(&self) -> String {
        let advanced = self.schedule.as_ref().and_then(|schedule| schedule.advanced(&self.state.cursor));
        advanced.unwrap_or_else(|| self.definition.schedule.clone())
    }

    /// The job as the API returns it.
    pub(crate) fn to_json(&self) -> Value {
        let mut job = json!(self.definition);
        job["schedule"] = self.shown_schedule().into();
        if let (Value::Object(fields), Value::Object(counters)) = (&mut job, json!(self.state.counters)) {
            let unused = if self.schedule.is_some() { "parents" } else { "schedule" };
            fields.retain(|name, _| !name.starts_with(unused));
            fields.extend(counters);
        }
        job
    }
}
