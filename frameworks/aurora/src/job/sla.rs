//! Decides whether a job can spare a task for a drain or an update.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use mesos_framework::{
    fetch::{Fetch, Fetched},
    prelude::*,
};
use serde_json::{Value, json};

use super::{Job, TaskRecord};
use crate::{
    hosts::Maintenance,
    model::{CoordinatorSlaPolicy, ScheduleStatus, SlaPolicy},
    storage::now_millis,
};

pub(crate) const TIMER: &str = "sla";
/// How often a task that could not be spared is considered again.
const RETRY_INTERVAL: Duration = secs(5);

/// The state of a job's checks. It is not stored: a new leader asks again.
#[derive(Default)]
pub(crate) struct Sla {
    /// The instances that this `advance` may stop.
    admitted: BTreeSet<u32>,
    is_blocked: bool,
    has_timer: bool,
    /// The instance to ask a coordinator about, at the end of this `advance`.
    question: Option<(u32, CoordinatorSlaPolicy)>,
    /// The task of the request in progress, and the member of the response that has the answer.
    asked: Option<(String, String)>,
    /// The task that the coordinator has just released.
    released: Option<String>,
    /// The tasks that it has refused since the timer was set.
    refused: BTreeSet<String>,
}

/// How many of `total` instances a policy lets be down. As in Aurora, that is at least one.
pub(super) fn max_unavailable(policy: &SlaPolicy, total: usize) -> u32 {
    let required = match policy {
        SlaPolicy::Percentage(policy) => (policy.percentage.0 * total as f64 / 100.0).ceil() as u64,
        SlaPolicy::Count(policy) => policy.count,
        SlaPolicy::Coordinator(_) => u64::MAX,
    };
    (total as u64).saturating_sub(required).max(1) as u32
}

impl Sla {
    /// Decides whether an instance's task may stop now. If so, later decisions count it as down.
    pub(super) fn admit(
        &mut self,
        policy: &SlaPolicy,
        instance: u32,
        tasks: &BTreeMap<u32, TaskRecord>,
        now: Duration,
    ) -> bool {
        let Some(task) = tasks.get(&instance).filter(|task| task.status() == ScheduleStatus::Running) else { return true };
        let has_enough_others = |uptime: u64| {
            let is_up = |(other, task): &(&u32, &TaskRecord)| {
                let is_steady = task.status() == ScheduleStatus::Running && now.saturating_sub(task.since()) >= secs(uptime);
                is_steady && **other != instance && !self.admitted.contains(other)
            };
            tasks.len() - tasks.iter().filter(is_up).count() <= max_unavailable(policy, tasks.len()) as usize
        };
        let is_admitted = match policy {
            SlaPolicy::Percentage(policy) => has_enough_others(policy.duration_secs),
            SlaPolicy::Count(policy) => has_enough_others(policy.duration_secs),
            SlaPolicy::Coordinator(_) if self.released.as_ref() == Some(&task.id) => true,
            SlaPolicy::Coordinator(coordinator) => {
                if self.question.is_none() && !self.refused.contains(&task.id) {
                    self.question = Some((instance, coordinator.clone()));
                }
                false
            }
        };
        self.admitted.extend(is_admitted.then_some(instance));
        self.is_blocked |= !is_admitted;
        is_admitted
    }

    pub(crate) fn ask_again(&mut self) {
        self.has_timer = false;
        self.refused.clear();
    }

    pub(crate) fn on_answer(&mut self, result: Result<Fetched, String>) {
        let Some((task, member)) = self.asked.take() else { return };
        let answer = result.and_then(|response| match serde_json::from_str::<Value>(&response.body) {
            _ if response.status != 200 => Err(format!("status {}", response.status)),
            Ok(body) => body[&member].as_bool().ok_or_else(|| format!("the response has no boolean {member:?}")),
            Err(error) => Err(error.to_string()),
        });
        if let Err(why) = &answer {
            tracing::warn!(task, why, "the SLA coordinator gave no answer");
        }
        if answer == Ok(true) {
            self.released = Some(task);
        } else {
            self.refused.insert(task);
        }
    }
}

impl Job {
    /// Stops the tasks on draining hosts, as far as their SLA policies allow.
    pub(super) fn drain(&mut self, maintenance: &Maintenance, step: &mut Step) {
        let on_draining_host = |(instance, task): (&u32, &TaskRecord)| {
            if task.status().is_stopping() {
                return None;
            }
            let drain = maintenance.drain_of(task.host.as_ref()?)?;
            Some((*instance, self.config(task.version).clone(), drain))
        };
        for (instance, config, drain) in Vec::from_iter(self.tasks.iter().filter_map(on_draining_host)) {
            let default_policy = if config.production { drain.default_policy.as_ref() } else { None };
            let policy = config.sla_policy.as_ref().or(default_policy);
            let is_overdue = now_millis(step) >= drain.deadline_millis;
            if is_overdue || policy.is_none_or(|policy| self.sla.admit(policy, instance, &self.tasks, step.now())) {
                self.stop(instance, ScheduleStatus::Draining, "Draining the host for maintenance", step);
            }
        }
    }

    /// Sends the request and sets the timer that this `advance` has shown a need for.
    pub(super) fn finish_sla_checks(&mut self, step: &mut Step) {
        self.sla.admitted.clear();
        self.sla.released = None;
        if take(&mut self.sla.is_blocked) && !self.sla.has_timer {
            self.sla.has_timer = true;
            step.wake_at(self.timer(TIMER), step.now() + RETRY_INTERVAL);
        }
        let Some((instance, coordinator)) = self.sla.question.take() else { return };
        if step.is_fetching(&self.group) {
            return;
        }
        let Some(task) = self.tasks.get(&instance) else { return };
        let name = format!("{}/{instance}", self.state.key);
        let separator = if coordinator.coordinator_url.contains('?') { '&' } else { '?' };
        let mut request = Fetch::new("POST", format!("{}{separator}task={name}", coordinator.coordinator_url));
        request.body = Some(json!({ "task": name, "taskConfig": self.scheduled_task(instance, task) }));
        let member = if coordinator.status_key.is_empty() { "drain".to_owned() } else { coordinator.status_key };
        self.sla.asked = Some((task.id.clone(), member));
        request.role = Some(self.state.role.clone());
        step.fetch(&self.group, request);
    }
}
