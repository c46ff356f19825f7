//! What `mesos batch get` has copied, and which results are missing.

use std::{
    io::{self, Write},
    path::PathBuf,
};

use mesos_client::{changes::counted, failure::Failure, output::complain, table::printable};
use serde::Serialize;

use crate::model::{JobState, JobView};

/// The number of collisions and errors that are described.
pub(super) const MAX_MESSAGES: usize = 5;
/// The number of ranges in a list of tasks.
const MAX_RANGES: usize = 200;

/// The result of the copying. Lists of tasks have their indexes.
#[derive(Default, Serialize)]
pub(crate) struct Copied {
    pub(super) copied: u64,
    pub(super) replaced: u64,
    pub(super) unchanged: u64,
    pub(super) renamed: usize,
    /// The tasks whose files could not be read.
    pub(super) missing: Vec<u64>,
    /// The tasks whose files could not be written.
    pub(super) unwritten: Vec<u64>,
    /// The tasks whose unmatched files were too large to keep.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) discarded: Vec<u64>,
    /// The tasks that have not ended, or have not succeeded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) without_result: Vec<u64>,
    /// The tasks that have succeeded without writing a file that a pattern matches.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) without_files: Vec<u64>,
    /// The local files that were in the way.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) kept: Vec<PathBuf>,
    #[serde(skip)]
    pub(super) has_previous_runs: bool,
    /// The matches that tasks could not collect, and the patterns without any.
    #[serde(skip)]
    pub(super) uncollected: Vec<String>,
    #[serde(skip)]
    pub(super) flags: String,
    #[serde(skip)]
    pub(super) warnings: Vec<String>,
    /// Why tasks are in `missing`, `unwritten` or `discarded`.
    #[serde(skip)]
    pub(super) errors: Vec<String>,
}

impl Copied {
    /// Prints it on stderr, and fails if results are missing.
    pub(crate) fn report(&self, job: &JobView, as_json: bool) -> Result<(), Failure> {
        for warning in &self.warnings {
            complain(&format!("warning: {}", printable(warning)), as_json);
        }
        if !as_json {
            let mut text = format!("copied {} {}", self.copied, if self.copied == 1 { "file" } else { "files" });
            if self.replaced > 0 {
                text += &format!("; replaced {} of the same name", self.replaced);
            }
            if self.unchanged > 0 {
                text += &format!("; {} already there", self.unchanged);
            }
            // The exit status tells the result even if stderr is closed.
            let _ = writeln!(io::stderr(), "{text}");
        }
        let problems = Vec::from_iter(self.problems(job).iter().map(|problem| printable(problem)));
        if problems.is_empty() { Ok(()) } else { Err(Failure::new(problems.join("\n"))) }
    }

    fn problems(&self, job: &JobView) -> Vec<String> {
        let get = format!("mesos batch get {} {}", job.id, self.flags);
        let mut problems = Vec::new();
        if !self.errors.is_empty() {
            problems.push(self.describe_errors(job, &get));
        }
        if let Some(first) = self.kept.first() {
            problems.push(format!(
                "the results would replace {}, such as {first:?}; to agree, run `{get} --destroy-data`, or name another \
                 directory after --to",
                counted(self.kept.len() as u64, "local file")
            ));
        }
        if !self.without_result.is_empty() {
            let tasks = ranges(&self.without_result);
            let mut problem = if job.state.has_ended() {
                format!("the tasks {tasks} have not succeeded; to get what they wrote, run `{get} --failed`")
            } else {
                format!("the tasks {tasks} have no result yet; to wait for it, run `{get} --wait`")
            };
            if self.has_previous_runs {
                problem += ". With --previous, you get the files that tasks had before their retry";
            }
            problems.push(problem);
        }
        let count = problems.len();
        problems.extend(self.uncollected.iter().cloned());
        if !self.without_files.is_empty() {
            problems.push(format!("the tasks {} wrote no file that --collect matches", ranges(&self.without_files)));
        }
        if problems.len() > count {
            problems.push(format!("`mesos batch get {} --unmatched --to DIR` copies the tasks' other files", job.id));
        }
        problems
    }

    fn describe_errors(&self, job: &JobView, get: &str) -> String {
        let count = self.missing.len() + self.unwritten.len() + self.discarded.len();
        let mut why = format!("the files of {count} tasks were not copied: {}", self.errors.join("; "));
        if count > self.discarded.len() {
            why += &format!(". To try again, run `{get}`");
        }
        if !self.unwritten.is_empty() {
            why += " once that is fixed, or with another directory after --to";
        }
        if !self.missing.is_empty() {
            why += &format!(". If they are lost, {}", rerun_advice(job, &ranges(&self.missing)));
        }
        why
    }

    pub(super) fn add_error(&mut self, why: String) {
        if self.errors.len() < MAX_MESSAGES && !self.errors.contains(&why) {
            self.errors.push(why);
        }
    }

    pub(super) fn add_uncollected(&mut self, why: String) {
        if self.uncollected.len() < MAX_MESSAGES {
            self.uncollected.push(why);
        }
    }
}

/// Writes ascending indexes as in `1-3,7`.
fn ranges(indexes: &[u64]) -> String {
    let ranges = indexes.chunk_by(|one, next| one + 1 == *next).take(MAX_RANGES).map(|range| match range {
        [first, .., last] => format!("{first}-{last}"),
        _ => range[0].to_string(),
    });
    Vec::from_iter(ranges).join(",")
}

fn rerun_advice(job: &JobView, indexes: &str) -> String {
    match &job.spec {
        Some(spec) if spec.gang.is_some() => "submit the gang again".to_owned(),
        Some(spec) if job.state == JobState::Succeeded && spec.loses_input_on_success() => {
            format!("submit the tasks {indexes} as a new job")
        }
        _ => format!("run `mesos batch retry {} --tasks {indexes}`", job.id),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{commands::batch::views::tests::job, model::Counts};

    #[test]
    fn retry_is_advised_only_where_it_is_accepted() {
        let lines = json!({ "input": { "lines": 2, "line_bytes": 4 } });
        for (state, spec, advice) in [
            (JobState::Succeeded, json!({}), "run `mesos batch retry 7 --tasks 1-2`"),
            (JobState::Failed, lines.clone(), "run `mesos batch retry 7 --tasks 1-2`"),
            (JobState::Succeeded, lines, "submit the tasks 1-2 as a new job"),
            (JobState::Succeeded, json!({ "gang": 3 }), "submit the gang again"),
        ] {
            let job = JobView { spec: serde_json::from_value(spec).unwrap(), ..job(state, Counts::default()) };
            assert_eq!(rerun_advice(&job, "1-2"), advice);
        }
    }
}
