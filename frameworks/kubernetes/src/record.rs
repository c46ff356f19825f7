//! What is stored about a launched pod, until its Pod object and its tasks are gone. It has no variables or files.
//!
//! Format 2 has these keys, besides the library's. Format 1 lacks the last two, and is read as it is.
//!
//! | Key | Value |
//! |---|---|
//! | `pod/<namespace>/<name>/<uid>` | A [`Record`], as JSON |
//! | `node/<name>` | `null`, for each Node that the bridge has created |
//! | `subnet/<name>` | The first address of that Node's /24 for pods |
//! | `namespace/<name>` | The text of a mapping from `mesos kubernetes map` |

use std::{net::SocketAddr, time::Duration};

use mesos_executors::lifecycle::{End, Report};
use mesos_framework::prelude::*;
use mesos_protocol::{checks::CheckStatus, ids::ExecutorId};
use serde::{Deserialize, Serialize};

use crate::{quantity::Size, status::Problem};

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) agent: SocketAddr,
    pub(crate) executor: ExecutorId,
    pub(crate) launched_at: Duration,
    /// As Kubernetes counts them.
    pub(crate) requests: Size,
    pub(crate) ip: Option<String>,
    /// The init containers come first.
    pub(crate) containers: Vec<ContainerRecord>,
    /// Why the whole pod is ended, whatever its restart policy.
    pub(crate) failure: Option<Problem>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ContainerRecord {
    pub(crate) name: String,
    pub(crate) task: TaskId,
    pub(crate) image: String,
    pub(crate) limits: Size,
    pub(crate) report: Report,
    /// Its startup or liveness probe has passed in the current run.
    pub(crate) has_been_healthy: bool,
    pub(crate) passes_readiness: bool,
    pub(crate) result: Option<TaskResult>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) enum TaskResult {
    Succeeded,
    Failed,
    /// By a drain, by an operator, or because an init container has failed.
    Killed,
}

impl ContainerRecord {
    /// The name of its nested container, while that runs.
    pub(crate) fn running(&self) -> Option<&str> {
        let run = self.report.current.as_ref().filter(|run| run.started_at.is_some() && run.end.is_none())?;
        Some(&run.container)
    }
}

impl Record {
    /// Applies a status update. Returns what deserves an event.
    pub(crate) fn update(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, now: Duration) -> Option<Problem> {
        let container = self.containers.iter_mut().find(|container| container.task == task.id)?;
        let before = container.report.clone();
        // A reconciliation can overtake older updates.
        if let Some(report) = Report::of(status).filter(|report| report.restarts >= before.restarts) {
            let is_same_run = report.restarts == before.restarts;
            container.has_been_healthy = (container.has_been_healthy && is_same_run) || status.healthy == Some(true);
            container.passes_readiness = matches!(
                status.check_status,
                Some(CheckStatus::Command(Some(0)) | CheckStatus::Http(Some(200..400)) | CheckStatus::Tcp(Some(true)))
            );
            container.report = report;
            if self.ip.is_none() {
                let networks = status.container_status.iter().flat_map(|status| &status.networks);
                self.ip = networks.flat_map(|network| &network.ip_addresses).find_map(|address| address.ip.clone());
            }
        }
        let message = status.message.as_deref().unwrap_or_default();
        if outcome.is_final() {
            let end = container.report.current.get_or_insert_default().end.get_or_insert_with(|| End::of(status, now));
            container.result = Some(match outcome {
                Outcome::Finished => TaskResult::Succeeded,
                Outcome::Killed if !task.is_killing => TaskResult::Killed,
                Outcome::Killed if end.code == Some(0) => TaskResult::Succeeded,
                _ => TaskResult::Failed,
            });
        }
        if outcome == Outcome::Lost && self.failure.is_none() {
            self.failure = Some(Problem::new(Problem::AGENT_LOST, format!("its task is {}: {message}", status.state)));
            return self.failure.clone();
        }
        let reason = match &container.report.current.as_ref()?.end {
            _ if task.is_killing || outcome == Outcome::Finished => return None,
            None if status.healthy == Some(false) => "Unhealthy",
            Some(_) if outcome.is_final() || container.report.failed_pulls > 0 => "Failed",
            Some(_) if container.report != before => "BackOff",
            _ => return None,
        };
        Some(Problem::new(reason, format!("container {}: {message}", container.name)))
    }

    /// Whether an executor has reported on the pod.
    pub(crate) fn has_begun(&self) -> bool {
        self.containers.iter().any(|container| container.report.current.is_some())
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.containers.iter().all(|container| container.result.is_some())
    }
}
