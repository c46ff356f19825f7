//! Ends a task: HTTP shutdown requests, SIGTERM, the final processes, SIGKILL, and then the terminal update.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use libprocess::prelude::*;
use mesos_protocol::{
    framework::{FrameworkCapability, FrameworkInfo},
    status::{TaskState, TaskStatus},
};

use super::{
    Method,
    description::Lifecycle,
    executor::{Message, Phase, Task, ThermosExecutor},
    plan::Stage,
};

pub(super) const REQUEST_TIMEOUT: Duration = secs(1);

/// Interval for checking whether all processes have exited after SIGTERM.
const POLL_INTERVAL: Duration = millis(50);

const ESCALATE: &str = "escalate";
const DEADLINE: &str = "deadline";

pub(super) struct ShutdownRequest {
    port: u16,
    path: String,
    /// The time that a task gets to exit, if it replies.
    wait: Duration,
}

impl ShutdownRequest {
    /// There are none if the task lacks the lifecycle's port.
    pub(super) fn all(lifecycle: &Lifecycle, ports: &BTreeMap<String, u16>) -> VecDeque<ShutdownRequest> {
        let Some(http) = lifecycle.http.clone() else { return VecDeque::new() };
        let Some(&port) = ports.get(&http.port) else { return VecDeque::new() };
        VecDeque::from([
            ShutdownRequest { port, path: http.graceful_shutdown_endpoint, wait: http.graceful_shutdown_wait_secs },
            ShutdownRequest { port, path: http.shutdown_endpoint, wait: http.shutdown_wait_secs },
        ])
    }
}

impl Task {
    /// `grace` limits all remaining steps together. A task that is already stopping keeps its terminal state.
    pub(super) async fn kill(
        &mut self,
        grace: Option<Duration>,
        framework: &FrameworkInfo,
        ctx: &mut Context<ThermosExecutor>,
    ) -> Result<(), Exit> {
        if self.phase == Phase::Active {
            if framework.has(FrameworkCapability::TaskKillingState) {
                self.driver.report(&self.id, TaskState::Killing).await?;
            }
            self.stop(self.status(TaskState::Killed).message("Task killed on request"), ctx);
        }
        if let Some(grace) = grace {
            self.shorten_deadline(grace, ctx);
        }
        Ok(())
    }

    /// The regular processes have ended by themselves, or too many have failed.
    pub(super) fn on_complete(&mut self, has_succeeded: bool, ctx: &mut Context<ThermosExecutor>) {
        let (state, summary) =
            if has_succeeded { (TaskState::Finished, "Task finished") } else { (TaskState::Failed, "Task failed") };
        let message: Vec<_> = [summary.to_owned()].into_iter().chain(self.plan.failures(Stage::Regular)).collect();
        self.stop(self.status(state).message(message.join("; ")), ctx);
    }

    pub(super) fn stop(&mut self, end: TaskStatus, ctx: &mut Context<ThermosExecutor>) {
        self.host.log(&format!("stopping: {}", end.message.as_deref().unwrap_or_default()));
        self.end = Some(end);
        if let Some(probe) = self.probe.take() {
            probe.abort();
        }
        self.phase = Phase::Requesting;
        self.escalate(ctx);
    }

    /// Sends the next shutdown request, or SIGTERM after the last.
    pub(super) fn escalate(&mut self, ctx: &mut Context<ThermosExecutor>) {
        if self.phase != Phase::Requesting {
            return;
        }
        match self.requests.pop_front().filter(|_| self.plan.is_busy()) {
            Some(ShutdownRequest { port, path, wait }) => {
                self.host.log(&format!("sending POST {path} to port {port}"));
                let reply = self.host.request(Method::POST, port, &path, REQUEST_TIMEOUT);
                ctx.pipe(reply, move |reply| Message::Requested(if reply.is_ok() { wait } else { Duration::ZERO }));
            }
            None => self.terminate(ctx),
        }
    }

    pub(super) fn on_requested(&self, wait: Duration, ctx: &mut Context<ThermosExecutor>) {
        ctx.after(wait, ESCALATE, Message::Escalate);
    }

    /// From here on, the regular and the final processes share `finalization_wait`.
    pub(super) fn terminate(&mut self, ctx: &mut Context<ThermosExecutor>) {
        self.phase = Phase::Terminating;
        self.shorten_deadline(self.description.job.task.finalization_wait, ctx);
        let (host, node) = (self.host.clone(), ctx.node());
        let terminated = async move {
            host.terminate().await;
            while host.has_processes().await {
                node.sleep(POLL_INTERVAL).await;
            }
            // Nothing is left to kill, but this completes the logs, which a final process may read.
            host.kill().await;
        };
        ctx.pipe(terminated, |()| Message::Terminated);
    }

    fn shorten_deadline(&mut self, grace: Duration, ctx: &mut Context<ThermosExecutor>) {
        let now = ctx.clock().now();
        // No step outlasts the shutdown time, and the limit keeps a huge grace period from overflowing the clock.
        let grace = grace.min(self.description.shutdown_time());
        if self.deadline.is_none_or(|deadline| now + grace < deadline) {
            self.deadline = Some(now + grace);
            ctx.after(grace, DEADLINE, Message::Deadline);
        }
    }

    pub(super) fn on_terminated(&mut self) {
        if self.phase == Phase::Terminating {
            self.phase = Phase::Finalizing;
        }
    }

    pub(super) fn on_deadline(&mut self, ctx: &mut Context<ThermosExecutor>) {
        if self.phase == Phase::Killing {
            return;
        }
        if self.plan.is_busy() {
            self.add_to_message("processes were killed at the end of the grace period");
        }
        if self.plan.outcome(Stage::Final).is_none() {
            self.add_to_message("the final processes did not complete in time");
        }
        self.kill_the_rest(ctx);
    }

    pub(super) fn kill_the_rest(&mut self, ctx: &mut Context<ThermosExecutor>) {
        self.phase = Phase::Killing;
        ctx.pipe(self.host.kill(), |()| Message::Gone);
    }

    pub(super) async fn on_gone(&mut self, ctx: &mut Context<ThermosExecutor>) -> Result<(), Exit> {
        for failure in self.plan.failures(Stage::Final).collect::<Vec<_>>() {
            self.add_to_message(&format!("final {failure}"));
        }
        let output_error = self.host.output_error();
        if let Some(error) = &output_error {
            self.add_to_message(&format!("its output is incomplete: {error}"));
        }
        let mut end = self.end.take().ok_or_else(|| Exit::failed("the task has ended without a state"))?;
        // The processes wrote to pipes, so they could not see the error themselves.
        if output_error.is_some() && end.state == TaskState::Finished {
            end.state = TaskState::Failed;
        }
        self.driver.update(end).await?;
        ctx.exit(Exit::Normal);
        Ok(())
    }

    fn add_to_message(&mut self, text: &str) {
        if let Some(message) = self.end.as_mut().and_then(|end| end.message.as_mut()) {
            *message = format!("{message}; {text}");
        }
    }
}
