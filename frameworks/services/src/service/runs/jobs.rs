//! Starts a service's jobs on their schedules. A job has one run at a time.

use std::{collections::BTreeMap, time::Duration};

use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

use crate::{
    model::{RunKind, RunView, Size},
    service::{
        Service,
        schedule::{MAX_DELAY, Next, RETRY_INTERVAL},
    },
};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct JobState {
    next: Option<Next>,
    /// Of its last run.
    failure: Option<String>,
    task: Option<TaskId>,
}

impl Service {
    /// Makes the stored times match the schedules. Returns the times at which to look at the jobs again.
    pub(super) fn follow_jobs(&mut self, step: &mut Step) -> Vec<Duration> {
        let mut jobs = BTreeMap::new();
        let mut times = Vec::new();
        if !self.conditions.stops && !self.conditions.is_down {
            for (name, job) in &self.spec.service.jobs {
                let mut state = self.state.runs.jobs.get(name).cloned().unwrap_or_default();
                let schedule = format!("{} {}", job.schedule, job.time_zone.as_deref().unwrap_or("UTC"));
                state.next = Next::of(state.next, &schedule, || job.cron().ok(), step);
                let time = state.next.as_ref().map(Next::time);
                times.extend(time.map(|time| if time > step.now() { time } else { step.now() + RETRY_INTERVAL }));
                jobs.insert(name.clone(), state);
            }
        }
        self.change(step, |state| state.runs.jobs = jobs);
        times
    }

    pub(crate) fn run_of_job(&self, name: &str) -> Option<&super::Run> {
        self.active_runs(RunKind::Job).find(|run| run.view.job.as_deref() == Some(name))
    }

    pub(crate) fn due_jobs(&self, step: &Step) -> Vec<String> {
        let is_due = |state: &JobState| state.next.as_ref().is_some_and(|next| next.time() <= step.now());
        let due = self.state.runs.jobs.iter().filter(|(name, state)| is_due(state) && self.run_of_job(name).is_none());
        due.map(|(name, _)| name.clone()).collect()
    }

    /// It also stands for a scheduled run that is due.
    pub(crate) fn start_job(&mut self, name: &str, author: Option<String>, step: &mut Step) -> RunView {
        let now = step.now();
        self.change(step, |state| {
            if let Some(job) = state.runs.jobs.get_mut(name) {
                job.next.take_if(|next| next.time() <= now);
            }
        });
        self.start_run(RunKind::Job, Some(name.to_owned()), self.spec.revision, author, Size::default(), step)
    }

    pub(super) fn on_job_ended(&mut self, run: &RunView, step: &mut Step) {
        self.change(step, |state| {
            if let Some(job) = run.job.as_ref().and_then(|name| state.runs.jobs.get_mut(name)) {
                job.failure.clone_from(&run.failure);
                job.task = run.failure.as_ref().and(run.task.clone());
            }
        });
    }

    /// The task of a job whose last run has failed.
    pub(crate) fn failed_job_task(&self) -> Option<&TaskId> {
        self.state.runs.jobs.values().find_map(|job| job.task.as_ref())
    }

    /// One for each job that has failed or is late.
    pub(in crate::service) fn job_warnings(&self, step: &Step) -> Vec<String> {
        let mut warnings = Vec::new();
        for (name, job) in &self.state.runs.jobs {
            let group = self.spec.group();
            let run = self.run_of_job(name);
            let is_overdue = job.next.as_ref().is_some_and(|next| next.is_overdue(step));
            let is_stuck =
                run.is_some_and(|run| run.view.task.is_none() && step.now() > secs(run.view.requested) + MAX_DELAY);
            if let Some(why) = &job.failure {
                let logs = job.task.as_ref().map(|task| format!("see `mesos logs {task}`, and ")).unwrap_or_default();
                let again = format!("run it again with `mesos service runs {group} --start {name}`");
                warnings.push(format!("the last run of the job {name} failed: {why}; {logs}{again}"));
            } else if let Some(run) = run.filter(|_run| is_overdue || is_stuck) {
                let progress = run.progress(&self.spec.stack.name, step);
                warnings.push(format!("the job {name} is overdue; its run {} is {progress}", run.view.id));
            } else if is_overdue {
                warnings
                    .push(format!("the job {name} is overdue; it waits for its service's first release or dependencies"));
            }
        }
        warnings
    }
}
