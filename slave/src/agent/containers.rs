//! Containers of executors: launched, ended, and what their tasks are told.

use std::{sync::Arc, time::Duration};

use libprocess::{Outbox, prelude::*, wire::Answer};
use mesos_containerizer::{ContainerConfig, Credential, Ended, LaunchError, Sandbox, container::Launched, containerizer};
use mesos_protocol::{
    executor::ExecutorInfo,
    framework::FrameworkInfo,
    ids::{ContainerId, ExecutorId, FrameworkId, TaskId, UpdateUuid},
    messages::master_agent::ToMaster,
    resources::Resources,
    status::{Reason, TaskState, TaskStatus},
    task::TaskInfo,
    units::display_duration,
    values::MiB,
};

use super::{Agent, Message, To};
use crate::{
    checkpoint::{Event, StoredTask},
    credential,
    environment::{self, Whose},
    state::{Phase, Verdict},
    status_updates::TaskKey,
};

/// Messages to an executor that wait for room; they are sent again anyway.
const TO_EXECUTOR_MAX: usize = 256;

/// Kept of a shutdown's time by executors to see the end and to tell of it; added to what a task asks for.
const SHUTDOWN_RESERVE: Duration = secs(2);

/// Delay before replacing a failed container actor, whose name must be free again.
const REATTACH_DELAY: Duration = millis(200);

/// The end of a container, to be waited for once it runs.
pub(crate) struct Over(Answer<Ended>);

impl std::fmt::Debug for Over {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Over")
    }
}

/// The executor that a plain command is given.
fn command_executor(framework_id: &FrameworkId, task: &TaskInfo, shutdown_grace_period: Duration) -> ExecutorInfo {
    let command = task.command.as_ref().and_then(|command| command.value.as_deref()).unwrap_or_default();
    let shell = task.command.as_ref().is_some_and(|command| command.shell);
    let mut shown: String = command.chars().take(12).collect();
    if shown.len() < command.len() {
        shown.push_str("...");
    }
    let shown = if shell { format!("sh -c '{shown}'") } else { shown };
    let kill_grace = task.kill_policy.and_then(|policy| policy.grace_period);
    ExecutorInfo {
        framework_id: Some(framework_id.clone()),
        command: task.command.clone(),
        container: task.container.clone(),
        resources: Resources::none().cpus(0.1).mem(MiB(32)),
        name: Some(format!("Command Executor (Task: {}) (Command: {shown})", task.task_id)),
        source: Some(task.task_id.to_string()),
        shutdown_grace_period: Some(
            kill_grace.map_or(shutdown_grace_period, |grace| grace.saturating_add(SHUTDOWN_RESERVE)),
        ),
        ..ExecutorInfo::new(task.executor_id())
    }
}

/// As whom a task runs: its own user, else its framework's.
pub(super) fn user(switch: bool, task: &TaskInfo, framework: &FrameworkInfo) -> Option<String> {
    let own = task.command.as_ref().and_then(|command| command.user.clone());
    own.or_else(|| Some(framework.user.clone())).filter(|user| switch && !user.is_empty())
}

/// What the tasks of an executor that ended are told, unless they are over.
fn verdict(decided: Option<Verdict>, ended: &Ended) -> Verdict {
    let said = ended.message.as_deref();
    match decided {
        Some(decided) => {
            let message = said.map_or(decided.message.clone(), |said| format!("{}; {said}", decided.message));
            Verdict { message, ..decided }
        }
        None => {
            use std::os::unix::process::ExitStatusExt;
            let status = ended.status.map(std::process::ExitStatus::from_raw);
            let how = status.map(libprocess::os::process::describe_status);
            let message = match (said, how) {
                (Some(said), _) => said.to_owned(),
                (None, Some(how)) => format!("Executor terminated: it {how}"),
                (None, None) => "Executor terminated".to_owned(),
            };
            Verdict { state: TaskState::Failed, reason: Reason::ExecutorTerminated, message }
        }
    }
}

impl Agent {
    /// Starts the executor of a task.
    pub(super) fn launch_executor(&mut self, key: &TaskKey, task: &Arc<TaskInfo>, ctx: &mut Context<Self>) {
        let id = UpdateUuid::from_random(ctx.random().bytes()).to_string();
        // Hexadecimal digits and hyphens are allowed in ids.
        let Ok(container_id) = ContainerId::new(id) else { return };
        let Some(framework) = self.state.frameworks.get(&key.0).map(|framework| framework.info.clone()) else { return };
        let recovers = self.args.checkpoint.is_some() && !self.args.config.recovery.recovery_timeout.is_zero();
        let checkpointed = framework.checkpoint && recovers;
        self.add_executor(key, task, container_id.clone(), checkpointed, ctx);
        let stalled = self.commits.stalled.clone().filter(|_| checkpointed);
        let user = match stalled.map_or_else(|| self.real_user(task, &framework), Err) {
            Ok(user) => user,
            Err(cause) => return self.fail_launch(&container_id, &cause, ctx),
        };
        tracing::info!(container = %container_id, user, checkpointed, "launching a task");
        if let Some(entry) = self.state.task_mut(key) {
            (entry.checkpointed, entry.task.user) = (checkpointed, user.clone());
        }
        if !checkpointed {
            return self.launches.waiting.push_back(container_id);
        }
        self.commits.next.launches.push(container_id.clone());
        let (acknowledged, pending) = Default::default();
        let stored = StoredTask { framework, info: task.clone(), container_id, user, acknowledged, pending };
        self.commits.next.events.push(Event::Launched(key.0.clone(), stored));
    }

    /// The user that a task will run as. Fails if the task names a user that the agent cannot become.
    fn real_user(&self, task: &TaskInfo, framework: &FrameworkInfo) -> Result<Option<String>, String> {
        let own = self.args.launcher.user();
        let Some(requested) = user(self.args.config.flags.switch_user, task, framework) else { return Ok(own) };
        if self.args.launcher.can_switch_user() || own.as_ref() == Some(&requested) {
            return Ok(Some(requested));
        }
        if task.command.as_ref().is_some_and(|command| command.user.is_some()) {
            return Err(format!(
                "cannot run the task as user {requested}: the agent is not root; run the agent as root, or with \
                 --no-switch_user to run all tasks as its own user"
            ));
        }
        tracing::warn!(requested, user = own, "the agent is not root, so the task does not run as its framework's user");
        Ok(own)
    }

    /// Adds the executor of a new or recovered task to the state.
    pub(super) fn add_executor(
        &mut self,
        key: &TaskKey,
        task: &TaskInfo,
        container_id: ContainerId,
        checkpointed: bool,
        ctx: &mut Context<Self>,
    ) {
        let (agent_id, flags) = (task.agent_id.clone(), &self.args.config.flags);
        let Some(framework) = self.state.frameworks.get_mut(&key.0) else { return };
        let info = command_executor(&key.0, task, flags.executor_shutdown_grace_period);
        let executor_id = info.executor_id.clone();
        let sandbox = Sandbox {
            work_dir: self.args.work_dir.clone(),
            agent_id: agent_id.clone(),
            framework_id: key.0.clone(),
            executor_id: executor_id.clone(),
            container_id: container_id.clone(),
        };
        let directory = sandbox.path();
        let agent = ctx.node().address();
        let environment = environment::of_executor(
            Whose {
                framework_id: &key.0,
                executor_id: &executor_id,
                container_id: &container_id,
                agent_id: &agent_id,
                agent,
                sandbox: &directory,
                recovery_timeout: checkpointed.then_some(self.args.config.recovery.recovery_timeout),
                shutdown_grace_period: info.shutdown_grace_period.unwrap_or(flags.executor_shutdown_grace_period),
            },
            flags.executor_environment_variables.as_ref(),
        );
        let config = ContainerConfig {
            framework_id: key.0.clone(),
            executor_id: executor_id.clone(),
            container_id: container_id.clone(),
            agent_id,
            agent,
            sandbox,
            user: user(flags.switch_user, task, &framework.info),
            environment,
            credential: Credential::default(),
        };
        let to = To::Executor(container_id.clone());
        let outbox = Outbox::new(TO_EXECUTOR_MAX, move |room| Message::Room(to.clone(), room));
        framework.add_executor(info, config, outbox);
        self.state.containers.insert(container_id, (key.0.clone(), executor_id));
    }

    /// Starts a container, or attaches to it if the launcher has it already.
    pub(super) fn launch_container(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        let mut config = executor.config.clone();
        if executor.phase() != Phase::Reconnecting {
            config.credential = credential::issue(&ctx.node(), &config.executor_id, container_id);
        }
        let (launched, runs) = Reply::pair();
        let (ended, over) = Reply::pair();
        self.containerizer.post(containerizer::Message::Launch { config, launched, ended }, ctx);
        if executor.destroying {
            self.containerizer.post(containerizer::Message::Destroy(container_id.clone()), ctx);
        }
        let container_id = container_id.clone();
        ctx.pipe(runs, move |outcome| Message::Launched(container_id, outcome, Over(over)));
    }

    pub(super) fn on_launched(
        &mut self,
        container_id: &ContainerId,
        outcome: Result<Result<Launched, LaunchError>, AskError>,
        Over(over): Over,
        ctx: &mut Context<Self>,
    ) {
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        let error = match outcome {
            Ok(Ok(launched)) => {
                executor.process = launched.pid;
                let ended = container_id.clone();
                return ctx.pipe(over, move |outcome| Message::Ended(ended, outcome));
            }
            Ok(Err(error)) => error.to_string(),
            Err(error) if executor.config.is_checkpointed() => return self.on_ended(container_id, Err(error), ctx),
            Err(error) => format!("the container failed: {error}"),
        };
        self.fail_launch(container_id, &error, ctx);
    }

    pub(super) fn fail_launch(&mut self, container_id: &ContainerId, error: &str, ctx: &mut Context<Self>) {
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        self.metrics.container_launch_errors.increment();
        tracing::warn!(container = %container_id, error, "cannot launch a container");
        let message = format!("Failed to launch container: {error}");
        // What was decided before counts more, such as a kill.
        executor.verdict.get_or_insert(Verdict { state: TaskState::Failed, reason: Reason::ContainerLaunchFailed, message });
        self.on_ended(container_id, Ok(Ended::default()), ctx);
    }

    /// Nothing of a container is left: its tasks that are not over end with it.
    pub(super) fn on_ended(
        &mut self,
        container_id: &ContainerId,
        outcome: Result<Ended, AskError>,
        ctx: &mut Context<Self>,
    ) {
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        if outcome.is_err() && executor.config.is_checkpointed() {
            // Only the container's actor has failed.
            return ctx.after(REATTACH_DELAY, ("reattach", container_id), Message::Reattach(container_id.clone()));
        }
        let lost = |error: AskError| Ended { message: Some(format!("the container failed: {error}")), ..Ended::default() };
        let ended = outcome.unwrap_or_else(lost);
        self.launches.starting.remove(container_id);
        ctx.cancel(("registration", container_id));
        ctx.cancel(("shutdown", container_id));
        tracing::info!(container = %container_id, ?ended, "a container ended");
        executor.enter(Phase::Terminated);
        executor.outbox.point_at(None);
        let verdict = verdict(executor.verdict.take(), &ended);
        self.metrics.executors_terminated.increment();
        let saved = self.args.launcher.saved_status(&executor.config.sandbox);
        let Sandbox { agent_id, framework_id, executor_id, .. } = executor.config.sandbox.clone();
        if let Some(status) = ended.status.filter(|status| *status != 0 && !ended.destroyed) {
            let (framework_id, executor_id) = (framework_id.clone(), executor_id.clone());
            if self.state.frameworks.get(&framework_id).is_some_and(|framework| framework.runs_tasks_in(&executor_id)) {
                self.master.post(ToMaster::ExecutorExited { agent_id, framework_id, executor_id, status }, ctx);
            }
        }
        self.end_tasks(&framework_id, &executor_id, &verdict, saved, ctx);
        self.tidy(&framework_id);
    }

    pub(super) fn tidy(&mut self, framework_id: &FrameworkId) {
        self.state.tidy(framework_id, |sandbox| self.args.launcher.release(sandbox));
    }

    fn end_tasks(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        verdict: &Verdict,
        mut saved: Option<TaskStatus>,
        ctx: &mut Context<Self>,
    ) {
        let Some(framework) = self.state.frameworks.get_mut(framework_id) else { return };
        if framework.terminating {
            framework.tasks.retain(|_, entry| entry.executor_id != *executor_id);
            return;
        }
        let tasks = framework.tasks.iter().filter(|(_, entry)| entry.executor_id == *executor_id && !entry.is_over());
        let tasks: Vec<TaskId> = tasks.map(|(task_id, _)| task_id.clone()).collect();
        for task_id in tasks {
            let key = (framework_id.clone(), task_id);
            let _span = task_span!("status_update", self, key);
            if let Some(status) = saved.take_if(|status| status.task_id == key.1 && status.state.is_terminal()) {
                self.accept(&key, status, ctx);
            }
            // This has no effect after the saved status.
            self.report(&key, verdict.state, verdict.reason, &verdict.message, ctx);
        }
    }

    pub(super) fn on_not_registered(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let config = &self.args.config;
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        let (state, reason, verb, timeout) = match executor.phase() {
            Phase::Registering => (
                TaskState::Failed,
                Reason::ExecutorRegistrationTimeout,
                "register",
                config.flags.executor_registration_timeout,
            ),
            Phase::Reconnecting => (
                TaskState::Gone,
                Reason::ExecutorReregistrationTimeout,
                "reregister",
                config.recovery.executor_reregistration_timeout,
            ),
            _ => return,
        };
        let message = format!("Executor did not {verb} within {}", display_duration(timeout));
        executor.verdict.get_or_insert(Verdict { state, reason, message });
        self.destroy(container_id, ctx);
    }

    /// Ends a container without asking its executor.
    pub(super) fn destroy(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        if executor.phase() == Phase::Terminated {
            return;
        }
        executor.enter(Phase::Terminating);
        executor.destroying = true;
        if let Some(position) = self.launches.waiting.iter().position(|waiting| waiting == container_id) {
            self.launches.waiting.remove(position);
            return self.on_ended(container_id, Ok(Ended::default()), ctx);
        }
        self.containerizer.post(containerizer::Message::Destroy(container_id.clone()), ctx);
    }
}

#[cfg(test)]
mod tests {
    use mesos_protocol::ids::AgentId;

    use super::*;

    fn task(command: &str) -> TaskInfo {
        let draft = TaskInfo::command(command).cpus(1).kill_grace(secs(9));
        draft.on(AgentId::new("a").unwrap(), TaskId::new("t").unwrap())
    }

    #[test]
    fn a_command_gets_an_executor_of_its_own_name() {
        let framework_id = FrameworkId::new("c-0001").unwrap();
        let executor = command_executor(&framework_id, &task("echo hello world"), secs(5));
        assert_eq!(executor.name.unwrap(), "Command Executor (Task: t) (Command: sh -c 'echo hello w...')");
        assert_eq!((executor.executor_id.as_str(), executor.source.as_deref()), ("t", Some("t")));
        assert_eq!(executor.resources.to_string(), "cpus:0.1; mem:32");
        assert_eq!(executor.shutdown_grace_period, Some(secs(11)));
    }

    #[test]
    fn a_task_runs_as_its_own_user_else_as_its_frameworks() {
        let framework = FrameworkInfo::named("f").user("www");
        let mut own = task("true");
        assert_eq!(user(true, &own, &framework).as_deref(), Some("www"));
        own.command = own.command.map(|command| command.user("db"));
        assert_eq!(user(true, &own, &framework).as_deref(), Some("db"));
        assert_eq!(user(false, &own, &framework), None);
        assert_eq!(user(true, &task("true"), &FrameworkInfo::named("f")), None);
    }

    #[test]
    fn tasks_are_told_why_their_executor_ended() {
        let killed = Ended { status: Some(9), ..Ended::default() };
        let own = verdict(None, &killed);
        assert_eq!((own.state, own.reason), (TaskState::Failed, Reason::ExecutorTerminated));
        assert_eq!(own.message, "Executor terminated: it terminated with signal Killed");
        assert_eq!(verdict(None, &Ended::default()).message, "Executor terminated");
        let decided = Verdict { state: TaskState::Failed, reason: Reason::ContainerLaunchFailed, message: "a".into() };
        assert_eq!(verdict(Some(decided.clone()), &killed), decided);
        let more = Ended { message: Some("b".into()), ..killed };
        assert_eq!(verdict(Some(decided), &more).message, "a; b");
    }
}
