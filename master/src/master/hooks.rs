//! Holds launches while the hooks review them.
//!
//! Meanwhile their tasks are staging and have their resources, so kills, reconciliation and views need nothing new. Only the
//! agent has not heard of them, which its pongs must not count as a loss.

use std::sync::Arc;

use libprocess::collections::LookupMap;
use mesos_access::secrets::Values;
use mesos_module::{Launch, Queue, Refusal, Verdict, Waiting};
use mesos_protocol::ids::{AgentId, ExecutorId, FrameworkId};
use mesos_protocol::messages::executors::RunId;
use mesos_protocol::task::Task;

use super::{Effect, Master};
use crate::state::TaskKey;

/// The `after_ping` of an executor whose launch has not been sent.
const UNSENT: u64 = u64::MAX;

/// The records of a launch's tasks. Nothing replaces them while it waits, so they tell its tasks from later ones with
/// the same ids.
type Records = Vec<Arc<Task>>;

#[derive(Default)]
pub(crate) struct Reviews {
    pub(crate) has_hooks: bool,
    /// No queue is empty.
    queues: LookupMap<AgentId, Queue<Records>>,
    last_ticket: u64,
}

impl Reviews {
    pub(crate) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    pub(crate) fn launch(&self, id: &AgentId, ticket: u64) -> Option<&Launch> {
        self.queues.get(id)?.launch(ticket)
    }
}

impl Master {
    pub(super) fn hold_for_hooks(&mut self, id: AgentId, launch: Launch, values: Values) {
        let Some(framework) = launch.framework().id.as_ref().and_then(|id| self.state.frameworks.get_mut(id)) else {
            return;
        };
        let mut records = Records::new();
        for task in launch.tasks() {
            if let Some(active) = framework.tasks.get_hidden_mut(&task.task_id) {
                active.after_ping = None;
                records.push(active.task.clone());
            }
        }
        self.set_executor_ping(&id, launch.started_run(), UNSENT);
        self.reviews.last_ticket += 1;
        let ticket = self.reviews.last_ticket;
        self.reviews.queues.entry(id.clone()).or_default().push(ticket, Waiting { launch, values, extra: records });
        self.effect(Effect::Review(id, ticket));
    }

    pub(crate) fn on_reviewed(&mut self, id: &AgentId, ticket: u64, verdict: Verdict) {
        if let Some(queue) = self.reviews.queues.get_mut(id) {
            queue.decide(ticket, verdict);
        }
        self.release_reviewed(id);
    }

    /// Kills a task that waits for hooks, with the rest of its group. Returns whether it was waiting.
    pub(super) fn kill_waiting_task(&mut self, id: &AgentId, key: &TaskKey) -> bool {
        let Some(task) = self.state.task(&key.0, &key.1).map(|active| active.task.clone()) else { return false };
        self.kill_waiting(id, |waiting| waiting.extra.iter().any(|record| Arc::ptr_eq(record, &task)))
    }

    pub(super) fn kill_waiting_for_executor(&mut self, id: &AgentId, framework_id: &FrameworkId, executor_id: &ExecutorId) {
        self.kill_waiting(id, |waiting| waiting.launch.has_executor(framework_id, executor_id));
    }

    fn kill_waiting(&mut self, id: &AgentId, matches: impl Fn(&Waiting<Records>) -> bool) -> bool {
        let mut has_killed = false;
        while let Some(waiting) = self.reviews.queues.get_mut(id).and_then(|queue| queue.remove(&matches)) {
            self.refuse_waiting(id, &waiting, &Refusal::killed());
            has_killed = true;
        }
        self.release_reviewed(id);
        has_killed
    }

    fn release_reviewed(&mut self, id: &AgentId) {
        while let Some((mut waiting, verdict)) = self.reviews.queues.get_mut(id).and_then(Queue::pop_decided) {
            match verdict {
                Ok(changes) if waiting.extra.iter().all(|record| self.is_current(record)) => {
                    waiting.launch.apply(&changes);
                    self.send_reviewed(id, waiting);
                }
                Ok(_) => {
                    let why = "Another task of the group has ended while it waited for hooks".to_owned();
                    self.refuse_waiting(id, &waiting, &Refusal::dropped(why));
                }
                Err(refusal) => self.refuse_waiting(id, &waiting, &refusal),
            }
        }
        if self.reviews.queues.get(id).is_some_and(Queue::is_empty) {
            self.reviews.queues.remove(id);
        }
    }

    /// False if the task has ended meanwhile, for example with its agent or its framework.
    fn is_current(&self, record: &Arc<Task>) -> bool {
        self.state.task(&record.framework_id, &record.task_id).is_some_and(|active| Arc::ptr_eq(&active.task, record))
    }

    fn send_reviewed(&mut self, id: &AgentId, Waiting { mut launch, values, extra }: Waiting<Records>) {
        // The records need not be copied for the change below.
        drop(extra);
        let (Some(agent), Some(framework_id)) = (self.state.agents.get(id), launch.framework().id.clone()) else { return };
        let Some(framework) = self.state.frameworks.get_mut(&framework_id) else { return };
        let pings = agent.pings;
        for task in launch.tasks() {
            let Some(active) = framework.tasks.get_hidden_mut(&task.task_id) else { continue };
            active.after_ping = Some(pings);
            if active.task.labels != task.labels {
                framework.tasks.change(&task.task_id, |active| Arc::make_mut(&mut active.task).labels = task.labels.clone());
            }
        }
        // The framework may have updated its description meanwhile, and the agent adopts the one in a launch.
        let (after_ping, info) = match &mut launch {
            Launch::Command { after_ping, framework, .. } => (after_ping, &mut **framework),
            Launch::Executor(launch) => (&mut launch.after_ping, &mut launch.framework),
        };
        *after_ping = pings;
        if *info != *framework.info {
            info.clone_from(&framework.info);
        }
        self.set_executor_ping(id, launch.started_run(), pings);
        self.send_launch(id.clone(), launch, values);
    }

    fn refuse_waiting(&mut self, id: &AgentId, waiting: &Waiting<Records>, refusal: &Refusal) {
        for record in &waiting.extra {
            if self.is_current(record) {
                self.finish_by_master(&record.framework_id, &record.task_id, refusal.state, refusal.reason, &refusal.why);
            }
        }
        if let Some(run) = self.reviews.queues.get_mut(id).and_then(|queue| queue.pass_on_executor(waiting)) {
            self.remove_executor(id, &run);
        }
    }

    fn set_executor_ping(&mut self, id: &AgentId, run: Option<&RunId>, after_ping: u64) {
        let Some(run) = run else { return };
        let key = (run.framework_id.clone(), run.executor_id.clone());
        let executor = self.state.agents.get_hidden_mut(id).and_then(|agent| agent.executors.get_mut(&key));
        if let Some(executor) = executor.filter(|executor| executor.run == *run) {
            executor.after_ping = after_ping;
        }
    }
}
