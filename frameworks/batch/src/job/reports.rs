//! A job's exchange with its executors: their results come in, and further tasks go out.

use std::collections::BTreeSet;

use libprocess::collections::Collect;
use mesos_executors::batch::protocol::{
    self, Cause, Details, ItemResult, MAX_QUEUED, MAX_TAIL_BYTES, Reply, Report, ToExecutor, ToScheduler,
};
use mesos_framework::{prelude::*, table::Budget};
use mesos_protocol::ids::ExecutorId;

use super::{Job, slots::Executor};
use crate::{
    model::JobState,
    progress::{Cell, Status},
    storage::{self, item_key},
};

const MAX_TAILS: usize = 100;
/// The exit code after SIGKILL.
const KILLED: u8 = 137;
/// Bytes of lines in one reply, unless a single line or a gang needs more.
const MAX_REPLY_BYTES: usize = 256 << 10;

impl Job {
    /// Returns false if the job has no such executor.
    pub(crate) fn on_message(&mut self, id: &ExecutorId, message: ToScheduler, step: &mut Step) -> bool {
        let Some(agent) = self.executors.live.get(id).map(|executor| executor.agent.clone()) else { return false };
        let reply = match message {
            ToScheduler::Report(report) => self.on_report(id, report, &[], step).map(ToExecutor::Reply),
            ToScheduler::DetailedReport(report, details) => {
                self.on_report(id, report, &details, step).map(ToExecutor::Reply)
            }
            // They concern other jobs, so the scheduler answers them.
            ToScheduler::ReadInputs(_) | ToScheduler::Call(..) => None,
            ToScheduler::ReadFile { file, offset } => {
                let bytes = self.input.file_part(&self.spec().input, file, offset);
                bytes.map(|bytes| ToExecutor::FilePart { file, offset, bytes })
            }
        };
        if let Some(reply) = reply {
            step.send(&agent, id, protocol::encode(&reply));
        }
        true
    }

    fn on_report(&mut self, id: &ExecutorId, report: Report, details: &[Details], step: &mut Step) -> Option<Reply> {
        // It is taken out while the tasks' states change.
        let mut executor = self.executors.live.remove(id)?;
        executor.is_ready |= report.wanted > 0 || !report.running.is_empty();
        executor.stopping = Some(self.stop_cancelled_tasks(id, &executor, &report, step));
        for (number, result) in report.results.into_iter().enumerate() {
            // A result is repeated if its acknowledgement was lost.
            if executor.items.contains(&result.position) && self.progress.get(result.position).attempt == result.attempt {
                executor.items.remove(&result.position);
                executor.timing.starts.remove(&result.position);
                self.on_result(&mut executor, result, details.get(number), step);
            }
        }
        if executor.has_failed || self.previous.are_on(executor.number) {
            self.executors.close_to_new_slots(&executor.kind(), id);
        } else {
            self.executors.open.entry(executor.kind()).or_insert_with(|| id.clone());
        }
        for position in report.returned.into_iter().filter(|position| executor.items.remove(position)) {
            executor.timing.starts.remove(&position);
            self.take_back(position, step);
            self.abort_gang(format!("rank {position} was killed"), step);
        }
        self.executors.running -= executor.running.len() as u32;
        executor.running = report.running.into_iter().filter(|position| executor.items.contains(position)).collect_set();
        self.executors.running += executor.running.len() as u32;
        self.record_timing(&mut executor, step);

        let is_gang = self.spec().gang.is_some();
        let is_stopping = self.state.verdict.is_some();
        let must_leave = !is_gang && self.must_leave(&executor, step);
        let mut has_work = self.progress.count(Status::Waiting) > 0;
        if !is_gang && !is_stopping && !must_leave && self.has_right_image(&executor, step) {
            has_work = self.assign(&mut executor, report.wanted, step);
        }
        let queued = BTreeSet::from_iter(report.queued);
        let is_missing = |position: &u32| !executor.running.contains(position) && !queued.contains(position);
        let missing: Vec<u32> = executor.items.iter().copied().filter(is_missing).collect();
        // A task of sbatch starts as soon as it is sent, and may ask for its own state before the next report.
        if self.spec().is_of_sbatch() && !is_stopping {
            self.executors.running += missing.len() as u32;
            executor.running.extend(&missing);
        }
        let release = if must_leave { &executor.slots } else { &executor.release };
        let release = release.iter().cloned().collect();
        let host = self.spec().is_of_sbatch().then(|| ("MESOS_SBATCH_HOST".to_owned(), self.host_of(&executor)));
        self.executors.live.insert(id.clone(), executor);

        self.begin_gang(step);
        let may_run = !is_stopping && self.state.gang.as_ref().is_none_or(|gang| gang.is_running());
        let mut items = if may_run { missing.into_iter().map(|position| self.item(position)).collect() } else { Vec::new() };
        for item in &mut items {
            item.environment.extend(host.clone());
        }
        Some(Reply { sequence: report.sequence, items, is_exhausted: is_stopping || (may_run && !has_work), release })
    }

    /// Tells an executor to stop the tasks that were cancelled or requeued, and returns their positions.
    fn stop_cancelled_tasks(&self, id: &ExecutorId, executor: &Executor, report: &Report, step: &mut Step) -> BTreeSet<u32> {
        let is_cancelled = |position: &u32| match executor.items.contains(position) {
            true => self.state.requeued.contains(position),
            false => *position < self.spec().total() && self.progress.status(*position) == Status::Cancelled,
        };
        let cancelled = Vec::from_iter(report.running.iter().chain(&report.queued).copied().filter(is_cancelled));
        if !cancelled.is_empty() {
            step.send(&executor.agent, id, protocol::encode(&ToExecutor::Cancel(cancelled.clone())));
        }
        cancelled.into_iter().collect_set()
    }

    /// Handles a task that its executor has given up without a result.
    pub(super) fn take_back(&mut self, position: u32, step: &mut Step) {
        let cell = self.progress.get(position);
        if self.state.requeued.remove(&position) {
            // The number tells the next result from a repeated one.
            self.progress.set(position, Cell { status: Status::Waiting, attempt: cell.next_attempt(), ..cell });
        } else if self.spec().at_most_once && self.state.verdict.is_none() {
            self.progress.set(position, Cell { status: Status::Failed, exit_code: KILLED, ..cell });
            self.keep_tail(position, "it was interrupted or lost, and may run only once".to_owned(), step);
        } else {
            // A script tells from SLURM_RESTART_COUNT that it must resume.
            let is_restart = self.spec().is_of_sbatch() && self.state.verdict.is_none();
            let attempt = if is_restart { cell.next_attempt() } else { cell.attempt };
            self.progress.set(position, Cell { status: Status::Waiting, attempt, ..cell });
        }
    }

    /// Whether an executor is to start no more tasks, and give up each slot as its task ends.
    fn must_leave(&self, executor: &Executor, step: &Step) -> bool {
        let is_over_limit = self.spec().max_running.is_some_and(|limit| self.executors.slots() > limit);
        is_over_limit
            || executor.is_broken
            || self.previous.are_on(executor.number)
            || executor.timing.is_too_late(step.now())
            || self.hosts.avoids(&executor.agent)
            || step.is_agent_deactivated(&executor.agent)
    }

    /// Gives an executor work for its idle slots, and ahead of time at most half of its part of the waiting tasks. Returns
    /// whether more tasks wait that it may run.
    fn assign(&mut self, executor: &mut Executor, wanted: u32, step: &Step) -> bool {
        let slots = (executor.slots.len() - executor.release.len()) as u32;
        let waiting = self.progress.count(Status::Waiting);
        let part = u64::from(waiting) * u64::from(slots) / u64::from(self.executors.slots().max(1));
        // A task in a backfilled executor's queue could start too late, and one that may run only once would be lost with it.
        // One of sbatch would count as restarted.
        let has_no_queue = executor.timing.last_start.is_some() || self.spec().at_most_once || self.spec().is_of_sbatch();
        let ahead = if has_no_queue { 0 } else { (part / 2).min(MAX_QUEUED.into()) as u32 };
        let count = wanted.min((slots + ahead).saturating_sub(executor.items.len() as u32)) as usize;

        let is_suitable = |position: &u32| !self.hosts.diverts(*position, &executor.agent, &self.definition, step);
        let suitable = Vec::from_iter(self.progress.waiting().filter(is_suitable).take(count + 1));
        let mut bytes = 0;
        for (number, position) in suitable.into_iter().enumerate() {
            if number == count || bytes >= MAX_REPLY_BYTES {
                return true;
            }
            bytes += self.input.line(position).map_or(0, |line| line.len());
            let cell = self.progress.get(position);
            self.progress.set(position, Cell { status: Status::Assigned, executor: executor.number, ..cell });
            executor.items.insert(position);
        }
        match self.progress.waiting().next() {
            Some(position) => self.hosts.begin_diversion(position, step.now()),
            None => self.hosts.end_diversion(),
        }
        false
    }

    /// Ends the attempts of tasks that were killed with their executor, because they have exceeded an isolator's limit.
    pub(super) fn fail_tasks(&mut self, id: &ExecutorId, positions: &BTreeSet<u32>, why: &str, step: &mut Step) {
        let Some(mut executor) = self.executors.live.remove(id) else { return };
        for &position in positions {
            if executor.items.remove(&position) {
                let attempt = self.progress.get(position).attempt;
                let result = ItemResult { position, attempt, exit_code: KILLED, timed_out: false, tail: why.to_owned() };
                self.on_result(&mut executor, result, None, step);
            }
        }
        self.executors.live.insert(id.clone(), executor);
    }

    fn on_result(&mut self, executor: &mut Executor, result: ItemResult, details: Option<&Details>, step: &mut Step) {
        let ItemResult { position, exit_code, timed_out, tail, .. } = result;
        if self.state.requeued.contains(&position) {
            return self.take_back(position, step);
        }
        let is_gang = self.spec().gang.is_some();
        let last_line = format!("{:.200}", tail.trim_end().lines().last().unwrap_or("no output"));
        let status = match details.and_then(|details| details.cause) {
            // Memory ran out before the agent could evict the borrower, so the kernel did.
            Some(Cause::Executor) if exit_code == KILLED && !executor.borrowed.is_empty() => {
                self.progress.set_status(position, Status::Waiting);
                self.state.record_eviction();
                executor.is_broken = true;
                executor.has_failed = true;
                return self.abort_gang(format!("rank {position} was evicted"), step);
            }
            Some(Cause::Executor) if !is_gang => {
                self.take_back(position, step);
                return self.on_broken(executor, last_line, step);
            }
            Some(Cause::Memory) => Status::OutOfMemory,
            Some(Cause::Disk) => Status::OutOfDisk,
            _ if timed_out => Status::TimedOut,
            _ if exit_code == 0 => Status::Succeeded,
            _ => Status::Failed,
        };
        self.backoff.reset();
        self.executor_failure = None;
        if let Some(details) = details {
            self.usages.record(position, details);
        }
        let cell = Cell { status, exit_code, ..self.progress.get(position) };
        if status == Status::Succeeded {
            self.hosts.on_success(&executor.agent);
            self.hosts.forget(position);
            self.newly_succeeded.push(position);
            return self.progress.set(position, cell);
        }

        // A task exceeds its memory or its disk on any agent.
        let may_be_the_agent = !is_gang && matches!(status, Status::Failed | Status::TimedOut);
        if may_be_the_agent {
            self.suspect(executor, &format!("{}: {last_line}", cell.failure()), step);
        }
        if !is_gang && cell.attempt < self.spec().retries {
            if may_be_the_agent {
                self.hosts.on_retry(position, &executor.agent);
            }
            return self.progress.set(position, Cell { status: Status::Waiting, attempt: cell.attempt + 1, ..cell });
        }
        self.progress.set(position, cell);
        self.hosts.forget(position);
        self.keep_tail(position, tail, step);
        self.abort_gang(format!("rank {position} {}", cell.failure()), step);
        let failures = self.progress.failed().saturating_sub(self.state.earlier_failures);
        if self.spec().max_failures.is_some_and(|limit| failures >= limit) {
            self.stop(JobState::Failed, Some(format!("it has reached its limit of {failures} failed tasks")), step);
        }
    }

    fn on_broken(&mut self, executor: &mut Executor, why: String, step: &mut Step) {
        if !executor.is_broken {
            executor.is_broken = true;
            executor.has_failed = true;
            let host = self.host_of(executor);
            self.on_executor_failure(Outcome::Failed, format!("an error on {host}: {why}"), step);
            self.avoid(&executor.agent, host, why, step);
        }
    }

    fn keep_tail(&mut self, position: u32, mut tail: String, step: &mut Step) {
        tail.truncate(tail.floor_char_boundary(MAX_TAIL_BYTES));
        // Output is also in the sandbox, so it is the first thing to give up when the store fills.
        let has_capacity =
            self.tails.len() < MAX_TAILS && !tail.is_empty() && storage::capacity(tail.len(), step).is_plentiful();
        if has_capacity && step.put(item_key(storage::TAIL, self.id, position), &tail, Budget::NewWork).is_ok() {
            self.tails.insert(position, tail);
        }
    }
}
