//! What a user can do to a job after its submission.

use mesos_framework::prelude::*;

use super::{Job, State};
use crate::{
    model::{JobSpec, JobState},
    progress::{Cell, Status},
    storage::{self, item_key, key},
};

impl Job {
    pub(crate) fn cancel(&mut self, step: &mut Step) {
        self.state.lacks_dependency = false;
        self.stop(JobState::Cancelled, None, step);
    }

    /// Leaves the tasks that have ended alone.
    pub(crate) fn cancel_tasks(&mut self, positions: &[u32], step: &mut Step) {
        for &position in positions {
            if self.progress.get(position).status.is_unfinished() {
                self.progress.set_status(position, Status::Cancelled);
                self.state.requeued.remove(&position);
            }
        }
        for executor in self.executors.live.values_mut() {
            let is_cancelled = |position: &u32| self.progress.status(*position) == Status::Cancelled;
            if let Some(stopping) = &mut executor.stopping {
                stopping.extend(executor.items.iter().copied().filter(is_cancelled));
            }
            executor.items.retain(|position| !is_cancelled(position));
            executor.running.retain(|position| executor.items.contains(position));
        }
        self.executors.running = self.executors.live.values().map(|executor| executor.running.len() as u32).sum();
        self.executors.poll(step);
    }

    /// Whether a cancelled task may still be within its grace period.
    pub(crate) fn is_stopping_task(&self, position: u32) -> bool {
        self.executors.live.values().any(|executor| match &executor.stopping {
            Some(stopping) => stopping.contains(&position),
            None => self.progress.cells(position).next().is_some_and(|(_, cell)| cell.executor == executor.number),
        })
    }

    pub(crate) fn set_spec(&mut self, spec: JobSpec, step: &mut Step) {
        self.definition.spec = spec;
        storage::put(step, key(storage::DEFINITION, self.id), &self.definition);
        self.executors.poll(step);
    }

    pub(crate) fn hold(&mut self, is_held: bool, step: &mut Step) {
        let limit = self.spec().max_running;
        if is_held != (limit == Some(0)) {
            let before = std::mem::replace(&mut self.definition.limit_before_hold, if is_held { limit } else { None });
            let max_running = if is_held { Some(0) } else { before };
            self.set_spec(JobSpec { max_running, ..self.spec().clone() }, step);
        }
    }

    /// Queues the tasks that have ended. Those that an executor has are queued when it has given them up.
    pub(crate) fn requeue_tasks(&mut self, positions: &[u32], step: &mut Step) {
        let before = Vec::from_iter(positions.iter().map(|position| self.progress.get(*position)));
        self.retry_tasks(positions, step);
        if self.spec().is_of_sbatch() {
            // As in Slurm, SLURM_RESTART_COUNT goes on counting.
            for (&position, cell) in positions.iter().zip(before).filter(|(_, cell)| !cell.status.is_unfinished()) {
                let attempt = if cell.executor == 0 { cell.attempt } else { cell.next_attempt() };
                let queued = self.progress.get(position);
                self.progress.set(position, Cell { attempt, ..queued });
            }
        }
        self.state.requeued.extend(positions.iter().filter(|position| self.progress.status(**position) == Status::Assigned));
        self.executors.poll(step);
    }

    /// Queues the tasks of an ended job that have not succeeded, or all members of a gang.
    pub(crate) fn retry(&mut self, step: &mut Step) {
        let is_gang = self.spec().gang.is_some();
        self.retry_tasks(&self.progress.positions(|status| is_gang || status != Status::Succeeded), step);
    }

    /// Queues those of the tasks that have ended.
    pub(crate) fn retry_tasks(&mut self, positions: &[u32], step: &mut Step) {
        let has_ended = self.state.ended.is_some();
        if has_ended {
            // The tasks that were not chosen stay as the user has seen them.
            for position in self.progress.positions(Status::is_unfinished) {
                self.progress.set_status(position, Status::Cancelled);
            }
        }
        for &position in positions {
            let cell = self.progress.get(position);
            if cell.status == Status::Succeeded {
                self.previous.keep(position, cell);
            }
            if !cell.status.is_unfinished() {
                self.progress.set(position, Cell { status: self.first_status(), ..Cell::default() });
                if self.tails.remove(&position).is_some() {
                    step.delete(item_key(storage::TAIL, self.id, position));
                }
            }
        }
        if has_ended {
            self.reopen();
        }
        self.state.earlier_failures = self.state.earlier_failures.min(self.progress.failed());
    }

    /// Withdraws the verdict.
    pub(crate) fn reopen(&mut self) {
        let State { waits_for, waits_until, follows, image, executors, .. } = std::mem::take(&mut self.state);
        self.active_follows = follows.clone();
        self.state = State {
            waits_for,
            waits_until,
            follows,
            image,
            executors,
            earlier_failures: self.progress.failed(),
            ..State::default()
        };
        self.backoff.reset();
        self.executor_failure = None;
    }
}
