//! Adds the members that Singularity writes although they are not set. Stored values lack them.

use serde_json::{Value, json};

/// Completes each deploy in a reply or an event, and removes the members that have no value.
pub(crate) fn complete(value: &mut Value) {
    fn visit(value: &mut Value) {
        match value {
            Value::Object(members) => {
                for (name, member) in members {
                    // A marker has the same names, but no `id`.
                    if matches!(name.as_str(), "deploy" | "activeDeploy" | "pendingDeploy") && member["id"].is_string() {
                        deploy(member);
                    } else {
                        visit(member);
                    }
                }
            }
            Value::Array(items) => {
                for item in items {
                    visit(item);
                }
            }
            _ => {}
        }
    }
    visit(value);
    super::prune(value);
}

/// Adds the missing members to the object at a JSON pointer, or to each object of an array there.
fn fill(value: &mut Value, pointer: &str, defaults: &Value) {
    match value.pointer_mut(pointer) {
        Some(Value::Array(items)) => {
            for item in items {
                fill(item, "", defaults);
            }
        }
        Some(Value::Object(members)) => {
            for (name, default) in defaults.as_object().into_iter().flatten().filter(|(_, default)| !default.is_null()) {
                members.entry(name).or_insert_with(|| default.clone());
            }
        }
        _ => {}
    }
}

fn resources() -> Value {
    json!({ "cpus": 0.0, "memoryMb": 0.0, "diskMb": 0.0, "numPorts": 0 })
}

fn artifact() -> Value {
    json!({ "cache": false, "executable": false, "extract": true })
}

fn pairs(map: &Value) -> Option<Value> {
    Some(map.as_object()?.iter().map(|(key, value)| json!({ "key": key, "value": value })).collect())
}

fn deploy(deploy: &mut Value) {
    let by_instance = deploy["taskLabels"]
        .as_object()
        .map(|all| Value::from_iter(all.iter().map(|(number, labels)| (number, pairs(labels)))));
    let own = json!({
        "s3UploaderAdditionalFiles": [],
        "canaryDeploySettings": {},
        "mesosLabels": pairs(&deploy["labels"]),
        "mesosTaskLabels": by_instance,
    });
    fill(deploy, "", &own);
    let step = deploy["deployInstanceCountPerStep"].as_u64();
    let wait = deploy["deployStepWaitTimeMs"].as_u64();
    let canary = json!({
        "enableCanaryDeploy": step.is_some(),
        "instanceGroupSize": step.unwrap_or(1),
        "acceptanceMode": if wait.is_some() { "TIMED" } else { "NONE" },
        "waitMillisBetweenGroups": wait.unwrap_or(0),
        "allowedTasksFailuresPerGroup": deploy["maxTaskRetries"].as_u64().unwrap_or(0),
        "canaryCycleCount": 3,
    });
    fill(deploy, "/canaryDeploySettings", &canary);
    fill(deploy, "/resources", &resources());
    fill(deploy, "/customExecutorResources", &resources());
    fill(deploy, "/uris", &artifact());
    let executor = json!({
        "embeddedArtifacts": [], "externalArtifacts": [], "s3Artifacts": [], "successfulExitCodes": [],
        "extraCmdLineArgs": [], "loggingExtraFields": {},
    });
    fill(deploy, "/executorData", &executor);
    if let Some(found) = deploy.get_mut("runImmediately") {
        run(found);
    }
    if let Some(found) = deploy.get_mut("containerInfo") {
        container(found);
    }
}

fn container(container: &mut Value) {
    fill(container, "", &json!({ "type": "MESOS" }));
    let parameters = pairs(&container["docker"]["parameters"]).unwrap_or(json!([]));
    let docker = json!({ "privileged": false, "forcePullImage": false, "portMappings": [], "dockerParameters": parameters });
    fill(container, "/docker", &docker);
    let ports = json!({ "hostPort": 0, "containerPort": 0 });
    let kinds = json!({ "hostPortType": "LITERAL", "containerPortType": "LITERAL", "protocol": "tcp" });
    fill(container, "/docker/portMappings", &super::with(kinds, ports.clone()));
    fill(container, "/mesos/image", &json!({ "type": "DOCKER", "cached": true }));
    for network in container.get_mut("networkInfos").and_then(Value::as_array_mut).into_iter().flatten() {
        fill(network, "/portMappings", &ports);
    }
    for volume in container.get_mut("volumes").and_then(Value::as_array_mut).into_iter().flatten() {
        fill(volume, "/source/dockerVolume", &json!({ "driverOptions": {} }));
    }
}

pub(super) fn run(run: &mut Value) {
    let own = json!({
        "s3UploaderAdditionalFiles": [], "extraArtifacts": [], "envOverrides": {},
        "requiredAgentAttributeOverrides": {}, "allowedAgentAttributeOverrides": {},
    });
    fill(run, "", &own);
    let older = json!({
        "requiredSlaveAttributeOverrides": run["requiredAgentAttributeOverrides"],
        "allowedSlaveAttributeOverrides": run["allowedAgentAttributeOverrides"],
    });
    fill(run, "", &older);
    fill(run, "/resources", &resources());
    fill(run, "/extraArtifacts", &artifact());
}
