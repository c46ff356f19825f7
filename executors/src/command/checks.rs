//! Runs a task's health check and general check, and reports their results.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    pin::pin,
    process::ExitStatus,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::{AbortHandle, Either, abortable, select};
use libprocess::{os::process::describe_status, prelude::*};
use mesos_protocol::{
    checks::{CheckProbe, CheckStatus, HealthCheck, HealthProbe, IpProtocol},
    status::{Reason, TaskState, TaskStatus},
    task::TaskInfo,
    units::display_duration,
};

use super::{Executor, Message, task::task_environment};
use crate::{
    exit::exit_code,
    lifecycle::{Headers, Lifecycle},
    runner::{Boxed, TaskCommand},
};

/// Keeps an interval of zero from using a whole CPU.
const INTERVAL_MIN: Duration = millis(10);

/// Stands for no timeout, and for times too long to add to a clock.
pub(super) const FOREVER: Duration = secs(365 * 24 * 3600);

pub(crate) enum Outcome {
    Exited(ExitStatus),
    Responded(u16),
    Connected,
    Failed(io::Error),
    TimedOut(Duration),
    /// The runner cannot probe at the moment, which says nothing about the task.
    Skipped,
}

impl Outcome {
    /// Runs a probe, and cancels it at the timeout.
    pub(crate) async fn within(node: &Node, timeout: Duration, probe: impl Future<Output = io::Result<Outcome>>) -> Outcome {
        match select(pin!(probe), pin!(node.sleep(timeout))).await {
            Either::Left((Err(error), _)) if error.kind() == io::ErrorKind::Interrupted => Outcome::Skipped,
            Either::Left((result, _)) => result.unwrap_or_else(Outcome::Failed),
            Either::Right(_) => Outcome::TimedOut(timeout),
        }
    }

    pub(crate) fn failure(&self) -> Option<String> {
        match self {
            Outcome::Exited(status) => (!status.success()).then(|| format!("Command {}", describe_status(*status))),
            Outcome::Responded(200..400) | Outcome::Connected | Outcome::Skipped => None,
            Outcome::Responded(status) => Some(format!("HTTP status {status}")),
            Outcome::Failed(error) => Some(error.to_string()),
            Outcome::TimedOut(timeout) => Some(format!("timed out after {}", display_duration(*timeout))),
        }
    }

    fn check_status(&self, probe: &CheckProbe) -> CheckStatus {
        match (self, probe) {
            (Outcome::Exited(status), _) => CheckStatus::Command(exit_code(*status)),
            (Outcome::Responded(status), _) => CheckStatus::Http(Some(u32::from(*status))),
            (Outcome::Connected, _) => CheckStatus::Tcp(Some(true)),
            (Outcome::Failed(_), CheckProbe::Tcp { .. }) => CheckStatus::Tcp(Some(false)),
            _ => no_result(probe),
        }
    }
}

fn no_result(probe: &CheckProbe) -> CheckStatus {
    match probe {
        CheckProbe::Command(_) => CheckStatus::Command(None),
        CheckProbe::Http { .. } => CheckStatus::Http(None),
        CheckProbe::Tcp { .. } => CheckStatus::Tcp(None),
    }
}

fn as_health_probe(probe: &CheckProbe, lifecycle: &Lifecycle) -> HealthProbe {
    let scheme = lifecycle.check_scheme.clone();
    let protocol = IpProtocol::V4;
    match probe.clone() {
        CheckProbe::Command(command) => HealthProbe::Command(command),
        CheckProbe::Http { port, path } => HealthProbe::Http { protocol, scheme, port, path, statuses: Vec::new() },
        CheckProbe::Tcp { port } => HealthProbe::Tcp { protocol, port },
    }
}

fn loopback(protocol: IpProtocol, port: u16) -> SocketAddr {
    let ip: IpAddr = if protocol == IpProtocol::V6 { Ipv6Addr::LOCALHOST.into() } else { Ipv4Addr::LOCALHOST.into() };
    SocketAddr::new(ip, port)
}

/// A scheduled probe, which is cancelled when dropped. [`Message::Done`] announces its outcome.
struct Probe {
    outcome: Arc<OnceLock<Outcome>>,
    abort: AbortHandle,
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.abort.abort();
    }
}

#[derive(Default)]
pub(crate) struct Checks {
    health_probe: Option<Probe>,
    check_probe: Option<Probe>,
    /// Health check failures are ignored until this time, or until the first success.
    grace_ends: Duration,
    failures: u32,
    healthy: Option<bool>,
    /// The failure for which the task was killed.
    fatal: Option<String>,
    status: Option<CheckStatus>,
    /// Its startup check is removed once that has passed.
    lifecycle: Lifecycle,
    is_check_passing: bool,
    /// The results in a row that contradict `is_check_passing`.
    contrary_results: u32,
}

impl Checks {
    /// Counts a result of the check. Returns false while it is below its threshold.
    fn count_result(&mut self, has_passed: bool) -> bool {
        if has_passed != self.is_check_passing {
            self.contrary_results += 1;
            let threshold = if has_passed { self.lifecycle.check_successes } else { self.lifecycle.check_failures };
            if self.contrary_results < threshold {
                return false;
            }
        }
        self.is_check_passing = has_passed;
        self.contrary_results = 0;
        true
    }

    fn health_headers(&self) -> &Headers {
        if self.lifecycle.startup_check.is_some() { &self.lifecycle.startup_headers } else { &self.lifecycle.health_headers }
    }

    pub(super) fn stop(&mut self) {
        (self.health_probe, self.check_probe) = (None, None);
    }

    pub(crate) fn annotate(&self, task: &TaskInfo, status: &mut TaskStatus) {
        status.check_status = self.status.clone().or_else(|| task.check.as_ref().map(|check| no_result(&check.probe)));
        status.healthy = self.healthy.filter(|_| status.state == TaskState::Running || self.fatal.is_some());
        if let Some((message, failure)) = status.message.as_mut().zip(self.fatal.as_ref()) {
            *message = format!("{message}; {failure}");
        }
    }
}

impl Executor {
    pub(super) fn start_checks(&mut self, ctx: &mut Context<Self>) {
        let Some(task) = self.task.as_ref().map(|task| &task.info) else { return };
        self.checks.lifecycle = Lifecycle::of(task).ok().flatten().unwrap_or_default();
        match &self.checks.lifecycle.startup_check {
            Some(check) => {
                self.checks.health_probe = Some(self.schedule_health(task, check, check.delay, ctx));
            }
            None => self.start_regular_checks(ctx),
        }
    }

    fn start_regular_checks(&mut self, ctx: &mut Context<Self>) {
        let Some(task) = self.task.as_ref().map(|task| &task.info) else { return };
        if let Some(check) = &task.health_check {
            self.checks.grace_ends = ctx.clock().now().saturating_add(check.grace_period);
            self.checks.health_probe = Some(self.schedule_health(task, check, check.delay, ctx));
        }
        if let Some(check) = &task.check {
            self.checks.status = Some(no_result(&check.probe));
            self.checks.check_probe = Some(self.schedule(
                task,
                as_health_probe(&check.probe, &self.checks.lifecycle),
                &self.checks.lifecycle.check_headers,
                check.delay,
                check.timeout,
                ctx,
            ));
        }
    }

    /// The probe starts when the future is polled.
    pub(super) fn probe(
        &self,
        task: &TaskInfo,
        probe: HealthProbe,
        headers: Headers,
        timeout: Duration,
    ) -> Boxed<io::Result<Outcome>> {
        let runner = self.runner.clone();
        let sandbox = self.sandbox.clone();
        let mut environment = self.environment.clone();
        if let HealthProbe::Command(command) = &probe {
            for command in task.command.iter().chain([&**command]) {
                environment = task_environment(&environment, command, task);
            }
        }
        Box::pin(async move {
            match probe {
                HealthProbe::Command(command) => {
                    runner.check_command(TaskCommand { command: *command, environment, sandbox }).await.map(Outcome::Exited)
                }
                HealthProbe::Http { protocol, scheme, port, path, .. } => {
                    let (scheme, path) = (scheme.as_deref().unwrap_or("http"), path.as_deref().unwrap_or("/"));
                    let address = loopback(protocol, port);
                    let status = if headers.is_empty() {
                        runner.check_http(scheme, address, path, timeout)
                    } else {
                        runner.check_url(format!("{scheme}://{address}{path}"), headers, timeout)
                    };
                    status.await.map(Outcome::Responded)
                }
                HealthProbe::Tcp { protocol, port } => {
                    runner.check_tcp(loopback(protocol, port), timeout).await.map(|()| Outcome::Connected)
                }
            }
        })
    }

    fn schedule_health(&self, task: &TaskInfo, check: &HealthCheck, delay: Duration, ctx: &mut Context<Self>) -> Probe {
        self.schedule(task, check.probe.clone(), self.checks.health_headers(), delay, check.timeout, ctx)
    }

    fn schedule(
        &self,
        task: &TaskInfo,
        probe: HealthProbe,
        headers: &Headers,
        delay: Duration,
        timeout: Duration,
        ctx: &mut Context<Self>,
    ) -> Probe {
        let timeout = if timeout.is_zero() { FOREVER } else { timeout.min(FOREVER) };
        let node = ctx.node();
        let run = self.probe(task, probe, headers.clone(), timeout);
        let outcome = Arc::new(OnceLock::new());
        let (slot, task_runner) = (outcome.clone(), self.runner.clone());
        let (finished, abort) = abortable(async move {
            node.sleep(delay.clamp(INTERVAL_MIN, FOREVER)).await;
            let mut outcome = Outcome::within(&node, timeout, run).await;
            // A probe fails once its task has exited. That must not turn the exit into a kill.
            if outcome.failure().is_some() && task_runner.may_have_exited().await {
                outcome = Outcome::Skipped;
            }
            slot.get_or_init(|| outcome);
        });
        ctx.pipe(finished, |_| Message::Done);
        Probe { outcome, abort }
    }

    pub(super) fn on_probes_finished(&mut self, ctx: &mut Context<Self>) {
        let [check, health] = [&self.checks.check_probe, &self.checks.health_probe]
            .map(|probe| probe.as_ref().map(|probe| probe.outcome.clone()));
        let (check, health) = (check.as_deref().and_then(OnceLock::get), health.as_deref().and_then(OnceLock::get));
        let Some(task) = self.task.as_ref().filter(|_| check.or(health).is_some()).map(|task| task.info.clone()) else {
            return;
        };
        if let Some((outcome, check)) = check.zip(task.check.as_ref()) {
            self.checks.check_probe = Some(self.schedule(
                &task,
                as_health_probe(&check.probe, &self.checks.lifecycle),
                &self.checks.lifecycle.check_headers,
                check.interval,
                check.timeout,
                ctx,
            ));
            let status = Some(outcome.check_status(&check.probe));
            let counts = !matches!(outcome, Outcome::Skipped) && self.checks.count_result(outcome.failure().is_none());
            if counts && status != self.checks.status {
                self.checks.status = status;
                self.report(task.task_id.clone(), TaskState::Running, Some(Reason::TaskCheckStatusUpdated), None, ctx);
            }
        }
        let startup_check = self.checks.lifecycle.startup_check.clone();
        if let Some((outcome, check)) = health.zip(startup_check.as_ref().or(task.health_check.as_deref())) {
            self.checks.health_probe = Some(self.schedule_health(&task, check, check.interval, ctx));
            if !matches!(outcome, Outcome::Skipped) {
                self.on_health(&task, check, outcome.failure(), ctx);
            }
            if startup_check.is_some() && self.checks.healthy == Some(true) {
                self.checks.lifecycle.startup_check = None;
                self.checks.stop();
                self.start_regular_checks(ctx);
            }
        }
    }

    fn on_health(&mut self, task: &TaskInfo, check: &HealthCheck, failure: Option<String>, ctx: &mut Context<Self>) {
        let checks = &mut self.checks;
        match failure {
            None if checks.healthy == Some(true) => return,
            None => checks.failures = 0,
            Some(_) if checks.healthy.is_none() && ctx.clock().now() <= checks.grace_ends => return,
            Some(_) => checks.failures = checks.failures.saturating_add(1),
        }
        checks.healthy = Some(failure.is_none());
        let failure = failure.map(|cause| format!("Health check failed ({} in a row): {cause}", checks.failures));
        self.report(
            task.task_id.clone(),
            TaskState::Running,
            Some(Reason::TaskHealthCheckStatusUpdated),
            failure.clone(),
            ctx,
        );
        if failure.is_some() && self.checks.failures >= check.consecutive_failures {
            self.checks.fatal = failure;
            self.on_kill(&task.task_id, None, ctx);
        }
    }
}
