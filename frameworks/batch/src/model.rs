//! The documents of the REST API.
//!
//! | Request below `/v1/jobs` | Body | Response |
//! |---|---|---|
//! | `POST` | [`JobSpec`] | 201 and the [`JobView`]; 200 if the `token` is known |
//! | `POST /plan` | [`JobSpec`] | What submitting it would do |
//! | `PUT /ID/input/PART` | [`INPUT_PART_BYTES`] of the [`Input`], fewer in the last part | [`JobView`] |
//! | `GET` | | `{"jobs": [JobView]}`, newest first, without `spec` |
//! | `GET /ID` | | [`JobView`] |
//! | `GET /ID/tasks?state=STATE&from=POSITION&limit=N` | | [`TaskPage`] |
//! | `GET /ID/tasks/INDEX` | | [`TaskView`] |
//! | `POST /ID/cancel`, `POST /ID/retry` | | [`JobView`] |
//! | `DELETE /ID` | | 204; the job must have ended |

mod indexes;
mod validation;

use std::collections::BTreeMap;

use mesos_driver::placement::Constraint;
pub use mesos_executors::batch::protocol::Upload;
use mesos_protocol::roles::Role;
use serde::{Deserialize, Serialize};

pub use self::indexes::Indexes;

/// Tasks of one job.
pub const MAX_TASKS: u32 = 1_000_000;
/// Members of one gang.
pub const MAX_GANG: u32 = 1024;
/// Bytes of one line of input.
pub const MAX_LINE_BYTES: usize = 16 << 10;
/// Bytes of a job's lines and uploaded files together.
pub const MAX_INPUT_BYTES: u64 = 48 << 20;
/// The size of each part of an upload but the last.
pub const INPUT_PART_BYTES: usize = 512 << 10;
/// Tasks in one page.
pub const MAX_PAGE: usize = 1000;

/// A job's number. Numbers start at 1, and are not reused.
pub type JobId = u64;

/// What a user submits. An unknown member is an error.
///
/// Each task gets `MESOS_JOB_ID`, `MESOS_ARRAY_INDEX` and `MESOS_TASK_ATTEMPT`, and with lines `MESOS_ARRAY_LINE`. Members of a
/// gang also get `RANK`, `WORLD_SIZE`, `LOCAL_RANK`, `LOCAL_WORLD_SIZE`, `MASTER_ADDR` and `MASTER_PORT`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct JobSpec {
    /// For display. The default is the start of the command.
    pub name: String,
    /// Runs with `sh -c`.
    pub command: String,
    /// One task for each index. Without it, the indexes count from 1, or in a gang from 0.
    pub array: Option<Indexes>,
    /// This many tasks, which start together. With lines, there is one line for each member.
    pub gang: Option<u32>,
    /// `GROUP` or `GROUP.SERVICE`: the tasks' actor nodes get an identity in that group.
    // Release 0.3.0 refuses the member, so only the jobs that use it have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// What is uploaded after the submission. The job waits for it.
    pub input: Input,
    /// Jobs that must succeed first.
    pub after: Vec<JobId>,
    /// For each task.
    pub cpus: f64,
    /// For each task, in MiB.
    pub mem: f64,
    /// For each task, in MiB.
    pub disk: f64,
    /// For each task.
    pub gpus: u32,
    /// A Docker or OCI image for the Mesos containerizer.
    pub image: Option<String>,
    /// URIs to fetch into the sandbox. Archives are extracted.
    pub fetch: Vec<String>,
    /// Environment variables.
    pub env: BTreeMap<String, String>,
    /// Environment variables, each with the name of the secret that is its value.
    pub secrets: BTreeMap<String, String>,
    /// Which agents may run the tasks.
    pub constraints: Vec<Constraint>,
    /// How often a failed task, or a failed gang, is run again.
    pub retries: u8,
    /// In seconds, for each attempt of a task.
    pub time_limit: Option<f64>,
    /// Higher priorities go first among the submitter's jobs.
    pub priority: i32,
    /// The default is the framework's role, or a member's only role.
    pub role: Option<Role>,
    /// The Unix user. The default is the framework's user, or a member's only run-as user.
    pub user: Option<String>,
    /// Makes the submission safe to repeat: the same submitter and token yield the same job.
    pub token: Option<String>,
}

impl Default for JobSpec {
    fn default() -> JobSpec {
        JobSpec {
            name: String::new(),
            command: String::new(),
            array: None,
            gang: None,
            group: None,
            input: Input::default(),
            after: Vec::new(),
            cpus: 1.0,
            mem: 128.0,
            disk: 0.0,
            gpus: 0,
            image: None,
            fetch: Vec::new(),
            env: BTreeMap::new(),
            secrets: BTreeMap::new(),
            constraints: Vec::new(),
            retries: 0,
            time_limit: None,
            priority: 0,
            role: None,
            user: None,
            token: None,
        }
    }
}

impl JobSpec {
    /// The number of tasks.
    pub fn total(&self) -> u32 {
        self.gang.or(self.array.as_ref().map(Indexes::len)).unwrap_or(self.input.lines.max(1))
    }

    /// The index of the task at a position.
    pub fn index_at(&self, position: u32) -> u64 {
        match &self.array {
            Some(array) => array.at(position),
            None => u64::from(position) + u64::from(self.gang.is_none()),
        }
    }

    /// The position of the task with an index.
    pub fn position_of(&self, index: u64) -> Option<u32> {
        match &self.array {
            Some(array) => array.position_of(index),
            None => u32::try_from(index.checked_sub(self.index_at(0))?).ok().filter(|position| *position < self.total()),
        }
    }
}

/// A job's upload: its lines, each ended by `\n`, and then the contents of its files in order.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Input {
    /// One task for each line. Lines are UTF-8 without NUL.
    pub lines: u32,
    /// The size of all lines with their line ends.
    pub line_bytes: u64,
    /// Files for each sandbox.
    pub files: Vec<Upload>,
}

impl Input {
    /// The size of the whole upload.
    pub fn size(&self) -> u64 {
        self.files.iter().fold(self.line_bytes, |sum, file| sum.saturating_add(file.size))
    }
}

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
    /// When it ended.
    pub ended: Option<f64>,
    /// The definition with its defaults. Listings leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec: Option<JobSpec>,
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

/// Some of a job's tasks, in order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TaskPage {
    /// At most `limit`, by default 100.
    pub tasks: Vec<TaskView>,
    /// The value of `from` for the next page, if there may be one.
    pub next: Option<u32>,
}
