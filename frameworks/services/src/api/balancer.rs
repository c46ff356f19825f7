//! Describes the labelled services to `mesos lb`, in the form of Marathon's `/v2/apps`.

use mesos_discovery::lb::{LabelProblems, check_app, conflicts};
use mesos_driver::access::Action;
use mesos_framework::prelude::*;
use serde_json::{Value, json};

use super::conflict;
use crate::{Services, deployment::Deployment, revision::Spec, service::Service};

/// A partial list would make the load balancer drop the others, so the caller must see all roles.
pub(super) fn apps(services: &Services, call: &Call<'_>, step: &mut Step) -> Result<Value, ApiError> {
    call.approver.check_all(Action::ViewFrameworks)?;
    call.approver.check_all(Action::ViewTasks)?;
    // After a restore, the stored tasks may have ended long ago. The load balancer keeps its last list meanwhile.
    if !step.has_searched_tasks() {
        return Err(ApiError::new(503, "the scheduler is comparing its tasks with the master's; try again in a moment"));
    }
    if call.query("awaitsAgents").is_some() {
        step.on_agents_awaited();
    }
    let apps = services.stacks.values().flat_map(claimants).map(app);
    Ok(json!({ "apps": Vec::from_iter(apps), "policyEnforced": has_users(call), "restore": step.recent_restore() }))
}

/// Fails if no load balancer could apply the labels of a service.
pub(super) fn check(spec: &Spec, call: &Call<'_>) -> Result<(), LabelProblems> {
    check_app(&definition(spec), has_users(call))
}

/// Fails if a service newly claims a port or a route of another role's stack, or of a stopped one. A running stack of the same
/// role may be about to hand it over, so that conflict is only reported.
pub(super) fn check_claims(services: &Services, call: &Call<'_>, stack: &Deployment, spec: &Spec) -> Result<(), ApiError> {
    if !spec.is_balanced() {
        return Ok(());
    }
    let is_rival = |other: &&Deployment| {
        other.name() != stack.name() && (other.is_stopped() || other.state.identity.role != spec.stack.role)
    };
    let rivals = Vec::from_iter(services.stacks.values().filter(is_rival));
    let earlier = Vec::from_iter(rivals.iter().copied().flat_map(claimants).map(|service| definition(&service.spec)));
    let conflicts_of = |spec: &Spec| conflicts(&definition(spec), &earlier, has_users(call));
    // Only the load balancer knows who was first in an existing conflict.
    let existing = Vec::from_iter(claimants(stack).flat_map(|service| conflicts_of(&service.spec)));
    let Some(new) = conflicts_of(spec).into_iter().find(|new| existing.iter().all(|old| old.claim != new.claim)) else {
        return Ok(());
    };
    let holder = rivals.iter().find(|other| claimants(other).any(|service| app_id(&service.spec) == new.rival));
    let (holder, advice) = match holder.filter(|other| call.approver.sees_workload(&other.workload())) {
        Some(other) => (format!("the stack {}", other.name()), "choose another, or remove that stack first"),
        None => ("a stack of another role".to_owned(), "choose another"),
    };
    Err(conflict(format!("services.{}.labels: {} belongs to {holder}; {advice}", spec.name, new.claim)))
}

/// The services of a stack that hold their ports and routes. They do until they are removed, also while they are stopped.
fn claimants(stack: &Deployment) -> impl Iterator<Item = &Service> {
    let is_removed = stack.is_down() && !stack.is_stopped();
    stack.services.values().filter(move |service| {
        let stays = !is_removed && stack.current().services.contains_key(&service.spec.name);
        service.spec.is_balanced() && (stays || !service.conditions.stops)
    })
}

fn has_users(call: &Call<'_>) -> bool {
    call.approver.for_principal(None).is_under_policy()
}

fn app(service: &Service) -> Value {
    let spec = &service.spec;
    let mut tasks = Vec::new();
    let staying = service.replicas.all().iter().filter(|(_, replica)| !replica.is_leaving && !service.conditions.stops);
    for (index, run) in staying.flat_map(|(index, replica)| replica.serving().map(move |run| (index, run))) {
        // A task of an earlier revision may have other ports.
        let own = service.spec_of(run.version);
        let port = |name| own.port_names().position(|own| own == name).and_then(|position| run.site.ports.get(position));
        let ports: Vec<_> = spec.port_names().map(port).collect();
        let state = if run.is_up() { "TASK_RUNNING" } else { "TASK_UNREACHABLE" };
        tasks.push(json!({
            "id": run.task,
            "instance": index.to_string(),
            "stateful": spec.service.stateful,
            "state": state,
            "slaveId": run.site.agent,
            "host": run.site.host,
            "ports": ports,
        }));
    }
    let mut app = definition(spec);
    app["instances"] = service.index_limit().into();
    app["tasks"] = tasks.into();
    app
}

/// The load balancer restricts an app below its role's name, as one that the role's members can change.
fn app_id(spec: &Spec) -> String {
    format!("/{}/stacks/{}/{}", spec.stack.role, spec.stack.name, spec.name)
}

/// A service as an app without instances.
fn definition(spec: &Spec) -> Value {
    let has_actors = spec.service.actors || spec.service.keyed;
    let definitions = spec.service.ports.iter().map(|port| {
        let takes_calls = has_actors && port.0.name == "call";
        json!({ "name": port.0.name, "port": port.0.service_port.get(), "takesCalls": takes_calls })
    });
    json!({
        "id": app_id(spec),
        "role": spec.stack.role,
        "workload": spec.stack.name,
        "service": spec.name,
        "labels": spec.service.labels,
        "portDefinitions": Vec::from_iter(definitions),
    })
}
