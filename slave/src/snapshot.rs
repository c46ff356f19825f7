//! Copies of the agent's state for its endpoints, and the history of completed executors and frameworks.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use libprocess::{Reply, collections::Collect};
use mesos_containerizer::SandboxPath;
use mesos_protocol::{
    container::ContainerStatus,
    executor::ExecutorInfo,
    messages::{operations::Record, task_nodes::Refusal},
    prelude::*,
    task::Task,
};

use crate::{
    ownership::Ownership,
    state::{Entry, Executor, Framework, Phase},
};

const COMPLETED_FRAMEWORKS_MAX: usize = 50;

/// Per executor.
const COMPLETED_TASKS_MAX: usize = 200;

/// A request for part of the agent's state.
#[derive(Debug)]
pub(crate) enum Query {
    Id(Reply<Option<AgentId>>),
    /// The principal of an active or recently completed framework.
    Principal(FrameworkId, Reply<Option<String>>),
    /// The active or recently completed executor run that a path names.
    Run(SandboxPath, Reply<Option<(ContainerId, Ownership)>>),
    Snapshot(Reply<Snapshot>),
    /// The containers of the executors that have not terminated.
    Containers(Reply<Vec<ExecutorContainer>>),
    /// The executor in a container that has not terminated, and the leading master.
    Origin(ContainerId, Reply<Result<crate::task_nodes::Location, Refusal>>),
    /// Total and used resources.
    Resources(Reply<(Resources, Resources)>),
}

#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) info: AgentInfo,
    /// Includes dynamic reservations and volumes.
    pub(crate) total: Resources,
    pub(crate) used: Resources,
    pub(crate) master: String,
    pub(crate) operations: Vec<Record>,
    pub(crate) frameworks: Vec<FrameworkView>,
    pub(crate) completed_frameworks: Vec<FrameworkView>,
}

impl Snapshot {
    pub(crate) fn executors(&self) -> impl Iterator<Item = &ExecutorView> {
        self.frameworks.iter().flat_map(|framework| &framework.executors)
    }

    pub(crate) fn completed_executors(&self) -> impl Iterator<Item = &ExecutorView> {
        let frameworks = self.completed_frameworks.iter().chain(&self.frameworks);
        frameworks.flat_map(|framework| &framework.completed_executors).map(Arc::as_ref)
    }
}

#[derive(Debug)]
pub(crate) struct FrameworkView {
    pub(crate) info: FrameworkInfo,
    pub(crate) executors: Vec<ExecutorView>,
    pub(crate) completed_executors: VecDeque<Arc<ExecutorView>>,
}

#[derive(Clone, Debug)]
pub(crate) struct ExecutorView {
    pub(crate) framework_id: FrameworkId,
    pub(crate) info: ExecutorInfo,
    pub(crate) container_id: ContainerId,
    pub(crate) directory: String,
    pub(crate) phase: Phase,
    pub(crate) ownership: Ownership,
    /// Not yet sent to the executor.
    pub(crate) queued: Vec<Task>,
    pub(crate) launched: Vec<Task>,
    /// Ended, with an unacknowledged status update.
    pub(crate) terminated: Vec<Task>,
    pub(crate) completed: CompletedTasks,
}

impl ExecutorView {
    fn new(framework_id: &FrameworkId, executor: &Executor) -> ExecutorView {
        ExecutorView {
            framework_id: framework_id.clone(),
            info: ExecutorInfo { framework_id: Some(framework_id.clone()), ..ExecutorInfo::clone(&executor.info) },
            container_id: executor.container_id.clone(),
            directory: executor.directory.clone(),
            phase: executor.phase(),
            ownership: executor.ownership.clone(),
            queued: Vec::new(),
            launched: Vec::new(),
            terminated: Vec::new(),
            completed: executor.completed.clone(),
        }
    }

    fn add(&mut self, entry: &Entry) {
        match (entry.is_over(), entry.sent) {
            (true, _) => self.terminated.push(entry.task.clone()),
            (false, true) => self.launched.push(entry.task.clone()),
            (false, false) => self.queued.push(entry.task.clone()),
        }
    }
}

#[derive(Debug)]
pub(crate) struct ExecutorContainer {
    pub(crate) id: ContainerId,
    pub(crate) framework_id: FrameworkId,
    pub(crate) executor_id: ExecutorId,
    pub(crate) ownership: Ownership,
    pub(crate) name: String,
    pub(crate) source: String,
    pub(crate) status: ContainerStatus,
    pub(crate) destroying: bool,
}

/// The most recent completed tasks of an executor.
#[derive(Clone, Debug, Default)]
pub(crate) struct CompletedTasks(VecDeque<Arc<Task>>);

impl CompletedTasks {
    /// A task that is forgotten before its terminal update was killed with its framework.
    pub(crate) fn push(&mut self, mut task: Task) {
        if !task.state.is_terminal() {
            task.state = TaskState::Killed;
        }
        push_bounded(&mut self.0, Arc::new(task), COMPLETED_TASKS_MAX);
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&Task) -> bool) {
        self.0.retain(|task| keep(task));
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Task> {
        self.0.iter().map(Arc::as_ref)
    }
}

/// Completed executors and frameworks. They are not checkpointed.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Per framework.
    pub(crate) executors_max: usize,
    executors: BTreeMap<FrameworkId, VecDeque<Arc<ExecutorView>>>,
    frameworks: VecDeque<(FrameworkId, Arc<FrameworkInfo>)>,
}

impl History {
    pub(crate) fn new(executors_max: usize) -> History {
        History { executors_max, ..History::default() }
    }

    pub(crate) fn complete_executor(&mut self, framework_id: &FrameworkId, executor: &Executor) {
        let view = Arc::new(ExecutorView::new(framework_id, executor));
        push_bounded(self.executors.entry(framework_id.clone()).or_default(), view, self.executors_max);
    }

    pub(crate) fn complete_framework(&mut self, id: &FrameworkId, info: Arc<FrameworkInfo>) {
        if let Some((oldest, _)) = push_bounded(&mut self.frameworks, (id.clone(), info), COMPLETED_FRAMEWORKS_MAX) {
            self.executors.remove(&oldest);
        }
    }

    /// A framework that returns keeps its completed executors.
    pub(crate) fn reactivate(&mut self, id: &FrameworkId) {
        self.frameworks.retain(|(completed, _)| completed != id);
    }

    pub(crate) fn framework(&self, id: &FrameworkId) -> Option<&FrameworkInfo> {
        self.frameworks.iter().find(|(completed, _)| completed == id).map(|(_, info)| &**info)
    }

    /// Oldest first.
    pub(crate) fn executors_of(&self, id: &FrameworkId) -> impl DoubleEndedIterator<Item = &ExecutorView> {
        self.executors.get(id).into_iter().flatten().map(Arc::as_ref)
    }

    pub(crate) fn completed_frameworks(&self) -> Vec<FrameworkView> {
        self.frameworks.iter().map(|(id, info)| self.view(id, info, Vec::new())).collect()
    }

    pub(crate) fn active_framework(&self, id: &FrameworkId, framework: &Framework) -> FrameworkView {
        let mut executors = framework
            .executors
            .iter()
            .map(|(executor_id, executor)| (executor_id, ExecutorView::new(id, executor)))
            .collect_map();
        for entry in framework.tasks.values() {
            executors.entry(&entry.executor_id).and_modify(|executor| executor.add(entry));
        }
        self.view(id, &framework.info, executors.into_values().collect())
    }

    fn view(&self, id: &FrameworkId, info: &FrameworkInfo, executors: Vec<ExecutorView>) -> FrameworkView {
        let completed_executors = self.executors.get(id).cloned().unwrap_or_default();
        FrameworkView { info: info.clone().id(id.clone()), executors, completed_executors }
    }
}

/// Returns the evicted item.
fn push_bounded<T>(queue: &mut VecDeque<T>, item: T, max: usize) -> Option<T> {
    queue.push_back(item);
    if queue.len() > max { queue.pop_front() } else { None }
}
