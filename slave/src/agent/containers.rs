//! Launch and termination of executor containers, and the resulting task updates.

use std::time::Duration;

use libprocess::{Outbox, prelude::*, wire::Answer};
use mesos_containerizer::{
    ContainerConfig, Credential, Ended, LaunchError, Order, Restrictions, Sandbox, actors::Command, launcher::Launched,
};
use mesos_protocol::{
    executor::{ExecutorInfo, ExecutorKind},
    ids::{ContainerId, ExecutorId, FrameworkId, TaskId},
    labels::TaskLabel,
    messages::{executors::RunId, master_agent::ToMaster, task_nodes::CREDENTIAL_VARIABLE},
    resources::Resources,
    status::{Reason, TaskState, TaskStatus},
    units::display_duration,
};

use super::{Agent, Message, To, spec};
use crate::{
    checkpoint::Event,
    credential,
    environment::{self, Whose},
    state::{Phase, Verdict, labelled_executor},
};

/// Capacity of an executor's outbox. Launches and kills beyond it are sent later.
const TO_EXECUTOR_MAX: usize = 4096;

/// Delay before asking again for a container whose actor has failed.
const REATTACH_DELAY: Duration = millis(200);

/// The end of a container, to be waited for once it runs.
pub(crate) struct Over(Answer<Ended>);

impl std::fmt::Debug for Over {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Over")
    }
}

/// The status for the non-terminal tasks of a terminated executor.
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
    /// Adds a new or recovered executor to the state.
    pub(super) fn add_executor(
        &mut self,
        framework_id: &FrameworkId,
        info: ExecutorInfo,
        run: Option<RunId>,
        container_id: ContainerId,
        checkpointed: bool,
        ctx: &mut Context<Self>,
    ) {
        let flags = &self.args.config.flags;
        let Some(agent_id) = self.membership.agent_id.clone() else { return };
        let Some(framework) = self.state.frameworks.get_mut(framework_id) else { return };
        let executor_id = info.executor_id.clone();
        let sandbox = Sandbox {
            work_dir: self.args.work_dir.clone(),
            agent_id: agent_id.clone(),
            framework_id: framework_id.clone(),
            executor_id: executor_id.clone(),
            container_id: container_id.clone(),
        };
        let directory = sandbox.path();
        let agent = ctx.node().address();
        let labelled_type = labelled_executor(&info, run.as_ref()).map(|(_, name)| name);
        let executor_type = match info.kind {
            Some(ExecutorKind::Default) => Some("DEFAULT"),
            _ => labelled_type,
        };
        let mut environment = environment::of_executor(
            Whose {
                framework_id,
                executor_id: &executor_id,
                container_id: &container_id,
                agent_id: &agent_id,
                agent,
                sandbox: &directory,
                executor_type,
                recovery_timeout: checkpointed.then_some(self.args.config.recovery.recovery_timeout),
                shutdown_grace_period: info.shutdown_grace_period.unwrap_or(flags.executor_shutdown_grace_period),
            },
            flags.executor_environment_variables.as_ref(),
        );
        let is_custom = run.is_some() && info.command.is_some() && labelled_type.is_none();
        // An image has its own library.
        let container = info.container.as_deref().or(self.args.config.default_container_info.as_ref());
        let has_image = container.is_some_and(|container| container.image.is_some() || container.docker.is_some());
        if is_custom && !has_image {
            environment::add_java_library(&mut environment);
        }
        let is_in_group = info.labels.get(TaskLabel::Group.key()).is_some();
        if (is_custom || is_in_group)
            && let Some(credential) = credential::issue_for_nodes(&ctx.node(), &container_id)
        {
            environment.push((CREDENTIAL_VARIABLE.to_owned(), credential));
        }
        // Built-in executors have a certificate instead.
        if let Some(tokens) = &mesos_http::security::Security::of(&ctx.node()).executor_tokens
            && is_custom
        {
            let token = tokens.issue(framework_id, &executor_id, &container_id);
            environment.push(("MESOS_EXECUTOR_AUTHENTICATION_TOKEN".to_owned(), token));
        }
        let config = ContainerConfig {
            framework_id: framework_id.clone(),
            executor_id: executor_id.clone(),
            container_id: container_id.clone(),
            agent_id,
            agent,
            sandbox,
            user: spec::user(flags.switch_user, info.command.as_ref(), &framework.info),
            environment,
            credential: Credential::default(),
        };
        let to = To::Executor(container_id.clone());
        let outbox = Outbox::new(TO_EXECUTOR_MAX, move |notice| Message::CapacityNotice(to.clone(), notice));
        framework.add_executor(info, run, config, outbox);
        self.state.containers.insert(container_id, (framework_id.clone(), executor_id));
    }

    /// Starts a container, or attaches to it if the containerizer has it already.
    pub(super) fn launch_container(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let Some(mut spec) = spec::of_container(&self.state, container_id) else { return };
        if spec.container.is_none() {
            spec.container.clone_from(&self.args.config.default_container_info);
        }
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        let mut config = ContainerConfig::clone(&executor.config);
        if executor.phase() == Phase::Registering && executor.run.is_some() {
            executor.applied.get_or_insert_with(|| (spec.resources.clone(), spec.limits.clone()));
        }
        if executor.phase() != Phase::Reconnecting {
            config.credential = credential::issue(&ctx.node(), &config.executor_id, container_id);
        }
        let (launched, runs) = Reply::pair();
        let (ended, over) = Reply::pair();
        let policy = mesos_access::security::Security::of(&ctx.node()).policy();
        let restrictions = Restrictions { forbids_root: policy.forbids_root };
        self.containerizer
            .post(Command::launch(Order::executor(config, spec).restricted(restrictions), launched, ended), ctx);
        if executor.destroying {
            self.containerizer.post(Command::destroy(container_id.clone()), ctx);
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
            Err(error) => return self.on_ended(container_id, Err(error), ctx),
        };
        self.fail_launch(container_id, &error, ctx);
    }

    pub(super) fn fail_launch(&mut self, container_id: &ContainerId, error: &str, ctx: &mut Context<Self>) {
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        self.metrics.container_launch_errors.increment();
        tracing::warn!(container = %container_id, error, "cannot launch a container");
        let message = format!("Failed to launch container: {error}");
        // An earlier verdict, such as a kill, takes precedence.
        executor.verdict.get_or_insert(Verdict { state: TaskState::Failed, reason: Reason::ContainerLaunchFailed, message });
        self.on_ended(container_id, Ok(Ended::default()), ctx);
    }

    /// Handles a terminated container, and terminates its remaining tasks.
    pub(super) fn on_ended(
        &mut self,
        container_id: &ContainerId,
        outcome: Result<Ended, AskError>,
        ctx: &mut Context<Self>,
    ) {
        let Some(executor) = self.state.executor_mut(container_id) else { return };
        let Ok(ended) = outcome else {
            // Only an actor of the containerizer has failed.
            return ctx.after(REATTACH_DELAY, ("reattach", container_id), Message::Reattach(container_id.clone()));
        };
        crate::task_nodes::container_ended(&ctx.node(), container_id);
        self.launches.starting.remove(container_id);
        ctx.cancel(("registration", container_id));
        ctx.cancel(("shutdown", container_id));
        tracing::info!(container = %container_id, ?ended, "a container ended");
        executor.enter(Phase::Terminated);
        if let Some(stream) = executor.outbox.receiver().filter(|_| executor.http) {
            ctx.finish_child(stream);
        }
        executor.outbox.set_receiver(None);
        let outcome = self.args.host.actors.outcome(container_id).unwrap_or_default();
        let (verdict, limitation) = match outcome.limitation {
            Some(limit) => {
                (Verdict { state: TaskState::Failed, reason: limit.reason, message: limit.message }, Some(limit.resources))
            }
            None => (verdict(executor.verdict.take(), &ended), None),
        };
        self.metrics.executors_terminated.increment();
        let saved = outcome.saved_status.map(|status| *status).filter(|_| limitation.is_none());
        let Sandbox { agent_id, framework_id, executor_id, .. } = executor.config.sandbox.clone();
        if let Some(run) = executor.run.clone() {
            if executor.checkpointed {
                self.commits.next.events.push(Event::ExecutorExited(container_id.clone()));
            }
            self.report_if_exited(run, ended.status, ctx);
        } else if let Some(status) = ended.status.filter(|status| *status != 0 && !ended.destroyed) {
            let (framework_id, executor_id) = (framework_id.clone(), executor_id.clone());
            if self.state.frameworks.get(&framework_id).is_some_and(|framework| framework.runs_tasks_in(&executor_id)) {
                self.master.post(ToMaster::ExecutorExited { agent_id, framework_id, executor_id, status }, ctx);
            }
        }
        self.account(crate::usage::Event::Ended(container_id.clone(), outcome.usage), ctx);
        self.end_tasks(&framework_id, &executor_id, &verdict, limitation, saved, ctx);
        self.tidy(&framework_id);
    }

    pub(super) fn tidy(&mut self, framework_id: &FrameworkId) {
        self.state.tidy(framework_id, |sandbox| self.args.host.actors.release(&sandbox.container_id));
    }

    fn end_tasks(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        verdict: &Verdict,
        limitation: Option<Resources>,
        mut saved: Option<TaskStatus>,
        ctx: &mut Context<Self>,
    ) {
        let Some(framework) = self.state.frameworks.get_mut(framework_id) else { return };
        if framework.terminating {
            return self.complete_removed_tasks(framework_id, |entry| entry.executor_id == *executor_id, ctx);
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
            let status = self.own_status(&key.1, verdict.state, verdict.reason, &verdict.message, ctx);
            self.accept(&key, TaskStatus { limitation: limitation.clone(), ..status }, ctx);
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

    /// Destroys a container without a graceful executor shutdown.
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
        self.containerizer.post(Command::destroy(container_id.clone()), ctx);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
