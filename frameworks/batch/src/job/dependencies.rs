//! What the result of another job means for a job that waits for it.

use std::{collections::BTreeSet, time::Duration};

use mesos_framework::prelude::*;

use super::{Job, State};
use crate::{
    model::{JobId, JobSpec, JobState},
    progress::Status,
};

/// The first few jobs, for a message.
pub(crate) fn list(jobs: &BTreeSet<JobId>) -> String {
    Vec::from_iter(jobs.iter().take(10).map(ToString::to_string)).join(", ")
}

impl State {
    pub(crate) fn new(spec: &JobSpec) -> State {
        let (follows, waits_for) = spec.dependencies().into_iter().partition(|job| spec.after_each.contains(job));
        State { waits_for, follows, waits_until: spec.not_before.map(Duration::from_secs_f64), ..State::default() }
    }
}

impl Job {
    /// The status of a task before its first attempt.
    pub(super) fn first_status(&self) -> Status {
        if self.state.follows.is_empty() { Status::Waiting } else { Status::Blocked }
    }

    /// Makes the tasks of a new job wait for their counterparts.
    pub(crate) fn block_tasks(&mut self, step: &mut Step) {
        if self.first_status() == Status::Blocked {
            for position in 0..self.spec().total() {
                self.progress.set_status(position, Status::Blocked);
            }
            self.flush(step);
        }
    }

    /// Whether this result of a dependency lets the job start.
    pub(crate) fn accepts(&self, dependency: JobId, result: JobState) -> bool {
        let must_fail = self.spec().after_failure.contains(&dependency);
        self.spec().after_any.contains(&dependency) || must_fail != (result == JobState::Succeeded)
    }

    /// Applies the current state of a dependency.
    pub(crate) fn on_dependency(&mut self, dependency: JobId, state: JobState, step: &mut Step) {
        if self.state.follows.contains(&dependency) {
            if state.has_ended() {
                self.active_follows.remove(&dependency);
            } else {
                self.active_follows.insert(dependency);
            }
            if state == JobState::Succeeded {
                self.state.follows.remove(&dependency);
            }
        }
        if !state.has_ended() || !self.state.waits_for.contains(&dependency) {
            return;
        }
        if self.accepts(dependency, state) {
            self.state.waits_for.remove(&dependency);
        } else if self.state.verdict.is_none() {
            self.state.lacks_dependency = true;
            if state == JobState::Succeeded {
                self.stop(JobState::Cancelled, Some(format!("it was to run only if job {dependency} failed")), step);
            } else {
                self.stop(JobState::Failed, Some(format!("job {dependency}, which must succeed first, has not")), step);
            }
        }
    }
}
