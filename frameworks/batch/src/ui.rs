//! The Batch section of the web UI, and `GET /v1/jobs/ui`, which gives it pages of jobs.

use libprocess::{
    http::{Request, Response},
    ui::{Asset, Listing},
    ui_assets,
};
use serde_json::json;

use crate::model::JobView;

pub(crate) const MAIN: &str = "batch/main.js";

pub(crate) const ASSETS: &[Asset] = ui_assets![
    "batch/actions.js",
    "batch/common.js",
    "batch/form.js",
    "batch/job.js",
    "batch/list.js",
    "batch/main.js",
    "batch/task.js",
    "batch/tasks.js",
];

/// Searches, sorts and pages the jobs as the query asks.
pub(crate) fn page(jobs: impl Iterator<Item = JobView>, request: &Request) -> Response {
    match Listing::parse(request) {
        Ok(listing) => Response::json(&listing.page(jobs.map(|job| json!(job)))),
        Err(refusal) => refusal,
    }
}
