//! `/v2/volumes`: lists the instances that have volumes, and adopts, releases or destroys the volumes of one.

use libprocess::http::Response;
use mesos_framework::volumes::{Unknown, requests};
use serde_json::{Value, json};

use super::{Call, ask, client_ip, ok};
use crate::{
    app::{self, instance::Instance},
    error::{Error, Result},
    model::Id,
    scheduler::{self, offers},
};

fn conflict(message: String) -> Error {
    Error::Status(409, message)
}

fn owned_json(app: &Id, instance: &Instance) -> Option<Value> {
    let ownership = instance.reservation.as_ref()?;
    let state = if ownership.is_wiped() {
        "destroying"
    } else if !ownership.is_in_service() {
        "retired"
    } else if instance.unreachable_since.is_some() {
        "unreachable"
    } else if instance.is_live() {
        "used"
    } else {
        "stopped"
    };
    Some(json!({
        "instanceId": instance.id, "appId": app, "state": state, "agentId": instance.agent_id, "host": instance.host(),
        "persistenceIds": ownership.volumes(),
    }))
}

fn is_foreign(unknown: &Unknown) -> bool {
    unknown.reserved.framework_id != unknown.offer.framework_id.as_str()
}

fn app_of(unknown: &Unknown) -> Option<Id> {
    Id::of_task(&unknown.reserved.owner).map(|(app, _)| app)
}

fn unknown_json(unknown: &Unknown) -> Value {
    let Unknown { reserved, offer, .. } = unknown;
    json!({
        "instanceId": reserved.owner, "appId": app_of(unknown),
        "state": if is_foreign(unknown) { "foreign" } else { "unknown" }, "agentId": offer.agent_id, "host": offer.hostname,
        "persistenceIds": reserved.volume_ids(), "frameworkId": reserved.framework_id, "taskIds": unknown.tasks,
        "resources": reserved.resources.to_unreserved().to_string(),
    })
}

impl Call {
    pub(super) async fn volumes(&self, method: &str, path: &[&str]) -> Result<Response> {
        match (method, path) {
            ("GET", []) => self.list_volumes().await,
            ("GET", ["lost"]) => self.list_lost_volumes().await,
            ("POST", [instance, "adopt"]) => self.adopt_volumes(instance).await,
            ("POST", [instance, "release"]) => self.release_volumes(instance).await,
            ("DELETE", [instance]) => self.destroy_volumes(instance).await,
            _ => Err(self.no_route()),
        }
    }

    /// The visible unknown reservations whose instance id starts with `prefix`.
    pub(super) async fn unknown_volumes(&self, prefix: String) -> Result<Vec<Unknown>> {
        let mut all = ask(&self.shared.scheduler, |reply| scheduler::Message::UnknownVolumes(prefix, reply)).await?;
        all.retain(|unknown| self.rights.sees_reservation(app_of(unknown).as_ref(), &unknown.offer.role));
        Ok(all)
    }

    async fn list_volumes(&self) -> Result<Response> {
        let mut volumes = Vec::new();
        let wanted = self.request.query.get("appId").map(|id| Id::parse(id)).transpose();
        let wanted = wanted.map_err(|why| Error::Status(400, format!("The query parameter 'appId' is invalid: {why}")))?;
        let mut unknown = self.unknown_volumes(wanted.as_ref().map(Id::instance_prefix).unwrap_or_default()).await?;
        for app in self.members(&wanted.unwrap_or_else(Id::root)) {
            if app.spec.as_app().is_resident() {
                let instances = self.status(&app.id).await?.instances;
                unknown.retain(|unknown| instances.iter().all(|instance| instance.id != unknown.reserved.owner));
                volumes.extend(instances.iter().filter_map(|instance| owned_json(&app.id, instance)));
            }
        }
        volumes.extend(unknown.iter().map(unknown_json));
        ok(json!({ "volumes": volumes }))
    }

    /// The unknown instances that still run, each with what to do about it.
    async fn list_lost_volumes(&self) -> Result<Response> {
        let mut volumes = Vec::new();
        for unknown in self.unknown_volumes(String::new()).await?.iter().filter(|unknown| !unknown.tasks.is_empty()) {
            let Some(app) = app_of(unknown) else { continue };
            let advice = match self.has_actor(&app) {
                true => format!(
                    "scale {app} up, or destroy the stopped instance that this one replaced; see `mesos app volumes`"
                ),
                false => format!("deploy {app} again, with the volumes and resources that it had"),
            };
            volumes.push(json!({ "id": unknown.reserved.owner, "tasks": unknown.tasks, "advice": advice }));
        }
        ok(json!({ "volumes": volumes }))
    }

    /// The instance with this id, if an app has it and it has volumes.
    async fn owner(&self, instance: &str) -> Result<Option<(Id, Instance)>> {
        let Some((app, _)) = Id::of_task(instance) else { return Ok(None) };
        let instances = self.status(&app).await?.instances;
        Ok(instances.into_iter().find(|one| one.id == instance && one.reservation.is_some()).map(|one| (app, one)))
    }

    async fn find_unknown(&self, instance: &str) -> Result<Unknown> {
        let listed = self.unknown_volumes(instance.to_owned()).await?;
        let unknown = listed.into_iter().find(|unknown| unknown.reserved.owner == instance).ok_or_else(|| {
            Error::Status(404, format!("No volumes of the instance '{instance}' are known; `mesos app volumes` lists them."))
        })?;
        // Another framework's data need not be that of the role's members.
        match app_of(&unknown) {
            Some(app) if !is_foreign(&unknown) => self.rights.check_place(&app, &app.parent())?,
            _ => self.rights.check_administers()?,
        }
        if is_foreign(&unknown) && !self.flag("force", false)? {
            return Err(conflict(format!(
                "The framework {} reserved these volumes. If that is no other running Marathon, repeat with ?force=true or \
                 --force.",
                unknown.reserved.framework_id
            )));
        }
        Ok(unknown)
    }

    async fn unlist(&self, instance: &str) -> Result<()> {
        let message = scheduler::Message::Queue(offers::Message::Resolved(instance.to_owned()));
        self.shared.scheduler.send(message).await.map_err(Error::unavailable)
    }

    async fn adopt_volumes(&self, instance: &str) -> Result<Response> {
        if self.owner(instance).await?.is_none() {
            let unknown = self.find_unknown(instance).await?;
            let (app, _) = Id::of_task(instance).ok_or_else(|| conflict(format!("'{instance}' names no app.")))?;
            if !self.has_actor(&app) {
                return Err(conflict(format!("The volumes belong to {app}. Deploy it again, and it uses them.")));
            }
            if requests::exists(&self.shared.store, instance).await.map_err(Error::unavailable)? {
                return Err(conflict("The volumes are being destroyed.".into()));
            }
            if let Some(why) = self.control_app(&app, |reply| app::Message::Adopt(Box::new(unknown.clone()), reply)).await? {
                return Err(conflict(format!("The instance cannot be adopted: {why}.")));
            }
            self.unlist(instance).await?;
        }
        let adopted = self.owner(instance).await?.and_then(|(app, instance)| owned_json(&app, &instance));
        ok(adopted.ok_or_else(|| Error::unavailable("the app was removed meanwhile"))?)
    }

    async fn release_volumes(&self, instance: &str) -> Result<Response> {
        let unknown =
            || Error::Status(404, format!("No app has the instance '{instance}'; `mesos app volumes` lists them."));
        let (app, _) = self.owner(instance).await?.ok_or_else(unknown)?;
        self.control_app(&app, |reply| app::Message::Release(instance.to_owned(), reply)).await?;
        match self.owner(instance).await? {
            Some((_, owner)) if owner.kill_at.is_some() && owner.unreachable_since.is_some() => Err(conflict(format!(
                "The instance may still run on {}, which is unreachable. Repeat this once that has returned. If it is lost for \
                 good, first run `mesos drain mark-gone {}`.",
                owner.host(),
                owner.agent_id
            ))),
            Some(_) => Err(conflict("The instance is not retired. Scale the app down first.".into())),
            None => ok(json!({ "instanceId": instance, "appId": app, "state": "unknown" })),
        }
    }

    async fn destroy_volumes(&self, instance: &str) -> Result<Response> {
        match self.owner(instance).await? {
            Some((_, owner)) if owner.is_live() && owner.unreachable_since.is_none() && !self.flag("force", false)? => {
                let advice = "Scale the app down first, or repeat with ?force=true or --force to kill it.";
                return Err(conflict(format!("The instance is running. {advice}")));
            }
            Some((app, owner)) => self.kill_all(&[(app, vec![owner])], true).await?,
            None => {
                let unknown = self.find_unknown(instance).await?;
                self.rights.check_destroys_volumes(&unknown.offer.role)?;
                if !unknown.tasks.is_empty() && !self.flag("force", false)? {
                    let advice = "Adopt it, or repeat with ?force=true or --force to kill it.";
                    return Err(conflict(format!("The instance is running. {advice}")));
                }
                let request = requests::record(instance, self.shared.node.clock().since_epoch());
                self.shared.store.commit(vec![request]).await.map_err(Error::unavailable)?;
                for task in &unknown.tasks {
                    self.shared.driver.kill(task);
                }
                self.unlist(instance).await?;
            }
        }
        tracing::info!(target: "audit", instance, client = client_ip(&self.request), "asked to destroy volumes");
        Ok(Response { status: 202, ..Response::json(&json!({ "instanceId": instance, "state": "destroying" })) })
    }
}
