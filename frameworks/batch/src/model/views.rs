//! Jobs and tasks in the responses of the REST API.

use std::collections::BTreeMap;

use mesos_executors::batch::collected::{Listing, Part};
use mesos_protocol::roles::Role;
use serde::{Deserialize, Serialize};

use super::{JobId, JobSpec};

/// Where a job stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// Parts of its input are missing.
    Uploading,
    /// It waits for other jobs.
    Blocked,
    /// It waits for resources.
    Queued,
    /// It has resources.
    Running,
    /// It has its result, and its last processes are ending.
    Stopping,
    /// All tasks succeeded.
    Succeeded,
    /// A task failed, or the job could not run.
    Failed,
    /// A user cancelled it.
    Cancelled,
}

impl JobState {
    /// Whether nothing more happens without a retry.
    pub fn has_ended(self) -> bool {
        matches!(self, JobState::Succeeded | JobState::Failed | JobState::Cancelled)
    }
}

/// A job as the API shows it. Times are seconds since the Unix epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JobView {
    /// The job's number.
    pub id: JobId,
    /// For display.
    pub name: String,
    /// Where it stands.
    pub state: JobState,
    /// Why it waits, or why it failed.
    pub message: Option<String>,
    /// The authenticated caller, or else the Unix user. Submitters share the resources equally.
    pub submitter: String,
    /// Its role.
    pub role: Role,
    /// Its tasks by state.
    pub counts: Counts,
    /// How many tasks it has resources for.
    pub slots: u32,
    /// When it was submitted.
    pub submitted: f64,
    /// When it first got resources after its submission or its last retry.
    pub started: Option<f64>,
    /// When a queued job is expected to start, if the time limits of other jobs determine that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub estimated_start: Option<f64>,
    /// How many of its slots were evicted since its submission or its last retry.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub evictions: u32,
    /// When it ended.
    pub ended: Option<f64>,
    /// The definition with its defaults. Listings leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec: Option<JobSpec>,
    /// The largest value of each kind among its tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_usage: Option<TaskUsage>,
    /// The agents that get none of its tasks. Listings leave them out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub avoided: Vec<AvoidedAgent>,
}

/// A job's tasks by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// The sum of the others.
    pub total: u32,
    /// Not started yet.
    pub waiting: u32,
    /// As last reported by the executors.
    pub running: u32,
    /// Ended with status 0.
    pub succeeded: u32,
    /// Failed, with no retry left.
    pub failed: u32,
    /// Without a result when the job ended.
    pub cancelled: u32,
}

/// Where one task stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TaskState {
    /// Not started yet.
    Waiting,
    /// As last reported by its executor.
    Running,
    /// Ended with status 0.
    Succeeded,
    /// Failed, with no retry left.
    Failed,
    /// Without a result when the job ended.
    Cancelled,
}

/// One task as the API shows it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TaskView {
    /// The value of `MESOS_ARRAY_INDEX`.
    pub index: u64,
    /// Its place in the job, from 0.
    pub position: u32,
    /// Where it stands.
    pub state: TaskState,
    /// The number of its last attempt, from 0.
    pub attempt: u8,
    /// As a shell reports it.
    pub exit_code: Option<u8>,
    /// It was killed at the time limit.
    pub timed_out: bool,
    /// The end of its output, for the first 100 failures of a job.
    pub tail: Option<String>,
    /// Its line of input, until the job has succeeded.
    pub line: Option<String>,
    /// Where its last attempt ran.
    pub sandbox: Option<Sandbox>,
    /// `memory` or `disk`, if it was killed at that limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exceeded: Option<String>,
    /// Of its last attempt, once it has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<TaskUsage>,
}

/// The sandbox of one of a job's executors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sandbox {
    /// The agent's id.
    pub agent_id: String,
    /// The agent's host name.
    pub host: String,
    /// The agent's address when the executor started, as `host:port`.
    pub agent: Option<String>,
    /// The framework's id.
    pub framework_id: String,
    /// The executor's id.
    pub executor_id: String,
}

impl Sandbox {
    /// The agent's virtual path of a part of the collected files.
    pub(crate) fn path_of(&self, part: Part) -> String {
        format!("{}/{}", mesos_framework::sandbox::directory(&self.framework_id, &self.executor_id), part.path())
    }
}

/// Some of a job's tasks, in order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TaskPage {
    /// At most `limit`, by default 100.
    pub tasks: Vec<TaskView>,
    /// The value of `from` for the next page, if there may be one.
    pub next: Option<u32>,
}

/// Where the collected files of some tasks are.
#[derive(Debug, Serialize, Deserialize)]
pub struct OutputPage {
    /// The tasks.
    pub listing: Listing,
    /// By the executor's number.
    pub sandboxes: BTreeMap<u32, Sandbox>,
}

/// What a task has used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TaskUsage {
    /// From its start to its end.
    pub seconds: f64,
    /// User and system time of all its processes.
    pub cpu_seconds: f64,
    /// In MiB.
    pub peak_mem: f64,
}

/// An agent that gets no tasks of a job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AvoidedAgent {
    /// The agent's id.
    pub agent_id: String,
    /// The agent's host name.
    pub host: String,
    /// Why it is avoided.
    pub reason: String,
    /// When it is tried again.
    pub until: f64,
}
