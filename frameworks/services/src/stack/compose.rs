//! Recognises a Compose file, which is easily mistaken for a stack file.

use std::collections::BTreeSet;

use serde_json::Value;

const TOP_LEVEL: [&str; 5] = ["configs", "networks", "secrets", "version", "volumes"];

/// Members of Compose's services, and what a stack file has instead.
const MEMBERS: [(&str, &str); 12] = [
    ("build", "image"),
    ("container_name", "remove it"),
    ("deploy", "instances, cpus and mem"),
    ("entrypoint", "command"),
    ("env_file", "env or secrets"),
    ("environment", "env"),
    ("expose", "ports"),
    ("healthcheck", "health and ready"),
    ("networks", "remove it"),
    ("restart", "remove it"),
    ("stop_grace_period", "kill_grace"),
    ("volumes", "volume, files or upload"),
];

pub(super) const PORT_ADVICE: &str = "a port has a name, and is not mapped as in a Compose file; see docs/compose.md";

/// Lists what to change, if `document` looks like a Compose file.
pub(super) fn explain(document: &Value) -> Option<String> {
    let services = document["services"].as_object()?;
    // Compose needs one of these in each service.
    if services.is_empty() || !services.values().all(|service| service.get("image").or(service.get("build")).is_some()) {
        return None;
    }
    let mut changes = BTreeSet::new();
    for name in TOP_LEVEL.into_iter().filter(|name| document.get(name).is_some()) {
        changes.insert(format!("top-level {name} (remove it)"));
    }
    for service in services.values() {
        for (name, replacement) in MEMBERS.into_iter().filter(|(name, _)| service.get(name).is_some()) {
            changes.insert(format!("{name} ({replacement})"));
        }
    }
    if changes.is_empty() {
        return None;
    }
    let changes = Vec::from_iter(changes).join(", ");
    Some(format!("this looks like a Compose file; docs/compose.md shows how to make it a stack file. Replace: {changes}"))
}
