//! A framework together with its queue, tasks and timers. It does no I/O: the host and the test harness drive it.

use std::{collections::BTreeMap, time::Duration};

use libprocess::{
    Exit,
    http::{Request, Response},
    time::secs,
};
use mesos_driver::access::Approver;
use mesos_protocol::{
    agent::Unavailability,
    ids::{AgentId, ExecutorId, FrameworkId, TaskId},
    offer::{Filters, Offer},
    status::{Reason, Source, TaskState, TaskStatus},
};

use crate::{
    Framework, Settings, Step, capacity,
    fetch::Fetched,
    http::{self, Answer, Call, Callback},
    offers::{self, Pool, Reply},
    table::{self, LoadError, Snapshot, batches},
    tasks::{self, Outcome, Task},
    typed::TaskTypes,
    volumes::inventory::Listing,
    workloads::routes::RouteReports,
};

/// Due timers beyond this number wait for the next message, so that requests are answered in between.
const MAX_TIMERS: usize = 500;
/// How often held offers and preemption are reviewed.
const REVIEW_INTERVAL: Duration = secs(1);
/// Longer than an agent's longest interval between two retries of an update.
const RESULT_TIMEOUT: Duration = libprocess::time::mins(11);

pub(crate) struct Instance<F> {
    pub(crate) framework: F,
    pub(crate) step: Step,
    pub(crate) pool: Pool,
    pub(crate) task_types: TaskTypes<F>,
    reviewed_at: Duration,
    routes: RouteReports,
    /// The tasks that have finished with a result that has not arrived yet, each with the time at which it counts as lost.
    awaited_results: BTreeMap<TaskId, Duration>,
}

impl<F: Framework> Instance<F> {
    pub(crate) fn load(
        settings: Settings,
        config: &F::Config,
        stored: &Snapshot,
        now: Duration,
        random: u64,
    ) -> Result<Instance<F>, LoadError> {
        stored.check_format(table::FORMAT_KEY, F::DESCRIPTOR.format)?;
        stored.check_format(tasks::FORMAT_KEY, tasks::FORMAT)?;
        let mut step = Step::new(&F::DESCRIPTOR, settings, stored, now, random);
        // A migration may rewrite all rows.
        step.writes.is_ordered = true;
        if F::DESCRIPTOR.uses_volumes {
            step.claims.load(stored)?;
        }
        for task in stored.list::<Task>(tasks::KEY_PREFIX)?.into_values() {
            step.tasks.insert(task);
        }
        let task_types = F::task_types();
        step.load_requests(&task_types, stored)?;
        let framework = F::load(config, stored, &mut step)?;
        if let Some(tasks) = framework.stored_tasks() {
            step.stores_tasks = false;
            for task in tasks {
                step.tasks.insert(task);
            }
        } else {
            let format = if task_types.is_empty() { tasks::FORMAT_WITHOUT_TYPED_TASKS } else { tasks::FORMAT };
            step.write(batches::put(tasks::FORMAT_KEY, &format));
        }
        // Last, so that a migration which needs several batches is repeated if it is interrupted.
        step.write(batches::put(table::FORMAT_KEY, &F::DESCRIPTOR.format));
        step.end_transaction();
        step.writes.is_ordered = F::DESCRIPTOR.orders_writes;
        Ok(Instance {
            framework,
            step,
            pool: Pool::default(),
            task_types,
            reviewed_at: now,
            routes: RouteReports::default(),
            awaited_results: BTreeMap::new(),
        })
    }

    /// Runs a callback as one transaction.
    pub(crate) fn apply<T>(&mut self, callback: impl FnOnce(&mut F, &mut Step) -> T) -> T {
        let result = callback(&mut self.framework, &mut self.step);
        self.step.end_transaction();
        self.deliver_cancellations();
        result
    }

    /// Sets the time, and runs the timers that are due.
    pub(crate) fn advance_to(&mut self, now: Duration) {
        self.step.now = now;
        for _ in 0..MAX_TIMERS {
            let Some(key) = self.step.timers.pop_due(now) else { break };
            self.apply(|framework, step| framework.on_timer(&key, step));
        }
        self.queue_due_retries();
        if now.abs_diff(self.reviewed_at) >= REVIEW_INTERVAL {
            self.reviewed_at = now;
            self.pool.review();
            self.give_up_results(now);
            self.step.review_claims();
            for agent in self.step.maintenance.expire(now) {
                self.on_maintenance(&agent);
            }
            for task in offers::preempt(&self.pool, &mut self.step) {
                self.apply(|framework, step| framework.on_preempt(&task, step));
            }
        }
    }

    pub(crate) fn on_subscribed(&mut self, framework_id: FrameworkId) {
        self.step.framework_id = Some(framework_id);
        if self.step.claims.has_reserved() {
            self.step.claims.lost.on_subscribed();
        }
        let killing: Vec<_> = self.step.tasks.iter().filter(|task| task.is_killing).map(|task| task.id.clone()).collect();
        for id in &killing {
            self.step.kill(id);
        }
        self.apply(F::on_subscribed);
    }

    /// `resumed` continues a request whose [work](Answer::later) has ended.
    pub(crate) fn on_request(
        &mut self,
        request: &Request,
        approver: &Approver,
        leader: &str,
        resumed: Option<Callback<F>>,
    ) -> Answer<F> {
        let path: Vec<&str> = request.path.split('/').filter(|segment| !segment.is_empty()).collect();
        let method = if request.method == "HEAD" { "GET" } else { &request.method };
        let call = Call { method, path: &path, request, approver, leader };
        if path.first().copied() == http::STATUS_ROUTE.strip_prefix('/') {
            let response = match call.path {
                [_, "workloads"] => self.apply(|framework, step| http::workloads(framework, &call, step)),
                [_, "change"] if method == "POST" => {
                    self.apply(|framework, step| crate::workloads::change::respond(framework, &call, step))
                }
                [_, "plan"] if method == "POST" => crate::workloads::change::preview(&self.framework, &call, &self.step),
                [_, "routes"] if method == "POST" => self.routes.record(request, approver, self.step.now),
                [_, "list"] if method == "GET" => {
                    let mut workloads = self.framework.workloads(&call, &self.step);
                    self.routes.add_to(&mut workloads, self.step.now);
                    Ok(crate::list_workloads(workloads, request))
                }
                _ => http::status(&F::DESCRIPTOR, &call, &self.step),
            };
            return Answer::Now(response.unwrap_or_else(Response::from));
        }
        self.apply(|framework, step| match resumed {
            Some(callback) => callback(framework, &call, step),
            None => framework.answer(&call, step),
        })
    }

    fn give_up_results(&mut self, now: Duration) {
        for (task_id, _) in Vec::from_iter(self.awaited_results.extract_if(.., |_, deadline| *deadline <= now)) {
            let lost = TaskStatus::new(task_id, TaskState::Lost, Source::Master);
            self.on_update(&lost.message("The task finished, but its agent has not delivered its result"));
        }
    }

    /// Returns the outcome, if the task is recorded.
    pub(crate) fn on_update(&mut self, status: &TaskStatus) -> Option<Outcome> {
        let Some(mut task) = self.step.task(&status.task_id).cloned() else {
            if matches!(status.state, TaskState::Staging | TaskState::Starting | TaskState::Running) {
                self.step.on_unknown_task(&status.task_id);
            }
            return None;
        };
        // A reconciliation has overtaken the update, which the agent resends until it is acknowledged.
        if mesos_node::results::is_missing(status) {
            self.awaited_results.entry(task.id).or_insert(self.step.now + RESULT_TIMEOUT);
            return None;
        }
        self.awaited_results.remove(&task.id);
        let is_kept = status.state == TaskState::Unreachable
            && !task.is_killing
            && (self.step.keeps_unreachable(&task.owner) || self.framework.keeps_unreachable(&task, &self.step));
        let outcome = if is_kept { Outcome::Pending } else { Outcome::of(status, task.has_started) };
        if outcome.is_final() {
            self.step.tasks.remove(&task.id);
            if status.reason == Some(Reason::Reconciliation) && !task.is_killing {
                self.step.claims.lost.inventory.on_task_missing();
            }
        } else if !task.has_started && matches!(status.state, TaskState::Starting | TaskState::Running) {
            task.has_started = true;
            self.step.record(task.clone());
        }
        if task.attempt.is_some() {
            self.on_typed_update(&task, outcome, status);
        } else {
            self.framework.on_task(&task, outcome, status, &mut self.step);
        }
        if outcome.is_final() {
            // Last, so that the update is delivered again if only a part of ordered writes is committed.
            self.step.delete_record(&task.id);
            self.step.ended.add(task, outcome, status, self.step.now);
        }
        self.step.end_transaction();
        self.deliver_cancellations();
        Some(outcome)
    }

    pub(crate) fn on_agent_lost(&mut self, agent: &AgentId) {
        self.step.recent_offers.forget(agent);
        self.step.requests.on_agent_lost(agent);
        self.step.reconcile_kept_tasks(agent);
        self.apply(|framework, step| framework.on_agent_lost(agent, step));
    }

    pub(crate) fn on_offers(&mut self, offers: Vec<Offer>) {
        if F::DESCRIPTOR.runs_replicas {
            self.step.recent_offers.note(&offers, self.step.now);
        }
        for agent in self.step.maintenance.note_available(&offers, self.step.now) {
            self.on_maintenance(&agent);
        }
        self.apply(|framework, step| {
            for offer in &offers {
                framework.on_offer(offer, step);
            }
        });
        self.pool.add(offers);
    }

    pub(crate) fn on_fetched(&mut self, key: &str, result: Result<Fetched, String>) {
        self.step.fetches.finish(key);
        self.apply(|framework, step| framework.on_fetched(key, result, step));
    }

    pub(crate) fn on_listing(&mut self, result: Result<Listing, Exit>) {
        if let Ok(listing) = &result
            && !listing.tasks.is_empty()
        {
            self.apply(|framework, step| framework.on_restored(&listing.tasks, step));
            self.apply(|_, step| step.kill_unrecorded(&listing.tasks));
        }
        self.apply(|_, step| step.on_listing(result));
        // The groups that waited must see the list before the next offer is matched.
        self.advance_to(self.step.now);
    }

    pub(crate) fn on_agents(&mut self, result: Result<Vec<capacity::Agent>, Exit>) {
        for agent in self.step.on_agents(result, F::DESCRIPTOR.uses_gpus) {
            self.on_maintenance(&agent);
        }
        self.advance_to(self.step.now);
    }

    /// Returns the filters to accept the inverse offer with.
    pub(crate) fn on_inverse_offer(&mut self, agent: &AgentId, window: Unavailability) -> Filters {
        let (filters, changed) = self.step.maintenance.on_inverse_offer(agent, window, self.step.now);
        if changed.is_some() {
            self.on_maintenance(agent);
        }
        filters
    }

    fn on_maintenance(&mut self, agent: &AgentId) {
        for task in Vec::from_iter(self.step.tasks.on_agent(agent).cloned()) {
            self.apply(|framework, step| framework.on_maintenance(&task, step));
        }
    }

    pub(crate) fn on_message(&mut self, agent: &AgentId, executor: &ExecutorId, data: &[u8]) {
        let is_handled = self.on_typed_message(agent, executor, data);
        if !is_handled {
            self.apply(|framework, step| framework.on_message(agent, executor, data, step));
        }
    }

    /// Places what fits, and lets the framework finish its writes. Returns the answers to offers.
    pub(crate) fn prepare_commit(&mut self, random: u64) -> Vec<Reply> {
        // Replicas declare their demands there, and those must be up to date before offers are matched.
        if F::DESCRIPTOR.runs_replicas && self.pool.len() > 0 {
            self.apply(F::before_commit);
        }
        let replies = offers::place(&mut self.framework, &mut self.pool, &mut self.step, random);
        self.apply(F::before_commit);
        replies
    }
}
