//! The life cycle of one job: it is uploaded, waits for other jobs, runs, gets its verdict, and ends with its last slot.

mod gang;
mod launch;
mod slots;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use mesos_driver::Backoff;
use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

use self::{gang::GangRun, slots::Executors};
use crate::{
    input::Uploaded,
    model::{JobId, JobSpec, JobState, Sandbox},
    progress::{Cell, Progress, Status},
    storage::{self, item_key, key},
};

/// A job fails if no part of its input arrives for this long.
const UPLOAD_TIMEOUT: Duration = mins(10);

/// What does not change after the submission.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) spec: JobSpec,
    /// The spec's role, or the default.
    pub(crate) role: Role,
    /// The spec's user, or the default.
    pub(crate) user: String,
    pub(crate) submitter: String,
    pub(crate) submitted: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct State {
    /// The dependencies that have not succeeded.
    pub(crate) waits_for: BTreeSet<JobId>,
    pub(crate) started: Option<Duration>,
    /// Once it is set, nothing more is started.
    pub(crate) verdict: Option<Verdict>,
    pub(crate) ended: Option<Duration>,
    /// The number of executors so far.
    executors: u32,
    /// Set from the placement of a gang until its last slot has ended.
    gang: Option<GangRun>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    /// One of the states in which a job has ended.
    pub(crate) state: JobState,
    pub(crate) message: Option<String>,
}

pub(crate) struct Job {
    pub(crate) id: JobId,
    /// The id as the owner of demands, tasks and timers.
    pub(crate) owner: String,
    pub(crate) definition: Definition,
    pub(crate) state: State,
    stored_state: State,
    pub(crate) input: Uploaded,
    pub(crate) progress: Progress,
    pub(crate) executors: Executors,
    /// By the executor's number.
    pub(crate) sandboxes: BTreeMap<u32, Sandbox>,
    /// By position.
    pub(crate) tails: BTreeMap<u32, String>,
    /// Counts the executors that have failed since the last result.
    backoff: Backoff,
    /// Why the last of those failed.
    pub(crate) executor_failure: Option<String>,
}

impl State {
    pub(crate) fn new(waits_for: BTreeSet<JobId>) -> State {
        State { waits_for, ..State::default() }
    }
}

impl Job {
    /// `state` is stored already.
    pub(crate) fn new(id: JobId, definition: Definition, state: State) -> Job {
        Job {
            id,
            owner: id.to_string(),
            progress: Progress::new(definition.spec.total()),
            definition,
            stored_state: state.clone(),
            state,
            input: Uploaded::default(),
            executors: Executors::default(),
            sandboxes: BTreeMap::new(),
            tails: BTreeMap::new(),
            backoff: Backoff::new(millis(250), 2.0, mins(1)),
            executor_failure: None,
        }
    }

    pub(crate) fn spec(&self) -> &JobSpec {
        &self.definition.spec
    }

    pub(crate) fn stage(&self) -> JobState {
        match &self.state.verdict {
            Some(verdict) if self.state.ended.is_some() => verdict.state,
            Some(_) => JobState::Stopping,
            None if !self.input.is_ready(&self.spec().input) => JobState::Uploading,
            None if !self.state.waits_for.is_empty() => JobState::Blocked,
            None if self.executors.slots() == 0 => JobState::Queued,
            None => JobState::Running,
        }
    }

    pub(crate) fn has_succeeded(&self) -> bool {
        self.stage() == JobState::Succeeded
    }

    /// Stored bytes that the job is still entitled to.
    pub(crate) fn reserved_bytes(&self) -> usize {
        if self.state.ended.is_some() { 0 } else { self.progress.possible_growth() + self.input.missing(&self.spec().input) }
    }

    /// Stores the next part of the input.
    pub(crate) fn add_input(&mut self, bytes: &[u8], step: &mut Step) {
        step.put_bytes(item_key(storage::INPUT, self.id, self.input.parts.len() as u32), bytes);
        self.input.parts.push(bytes.into());
        if self.input.missing(&self.spec().input) == 0 {
            self.accept_input(step);
        }
        self.expect_input(step);
    }

    /// Checks the complete input.
    pub(crate) fn accept_input(&mut self, step: &mut Step) {
        if let Err(why) = self.input.index(&self.definition.spec.input) {
            self.stop(JobState::Failed, Some(why), step);
        }
    }

    pub(crate) fn expect_input(&self, step: &mut Step) {
        if self.stage() == JobState::Uploading {
            step.wake_at(&self.owner, step.now() + UPLOAD_TIMEOUT);
        }
    }

    /// The timer is for the upload, or ends the delay after an executor's failure.
    pub(crate) fn on_timer(&mut self, step: &mut Step) {
        if self.stage() == JobState::Uploading {
            self.stop(JobState::Failed, Some("no input arrived for 10 minutes; submit the job again".into()), step);
        }
    }

    /// Sets the verdict, unless there is one, and kills the slots.
    pub(crate) fn stop(&mut self, state: JobState, message: Option<String>, step: &mut Step) {
        if self.state.verdict.is_none() {
            self.state.verdict = Some(Verdict { state, message });
            step.cancel(&self.owner);
        }
    }

    /// Queues the tasks of an ended job that have not succeeded, or all members of a gang.
    pub(crate) fn retry(&mut self, waits_for: BTreeSet<JobId>, step: &mut Step) {
        let is_gang = self.spec().gang.is_some();
        let cells = self.progress.cells(0).filter(|(_, cell)| is_gang || cell.status != Status::Succeeded);
        let changed: Vec<_> = cells.filter(|(_, cell)| *cell != Cell::default()).map(|(position, _)| position).collect();
        for position in changed {
            self.progress.set(position, Cell::default());
        }
        self.drop_tails(step);
        self.state = State { waits_for, executors: self.state.executors, ..State::default() };
        self.backoff.reset();
        self.executor_failure = None;
    }

    fn drop_tails(&mut self, step: &mut Step) {
        for position in take(&mut self.tails).into_keys() {
            step.delete(item_key(storage::TAIL, self.id, position));
        }
    }

    /// Draws the conclusions from a change: the verdict, the end, and the number of slots to ask for.
    pub(crate) fn settle(&mut self, step: &mut Step) {
        self.settle_gang(step);
        let is_complete = self.progress.unfinished() == 0 && self.state.gang.is_none();
        if is_complete && self.state.verdict.is_none() {
            let (failed, total) = (self.progress.failed(), self.spec().total());
            let state = if failed == 0 { JobState::Succeeded } else { JobState::Failed };
            let message = (failed > 0).then(|| format!("{failed} of {total} tasks failed"));
            // Not `stop`: idle slots finish by themselves, and those that have yet to start are killed.
            self.state.verdict = Some(Verdict { state, message });
            self.dismiss_executors(step);
        }
        if self.state.verdict.is_some() && self.state.ended.is_none() && self.executors.slots() == 0 {
            self.state.ended = Some(step.now());
            step.cancel_timer(&self.owner);
        }
        self.update_demand(step);
        if self.state != self.stored_state {
            // The state goes last, since it may say that all results are in.
            self.flush(step);
            step.put(key(storage::STATE, self.id), &self.state);
            self.stored_state = self.state.clone();
            if self.has_succeeded() {
                self.drop_input(step);
            }
        }
    }

    fn update_demand(&self, step: &mut Step) {
        let may_start = matches!(self.stage(), JobState::Queued | JobState::Running);
        let delay = self.backoff.remaining(step.now());
        let count = match self.spec().gang {
            _ if !may_start => 0,
            _ if !delay.is_zero() => {
                step.wake_at(&self.owner, step.now() + delay);
                0
            }
            Some(_) if self.state.gang.is_some() => 0,
            Some(size) => size,
            None => {
                self.progress.unfinished().saturating_sub(self.executors.slots()).min(self.progress.count(Status::Waiting))
            }
        };
        if count != step.wanted(&self.owner) {
            step.want(&self.owner, self.definition.demand(count));
        }
    }

    /// Writes the task states that have changed.
    pub(crate) fn flush(&mut self, step: &mut Step) {
        for (page, bytes) in self.progress.flush() {
            step.put_bytes(item_key(storage::TASKS, self.id, page), &bytes);
        }
    }

    fn drop_input(&mut self, step: &mut Step) {
        let parts = take(&mut self.input).parts.len() as u32;
        for part in 0..parts {
            step.delete(item_key(storage::INPUT, self.id, part));
        }
    }

    /// Deletes the keys of an ended job.
    pub(crate) fn delete(mut self, step: &mut Step) {
        step.delete(key(storage::DEFINITION, self.id));
        step.delete(key(storage::STATE, self.id));
        self.drop_input(step);
        self.drop_tails(step);
        for page in self.progress.stored_pages() {
            step.delete(item_key(storage::TASKS, self.id, page));
        }
        for number in self.sandboxes.keys() {
            step.delete(item_key(storage::SANDBOX, self.id, *number));
        }
    }
}
