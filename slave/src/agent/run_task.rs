//! Starting tasks: what is checked, and what becomes of those that are not started.

use std::{collections::BTreeMap, sync::Arc};

use libprocess::prelude::*;
use mesos_access::secrets::{HasSecrets, Values};
use mesos_protocol::{
    executor::ExecutorInfo,
    framework::FrameworkInfo,
    ids::{ContainerId, FrameworkId, Term, UpdateUuid},
    messages::executors::{Launch, RunId},
    status::{Reason, TaskState},
    task::TaskInfo,
};

use super::{Agent, free_memory, spec};
use crate::{
    checkpoint::{Event, StoredExecutor, StoredTask},
    state::{Framework, Phase},
    status_updates::TaskKey,
};

/// Answered pings after which a delayed launch can no longer arrive: one may have been in flight, and the next was sent
/// after it.
pub(super) const LATE_PINGS: u64 = 3;

/// The answered pings. A launch sent before an answered ping must not take effect, because the pong told the master that the
/// task is not here.
#[derive(Debug, Default)]
pub(super) struct Pings {
    /// The last that was answered.
    seq: u64,
    /// The next ping may have any number, because the master may restart the count for an agent that it had dropped.
    fresh: bool,
    /// How many were answered, ever.
    pub(super) answered: u64,
    /// The term and the ping after which each current or recent task was launched.
    pub(super) launches: BTreeMap<TaskKey, (Term, u64)>,
}

impl Pings {
    /// (Re-)registered.
    pub(super) fn begin(&mut self) {
        self.fresh = true;
    }

    /// A ping is answered.
    pub(super) fn answer(&mut self, seq: u64) {
        self.seq = if std::mem::take(&mut self.fresh) { seq } else { self.seq.max(seq) };
        self.answered += 1;
    }

    /// Whether a launch that was sent after ping `after` may still take effect.
    pub(super) fn admits(&self, after: u64) -> bool {
        after >= self.seq || self.fresh
    }
}

/// Why a command task cannot run.
fn invalid(task: &TaskInfo) -> Option<&'static str> {
    let Some(command) = task.command.as_ref().filter(|_| task.executor.is_none()) else {
        return Some("a command task needs a command and no executor");
    };
    // An image may have an entry point.
    (command.value.is_none() && task.container.is_none())
        .then_some("the task's command has no value; name a program or a command line")
}

/// Tasks that were added to the state, and start or fail together.
pub(super) struct Admitted {
    framework_id: FrameworkId,
    framework: Arc<FrameworkInfo>,
    tasks: Vec<Arc<TaskInfo>>,
    is_group: bool,
}

impl Agent {
    pub(super) fn on_run_task(
        &mut self,
        after_ping: u64,
        framework: FrameworkInfo,
        task: TaskInfo,
        values: &Values,
        ctx: &mut Context<Self>,
    ) {
        let Some(admitted) = self.admit(after_ping, framework, vec![task], values, ctx) else { return };
        let (framework_id, task) = (&admitted.framework_id, &admitted.tasks[0]);
        let taken = self
            .state
            .executor_named(framework_id, &task.executor_id())
            .map(|_| "an executor with the task's id already exists");
        if let Some(why) = invalid(task).or(taken) {
            return self.refuse_tasks(&admitted, TaskState::Dropped, Reason::TaskInvalid, why, ctx);
        }
        let grace = self.args.config.flags.executor_shutdown_grace_period;
        let entry = self.state.task(&(framework_id.clone(), task.task_id.clone()));
        let resolved = entry.and_then(|entry| Some(spec::command_executor(framework_id, entry.resolved.as_ref()?, grace)));
        self.launch_executor(&admitted, spec::command_executor(framework_id, task, grace), resolved, None, ctx);
    }

    /// Launches tasks on a custom or default executor.
    pub(super) fn on_launch(&mut self, launch: Launch, values: &Values, ctx: &mut Context<Self>) {
        let Launch { after_ping, framework, run, starts_executor, mut executor, mut tasks, is_group } = launch;
        let resolved = executor.split_off_values(values);
        tasks.iter_mut().for_each(|task| task.executor = Some(Box::new(executor.clone())));
        if let Some(admitted) = self.admit(after_ping, framework, tasks, values, ctx) {
            let admitted = Admitted { is_group, ..admitted };
            let known = self
                .state
                .executor_named(&run.framework_id, &run.executor_id)
                .filter(|known| known.phase() != Phase::Terminated);
            match known.map(|known| (known.container_id.clone(), known.run.clone(), known.phase())) {
                None if starts_executor => self.launch_executor(&admitted, executor, resolved, Some(run.clone()), ctx),
                Some((container_id, Some(known), phase)) if known == run && phase != Phase::Terminating => {
                    self.add_to_executor(&admitted, &container_id, ctx)
                }
                Some((container_id, known, _)) if starts_executor => {
                    self.refuse_tasks(
                        &admitted,
                        TaskState::Dropped,
                        Reason::ExecutorTerminated,
                        "Another executor with this id is still running",
                        ctx,
                    );
                    // The master no longer accounts for an earlier run.
                    if known.is_some_and(|known| known < run) {
                        self.shut_down_executor(&container_id, ctx);
                    }
                }
                _ => self.refuse_tasks(
                    &admitted,
                    TaskState::Dropped,
                    Reason::ExecutorTerminated,
                    "Executor terminated before the task arrived",
                    ctx,
                ),
            }
        }
        if starts_executor {
            self.report_if_exited(run, None, ctx);
        }
    }

    /// Adds the tasks of a launch to the state. Returns `None` if they were ignored or dropped.
    pub(super) fn admit(
        &mut self,
        after_ping: u64,
        framework: FrameworkInfo,
        mut tasks: Vec<TaskInfo>,
        values: &Values,
        ctx: &mut Context<Self>,
    ) -> Option<Admitted> {
        let framework_id = framework.id.clone()?;
        let first = (&framework_id, tasks.first()?.task_id.clone());
        let _span = task_span!("launch", self, first);
        let ignored = if tasks.iter().any(|task| self.membership.agent_id.as_ref() != Some(&task.agent_id)) {
            Some("is for another agent")
        } else if !self.pings.admits(after_ping) {
            Some("the master has already reported as dropped")
        } else {
            self.state
                .frameworks
                .get(&framework_id)
                .filter(|known| known.terminating)
                .map(|_| "is for a framework that is shutting down")
        };
        if let Some(why) = ignored {
            tracing::info!("ignoring a launch that {why}");
            return None;
        }
        // Each task starts once.
        let count = tasks.len();
        tasks.retain(|task| {
            let key = (framework_id.clone(), task.task_id.clone());
            self.state.task(&key).is_none() && !self.over.contains_key(&key)
        });
        tasks.first()?;
        // The checkpoint has the changed limit, so a task keeps it when the agent restarts with other flags.
        if self.args.host.system.shares_free_memory() {
            for task in &mut tasks {
                free_memory::lift_default_limit(task, &framework);
            }
        }
        let known = self.state.framework(&framework_id, framework);
        let add = |mut task: TaskInfo| {
            let resolved = task.split_off_values(values).map(Box::new);
            let entry = known.add_task(&framework_id, Arc::new(task));
            entry.resolved = resolved;
            entry.info.clone()
        };
        let tasks = tasks.into_iter().map(add).collect();
        let admitted = Admitted { framework: known.info.clone(), framework_id, tasks, is_group: false };
        let (reason, why) = if self.ending.begun {
            (Reason::AgentRemoved, super::ending::IS_ENDING)
        } else if admitted.tasks.len() < count {
            (Reason::TaskGroupInvalid, "Another task of the group has already ended")
        } else {
            return Some(admitted);
        };
        self.refuse_tasks(&admitted, TaskState::Dropped, reason, why, ctx);
        None
    }

    pub(super) fn refuse_tasks(
        &mut self,
        admitted: &Admitted,
        state: TaskState,
        reason: Reason,
        why: &str,
        ctx: &mut Context<Self>,
    ) {
        for task in &admitted.tasks {
            let key = (admitted.framework_id.clone(), task.task_id.clone());
            let _span = task_span!("launch", self, key);
            self.report(&key, state, reason, why, ctx);
        }
    }

    fn launch_executor(
        &mut self,
        admitted: &Admitted,
        info: ExecutorInfo,
        resolved: Option<ExecutorInfo>,
        run: Option<RunId>,
        ctx: &mut Context<Self>,
    ) {
        let Admitted { framework_id, framework, .. } = admitted;
        // Hexadecimal digits and hyphens are allowed in ids.
        let Ok(container_id) = ContainerId::new(UpdateUuid::from_random(ctx.random().bytes()).to_string()) else { return };
        if let Some(known) =
            self.state.frameworks.get_mut(framework_id).filter(|known| known.executors.contains_key(&info.executor_id))
        {
            // The previous run has exited. The updates of its tasks are delivered without it.
            known
                .tasks
                .values_mut()
                .filter(|entry| entry.executor_id == info.executor_id)
                .for_each(|entry| entry.sequence = 0);
            self.tidy(framework_id);
        }
        let recovers = self.args.checkpoint.is_some() && !self.args.config.recovery.recovery_timeout.is_zero();
        let checkpointed = framework.checkpoint && recovers;
        self.add_executor(framework_id, info, run, container_id.clone(), checkpointed, ctx);
        if let Some(executor) = self.state.executor_mut(&container_id) {
            executor.resolved = resolved.map(Box::new);
        }
        if let Err(cause) = self.assign(admitted, &container_id, checkpointed, ctx) {
            return self.fail_launch(&container_id, &cause, ctx);
        }
        let Some(executor) = self.state.executor_mut(&container_id).filter(|_| checkpointed) else {
            return self.launches.waiting.push_back(container_id);
        };
        executor.checkpointed = true;
        self.commits.next.launches.push(container_id.clone());
        if let Some(run) = executor.run.clone() {
            let stored =
                StoredExecutor { framework: framework.clone(), run, info: Arc::new(executor.info.clone()), container_id };
            self.commits.next.events.push(Event::ExecutorLaunched(stored));
        }
    }

    fn add_to_executor(&mut self, admitted: &Admitted, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let checkpointed = self.state.executor_mut(container_id).is_some_and(|executor| executor.checkpointed);
        if let Err(cause) = self.assign(admitted, container_id, checkpointed, ctx) {
            return self.refuse_tasks(admitted, TaskState::Failed, Reason::ContainerLaunchFailed, &cause, ctx);
        }
        for task in admitted.tasks.iter().filter(|_| checkpointed) {
            let key = (admitted.framework_id.clone(), task.task_id.clone());
            self.state.task_mut(&key).into_iter().for_each(|entry| entry.storing = true);
            self.commits.next.tasks.push((container_id.clone(), key));
        }
        self.deliver(container_id, ctx);
    }

    /// Queues tasks for their executor and for the checkpoint.
    fn assign(
        &mut self,
        admitted: &Admitted,
        container_id: &ContainerId,
        checkpointed: bool,
        ctx: &mut Context<Self>,
    ) -> Result<(), String> {
        let Admitted { framework_id, framework, tasks, is_group } = admitted;
        let group = is_group.then(|| tasks[0].task_id.clone());
        if let Some(known) = self.state.frameworks.get_mut(framework_id) {
            tasks.iter().for_each(|task| known.assign(&task.task_id, group.clone()));
        }
        self.commits.stalled.clone().filter(|_| checkpointed).map_or(Ok(()), Err)?;
        let users = tasks.iter().map(|task| self.real_user(task, framework)).collect::<Result<Vec<_>, _>>()?;
        tasks.iter().try_for_each(|task| self.require_approved_user(task, framework, &ctx.node()))?;
        for (task, user) in tasks.iter().zip(users) {
            let key = (framework_id.clone(), task.task_id.clone());
            let _span = task_span!("launch", self, key);
            tracing::info!(container = %container_id, user, checkpointed, "launching a task");
            if let Some(entry) = self.state.task_mut(&key) {
                (entry.checkpointed, entry.task.user) = (checkpointed, user.clone());
            }
            self.account_for_task(&key, ctx);
            if checkpointed {
                let (acknowledged, pending) = Default::default();
                let (framework, info, container_id) = (framework.clone(), task.clone(), container_id.clone());
                let stored = StoredTask { framework, info, container_id, user, acknowledged, pending };
                self.commits.next.events.push(Event::Launched(framework_id.clone(), stored));
                self.commits.next.events.extend(group.clone().map(|first| Event::Grouped(key, first)));
            }
        }
        Ok(())
    }

    /// The user that a task will run as. Fails if the task names a user that the agent cannot become.
    fn real_user(&self, task: &TaskInfo, framework: &FrameworkInfo) -> Result<Option<String>, String> {
        let own = self.args.host.system.user();
        let switches = self.args.config.flags.switch_user && self.args.host.system.can_switch_user();
        if framework.labels.get(mesos_http::RESTRICTED_LABEL).is_some() && !switches && own.as_ref() != Some(&framework.user)
        {
            return Err(format!(
                "this framework may run tasks only as user {}, and the agent cannot switch users; run it as root with --switch_user",
                framework.user
            ));
        }
        let Some(requested) = spec::user(self.args.config.flags.switch_user, spec::command_of(task), framework) else {
            return Ok(own);
        };
        if self.args.host.system.can_switch_user() || own.as_ref() == Some(&requested) {
            return Ok(Some(requested));
        }
        if spec::command_of(task).is_some_and(|command| command.user.is_some()) {
            return Err(format!(
                "cannot run the task as user {requested}: the agent is not root; run the agent as root, or with \
                 --no-switch_user to run all tasks as its own user"
            ));
        }
        tracing::warn!(task_id = %task.task_id, requested, user = own, "the agent is not root, so the task does not run as its framework's user");
        Ok(own)
    }

    /// The masters approve the user that a task names. An agent that does not switch users would run it as another one.
    fn require_approved_user(&self, task: &TaskInfo, framework: &FrameworkInfo, node: &Node) -> Result<(), String> {
        if self.args.config.flags.switch_user && self.args.host.system.can_switch_user() {
            return Ok(());
        }
        let Some(own) = self.args.host.system.user() else { return Ok(()) };
        let policy = mesos_access::security::Security::of(node).policy();
        if policy.forbids_root && self.args.host.system.can_switch_user() {
            return Err("the task would run as root, and the masters run with --no-root_submissions; remove the agent's \
                        --no-switch_user"
                .to_owned());
        }
        let named =
            spec::user(true, task.command.as_ref().filter(|own| own.user.is_some()).or(spec::command_of(task)), framework);
        // The right to run as root includes all other users.
        match named.filter(|named| policy.enforced && *named != own && named != "root") {
            Some(named) => Err(format!(
                "the task is authorized to run as user {named}, but this agent runs all tasks as {own}; name that user, or run \
                 the agent as root with --switch_user"
            )),
            None => Ok(()),
        }
    }

    /// The final update of a task that is not known here.
    pub(super) fn report_unknown(&mut self, key: &TaskKey, reason: Reason, why: &str, ctx: &mut Context<Self>) {
        let state = self.state.frameworks.get(&key.0).map_or(TaskState::Lost, Framework::dropped);
        let status = self.own_status(&key.1, state, reason, why, ctx);
        self.enqueue(key, status, ctx);
    }

    /// Frees the id of an ended task if this launch is newer than that task's own.
    pub(super) fn note_launch(&mut self, key: &TaskKey, after_ping: u64) {
        let sent = (self.membership.term, after_ping);
        if self.state.task(key).is_some() {
            return;
        }
        if !self.over.contains_key(key) || self.pings.launches.get(key).is_some_and(|earlier| *earlier < sent) {
            self.over.remove(key);
            self.pings.launches.insert(key.clone(), sent);
        }
    }

    /// A launch of this task that comes late must not start it.
    pub(super) fn remember_over(&mut self, key: &TaskKey) {
        self.over.insert(key.clone(), self.pings.answered);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_launch_from_before_an_answered_ping_takes_no_effect() {
        let mut pings = Pings::default();
        pings.begin();
        assert!(pings.admits(0), "it may come before the first ping");
        pings.answer(17);
        assert!(pings.admits(17) && pings.admits(18) && !pings.admits(16));
        pings.answer(16);
        assert!(!pings.admits(16), "a late ping changes nothing");
        pings.begin();
        pings.answer(1);
        assert!(pings.admits(1) && !pings.admits(0), "the master counts anew");
    }
}
