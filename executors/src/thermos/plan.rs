//! Decides which processes of a task start when, and whether the task has succeeded.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use libprocess::time::secs;
use serde::Serialize;

use super::description::{Process, Task};

/// Keeps a process that exits at once from filling the sandbox with log directories.
const MIN_PAUSE: Duration = secs(1);

/// The number of results that each process keeps for inspection.
const RESULTS_KEPT: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Waiting,
    Running,
    Finished,
    Failed,
    /// It has ended after the task began to stop.
    Stopped,
}

/// Regular processes run first. Final ones run when nothing of those is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Regular,
    Final,
}

#[derive(Debug, Serialize)]
pub(super) struct Entry {
    #[serde(skip)]
    pub(super) process: Process,
    /// The positions of the processes that must finish first.
    #[serde(skip)]
    after: BTreeSet<usize>,
    #[serde(skip)]
    ready_at: Duration,
    state: State,
    runs: u64,
    failures: u32,
    /// How the latest runs ended, oldest first.
    results: VecDeque<String>,
}

impl Entry {
    fn stage(&self) -> Stage {
        if self.process.is_final { Stage::Final } else { Stage::Regular }
    }
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) entries: Vec<Entry>,
    max_failures: usize,
    max_concurrency: usize,
}

impl Plan {
    /// Fails unless the constraints let every process run.
    pub(super) fn new(task: &Task) -> Result<Plan, String> {
        let mut positions = BTreeMap::new();
        let mut entries = Vec::new();
        for process in &task.processes {
            if positions.insert(&process.name, entries.len()).is_some() {
                return Err(format!("two processes have the name {}", process.name));
            }
            entries.push(Entry {
                process: process.clone(),
                after: BTreeSet::new(),
                ready_at: Duration::ZERO,
                state: State::Waiting,
                runs: 0,
                failures: 0,
                results: VecDeque::new(),
            });
        }
        for constraint in task.constraints.iter().flatten() {
            let position = |name: &String| {
                positions.get(name).copied().ok_or_else(|| format!("a constraint names the unknown process {name:.80}"))
            };
            let order: Vec<usize> = constraint.order.iter().map(position).collect::<Result<_, _>>()?;
            for pair in order.windows(2) {
                check_order(&task.processes[pair[0]], &task.processes[pair[1]])?;
                entries[pair[1]].after.insert(pair[0]);
            }
        }
        check_cycles(&entries)?;
        let limit = |value: u32| if value == 0 { usize::MAX } else { value as usize };
        Ok(Plan { entries, max_failures: limit(task.max_failures), max_concurrency: limit(task.max_concurrency) })
    }

    fn of(&self, stage: Stage) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(move |entry| entry.stage() == stage)
    }

    fn is_runnable(&self, entry: &Entry) -> bool {
        entry.state == State::Waiting && entry.after.iter().all(|before| self.entries[*before].state == State::Finished)
    }

    /// The position of the next process to start, and its earliest time. The one that has waited longest comes first.
    pub(super) fn next(&self, stage: Stage) -> Option<(usize, Duration)> {
        if self.of(stage).filter(|entry| entry.state == State::Running).count() >= self.max_concurrency {
            return None;
        }
        let runnable =
            self.entries.iter().enumerate().filter(|(_, entry)| entry.stage() == stage && self.is_runnable(entry));
        runnable.map(|(position, entry)| (position, entry.ready_at)).min_by_key(|(_, ready_at)| *ready_at)
    }

    /// Returns the number of the run, from 0.
    pub(super) fn start(&mut self, position: usize) -> u64 {
        let entry = &mut self.entries[position];
        entry.state = State::Running;
        entry.runs += 1;
        entry.runs - 1
    }

    /// Records the end of a run. `has_succeeded` is `None` if the task has asked the process to exit.
    pub(super) fn end(&mut self, position: usize, has_succeeded: Option<bool>, result: String, now: Duration) {
        let entry = &mut self.entries[position];
        let process = &entry.process;
        entry.failures = entry.failures.saturating_add(u32::from(has_succeeded == Some(false)));
        entry.state = match has_succeeded {
            None => State::Stopped,
            Some(true) if process.daemon => State::Waiting,
            Some(true) => State::Finished,
            Some(false) if process.max_failures == 0 || entry.failures < process.max_failures => State::Waiting,
            Some(false) if process.ephemeral => State::Finished,
            Some(false) => State::Failed,
        };
        entry.ready_at = now + process.min_duration.max(MIN_PAUSE);
        if entry.results.len() == RESULTS_KEPT {
            entry.results.pop_front();
        }
        entry.results.push_back(result);
    }

    /// Whether a process runs that the task would wait for.
    pub(super) fn is_busy(&self) -> bool {
        self.entries.iter().any(|entry| entry.state == State::Running && !entry.process.ephemeral)
    }

    /// `None` while the stage goes on, otherwise whether it has succeeded.
    pub(super) fn outcome(&self, stage: Stage) -> Option<bool> {
        let awaited = || self.of(stage).filter(|entry| !entry.process.ephemeral);
        if stage == Stage::Regular && awaited().filter(|entry| entry.state == State::Failed).count() >= self.max_failures {
            return Some(false);
        }
        if awaited().any(|entry| entry.state == State::Running || self.is_runnable(entry)) {
            return None;
        }
        // A process that still waits comes after one that has failed.
        Some(awaited().all(|entry| entry.state != State::Waiting))
    }

    /// Describes the first few failed processes.
    pub(super) fn failures(&self, stage: Stage) -> impl Iterator<Item = String> {
        let failed = self.of(stage).filter(|entry| entry.state == State::Failed).take(RESULTS_KEPT);
        failed.filter_map(|entry| Some(format!("process {} failed: {}", entry.process.name, entry.results.back()?)))
    }
}

fn check_order(first: &Process, second: &Process) -> Result<(), String> {
    let cause = if first.is_final != second.is_final {
        "only one of them is final"
    } else if first.daemon {
        "a daemon never finishes"
    } else if first.ephemeral && !second.ephemeral {
        "only an ephemeral process may follow an ephemeral one"
    } else {
        return Ok(());
    };
    Err(format!("process {} cannot be ordered after {}: {cause}", second.name, first.name))
}

fn check_cycles(entries: &[Entry]) -> Result<(), String> {
    let mut blockers: Vec<usize> = entries.iter().map(|entry| entry.after.len()).collect();
    let mut free: Vec<usize> = (0..entries.len()).filter(|position| blockers[*position] == 0).collect();
    while let Some(done) = free.pop() {
        for (position, _) in entries.iter().enumerate().filter(|(_, entry)| entry.after.contains(&done)) {
            blockers[position] -= 1;
            if blockers[position] == 0 {
                free.push(position);
            }
        }
    }
    match blockers.iter().position(|count| *count > 0) {
        Some(position) => {
            Err(format!("the constraints have a cycle, so process {} cannot start", entries[position].process.name))
        }
        None => Ok(()),
    }
}
