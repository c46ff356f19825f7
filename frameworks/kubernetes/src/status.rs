//! Describes a pod in the terms of Kubernetes' `PodStatus`.

use std::time::Duration;

use mesos_executors::lifecycle::Run;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    client::timestamp,
    model::{Container, Pod},
    record::{ContainerRecord, Record, TaskResult},
};

/// Why a pod waits or has failed. It is also the content of an event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Problem {
    pub(crate) reason: String,
    pub(crate) message: String,
}

impl Problem {
    pub(crate) const AGENT_LOST: &str = "AgentLost";
    pub(crate) const EVICTED: &str = "Evicted";
    pub(crate) const OUT_OF_RESOURCES: &str = "OutOfResources";

    pub(crate) fn new(reason: &str, message: impl AsRef<str>) -> Problem {
        Problem { reason: reason.to_owned(), message: format!("{:.1000}", message.as_ref()) }
    }

    pub(crate) fn in_config(message: String) -> Problem {
        Problem::new("CreateContainerConfigError", message)
    }

    /// The pod is not to blame, so a Job's `podFailurePolicy` may ignore the failure.
    fn is_disruption(&self) -> bool {
        [Problem::AGENT_LOST, Problem::EVICTED, Problem::OUT_OF_RESOURCES].contains(&self.reason.as_str())
    }
}

/// For a pod that has not been launched.
pub(crate) fn unlaunched(pod: &Pod, problem: &Problem, has_failed: bool, now: Duration) -> Value {
    let mut conditions = vec![condition(pod, "Ready", false, now)];
    if has_failed && problem.is_disruption() {
        conditions.push(condition(pod, "DisruptionTarget", true, now));
    }
    let phase = if has_failed { "Failed" } else { "Pending" };
    json!({ "phase": phase, "reason": problem.reason, "message": problem.message, "conditions": conditions })
}

pub(crate) fn launched(pod: &Pod, record: &Record, is_node_ready: bool, now: Duration) -> Value {
    let (init, main) = record.containers.split_at(pod.spec.init_containers.len().min(record.containers.len()));
    let has_succeeded = |container: &ContainerRecord| container.result == Some(TaskResult::Succeeded);
    let has_run = |container: &ContainerRecord| {
        let Some(run) = &container.report.current else { return false };
        run.started_at.is_some()
            || container.result.is_some()
            || container.report.previous.as_ref().is_some_and(|run| run.started_at.is_some())
    };
    // The executor runs the other containers only when the sidecars have started.
    let is_initialized = init.iter().all(has_succeeded)
        || main.iter().filter_map(|container| container.report.current.as_ref()).any(|run| !run.container.is_empty());
    let failure = if record.has_ended() { record.failure.clone().or_else(|| eviction(init, record)) } else { None };
    let phase = if record.has_ended() {
        if failure.is_none() && main.iter().all(has_succeeded) { "Succeeded" } else { "Failed" }
    } else if pod.status["phase"] == "Running" || (is_initialized && main.iter().all(has_run)) {
        "Running"
    } else {
        "Pending"
    };

    let waiting_reason = if init.is_empty() { "ContainerCreating" } else { "PodInitializing" };
    let describe = |(spec, container)| container_status(spec, container, waiting_reason);
    let mut init_statuses = Vec::from_iter(pod.spec.init_containers.iter().zip(init).map(describe));
    let mut are_sidecars_ready = true;
    for ((status, container), spec) in init_statuses.iter_mut().zip(init).zip(&pod.spec.init_containers) {
        if spec.is_sidecar() {
            are_sidecars_ready &= status["ready"] == true;
        } else {
            status["ready"] = has_succeeded(container).into();
        }
    }
    let statuses = Vec::from_iter(pod.spec.containers.iter().zip(main).map(describe));

    let are_ready = are_sidecars_ready && statuses.iter().all(|status| status["ready"] == true);
    let is_open = |gate: &Value| observed(pod, gate["conditionType"].as_str().unwrap_or_default())["status"] == "True";
    let mut conditions = vec![
        condition(pod, "Initialized", is_initialized, now),
        condition(pod, "ContainersReady", are_ready, now),
        condition(pod, "Ready", are_ready && is_node_ready && pod.spec.readiness_gates.iter().all(is_open), now),
    ];
    if failure.as_ref().is_some_and(Problem::is_disruption) {
        conditions.push(condition(pod, "DisruptionTarget", true, now));
    }
    json!({
        "phase": phase,
        "reason": failure.as_ref().map(|failure| &failure.reason),
        "message": failure.as_ref().map(|failure| &failure.message),
        "startTime": timestamp(record.launched_at),
        "hostIP": record.agent.ip(),
        "podIP": record.ip,
        "conditions": conditions,
        "initContainerStatuses": init_statuses,
        "containerStatuses": statuses,
    })
}

fn eviction(init: &[ContainerRecord], record: &Record) -> Option<Problem> {
    let has_init_failed = init.iter().any(|container| container.result == Some(TaskResult::Failed));
    let was_killed = record.containers.iter().any(|container| container.result == Some(TaskResult::Killed));
    (was_killed && !has_init_failed)
        .then(|| Problem::new(Problem::EVICTED, "Mesos has killed its tasks, for example in a drain"))
}

fn container_status(spec: &Container, container: &ContainerRecord, waiting_reason: &str) -> Value {
    let report = &container.report;
    let mut last = report.previous.as_ref();
    let state = match &report.current {
        Some(run) if container.result.is_some() => terminated(run),
        Some(run) if report.failed_pulls > 0 => {
            let reason = if report.failed_pulls == 1 { "ErrImagePull" } else { "ImagePullBackOff" };
            json!({ "waiting": { "reason": reason, "message": run.end.as_ref().map(|end| &end.message) } })
        }
        Some(run @ Run { end: Some(end), started_at, .. }) => {
            last = Some(run);
            let reason = if started_at.is_some() { "CrashLoopBackOff" } else { "RunContainerError" };
            json!({ "waiting": { "reason": reason, "message": end.message } })
        }
        Some(Run { started_at: Some(time), .. }) => json!({ "running": { "startedAt": timestamp(*time) } }),
        _ => json!({ "waiting": { "reason": waiting_reason } }),
    };
    let has_started = state["running"].is_object() && (spec.startup_probe.is_none() || container.has_been_healthy);
    json!({
        "name": container.name,
        "image": container.image,
        "containerID": format!("mesos://{}", container.task),
        "restartCount": report.restarts,
        "started": has_started,
        "ready": has_started && (spec.readiness_probe.is_none() || container.passes_readiness),
        "state": state,
        "lastState": last.map_or_else(|| json!({}), terminated),
    })
}

/// A missing exit code is filled in as a kubelet does it.
fn terminated(run: &Run) -> Value {
    let end = run.end.clone().unwrap_or_default();
    let (reason, code) = match end.code {
        _ if end.is_out_of_memory => ("OOMKilled", 137),
        Some(0) => ("Completed", 0),
        Some(code) => ("Error", code),
        None if run.started_at.is_none() => ("StartError", 128),
        None => ("ContainerStatusUnknown", 137),
    };
    json!({ "terminated": {
        "reason": reason,
        "exitCode": code,
        "message": end.message,
        "startedAt": run.started_at.map(timestamp),
        "finishedAt": timestamp(end.at),
    } })
}

fn observed<'a>(pod: &'a Pod, kind: &str) -> &'a Value {
    let mut conditions = pod.status["conditions"].as_array().into_iter().flatten();
    conditions.find(|condition| condition["type"] == kind).unwrap_or(&Value::Null)
}

fn condition(pod: &Pod, kind: &str, holds: bool, now: Duration) -> Value {
    let status = if holds { "True" } else { "False" };
    let old = observed(pod, kind);
    let since = if old["status"] == status { old["lastTransitionTime"].clone() } else { timestamp(now).into() };
    json!({ "type": kind, "status": status, "lastTransitionTime": since })
}

/// Whether a patch would change nothing. The API server adds members of its own, and leaves out empty ones.
pub(crate) fn is_applied(patch: &Value, observed: &Value) -> bool {
    match patch {
        Value::Object(members) => members.iter().all(|(name, member)| is_applied(member, &observed[name])),
        Value::Array(elements) => {
            elements.iter().all(|element| observed.as_array().into_iter().flatten().any(|other| is_applied(element, other)))
        }
        _ => patch == observed || (patch == "" && observed.is_null()),
    }
}
