//! The parts of Chronos's replies that the commands read.

use mesos_client::{table::printable, verbatim::Verbatim};
use serde::Deserialize;

#[derive(Deserialize)]
pub(super) struct History {
    /// Newest first.
    pub(super) runs: Vec<Run>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Run {
    pub(super) due: String,
    pub(super) due_until: Option<String>,
    pub(super) attempt: u32,
    pub(super) status: String,
    pub(super) message: String,
    pub(super) host: Option<String>,
    pub(super) task_id: Option<String>,
    pub(super) ended: Option<String>,
}

impl Run {
    pub(super) fn describe(&self) -> String {
        let mut line = self.status.clone();
        if let Some(host) = &self.host {
            line += &format!(" on {host}");
        }
        if !self.message.is_empty() {
            line += &format!(": {}", self.message);
        }
        printable(&line)
    }
}

#[derive(Deserialize)]
pub(super) struct Overview {
    pub(super) jobs: Vec<Verbatim<JobRow>>,
}

#[derive(Deserialize)]
pub(super) struct Timeline {
    pub(super) rows: Vec<JobRow>,
}

/// A definition that Chronos has accepted.
#[derive(Deserialize)]
pub(super) struct Added {
    pub(super) name: String,
    pub(super) schedule: Option<String>,
    pub(super) parents: Option<Vec<String>>,
}

/// A row of the overview or the timeline.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct JobRow {
    pub(super) name: String,
    /// The last result.
    pub(super) status: String,
    /// What it is doing, such as `2 running`.
    pub(super) state: String,
    pub(super) disabled: bool,
    pub(super) next_run: Option<String>,
    pub(super) schedule: Option<String>,
    pub(super) parents: Vec<String>,
    pub(super) runs: Vec<Run>,
}

impl JobRow {
    pub(super) fn trigger(&self) -> String {
        trigger(&self.parents, self.schedule.as_deref().unwrap_or_default())
    }
}

/// What starts a job.
pub(super) fn trigger(parents: &[String], schedule: &str) -> String {
    match (parents, schedule) {
        ([], "") => "once, now".to_owned(),
        ([], _) => schedule.to_owned(),
        _ => format!("after {}", parents.join(", ")),
    }
}
