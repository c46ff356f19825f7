//! The values of the downward API.

use mesos_framework::capacity::Agent;
use serde_json::json;

use crate::{
    model::{Container, Pod, ResourceField},
    quantity::Size,
};

pub(super) fn field(pod: &Pod, agent: &Agent, path: &str) -> Result<String, String> {
    let Pod { metadata, spec, .. } = pod;
    for (name, map) in [("metadata.labels", &metadata.labels), ("metadata.annotations", &metadata.annotations)] {
        let Some(subscript) = path.strip_prefix(name) else { continue };
        if subscript.is_empty() {
            return Ok(Vec::from_iter(map.iter().map(|(key, value)| format!("{key}={}", json!(value)))).join("\n"));
        }
        return Ok(map.get(subscript.trim_matches(['[', '\'', ']'])).cloned().unwrap_or_default());
    }
    Ok(match path {
        "metadata.name" => metadata.name.clone(),
        "metadata.namespace" => metadata.namespace.clone(),
        "metadata.uid" => metadata.uid.clone(),
        "spec.nodeName" => spec.node_name.clone(),
        "spec.serviceAccountName" => spec.service_account_name.clone(),
        "status.hostIP" | "status.hostIPs" => agent.address.ip().to_string(),
        _ => return Err(format!("Mesos does not support the fieldPath {path}")),
    })
}

/// A limit that is not set counts as all that the agent has.
pub(super) fn resource(pod: &Pod, agent: &Agent, own: &Container, field: &ResourceField) -> Result<String, String> {
    let name = if field.container_name.is_empty() { &own.name } else { &field.container_name };
    let container = pod.spec.all_containers().find(|container| container.name == *name);
    let resources =
        &container.ok_or_else(|| format!("a resourceFieldRef names the container {name}, which the pod lacks"))?.resources;
    let total = Size::of(&agent.total);
    let or = |amount: u64, default: u64| if amount == 0 { default } else { amount };
    // Quantities are in thousandths.
    let amount = match field.resource.as_str() {
        "requests.cpu" => resources.requests.cpu.0,
        "requests.memory" => resources.requests.memory.0,
        "limits.cpu" => or(resources.limits.cpu.0, total.millicpus),
        "limits.memory" => or(resources.limits.memory.0, total.mebibytes.saturating_mul(1000 << 20)),
        other => return Err(format!("Mesos does not support the resourceFieldRef {other}; use cpu or memory")),
    };
    Ok(amount.div_ceil(or(field.divisor.0, 1000)).to_string())
}
