//! When the slots of a job with a time limit become free, and how backfilled slots keep their deadline.

use std::{collections::BTreeMap, time::Duration};

use libprocess::collections::Collect;
use mesos_executors::kill_policy::GRACE_DEFAULT;
use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

use super::{
    Definition, Job,
    slots::{Executor, executor_of},
};
use crate::{
    progress::Status,
    storage::{self, item_key},
};

/// A backfilled executor starts tasks for this long. The job then needs new slots, because the gap may have closed early.
const BACKFILL_PERIOD: Duration = secs(5);

/// The times of one executor. They are stored, so that a failover postpones no waiting job.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Timing {
    /// Set if its slots are backfilled. It starts no task after this time.
    pub(super) last_start: Option<Duration>,
    /// When each running task was first reported, by position.
    pub(super) starts: BTreeMap<u32, Duration>,
}

impl Timing {
    pub(super) fn is_too_late(&self, now: Duration) -> bool {
        self.last_start.is_some_and(|last_start| now > last_start)
    }
}

impl Definition {
    /// The longest time for which one attempt of a task occupies a slot.
    pub(super) fn task_time(&self) -> Option<Duration> {
        let spec = &self.spec;
        // The time limit does not cover the copying of a task's own inputs.
        if spec.input_from.iter().any(|job| spec.after_each.contains(job)) {
            return None;
        }
        Some(Duration::from_secs_f64(spec.time_limit?) + spec.grace_period.map_or(GRACE_DEFAULT, Duration::from_secs_f64))
    }
}

impl Job {
    /// Updates an executor's times after its report.
    pub(super) fn record_timing(&self, executor: &mut Executor, step: &mut Step) {
        // `squeue` shows the times too, but that is no reason to store them.
        let is_stored = self.definition.task_time().is_some();
        if !is_stored && !self.spec().slurm_variables {
            return;
        }
        let now = step.now();
        let start_of = |position: &u32| (*position, executor.timing.starts.get(position).copied().unwrap_or(now));
        let mut timing =
            Timing { last_start: executor.timing.last_start, starts: executor.running.iter().map(start_of).collect_map() };
        if executor.is_ready && self.spec().gang.is_none() {
            timing.last_start = timing.last_start.map(|last_start| last_start.min(now + BACKFILL_PERIOD));
        }
        if is_stored && timing != executor.timing {
            storage::put(step, item_key(storage::TIMING, self.id, executor.number), &timing);
        }
        executor.timing = timing;
    }

    /// When a slot's current task reaches its limit, and whether the slot ends with that task.
    fn current_task(&self, slot: &Task, now: Duration) -> Option<CurrentTask> {
        let task_time = self.definition.task_time()?;
        let executor = self.executors.live.get(&executor_of(&slot.id)?)?;
        let timing = &executor.timing;
        // No task is tied to a slot. The first tasks to end free the released slots.
        let mut slots = executor.release.iter().chain(executor.slots.difference(&executor.release));
        let mut starts = Vec::from_iter(timing.starts.values().copied());
        starts.sort_unstable();
        let number = slots.position(|id| *id == slot.id)?;
        if number >= executor.items.len() && self.progress.count(Status::Waiting) == 0 {
            return Some(CurrentTask { end: now, is_last: true });
        }
        let start = starts.get(number).copied().unwrap_or(now);
        let has_more_tasks = self.progress.count(Status::Waiting) > 0 && self.progress.runnable() > self.executors.slots();
        Some(CurrentTask {
            end: start.min(timing.last_start.unwrap_or(start)) + task_time,
            is_last: !has_more_tasks || timing.last_start.is_some() || executor.release.contains(&slot.id),
        })
    }

    /// The time by which a slot is free, unless it goes on to further tasks.
    pub(crate) fn slot_ends_by(&self, slot: &Task, now: Duration) -> Option<Duration> {
        self.current_task(slot, now).filter(|task| task.is_last).map(|task| task.end)
    }

    /// For the forecast: when a slot has run its part of the tasks for which the job demands no other slots.
    pub(crate) fn expected_end(&self, slot: &Task, now: Duration) -> Option<Duration> {
        let task = self.current_task(slot, now)?;
        let further_tasks = if task.is_last { 0 } else { self.tasks_per_slot() - 1 };
        Some(task.end + self.definition.task_time()? * further_tasks)
    }

    /// For the forecast: how long each slot that the job demands will be in use.
    pub(crate) fn expected_slot_time(&self) -> Option<Duration> {
        Some(self.definition.task_time()? * self.tasks_per_slot())
    }

    fn tasks_per_slot(&self) -> u32 {
        match self.spec().max_running {
            Some(limit @ 1..) => self.progress.runnable().div_ceil(limit).max(1),
            _ => 1,
        }
    }
}

struct CurrentTask {
    end: Duration,
    is_last: bool,
}
