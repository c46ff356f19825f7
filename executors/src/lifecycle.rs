//! Init tasks, restarts in place and further probes, for the tasks of a group. Kubernetes pods need them.
//!
//! A scheduler gives a task a [`Lifecycle`], and finds a [`Report`] in each update from the executor. Both are JSON in a
//! label whose name has the version. Executors outlive an upgrade of their scheduler, so members may only be added.

use std::{collections::BTreeMap, time::Duration};

use mesos_protocol::{
    checks::{HealthCheck, HealthProbe},
    ids::TaskId,
    labels::{StatusLabel, TaskLabel},
    status::TaskStatus,
    task::TaskInfo,
};
use serde::{Deserialize, Serialize};

pub use crate::exit::exit_code;

/// The label of a task that has its [`Lifecycle`].
pub const LABEL: &str = TaskLabel::Lifecycle.key();
const REPORT_LABEL: &str = StatusLabel::LifecycleReport.key();
/// Carries the exit code from a task's actor to the default executor.
pub(crate) const EXIT_CODE_LABEL: &str = StatusLabel::ExitCode.key();

/// When a task's command runs again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    /// After every exit.
    #[default]
    Always,
    /// Until it succeeds.
    OnFailure,
    /// It runs once.
    Never,
}

/// How the default executor runs a task. Unless it is an init task, its failure leaves the rest of its group running.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Lifecycle {
    /// The later tasks of the group start when this one has finished.
    pub is_init: bool,
    /// Each run gets a new nested container. The task stays active in between.
    pub restart: Restart,
    /// Replaces the task's health check and check until it has passed once.
    pub startup_check: Option<HealthCheck>,
    /// The successes in a row after which a failing check counts as passing.
    pub check_successes: u32,
    /// The failures in a row after which a passing check counts as failing.
    pub check_failures: u32,
    /// The scheme of an HTTP check.
    pub check_scheme: Option<String>,
    /// Variables that get the group's IP address.
    pub address_variables: Vec<String>,
    /// The later tasks of the group start when this one has started, and it is stopped when they have ended.
    pub is_sidecar: bool,
    /// For the startup check, if that uses HTTP.
    pub startup_headers: Headers,
    /// For the health check.
    pub health_headers: Headers,
    /// For the check.
    pub check_headers: Headers,
    /// The task counts as running once this has succeeded. A failure ends the run.
    pub post_start: Option<Hook>,
    /// Runs before SIGTERM, within the grace period.
    pub pre_stop: Option<Hook>,
    /// Makes the agent set up the container as a kubelet would. `pod.rs` of the containerizer has the members.
    pub pod: Option<serde_json::Value>,
    /// The modes of the secret volumes that a [`FileUpdate`] can replace.
    pub files: Volumes<u32>,
}

/// The names and values of HTTP headers.
pub type Headers = Vec<(String, String)>;

/// By mount point, and then by the path below it. That is empty if the mount point is the file.
pub type Volumes<T> = BTreeMap<String, BTreeMap<String, T>>;

/// An action at the start or the end of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Hook {
    /// A command or an HTTP request, of which any response counts as a success.
    Probe(HealthProbe, Headers),
    /// A pause.
    Sleep(Duration),
}

/// A file in a volume.
#[derive(Clone, Hash, Serialize, Deserialize)]
pub struct File {
    /// Its permissions.
    pub mode: u32,
    /// It may be secret.
    pub content: Vec<u8>,
}

/// A framework message that replaces whole volumes of a task, for this run and later ones.
#[derive(Serialize, Deserialize)]
pub struct FileUpdate {
    /// The executor sends this back once the files are in place.
    pub receipt: Receipt,
    /// Other volumes stay as they are.
    pub volumes: Volumes<File>,
}

/// Names a [`FileUpdate`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Receipt {
    /// The task that has the volumes.
    pub task: TaskId,
    /// The framework chooses it.
    pub version: u64,
}

impl Lifecycle {
    pub(crate) fn of(task: &TaskInfo) -> serde_json::Result<Option<Lifecycle>> {
        task.labels.get(LABEL).map(serde_json::from_str).transpose()
    }
}

/// The last two runs of a task's command.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The number of runs before the current one.
    pub restarts: u32,
    /// `None` while the task waits for init tasks.
    pub current: Option<Run>,
    /// The run before that. Older sandboxes are deleted.
    pub previous: Option<Run>,
    /// The failures in a row to get the image of a pod's container. They do not count as runs.
    pub failed_pulls: u32,
    /// The executor applies [`Lifecycle::pod`]. Those of release 0.3.0 do not.
    pub is_pod: bool,
}

/// One run of a task's command. Times are since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Run {
    /// Its sandbox is `containers/<this name>` in the executor's.
    pub container: String,
    /// `None` if the command has not started.
    pub started_at: Option<Duration>,
    /// `None` until it has ended.
    pub end: Option<End>,
}

/// How a run ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct End {
    /// When it ended.
    pub at: Duration,
    /// The exit code, or 128 plus the signal.
    pub code: Option<i32>,
    /// It exceeded its memory limit.
    pub is_out_of_memory: bool,
    /// The start of the status message.
    pub message: String,
}

impl End {
    /// The end that a terminal update describes.
    pub fn of(status: &TaskStatus, at: Duration) -> End {
        End {
            at,
            code: status.labels.get(EXIT_CODE_LABEL).and_then(|code| code.parse().ok()),
            is_out_of_memory: status.reason == Some(mesos_protocol::status::Reason::ContainerLimitationMemory),
            message: format!("{:.400}", status.message.as_deref().unwrap_or_default()),
        }
    }
}

impl Report {
    /// Updates that an agent or a master creates have none.
    pub fn of(status: &TaskStatus) -> Option<Report> {
        serde_json::from_str(status.labels.get(REPORT_LABEL)?).ok()
    }

    pub(crate) fn attach(&self, status: &mut TaskStatus) {
        status.labels = std::mem::take(&mut status.labels).with(REPORT_LABEL, serde_json::json!(self).to_string());
    }
}
