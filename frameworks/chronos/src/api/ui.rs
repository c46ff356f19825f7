//! The Jobs section of the web UI, and `/scheduler/ui`, which gives it pages of jobs with their past and next runs.

use std::{collections::BTreeSet, iter::successors};

use libprocess::{
    collections::Collect,
    http::{Request, Response},
    ui::{Asset, Listing},
    ui_assets,
};
use serde_json::{Value, json};

use super::{View, views, workloads};
use crate::{job::Job, time::iso};

pub(crate) const ASSETS: &[Asset] = ui_assets![
    "jobs/actions.js",
    "jobs/form.js",
    "jobs/graph.js",
    "jobs/job.js",
    "jobs/list.js",
    "jobs/main.js",
    "jobs/timeline.js",
];

const NEXT_RUNS: usize = 30;

/// `view` is `jobs`, `timeline` (with each job's runs), or `graph` (only jobs that have parents or children).
pub(super) fn page(jobs: View<'_>, view: &str, request: &Request) -> Response {
    let listing = match Listing::parse(request) {
        Ok(listing) => listing,
        Err(refusal) => return refusal,
    };
    let parents: BTreeSet<&String> = jobs.iter().flat_map(|job| jobs.parents(job)).collect_set();
    let wanted = |job: &&Job| {
        let name = &job.definition.name;
        request.query.get("name").is_none_or(|wanted| wanted == name)
            && (view != "graph" || jobs.parents(job).next().is_some() || parents.contains(name))
    };
    let mut page = listing.page(jobs.iter().filter(wanted).map(|job| row(jobs, job)));
    if view == "timeline"
        && let Some(rows) = page["rows"].as_array_mut()
    {
        for row in rows {
            let Some(job) = row["name"].as_str().and_then(|name| jobs.get(name)) else { continue };
            let remaining =
                job.state.cursor.remaining.map_or(NEXT_RUNS, |remaining| remaining.min(NEXT_RUNS as u64) as usize);
            let times = successors(job.next_run(), |time| job.schedule.as_ref()?.after(*time));
            row["next"] = times.take(remaining).map(iso).collect();
            row["runs"] = views::history(jobs, job)["runs"].take();
        }
    }
    Response::json(&page)
}

fn row(jobs: View<'_>, job: &Job) -> Value {
    let (definition, counters) = (&job.definition, &job.state.counters);
    let (state, _) = workloads::state(job);
    let retry = job.state.runs.iter().find_map(|run| run.not_before).map(|time| format!("retry at {}", iso(time)));
    let mut row = views::summary(jobs, job);
    let waiting_for = if state == "queued" { retry.as_deref().or(jobs.why_waiting(job)) } else { None };
    row["waitingFor"] = json!(waiting_for);
    row["state"] = state.into();
    row["command"] = definition.command.chars().take(200).collect::<String>().into();
    row["nextRun"] = json!(job.next_run().map(iso));
    row["counters"] = json!(counters);
    row
}
