//! Why instances are not running: `/v2/queue` in Marathon's terms, and `/v2/why` in sentences.

use std::{collections::BTreeMap, time::Duration};

use libprocess::http::Response;
use mesos_driver::placement::Location;
use mesos_protocol::resources::{Amount, Resource};
use serde::Serialize;
use serde_json::{Value, json};

use super::{Call, empty, ok, path_id, views::Embed};
use crate::{
    app::{
        self, Status,
        instance::{Failure, Instance},
        placement::{Cause, OfferLog, Rejection},
    },
    error::{Error, Result},
    model::{Definition, Id, app::EVERY_AGENT},
};

/// An app in a crash loop is ready between its crashes.
const RECENT_FAILURE: Duration = Duration::from_secs(30);

/// The state of an app or pod, with the reasons for missing instances.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Explanation {
    id: Id,
    kind: &'static str,
    pub(super) wanted: usize,
    /// The ready instances of the current version.
    ready: usize,
    /// The ready instances of any version, but no more than are wanted. This is the count that users see.
    pub(super) serving: usize,
    pub(super) outdated: usize,
    queued: usize,
    pub(super) deployment: Option<String>,
    /// While it is failing, the last one is the cause.
    pub(super) reasons: Vec<String>,
    nearest_agent: Option<Value>,
    failures: u32,
    last_task_failure: Option<Failure>,
    pub(super) is_failing: bool,
}

impl Call {
    pub(super) async fn queue(&self, method: &str, path: &[&str]) -> Result<Response> {
        match (method, path) {
            ("GET", []) => {
                let mut queue = Vec::new();
                for definition in self.members(&Id::root()) {
                    let status = self.status(&definition.id).await?;
                    if status.queued > 0
                        && let Some(log) = &status.offers
                    {
                        queue.push(self.queue_entry(&definition, &status, log));
                    }
                }
                ok(json!({ "queue": queue }))
            }
            ("DELETE", [id @ .., "delay"]) => {
                let id = path_id("app", method, id)?;
                if !self.has_actor(&id) {
                    return Err(Error::Status(404, format!("Application {id} not found in tasks queue.")));
                }
                self.control_app(&id, app::Message::ResetBackoff).await.map(|()| empty(204))
            }
            _ => Err(self.no_route()),
        }
    }

    pub(super) fn queue_entry(&self, definition: &Definition, status: &Status, log: &OfferLog) -> Value {
        let mut last_causes = BTreeMap::new();
        for rejection in &log.rejections {
            *last_causes.entry(rejection.shortfalls[0].cause).or_default() += 1;
        }
        let mut entry = json!({
            definition.spec.kind(): self.definition_json(definition),
            "count": status.queued,
            "delay": { "timeLeftSeconds": status.delay.as_secs_f64().ceil() as u64, "overdue": status.delay.is_zero() },
            "since": log.since,
            "processedOffersSummary": {
                "processedOffersCount": log.processed,
                "unusedOffersCount": log.causes.values().sum::<usize>(),
                "lastUnusedOfferAt": log.last_unused,
                "lastUsedOfferAt": log.last_used,
                "rejectSummaryLastOffers": summary(&last_causes, log.rejections.len()),
                "rejectSummaryLaunchAttempt": summary(&log.causes, log.processed),
            },
        });
        if Embed::new(&self.request, &[]).has("lastUnusedOffers") {
            entry["lastUnusedOffers"] = log.rejections.iter().map(unused_offer).collect();
        }
        entry
    }

    pub(super) async fn why(&self, id: &Id) -> Result<Response> {
        let definition =
            self.state.catalog.get(id).filter(|found| found.runs()).ok_or_else(|| Error::not_found("app", id))?;
        let status = self.status(id).await?;
        let tasks = status.instances.iter().flat_map(|one| {
            one.tasks.iter().map(move |task| {
                json!({
                    "id": task.id, "state": one.state_of(task).name(), "healthy": one.is_healthy(), "host": one.host(),
                    "ports": task.host_ports(), "version": one.version, "startedAt": task.started_at,
                    "checkResult": task.check_result, "agentId": one.agent_id,
                })
            })
        });
        let mut explanation = json!(self.explain(definition, &status));
        explanation["tasks"] = tasks.collect();
        let unknown = self.unknown_volumes(id.instance_prefix()).await?.len();
        if let Some(reasons) = explanation["reasons"].as_array_mut()
            && unknown > 0
        {
            reasons.push(format!("{unknown} unknown instances have left volumes; see `mesos app volumes`").into());
        }
        explanation["warnings"] = self.state.catalog.missing_dependencies(id).into();
        explanation["lastInstances"] = json!(self.state.catalog.running_count(id));
        ok(explanation)
    }

    /// After a recent failure, most of the wait was backoff.
    fn waits_for_first_offer(&self, status: &Status) -> bool {
        let now = self.shared.now();
        let has_just_failed = status.failure.as_ref().is_some_and(|failure| now.since(failure.timestamp) < RECENT_FAILURE);
        status.offers.as_ref().is_some_and(|log| now.since(log.since).as_secs() > 0)
            && !(status.failures > 0 && has_just_failed)
    }

    pub(super) fn explain(&self, definition: &Definition, status: &Status) -> Explanation {
        let deployment = self.state.lock(&definition.id).map(|plan| &plan.record.id);
        let active = status.instances.iter().filter(|one| one.is_active());
        let (current, old): (Vec<_>, Vec<_>) = active.partition(|one| one.generation == definition.generation);
        let ready = current.iter().filter(|one| one.is_ready()).count();
        let wanted = match definition.spec.as_app().has_flag(EVERY_AGENT) {
            true => current.len() + status.queued,
            false => definition.spec.instances() as usize,
        };
        let serving = wanted.min(ready + old.iter().filter(|one| one.is_ready()).count());
        let nearest = status.offers.as_ref().and_then(|log| log.rejections.first());
        let missing: Vec<&str> =
            nearest.iter().flat_map(|one| &one.shortfalls).map(|shortfall| shortfall.text.as_str()).collect();

        let mut reasons = Vec::new();
        if let Some(deployment) = deployment
            && status.target != Some(definition.version)
        {
            reasons.push(format!("the deployment {deployment} first has to finish its earlier steps, such as dependencies"));
        }
        if status.queued > 0 && !status.delay.is_zero() {
            reasons.push(format!("the next launch is in {} s, because of backoff", status.delay.as_secs_f64().ceil()));
        } else if let Some(offer) = nearest.map(|one| one.agent.offer()) {
            reasons.push(format!(
                "no offer fits; the nearest agent is {} ({}): {}",
                Location::of(offer).display_name(),
                offer.agent_id,
                missing.join("; ")
            ));
        } else if status.queued > 0 && self.waits_for_first_offer(status) {
            reasons.push(match definition.spec.group_role() {
                Some(role) => format!(
                    "no agent has offered resources for the role {role}; check its quota, and that the master allows the role"
                ),
                None => "no agent has offered resources; `mesos agents` shows how much is free".into(),
            });
        }
        let mut obstacles = BTreeMap::<String, usize>::new();
        // During backoff, a stopped instance does not wait for its volumes.
        let waiting = status.instances.iter().filter(|one| one.is_live() || status.delay.is_zero());
        for text in waiting.filter_map(obstacle) {
            *obstacles.entry(text).or_default() += 1;
        }
        reasons.extend(obstacles.iter().take(10).map(|(text, count)| format!("{count} {text}")));
        let failure = status.failure.as_ref().filter(|failure| {
            let is_recent = status.failures > 0 && self.shared.now().since(failure.timestamp) < RECENT_FAILURE;
            failure.version >= definition.last_config_change && (ready < wanted || (is_recent && wanted > 0))
        });
        if let Some(failure) = failure {
            reasons.push(format!("the last task ended with {} on {}: {}", failure.state, failure.host, failure.message));
        }
        let nearest = nearest.map(
            |one| json!({ "id": one.agent.offer().agent_id, "hostname": one.agent.offer().hostname, "missing": missing }),
        );
        Explanation {
            id: definition.id.clone(),
            kind: definition.spec.kind(),
            wanted,
            ready,
            serving,
            outdated: old.len(),
            queued: status.queued,
            deployment: deployment.cloned(),
            reasons,
            nearest_agent: nearest,
            failures: status.failures,
            last_task_failure: status.failure.clone(),
            is_failing: failure.is_some(),
        }
    }
}

/// What keeps an instance from being ready.
fn obstacle(instance: &Instance) -> Option<String> {
    if instance.keeps_its_place() && !instance.is_live() {
        let advice = format!(
            "if `mesos drain` lists that agent, an administrator can reactivate it; if the volumes are lost for good, \
             `mesos app volumes destroy {}` starts the instance empty",
            instance.id
        );
        return Some(format!("waiting for volumes on {}; {advice}", instance.location.display_name()));
    }
    if instance.is_ready() || !instance.is_live() {
        return None;
    }
    Some(match instance.live_tasks().flat_map(|task| &task.health).find(|health| health.alive != Some(true)) {
        _ if instance.unreachable_since.is_some() => format!("unreachable on {}", instance.location.display_name()),
        _ if instance.is_staging() => "starting".into(),
        _ if !instance.is_running() => "stopping".into(),
        Some(health) => health
            .last_failure_cause
            .as_ref()
            .map_or("waiting for a health check".into(), |cause| format!("failing a health check: {cause}")),
        None => "waiting for the readiness check".into(),
    })
}

/// Each cause is tested on the offers that passed the earlier ones.
fn summary(causes: &BTreeMap<Cause, usize>, mut processed: usize) -> Value {
    let mut rows = Vec::new();
    for (cause, declined) in causes {
        rows.push(json!({ "reason": cause, "declined": declined, "processed": processed }));
        processed -= declined;
    }
    rows.into()
}

fn unused_offer(Rejection { agent, at, shortfalls }: &Rejection) -> Value {
    let resource = |resource: &Resource| {
        let mut value =
            json!({ "name": resource.name().as_str(), "role": resource.reserved_for().map_or("*", |role| role.as_str()) });
        match resource.amount() {
            Amount::Ranges(ranges) => {
                value["ranges"] = ranges.iter().map(|range| json!({ "begin": range.begin(), "end": range.end() })).collect()
            }
            _ => value["scalar"] = json!(resource.scalar().map(|scalar| scalar.as_f64())),
        }
        value
    };
    let offer = agent.offer();
    let attributes = offer.attributes.iter().map(|one| json!({ "name": one.name(), "text": one.value().to_string() }));
    json!({
        "offer": {
            "id": offer.id, "agentId": offer.agent_id, "hostname": offer.hostname, "attributes": attributes.collect::<Value>(),
            "resources": agent.available.resources().iter().map(resource).collect::<Value>(),
        },
        "reason": shortfalls.iter().map(|shortfall| shortfall.cause).collect::<Vec<_>>(),
        "timestamp": at,
    })
}
