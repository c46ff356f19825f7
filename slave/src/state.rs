//! The agent's state: frameworks, their tasks, and the executors that run them.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use libprocess::{Address, Outbox, Pid, collections::Collect};
use mesos_containerizer::{ContainerConfig, ExecutorProgram, Sandbox, actors::Client};
use mesos_protocol::{
    container::ContainerStatus,
    executor::{ExecutorInfo, ExecutorKind},
    framework::FrameworkInfo,
    ids::{ContainerId, ExecutorId, FrameworkId, TaskId, UpdateUuid},
    labels::{BATCH_EXECUTOR, ExecutorLabel, THERMOS_EXECUTOR},
    messages::{agent_executor::ToExecutor, executors::RunId},
    resources::{ResourceLimits, Resources},
    status::{Reason, TaskState, TaskStatus},
    task::{KillPolicy, Task, TaskInfo},
};

use crate::{
    agent::Agent,
    archive::manifest::Manifest,
    metrics::{Counted, Levels},
    ownership::Ownership,
    snapshot::{CompletedTasks, History},
    status_updates::TaskKey,
};

/// Updates of one task that may wait for the scheduler. Only a terminal update is accepted beyond this.
pub(crate) const PENDING_UPDATES_MAX: usize = 1000;

/// State changes that are kept in a task's history.
pub(crate) const HISTORY_MAX: usize = 32;

/// Longer messages are cut in the history, all of which must fit into one reregistration.
const HISTORY_MESSAGE_BYTES: usize = 4096;

/// All frameworks that have something on this agent.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// The gauges for this state.
    levels: Levels,
    pub(crate) history: History,
    pub(crate) frameworks: BTreeMap<FrameworkId, Framework>,
    /// Where each container belongs.
    pub(crate) containers: BTreeMap<ContainerId, (FrameworkId, ExecutorId)>,
    /// Containers by the address of their executor's incarnation.
    speakers: BTreeMap<Address, ContainerId>,
}

/// A framework with what it has here.
#[derive(Debug)]
pub(crate) struct Framework {
    pub(crate) info: Arc<FrameworkInfo>,
    /// The framework was shut down: its executors are terminating, and its updates are discarded.
    pub(crate) terminating: bool,
    pub(crate) executors: BTreeMap<ExecutorId, Executor>,
    pub(crate) tasks: BTreeMap<TaskId, Entry>,
    levels: Levels,
    _counted: Counted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// Its container is being made; it has not registered yet.
    Registering,
    /// It was recovered, and may run its task, but has not registered with this incarnation of the agent.
    Reconnecting,
    /// It registered.
    Running,
    /// It was told to end, or its container is being destroyed.
    Terminating,
    /// Exited, with unacknowledged updates remaining.
    Terminated,
}

impl Phase {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Phase::Registering | Phase::Reconnecting => "REGISTERING",
            Phase::Running => "RUNNING",
            Phase::Terminating => "TERMINATING",
            Phase::Terminated => "TERMINATED",
        }
    }
}

/// An executor run.
pub(crate) struct Executor {
    /// Without the values of secrets.
    pub(crate) info: ExecutorInfo,
    /// With those values, if it has secrets and was not recovered.
    pub(crate) resolved: Option<Box<ExecutorInfo>>,
    pub(crate) container_id: ContainerId,
    /// Its sandbox.
    pub(crate) directory: String,
    /// Kept for attaching to the container again.
    pub(crate) config: Box<ContainerConfig>,
    /// The agent has asked for the container to be destroyed.
    pub(crate) destroying: bool,
    pub(crate) completed: CompletedTasks,
    pub(crate) ownership: Ownership,
    phase: Phase,
    levels: Levels,
    counted: Counted,
    /// Its process, once it runs.
    pub(crate) process: Option<i32>,
    /// Has no destination until the executor registers.
    pub(crate) outbox: Outbox<Agent, ToExecutor>,
    /// The status for its tasks when it terminates, if already decided.
    pub(crate) verdict: Option<Verdict>,
    /// The master's id for this run. `None` for a command executor.
    pub(crate) run: Option<RunId>,
    /// It is written to the journal, and so are its tasks.
    pub(crate) checkpointed: bool,
    /// It has subscribed over HTTP, so `outbox` leads to the actor of its event stream.
    pub(crate) http: bool,
    /// The uid of `config.user`, once it was looked up.
    pub(crate) uid: Option<u32>,
    /// The totals that the containerizer was last given.
    pub(crate) applied: Option<(Resources, ResourceLimits)>,
    /// A change of those totals is under way.
    pub(crate) updating: bool,
    /// The number of tasks that were assigned to it.
    pub(crate) assigned: u64,
    /// The container has the resources of the tasks up to this [`Entry::sequence`].
    pub(crate) provisioned: u64,
    /// It may have received a task.
    pub(crate) used: bool,
}

impl std::fmt::Debug for Executor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Executor({} {:?})", self.container_id, self.phase)
    }
}

/// What became of the tasks of an executor that ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) state: TaskState,
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

/// A task.
#[derive(Debug)]
pub(crate) struct Entry {
    /// As its framework described it, without the values of secrets.
    pub(crate) info: Arc<TaskInfo>,
    /// With those values, if it has secrets and was not recovered.
    pub(crate) resolved: Option<Box<TaskInfo>>,
    /// It has secrets and was recovered, so it cannot be sent to its executor again.
    pub(crate) has_lost_secrets: bool,
    /// As it is remembered and reported.
    pub(crate) task: Task,
    pub(crate) executor_id: ExecutorId,
    /// The task and its updates are written to the journal.
    pub(crate) checkpointed: bool,
    /// It was sent to its executor.
    pub(crate) sent: bool,
    /// Its executor reported on it: it need not be sent again.
    pub(crate) heard: bool,
    /// A requested kill, with its policy.
    pub(crate) kill: Option<Option<KillPolicy>>,
    /// Its position among its executor's tasks, from 1. It is 0 if the task was refused or its executor was replaced.
    pub(crate) sequence: u64,
    /// The first task of its group.
    pub(crate) group: Option<TaskId>,
    /// Its checkpoint is not on disk yet.
    pub(crate) storing: bool,
    /// The launch has to be sent, or sent again.
    pub(crate) launch_due: bool,
    pub(crate) kill_due: bool,
    /// The number of updates that the scheduler has not acknowledged.
    pub(crate) pending: usize,
    /// What the log archive was told about it.
    pub(crate) manifest: Option<Box<Manifest>>,
    /// Recent updates, for recognising duplicates.
    seen: VecDeque<UpdateUuid>,
    levels: Levels,
    counted: Counted,
}

impl Entry {
    fn new(framework_id: &FrameworkId, info: Arc<TaskInfo>, levels: &Levels) -> Entry {
        let task = Task::staging(framework_id.clone(), &info);
        Entry {
            counted: levels.task(task.state),
            levels: levels.clone(),
            task,
            executor_id: info.executor_id(),
            info,
            resolved: None,
            has_lost_secrets: false,
            checkpointed: false,
            sent: false,
            heard: false,
            kill: None,
            sequence: 0,
            group: None,
            storing: false,
            launch_due: true,
            kill_due: false,
            pending: 0,
            manifest: None,
            seen: VecDeque::new(),
        }
    }

    /// What its executor gets.
    pub(crate) fn info_with_secrets(&self) -> TaskInfo {
        self.resolved.as_deref().unwrap_or(&self.info).clone()
    }

    /// Nothing can follow but the acknowledgement of its final update.
    pub(crate) fn is_over(&self) -> bool {
        self.task.state.is_terminal()
    }

    /// Whether the executor has to keep this update until the scheduler catches up.
    pub(crate) fn is_backlogged(&self, status: &TaskStatus) -> bool {
        self.pending >= PENDING_UPDATES_MAX && !status.state.is_terminal()
    }

    /// Applies an update. Returns false for a duplicate, or if the task was already terminal.
    pub(crate) fn take(&mut self, status: &TaskStatus) -> bool {
        if self.is_over() || status.uuid.is_none_or(|uuid| self.seen.contains(&uuid)) {
            return false;
        }
        self.seen.extend(status.uuid);
        if self.seen.len() > 2 * PENDING_UPDATES_MAX {
            self.seen.pop_front();
        }
        self.pending += 1;
        self.task.state = status.state;
        self.counted = self.levels.task(status.state);
        // Keep only the last of consecutive equal states, without data.
        if self.task.statuses.len() >= HISTORY_MAX
            || self.task.statuses.last().is_some_and(|last| last.state == status.state)
        {
            self.task.statuses.pop();
        }
        let message = status.message.as_ref().map(|text| text[..text.floor_char_boundary(HISTORY_MESSAGE_BYTES)].to_owned());
        self.task.statuses.push(TaskStatus { data: None, message, ..status.clone() });
        true
    }
}

impl Framework {
    fn new(info: Arc<FrameworkInfo>, levels: &Levels) -> Framework {
        Framework {
            info,
            terminating: false,
            executors: BTreeMap::new(),
            tasks: BTreeMap::new(),
            levels: levels.clone(),
            _counted: levels.framework(),
        }
    }

    /// Moves a task to its executor's completed tasks.
    pub(crate) fn complete_task(&mut self, task_id: &TaskId) {
        if let Some(entry) = self.tasks.remove(task_id)
            && let Some(executor) = self.executors.get_mut(&entry.executor_id)
        {
            executor.completed.push(entry.task);
        }
    }

    pub(crate) fn complete_tasks(&mut self, matches: impl Fn(&Entry) -> bool) {
        let ids: Vec<_> = self.tasks.iter().filter(|(_, entry)| matches(entry)).map(|(id, _)| id.clone()).collect();
        ids.iter().for_each(|id| self.complete_task(id));
    }

    /// Adds a new task.
    pub(crate) fn add_task(&mut self, framework_id: &FrameworkId, info: Arc<TaskInfo>) -> &mut Entry {
        self.tasks.entry(info.task_id.clone()).or_insert_with(|| Entry::new(framework_id, info, &self.levels))
    }

    /// An executor whose container is being made.
    pub(crate) fn add_executor(
        &mut self,
        info: ExecutorInfo,
        run: Option<RunId>,
        config: ContainerConfig,
        outbox: Outbox<Agent, ToExecutor>,
    ) {
        let executor = Executor {
            container_id: config.container_id.clone(),
            directory: config.sandbox.path().to_string_lossy().into_owned(),
            config: Box::new(config),
            destroying: false,
            completed: CompletedTasks::default(),
            ownership: Ownership::new(&info, &self.info),
            phase: Phase::Registering,
            levels: self.levels.clone(),
            counted: self.levels.executor(Phase::Registering),
            process: None,
            outbox,
            verdict: None,
            run,
            checkpointed: false,
            http: false,
            uid: None,
            applied: None,
            updating: false,
            assigned: 0,
            provisioned: 0,
            used: false,
            resolved: None,
            info,
        };
        self.executors.insert(executor.info.executor_id.clone(), executor);
    }

    /// The state for a task that never ran here: TASK_DROPPED for partition-aware frameworks.
    pub(crate) fn dropped(&self) -> TaskState {
        self.translate(TaskState::Dropped)
    }

    /// Only partition-aware frameworks tell the kinds of TASK_LOST apart.
    pub(crate) fn translate(&self, state: TaskState) -> TaskState {
        if self.info.is_partition_aware() { state } else { state.without_partition_awareness() }
    }

    pub(crate) fn runs_tasks_in(&self, executor_id: &ExecutorId) -> bool {
        self.tasks_in(executor_id).next().is_some()
    }

    /// An executor's tasks that have not ended.
    pub(crate) fn tasks_in(&self, executor_id: &ExecutorId) -> impl Iterator<Item = &Entry> {
        self.tasks.values().filter(move |entry| entry.executor_id == *executor_id && !entry.is_over())
    }

    /// Queues a known task for its executor.
    pub(crate) fn assign(&mut self, task_id: &TaskId, group: Option<TaskId>) {
        let Some(entry) = self.tasks.get_mut(task_id) else { return };
        let Some(executor) = self.executors.get_mut(&entry.executor_id) else { return };
        executor.ownership.add_task(&entry.info, &self.info);
        executor.assigned += 1;
        (entry.sequence, entry.group) = (executor.assigned, group);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.tasks.is_empty() && self.executors.values().all(|executor| executor.phase == Phase::Terminated)
    }
}

impl State {
    /// An empty state that reports to `levels`.
    pub(crate) fn counted_at(levels: Levels, history: History) -> State {
        State { levels, history, ..State::default() }
    }

    /// Forgets everything.
    pub(crate) fn clear(&mut self) {
        *self = State::counted_at(self.levels.clone(), History::new(self.history.executors_max));
    }

    /// Adds the framework or updates its description.
    pub(crate) fn framework(&mut self, id: &FrameworkId, info: FrameworkInfo) -> &mut Framework {
        let info = Arc::new(info);
        self.history.reactivate(id);
        let levels = &self.levels;
        let framework = self.frameworks.entry(id.clone()).or_insert_with(|| Framework::new(info.clone(), levels));
        if !framework.terminating {
            framework.info = info;
        }
        framework
    }

    pub(crate) fn task(&self, key: &TaskKey) -> Option<&Entry> {
        self.frameworks.get(&key.0)?.tasks.get(&key.1)
    }

    pub(crate) fn task_mut(&mut self, key: &TaskKey) -> Option<&mut Entry> {
        self.frameworks.get_mut(&key.0)?.tasks.get_mut(&key.1)
    }

    pub(crate) fn executor_named(&self, framework_id: &FrameworkId, executor_id: &ExecutorId) -> Option<&Executor> {
        self.frameworks.get(framework_id)?.executors.get(executor_id)
    }

    /// Whether this run has started and not exited.
    pub(crate) fn has_run(&self, run: &RunId) -> bool {
        let executor = self.executor_named(&run.framework_id, &run.executor_id);
        executor.is_some_and(|executor| executor.run.as_ref() == Some(run) && executor.phase != Phase::Terminated)
    }

    pub(crate) fn executor_mut(&mut self, container_id: &ContainerId) -> Option<&mut Executor> {
        let (framework_id, executor_id) = self.containers.get(container_id)?;
        let executor = self.frameworks.get_mut(framework_id)?.executors.get_mut(executor_id)?;
        Some(executor).filter(|executor| executor.container_id == *container_id)
    }

    /// The executor registered from `pid`.
    pub(crate) fn executor_at(&self, pid: &Pid<ToExecutor>) -> Option<(&FrameworkId, &ExecutorId, &Executor)> {
        let (framework_id, executor_id) = self.containers.get(self.speakers.get(&pid.address())?)?;
        let executor = self.frameworks.get(framework_id)?.executors.get(executor_id)?;
        Some((framework_id, executor_id, executor))
    }

    /// Records the address of this container's executor.
    pub(crate) fn speaks_from(&mut self, container_id: &ContainerId, pid: &Pid<ToExecutor>) {
        self.speakers.retain(|_, known| known != container_id);
        self.speakers.insert(pid.address(), container_id.clone());
    }

    pub(crate) fn executors(&self) -> impl Iterator<Item = (&FrameworkId, &ExecutorId, &Executor)> {
        self.frameworks.iter().flat_map(|(framework_id, framework)| {
            framework.executors.iter().map(move |(executor_id, executor)| (framework_id, executor_id, executor))
        })
    }

    pub(crate) fn tasks(&self) -> impl Iterator<Item = (&FrameworkId, &TaskId, &Entry)> {
        self.frameworks.iter().flat_map(|(framework_id, framework)| {
            framework.tasks.iter().map(move |(task_id, entry)| (framework_id, task_id, entry))
        })
    }

    /// Names of all tasks that are not terminal, or whose last update is not acknowledged.
    pub(crate) fn report(&self) -> Vec<TaskKey> {
        self.tasks().map(|(framework_id, task_id, _)| (framework_id.clone(), task_id.clone())).collect()
    }

    /// The resources of running tasks, and of the executors that the master accounts for.
    pub(crate) fn used(&self) -> Resources {
        let mut used = Resources::none();
        self.tasks().filter(|(_, _, entry)| !entry.is_over()).for_each(|(_, _, entry)| used.add(&entry.task.resources));
        let executors =
            self.executors().filter(|(_, _, executor)| executor.run.is_some() && executor.phase != Phase::Terminated);
        executors.for_each(|(_, _, executor)| used.add(&executor.info.resources));
        used
    }

    /// Forgets executors that ended and have no task left, and frameworks that have nothing left. Calls `release`
    /// for each forgotten executor.
    pub(crate) fn tidy(&mut self, framework_id: &FrameworkId, release: impl Fn(&Sandbox)) {
        let Some(framework) = self.frameworks.get_mut(framework_id) else { return };
        let busy = framework.tasks.values().filter(|entry| entry.sequence > 0).map(|entry| &entry.executor_id).collect_set();
        let (containers, speakers) = (&mut self.containers, &mut self.speakers);
        framework.executors.retain(|executor_id, executor| {
            let stays = executor.phase != Phase::Terminated || busy.contains(executor_id);
            if !stays {
                release(&executor.config.sandbox);
                self.history.complete_executor(framework_id, executor);
                containers.remove(&executor.container_id);
                speakers.retain(|_, container_id| *container_id != executor.container_id);
            }
            stays
        });
        if framework.is_idle() {
            self.history.complete_framework(framework_id, framework.info.clone());
            self.frameworks.remove(framework_id);
        }
    }
}

/// The built-in executor that a framework has asked for with a label, and its `MESOS_EXECUTOR_TYPE`. A command executor has
/// no `run`, and its task's labels.
pub(crate) fn labelled_executor(info: &ExecutorInfo, run: Option<&RunId>) -> Option<(ExecutorProgram, &'static str)> {
    if run.is_none() || info.command.is_none() {
        return None;
    }
    match info.labels.get(ExecutorLabel::BuiltIn.key())? {
        BATCH_EXECUTOR => Some((ExecutorProgram::Batch, "BATCH")),
        THERMOS_EXECUTOR => Some((ExecutorProgram::Thermos, "THERMOS")),
        _ => None,
    }
}

impl Executor {
    pub(crate) fn info_with_secrets(&self) -> &ExecutorInfo {
        self.resolved.as_deref().unwrap_or(&self.info)
    }

    pub(crate) fn is_default(&self) -> bool {
        self.info.kind == Some(ExecutorKind::Default)
    }

    pub(crate) fn labelled_program(&self) -> Option<ExecutorProgram> {
        labelled_executor(&self.info, self.run.as_ref()).map(|(program, _)| program)
    }

    pub(crate) fn is_custom(&self) -> bool {
        self.run.is_some() && !self.is_default() && self.labelled_program().is_none()
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Moves the executor to `phase`.
    pub(crate) fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.counted = self.levels.executor(phase);
    }

    /// Fills in what the executor has not said about a task's container.
    pub(crate) fn complete(&self, status: &mut ContainerStatus, agent_ip: std::net::IpAddr, containers: &Client) {
        use mesos_protocol::{
            checks::IpProtocol,
            container::{IpAddress, NetworkInfo},
        };
        let protocol = if agent_ip.is_ipv6() { IpProtocol::V6 } else { IpProtocol::V4 };
        let address = IpAddress { protocol, ip: Some(agent_ip.to_string()) };
        status.container_id.get_or_insert_with(|| self.container_id.clone());
        if status.networks.is_empty() {
            status.networks = containers.networks(&self.container_id);
        }
        if status.networks.is_empty() {
            status.networks.push(NetworkInfo { ip_addresses: vec![address], ..NetworkInfo::default() });
        }
        status.executor_pid = status.executor_pid.or(self.process.and_then(|pid| u32::try_from(pid).ok()));
    }
}
