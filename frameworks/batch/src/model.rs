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
//! | `POST /ID/tasks/INDEXES/cancel`, `POST /ID/tasks/INDEXES/retry` | | [`JobView`] |
//! | `POST /ID/tasks/INDEXES/requeue` | | [`JobView`]; running tasks are stopped, and all run again |
//! | `POST /ID/hold`, `POST /ID/release` | | [`JobView`]; sets `max_running` to 0, or back |
//! | `POST /ID/resize` | `cpus`, `mem`, `disk` or `time_limit` | [`JobView`]; the job must have ended |
//! | `POST /ID/limit` | [`Limit`] | [`JobView`] |
//! | `POST /ID/fetched` | | [`JobView`]; the job must have ended |
//! | `GET /ID/outputs?from=POSITION&failed=true` | | [`OutputPage`] |
//! | `GET /ID/previous/tasks`, `GET /ID/previous/outputs` | | The same for the last success of retried tasks |
//! | `DELETE /ID` | | 204; the job must have ended |

mod indexes;
pub(crate) mod search;
pub(crate) mod site;
pub(crate) mod validation;
mod views;

use std::collections::{BTreeMap, BTreeSet};

use libprocess::{collections::Collect, os::process::Signal};
use mesos_driver::placement::Constraint;
pub use mesos_executors::batch::protocol::Upload;
use mesos_protocol::{roles::Role, uploads};
use serde::{Deserialize, Serialize};

pub use self::{indexes::Indexes, views::*};

/// Tasks of one job.
pub const MAX_TASKS: u32 = 1_000_000;
/// MiB of memory for one task.
pub(crate) const MIN_MEM: f64 = 32.0;
/// MiB of memory that are reserved for a task of a job that names none.
const DEFAULT_MEM: f64 = 128.0;
/// Members of one gang.
pub const MAX_GANG: u32 = 1024;
/// Bytes of one line of input.
pub const MAX_LINE_BYTES: usize = 16 << 10;
/// Bytes of a job's lines and uploaded files together.
pub const MAX_INPUT_BYTES: u64 = 48 << 20;
/// The size of each part of an upload but the last.
pub const INPUT_PART_BYTES: usize = 512 << 10;
/// A job that has succeeded keeps uploads of up to this size, so that tasks of a script can be run again.
const MAX_KEPT_UPLOAD_BYTES: u64 = 1 << 20;
/// In an array of `sbatch`, `$SLURM_JOB_ID` is the job's number times this, plus the index.
pub(crate) const INDEX_RANGE: u64 = 10_000_000;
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
    /// For each task, in MiB. With the default of 128, a task may use free memory.
    pub mem: f64,
    /// Makes `mem` a limit although it equals the default.
    #[serde(skip_serializing_if = "is_default")]
    pub has_own_mem: bool,
    /// For each task, in MiB.
    pub disk: f64,
    /// For each task.
    pub gpus: u32,
    /// A Docker or OCI image for the Mesos containerizer.
    pub image: Option<String>,
    /// URIs to fetch into the sandbox. Archives are extracted.
    pub fetch: Vec<String>,
    /// Environment variables. Only those who may read the job's output see them.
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
    /// Files and directories of the upload store, for each sandbox.
    #[serde(skip_serializing_if = "is_default")]
    pub uploads: Vec<uploads::Upload>,
    /// The tasks' working directory, which exists on the agents.
    #[serde(skip_serializing_if = "is_default")]
    pub wdir: Option<String>,
    /// Each task runs in a directory of its own. The scheduler sets it for several tasks without `gang` or `wdir`.
    #[serde(skip_serializing_if = "is_default")]
    pub task_dir: bool,
    /// Patterns of the files to keep from each task's own directory.
    #[serde(skip_serializing_if = "is_default")]
    pub collect: Vec<String>,
    /// Jobs whose collected files the tasks get. They must succeed first, unless another member names them.
    #[serde(skip_serializing_if = "is_default")]
    pub input_from: Vec<JobId>,
    /// Jobs that must end first.
    #[serde(skip_serializing_if = "is_default")]
    pub after_any: Vec<JobId>,
    /// Jobs that must fail or be cancelled first.
    #[serde(skip_serializing_if = "is_default")]
    pub after_failure: Vec<JobId>,
    /// Each task waits until the task with its index has succeeded in these jobs.
    #[serde(skip_serializing_if = "is_default")]
    pub after_each: Vec<JobId>,
    /// The most tasks that run at once.
    #[serde(skip_serializing_if = "is_default")]
    pub max_running: Option<u32>,
    /// The job stops when this many tasks have failed.
    #[serde(skip_serializing_if = "is_default")]
    pub max_failures: Option<u32>,
    /// Announces the time limit.
    #[serde(skip_serializing_if = "is_default")]
    pub signal: Option<WarningSignal>,
    /// Seconds between SIGTERM and SIGKILL.
    #[serde(skip_serializing_if = "is_default")]
    pub grace_period: Option<f64>,
    /// The tasks also get the variables of `sbatch`.
    #[serde(skip_serializing_if = "is_default")]
    pub slurm_variables: bool,
    /// The tasks may run on revocable resources. An evicted task runs again, and uses no retry.
    #[serde(skip_serializing_if = "is_default")]
    pub revocable: bool,
    /// No task starts before this time, in seconds since the Unix epoch.
    #[serde(skip_serializing_if = "is_default")]
    pub not_before: Option<f64>,
    /// The submitter's active jobs with the same name are added to `after_any`.
    #[serde(skip_serializing_if = "is_default")]
    pub singleton: bool,
    /// A task fails if it is interrupted or its executor is lost. Otherwise it runs again.
    #[serde(skip_serializing_if = "is_default")]
    pub at_most_once: bool,
    /// For jobs of `after`, `after_any` and `after_failure`: the condition applies to each of these tasks instead.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub after_tasks: Vec<TasksOfJob>,
    /// The scheduler must have a mail server.
    #[serde(skip_serializing_if = "is_default")]
    pub mail: Option<Mail>,
}

/// Some tasks of another job.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TasksOfJob {
    /// The other job.
    pub job: JobId,
    /// It must have all of them.
    pub indexes: Indexes,
}

/// Mail about a whole job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mail {
    /// Addresses.
    pub to: Vec<String>,
    /// When it is sent.
    pub on: BTreeSet<MailEvent>,
}

/// A reason for mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MailEvent {
    /// The job has started.
    Begin,
    /// It has ended in any way.
    End,
    /// It has failed, or was cancelled.
    Fail,
    /// It has ended, and a task was killed at the time limit.
    TimeLimit,
    /// A user has requeued some of its tasks.
    Requeue,
}

/// Whether a variable holds an option of `sbatch`. The commands of Slurm show these to all who see the job.
pub(crate) fn is_slurm_setting(name: &str) -> bool {
    name.starts_with("SLURM_") || name.starts_with("MESOS_SBATCH_")
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A signal for a task's first process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WarningSignal {
    /// As in `USR1`, `SIGUSR1` or `10`.
    pub name: String,
    /// Seconds before the time limit.
    pub before: f64,
}

impl WarningSignal {
    pub(crate) fn number(&self) -> Option<i32> {
        let signal = match self.name.parse::<i32>() {
            Ok(number) => Signal::try_from(number),
            Err(_) => format!("SIG{}", self.name.to_uppercase().trim_start_matches("SIG")).parse(),
        };
        signal.ok().map(|signal| signal as i32)
    }
}

/// The body of `POST /ID/resize`. Each member that is set replaces that of the [`JobSpec`].
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Resize {
    pub(crate) cpus: Option<f64>,
    pub(crate) mem: Option<f64>,
    pub(crate) disk: Option<f64>,
    pub(crate) time_limit: Option<f64>,
}

/// The body of `POST /ID/limit`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Limit {
    /// Replaces that of the job. `None` removes it.
    pub max_running: Option<u32>,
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
            mem: DEFAULT_MEM,
            has_own_mem: false,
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
            uploads: Vec::new(),
            wdir: None,
            task_dir: false,
            collect: Vec::new(),
            input_from: Vec::new(),
            after_any: Vec::new(),
            after_failure: Vec::new(),
            after_each: Vec::new(),
            max_running: None,
            max_failures: None,
            signal: None,
            grace_period: None,
            slurm_variables: false,
            revocable: false,
            not_before: None,
            singleton: false,
            at_most_once: false,
            after_tasks: Vec::new(),
            mail: None,
        }
    }
}

impl JobSpec {
    /// Applies the amount that a user has chosen.
    pub(crate) fn set_mem(&mut self, mem: f64) {
        self.mem = mem;
        // Release 0.6.0 refuses the member, so only the jobs that need it have it.
        self.has_own_mem = self.looks_like_default_mem();
    }

    /// Whether no user has chosen `mem`.
    pub(crate) fn has_default_mem(&self) -> bool {
        self.looks_like_default_mem() && !self.has_own_mem
    }

    fn looks_like_default_mem(&self) -> bool {
        // `sbatch` derives its default from the agents, and sets these variables as Slurm does.
        if self.slurm_variables && self.env.contains_key("SLURM_TASKS_PER_NODE") {
            return !self.env.keys().any(|name| name.starts_with("SLURM_MEM_PER_"));
        }
        self.mem == DEFAULT_MEM
    }

    /// The number of tasks.
    pub fn total(&self) -> u32 {
        self.gang.or(self.array.as_ref().map(Indexes::len)).unwrap_or(self.input.lines.max(1))
    }

    /// Names a job without a name after the start of its command.
    pub(crate) fn fill_name(&mut self) {
        if self.name.is_empty() {
            let words = self.command.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
            self.name = format!("{:.24}", Vec::from_iter(words.take(12)).join(" ")).trim_end().to_owned();
        }
    }

    pub(crate) fn has_large_uploads(&self) -> bool {
        self.uploads.iter().map(|upload| upload.content.size()).sum::<u64>() > MAX_KEPT_UPLOAD_BYTES
    }

    /// Whether a success deletes something that the tasks would need to run again.
    pub(crate) fn loses_input_on_success(&self) -> bool {
        self.input.size() > 0 || self.has_large_uploads()
    }

    /// All jobs that this one waits for, in any way.
    pub fn dependencies(&self) -> BTreeSet<JobId> {
        let lists = [&self.after, &self.after_any, &self.after_failure, &self.after_each, &self.input_from];
        lists.into_iter().flatten().copied().collect_set()
    }

    /// The indexes that count in a dependency. Without any, the whole job counts.
    pub(crate) fn awaited_indexes(&self, dependency: JobId) -> impl Iterator<Item = u64> {
        self.after_tasks.iter().filter(move |tasks| tasks.job == dependency).flat_map(|tasks| tasks.indexes.iter())
    }

    /// Whether `mesos sbatch` has made it.
    pub(crate) fn is_of_sbatch(&self) -> bool {
        self.env.contains_key("MESOS_SBATCH_DIRECTORY")
    }

    /// Whether each task runs in a directory of its own.
    pub fn has_task_directories(&self) -> bool {
        self.task_dir || !self.collect.is_empty() || self.input_from.iter().any(|job| self.after_each.contains(job))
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
