//! The Apps section of the web UI, and `/v2/ui`, which gives it pages of apps and instances.

use libprocess::{
    http::Response,
    ui::{Asset, Listing},
    ui_assets,
};
use serde_json::{Value, json};

use super::{Call, ok, path_id, workloads::Activity};
use crate::{
    app::Status,
    error::{Error, Result},
    model::{Definition, Id},
};

pub(crate) const ASSETS: &[Asset] = ui_assets![
    "services/actions.js",
    "services/common.js",
    "services/deployments.js",
    "services/diff.js",
    "services/form.js",
    "services/instances.js",
    "services/list.js",
    "services/main.js",
    "services/service.js",
    "services/versions.js",
];

impl Call {
    pub(super) async fn ui(&self, path: &[&str]) -> Result<Response> {
        let listing = match Listing::parse(&self.request) {
            Ok(listing) => listing,
            Err(refusal) => return Ok(refusal),
        };
        let find = |id: &[&str]| {
            let id = path_id("app", "GET", id)?;
            self.state.catalog.get(&id).filter(|found| found.runs()).ok_or_else(|| Error::not_found("app", &id))
        };
        match path {
            ["services"] => {
                let group = self.request.query.get("group").map_or("", String::as_str);
                let deploying = self.flag("deploying", false)?;
                let wanted = |id: &Id| id.as_str().starts_with(group) && (!deploying || self.state.lock(id).is_some());
                let mut rows = Vec::new();
                for definition in self.members(&Id::root()).iter().filter(|member| wanted(&member.id)) {
                    rows.push(self.service_row(definition, &self.status(&definition.id).await?));
                }
                ok(listing.page(rows))
            }
            ["service", id @ ..] => {
                let definition = find(id)?;
                let status = self.status(&definition.id).await?;
                let mut row = self.service_row(definition, &status);
                row["definition"] = self.definition_json(definition);
                row["versions"] = self.state.catalog.versions(&definition.id).map(|old| json!(old.version)).collect();
                row["lastTaskFailure"] = json!(status.failure);
                if status.queued > 0
                    && let Some(log) = &status.offers
                {
                    row["offers"] = self.queue_entry(definition, &status, log)["processedOffersSummary"].take();
                }
                ok(row)
            }
            ["instances", id @ ..] => {
                let definition = find(id)?;
                let status = self.status(&definition.id).await?;
                ok(listing.page(status.instances.iter().map(|instance| {
                    let mut row = self.task_json(definition, instance);
                    row["instanceId"] = json!(instance.id);
                    row["healthy"] = json!(instance.is_healthy());
                    row["outdated"] = (instance.generation != definition.generation).into();
                    row
                })))
            }
            _ => Err(self.no_route()),
        }
    }

    fn service_row(&self, definition: &Definition, status: &Status) -> Value {
        let why = self.explain(definition, status);
        let app = definition.spec.as_app();
        let [staged, running, healthy, unhealthy] = super::views::counts(status.instances.iter());
        let state = Activity::of(&why, status);
        let labels = app.labels.iter().map(|(name, value)| format!("{name}={value}"));
        let mut row = json!({
            "id": definition.id, "state": state, "version": definition.version, "cpus": app.cpus, "mem": app.mem,
            "labels": labels.collect::<Value>(), "staged": staged, "running": running, "healthy": healthy, "unhealthy": unhealthy,
        });
        let mut why = json!(why);
        for name in [
            "kind",
            "wanted",
            "ready",
            "serving",
            "outdated",
            "queued",
            "deployment",
            "reasons",
            "nearestAgent",
            "isFailing",
        ] {
            row[name] = why[name].take();
        }
        row
    }
}
