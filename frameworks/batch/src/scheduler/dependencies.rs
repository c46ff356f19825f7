//! Passes a job's results on to the jobs that wait for it. A new leader repeats all of this from the stored results.

use std::{collections::BTreeSet, mem::take};

use mesos_framework::prelude::*;

use super::{Batch, MAX_ACTIVE_JOBS};
use crate::{
    job::Job,
    model::{JobId, JobState},
    progress::Status,
};

/// Pairs of a dependency and a job that names it.
#[derive(Default)]
struct Edges(BTreeSet<(JobId, JobId)>);

impl Edges {
    fn of(&self, dependency: JobId) -> impl Iterator<Item = JobId> {
        self.0.range((dependency, 0)..=(dependency, JobId::MAX)).map(|(_, dependent)| *dependent)
    }
}

#[derive(Default)]
pub(super) struct Dependencies {
    all: Edges,
    /// Those of `after_each`.
    followers: Edges,
    /// Those of `input_from`.
    readers: Edges,
    /// Those of `after_tasks`.
    on_tasks: Edges,
    /// Jobs whose dependents have yet to be told.
    pub(super) ended_or_reopened: BTreeSet<JobId>,
}

impl Dependencies {
    pub(super) fn add(&mut self, job: &Job) {
        let edge = |dependency: &JobId| (*dependency, job.id);
        self.all.0.extend(job.spec().dependencies().iter().map(edge));
        self.followers.0.extend(job.spec().after_each.iter().map(edge));
        self.readers.0.extend(job.spec().input_from.iter().map(edge));
        self.on_tasks.0.extend(job.spec().after_tasks.iter().map(|tasks| edge(&tasks.job)));
    }

    pub(super) fn remove(&mut self, job: &Job) {
        for dependency in job.spec().dependencies() {
            for edges in [&mut self.all, &mut self.followers, &mut self.readers, &mut self.on_tasks] {
                edges.0.remove(&(dependency, job.id));
            }
        }
    }
}

impl Batch {
    /// A job that was removed before a dependent saw its success counts as failed.
    fn state_of(&self, id: JobId) -> JobState {
        self.jobs.get(&id).map_or(JobState::Failed, Job::stage)
    }

    /// The state of the part of a dependency that a job waits for.
    fn state_for(&self, job: &Job, dependency: JobId) -> JobState {
        let mut indexes = job.spec().awaited_indexes(dependency).peekable();
        let (Some(other), Some(_)) = (self.jobs.get(&dependency), indexes.peek()) else { return self.state_of(dependency) };
        let must_fail = job.spec().after_failure.contains(&dependency);
        let mut is_met = true;
        for position in indexes.filter_map(|index| other.spec().position_of(index)) {
            let status = other.progress.status(position);
            let is_stopping = status == Status::Cancelled && other.is_stopping_task(position);
            if is_stopping || (status.is_unfinished() && other.state.ended.is_none()) {
                return JobState::Running;
            }
            is_met &= (status == Status::Succeeded) != must_fail;
        }
        if is_met != must_fail { JobState::Succeeded } else { JobState::Failed }
    }

    /// An active job that needs this job's collected files.
    pub(crate) fn reader_of(&self, id: JobId) -> Option<JobId> {
        self.dependencies.readers.of(id).find(|reader| self.jobs[reader].state.ended.is_none())
    }

    /// Refuses to queue a job whose dependency has failed. A job that only handles a failure may turn out not to be needed.
    pub(crate) fn check_dependencies(&self, job: &Job) -> Result<(), ApiError> {
        for &id in job.state.waits_for.iter().chain(&job.spec().input_from) {
            if !self.jobs.contains_key(&id) {
                return Err(ApiError::new(409, format!("job {id}, which must run first, has been removed")));
            }
            let state = self.state_for(job, id);
            let has_failed = state.has_ended() && state != JobState::Succeeded;
            if has_failed && job.state.waits_for.contains(&id) && !job.accepts(id, state) {
                return Err(ApiError::new(409, format!("job {id}, which must succeed first, has not; retry it first")));
            }
        }
        Ok(())
    }

    /// Brings a job that was submitted, retried or loaded up to date with all its dependencies.
    pub(crate) fn follow_dependencies(&mut self, id: JobId, step: &mut Step) {
        self.catch_up(id, step);
        self.update_dependents(step);
    }

    fn catch_up(&mut self, id: JobId, step: &mut Step) {
        let job = &self.jobs[&id];
        let resumes = self.can_resume(job, step);
        if job.state.ended.is_some() && !resumes {
            return;
        }
        let mut ready = Vec::new();
        if job.progress.count(Status::Blocked) > 0 {
            ready = job.progress.positions(|status| status == Status::Blocked);
            ready.retain(|position| self.is_unblocked(job, *position));
        }
        let pending = job.state.waits_for.union(&job.state.follows);
        let states = Vec::from_iter(pending.map(|dependency| (*dependency, self.state_for(job, *dependency))));
        self.change_one(id, step, |job, step| {
            if resumes {
                job.reopen();
                job.state.was_resumed = true;
            }
            unblock(job, ready);
            for (dependency, state) in states {
                job.on_dependency(dependency, state, step);
            }
        });
    }

    /// Whether a job has ended for a dependency that has been retried since.
    fn can_resume(&self, job: &Job, step: &Step) -> bool {
        let is_active = |id: &JobId| !self.state_for(job, *id).has_ended();
        let may_be_met =
            |id: &JobId| is_active(id) || (self.jobs.contains_key(id) && job.accepts(*id, self.state_for(job, *id)));
        job.state.lacks_dependency
            && job.state.waits_for.iter().all(may_be_met)
            && job.state.waits_for.union(&job.state.follows).any(is_active)
            && job.input.is_ready(&job.spec().input)
            && self.active_jobs() < MAX_ACTIVE_JOBS
            && step.check_capacity(self.reserved_bytes + job.progress.possible_growth()).is_ok()
    }

    /// Whether none of a job's blocked tasks can run, unless a job that it follows is retried.
    pub(crate) fn stays_blocked(&self, job: &Job) -> bool {
        let blocked = job.progress.positions(|status| status == Status::Blocked);
        job.state.follows.iter().all(|id| self.state_of(*id).has_ended())
            && !blocked.into_iter().any(|position| self.is_unblocked(job, position))
    }

    /// Whether a task's index has succeeded in all jobs that it follows.
    fn is_unblocked(&self, job: &Job, position: u32) -> bool {
        let index = job.spec().index_at(position);
        job.state.follows.iter().all(|id| {
            let Some(followed) = self.jobs.get(id) else { return false };
            followed
                .spec()
                .position_of(index)
                .is_some_and(|position| followed.progress.status(position) == Status::Succeeded)
        })
    }

    /// Queues the tasks that have waited for a job's latest successes.
    pub(super) fn update_followers(&mut self, id: JobId, step: &mut Step) {
        let Some(job) = self.jobs.get_mut(&id).filter(|job| !job.newly_succeeded.is_empty()) else { return };
        let succeeded = take(&mut job.newly_succeeded);
        let indexes = Vec::from_iter(succeeded.into_iter().map(|position| job.spec().index_at(position)));
        for follower in Vec::from_iter(self.dependencies.followers.of(id)) {
            let job = &self.jobs[&follower];
            if job.state.verdict.is_none() {
                let positions = indexes.iter().filter_map(|index| job.spec().position_of(*index));
                let ready = positions.filter(|position| self.is_unblocked(job, *position)).collect();
                self.change_one(follower, step, |job, _| unblock(job, ready));
            }
        }
    }

    /// Starts, fails or resumes the dependents of the jobs that have ended or were retried, and then theirs.
    pub(super) fn update_dependents(&mut self, step: &mut Step) {
        while let Some(dependency) = self.dependencies.ended_or_reopened.pop_first() {
            for id in Vec::from_iter(self.dependencies.all.of(dependency)) {
                self.update_dependent(id, dependency, step);
            }
        }
    }

    /// The same for the jobs that wait for single tasks of this one.
    pub(super) fn update_task_dependents(&mut self, dependency: JobId, step: &mut Step) {
        let is_due = |id: &JobId| {
            let job = &self.jobs[id];
            job.state.waits_for.contains(&dependency)
                && self.state_for(job, dependency).has_ended() == job.state.verdict.is_none()
        };
        for id in Vec::from_iter(self.dependencies.on_tasks.of(dependency).filter(is_due)) {
            // The task's result must be stored before its consequence.
            self.flush(dependency, step);
            self.update_dependent(id, dependency, step);
        }
    }

    fn update_dependent(&mut self, id: JobId, dependency: JobId, step: &mut Step) {
        step.end_transaction();
        let job = &self.jobs[&id];
        let state = self.state_for(job, dependency);
        if job.state.verdict.is_none() {
            self.change_one(id, step, |job, step| job.on_dependency(dependency, state, step));
        } else if job.state.lacks_dependency && !state.has_ended() {
            self.catch_up(id, step);
        }
    }
}

fn unblock(job: &mut Job, positions: Vec<u32>) {
    for position in positions {
        if job.progress.get(position).status == Status::Blocked {
            job.progress.set_status(position, Status::Waiting);
        }
    }
}
