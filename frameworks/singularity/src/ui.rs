//! The Singularity section of the web UI, and the responses below `/singularity/ui-api`, which exist for it.

use libprocess::{
    ui::{Asset, Listing},
    ui_assets,
};
use mesos_framework::prelude::*;
use serde_json::{Value, json};

use crate::{Singularity, api, entry::Entry, views};

pub(crate) const MAIN: &str = "singularity/main.js";

pub(crate) const ASSETS: &[Asset] = ui_assets!["singularity/main.js"];

pub(crate) fn respond(scheduler: &Singularity, call: &Call<'_>, path: &[&str], step: &Step) -> Result<Response, ApiError> {
    let ["requests"] = path else { return Err(call.no_route()) };
    Ok(match Listing::parse(call.request) {
        Ok(listing) => Response::json(&listing.page(api::visible(scheduler, call).map(|entry| row(entry, step)))),
        Err(refusal) => refusal,
    })
}

fn row(entry: &Entry, step: &Step) -> Value {
    let request = &entry.record.definition;
    let reason = views::waiting(entry, step).into_iter().find_map(|waiting| waiting.reason);
    json!({
        "id": request.id,
        "type": request.kind(),
        "state": entry.record.state,
        "instances": request.count(),
        "healthy": entry.tasks.values().filter(|task| views::is_healthy(task)).count(),
        "activeDeploy": entry.active_deploy().map(|deploy| &deploy.id),
        "pendingDeploy": entry.pending_deploy().map(|deploy| &deploy.id),
        "owners": request.owners,
        "schedule": request.schedule,
        "message": entry.record.balancer.error.as_deref().or(reason),
    })
}
