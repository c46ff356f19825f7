//! Keeps a load balancer's upstreams equal to the tasks that should get traffic, with one change in progress at a time.
//!
//! A task that may be in the balancer is killed only after its removal. Without `--load_balancer_uri`, a change is published
//! for `mesos lb`, and counts as applied after a fixed time.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::Collect;
use mesos_framework::{
    fetch::{Fetch, Fetched},
    prelude::*,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{BALANCER, By, CleanupType, DeployState, Entry, Shared, TaskRecord, deploys::FailureReason};
use crate::model::{Deploy, Millis, now};

/// `mesos lb` polls every second, and then reloads HAProxy.
const PUBLICATION_TIME: Millis = 3000;
const POLL_INTERVAL: Millis = 1000;
const RETRY_DELAY: Millis = 5000;
/// A change that takes longer is canceled.
const TIMEOUT: Millis = 60_000;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Upstream {
    pub(crate) host: String,
    pub(crate) port: u16,
    /// In the form of the balancer's API.
    description: Value,
}

#[derive(Serialize, Deserialize)]
struct Change {
    id: String,
    added: BTreeMap<TaskId, Upstream>,
    removed: BTreeSet<TaskId>,
    /// The version of the deploy that waits for it.
    deploy: Option<u64>,
    began_at: Millis,
    is_accepted: bool,
    /// It deletes the service itself.
    #[serde(default)]
    is_deletion: bool,
    #[serde(skip)]
    polled_at: Millis,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Balancer {
    pub(crate) upstreams: BTreeMap<TaskId, Upstream>,
    /// The service as of the last change, in the form of the balancer's API.
    pub(crate) service: Value,
    change: Option<Change>,
    /// Why the last change has failed.
    pub(crate) error: Option<String>,
    retry_at: Millis,
    /// The request is being deleted, and its service is to follow the last upstream.
    #[serde(default)]
    pub(crate) deletes_service: bool,
}

impl Balancer {
    pub(super) fn is_idle(&self) -> bool {
        self.upstreams.is_empty() && self.change.is_none() && !self.is_deletion_due()
    }

    fn is_deletion_due(&self) -> bool {
        self.deletes_service && self.upstreams.is_empty() && !self.service.is_null()
    }

    /// The upstreams as they will be after the change in progress.
    pub(crate) fn published(&self) -> impl Iterator<Item = &Upstream> {
        let kept =
            self.upstreams.iter().filter(|(id, _)| !self.change.as_ref().is_some_and(|change| change.removed.contains(*id)));
        kept.chain(self.change.iter().flat_map(|change| &change.added)).map(|(_, upstream)| upstream)
    }
}

impl Entry {
    /// Returns whether the balancer has exactly the tasks that it should have.
    pub(super) fn advance_balancer(&mut self, shared: &mut Shared, step: &mut Step) -> bool {
        if !self.record.definition.is_load_balanced() {
            return true;
        }
        if self.record.balancer.change.is_some() {
            self.poll_balancer(shared, step);
        }
        if self.record.balancer.change.is_some() {
            return false;
        }
        let (wanted, upstreams) = (self.wanted_upstreams(step), &self.record.balancer.upstreams);
        let removed = upstreams.keys().filter(|id| !wanted.contains(*id)).cloned().collect_set();
        let added = wanted.into_iter().filter(|id| !upstreams.contains_key(id));
        let added = BTreeMap::from_iter(added.map(|id| (id.clone(), self.upstream(&self.tasks[&id]))));
        if added.is_empty() && removed.is_empty() && !self.record.balancer.is_deletion_due() {
            return true;
        }
        if self.is_due(self.record.balancer.retry_at, step) {
            self.begin_change(added, removed, step);
            self.poll_balancer(shared, step);
        }
        false
    }

    /// The tasks of a deploy's step enter together, in place of those that they replace.
    fn wanted_upstreams(&self, step: &Step) -> BTreeSet<TaskId> {
        let is_switching = self.replicas.awaits_switch();
        let pending = self.record.pending.as_ref();
        let is_early = |task: &TaskRecord| {
            let is_in_step =
                pending.is_some_and(|pending| pending.marker.version == task.version && task.instance > pending.current);
            is_in_step && !is_switching && !self.record.balancer.upstreams.contains_key(&task.id)
        };
        let is_wanted = |task: &&TaskRecord| {
            task.is_healthy && !is_early(task) && step.task(&task.id).is_some_and(|task| !task.is_killing)
        };
        let runs = self.replicas.all().values().flat_map(|replica| {
            let old = if is_switching { None } else { replica.old.as_ref() };
            replica.run.iter().chain(old)
        });
        runs.filter_map(|run| self.tasks.get(&run.task)).filter(is_wanted).map(|task| task.id.clone()).collect_set()
    }

    fn upstream(&self, task: &TaskRecord) -> Upstream {
        let deploy = &self.deploys[&task.version];
        let port = task.port(deploy.load_balancer_port_index);
        let group = deploy.load_balancer_upstream_group.as_deref().unwrap_or("default");
        let description =
            json!({ "upstream": task.address(port), "requestId": task.id, "rackId": task.rack, "group": group });
        Upstream { host: task.site.host.clone(), port, description }
    }

    fn service(&self, deploy: &Deploy) -> Value {
        json!({
            "serviceId": deploy.load_balancer_service_id_override.as_deref().unwrap_or(self.id()),
            "owners": self.record.definition.owners,
            "serviceBasePath": deploy.service_base_path,
            "additionalPaths": deploy.load_balancer_additional_routes,
            "loadBalancerGroups": deploy.load_balancer_groups,
            "options": deploy.load_balancer_options,
            "templateName": deploy.load_balancer_template,
            "domains": deploy.load_balancer_domains,
        })
    }

    fn begin_change(&mut self, added: BTreeMap<TaskId, Upstream>, removed: BTreeSet<TaskId>, step: &mut Step) {
        let pending = self.record.pending.as_ref().filter(|pending| pending.current > 0 || self.replicas.awaits_switch());
        if let Some(deploy) = pending.and(self.pending_deploy()).or(self.active_deploy()) {
            self.record.balancer.service = self.service(deploy);
        }
        let marker = match &self.record.pending {
            Some(pending) if self.replicas.awaits_switch() => Some(&pending.marker),
            _ => None,
        };
        let name = match (marker, added.keys().next(), removed.first()) {
            (Some(marker), _, _) => format!("{}-{}", self.id(), marker.deploy_id),
            (None, Some(task), _) => format!("{task}-ADD"),
            (None, None, Some(task)) => format!("{task}-REMOVE"),
            (None, None, None) => format!("{}-DELETE", self.id()),
        };
        let deploy = marker.map(|marker| marker.version);
        // The balancer applies each id once, but a task may be added again after a rollback.
        let id = format!("{name}-{}", self.next_number());
        for task in added.keys() {
            step.hold_kill(task);
        }
        let is_deletion = added.is_empty() && removed.is_empty();
        self.record.balancer.change =
            Some(Change { id, added, removed, deploy, began_at: now(step), is_accepted: false, is_deletion, polled_at: 0 });
    }

    fn poll_balancer(&mut self, shared: &mut Shared, step: &mut Step) {
        let Some(Change { began_at, polled_at, deploy, .. }) = self.record.balancer.change else { return };
        let Some(uri) = shared.config.load_balancer_uri.clone() else {
            if self.is_due(began_at + PUBLICATION_TIME, step) {
                self.end_change(Ok(()), shared, step);
            }
            return;
        };
        let is_overdue = self.is_due(began_at + TIMEOUT, step);
        if is_overdue {
            let cause = self.record.balancer.error.as_deref().unwrap_or("it is still waiting");
            self.fail_waiting_deploy(
                deploy,
                format!("the load balancer did not finish within a minute: {cause}"),
                shared,
                step,
            );
        }
        let key = format!("{BALANCER}{}", self.id());
        if step.is_fetching(&key) || !self.is_due(polled_at + POLL_INTERVAL, step) {
            return;
        }
        let Balancer { upstreams, service, change: Some(change), .. } = &mut self.record.balancer else { return };
        change.polled_at = now(step);
        let own_uri = match uri.split_once('?') {
            Some((base, query)) => format!("{}/{}?{query}", base.trim_end_matches('/'), change.id),
            None => format!("{}/{}", uri.trim_end_matches('/'), change.id),
        };
        let mut fetch = match (is_overdue, change.is_accepted) {
            (true, _) => Fetch::new("DELETE", own_uri),
            (false, true) => Fetch::new("GET", own_uri),
            (false, false) => Fetch::new("POST", uri),
        };
        if fetch.method == "POST" {
            let mut body = json!({
                "loadBalancerRequestId": change.id,
                "loadBalancerService": service,
                "addUpstreams": Vec::from_iter(change.added.values().map(|upstream| &upstream.description)),
                "removeUpstreams": Vec::from_iter(change.removed.iter().filter_map(|id| Some(&upstreams.get(id)?.description))),
            });
            if change.is_deletion {
                body["action"] = "DELETE".into();
            }
            fetch.body = Some(body);
        }
        // A response may repeat the request.
        fetch.max_bytes = 1 << 20;
        fetch.role = Some(self.record.scope.role.clone());
        step.fetch(key, fetch);
    }

    pub(crate) fn on_balancer_response(&mut self, result: Result<Fetched, String>, shared: &mut Shared, step: &mut Step) {
        let Some(change) = &mut self.record.balancer.change else { return };
        let response = match result {
            Ok(response) if response.status < 500 => response,
            other => {
                self.record.balancer.error =
                    Some(other.map_or_else(|error| error, |response| format!("status {}", response.status)));
                return;
            }
        };
        let body: Value = serde_json::from_str(&response.body).unwrap_or_default();
        let is_canceling = change.polled_at >= change.began_at + TIMEOUT;
        let state = if response.is_success() { body["loadBalancerState"].as_str() } else { None };
        match state {
            Some("SUCCESS") => self.end_change(Ok(()), shared, step),
            Some("WAITING" | "CANCELING") => change.is_accepted = true,
            Some("UNKNOWN") if !is_canceling => change.is_accepted = false,
            _ => {
                let cause = body["message"].as_str().unwrap_or(&response.body);
                let state = state.map_or(format!("status {}", response.status), str::to_owned);
                self.end_change(Err(format!("the load balancer answered {state:.30}: {cause:.500}")), shared, step);
            }
        }
    }

    fn end_change(&mut self, result: Result<(), String>, shared: &mut Shared, step: &mut Step) {
        let balancer = &mut self.record.balancer;
        let Some(Change { added, removed, deploy, is_deletion, .. }) = balancer.change.take() else { return };
        balancer.error = result.err();
        let Some(message) = balancer.error.clone() else {
            balancer.upstreams.retain(|id, _| !removed.contains(id));
            balancer.upstreams.extend(added);
            if is_deletion {
                balancer.service = Value::Null;
            }
            for task in &removed {
                step.release_kill(task);
            }
            return;
        };
        balancer.retry_at = now(step) + RETRY_DELAY;
        for task in added.keys() {
            step.release_kill(task);
            if deploy.is_none() {
                self.kill(task, CleanupType::UnhealthyNewTask, &By::system(&message), shared, step);
            }
        }
        self.fail_waiting_deploy(deploy, message, shared, step);
    }

    fn fail_waiting_deploy(&mut self, deploy: Option<u64>, message: String, shared: &mut Shared, step: &mut Step) {
        if deploy.is_some() && deploy == self.record.pending.as_ref().map(|pending| pending.marker.version) {
            self.fail_deploy(DeployState::Failed, FailureReason::LoadBalancerUpdateFailed, message, shared, step);
            // The replicas have to follow.
            self.wake_at = Some(now(step));
        }
    }
}
