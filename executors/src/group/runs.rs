//! Decides when a task with a [`Lifecycle`] runs again.

use std::time::Duration;

use libprocess::{
    backoff,
    time::{mins, secs},
};
use mesos_protocol::status::{TaskState, TaskStatus};

use crate::lifecycle::{End, Lifecycle, Report, Restart, Run};

const FIRST_DELAY: Duration = secs(1);
const MAX_DELAY: Duration = mins(5);
/// A run of this length resets the delay.
const STABLE_AFTER: Duration = mins(10);

pub(super) struct Runs {
    pub(super) lifecycle: Lifecycle,
    pub(super) report: Report,
    delay: Duration,
    has_been_running: bool,
}

impl Runs {
    pub(super) fn new(lifecycle: Lifecycle) -> Runs {
        let report = Report { is_pod: lifecycle.pod.is_some(), ..Report::default() };
        Runs { lifecycle, report, delay: Duration::ZERO, has_been_running: false }
    }

    /// Starts a run, and returns the one that is no longer reported.
    pub(super) fn begin(&mut self, container: &str) -> Option<Run> {
        let ended = self.report.current.replace(Run { container: container.to_owned(), ..Run::default() })?;
        if self.report.failed_pulls > 0 {
            return Some(ended);
        }
        self.report.restarts += 1;
        self.report.previous.replace(ended)
    }

    /// Notes whether the launch of the current run got its image.
    pub(super) fn count_pull(&mut self, has_failed: bool) {
        self.report.failed_pulls = if has_failed { self.report.failed_pulls + 1 } else { 0 };
    }

    /// Turns an update of the current run into one of the task. Returns the delay if another run follows.
    pub(super) fn on_update(&mut self, status: &mut TaskStatus, is_killing: bool, now: Duration) -> Option<Duration> {
        let run = self.report.current.as_mut()?;
        let mut delay = None;
        if status.state == TaskState::Running {
            run.started_at.get_or_insert(now);
            self.has_been_running = true;
        } else if status.state.is_terminal() {
            run.end = Some(End::of(status, now));
            // A health check has killed it. Only a kill from outside ends the task as killed.
            if status.state == TaskState::Killed && !is_killing {
                status.state = TaskState::Failed;
            }
            let restarts = match self.lifecycle.restart {
                _ if self.report.failed_pulls > 0 => true,
                Restart::Always => true,
                Restart::OnFailure => status.state != TaskState::Finished,
                Restart::Never => false,
            };
            if restarts && !is_killing {
                let was_stable = run.started_at.is_some_and(|start| now >= start + STABLE_AFTER);
                self.delay = if was_stable { FIRST_DELAY } else { backoff::doubled(self.delay, MAX_DELAY).max(FIRST_DELAY) };
                delay = Some(self.delay);
                status.state = TaskState::Starting;
                status.reason = None;
                status.limitation = None;
            }
        }
        // A task's state never goes back.
        if status.state == TaskState::Starting && self.has_been_running {
            status.state = TaskState::Running;
        }
        self.report.attach(status);
        delay
    }
}
