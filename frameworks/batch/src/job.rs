//! The life cycle of one job: it is uploaded, waits for other jobs, runs, gets its verdict, and ends with its last slot.

mod control;
pub(crate) mod dependencies;
mod gang;
mod hosts;
mod image;
mod launch;
pub(crate) mod previous;
mod reports;
mod slots;
mod timing;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use mesos_driver::{Backoff, access::Caller};
use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

use self::{gang::GangRun, hosts::Hosts, previous::PreviousRuns, slots::Executors};
use crate::{
    input::Uploaded,
    model::{JobId, JobSpec, JobState, Sandbox},
    progress::{Progress, Status},
    storage::{self, item_key, key},
    usage::Usages,
};

/// A job fails if no part of its input arrives for this long.
const UPLOAD_TIMEOUT: Duration = mins(10);

/// What was submitted. Only `max_running` and the tasks' sizes change later.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) spec: JobSpec,
    /// The spec's role, or the default.
    pub(crate) role: Role,
    /// The spec's user, or the default.
    pub(crate) user: String,
    pub(crate) submitter: String,
    pub(crate) submitted: Duration,
    /// False for a job of format 1, because the description of its running executors must stay the same.
    #[serde(default)]
    pub(crate) has_details: bool,
    /// It has an image, and [keeps to one digest](image). A job of release 0.6.0 runs what each agent has cached.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) resolves_tag: bool,
    /// The `max_running` that a release brings back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) limit_before_hold: Option<u32>,
    /// Whose rights the job's own commands have. Without it, they cannot call the scheduler.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) caller: Option<Caller>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct State {
    /// The dependencies of the whole job that are not met.
    pub(crate) waits_for: BTreeSet<JobId>,
    /// The time of `not_before`, until it has come.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) waits_until: Option<Duration>,
    /// The positions of the tasks that are being stopped in order to run again.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    requeued: BTreeSet<u32>,
    /// The jobs of `after_each` that have not succeeded.
    #[serde(default)]
    pub(crate) follows: BTreeSet<JobId>,
    /// The verdict is due to a dependency, whose retry resumes this job.
    #[serde(default)]
    pub(crate) lacks_dependency: bool,
    /// That has happened.
    #[serde(default)]
    pub(crate) was_resumed: bool,
    /// Failed tasks that the last retry has left alone. They do not count towards `max_failures`.
    #[serde(default)]
    earlier_failures: u32,
    /// The slots that agents or the master have taken back.
    #[serde(default)]
    pub(crate) evictions: u32,
    pub(crate) started: Option<Duration>,
    /// Once it is set, nothing more is started.
    pub(crate) verdict: Option<Verdict>,
    pub(crate) ended: Option<Duration>,
    /// A user has copied all collected files since the job ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_fetched: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    image: Option<image::Pin>,
    /// The number of executors so far.
    executors: u32,
    /// Set from the placement of a gang until its last slot has ended.
    gang: Option<GangRun>,
}

impl State {
    fn record_eviction(&mut self) {
        self.evictions = self.evictions.saturating_add(1);
        if let Some(gang) = &mut self.gang {
            gang.was_evicted = true;
        }
    }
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
    pub(crate) previous: PreviousRuns,
    pub(crate) executors: Executors,
    /// By the executor's number.
    pub(crate) sandboxes: BTreeMap<u32, Sandbox>,
    /// By position.
    pub(crate) tails: BTreeMap<u32, String>,
    pub(crate) usages: Usages,
    pub(crate) hosts: Hosts,
    /// Those of [`State::follows`] that have not ended.
    pub(crate) active_follows: BTreeSet<JobId>,
    /// The positions of tasks that have succeeded, until the dependents have been told.
    pub(crate) newly_succeeded: Vec<u32>,
    /// Counts the executors that have failed since the last result.
    backoff: Backoff,
    /// Why the last of those failed.
    pub(crate) executor_failure: Option<String>,
}

impl Job {
    /// `state` is stored already.
    pub(crate) fn new(id: JobId, definition: Definition, state: State) -> Job {
        Job {
            id,
            owner: id.to_string(),
            progress: Progress::new(definition.spec.total()),
            previous: PreviousRuns::new(definition.spec.total()),
            definition,
            stored_state: state.clone(),
            active_follows: state.follows.clone(),
            state,
            input: Uploaded::default(),
            executors: Executors::default(),
            sandboxes: BTreeMap::new(),
            tails: BTreeMap::new(),
            usages: Usages::default(),
            hosts: Hosts::default(),
            newly_succeeded: Vec::new(),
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
            None if !self.state.waits_for.is_empty() || self.state.waits_until.is_some() => JobState::Blocked,
            None if self.executors.slots() > 0 => JobState::Running,
            None if self.progress.runnable() == 0 => JobState::Blocked,
            None => JobState::Queued,
        }
    }

    pub(crate) fn has_succeeded(&self) -> bool {
        self.stage() == JobState::Succeeded
    }

    /// Whether its record may be the only way to files that its submitter has asked for.
    pub(crate) fn has_unfetched_files(&self) -> bool {
        !self.spec().collect.is_empty() && self.has_unfetched_results()
    }

    /// Whether its sandboxes may have files that the user needs. Only its record tells where they are.
    pub(crate) fn has_unfetched_results(&self) -> bool {
        let writes_elsewhere = self.spec().wdir.is_some() || self.spec().is_of_sbatch();
        self.state.executors > 0 && !self.state.was_fetched && !writes_elsewhere
    }

    /// Stored bytes that the job is still entitled to.
    pub(crate) fn reserved_bytes(&self) -> usize {
        if self.state.ended.is_some() { 0 } else { self.progress.possible_growth() + self.input.missing(&self.spec().input) }
    }

    /// Stores the next part of the input.
    pub(crate) fn add_input(&mut self, bytes: &[u8], step: &mut Step) {
        storage::put_bytes(step, item_key(storage::INPUT, self.id, self.input.parts.len() as u32), bytes);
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

    /// The timer is for the upload or the start time, or ends the delay after an executor's failure, or the avoidance of an agent.
    pub(crate) fn on_timer(&mut self, step: &mut Step) {
        self.hosts.expire(step.now());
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

    fn drop_tails(&mut self, step: &mut Step) {
        for position in take(&mut self.tails).into_keys() {
            step.delete(item_key(storage::TAIL, self.id, position));
        }
    }

    /// Draws the conclusions from a change: the verdict, the end, and the number of slots to ask for.
    pub(crate) fn settle(&mut self, step: &mut Step) {
        self.settle_gang(step);
        self.state.waits_until.take_if(|time| *time <= step.now());
        if self.state.verdict.is_none()
            && let Some(verdict) = self.final_verdict()
        {
            self.state.lacks_dependency = self.progress.count(Status::Blocked) > 0;
            // Not `stop`: idle slots finish by themselves, and those that have yet to start are killed.
            self.state.verdict = Some(verdict);
            self.dismiss_executors(step);
        }
        if self.state.verdict.is_some() && self.state.ended.is_none() && self.executors.slots() == 0 {
            self.state.ended = Some(step.now());
            self.hosts = Hosts::default();
            step.cancel_timer(&self.owner);
        }
        self.update_demand(step);
        if self.state != self.stored_state {
            // The state goes last, since it may say that all results are in.
            self.flush(step);
            storage::put(step, key(storage::STATE, self.id), &self.state);
            self.stored_state = self.state.clone();
            if self.has_succeeded() {
                self.drop_input(step);
                if self.spec().has_large_uploads() {
                    step.delete(storage::references_key(self.id));
                }
            }
        }
    }

    /// The job's result, once no task can run any more.
    fn final_verdict(&self) -> Option<Verdict> {
        let blocked = self.progress.count(Status::Blocked);
        if self.progress.runnable() > 0 || self.state.gang.is_some() || (blocked > 0 && !self.active_follows.is_empty()) {
            return None;
        }
        let failed = self.progress.failed();
        let total = self.spec().total();
        let (state, message) = if blocked > 0 {
            let jobs = dependencies::list(&self.state.follows);
            (JobState::Failed, Some(format!("{blocked} tasks did not run, since their indexes failed in job {jobs}")))
        } else if failed > 0 {
            (JobState::Failed, Some(format!("{failed} of {total} tasks failed")))
        } else if self.progress.count(Status::Cancelled) > 0 {
            (JobState::Cancelled, None)
        } else {
            (JobState::Succeeded, None)
        };
        Some(Verdict { state, message })
    }

    fn update_demand(&mut self, step: &mut Step) {
        let may_start = matches!(self.stage(), JobState::Queued | JobState::Running);
        let delay = self.backoff.remaining(step.now());
        let end_of_delay = (!delay.is_zero()).then(|| step.now() + delay);
        let start_time = if self.stage() == JobState::Blocked { self.state.waits_until } else { None };
        if let Some(time) = start_time.or(end_of_delay).or(self.hosts.next_expiry())
            && self.state.verdict.is_none()
        {
            step.wake_at(&self.owner, time);
        }
        let count = match self.spec().gang {
            _ if !may_start || !delay.is_zero() => 0,
            Some(_) if self.state.gang.is_some() => 0,
            Some(size) => size,
            None => {
                let useful = self.progress.runnable().min(self.spec().max_running.unwrap_or(u32::MAX));
                useful.saturating_sub(self.executors.slots()).min(self.progress.count(Status::Waiting))
            }
        };
        let has_other_agents = take(&mut self.hosts.has_changed);
        if has_other_agents || count != step.wanted(&self.owner) {
            step.want(&self.owner, self.definition.demand(count).excluding(self.hosts.excluded()));
        }
    }

    /// Writes the task states that have changed.
    pub(crate) fn flush(&mut self, step: &mut Step) {
        for (page, bytes) in self.previous.progress.flush() {
            storage::put_bytes(step, item_key(storage::PREVIOUS, self.id, page), &bytes);
        }
        for (page, bytes) in self.progress.flush() {
            storage::put_bytes(step, item_key(storage::TASKS, self.id, page), &bytes);
        }
        self.usages.flush(self.id, step);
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
        step.delete(storage::references_key(self.id));
        // The next leader would remove the other keys, but not the references, so those share a commit with the definition.
        step.end_transaction();
        step.delete(key(storage::MAX_USAGE, self.id));
        while self.usages.drop_first_page(self.id, step) {}
        self.drop_input(step);
        self.drop_tails(step);
        for page in self.progress.stored_pages() {
            step.delete(item_key(storage::TASKS, self.id, page));
        }
        for page in self.previous.progress.stored_pages() {
            step.delete(item_key(storage::PREVIOUS, self.id, page));
        }
        for number in self.sandboxes.keys() {
            step.delete(item_key(storage::SANDBOX, self.id, *number));
        }
    }
}
