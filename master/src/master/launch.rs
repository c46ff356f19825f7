//! LAUNCH and LAUNCH_GROUP: validates tasks, charges them and their executor to the offers, and sends them to the agent.

use std::sync::Arc;

use mesos_access::secrets::{HasSecrets, Values, messages as secrets};
use mesos_module::{Launch, is_same_executor};
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::ids::{AgentId, FrameworkId, TaskId};
use mesos_protocol::messages::executors;
use mesos_protocol::messages::master_agent::ToAgent;
use mesos_protocol::messages::master_scheduler::ToScheduler;
use mesos_protocol::resources::Resources;
use mesos_protocol::roles::Role;
use mesos_protocol::status::{Reason, TaskState};
use mesos_protocol::task::{Task, TaskInfo};

use super::accept::Pool;
use super::{Effect, Master};
use crate::state::{Active, Agent, Framework, keep};
use crate::validation;

/// Why a task is not launched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) state: TaskState,
    pub(super) reason: Reason,
    pub(super) why: String,
}

impl Refusal {
    pub(super) fn invalid(why: String) -> Refusal {
        Refusal { state: TaskState::Error, reason: Reason::TaskInvalid, why }
    }
}

impl Master {
    pub(super) fn launch_or_refuse(&mut self, id: &FrameworkId, task: TaskInfo, pool: &mut Pool) {
        self.launch_all(id, task.executor.as_deref().cloned(), vec![task], false, pool);
    }

    pub(super) fn launch_group(&mut self, id: &FrameworkId, executor: ExecutorInfo, tasks: Vec<TaskInfo>, pool: &mut Pool) {
        self.launch_all(id, Some(executor), tasks, true, pool);
    }

    /// Launches all of the tasks or none.
    fn launch_all(
        &mut self,
        id: &FrameworkId,
        mut executor: Option<ExecutorInfo>,
        mut tasks: Vec<TaskInfo>,
        is_group: bool,
        pool: &mut Pool,
    ) {
        let Some(first) = tasks.first() else { return };
        let _span = tracing::info_span!("launch", task = %first.task_id, framework = %id, agent = %pool.agent).entered();
        tasks.iter_mut().for_each(|task| allocate(&mut task.resources, &pool.role));
        for executor in tasks.iter_mut().filter_map(|task| task.executor.as_deref_mut()).chain(&mut executor) {
            allocate(&mut executor.resources, &pool.role);
            executor.framework_id.get_or_insert_with(|| id.clone());
        }
        let Some((framework, agent)) = self.state.frameworks.get(id).zip(self.state.agents.get(&pool.agent)) else { return };
        let decided = tasks.iter().try_for_each(|task| check_id(framework, &task.task_id, pool)).and_then(|()| {
            self.authorize_launch(&framework.info, executor.as_ref(), &tasks).map_err(|denied| Refusal {
                state: TaskState::Error,
                reason: if is_group { Reason::TaskGroupUnauthorized } else { Reason::TaskUnauthorized },
                why: denied.to_string(),
            })?;
            if !self.may_use_agent(&framework.info, agent) {
                let why = format!("agent {} does not enforce the access policy; upgrade the agent", agent.info.hostname);
                return Err(Refusal { state: TaskState::Dropped, reason: Reason::InvalidOffers, why });
            }
            validation::launch(
                &tasks,
                executor.as_ref(),
                is_group,
                &framework.info,
                &pool.agent,
                self.settings.root_submissions,
            )
            .map_err(Refusal::invalid)?;
            let mut new = new_executor(agent, id, executor.as_mut()).map_err(Refusal::invalid)?;
            let values = self.resolve_secrets(&mut tasks, new.as_deref_mut(), &pool.role)?;
            charge(&tasks, new.as_deref(), pool).map_err(Refusal::invalid)?;
            Ok(values)
        });
        match decided {
            Ok(values) => self.launch(id, executor, tasks, is_group, values),
            Err(mut refusal) => {
                if is_group && refusal.reason == Reason::TaskInvalid {
                    refusal.reason = Reason::TaskGroupInvalid;
                }
                if is_group && refusal.reason == Reason::TaskUnauthorized {
                    refusal.reason = Reason::TaskGroupUnauthorized;
                }
                tasks.into_iter().for_each(|task| self.refuse_task(id, task, refusal.clone()));
            }
        }
    }

    fn launch(
        &mut self,
        id: &FrameworkId,
        executor: Option<ExecutorInfo>,
        mut tasks: Vec<TaskInfo>,
        is_group: bool,
        values: Values,
    ) {
        let agent_id = tasks[0].agent_id.clone();
        let known = self.state.frameworks.get(id);
        if known.is_some_and(|framework| tasks.iter().any(|task| framework.completed.contains_key(&task.task_id))) {
            // A ping in between lets the agent tell a reused id from a duplicate of the earlier launch.
            self.ping(&agent_id);
        }
        let Some((agent, framework)) = self.state.agents.get_hidden_mut(&agent_id).zip(self.state.frameworks.get_mut(id))
        else {
            return;
        };
        tracing::debug!("sending the task to its agent");
        let after_ping = agent.pings;
        for info in &mut tasks {
            // The message carries the executor once.
            info.executor = None;
            let mut task = Task::staging(id.clone(), &info.concealed());
            // An equal id, which all tasks of the agent share to save memory.
            task.agent_id = agent.info.id.clone().unwrap_or(task.agent_id);
            task.executor_id = executor.as_ref().map(|executor| executor.executor_id.clone());
            let command = executor.as_ref().and_then(|executor| executor.command.as_ref()).or(info.command.as_ref());
            task.user = Some(command.and_then(|command| command.user.as_ref()).unwrap_or(&framework.info.user).clone());
            agent.tasks.insert((id.clone(), info.task_id.clone()));
            framework.answered.remove(&info.task_id);
            framework.completed.remove(&info.task_id);
            let active = Active { task: Arc::new(task), after_ping: Some(after_ping), shown: Vec::new() };
            framework.tasks.insert(info.task_id.clone(), active);
            self.metrics.tasks_launched.increment();
        }
        let framework = framework.info.as_ref().clone();
        let launch = match executor {
            None => Launch::Command { after_ping, framework: Box::new(framework), task: Box::new(tasks.remove(0)) },
            Some(executor) => {
                let Some((run, starts_executor)) = self.find_or_add_executor(&agent_id, id, &executor) else { return };
                let launch = executors::Launch { after_ping, framework, run, starts_executor, executor, tasks, is_group };
                Launch::Executor(Box::new(launch))
            }
        };
        if self.reviews.has_hooks {
            self.hold_for_hooks(agent_id, launch, values);
        } else {
            self.send_launch(agent_id, launch, values);
        }
    }

    pub(super) fn send_launch(&mut self, agent_id: AgentId, launch: Launch, values: Values) {
        let term = self.settings.term;
        let launch = match launch {
            Launch::Command { after_ping, framework, task } => {
                secrets::Launch::Command(ToAgent::RunTask { term, after_ping, framework, task })
            }
            Launch::Executor(launch) => secrets::Launch::Executor(executors::ToAgent::Launch { term, launch }),
        };
        match launch {
            _ if !values.is_empty() => self.effect(Effect::LaunchWithSecrets(agent_id, launch, values)),
            secrets::Launch::Command(message) => self.tell_agent(&agent_id, message),
            secrets::Launch::Executor(message) => self.effect(Effect::Executors(agent_id, message)),
        }
    }

    /// Says that a task was not launched, unless the call is an old one and its framework knows more of the task.
    pub(super) fn refuse_task(&mut self, id: &FrameworkId, mut info: TaskInfo, refusal: Refusal) {
        let Some(framework) = self.state.frameworks.get(id) else { return };
        let task_id = info.task_id.clone();
        if refusal.state == TaskState::Dropped && is_known(framework, &task_id) {
            return;
        }
        let state = framework.hears(refusal.state);
        info.conceal();
        let mut task = Arc::new(Task::staging(id.clone(), &info));
        let status = self.end_task(&mut task, state, refusal.reason, &refusal.why);
        // The id of a task that runs stays that task's.
        let runs = self.state.task(id, &task_id).is_some();
        let most = self.settings.completed_tasks_max;
        if let Some(framework) = self.state.frameworks.get_mut(id)
            && !runs
            && !framework.unreachable.contains_key(&task_id)
        {
            keep(&mut framework.completed, task_id, task, most);
        }
        let term = self.settings.term;
        self.tell_framework(id, ToScheduler::Update { term, status: Box::new(status) });
    }
}

/// Frameworks may leave out the role that resources are allocated to.
fn allocate(resources: &mut Resources, role: &Role) {
    let mut unallocated = resources.filter(|resource| resource.allocated_to().is_none());
    unallocated.allocate(role);
    resources.retain(|resource| resource.allocated_to().is_some());
    resources.add(&unallocated);
}

fn check_id(framework: &Framework, id: &TaskId, pool: &Pool) -> Result<(), Refusal> {
    if framework.tasks.contains_key(id) || framework.unreachable.contains_key(id) {
        return Err(Refusal::invalid(format!("the id of task {id} is in use; ids are unique among active tasks")));
    }
    if let Some((state, when)) = framework.answered.get(id)
        && *when >= pool.made_at
    {
        let why = format!("task {id} was reported as {state} before its launch arrived; launch it on a newer offer");
        return Err(Refusal { state: *state, reason: Reason::Reconciliation, why });
    }
    Ok(())
}

/// Returns the executor unless it already runs on the agent.
fn new_executor<'a>(
    agent: &Agent,
    framework: &FrameworkId,
    executor: Option<&'a mut ExecutorInfo>,
) -> Result<Option<&'a mut ExecutorInfo>, String> {
    let Some(executor) = executor else { return Ok(None) };
    let Some(running) = agent.executors.get(&(framework.clone(), executor.executor_id.clone())) else {
        return Ok(Some(executor));
    };
    // Neither the master nor the agent keeps the values of secrets.
    match is_same_executor(&running.info, &executor.concealed()) {
        true => Ok(None),
        false => Err(format!(
            "executor {} already runs on this agent with a different ExecutorInfo; repeat that one, or use another id",
            executor.executor_id
        )),
    }
}

/// Takes the resources out of the pool, all or none. They are subtracted one by one, since a sum would hide a port that is
/// used twice.
fn charge(tasks: &[TaskInfo], executor: Option<&ExecutorInfo>, pool: &mut Pool) -> Result<(), String> {
    let executor = executor.map(|executor| ("executor", executor.executor_id.as_str(), &executor.resources));
    let mut left = pool.left.clone();
    for (kind, id, wanted) in
        executor.into_iter().chain(tasks.iter().map(|task| ("task", task.task_id.as_str(), &task.resources)))
    {
        if left.subtract(wanted).is_err() {
            let mut wanted = wanted.clone();
            wanted.unallocate();
            left.unallocate();
            return Err(format!("{kind} {id} asks for {wanted}, but the offer has {left} left"));
        }
    }
    pool.left = left;
    Ok(())
}

/// Whether the framework knows a task of that id: then the call is an old one that came again.
fn is_known(framework: &Framework, id: &TaskId) -> bool {
    framework.tasks.contains_key(id) || framework.unreachable.contains_key(id) || framework.completed.contains_key(id)
}
