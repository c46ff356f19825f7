//! Lists of jobs and runs, and the dependency graph.

use serde::Deserialize;
use serde_json::{Value, json};

use super::View;
use crate::{
    job::{Job, Task},
    time::{Millis, iso},
};

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Search {
    name: String,
    command: String,
    any: String,
    limit: Option<usize>,
    offset: usize,
}

pub(super) fn search(jobs: View<'_>, search: &Search) -> Value {
    let has = |text: &str, part: &str| text.to_lowercase().contains(&part.to_lowercase());
    let found = jobs.iter().filter(|job| {
        let (name, command) = (&job.definition.name, &job.definition.command);
        has(name, &search.name) && has(command, &search.command) && (has(name, &search.any) || has(command, &search.any))
    });
    found.skip(search.offset).take(search.limit.unwrap_or(10)).map(|job| jobs.to_json(job)).collect()
}

pub(super) fn summary(jobs: View<'_>, job: &Job) -> Value {
    json!({
        "name": job.definition.name,
        "status": job.state.counters.status(),
        "state": job.activity(),
        "schedule": job.shown_schedule(),
        "parents": Vec::from_iter(jobs.parents(job)),
        "disabled": job.definition.disabled,
    })
}

/// The summaries with each job's next run. Clients of `/jobs/summary` reject additional fields.
pub(super) fn overview(jobs: View<'_>) -> Value {
    let rows = jobs.iter().map(|job| {
        let mut row = summary(jobs, job);
        row["nextRun"] = json!(job.next_run().map(iso));
        row
    });
    json!({ "jobs": rows.collect::<Value>() })
}

/// Active runs, then finished and skipped ones, newest first.
pub(super) fn history(jobs: View<'_>, job: &Job) -> Value {
    let active = job.state.runs.iter().rev().map(|run| {
        let (status, message) = match (&run.task, run.not_before) {
            (Some(_), _) => ("running", String::new()),
            (None, Some(time)) => ("queued", format!("retry at {}", iso(time))),
            (None, None) => ("queued", jobs.why_waiting(job).unwrap_or("waiting for an offer").to_owned()),
        };
        run_row(run.due, run.attempt, run.task.as_ref(), json!(status), &message)
    });
    let ended = jobs.history(job).map(|entry| {
        let mut row = run_row(entry.due, entry.attempt, entry.task.as_ref(), json!(entry.outcome), &entry.message);
        row["ended"] = iso(entry.ended).into();
        row["dueUntil"] = json!(entry.until.map(iso));
        row
    });
    json!({ "runs": active.chain(ended).collect::<Value>() })
}

fn run_row(due: Millis, attempt: u32, task: Option<&Task>, status: Value, message: &str) -> Value {
    json!({
        "due": iso(due),
        "attempt": attempt,
        "status": status,
        "message": message,
        "taskId": task.map(|task| &task.id),
        "host": task.map(|task| &task.host),
        "started": task.map(|task| iso(task.launched)),
    })
}

fn links(jobs: View<'_>) -> impl Iterator<Item = (&String, &String)> {
    jobs.iter().flat_map(move |job| jobs.parents(job).map(move |parent| (parent, &job.definition.name)))
}

// Job names contain neither quotes nor commas, so these two need no escaping.

pub(super) fn dot(jobs: View<'_>) -> String {
    let nodes = jobs.iter().map(|job| format!("  \"{0}\" [ label=\"{0}\" ];\n", job.definition.name));
    let links = links(jobs).map(|(parent, child)| format!("  \"{parent}\" -> \"{child}\";\n"));
    format!("digraph G {{\n{}}}\n", nodes.chain(links).collect::<String>())
}

pub(super) fn csv(jobs: View<'_>) -> String {
    let nodes =
        jobs.iter().map(|job| format!("node,{},{},{}\n", job.definition.name, job.state.counters.status(), job.activity()));
    nodes.chain(links(jobs).map(|(parent, child)| format!("link,{parent},{child}\n"))).collect()
}
