//! Describes the load-balanced requests to `mesos lb`, in the form of Marathon's `/v2/apps`.

use mesos_driver::access::Action;
use mesos_framework::prelude::*;
use serde_json::{Value, json};

use super::Reply;
use crate::{
    Singularity,
    entry::Entry,
    model::{Deploy, conflict, ensure},
};

/// Refuses the settings that `mesos lb` would not apply.
pub(super) fn check(deploy: &Deploy, call: &Call<'_>) -> Result<(), ApiError> {
    let has_own_route =
        ["HAPROXY_0_PORT", "HAPROXY_0_VHOST"].iter().any(|key| deploy.load_balancer_options.contains_key(*key));
    let advice = "loadBalancerDomains: in a cluster with users, `mesos lb` needs at least one";
    ensure(has_own_route || !deploy.load_balancer_domains.is_empty() || !has_users(call), advice)?;
    let is_label = |(key, value): (&String, &Value)| key.starts_with("HAPROXY_") && value.is_string();
    ensure(
        deploy.load_balancer_options.iter().all(is_label),
        "loadBalancerOptions: `mesos lb` takes only HAPROXY_ labels with text",
    )?;
    let others = [
        ("loadBalancerTemplate", &deploy.load_balancer_template),
        ("loadBalancerServiceIdOverride", &deploy.load_balancer_service_id_override),
        ("loadBalancerUpstreamGroup", &deploy.load_balancer_upstream_group),
    ];
    for (member, value) in others {
        ensure(value.is_none(), format!("{member}: it needs --load_balancer_uri"))?;
    }
    Ok(())
}

fn has_users(call: &Call<'_>) -> bool {
    call.approver.for_principal(None).is_under_policy()
}

/// A partial list would make the load balancer drop the others, so the caller must see all roles.
pub(super) fn apps(scheduler: &Singularity, call: &Call<'_>) -> Reply {
    call.approver.check_all(Action::ViewFrameworks)?;
    call.approver.check_all(Action::ViewTasks)?;
    if scheduler.shared.config.load_balancer_uri.is_some() {
        return Err(conflict("Singularity uses the balancer at --load_balancer_uri; remove that flag to use `mesos lb`"));
    }
    let apps = scheduler.entries.values().filter(|entry| !entry.record.balancer.service.is_null()).map(app);
    Ok(json!({ "apps": Vec::from_iter(apps), "policyEnforced": has_users(call) }))
}

fn app(entry: &Entry) -> Value {
    let (balancer, role) = (&entry.record.balancer, &entry.record.scope.role);
    let service = &balancer.service;
    let texts = |member: &str| Vec::from_iter(service[member].as_array().into_iter().flatten().filter_map(Value::as_str));
    let paths = Vec::from_iter(service["serviceBasePath"].as_str().into_iter().chain(texts("additionalPaths")));
    let labels = json!({
        "HAPROXY_GROUP": texts("loadBalancerGroups").join(","),
        "HAPROXY_0_MODE": "http",
        "HAPROXY_0_PATH": paths.join(","),
        "HAPROXY_0_VHOST": Some(texts("domains").join(",")).filter(|hosts| !hosts.is_empty()),
    });
    let tasks = balancer.published().map(|one| json!({ "state": "TASK_RUNNING", "host": one.host, "ports": [one.port] }));
    // The load balancer restricts an app below its role's name, as one that the role's members can change.
    json!({
        "id": format!("/{role}/singularity/{}", entry.id()),
        "workload": entry.id(),
        "role": role,
        "labels": crate::views::with(labels, service["options"].clone()),
        "portDefinitions": [{ "usesHttpPort": true }],
        "tasks": Vec::from_iter(tasks),
    })
}
