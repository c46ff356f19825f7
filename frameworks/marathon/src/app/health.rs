//! Runs health and readiness checks, and records their results. A change of health is stored with its instance.

use libprocess::{Context, time::secs};
use mesos_protocol::prelude::{TaskId, TaskState};
use serde_json::json;

use super::{
    AppActor, Effect, Message,
    instance::{Instance, Port, Task},
};
use crate::{
    model::{Definition, Id, checks::Protocol},
    probe::{Probe, ProbeResponse, ProbeResult},
};

/// Until its first result counts, a check runs at least this often.
const STARTUP_INTERVAL_SECONDS: u32 = 5;

/// One check of an app's task. Pods have only checks that run on the agent.
#[derive(Debug)]
pub(crate) struct ProbeId {
    instance: String,
    task: TaskId,
    /// The index of a health check, or `None` for the readiness check.
    health: Option<usize>,
}

impl ProbeId {
    fn schedule(self, seconds: u32, ctx: &mut Context<AppActor>) {
        ctx.after(secs(seconds.into()), ("probe", format!("{} {:?}", self.task, self.health)), Message::ProbeDue(self));
    }
}

pub(super) fn absolute_path(path: &str) -> String {
    format!("/{}", path.strip_prefix('/').unwrap_or(path))
}

impl AppActor {
    pub(super) fn start_probes(&mut self, ctx: &mut Context<Self>) {
        for instance in self.state.instances.values_mut() {
            for task in instance.tasks.iter_mut().filter(|task| task.state == TaskState::Running && !task.is_probed) {
                task.is_probed = true;
                let id = |health| ProbeId { instance: instance.id.clone(), task: task.id.clone(), health };
                for (index, _) in task.health.iter().enumerate().filter(|(_, health)| !health.check.protocol.runs_on_agent())
                {
                    id(Some(index)).schedule(1, ctx);
                }
                if task.readiness.as_ref().is_some_and(|readiness| !readiness.ready) {
                    id(None).schedule(0, ctx);
                }
            }
        }
    }

    /// The probed instance, unless its task has ended or is being killed.
    fn probed(&mut self, id: &ProbeId) -> Option<&mut Instance> {
        self.state
            .instances
            .get_mut(&id.instance)
            .filter(|one| one.is_live() && one.kill_at.is_none() && one.tasks[0].id == id.task)
    }

    pub(super) fn probe(&mut self, id: ProbeId, ctx: &mut Context<Self>) {
        let group = self.id.top_level_group().unwrap_or_else(Id::root);
        let Some(instance) = self.probed(&id) else { return };
        match target(instance, &instance.tasks[0], id.health, &group).zip(self.shared.config.prober.as_ref()) {
            Some((probe, prober)) => ctx.pipe(prober.0(probe), |result| Message::Probed(id, result)),
            None => self.on_probed(id, Err("the task has no IP address".into()), ctx),
        }
    }

    pub(super) fn on_probed(&mut self, id: ProbeId, result: ProbeResult, ctx: &mut Context<Self>) {
        let now = self.shared.now();
        let Some(Instance { tasks, .. }) = self.probed(&id) else { return };
        let Task { state, started_at, health, readiness, .. } = &mut tasks[0];
        if let Some(index) = id.health {
            let health = &mut health[index];
            let (check, mut interval) = (&health.check, health.check.interval_seconds);
            let in_grace = health.first_success.is_none()
                && started_at.is_none_or(|start| now < start.plus_seconds(check.grace_period_seconds));
            let failure = match result.map(|response| response.status) {
                _ if *state != TaskState::Running => return id.schedule(interval, ctx),
                Ok(100..200) if check.ignore_http_1xx => return id.schedule(interval, ctx),
                Ok(200..400) => None,
                Ok(status) => Some(format!("HTTP status {status}")),
                Err(cause) => Some(cause),
            };
            if in_grace && failure.is_some() {
                health.last_failure_cause = failure;
                interval = interval.min(STARTUP_INTERVAL_SECONDS);
            } else {
                self.record_health(&id.instance, 0, index, failure);
            }
            id.schedule(interval, ctx);
        } else if let Some(readiness) = readiness {
            readiness.ready =
                result.as_ref().is_ok_and(|response| readiness.check.http_status_codes_for_ready.contains(&response.status));
            readiness.last_response =
                Some(result.unwrap_or_else(|body| ProbeResponse { status: 504, content_type: "text/plain".into(), body }));
            if readiness.ready {
                self.dirty.insert(id.instance);
            } else {
                id.schedule(readiness.check.interval_seconds, ctx);
            }
        }
    }

    pub(super) fn record_health(&mut self, id: &str, task: usize, check: usize, failure: Option<String>) {
        let (now, alive, app) = (Some(self.shared.now()), failure.is_none(), &self.id);
        let Some(instance) = self.state.instances.get_mut(id) else { return };
        let (was_healthy, version, task_id) = (instance.is_healthy(), instance.version, instance.tasks[task].id.clone());
        let health = &mut instance.tasks[task].health[check];
        let mut publish = |kind, body| self.effects.push(Effect::Publish(kind, body));
        if alive {
            health.first_success = health.first_success.or(now);
            health.last_success = now;
            health.consecutive_failures = 0;
            health.last_failure_cause.take_if(|_| health.last_failure.is_none());
        } else {
            health.last_failure = now;
            health.last_failure_cause = failure.clone();
            health.consecutive_failures = health.consecutive_failures.saturating_add(1);
            publish("failed_health_check_event", json!({ "appId": app, "taskId": task_id, "healthCheck": health.check }));
        }
        if health.alive.replace(alive) != Some(alive) {
            self.dirty.insert(id.to_owned());
            let body = json!({ "appId": app, "instanceId": id, "taskId": task_id, "version": version, "alive": alive });
            publish("health_status_changed_event", body);
        }
        // The executor kills for its own checks.
        let is_fatal = !health.check.protocol.runs_on_agent()
            && (1..=health.consecutive_failures).contains(&health.check.max_consecutive_failures);
        if instance.is_healthy() != was_healthy {
            let body =
                json!({ "instanceId": id, "runSpecId": app, "healthy": instance.is_healthy(), "runSpecVersion": version });
            publish("instance_health_changed_event", body);
        }
        if is_fatal && let Some(cause) = failure {
            let body = json!({
                "appId": app, "taskId": task_id, "instanceId": id, "version": version, "reason": cause,
                "host": instance.host(), "slaveId": instance.agent_id,
            });
            publish("unhealthy_instance_kill_event", body);
            self.record_failure(
                id,
                task,
                TaskState::Killed,
                &format!("Task was killed since health check failed. Reason: {cause}"),
            );
            self.retire(id, false);
        }
    }

    /// Publishes that the checks of `next` replace the present ones.
    pub(super) fn announce_checks(&mut self, next: &Definition) {
        let added = match next.app() {
            Some(app) if next.runs() => app.health_checks.as_slice(),
            _ => &[],
        };
        for (kind, checks) in
            [("remove_health_check_event", &self.rules.health_checks[..]), ("add_health_check_event", added)]
        {
            let event =
                |check| Effect::Publish(kind, json!({ "appId": self.id, "version": next.version, "healthCheck": check }));
            self.effects.extend(checks.iter().map(event));
        }
    }
}

fn target(instance: &Instance, task: &Task, health: Option<usize>, group: &Id) -> Option<Probe> {
    let probe = |port: &Port, protocol: Protocol, path: &str, timeout: u32| {
        let host = if port.host.is_some() { instance.host() } else { task.ip_addresses.first()?.as_str() };
        let (port, timeout) = (port.host.unwrap_or(port.container), secs(timeout.into()));
        Some(Probe {
            host: host.to_owned(),
            port,
            scheme: protocol.scheme(),
            path: absolute_path(path),
            timeout,
            group: group.to_string(),
        })
    };
    let Some(index) = health else {
        let check = &task.readiness.as_ref()?.check;
        let port = task.ports.iter().find(|port| port.name.as_ref() == Some(&check.port_name))?;
        return probe(port, check.protocol, &check.path, check.timeout_seconds);
    };
    let check = &task.health[index].check;
    let on_host = task.ports.iter().all(|port| port.host.is_some());
    let fixed = check.port.map(|port| Port { name: None, host: on_host.then_some(port), container: port });
    let port = fixed.as_ref().or_else(|| task.ports.get(check.port_index?))?;
    probe(port, check.protocol, check.path.as_deref().unwrap_or_default(), check.timeout_seconds)
}
