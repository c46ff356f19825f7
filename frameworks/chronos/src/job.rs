//! The state machine of one job: a run is queued, launched, retried and finished.

use std::collections::BTreeMap;

use mesos_driver::{placement::Location, prelude::*};
use mesos_framework::{Step, offers::Member, tasks};
use mesos_protocol::{status::Reason, task::TaskDraft};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    Config,
    definition::{CatchUp, Counters, Definition},
    history::{Entry, Outcome},
    notify::Notification,
    schedule::{Cursor, Schedule},
    time::{self, Millis, iso},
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
    /// The user who last submitted the definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) author: Option<String>,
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
pub(crate) struct Change<'a> {
    pub(crate) now: Millis,
    pub(crate) history: Vec<Entry>,
    pub(crate) notifications: Vec<Notification>,
    config: &'a Config,
    step: &'a mut Step,
}

impl<'a> Change<'a> {
    pub(crate) fn new(config: &'a Config, step: &'a mut Step) -> Change<'a> {
        Change { now: time::now(step), history: Vec::new(), notifications: Vec::new(), config, step }
    }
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

    /// The tasks that have not ended, as the library records them.
    pub(crate) fn active_tasks<'a>(&'a self, config: &'a Config) -> impl Iterator<Item = tasks::Task> {
        let job = &self.definition;
        self.tasks().filter(|task| task.phase != Phase::AwaitingResult).map(move |task| {
            let mut active = tasks::Task::new(task.id.clone(), &job.name, task.agent.clone(), job.role(config).clone());
            active.location = Location::of_host(&task.host);
            active.user = Some(job.user(config).to_owned());
            active.has_started = task.phase != Phase::Launched;
            active.is_killing = task.phase == Phase::Killing;
            active
        })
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

    /// The next scheduled time, unless the job is disabled.
    pub(crate) fn next_run(&self) -> Option<Millis> {
        if self.definition.disabled { None } else { self.state.cursor.due() }
    }

    fn next_due(&self) -> Option<Millis> {
        let is_held_back = self.definition.catch_up == Some(CatchUp::All) && self.busy().is_some();
        if is_held_back { None } else { self.next_run() }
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

    pub(crate) fn on_time(&mut self, change: &mut Change<'_>) {
        let (now, epsilon) = (change.now, self.definition.epsilon());
        let cause = change.step.why_waiting(&self.definition.name).unwrap_or("no offers");
        let late = self.state.runs.extract_if(.., |run| run.deadline(epsilon).is_some_and(|deadline| deadline <= now));
        change.history.extend(late.map(|run| Entry::skipped(run.due, now, format!("not started within epsilon: {cause}"))));
        for run in &mut self.state.runs {
            run.not_before.take_if(|time| *time <= now);
        }
        if let Some(first) = self.next_due().filter(|due| *due <= now) {
            self.fire(first, change);
        }
    }

    /// Advances the schedule past the run that is due, and records the instants that it passes over.
    fn fire(&mut self, first: Millis, change: &mut Change<'_>) {
        let (Some(schedule), now, epsilon) = (&self.schedule, change.now, self.definition.epsilon()) else { return };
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
            change.history.push(Entry { until: schedule.latest(due - 1), ..missed });
        }
        let cursor = &mut self.state.cursor;
        cursor.next = schedule.after(due);
        cursor.remaining = cursor.remaining.map(|left| left - 1);
        self.state.last_due = Some(due);
        if tolerance.is_some_and(|tolerance| now - due >= tolerance) {
            change.history.push(Entry::skipped(due, now, format!("missed: too late by {} s", (now - due) / 1000)));
        } else {
            self.enqueue(Run { due, scheduled: true, ..Run::default() }, change);
        }
    }

    /// Queues a run outside the schedule. Returns the reason if it is skipped.
    pub(crate) fn run_now(&mut self, arguments: &str, change: &mut Change<'_>) -> Option<&'static str> {
        self.enqueue(Run { due: change.now, arguments: arguments.to_owned(), ..Run::default() }, change)
    }

    fn enqueue(&mut self, run: Run, change: &mut Change<'_>) -> Option<&'static str> {
        let busy = self.busy();
        if let Some(reason) = busy {
            change.history.push(Entry::skipped(run.due, change.now, reason.to_owned()));
        } else {
            self.state.last_run_id = run.due.max(self.state.last_run_id + 1);
            self.state.runs.push(Run { id: self.state.last_run_id, ..run });
        }
        busy
    }

    /// Assigns the queued run to an agent.
    pub(crate) fn launch(&mut self, member: &Member, now: Millis) -> Option<TaskDraft> {
        let run = self.state.runs.iter_mut().find(|run| run.is_queued())?;
        let allowed = run.arguments.chars().filter(|c| c.is_ascii_alphanumeric() || " -_=.,".contains(*c));
        let arguments: String = allowed.take(64).collect();
        let relaunch = if run.relaunches == 0 { String::new() } else { format!("~{}", run.relaunches) };
        let id =
            TaskId::new(format!("ct:{}:{}:{}:{arguments}{relaunch}", run.id, run.attempt, self.definition.name)).ok()?;
        let (agent, host) = (member.agent.clone(), member.hostname.clone());
        let task = Task { id, agent, host, launched: now, phase: Phase::Launched, elements: 0 };
        let draft = self.definition.task(run, &task, &member.ports);
        run.task = Some(task);
        Some(draft.charged_to(&self.definition.name, self.state.author.as_deref()))
    }

    /// Ignores a task without a run: its result has been reported, or it belongs to a deleted job of the same name.
    pub(crate) fn on_task(
        &mut self,
        active: &tasks::Task,
        outcome: tasks::Outcome,
        status: &TaskStatus,
        change: &mut Change<'_>,
    ) {
        use tasks::Outcome::{Failed, Finished, Killed, NeverStarted, Pending, Running};
        let is_async = self.definition.is_async;
        let Some((index, task)) = self.task_mut(active.id.as_str()) else { return };
        let message = format!("{}: {}", status.state, status.message.as_deref().unwrap_or("no message"));
        match (outcome, task.phase) {
            (Pending | Running, Phase::Launched) if active.has_started => task.phase = Phase::Started,
            (Pending | Running, _) => {}
            (Finished, Phase::Launched | Phase::Started) if is_async => task.phase = Phase::AwaitingResult,
            (Finished, _) if !is_async => self.finish(index, Outcome::Success, "", change),
            (_, Phase::Killing) => self.finish(index, Outcome::Killed, &message, change),
            // Nobody has asked to end the run, only to free its agent.
            (Killed, _) if status.reason == Some(Reason::AgentDraining) => {
                self.finish(index, Outcome::Lost, &message, change);
            }
            (Killed, _) => self.finish(index, Outcome::Killed, &message, change),
            (Failed, _) => self.finish(index, Outcome::Failure, &message, change),
            (NeverStarted, _) => self.relaunch(index, &message, change),
            _ => self.finish(index, Outcome::Lost, &message, change),
        }
    }

    fn relaunch(&mut self, index: usize, message: &str, change: &mut Change<'_>) {
        let run = &mut self.state.runs[index];
        if run.relaunches >= MAX_RELAUNCHES || self.definition.disabled {
            return self.finish(index, Outcome::Lost, message, change);
        }
        run.task = None;
        run.not_before = Some(change.now + 1000 * Millis::from(run.relaunches));
        run.relaunches += 1;
    }

    /// Ends an attempt.
    pub(crate) fn finish(&mut self, index: usize, outcome: Outcome, message: &str, change: &mut Change<'_>) {
        let run = self.state.runs.remove(index);
        let message = message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)].to_owned();
        let entry =
            Entry { outcome, attempt: run.attempt, task: run.task.clone(), ..Entry::skipped(run.due, change.now, message) };
        match outcome {
            Outcome::Killed | Outcome::Skipped => {}
            Outcome::Success => {
                self.succeed(change.now);
                if run.scheduled && self.state.cursor.remaining == Some(0) && self.state.runs.is_empty() {
                    self.disable("It has exhausted all of its recurrences.".into(), change);
                }
            }
            _ if run.attempt < self.definition.retries && !self.definition.disabled => {
                let not_before = Some(change.now + Millis::from(change.config.failure_retry));
                self.state.runs.push(Run { attempt: run.attempt + 1, relaunches: 0, not_before, task: None, ..run });
            }
            Outcome::Failure | Outcome::Lost => self.fail(&entry, change),
        }
        change.history.push(entry);
    }

    pub(crate) fn succeed(&mut self, now: Millis) {
        let counters = &mut self.state.counters;
        counters.success_count = counters.success_count.saturating_add(1);
        counters.errors_since_last_success = 0;
        counters.last_success = iso(now);
        self.state.completions += 1;
    }

    fn fail(&mut self, last: &Entry, change: &mut Change<'_>) {
        let counters = &mut self.state.counters;
        let failures = counters.errors_since_last_success.saturating_add(1);
        counters.error_count = counters.error_count.saturating_add(1);
        counters.errors_since_last_success = failures;
        counters.last_error = iso(change.now);
        self.state.completions += u64::from(self.definition.soft_error);
        let task = last.task.as_ref().map_or("", |task| task.id.as_str());
        let text = format!(
            "Failed at {}. Retries attempted: {}.\nTask id: {task}\n{}",
            iso(change.now),
            last.attempt,
            last.message
        );
        if (1..=failures).contains(&change.config.disable_after_failures) {
            self.disable(format!("It failed {failures} times in a row.\n{text}"), change);
        } else {
            change.notifications.push(Notification::new(
                self,
                change.config,
                format!("job '{}' failed!", self.definition.name),
                text,
            ));
        }
    }

    fn disable(&mut self, reason: String, change: &mut Change<'_>) {
        self.definition.disabled = true;
        self.drop_waiting("the job was disabled", change);
        change.notifications.push(Notification::new(
            self,
            change.config,
            format!("job '{}' disabled", self.definition.name),
            reason,
        ));
    }

    pub(crate) fn drop_waiting(&mut self, reason: &str, change: &mut Change<'_>) {
        while let Some(index) = self.state.runs.iter().position(|run| run.task.is_none()) {
            self.finish(index, Outcome::Skipped, reason, change);
        }
    }

    pub(crate) fn kill(&mut self, change: &mut Change<'_>) {
        self.drop_waiting("killed before it started", change);
        for index in (0..self.state.runs.len()).rev() {
            match &mut self.state.runs[index].task {
                Some(task) if task.phase != Phase::AwaitingResult => {
                    task.phase = Phase::Killing;
                    change.step.kill(&task.id);
                }
                _ => self.finish(index, Outcome::Killed, "killed while awaiting its result", change),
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
        let mut job = self.definition.members();
        job["schedule"] = self.shown_schedule().into();
        if let (Value::Object(fields), Value::Object(counters)) = (&mut job, json!(self.state.counters)) {
            let unused = if self.schedule.is_some() { "parents" } else { "schedule" };
            fields.retain(|name, _| !name.starts_with(unused));
            fields.extend(counters);
        }
        job
    }
}
