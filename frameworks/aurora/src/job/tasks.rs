//! A job's tasks as the API shows them. In Aurora a task exists, with its id, from the time that it is pending.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use libprocess::collections::Collect;
use mesos_framework::{
    prelude::*,
    replicas::{Replicas, Site, index_of},
};
use serde::{Deserialize, Serialize};

use super::Job;
use crate::{
    launch,
    model::{AssignedTask, ScheduleStatus, ScheduledTask, TaskEvent},
    storage::{self, Archive, Ended, now_millis},
};

const MAX_MESSAGE_CHARS: usize = 1024;
/// Only repeated partitions lead to this many.
const MAX_EVENTS: usize = 32;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct TaskRecord {
    pub(crate) id: String,
    pub(crate) version: u64,
    /// The instance's earlier tasks of this version that have failed.
    failures: u32,
    ancestor: Option<String>,
    pub(crate) agent: Option<AgentId>,
    pub(crate) host: Option<String>,
    ports: BTreeMap<String, u16>,
    /// One for each status that it has had.
    events: Vec<TaskEvent>,
}

impl TaskRecord {
    pub(crate) fn status(&self) -> ScheduleStatus {
        self.events.last().map_or(ScheduleStatus::Init, |event| event.status)
    }

    /// The time at which it got its status.
    pub(crate) fn since(&self) -> Duration {
        millis(self.events.last().map_or(0, |event| event.timestamp))
    }
}

impl Job {
    pub(crate) fn scheduled_task(&self, instance: u32, task: &TaskRecord) -> ScheduledTask {
        let assigned_task = AssignedTask {
            task_id: task.id.clone(),
            slave_id: task.agent.as_ref().map(ToString::to_string),
            slave_host: task.host.clone(),
            task: self.config(task.version).clone(),
            assigned_ports: task.ports.iter().map(|(name, port)| (name.clone(), (*port).into())).collect_map(),
            instance_id: instance,
        };
        ScheduledTask {
            assigned_task,
            status: task.status(),
            failure_count: task.failures,
            task_events: task.events.clone(),
            ancestor_id: task.ancestor.clone(),
            times_partitioned: task.events.iter().filter(|event| event.status == ScheduleStatus::Partitioned).count() as u32,
        }
    }

    /// Why an instance's task waits.
    pub(crate) fn pending_reason(&self, instance: u32, step: &Step) -> Option<String> {
        match self.tasks.get(&instance)?.status() {
            ScheduleStatus::Throttled => Some("waiting to start again after a failure".to_owned()),
            ScheduleStatus::Pending => {
                Some(step.why_waiting(&self.replicas.owner(instance)).unwrap_or("waiting for offers").to_owned())
            }
            _ => None,
        }
    }

    /// Kills an instance's task, which is then replaced if the instance is still wanted. `status` says why.
    pub(crate) fn stop(&mut self, instance: u32, status: ScheduleStatus, message: &str, step: &mut Step) {
        if self.tasks.get(&instance).is_some_and(|task| task.agent.is_some() && !task.status().is_stopping()) {
            self.set_status(instance, status, Some(message), step);
        }
        self.replicas.restart(instance, step);
    }

    /// Removes instances, and kills their tasks.
    pub(crate) fn kill(&mut self, instances: &[u32], message: &str, step: &mut Step) {
        for instance in instances {
            self.state.instances.remove(instance);
        }
        // First, because the writes of many instances need several batches.
        self.save(step);
        for instance in instances {
            self.stop(*instance, ScheduleStatus::Killing, message, step);
        }
    }

    pub(crate) fn launch(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
        let instance = index_of(&placement.owner)?;
        let task = self.tasks.get_mut(&instance)?;
        let describe = |_: &Replicas, _, version, site: &Site| {
            let config = &self.versions[&version].config;
            let ports = launch::port_names(config).cloned().zip(site.ports.iter().copied()).collect_map();
            let hostname = site.location.hostname();
            let draft = launch::task(config, instance, &task.id, hostname, &ports)?;
            task.agent = Some(site.agent.clone());
            task.host = Some(hostname.to_owned());
            task.ports = ports;
            Ok((draft, String::new()))
        };
        let draft = self.replicas.on_placed(placement, step, describe)?;
        self.set_status(instance, ScheduleStatus::Assigned, None, step);
        Some(draft.charged_to(&self.state.key.to_string(), self.state.author.as_deref()))
    }

    pub(crate) fn on_task(
        &mut self,
        task: &Task,
        outcome: Outcome,
        status: &TaskStatus,
        archive: &mut Archive,
        step: &mut Step,
    ) {
        self.replicas.on_task(task, outcome, status, step);
        let Some(instance) = index_of(&task.owner) else { return };
        let Some(record) = self.tasks.get(&instance).filter(|record| record.id == task.id.as_str()) else { return };
        let next = match (outcome, record.status()) {
            (Outcome::Finished, _) => ScheduleStatus::Finished,
            (Outcome::Failed, _) => ScheduleStatus::Failed,
            (Outcome::Killed, _) => ScheduleStatus::Killed,
            _ if outcome.is_final() => ScheduleStatus::Lost,
            (Outcome::Running, ScheduleStatus::Assigned | ScheduleStatus::Starting | ScheduleStatus::Partitioned) => {
                ScheduleStatus::Running
            }
            (_, ScheduleStatus::Assigned | ScheduleStatus::Starting | ScheduleStatus::Running)
                if status.state == TaskState::Unreachable =>
            {
                ScheduleStatus::Partitioned
            }
            (_, ScheduleStatus::Assigned | ScheduleStatus::Partitioned) if status.state == TaskState::Starting => {
                ScheduleStatus::Starting
            }
            _ => return,
        };
        self.set_status(instance, next, status.message.as_deref(), step);
        if next.is_terminal() {
            self.end_task(instance, task.is_killing, archive, step);
        }
    }

    /// Moves a task to the history, and decides whether its instance goes on.
    fn end_task(&mut self, instance: u32, was_stopped: bool, archive: &mut Archive, step: &mut Step) {
        let Some(mut task) = self.tasks.remove(&instance) else { return };
        let config = self.config(task.version).clone();
        let has_failed = task.status() == ScheduleStatus::Failed && !was_stopped;
        task.failures = task.failures.saturating_add(has_failed.into());
        let has_no_tries = config.max_task_failures != -1 && i64::from(task.failures) >= config.max_task_failures.into();
        let is_done = (task.status() == ScheduleStatus::Finished && !was_stopped) || (has_failed && has_no_tries);
        if is_done && !config.is_service {
            self.state.instances.remove(&instance);
            self.save(step);
        }

        let mut record = self.scheduled_task(instance, &task);
        record.assigned_task.task = Arc::new(config.abridged());
        let role = &self.state.role;
        let added = archive.tasks.add_for(step, role, &self.group, &task.id, Ended { role: role.clone(), record });
        if let Err(cause) = added {
            tracing::warn!(%cause, "cannot add a task to the history");
        }

        // The next `sync_tasks` gives the successor its status, or drops it.
        let successor = TaskRecord {
            id: self.new_task_id(instance, step),
            version: task.version,
            failures: task.failures,
            ancestor: Some(task.id),
            ..TaskRecord::default()
        };
        storage::put(step, self.task_key(instance), &successor);
        self.tasks.insert(instance, successor);
    }

    /// Makes the records follow the replicas.
    pub(super) fn sync_tasks(&mut self, step: &mut Step) {
        let replicas = self.replicas.all();
        let dropped = self.tasks.extract_if(.., |instance, _| !replicas.contains_key(instance));
        for instance in Vec::from_iter(dropped.map(|(instance, _)| instance)) {
            step.delete(self.task_key(instance));
        }
        let states = replicas.iter().map(|(index, one)| (*index, one.version, one.run.as_ref().map(|run| run.is_stopping)));
        for (instance, version, is_stopping) in Vec::from_iter(states) {
            match is_stopping {
                None => self.sync_waiting_task(instance, version, step),
                Some(true) if self.tasks.get(&instance).is_some_and(|task| !task.status().is_stopping()) => {
                    let (status, message) = match &self.update {
                        Some(update) if update.changed.contains(&instance) => {
                            (ScheduleStatus::Killing, "Killed for an update")
                        }
                        _ if !self.state.instances.contains_key(&instance) => (ScheduleStatus::Killing, "Instance removed"),
                        _ => (ScheduleStatus::Draining, "The master drains the agent"),
                    };
                    self.set_status(instance, status, Some(message), step);
                }
                Some(_) => {}
            }
        }
    }

    fn sync_waiting_task(&mut self, instance: u32, version: u64, step: &mut Step) {
        if self.tasks.get(&instance).is_none_or(|task| task.version != version) {
            let task = TaskRecord { id: self.new_task_id(instance, step), version, ..TaskRecord::default() };
            self.tasks.insert(instance, task);
        }
        let is_queued = step.wanted(&self.replicas.owner(instance)) > 0;
        match (self.tasks[&instance].status(), is_queued) {
            (ScheduleStatus::Init | ScheduleStatus::Throttled, true) => {
                self.set_status(instance, ScheduleStatus::Pending, None, step);
            }
            (ScheduleStatus::Init, false) => self.set_status(instance, ScheduleStatus::Throttled, None, step),
            _ => {}
        }
    }

    fn set_status(&mut self, instance: u32, status: ScheduleStatus, message: Option<&str>, step: &mut Step) {
        let key = self.task_key(instance);
        let Some(task) = self.tasks.get_mut(&instance) else { return };
        let message = message.map(|message| message.chars().take(MAX_MESSAGE_CHARS).collect());
        if task.events.len() >= MAX_EVENTS {
            task.events.remove(MAX_EVENTS / 2);
        }
        task.events.push(TaskEvent { timestamp: now_millis(step), status, message });
        storage::put(step, key, task);
    }

    fn new_task_id(&self, instance: u32, step: &mut Step) -> String {
        format!("{}-{instance}-{}", self.group.replace(':', "-"), step.new_id())
    }

    fn task_key(&self, instance: u32) -> String {
        format!("{}/{instance}", self.key(storage::TASKS))
    }
}
