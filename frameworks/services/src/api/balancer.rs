//! Describes the labelled services to `mesos lb`, in the form of Marathon's `/v2/apps`.

use mesos_discovery::lb::{LabelProblems, check_app};
use mesos_driver::access::Action;
use mesos_framework::{internal::StepInternal, prelude::*};
use serde_json::{Value, json};

use crate::{Services, revision::Spec, service::Service};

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
    let all = services.stacks.values().flat_map(|stack| stack.services.values());
    let apps = all.filter(|service| service.spec.is_balanced() && !service.conditions.stops).map(app);
    Ok(json!({ "apps": Vec::from_iter(apps), "policyEnforced": has_users(call), "restore": step.recent_restore() }))
}

/// Fails if no load balancer could apply the labels of a service.
pub(super) fn check(spec: &Spec, call: &Call<'_>) -> Result<(), LabelProblems> {
    check_app(&definition(spec), has_users(call))
}

fn has_users(call: &Call<'_>) -> bool {
    call.approver.for_principal(None).is_under_policy()
}

fn app(service: &Service) -> Value {
    let spec = &service.spec;
    let mut tasks = Vec::new();
    let staying = service.replicas.all().iter().filter(|(_, replica)| !replica.is_leaving);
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

/// A service as an app without instances.
fn definition(spec: &Spec) -> Value {
    let role = &spec.stack.role;
    let has_actors = spec.service.actors || spec.service.keyed;
    let definitions = spec.service.ports.iter().map(|port| {
        let takes_calls = has_actors && port.0.name == "call";
        json!({ "name": port.0.name, "port": port.0.service_port.get(), "takesCalls": takes_calls })
    });
    // The load balancer restricts an app below its role's name, as one that the role's members can change.
    json!({
        "id": format!("/{role}/stacks/{}/{}", spec.stack.name, spec.name),
        "role": role,
        "workload": spec.stack.name,
        "service": spec.name,
        "labels": spec.service.labels,
        "portDefinitions": Vec::from_iter(definitions),
    })
}
