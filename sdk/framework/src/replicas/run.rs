//! The stored record of a replica's task, and its states.

use std::time::Duration;

use mesos_protocol::{
    checks::CheckStatus,
    ids::TaskId,
    status::{TaskState, TaskStatus},
    task::TaskInfo,
};
use serde::{Deserialize, Serialize};

use super::Site;
use crate::Step;

/// What a task can do. The [module's documentation](super) has the diagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunState {
    /// Its command does not run.
    Launched,
    /// Its command runs, but it is unhealthy, fails its check, or lacks the framework's approval.
    Unready,
    Up {
        since: Duration,
    },
    /// Its agent is unreachable, and it is [kept](super::Policy::keeps_unreachable).
    Unreachable,
    /// It has been killed, and has not ended yet.
    Stopping,
}

/// An active task of a replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Run {
    /// The task's id.
    pub task: TaskId,
    /// The version that it was launched from.
    pub version: u64,
    /// Whatever the framework needs to tell whether the task is [stale](super::Replicas::review).
    pub configuration: String,
    /// Where it runs.
    pub site: Site,
    // The next three fields are the latest reports about the task. `state` says what they mean together.
    /// Its command has started.
    pub is_running: bool,
    is_healthy: bool,
    passes_check: bool,
    /// Since when all three have been true.
    up_since: Option<Duration>,
    has_been_up: bool,
    /// The reports above are then the last ones before that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_unreachable: bool,
    /// It has been killed.
    #[serde(skip)]
    pub is_stopping: bool,
    #[serde(skip)]
    pub(super) is_stale: bool,
}

impl Run {
    pub(super) fn new(info: &TaskInfo, version: u64, configuration: String, site: Site) -> Run {
        Run {
            is_healthy: info.health_check.is_none(),
            passes_check: info.check.is_none(),
            ..Run::without_checks(info.task_id.clone(), version, configuration, site)
        }
    }

    /// A task of which only its last status is known.
    pub(super) fn found(status: &TaskStatus, version: u64, configuration: String, site: Site, now: Duration) -> Run {
        let mut run = Run::without_checks(status.task_id.clone(), version, configuration, site);
        run.on_status(status, now);
        run
    }

    fn without_checks(task: TaskId, version: u64, configuration: String, site: Site) -> Run {
        Run {
            task,
            version,
            configuration,
            site,
            is_running: false,
            is_healthy: true,
            passes_check: true,
            up_since: None,
            has_been_up: false,
            is_unreachable: false,
            is_stopping: false,
            is_stale: false,
        }
    }

    /// Keeps a new task from being up until [`on_approved`](Self::on_approved).
    pub(super) fn require_approval(&mut self) {
        self.passes_check = false;
    }

    pub(super) fn state(&self) -> RunState {
        if self.is_stopping {
            return RunState::Stopping;
        }
        match self.up_since {
            _ if self.is_unreachable => RunState::Unreachable,
            Some(since) => RunState::Up { since },
            None if self.is_running => RunState::Unready,
            None => RunState::Launched,
        }
    }

    /// Whether it runs, passes its checks and has not been killed.
    pub fn is_up(&self) -> bool {
        matches!(self.state(), RunState::Up { .. })
    }

    /// Whether it is up, or was up when its agent became unreachable.
    pub(super) fn may_serve(&self) -> bool {
        !self.is_stopping && self.up_since.is_some()
    }

    /// Whether it has ever been up, whatever its state is now.
    pub(super) fn has_been_up(&self) -> bool {
        self.has_been_up
    }

    /// Any state → `Stopping`.
    pub(super) fn stop(&mut self, step: &mut Step) {
        if self.state() != RunState::Stopping {
            self.is_stopping = true;
            step.kill(&self.task);
            // The master does not answer that kill. Its reply to this request makes the task lost.
            if self.is_unreachable {
                step.reconcile(&self.task);
            }
        }
    }

    /// Moves between `Launched`, `Unready` and `Up`. Returns whether anything has changed. An update without the results of
    /// checks leaves those as they are.
    pub(super) fn on_status(&mut self, status: &TaskStatus, now: Duration) -> bool {
        let before = (self.is_running, self.is_healthy, self.passes_check);
        match status.state {
            TaskState::Running => self.is_running = true,
            TaskState::Killing => self.is_running = false,
            // The master's reply to a reconciliation can overtake an update that says STARTING.
            _ => {}
        }
        if let Some(is_healthy) = status.healthy {
            self.is_healthy = is_healthy;
        }
        if let Some(result) = &status.check_status {
            self.passes_check = matches!(
                result,
                CheckStatus::Command(Some(0)) | CheckStatus::Http(Some(200..400)) | CheckStatus::Tcp(Some(true))
            );
        }
        self.update_up_since(now);
        before != (self.is_running, self.is_healthy, self.passes_check)
    }

    /// `Unready` → `Up`, if the task is healthy.
    pub(super) fn on_approved(&mut self, now: Duration) {
        self.passes_check = true;
        self.update_up_since(now);
    }

    fn update_up_since(&mut self, now: Duration) {
        if self.is_running && self.is_healthy && self.passes_check {
            self.up_since.get_or_insert(now);
            self.has_been_up = true;
        } else {
            self.up_since = None;
        }
    }
}
