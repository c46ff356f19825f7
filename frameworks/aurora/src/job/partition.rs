//! A job's `partitionPolicy`: how long a task on an unreachable agent is kept.

use std::time::Duration;

use mesos_framework::{prelude::*, replicas::index_of};

use super::{Job, TaskRecord};
use crate::model::ScheduleStatus;

/// The task's id follows it in a timer's key.
pub(crate) const TIMER: &str = "partition";
/// The master's reply to a reconciliation can be lost, and so can the update of a task that has returned.
const RECONCILE_INTERVAL: Duration = secs(60);

impl Job {
    /// The time that is left until an unreachable task is replaced.
    fn partition_delay(&self, record: &TaskRecord, now: Duration) -> Duration {
        match &self.config(record.version).partition_policy {
            None => Duration::ZERO,
            Some(policy) if !policy.reschedule => Duration::MAX,
            Some(policy) if record.status() == ScheduleStatus::Partitioned => {
                secs(policy.delay_secs).saturating_sub(now.saturating_sub(record.since()))
            }
            Some(policy) => secs(policy.delay_secs),
        }
    }

    fn record_of(&self, task: &Task) -> Option<&TaskRecord> {
        self.tasks.get(&index_of(&task.owner)?).filter(|record| record.id == task.id.as_str())
    }

    pub(crate) fn keeps_unreachable(&self, task: &Task, now: Duration) -> bool {
        self.record_of(task).is_some_and(|record| !self.partition_delay(record, now).is_zero())
    }

    /// Sets the timer of a task that is kept although it is unreachable, and removes that of any other.
    pub(crate) fn set_partition_timer(&self, task: &Task, step: &mut Step) {
        let key = format!("{TIMER}/{}", task.id);
        match self.record_of(task).filter(|record| record.status() == ScheduleStatus::Partitioned) {
            Some(record) => step.wake_at(key, step.now() + self.partition_delay(record, step.now()).min(RECONCILE_INTERVAL)),
            None => step.cancel_timer(&key),
        }
    }
}

/// Asks for the task's state. If it is still unreachable after its delay, the reply ends it.
pub(crate) fn on_timer(task: &str, step: &mut Step) {
    if let Ok(id) = TaskId::new(task)
        && step.task(&id).is_some()
    {
        step.reconcile(&id);
        step.wake_at(format!("{TIMER}/{id}"), step.now() + RECONCILE_INTERVAL);
    }
}
