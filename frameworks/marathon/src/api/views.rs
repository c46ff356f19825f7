//! The JSON of apps and tasks. Some clients reject unknown members, so these shapes have no extensions.

use std::collections::BTreeSet;

use libprocess::{collections::Collect, http::Request};
use serde_json::{Value, json};

use super::Call;
use crate::{
    app::{
        Status,
        instance::{Health, Instance},
    },
    model::{Definition, Spec, Time, input},
};

/// The `embed` parameters, without prefixes such as `apps.`.
pub(super) struct Embed(BTreeSet<String>);

impl Embed {
    pub(super) fn new(request: &Request, always: &[&str]) -> Embed {
        let asked = request.query_values("embed").join(",");
        let mut names: BTreeSet<&str> =
            asked.split(',').filter_map(|name| name.rsplit('.').next()).chain(always.iter().copied()).collect_set();
        for (name, implied) in [("failures", "lastTaskFailure"), ("failures", "tasks"), ("tasks", "deployments")] {
            names.extend(names.contains(name).then_some(implied));
        }
        Embed(names.into_iter().map(String::from).collect_set())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains(name)
    }
}

impl Call {
    pub(super) fn definition_json(&self, definition: &Definition) -> Value {
        let mut value = match &definition.spec {
            Spec::App(app) => {
                let mut value = input::write_app(app);
                value["versionInfo"] =
                    json!({ "lastScalingAt": definition.version, "lastConfigChangeAt": definition.last_config_change });
                value
            }
            Spec::Pod(pod) => crate::model::default_mem::without_marks(json!(pod)),
            Spec::Group(group) => json!(group),
        };
        value["id"] = json!(definition.id);
        value["version"] = json!(definition.version);
        value["role"] = self.role(definition).into();
        value
    }

    pub(super) fn role<'a>(&'a self, definition: &'a Definition) -> &'a str {
        definition.spec.group_role().unwrap_or(self.shared.config.mesos_role.as_str())
    }

    pub(super) fn app_json(&self, app: &Definition, status: &Status, embed: &Embed) -> Value {
        let mut value = self.definition_json(app);
        if embed.has("counts") {
            for (name, count) in ["tasksStaged", "tasksRunning", "tasksHealthy", "tasksUnhealthy"]
                .into_iter()
                .zip(counts(status.instances.iter()))
            {
                value[name] = count.into();
            }
        }
        if embed.has("deployments") {
            value["deployments"] = self.state.lock(&app.id).iter().map(|plan| json!({ "id": plan.record.id })).collect();
        }
        if embed.has("tasks") {
            value["tasks"] = status.instances.iter().map(|instance| self.task_json(app, instance)).collect();
        }
        if embed.has("readiness") {
            value["readinessCheckResults"] = readiness_results(app, status);
        }
        if embed.has("lastTaskFailure") && status.failure.is_some() {
            value["lastTaskFailure"] = json!(status.failure);
        }
        if embed.has("taskStats") {
            value["taskStats"] = task_stats(app, status, self.shared.now());
        }
        value
    }

    pub(super) fn task_json(&self, app: &Definition, instance: &Instance) -> Value {
        let task = &instance.tasks[0];
        let result = |health: &Health| {
            json!({
                "alive": health.alive == Some(true) && instance.is_running(), "consecutiveFailures": health.consecutive_failures,
                "firstSuccess": health.first_success, "lastSuccess": health.last_success, "lastFailure": health.last_failure,
                "lastFailureCause": health.last_failure_cause, "instanceId": instance.id, "taskId": task.id,
            })
        };
        let launched = self.state.catalog.versions(&app.id).find(|old| old.version == instance.version);
        let role = self.role(launched.map_or(app, |old| &**old));
        let mut value = json!({
            "id": task.id, "appId": app.id, "host": instance.host(), "slaveId": instance.agent_id,
            "ports": task.host_ports(), "servicePorts": app.spec.service_ports(), "ipAddresses": task.ip_addresses_json(),
            "state": instance.state_of(task).name(), "stagedAt": instance.staged_at, "startedAt": task.started_at,
            "version": instance.version, "role": role,
            "healthCheckResults": task.health.iter().filter(|health| health.alive.is_some()).map(result).collect::<Value>(),
            "localVolumes": local_volumes(app, instance),
        });
        if let Some(result) = &task.check_result {
            value["checkResult"] = result.clone();
        }
        for field in ["@region", "@zone"] {
            if let Some(name) = instance.location.get(field) {
                value[&field[1..]] = name.into();
            }
        }
        value
    }
}

pub(super) fn local_volumes(owner: &Definition, instance: &Instance) -> Value {
    let volume = |id: &String| {
        let part = |n| id.split('#').nth(n);
        json!({ "runSpecId": owner.id, "containerPath": part(1), "uuid": part(2), "persistenceId": id })
    };
    instance.reservation.iter().flat_map(|reservation| reservation.volumes()).map(volume).collect()
}

/// Staged, running, healthy and unhealthy instances.
pub(super) fn counts<'a>(instances: impl Iterator<Item = &'a Instance> + Clone) -> [usize; 4] {
    let running = instances.clone().filter(|one| one.is_running());
    let with_health = |health| running.clone().filter(|one| one.is_healthy() == Some(health)).count();
    [instances.filter(|one| one.is_staging()).count(), running.clone().count(), with_health(true), with_health(false)]
}

pub(super) fn readiness_results(app: &Definition, status: &Status) -> Value {
    let tasks =
        status.instances.iter().filter(|instance| instance.generation == app.generation).flat_map(Instance::live_tasks);
    let results = tasks.filter_map(|task| {
        let readiness = task.readiness.as_ref()?;
        let response = if readiness.check.preserve_last_response { readiness.last_response.as_ref() } else { None };
        Some(json!({ "name": readiness.check.name, "taskId": task.id, "ready": readiness.ready, "lastResponse": response }))
    });
    results.collect()
}

fn task_stats(app: &Definition, status: &Status, now: Time) -> Value {
    let mut stats = json!({});
    let mut add = |name: &str, selects: &dyn Fn(&Instance) -> bool| {
        let instances = status.instances.iter().filter(|one| one.is_live() && selects(one));
        if instances.clone().next().is_none() {
            return;
        }
        let [staged, running, healthy, unhealthy] = counts(instances.clone());
        stats[name]["stats"]["counts"] =
            json!({ "staged": staged, "running": running, "healthy": healthy, "unhealthy": unhealthy });
        let mut ages: Vec<f64> =
            instances.filter_map(|one| Some(now.since(one.tasks[0].started_at?).as_secs_f64())).collect();
        ages.sort_by(f64::total_cmp);
        if let Some(median) = ages.get(ages.len() / 2) {
            stats[name]["stats"]["lifeTime"] =
                json!({ "averageSeconds": ages.iter().sum::<f64>() / ages.len() as f64, "medianSeconds": median });
        }
    };
    add("startedAfterLastScaling", &|one| one.version >= app.version);
    add("withLatestConfig", &|one| one.generation == app.generation);
    add("withOutdatedConfig", &|one| one.generation != app.generation);
    add("totalSummary", &|_| true);
    stats
}
