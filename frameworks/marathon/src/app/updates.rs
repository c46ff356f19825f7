//! The life cycle of instances: status updates, kills and timeouts.

use std::time::Duration;

use libprocess::time::{millis, secs};
use mesos_framework::{tasks::Outcome, volumes::CREATION_TIMEOUT};
use mesos_protocol::prelude::{Reason, Source, TaskState, TaskStatus};
use serde_json::json;

use super::{
    AppActor, Effect,
    instance::{Failure, Instance, Task, has_ended},
};
use crate::{
    config::START_TIMEOUT_MILLIS,
    model::{Id, Time, app::UnreachableStrategy, checks::check_result},
    scheduler,
    storage::FAILURE,
};

/// A task that ran this long is replaced without backoff.
const STABLE_AFTER: Duration = secs(10);
/// How often the master is asked about a launch that has no status yet.
const CONFIRM_INTERVAL: Duration = secs(20);
/// Time for the resources of an ended instance to be offered again.
const REFILL_TIME: Duration = secs(3);
/// After an outage, the agents return within this time of each other. Younger instances replace no unreachable one for good.
const RETURN_TIME: Duration = secs(15);
const MAX_MESSAGE_CHARS: usize = 1000;

impl AppActor {
    pub(super) fn on_update(&mut self, status: &TaskStatus) {
        let (now, state) = (self.shared.now(), status.state);
        let Some((_, id)) = Id::of_task(status.task_id.as_str()) else { return };
        let is_subject = |task: &Task| task.id == status.task_id && !has_ended(task.state);
        let Some((index, instance)) =
            self.state.instances.get_mut(id).and_then(|one| Some((one.tasks.iter().position(is_subject)?, one)))
        else {
            if !has_ended(state) && state != TaskState::Unreachable {
                self.on_stray_task(id, status);
            }
            return;
        };
        let task = &mut instance.tasks[index];
        // A reconciliation can overtake an update that the agent is still resending.
        let is_stale = task.started_at.is_some() && matches!(state, TaskState::Staging | TaskState::Starting);
        let networks = status.container_status.iter().flat_map(|container| &container.networks);
        let addresses: Vec<_> =
            networks.flat_map(|network| &network.ip_addresses).filter_map(|address| address.ip.clone()).collect();
        if !is_stale && !addresses.is_empty() && addresses != task.ip_addresses {
            task.ip_addresses = addresses;
            self.dirty.insert(id.to_owned());
        }
        let result = status.check_status.as_ref().map(check_result);
        if !is_stale && result.is_some() && result != task.check_result {
            task.check_result = result;
            self.dirty.insert(id.to_owned());
        }
        let agent_check = task.health.iter().position(|health| health.check.protocol.runs_on_agent());
        if task.state != state && !is_stale {
            task.state = state;
            task.started_at = task.started_at.or((state == TaskState::Running).then_some(now));
            let is_unreachable = instance.tasks.iter().any(|task| task.state == TaskState::Unreachable);
            instance.unreachable_since = if is_unreachable { instance.unreachable_since.or(Some(now)) } else { None };
            instance.inactive &= is_unreachable;
            // An offer that was declined may be from its host, under a new agent id.
            self.announced &= !(is_unreachable && instance.reservation.is_some());
            let has_launched = status.source == Some(Source::Executor)
                || matches!(state, TaskState::Running | TaskState::Finished | TaskState::Failed);
            if has_launched && let Some(ownership) = &mut instance.reservation {
                ownership.confirm();
            }
            self.on_changed(id, index, status.message.as_deref().unwrap_or_default());
            if has_ended(state) {
                self.on_task_ended(id, index, status);
            }
        }
        if let (TaskState::Running, Some(check), Some(healthy)) = (state, agent_check, status.healthy) {
            let cause = || status.message.clone().unwrap_or_else(|| "the check failed on the agent".into());
            self.record_health(id, index, check, (!healthy).then(cause));
        }
    }

    /// After a restore, a task can run on volumes that the stored state does not know yet, or not at all.
    fn on_stray_task(&mut self, id: &str, status: &TaskStatus) {
        let attempt = status.task_id.as_str().rsplit('.').next().and_then(|number| number.parse().ok());
        let is_newer = |instance: &Instance| instance.keeps_its_place() && attempt > Some(instance.attempt);
        let Some(instance) = self.state.instances.get_mut(id).filter(|instance| !is_newer(instance)) else {
            return self.effects.push(Effect::Tell(scheduler::Message::UnknownTask(status.task_id.clone())));
        };
        tracing::info!(task = %status.task_id, "killing a task that has been replaced");
        self.effects.push(Effect::Kill(status.task_id.clone()));
        if status.state == TaskState::Running
            && let Some(ownership) = &mut instance.reservation
        {
            ownership.confirm();
            self.dirty.insert(id.to_owned());
        }
    }

    /// Stores and publishes a task's new state.
    pub(super) fn on_changed(&mut self, id: &str, task: usize, message: &str) {
        let instance = &self.state.instances[id];
        let (task, Instance { agent_id, version, .. }) = (&instance.tasks[task], instance);
        let update = json!({
            "slaveId": agent_id, "taskId": task.id, "taskStatus": instance.state_of(task).name(), "message": message,
            "appId": self.id, "host": instance.host(), "ipAddresses": task.ip_addresses_json(), "ports": task.host_ports(),
            "version": version,
        });
        let change = json!({
            "instanceId": id, "condition": instance.condition(), "runSpecId": self.id, "agentId": agent_id,
            "host": instance.host(), "runSpecVersion": version,
        });
        self.effects
            .extend([Effect::Publish("status_update_event", update), Effect::Publish("instance_changed_event", change)]);
        self.dirty.insert(id.to_owned());
    }

    fn on_task_ended(&mut self, id: &str, task: usize, status: &TaskStatus) {
        let instance = &self.state.instances[id];
        if status.reason == Some(Reason::Reconciliation) && instance.kill_at.is_none() {
            self.shared.volumes.lock().inventory.on_task_missing();
        }
        let is_expected = match status.state {
            TaskState::Killed => status.healthy != Some(false),
            TaskState::Finished => instance.is_live(),
            _ => is_lost_launch(status, instance.tasks[task].started_at.is_some()),
        };
        if instance.kill_at.is_none() && !is_expected {
            let is_stable =
                instance.tasks[task].started_at.is_some_and(|start| self.shared.now().since(start) >= STABLE_AFTER);
            let is_current = self.state.target.iter().any(|target| target.definition.generation == instance.generation);
            // Instances that fail during one delay count once.
            if is_current && !is_stable && self.delay().is_zero() {
                self.backoff.fail(self.shared.node.clock().now());
            }
            self.record_failure(id, task, status.state, status.message.as_deref().unwrap_or_default());
        }
        // The volumes of a first launch that was refused have never held data, if they exist at all.
        let is_first_launch = self.state.instances[id].reservation.iter().any(|ownership| !ownership.is_confirmed());
        let is_refused = status.state == TaskState::Error
            || matches!(status.reason, Some(Reason::InvalidOffers | Reason::MasterDisconnected | Reason::ResourcesUnknown));
        // The executor ends the rest of a killed group, and the failure that caused the kill may still be on its way.
        if !matches!(status.state, TaskState::Finished | TaskState::Killed) || !self.state.instances[id].is_live() {
            self.retire(id, is_first_launch && is_refused);
        }
    }

    pub(super) fn record_failure(&mut self, id: &str, task: usize, state: TaskState, message: &str) {
        let instance = &self.state.instances[id];
        tracing::info!(task = %instance.tasks[task].id, %state, cause = message, "task failed");
        if self.state.target.iter().any(|target| target.definition.generation == instance.generation) {
            self.failed_tasks = self.failed_tasks.saturating_add(1);
        }
        self.dirty.insert(FAILURE.into());
        self.state.failure = Some(Failure {
            app_id: self.id.clone(),
            host: instance.host().to_owned(),
            message: message.chars().take(MAX_MESSAGE_CHARS).collect(),
            state: state.name().to_owned(),
            task_id: instance.tasks[task].id.clone(),
            timestamp: self.shared.now(),
            version: instance.version,
            slave_id: instance.agent_id.clone(),
            agent_address: instance.agent_address,
        });
    }

    /// Forgets a retired instance whose tasks have ended. Its volumes are unknown from then on, and can be adopted. A task that
    /// returned with them would be left running, so an unreachable one has not ended.
    pub(super) fn release(&mut self, id: &str) {
        let is_retired = |instance: &Instance| {
            let is_kept =
                instance.reservation.as_ref().is_some_and(|volumes| !volumes.is_in_service() && !volumes.is_wiped());
            is_kept && !instance.is_live()
        };
        if self.state.instances.get(id).is_some_and(is_retired) {
            self.state.instances.remove(id);
            self.dirty.insert(id.to_owned());
            self.effects.push(Effect::Sweep);
        }
    }

    /// Takes an instance out of service. It is forgotten once it has ended or is unreachable, unless it keeps a reservation.
    pub(super) fn retire(&mut self, id: &str, wipe: bool) {
        let Some(instance) = self.state.instances.get_mut(id) else { return };
        if wipe && let Some(ownership) = &mut instance.reservation {
            ownership.wipe();
        }
        self.dirty.insert(id.to_owned());
        // Offers that a constraint ruled out may fit now.
        self.announced = false;
        if is_disposable(instance) {
            if instance.reservation.is_some() {
                self.wiped.push(id.to_owned());
                self.effects.push(Effect::Sweep);
            }
            self.state.instances.remove(id);
            self.refill_until = self.shared.now() + REFILL_TIME;
        } else if instance.kill_at.is_none()
            && let Some(task) = instance.tasks.iter().position(|task| !has_ended(task.state))
        {
            let has_balancer = self.shared.has_balancer.load(std::sync::atomic::Ordering::Relaxed);
            let drain = if instance.is_ready() { self.rules.drain_seconds(has_balancer) } else { 0 };
            instance.kill_at = Some(self.shared.now().plus_seconds(drain));
            instance.last_request = None;
            self.on_changed(id, task, "");
        }
    }

    /// Acts on the deadlines that have passed, and returns the time until the next one.
    pub(super) fn apply_deadlines(&mut self) -> Option<Duration> {
        let (now, config) = (self.shared.now(), self.shared.config.clone());
        let mut next: Option<Time> = None;
        let mut is_due = |deadline: Time| {
            if deadline > now {
                next = Some(next.map_or(deadline, |next| next.min(deadline)));
            }
            deadline <= now
        };
        // An unreachable instance is not expunged before another has replaced it, so it may still return and go on.
        let mut unreplaced = 0;
        if self.state.instances.values().any(|instance| instance.unreachable_since.is_some()) {
            let ready = self.state.instances.values().filter(|instance| instance.is_ready());
            let replacing = ready.filter(|one| one.tasks[0].started_at.is_none_or(|start| is_due(start + RETURN_TIME)));
            unreplaced = (self.rules.instances as usize).saturating_sub(replacing.count());
        }
        let (mut expunged, mut overdue) = (Vec::new(), Vec::new());
        for instance in self.state.instances.values_mut().filter(|instance| instance.is_live()) {
            if instance.kill_at.is_some() && is_disposable(instance) {
                expunged.push(instance.id.clone());
            } else if let Some(since) = instance.unreachable_since {
                let UnreachableStrategy::Enabled(after) = &self.rules.unreachable_strategy else { continue };
                let is_replaced = unreplaced == 0;
                unreplaced = unreplaced.saturating_sub(1);
                if is_due(since.plus_seconds(after.expunge_after_seconds)) && is_replaced {
                    expunged.push(instance.id.clone());
                } else if !instance.inactive && is_due(since.plus_seconds(after.inactive_after_seconds)) {
                    instance.inactive = true;
                    self.announced = false;
                    self.dirty.insert(instance.id.clone());
                }
            } else if let Some(kill_at) = instance.kill_at {
                let retry = millis(config.kill_retry_timeout.max(100));
                if is_due(instance.last_request.map_or(kill_at, |sent| sent + retry)) {
                    instance.last_request = Some(now);
                    is_due(now + retry);
                    self.effects.extend(instance.live_tasks().map(|task| Effect::Kill(task.id.clone())));
                }
            } else if instance.is_staging() && is_due(*instance.last_request.get_or_insert(now) + CONFIRM_INTERVAL) {
                // The timeout is checked only here, so that a new leader first learns whether the task has started.
                let deadline = match config.task_launch_timeout {
                    Some(timeout) => Some(instance.staged_at + millis(timeout)),
                    // A custom executor may register and never report its task, which looks like a download from here.
                    None if self.runs_custom_executor => Some(instance.staged_at + millis(START_TIMEOUT_MILLIS)),
                    // Only the agent knows whether a download makes progress, and it fails a task whose download stalls.
                    None if instance.tasks.iter().any(|task| task.state == TaskState::Staging) => None,
                    None => Some(*instance.starting_since.get_or_insert(now) + millis(START_TIMEOUT_MILLIS)),
                };
                if deadline.is_some_and(|deadline| now >= deadline) {
                    overdue.push(instance.id.clone());
                }
                instance.last_request = Some(now);
                is_due(now + CONFIRM_INTERVAL);
                instance.reconcile(&self.shared.driver);
            }
        }
        for ownership in self.state.instances.values().flat_map(|instance| &instance.reservation) {
            // Only another offer can show that volumes were never created.
            if ownership.missing_since().is_some_and(|since| is_due(Time::default() + since + CREATION_TIMEOUT)) {
                self.announced = false;
            }
        }
        for id in &overdue {
            self.record_failure(id, 0, TaskState::Killed, "the task did not start within --task_launch_timeout");
            self.unsettled = true;
        }
        for id in expunged.iter().chain(&overdue) {
            self.retire(id, false);
        }
        next.map(|next| next.since(now))
    }
}

/// A launch that got lost on its way is no failure of the app. One that its agent drops may be dropped again, so it needs backoff.
fn is_lost_launch(status: &TaskStatus, has_started: bool) -> bool {
    Outcome::of(status, has_started) == Outcome::NeverStarted && status.source == Some(Source::Master)
}

fn is_disposable(instance: &Instance) -> bool {
    let keeps_data = instance.reservation.as_ref().is_some_and(|ownership| !ownership.is_wiped());
    !keeps_data && (!instance.is_live() || instance.unreachable_since.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_launches_differ_from_refused_ones() {
        for (state, source, reason, has_started, expected) in [
            (TaskState::Dropped, Source::Master, Reason::InvalidOffers, false, true),
            (TaskState::Dropped, Source::Master, Reason::MasterDisconnected, false, true),
            (TaskState::Gone, Source::Master, Reason::Reconciliation, false, true),
            (TaskState::Gone, Source::Master, Reason::Reconciliation, true, false),
            (TaskState::Dropped, Source::Agent, Reason::TaskInvalid, false, false),
            (TaskState::Error, Source::Master, Reason::TaskInvalid, false, false),
        ] {
            let status = TaskStatus::new(mesos_protocol::ids::TaskId::new("web.1").unwrap(), state, source).reason(reason);
            assert_eq!(is_lost_launch(&status, has_started), expected, "{state} {reason}");
        }
    }
}
