//! The lifecycle of the executor's one task.

use std::process::ExitStatus;

use libprocess::prelude::*;
use mesos_protocol::{
    container::Secret,
    framework::{FrameworkCapability, FrameworkInfo},
    ids::TaskId,
    status::{Reason, TaskState},
    task::{CommandInfo, KillPolicy, TaskInfo, VariableValue},
};

use super::{COMPLETION, Executor, GRACE, Message};
use crate::{
    exit::{Circumstances, conclude, exit_code},
    kill_mode,
    kill_policy::{self, Kill},
    runner::{Started, TaskCommand},
    session::ABANDONED,
};

/// Interval for checking whether all processes have exited during the grace period.
const POLL_INTERVAL: std::time::Duration = millis(20);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Its command is about to run.
    Launching,
    /// Its command runs.
    Running,
    /// The main process exited with this result, and the remaining ones are being killed.
    Ending(Result<ExitStatus, String>),
    /// All processes have exited, and the final update is generated.
    Over,
}

/// The one task of an executor.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) info: TaskInfo,
    pub(super) phase: Phase,
    pub(super) main_pid: Option<i32>,
    pub(super) exit_code: Option<i32>,
    /// Whether the framework accepts `TASK_KILLING`.
    hears_killing: bool,
    kill: Option<Kill>,
    timed_out: bool,
    /// It was killed because the recovery timeout expired.
    abandoned: bool,
}

impl Task {
    pub(super) fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }
}

impl Executor {
    pub(super) fn on_launch(
        &mut self,
        info: TaskInfo,
        framework: &FrameworkInfo,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        let task_id = info.task_id.clone();
        match &self.task {
            // A duplicate launch: the agent has not seen an update yet.
            Some(task) if task.info.task_id == task_id => return Ok(()),
            Some(_) => {
                let why = "Attempted to run multiple tasks using a \"command\" executor".to_owned();
                self.report(task_id, TaskState::Failed, None, Some(why), ctx);
                return Ok(());
            }
            None => {}
        }
        let Some(command) = info.command.clone() else {
            return Err(Exit::failed(format!("the task {task_id} has no command to run")));
        };
        let mut environment = task_environment(&self.environment, &command, &info);
        let checks_kill_mode = command.value.as_ref().is_some_and(|script| script.contains(kill_mode::VARIABLE));
        if checks_kill_mode && kill_mode::is_main(&info) && self.runner.can_terminate_main() {
            environment.push((kill_mode::VARIABLE.to_owned(), kill_mode::MAIN.to_owned()));
        }
        self.runner.prepare(&info);
        self.session.unacknowledged_tasks.insert(task_id.clone());
        let hears_killing = framework.has(FrameworkCapability::TaskKillingState);
        self.task = Some(Task {
            info,
            phase: Phase::Launching,
            main_pid: None,
            exit_code: None,
            hears_killing,
            kill: None,
            timed_out: false,
            abandoned: false,
        });
        self.report(task_id, TaskState::Starting, None, None, ctx);
        let command = TaskCommand { command, environment, sandbox: self.sandbox.clone() };
        ctx.pipe(self.start_with_hook(command, ctx.node()), Message::Started);
        Ok(())
    }

    pub(super) fn on_started(&mut self, outcome: Result<Started, String>, ctx: &mut Context<Self>) {
        let Some(task) = self.task.as_mut() else { return };
        let task_id = task.info.task_id.clone();
        match outcome {
            Ok(started) => {
                task.phase = Phase::Running;
                task.main_pid = started.pid;
                let kill = task.kill;
                if let Some(most) = task.info.max_completion_time.filter(|most| !most.is_zero()) {
                    ctx.after(most, COMPLETION, Message::TooLong);
                }
                ctx.pipe(started.ended, Message::Ended);
                self.report(task_id, TaskState::Running, None, None, ctx);
                if let Some(kill) = kill {
                    ctx.pipe(self.terminate_after_hook(ctx.node()), |()| Message::Done);
                    // The grace period may have expired before there was a process to kill.
                    ctx.after(kill.left(ctx.clock().now()), GRACE, Message::GraceOver);
                } else {
                    self.start_checks(ctx);
                }
            }
            Err(why) => {
                let message = format!("Failed to launch the command: {why}");
                self.finish(TaskState::Failed, None, message, ctx);
            }
        }
    }

    pub(super) fn on_tidy(&mut self, ctx: &mut Context<Self>) {
        ctx.pipe(self.runner.tidy(), |()| Message::Done);
        let Some(task) = self.task.as_ref().filter(|task| task.phase == Phase::Running && task.kill.is_none()) else {
            return;
        };
        if let Some(warning) = self.runner.take_warning() {
            self.report(task.info.task_id.clone(), TaskState::Running, None, Some(warning), ctx);
        }
    }

    pub(super) fn on_ended(&mut self, outcome: Result<ExitStatus, String>, ctx: &mut Context<Self>) {
        let Some(task) = self.task.as_mut() else { return };
        task.exit_code = outcome.as_ref().ok().and_then(|status| exit_code(*status));
        task.phase = Phase::Ending(outcome);
        ctx.cancel(COMPLETION);
        self.checks.stop();
        self.runs.clear();
        // A shell dies of SIGTERM at once, but its children get the whole grace period.
        let in_grace = task.kill.is_some_and(|kill| !kill.left(ctx.clock().now()).is_zero());
        let (runner, node) = (self.runner.clone(), ctx.node());
        let gone = async move {
            while in_grace && runner.has_processes().await {
                node.sleep(POLL_INTERVAL).await;
            }
            runner.kill().await;
        };
        ctx.pipe(gone, |()| Message::Gone);
    }

    pub(super) fn on_grace_over(&mut self, ctx: &mut Context<Self>) {
        ctx.pipe(self.runner.kill(), |()| Message::Gone);
    }

    /// The recovery timeout has expired: kills the task, then exits.
    pub(super) fn abandon(&mut self, ctx: &mut Context<Self>) {
        self.abandoned = true;
        let Some(task) = self.task.as_mut().filter(|task| !task.is_over()) else { return ctx.exit(Exit::failed(ABANDONED)) };
        task.abandoned |= task.kill.is_none() && matches!(task.phase, Phase::Launching | Phase::Running);
        self.on_shutdown(ctx);
    }

    pub(super) fn on_gone(&mut self, ctx: &mut Context<Self>) {
        let Some(task) = self.task.as_ref() else { return };
        let Phase::Ending(outcome) = &task.phase else { return };
        if task.abandoned {
            let message = format!("Task killed because {ABANDONED}");
            return self.finish(TaskState::Gone, Some(Reason::ExecutorReregistrationTimeout), message, ctx);
        }
        let circumstances = Circumstances { timed_out: task.timed_out, killed: task.kill.is_some() };
        let subject = self.runner.exit_subject();
        let (state, reason, message) = match (conclude(subject, outcome, circumstances), self.runner.output_error()) {
            // The task wrote to a pipe, so it could not see the error itself.
            ((TaskState::Finished, ..), Some(error)) => {
                (TaskState::Failed, None, format!("{subject} succeeded, but its output is incomplete: {error}"))
            }
            (concluded, _) => concluded,
        };
        self.finish(state, reason, message, ctx);
    }

    pub(super) fn on_kill(&mut self, task_id: &TaskId, policy: Option<KillPolicy>, ctx: &mut Context<Self>) {
        let Some(task) = self.task.as_ref().filter(|task| task.info.task_id == *task_id) else {
            // Its launch was lost while the agent was silent. Both come again, in their order.
            return tracing::info!(task = %task_id, "ignoring a kill for a task that was not launched");
        };
        let grace = kill_policy::grace(policy, task.info.kill_policy.or(self.runner.kill_policy()));
        self.kill(grace, ctx);
    }

    pub(super) fn on_shutdown(&mut self, ctx: &mut Context<Self>) {
        // A restarted agent that refuses the registration will not take the terminal update.
        let refused = !self.session.registered && self.session.recovery_timeout.is_some();
        if self.task.as_ref().is_none_or(|task| refused && task.is_over()) {
            return ctx.exit(Exit::Normal);
        }
        self.kill(self.shutdown_grace_period.saturating_sub(kill_policy::SHUTDOWN_RESERVE), ctx);
    }

    pub(super) fn on_too_long(&mut self, ctx: &mut Context<Self>) {
        let Some(task) = self.task.as_mut() else { return };
        // A task that is already being killed does not time out.
        if task.phase == Phase::Running && task.kill.is_none() {
            task.timed_out = true;
            self.checks.stop();
            ctx.pipe(self.runner.kill(), |()| Message::Done);
        }
    }

    /// Signals the task to stop, and kills it after the grace period.
    fn kill(&mut self, grace: std::time::Duration, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        let Some(task) = self.task.as_mut() else { return };
        if task.is_over() {
            return;
        }
        if let Some(kill) = task.kill.as_mut() {
            if let Some(left) = kill.again(now, grace) {
                ctx.after(left, GRACE, Message::GraceOver);
            }
            return;
        }
        if !matches!(task.phase, Phase::Launching | Phase::Running) {
            return;
        }
        task.kill = Some(Kill::begin(now, grace));
        self.checks.stop();
        let running = task.phase == Phase::Running;
        let killing = task.hears_killing.then(|| task.info.task_id.clone());
        if let Some(task_id) = killing {
            self.report(task_id, TaskState::Killing, None, None, ctx);
        }
        if running {
            ctx.pipe(self.terminate_after_hook(ctx.node()), |()| Message::Done);
        }
        ctx.after(grace, GRACE, Message::GraceOver);
    }

    /// Reports the task's terminal state.
    fn finish(&mut self, state: TaskState, reason: Option<Reason>, message: String, ctx: &mut Context<Self>) {
        let Some(task) = self.task.as_mut() else { return };
        task.phase = Phase::Over;
        ctx.cancel(GRACE);
        let task_id = task.info.task_id.clone();
        self.report(task_id, state, reason, Some(message), ctx);
        self.expect_last(ctx);
        if self.abandoned {
            ctx.exit(Exit::failed(ABANDONED));
        }
    }
}

/// A task's environment: the executor's, then its allocation role, then its command's variables.
pub(crate) fn task_environment(
    executor: &[(String, String)],
    command: &CommandInfo,
    task: &TaskInfo,
) -> Vec<(String, String)> {
    let mut environment: std::collections::BTreeMap<String, String> = executor.iter().cloned().collect();
    if let Some(role) = task.resources.iter().next().and_then(|resource| resource.allocated_to()) {
        environment.insert("MESOS_ALLOCATION_ROLE".into(), role.to_string());
    }
    for variable in &command.environment {
        let value = match &variable.value {
            VariableValue::Plain(value) => value.clone(),
            VariableValue::Secret(Secret::Value(value)) => String::from_utf8_lossy(value).into_owned(),
            // An unresolved secret leaves the variable's previous value.
            VariableValue::Secret(Secret::Reference { .. }) => continue,
        };
        environment.insert(variable.name.clone(), value);
    }
    environment.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use mesos_protocol::{
        ids::AgentId,
        roles::Role,
        task::{TaskDraft, Variable},
    };

    use super::*;

    #[test]
    fn the_commands_variables_win_and_unresolved_secrets_do_not() {
        let mut command = CommandInfo::shell("env").env("A", "task").env("B", "1");
        let hidden = Secret::Reference { name: "vault".into(), key: None };
        command.environment.push(Variable { name: "C".into(), value: VariableValue::Secret(hidden) });
        let mut task = TaskDraft::new(command.clone()).cpus(1).on(AgentId::new("a").unwrap(), TaskId::new("t").unwrap());
        task.resources.allocate(&Role::new("eng").unwrap());
        let own = [("A".to_owned(), "executor".to_owned()), ("C".to_owned(), "kept".to_owned())];
        let pairs = [("A", "task"), ("B", "1"), ("C", "kept"), ("MESOS_ALLOCATION_ROLE", "eng")];
        let expected: Vec<_> = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        assert_eq!(task_environment(&own, &command, &task), expected);
    }
}
