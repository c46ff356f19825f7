//! `POST /v2/change`: plans or applies what a command asks for.
//!
//! Its defaults are safer than those of Marathon's own routes. A removed app keeps its volumes, an old instance stays until its
//! successor has stayed up, and what Marathon would ignore in a file is refused.

use libprocess::{collections::Collect, http::Response};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    Call,
    effects::{Asked, effects},
    preview::edits_of_file,
};
use crate::{
    access::Rights,
    catalog::{Catalog, Edit, Edits},
    deployment::Plan,
    error::{Details, Error, Result},
    intent::{Applied, Intent},
    model::{
        Action, Definition, Id,
        file::{unknown_members, without_instances},
    },
    registry::{Change, Snapshot},
};

impl Call {
    pub(super) async fn change_by_intent(&self) -> Result<Response> {
        let intent = Intent::deserialize(self.body()?).map_err(|error| Error::Status(400, error.to_string()))?;
        let is_dry_run = self.flag("dryRun", false)?;
        let is_forced = self.flag("force", false)?;
        let named = edits(&intent, &self.state.catalog, &self.rights)?;
        let force = is_forced || self.overrides(&intent, is_dry_run).await?;
        let asked = Asked { is_removal: matches!(intent, Intent::Remove { .. }), is_forced };

        let mut change = self.change_for(&intent, force, is_dry_run)?;
        change.max_failures = self.parameter("maxFailures", "a whole number")?.filter(|count| *count > 0);
        let request = self.request.clone();
        let is_deploy = matches!(intent, Intent::Deploy(_));
        change.check = Some(Box::new(move |before: &Snapshot, after: &Catalog, plan: &Plan| {
            if is_deploy {
                after.check_dependencies(&plan.changed)?;
            }
            effects(before, plan, asked).check(&request).map_err(|error| Error::Status(error.status(), error.to_string()))
        }));
        let plan = self.submit(change).await?;

        if is_dry_run {
            let mut preview = self.preview_of(&plan, asked).await?;
            if let [id] = Vec::from_iter(named.keys())[..] {
                preview.version = self.state.catalog.get(id).map(|current| current.version.to_string());
            }
            return Ok(Response::json(&preview));
        }
        if !matches!(intent, Intent::Restart { .. }) {
            self.announce_all(&plan);
        }
        let kept = named.iter().filter(|(_, edit)| edit.spec.as_ref().is_some_and(|spec| !spec.is_group()));
        let ids = Vec::from_iter(kept.map(|(id, _)| id));
        let awaited = if force { &[][..] } else { &ids };
        let earlier = awaited.iter().filter_map(|id| self.state.lock(id));
        Ok(Response::json(&Applied {
            deployment_id: plan.record.id.clone(),
            earlier_deployments: Vec::from_iter(earlier.map(|running| running.record.id.clone()).collect_set()),
            ids: ids.iter().map(ToString::to_string).collect(),
            restores: plan.affected().find_map(|one| one.restores).map(|version| version.to_string()),
        }))
    }

    fn change_for(&self, intent: &Intent, force: bool, is_dry_run: bool) -> Result<Change> {
        let intent = intent.clone();
        self.new_change(force, is_dry_run, move |catalog, rights| edits(&intent, catalog, rights))
    }

    /// Whether a request without `force` replaces the deployments that are in its way. A dry run shows what that would do.
    async fn overrides(&self, intent: &Intent, is_dry_run: bool) -> Result<bool> {
        if intent.ends_deployment() || self.state.running.is_empty() {
            return Ok(intent.ends_deployment());
        }
        let Err(Error::Locked(locks)) = self.submit(self.change_for(intent, false, true)?).await else { return Ok(false) };
        if is_dry_run || !matches!(intent, Intent::Deploy(_)) {
            return Ok(is_dry_run);
        }
        for lock in locks {
            if !self.has_stalled(&lock).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the tasks of a deployment's current step fail or get no resources.
    async fn has_stalled(&self, deployment: &str) -> Result<bool> {
        let running = self.state.running.values().find(|(plan, _)| plan.record.id == deployment);
        let Some(step) = running.and_then(|(plan, step)| plan.steps.get(*step)) else { return Ok(false) };
        for definition in step.definitions.iter().filter(|definition| definition.runs()) {
            if self.describe(definition, &self.status(&definition.id).await?).problem.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Publishes the events that the routes of apps and pods would.
    fn announce_all(&self, plan: &Plan) {
        for one in plan.affected() {
            let (kind, body) = match one.action {
                Action::Stop if one.is_pod() => ("pod_deleted_event", json!({})),
                Action::Stop => continue,
                Action::Start if one.is_pod() => ("pod_created_event", json!({})),
                _ if one.is_pod() => ("pod_updated_event", json!({})),
                _ => ("api_post_event", json!({ "appDefinition": self.definition_json(one) })),
            };
            self.publish_request(kind, &one.id, body);
        }
    }
}

fn edits(intent: &Intent, catalog: &Catalog, rights: &Rights) -> Result<Edits> {
    let edit_one = |id: &str, edit: &dyn Fn(&Definition) -> Result<Edit>| -> Result<Edits> {
        let id = Id::root().resolve(id).map_err(|why| Error::invalid("/id", why))?;
        let current = catalog.get(&id).filter(|found| found.runs()).ok_or_else(|| Error::not_found("app", &id))?;
        Ok(Edits::from([(id, edit(current)?)]))
    };
    let mut edits = match intent {
        Intent::Deploy(file) => deploy(catalog, rights, file.clone())?,
        Intent::Scale { id, instances } => edit_one(id, &|current| Ok(Edit::put(current.spec.with_instances(*instances))))?,
        Intent::Restart { id } => edit_one(id, &|current| Ok(Edit::restart(current)))?,
        Intent::Rollback { id, to } => edit_one(id, &|current| roll_back(catalog, current, to.as_deref()))?,
        Intent::Remove { id, destroy_data } => remove(catalog, id, *destroy_data)?,
    };
    for edit in edits.values_mut() {
        edit.is_watched = true;
    }
    Ok(edits)
}

fn deploy(catalog: &Catalog, rights: &Rights, mut file: Value) -> Result<Edits> {
    let unknown = unknown_members(&file).into_iter().map(|member| (member.path, vec!["unknown member".to_owned()]));
    let unknown: Details = unknown.collect_map();
    if !unknown.is_empty() {
        return Err(Error::Invalid(unknown));
    }
    for (id, holder) in without_instances(&mut file) {
        if let Some(count) = catalog.running_count(&id) {
            holder["instances"] = count.into();
        }
    }
    edits_of_file(catalog, rights, &file)
}

/// A group goes with all its members.
fn remove(catalog: &Catalog, id: &str, destroy_data: bool) -> Result<Edits> {
    let id = Id::root().resolve(id).map_err(|why| Error::invalid("/id", why))?;
    if id.is_root() || catalog.get(&id).is_none() {
        return Err(Error::not_found("app", &id));
    }
    let edit = if destroy_data { Edit::remove } else { Edit::remove_keeping_volumes };
    Ok(catalog.subtree(&id).map(|member| (member.id.clone(), edit())).collect_map())
}

fn roll_back(catalog: &Catalog, current: &Definition, to: Option<&str>) -> Result<Edit> {
    let id = &current.id;
    let old = match to {
        Some(version) => catalog.version(current.spec.kind(), id, version)?,
        None => catalog.rollback_target(current).ok_or_else(|| {
            let advice = "deploy another file, or name a version of `mesos app show` with --to";
            Error::Status(409, format!("{id} has no earlier version to return to; {advice}"))
        })?,
    };
    let mut edit = Edit::restore(old);
    edit.spec = Some(old.spec.with_instances(current.spec.instances()));
    Ok(edit)
}
