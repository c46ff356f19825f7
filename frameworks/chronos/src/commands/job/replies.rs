//! The parts of Chronos's replies that the commands read.

use mesos_client::{table::printable, verbatim::Verbatim};
use serde::Deserialize;
use serde_json::Value;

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
    name: Value,
    schedule: Option<String>,
    parents: Option<Vec<Value>>,
}

impl Added {
    pub(super) fn name(&self) -> String {
        name_of(&self.name)
    }

    pub(super) fn trigger(&self) -> String {
        trigger(&Vec::from_iter(self.parents.iter().flatten().map(name_of)), self.schedule.as_deref().unwrap_or_default())
    }
}

/// Chronos also takes a number for a name.
fn name_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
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
fn trigger(parents: &[String], schedule: &str) -> String {
    match (parents, schedule) {
        ([], "") => "once, now".to_owned(),
        ([], _) => schedule.to_owned(),
        _ => format!("after {}", parents.join(", ")),
    }
}
