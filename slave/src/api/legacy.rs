//! `/state`, `/containers` and the other JSON endpoints that predate the operator API.

use libprocess::http::{Request, Response};
use mesos_http::{
    acl::Action,
    daemon,
    legacy::{self, merge},
    model::Detail,
};
use mesos_protocol::task::Task;
use serde_json::{Value, json};

use super::Api;
use crate::snapshot::{ExecutorContainer, ExecutorView, FrameworkView, Snapshot};

impl Api {
    pub(super) async fn state(&self, request: &Request) -> Result<Response, Response> {
        let Snapshot { info, total, used, master, frameworks, completed_frameworks, .. } =
            self.visible_state(request).await?;
        let (clock, detail) = (self.node.clock(), Detail::of(request));
        let mut state = json!({
            "start_time": clock.since_epoch().saturating_sub(clock.now()).as_secs_f64(),
            "id": info.id,
            "pid": format!("slave(1)@{}", self.node.address()),
            "hostname": info.hostname,
            "master_hostname": master,
            "capabilities": info.capabilities.iter().map(|capability| capability.name()).collect::<Vec<_>>(),
            "resources": legacy::resources(&total),
            "used_resources": legacy::resources(&used),
            "reserved_resources": legacy::reserved(&total),
            "reserved_resources_full": legacy::reserved_full(&total),
            "reserved_resources_allocated": legacy::reserved(&used),
            "unreserved_resources": legacy::resources(&total.unreserved()),
            "unreserved_resources_full": legacy::resources_full(&total.unreserved()),
            "unreserved_resources_allocated": legacy::resources(&used.unreserved()),
            "resource_providers": [],
            "attributes": legacy::attributes(&info.attributes),
        });
        for (name, views) in [("frameworks", frameworks), ("completed_frameworks", completed_frameworks)] {
            state[name] = views.iter().map(|view| framework(view, detail)).collect();
        }
        let shows_flags = detail == Detail::Full && self.approver(request).allows_all(Action::ViewFlags);
        let flags = json!(shows_flags.then(|| self.node.flags()));
        let optional =
            json!({ "domain": info.domain.as_ref().map(legacy::domain), "log_dir": flags["log_dir"], "flags": flags });
        Ok(Response::json(&merge(merge(state, optional), legacy::message(&daemon::version()))))
    }

    pub(super) async fn legacy_containers(&self, request: &Request) -> Result<Response, Response> {
        let filter = ["container_id", "framework_id", "executor_id"].map(|name| request.query.get(name));
        if matches!(filter, [Some(_), Some(_), _] | [_, None, Some(_)]) {
            return Err(Response::error(
                400,
                "filter by container_id alone, or by framework_id with or without executor_id",
            ));
        }
        if request.role == Some(libprocess::Role::Framework) {
            let owner = filter[1].and_then(|id| mesos_protocol::ids::FrameworkId::new(id).ok());
            let owner = owner.ok_or_else(|| Response::error(403, "a framework must filter by its framework_id"))?;
            self.check_owner(request, &owner, owner.as_str()).await?;
        }
        let mut containers = self.visible_containers(request).await?;
        containers.retain(|container| {
            let ids = [container.id.as_str(), container.framework_id.as_str(), container.executor_id.as_str()];
            filter.iter().zip(ids).all(|(wanted, id)| wanted.is_none_or(|wanted| wanted == id))
        });
        let entries = self.with_usage(&containers).await.into_iter().zip(&containers).map(|(entry, container)| {
            let status = legacy::message(&mesos_v1::ContainerStatus::from(&container.status));
            merge(entry, json!({ "container_id": container.id, "status": status }))
        });
        Ok(Response::json(&entries.collect::<Value>()))
    }

    pub(super) async fn statistics(&self, request: &Request) -> Result<Response, Response> {
        let mut entries = self.with_usage(&self.visible_containers(request).await?).await;
        entries.retain(|entry| entry.get("statistics").is_some());
        Ok(Response::json(&entries))
    }

    async fn with_usage(&self, containers: &[ExecutorContainer]) -> Vec<Value> {
        let ids = containers.iter().map(|container| container.id.clone()).collect();
        let usage = self.sampler.measure(ids).await;
        let entries = containers.iter().map(|ExecutorContainer { id, framework_id, executor_id, name, source, .. }| {
            let entry =
                json!({ "executor_id": executor_id, "executor_name": name, "framework_id": framework_id, "source": source });
            merge(entry, json!({ "statistics": usage.get(id) }))
        });
        entries.collect()
    }

    pub(super) async fn pending(&self, request: &Request) -> Result<Response, Response> {
        let containers = self.visible_containers(request).await?.into_iter();
        let pending = containers.filter(|container| container.destroying || container.status.executor_pid.is_none());
        let pending = pending.map(|container| {
            let operation = if container.destroying { "destroy" } else { "launch" };
            json!({ "operation": operation, "args": { "containerId": container.id } })
        });
        Ok(Response::json(&json!({ "pending": pending.collect::<Value>() })))
    }
}

fn framework(view: &FrameworkView, detail: Detail) -> Value {
    let mut framework = legacy::framework(&view.info);
    framework["principal"] = json!(view.info.principal);
    framework["roles"] = json!(view.info.roles);
    framework["executors"] = view.executors.iter().map(|view| executor(view, detail)).collect();
    framework["completed_executors"] = view.completed_executors.iter().map(|view| executor(view, detail)).collect();
    framework
}

fn executor(view: &ExecutorView, detail: Detail) -> Value {
    let active = || view.queued.iter().chain(&view.launched);
    let ended = || view.completed.iter().chain(&view.terminated);
    let mut resources = view.info.resources.clone();
    active().for_each(|task| resources.add(&task.resources));
    let mut executor = json!({
        "id": view.info.executor_id,
        "name": view.info.name.as_deref().unwrap_or(""),
        "source": view.info.source.as_deref().unwrap_or(""),
        "container": view.container_id,
        "directory": view.directory,
        "state": view.phase.name(),
        "resources": legacy::resources(&resources),
        "role": legacy::role(active().chain(ended()).next().map_or(&resources, |task| &task.resources)),
    });
    let task = |task: &Task| json!(legacy::task(task, detail).with_causes());
    executor["tasks"] = view.launched.iter().map(task).collect();
    executor["queued_tasks"] = view.queued.iter().map(task).collect();
    executor["completed_tasks"] = ended().map(task).collect();
    merge(executor, json!({ "labels": legacy::labels(&view.info.labels), "type": view.info.kind.map(|kind| kind.name()) }))
}
