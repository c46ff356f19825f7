//! A job's executors: their slots, and the tasks that they hold.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::collections::{Collect, LookupMap};
use mesos_executors::batch::protocol::{self, ToExecutor};
use mesos_framework::{offers::Member, prelude::*};
use mesos_protocol::{
    ids::ExecutorId,
    resources::{Name, Resources},
    status::Reason,
};

use super::{Job, timing::Timing};
use crate::{
    model::{JobId, JobState, Sandbox},
    storage::{self, item_key},
};

/// A job fails when this many executors fail in a row, and no other one works.
const MAX_EXECUTOR_FAILURES: u32 = 5;
/// Beyond this number, a job forgets where its oldest executors ran.
const MAX_SANDBOXES: usize = 4096;

/// A job's executors that have slots.
#[derive(Default)]
pub(crate) struct Executors {
    pub(super) live: BTreeMap<ExecutorId, Executor>,
    /// The executor that gets further slots of a kind. This leader has launched it or heard from it.
    pub(super) open: LookupMap<SlotKind, ExecutorId>,
    slots: u32,
    pub(super) running: u32,
}

/// Only slots of one kind share an executor, because an eviction or a deadline applies to all of its slots.
#[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct SlotKind {
    agent: AgentId,
    borrowed: BTreeSet<Name>,
    is_backfilled: bool,
}

pub(super) struct Executor {
    pub(super) number: u32,
    pub(super) agent: AgentId,
    pub(super) slots: BTreeSet<TaskId>,
    /// Slots that other work needs.
    pub(super) release: BTreeSet<TaskId>,
    /// The positions of the tasks that are assigned to it.
    pub(super) items: BTreeSet<u32>,
    /// Those of them that its last report listed as running. In a job of sbatch, also those that were sent since.
    pub(super) running: BTreeSet<u32>,
    /// The cancelled and requeued tasks that it may still run. `None` until this leader has its first report.
    pub(super) stopping: Option<BTreeSet<u32>>,
    /// It has its files, and has asked for work.
    pub(super) is_ready: bool,
    pub(super) has_failed: bool,
    /// It could not start a task or store its output, and gets no more.
    pub(super) is_broken: bool,
    /// The resources of its slots that are revocable.
    pub(super) borrowed: BTreeSet<Name>,
    pub(super) timing: Timing,
}

impl Executor {
    fn new(number: u32, agent: AgentId, resources: &Resources, timing: Timing) -> Executor {
        Executor {
            number,
            agent,
            slots: BTreeSet::new(),
            release: BTreeSet::new(),
            items: BTreeSet::new(),
            running: BTreeSet::new(),
            stopping: None,
            is_ready: false,
            has_failed: false,
            is_broken: false,
            borrowed: resources.revocable().iter().map(|resource| resource.name().clone()).collect_set(),
            timing,
        }
    }

    pub(super) fn kind(&self) -> SlotKind {
        SlotKind {
            agent: self.agent.clone(),
            borrowed: self.borrowed.clone(),
            is_backfilled: self.timing.last_start.is_some(),
        }
    }
}

impl Executors {
    pub(crate) fn slots(&self) -> u32 {
        self.slots
    }

    /// The number of running tasks.
    pub(crate) fn running(&self) -> u32 {
        self.running
    }

    pub(crate) fn running_positions(&self) -> BTreeSet<u32> {
        self.live.values().flat_map(|executor| &executor.running).copied().collect_set()
    }

    /// When the running tasks were first reported, by position.
    pub(crate) fn start_times(&self) -> BTreeMap<u32, Duration> {
        self.live.values().flat_map(|executor| executor.timing.starts.clone()).collect_map()
    }

    pub(crate) fn runs_on(&self, id: &ExecutorId, agent: &AgentId) -> bool {
        self.live.get(id).is_some_and(|executor| executor.agent == *agent)
    }

    /// Asks each executor for a report.
    pub(crate) fn poll(&self, step: &mut Step) {
        for (id, executor) in &self.live {
            step.send(&executor.agent, id, protocol::encode(&ToExecutor::Poll));
        }
    }

    pub(super) fn close_to_new_slots(&mut self, kind: &SlotKind, id: &ExecutorId) {
        if self.open.get(kind) == Some(id) {
            self.open.remove(kind);
        }
    }
}

/// An executor's id is `<job>.<unique>`, and a slot's id is `<executor>.<unique>`.
pub(super) fn executor_of(slot: &TaskId) -> Option<ExecutorId> {
    ExecutorId::new(slot.as_str().rsplit_once('.')?.0).ok()
}

impl Job {
    pub(crate) fn id_of_executor(executor: &ExecutorId) -> Option<JobId> {
        executor.as_str().split_once('.')?.0.parse().ok()
    }

    /// Rebuilds the executors from the library's tasks. `assigned` has positions, each with its executor's number.
    pub(crate) fn restore_executors(
        &mut self,
        assigned: Vec<(u32, u32)>,
        mut timings: BTreeMap<u32, Timing>,
        step: &mut Step,
    ) {
        // A failover may have kept the sandbox of a new executor, but not the state that counts it.
        if let Some((number, _)) = self.sandboxes.last_key_value() {
            self.state.executors = self.state.executors.max(*number);
        }
        let numbers: BTreeMap<&str, u32> =
            self.sandboxes.iter().map(|(number, sandbox)| (sandbox.executor_id.as_str(), *number)).collect_map();
        for slot in step.tasks_of(&self.owner) {
            let Some(id) = executor_of(&slot.id) else { continue };
            let Some(&number) = numbers.get(id.as_str()) else { continue };
            let executor = self.executors.live.entry(id).or_insert_with(|| {
                Executor::new(number, slot.agent.clone(), slot.resources(), timings.remove(&number).unwrap_or_default())
            });
            executor.slots.insert(slot.id.clone());
            self.executors.slots += 1;
        }
        let mut by_number: BTreeMap<u32, &mut Executor> =
            self.executors.live.values_mut().map(|executor| (executor.number, executor)).collect_map();
        let mut lost = Vec::new();
        for (position, number) in assigned {
            match by_number.get_mut(&number) {
                Some(executor) => _ = executor.items.insert(position),
                // The last leader died between the commit that removed the executor and the one with this page.
                None => lost.push(position),
            }
        }
        for position in lost {
            self.take_back(position, step);
        }
    }

    /// Adds a slot to the agent's executor, which starts with its first slot.
    pub(crate) fn add_slot(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
        let member = placement.member();
        // An agent assigns GPUs to containers, so tasks that must not share theirs need one each.
        let is_shared = self.spec().gpus == 0 || self.spec().gang.is_some();
        let last_start = placement.deadline.zip(self.definition.task_time()).map(|(deadline, time)| deadline - time);
        let timing = Timing { last_start, ..Timing::default() };
        let new = Executor::new(self.state.executors + 1, member.agent.clone(), placement.resources(), timing);
        let id = match self.executors.open.get(&new.kind()) {
            Some(id) if is_shared && self.executors.live.get(id)?.timing.last_start == last_start => id.clone(),
            _ => self.add_executor(new, member, step)?,
        };
        let slot = TaskId::new(format!("{id}.{}", step.new_id())).ok()?;
        self.executors.live.get_mut(&id)?.slots.insert(slot.clone());
        self.executors.slots += 1;
        self.state.started.get_or_insert(step.now());
        if self.spec().gang.is_some() {
            self.add_member(placement, &id);
        }
        Some(self.slot(id).id(slot))
    }

    fn add_executor(&mut self, executor: Executor, member: &Member, step: &mut Step) -> Option<ExecutorId> {
        let id = ExecutorId::new(format!("{}.{}", self.id, step.new_id())).ok()?;
        let sandbox = Sandbox {
            agent_id: member.agent.to_string(),
            host: member.hostname.clone(),
            agent: member.address.clone(),
            framework_id: step.framework_id()?.to_string(),
            executor_id: id.to_string(),
        };
        let number = executor.number;
        self.state.executors = number;
        storage::put(step, item_key(storage::SANDBOX, self.id, number), &sandbox);
        self.sandboxes.insert(number, sandbox);
        if executor.timing.last_start.is_some() {
            storage::put(step, item_key(storage::TIMING, self.id, number), &executor.timing);
        }
        self.executors.open.insert(executor.kind(), id.clone());
        self.executors.live.insert(id.clone(), executor);

        if self.sandboxes.len() > MAX_SANDBOXES + self.executors.live.len() {
            let is_live = |sandbox: &Sandbox| {
                ExecutorId::new(&sandbox.executor_id).is_ok_and(|id| self.executors.live.contains_key(&id))
            };
            if let Some((oldest, _)) = self.sandboxes.extract_if(.., |_, sandbox| !is_live(sandbox)).next() {
                step.delete(item_key(storage::SANDBOX, self.id, oldest));
            }
        }
        Some(id)
    }

    pub(crate) fn release_slot(&mut self, slot: &Task, step: &mut Step) {
        let Some(id) = executor_of(&slot.id) else { return };
        if let Some(executor) = self.executors.live.get_mut(&id) {
            executor.release.insert(slot.id.clone());
            step.send(&slot.agent, &id, protocol::encode(&ToExecutor::Poll));
        }
    }

    /// Ends the slots of a job that has all its results.
    pub(super) fn dismiss_executors(&mut self, step: &mut Step) {
        let unstarted = step.tasks_of(&self.owner).filter(|slot| !slot.has_started).map(|slot| slot.id.clone());
        for slot in Vec::from_iter(unstarted) {
            step.kill(&slot);
        }
        self.executors.poll(step);
    }

    pub(crate) fn on_slot(&mut self, slot: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        if !outcome.is_final() {
            self.note_image(slot, outcome, status, step);
            return self.begin_gang(step);
        }
        let is_gang = self.spec().gang.is_some();
        let Some(id) = executor_of(&slot.id) else { return };
        let Some(executor) = self.executors.live.get_mut(&id).filter(|executor| executor.slots.contains(&slot.id)) else {
            return;
        };
        // Reports can be late, but an executor with a slot for each of its tasks runs them all.
        let running = if executor.items.len() <= executor.slots.len() { &executor.items } else { &executor.running };
        let is_limited = status.reason == Some(Reason::ContainerLimitation) && !executor.has_failed && !is_gang;
        let over_limit = if is_limited { running.clone() } else { BTreeSet::new() };
        executor.slots.remove(&slot.id);
        executor.release.remove(&slot.id);
        self.executors.slots -= 1;

        let is_evicted = status.reason == Some(Reason::ContainerPreempted);
        if is_evicted {
            self.state.record_eviction();
        }
        // An offer is rescinded whenever its agent has less to lend.
        let was_rescinded = status.reason == Some(Reason::InvalidOffers) && !executor.borrowed.is_empty();
        let is_expected = slot.is_killing || is_evicted || was_rescinded;
        // A slot that cannot be launched would be launched again at once, so that counts as a failure too.
        let is_failure = matches!(outcome, Outcome::Failed | Outcome::NeverStarted) && !is_expected;
        let is_first_failure = is_failure && !std::mem::replace(&mut executor.has_failed, true);
        let lacks_slots = executor.items.len() > executor.slots.len();
        let is_empty = executor.slots.is_empty();
        if is_empty || is_failure || is_evicted {
            let kind = executor.kind();
            self.executors.close_to_new_slots(&kind, &id);
        }
        let message = status.message.as_deref().unwrap_or("no message");
        self.fail_tasks(&id, &over_limit, message, step);
        if is_empty {
            self.remove_executor(&id, step);
        }
        let cause = format!("{} on {}: {message:.500}", status.state, slot.location.hostname());
        if lacks_slots {
            self.abort_gang(format!("a member's slot ended with {cause}"), step);
        }
        if is_first_failure && over_limit.is_empty() {
            if outcome == Outcome::Failed {
                let reason = format!("the executor failed: {message:.500}");
                self.avoid(&slot.agent, slot.location.hostname().to_owned(), reason, step);
            }
            self.on_executor_failure(outcome, cause, step);
        }
    }

    pub(super) fn on_executor_failure(&mut self, outcome: Outcome, cause: String, step: &mut Step) {
        tracing::warn!(job = self.id, %cause, "an executor failed");
        self.backoff.fail(step.now());
        let another_works =
            self.spec().gang.is_none() && self.executors.live.values().any(|other| other.is_ready && !other.has_failed);
        if outcome == Outcome::Failed && self.backoff.failures() >= MAX_EXECUTOR_FAILURES && !another_works {
            self.stop(JobState::Failed, Some(format!("its executors keep failing; the last with {cause}")), step);
        }
        self.executor_failure = Some(cause);
    }

    fn remove_executor(&mut self, id: &ExecutorId, step: &mut Step) {
        let Some(executor) = self.executors.live.remove(id) else { return };
        self.executors.running -= executor.running.len() as u32;
        for position in executor.items {
            self.take_back(position, step);
        }
        if self.definition.task_time().is_some() {
            step.delete(item_key(storage::TIMING, self.id, executor.number));
        }
        step.shut_down_executor(&executor.agent, id);
    }

    /// The list of agents has changed.
    pub(crate) fn on_agents(&mut self, step: &mut Step) {
        self.hosts.on_agents(&self.definition, step);
        for (id, executor) in &self.executors.live {
            if step.is_agent_deactivated(&executor.agent) {
                step.send(&executor.agent, id, protocol::encode(&ToExecutor::Poll));
            }
        }
    }
}
