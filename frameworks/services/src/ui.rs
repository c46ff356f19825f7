//! The Stacks section of the web UI, and the responses below `/v1/ui`, which exist for it.

use libprocess::{
    ui::{Asset, Listing},
    ui_assets,
};
use mesos_framework::prelude::*;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    deployment::Deployment,
    model::{PackageView, StackView, VolumeView},
    stack::{Options, StackFile, hide_passwords},
};

pub(crate) const MAIN: &str = "stacks/main.js";

pub(crate) const ASSETS: &[Asset] = ui_assets![
    "stacks/actions.js",
    "stacks/catalogue.js",
    "stacks/common.js",
    "stacks/file.js",
    "stacks/instances.js",
    "stacks/keys.js",
    "stacks/list.js",
    "stacks/main.js",
    "stacks/options.js",
    "stacks/partitions.js",
    "stacks/plan.js",
    "stacks/revisions.js",
    "stacks/runs.js",
    "stacks/stack.js",
    "stacks/stream.js",
    "stacks/volumes.js",
];

/// Searches, sorts and pages the rows as the query asks.
pub(crate) fn page(rows: impl IntoIterator<Item = impl Serialize>, call: &Call<'_>) -> Response {
    match Listing::parse(call.request) {
        Ok(listing) => Response::json(&listing.page(rows.into_iter().map(|row| json!(row)))),
        Err(refusal) => refusal,
    }
}

/// A page of stacks. A row has only what the list shows, so that a search finds nothing else.
pub(crate) fn stacks(stacks: impl Iterator<Item = StackView>, call: &Call<'_>) -> Response {
    let row = |stack: StackView| {
        let waiting =
            stack.services.iter().find_map(|service| Some(format!("{}: {}", service.name, service.message.as_ref()?)));
        let warning = stack.services.iter().find_map(|service| service.warnings.first().cloned());
        json!({
            "name": stack.name,
            "state": stack.state,
            "message": stack.failure.or(waiting).or(warning),
            "package": stack.package,
            "version": stack.version,
            "role": stack.role,
            "revision": stack.revision,
            "services": Vec::from_iter(stack.services.iter().map(|service| &service.name)),
            "ready": stack.services.iter().map(|service| service.ready).sum::<u32>(),
            "wanted": stack.services.iter().map(|service| service.wanted).sum::<u32>(),
        })
    };
    page(stacks.map(row), call)
}

/// A page of packages, without their options and notes, which a search should not find.
pub(crate) fn packages(packages: Vec<PackageView>, call: &Call<'_>) -> Response {
    let row = |PackageView { name, repository, package, .. }| {
        json!({
            "name": name,
            "repository": repository,
            "version": package.version,
            "description": package.description,
            "tags": package.tags,
        })
    };
    page(packages.into_iter().map(row), call)
}

/// A page of all volumes, or of those that were made for the query's `stack`.
pub(crate) fn volumes(mut volumes: Vec<VolumeView>, call: &Call<'_>) -> Response {
    if let Some(stack) = call.query("stack") {
        volumes.retain(|volume| volume.id.split('.').next() == Some(stack));
    }
    page(volumes, call)
}

/// A revision's file, the options that it declares, their values, those that were set, and those that an upgrade keeps too.
pub(crate) fn revision(stack: &Deployment, number: &str, call: &Call<'_>) -> Result<Value, ApiError> {
    let revision = number.parse().ok().and_then(|number| stack.revisions.get(&number));
    let revision =
        revision.ok_or_else(|| ApiError::not_found(format!("the stack {} has no revision {number:.20}", stack.name())))?;
    let file = StackFile::parse(&revision.record.source).map_err(|why| ApiError::new(500, why))?;
    // The form sends a map back whole, so those who may change the stack need its real entries.
    let may_change = call.approver.check_workload(&stack.workload()).is_ok();
    let shown = |options: &Options| if may_change { options.clone() } else { hide_passwords(options) };
    Ok(json!({
        "source": revision.record.source,
        "options": file.all_options(),
        "values": hide_passwords(&revision.options),
        "set": shown(&revision.record.options),
        "lasting": shown(&revision.lasting_options()),
        "notes": file.package.and_then(|package| package.notes),
    }))
}
