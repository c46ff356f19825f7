//! `/v2/pods`

use std::{collections::BTreeSet, sync::Arc};

use libprocess::http::Response;
use mesos_driver::json::from_value;
use mesos_protocol::status::TaskState;
use serde_json::{Value, json};

use super::{Call, empty, located, ok, path_id, views::local_volumes, with_deployment};
use crate::{
    access::Rights,
    app::instance::{Failure, Health, Instance, Task},
    catalog::{Catalog, Edit},
    error::{Error, Result},
    model::{Definition, Id, Spec, input},
};

impl Call {
    pub(super) async fn pods(&self, method: &str, path: &[&str]) -> Result<Response> {
        let catalog = &self.state.catalog;
        let parse = |id: &[&str]| path_id("pod", method, id);
        let find = |id: &[&str]| catalog.find("pod", &parse(id)?);
        let all = || Vec::from_iter(self.members(&Id::root()).into_iter().filter(|member| member.is_pod()));
        match (method, path) {
            ("GET", []) => ok(all().iter().map(|pod| self.definition_json(pod)).collect()),
            ("POST", []) => self.put_pod(None).await,
            ("GET", ["::status"]) => {
                let mut statuses = Vec::new();
                for pod in all() {
                    statuses.push(self.pod_status(&pod).await?);
                }
                ok(statuses.into())
            }
            ("GET", [id @ .., "::status"]) => ok(self.pod_status(find(id)?).await?),
            ("GET", [id @ .., "::versions"]) => ok(catalog.versions(&find(id)?.id).map(|old| json!(old.version)).collect()),
            ("GET", [id @ .., "::versions", version]) => {
                ok(self.definition_json(catalog.version("pod", &parse(id)?, version)?))
            }
            ("DELETE", [id @ .., "::instances"]) => self.kill_instances(find(id)?, None).await,
            ("DELETE", [id @ .., "::instances", instance]) => self.kill_instances(find(id)?, Some(*instance)).await,
            ("GET", id) => ok(self.definition_json(find(id)?)),
            ("PUT", id) => self.put_pod(Some(parse(id)?)).await,
            ("POST", [id @ .., "::restart"]) => {
                let id = parse(id)?;
                let plan = self
                    .change(move |catalog, _| Ok([(id.clone(), Edit::restart(catalog.find("pod", &id)?))].into()))
                    .await?;
                Ok(super::deployed(200, &plan))
            }
            ("DELETE", id) => {
                let id = parse(id)?;
                let removed = id.clone();
                let plan =
                    self.change(move |catalog, _| catalog.find("pod", &id).map(|_| [(id, Edit::remove())].into())).await?;
                self.publish_request("pod_deleted_event", &removed, json!({}));
                Ok(with_deployment(202, &plan, empty(202)))
            }
            _ => Err(self.no_route()),
        }
    }

    async fn put_pod(&self, path: Option<Id>) -> Result<Response> {
        let (body, creates) = (self.body()?, path.is_none());
        let id = input::read_id(&body, &Id::root())?;
        if let Some(path) = path.filter(|path| *path != id) {
            return Err(Error::Status(400, format!("/id is '{id}', but the URL names '{path}'")));
        }
        let (edited, sent) = (id.clone(), body.clone());
        let plan = self
            .change(move |catalog, rights| {
                let edit = edit_pod(catalog, rights, &edited, &sent, catalog.enforces_role(&edited))?;
                match catalog.find("pod", &edited) {
                    Ok(_) if creates => Err(Error::Status(409, format!("A pod with id [{edited}] already exists."))),
                    _ => Ok([(edited, edit)].into()),
                }
            })
            .await?;
        self.publish_request(if creates { "pod_created_event" } else { "pod_updated_event" }, &id, json!({}));
        let pod = plan.affected().next().or(self.state.catalog.get(&id)).map_or(body, |pod| self.definition_json(pod));
        Ok(located(&id, with_deployment(if creates { 201 } else { 200 }, &plan, Response::json(&pod))))
    }

    async fn kill_instances(&self, pod: &Arc<Definition>, single: Option<&str>) -> Result<Response> {
        let named: BTreeSet<String> = match single {
            Some(id) => [id.to_owned()].into(),
            None => from_value(&self.body()?)?,
        };
        let mut instances = self.status(&pod.id).await?.instances;
        instances.retain(|instance| named.contains(&instance.id));
        let mut shown: Vec<_> = instances.iter().map(|instance| instance_status(pod, instance)).collect();
        let body = match single {
            Some(id) => shown.pop().ok_or_else(|| Error::not_found("instance", id))?,
            None => shown.into(),
        };
        self.kill(vec![(pod.clone(), instances)], body).await
    }

    async fn pod_status(&self, pod: &Definition) -> Result<Value> {
        let status = self.status(&pod.id).await?;
        let ready = status.instances.iter().filter(|instance| instance.is_ready()).count();
        let changed = status.instances.iter().map(|instance| instance.staged_at).fold(pod.version, Ord::max);
        let termination = |failure: &Failure| {
            json!({
                "instanceID": Id::of_task(failure.task_id.as_str()).map(|(_, instance)| instance),
                "terminatedAt": failure.timestamp, "message": failure.message,
                "containers": [{ "containerId": failure.task_id, "lastKnownState": failure.state }],
            })
        };
        Ok(json!({
            "id": pod.id, "spec": self.definition_json(pod),
            "status": if ready >= pod.spec.instances() as usize { "STABLE" } else { "DEGRADED" },
            "statusSince": changed, "lastChanged": changed, "lastUpdated": self.shared.now(),
            "instances": status.instances.iter().map(|instance| instance_status(pod, instance)).collect::<Value>(),
            "terminationHistory": status.failure.iter().map(termination).collect::<Value>(),
        }))
    }
}

pub(super) fn edit_pod(catalog: &Catalog, rights: &Rights, id: &Id, body: &Value, enforces_role: bool) -> Result<Edit> {
    let body = rights.complete(id, body, catalog.get(id).map(|current| &current.spec), false, enforces_role)?;
    let mut pod = input::read_pod(id, &body, &rights.config)?;
    if let Some(Spec::Pod(current)) = catalog.get(id).map(|current| &current.spec) {
        pod.keep_mem_marks(current);
    }
    Ok(Edit::put(Spec::Pod(pod)))
}

fn instance_status(pod: &Definition, instance: &Instance) -> Value {
    let status = match instance {
        _ if instance.is_ready() => "STABLE",
        _ if instance.is_staging() => "STAGING",
        _ if instance.is_active() => "DEGRADED",
        _ => "TERMINAL",
    };
    let container = |task: &Task| {
        let condition = |health: &Health| Some(json!({ "name": "healthy", "value": health.alive?.to_string() }));
        let healthy = task.state == TaskState::Running && task.health.iter().all(|health| health.alive == Some(true));
        let endpoints =
            task.ports.iter().map(|port| json!({ "name": port.name, "allocatedHostPort": port.host, "healthy": healthy }));
        json!({
            "name": task.id.as_str().rsplit('.').nth(1), "containerId": task.id, "status": instance.state_of(task).name(),
            "statusSince": task.started_at.unwrap_or(instance.staged_at), "endpoints": endpoints.collect::<Value>(),
            "conditions": task.health.iter().filter_map(condition).collect::<Value>(),
        })
    };
    json!({
        "id": instance.id, "status": status, "statusSince": instance.staged_at,
        "agentHostname": instance.host(), "agentId": instance.agent_id,
        "networks": [{ "addresses": instance.tasks[0].ip_addresses }],
        "containers": instance.tasks.iter().map(container).collect::<Value>(),
        "localVolumes": local_volumes(pod, instance),
        "specReference": format!("/v2/pods{}::versions/{}", pod.id, instance.version),
    })
}
