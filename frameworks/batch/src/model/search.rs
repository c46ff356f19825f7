//! `POST /v1/jobs/search`: jobs together with their tasks, for the commands of Slurm.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{JobId, JobSpec, JobState, TaskView};

/// An empty list selects all.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Search {
    pub(crate) jobs: BTreeSet<JobId>,
    pub(crate) names: BTreeSet<String>,
    pub(crate) submitters: BTreeSet<String>,
    /// The caller's Unix user. Among `submitters`, it stands for the caller.
    pub(crate) own_user: Option<String>,
    /// In seconds since the Unix epoch. Without it, only the tasks that have not ended are found.
    pub(crate) ended_since: Option<f64>,
    pub(crate) from: Cursor,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cursor {
    pub(crate) job: JobId,
    pub(crate) position: u32,
}

/// Oldest first. The last job may continue on the next page.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SearchPage {
    pub(crate) jobs: Vec<FoundJob>,
    pub(crate) next: Option<Cursor>,
}

/// Times are seconds since the Unix epoch.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FoundJob {
    pub(crate) id: JobId,
    pub(crate) state: JobState,
    pub(crate) submitter: String,
    pub(crate) submitted: f64,
    pub(crate) started: Option<f64>,
    pub(crate) ended: Option<f64>,
    pub(crate) waits_for: Obstacle,
    /// Without its command and files, and with only the variables of `sbatch`.
    pub(crate) spec: JobSpec,
    pub(crate) tasks: Vec<FoundTasks>,
}

/// What a job's waiting tasks wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Obstacle {
    Release,
    Dependency,
    StartTime,
    TaskLimit,
    Resources,
    /// They have their resources.
    Launch,
}

/// One task, or consecutive tasks that are alike and have no sandbox.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FoundTasks {
    pub(crate) first: TaskView,
    pub(crate) count: u32,
    /// Of a running task, if this leader knows it.
    pub(crate) started: Option<f64>,
}
