//! Task reconciliation.

use std::collections::{BTreeSet, VecDeque};

use libprocess::{Address, collections::Collect};
use mesos_protocol::ids::{AgentId, FrameworkId, TaskId};
use mesos_protocol::messages::master_scheduler::ToScheduler;
use mesos_protocol::status::{Reason, Source, TaskState, TaskStatus};
use mesos_protocol::task::Task;

use super::{Effect, Master};
use crate::state::{Framework, State};

/// Answers that are remembered per framework.
const ANSWERED_MAX: usize = 10_000;

/// Maximum queued reconciliation requests per framework. Excess ones get no reply, and the driver retries them.
const QUESTIONS_MAX: usize = 200_000;

/// Replies sent between checks of the outbox's capacity.
const ANSWERS_AT_ONCE: usize = 100;

/// Tasks that await a reconciliation reply, oldest first, without duplicates.
#[derive(Debug, Default)]
pub(super) struct Questions {
    line: VecDeque<(TaskId, Option<AgentId>)>,
    named: BTreeSet<TaskId>,
}

impl Questions {
    /// False if there are too many.
    fn add(&mut self, task: TaskId, agent: Option<AgentId>) -> bool {
        let fits = self.line.len() < QUESTIONS_MAX;
        if fits && self.named.insert(task.clone()) {
            self.line.push_back((task, agent));
        }
        fits
    }

    fn next(&mut self) -> Option<(TaskId, Option<AgentId>)> {
        let question = self.line.pop_front()?;
        self.named.remove(&question.0);
        Some(question)
    }
}

/// What is known of a task that a framework asks about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// The state to report.
    Known(TaskState, Option<AgentId>, Option<std::time::Duration>),
    /// The task is unknown, and no agent can still report it.
    Nowhere(TaskState),
    /// No reply: the task may still turn up, or an update is in flight.
    Silence,
}

impl Master {
    /// Handles RECONCILE; an empty list means all active tasks. Replies are sent as the outbox has capacity, with each
    /// task's state at that time, so replies and updates stay in order for any number of tasks.
    pub(crate) fn on_reconcile(&mut self, from: &Address, id: &FrameworkId, tasks: Vec<(TaskId, Option<AgentId>)>) {
        let Some(framework) = self.state.framework_at(id, from) else { return self.drop_message("reconcile", id) };
        self.metrics.messages_reconcile_tasks.increment();
        let tasks = match tasks.is_empty() {
            true => framework.tasks.keys().collect_set().into_iter().map(|task| (task.clone(), None)).collect(),
            false => tasks,
        };
        let questions = self.questions.entry(id.clone()).or_default();
        let left_out = tasks.into_iter().filter(|(task, agent)| !questions.add(task.clone(), agent.clone())).count();
        if left_out > 0 {
            tracing::warn!(framework = %id, left_out, "a framework asks about too many tasks at once; the rest is not answered");
        }
        self.effect(Effect::Answer(id.clone()));
    }

    /// Sends a batch of reconciliation replies, oldest first. Returns whether more remain.
    pub(crate) fn answer_some(&mut self, id: &FrameworkId) -> bool {
        let connected = self.state.frameworks.get(id).is_some_and(|framework| framework.connected);
        for _ in 0..ANSWERS_AT_ONCE {
            let question = self.questions.get_mut(id).filter(|_| connected).and_then(Questions::next);
            let Some((task, agent)) = question else {
                // The framework reconciles again when it resubscribes.
                self.questions.remove(id);
                return false;
            };
            self.reconcile_explicitly(id, task, agent);
        }
        true
    }

    /// Whether a framework has pending reconciliation requests.
    pub(crate) fn has_questions(&self, id: &FrameworkId) -> bool {
        self.questions.contains_key(id)
    }

    /// Replies for one task, unless its state cannot be reported yet.
    pub(super) fn reconcile_explicitly(&mut self, id: &FrameworkId, task: TaskId, agent: Option<AgentId>) {
        let Some(framework) = self.state.frameworks.get(id) else { return };
        let (state, agent, since) = match standing(&self.state, framework, &task, agent.as_ref()) {
            Standing::Silence => return,
            Standing::Known(state, agent, since) => (state, agent, since),
            Standing::Nowhere(state) => {
                let (now, state) = (self.moment.now, framework.hears(state));
                if state.is_terminal()
                    && let Some(framework) = self.state.frameworks.get_mut(id)
                {
                    framework.answered.insert(task.clone(), (state, now));
                    if framework.answered.len() > ANSWERED_MAX {
                        framework.answered.pop_front();
                    }
                }
                (state, agent, None)
            }
        };
        let Some(framework) = self.state.frameworks.get(id) else { return };
        // The reply may arrive before the terminal update, whose message has the exit status.
        let known = framework.tasks.get(&task).map(|active| &active.task).or(framework.ended(&task));
        let terminal = known.and_then(|task| task.statuses.last()).filter(|last| last.state == state && state.is_terminal());
        let message = terminal.and_then(|last| last.message.as_deref()).unwrap_or("Reconciliation: latest task state");
        let mut status = TaskStatus::new(task, framework.hears(state), Source::Master);
        status = status.reason(Reason::Reconciliation).message(message).at(self.moment.epoch);
        (status.agent_id, status.unreachable_time) = (agent, since);
        status.executor_id = known.and_then(|task| task.executor_id.clone());
        if let Some(last) = known.and_then(|task| task.statuses.iter().rfind(|status| status.state == state)) {
            (status.healthy, status.check_status) = (last.healthy, last.check_status.clone());
            (status.container_status, status.labels) = (last.container_status.clone(), last.labels.clone());
        }
        let term = self.settings.term;
        self.tell_framework(id, ToScheduler::Update { term, status: Box::new(status) });
    }
}

/// A task's state for reconciliation. A terminal state stays as it was reported.
pub(super) fn standing(state: &State, framework: &Framework, id: &TaskId, agent: Option<&AgentId>) -> Standing {
    if let Some(active) = framework.tasks.get(id) {
        return told(&active.task);
    }
    if let Some(task) = framework.unreachable.get(id) {
        let since = state.unreachable.get(&task.agent_id).map(|agent| agent.since);
        return Standing::Known(task.state, Some(task.agent_id.clone()), since);
    }
    if let Some(task) = framework.completed.get(id) {
        return Standing::Known(task.state, Some(task.agent_id.clone()), None);
    }
    if let Some((answered, _)) = framework.answered.get(id) {
        return Standing::Known(*answered, agent.cloned(), None);
    }
    match agent {
        Some(agent) if state.recovered.contains_key(agent) => Standing::Silence,
        None if !state.recovered.is_empty() => Standing::Silence,
        Some(agent) if state.agents.contains_key(agent) => Standing::Nowhere(TaskState::Gone),
        Some(agent) if state.unreachable.contains_key(agent) => {
            let since = state.unreachable.get(agent).map(|agent| agent.since);
            match framework.info.is_partition_aware() {
                true => Standing::Known(TaskState::Unreachable, Some(agent.clone()), since),
                false => Standing::Nowhere(TaskState::Unreachable),
            }
        }
        Some(agent) if state.gone.contains_key(agent) => Standing::Nowhere(TaskState::GoneByOperator),
        _ => Standing::Nowhere(TaskState::Unknown),
    }
}

/// The last state forwarded for an active task, which keeps its updates in order. If the task has left staging and none was
/// forwarded, its first update is in flight: the agent retries it until acknowledged, and a reply must not overtake it.
fn told(task: &Task) -> Standing {
    let said = task.status_update_state.or((task.state == TaskState::Staging).then_some(TaskState::Staging));
    match said {
        Some(state) => Standing::Known(state, Some(task.agent_id.clone()), None),
        None => Standing::Silence,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_never_overtakes_an_update_that_is_under_way() {
        let framework: FrameworkId = "framework".parse().unwrap();
        let agent: AgentId = "agent".parse().unwrap();
        let info = mesos_protocol::task::TaskInfo::command("true").on(agent.clone(), TaskId::new("task").unwrap());
        let task = |state, said| {
            let mut task = Task::staging(framework.clone(), &info);
            (task.state, task.status_update_state) = (state, said);
            told(&task)
        };
        let known = |state| Standing::Known(state, Some(agent.clone()), None);
        assert_eq!(task(TaskState::Staging, None), known(TaskState::Staging), "nothing has happened yet");
        assert_eq!(task(TaskState::Running, None), Standing::Silence, "TASK_STARTING may be under way");
        assert_eq!(task(TaskState::Finished, None), Standing::Silence);
        assert_eq!(task(TaskState::Running, Some(TaskState::Starting)), known(TaskState::Starting));
        assert_eq!(task(TaskState::Finished, Some(TaskState::Running)), known(TaskState::Running));
    }
}
