//! `GET /framework/list`: selects, bounds and pages the workloads.

use libprocess::{
    http::{Request, Response},
    ui::Listing,
};
use serde_json::json;

use super::{InstanceView, Problem, WorkloadView};
use crate::http::ApiError;

pub(super) const MAX_REASONS: usize = 20;
const MAX_REASON_BYTES: usize = 1000;
/// Of one workload.
const MAX_SECRETS: usize = 1000;
/// In one response.
const MAX_INSTANCES: usize = 1000;

/// The response to `GET /framework/list`, also for a framework that has no [`Host`](crate::Host).
pub fn list_workloads(mut workloads: Vec<WorkloadView>, request: &Request) -> Response {
    let mut listing = match Listing::parse(request) {
        Ok(listing) => listing,
        Err(refusal) => return refusal,
    };
    match request.query.get("attention").map(String::as_str) {
        Some("true") => {
            workloads.retain(|workload| workload.problem.is_some());
            // A page must not lack a failing workload because of those that are only open.
            workloads.sort_by_key(|workload| workload.problem == Some(Problem::Open));
        }
        None | Some("false") => {}
        Some(_) => return ApiError::bad_request("attention: expected true or false").into(),
    }
    match request.query.get("secret").map(String::as_str) {
        Some("*") => workloads.retain(|workload| !workload.secrets.is_empty()),
        Some(name) => workloads.retain(|workload| workload.secrets.iter().any(|used| used.name.to_string() == name)),
        None => {}
    }
    if let Some(agent) = request.query.get("agent") {
        for workload in &mut workloads {
            workload.rollouts.retain(|rollout| rollout.instances.iter().any(|one| one.agent.as_str() == agent));
        }
        workloads.retain(|workload| !workload.rollouts.is_empty());
    }
    // Lists show this problem beside the state.
    if listing.state.as_deref() == Some("failing") {
        listing.state = None;
        workloads.retain(|workload| workload.problem == Some(Problem::Failing));
    }
    workloads.retain(|one| [&one.id, &one.name].into_iter().chain(&one.keywords).any(|text| listing.matches(text)));
    // The listing would search the rows again, and they lack the keywords.
    listing.search.clear();

    let name = request.query.get("name");
    if let Some(name) = name {
        workloads = named(workloads, name);
    }
    let has_details = name.is_some() && workloads.len() == 1;
    for workload in &mut workloads {
        workload.instances.truncate(if has_details { MAX_INSTANCES } else { 0 });
        workload.secrets.truncate(MAX_SECRETS);
        workload.reasons.truncate(if has_details { MAX_REASONS } else { 1 });
        for reason in &mut workload.reasons {
            reason.truncate(reason.floor_char_boundary(MAX_REASON_BYTES));
        }
    }
    Response::json(&listing.page(workloads.iter().map(|workload| json!(workload))))
}

/// An id counts before a name, and a name before an instance. The name of an instance leaves out the other instances.
fn named(mut workloads: Vec<WorkloadView>, name: &str) -> Vec<WorkloadView> {
    let has_id = |workload: &WorkloadView| workload.id == name || workload.id.strip_prefix('/') == Some(name);
    if workloads.iter().any(has_id) {
        workloads.retain(has_id);
    } else if workloads.iter().any(|workload| workload.name == name) {
        workloads.retain(|workload| workload.name == name);
    } else {
        for workload in &mut workloads {
            workload.instances.retain(|instance| is_called(instance, name));
            // It may have belonged to another instance.
            workload.last_task = None;
        }
        workloads.retain(|workload| !workload.instances.is_empty() || workload.groups.iter().any(|group| group == name));
    }
    workloads
}

fn is_called(instance: &InstanceView, name: &str) -> bool {
    let has_task = instance.task.as_ref().is_some_and(|task| task.as_str() == name);
    has_task || instance.name == name || instance.group.as_deref() == Some(name)
}
