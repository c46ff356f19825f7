//! Starts a job's instances on a schedule.

use libprocess::collections::Collect;
use mesos_framework::{
    prelude::*,
    schedule::{Cron, TimeZone},
};
use serde::{Deserialize, Serialize};

use super::Job;
use crate::{model::CronCollisionPolicy, storage::now_millis};

pub(crate) const TIMER: &str = "cron";

#[derive(Serialize, Deserialize)]
pub(crate) struct CronJob {
    pub(crate) schedule: String,
    pub(crate) collision_policy: CronCollisionPolicy,
    pub(crate) instance_count: u32,
    pub(crate) version: u64,
    pub(crate) next_run_millis: Option<u64>,
    /// A run starts as soon as the tasks of the last one have ended.
    pub(crate) is_due: bool,
}

/// The first time after now that a schedule matches, in UTC.
pub(crate) fn next_run(schedule: &str, step: &Step) -> Result<Option<u64>, String> {
    if schedule.split_whitespace().count() != 5 {
        return Err("expected five fields: minute, hour, day of the month, month and day of the week".to_owned());
    }
    let now = now_millis(step) as i64;
    Ok(Cron::parse(schedule, TimeZone::UTC, now)?.after(now).map(|time| time as u64))
}

impl Job {
    pub(crate) fn set_cron(&mut self, cron: Option<CronJob>, step: &mut Step) {
        self.state.cron = cron;
        self.save(step);
        self.set_cron_timer(step);
    }

    pub(super) fn set_cron_timer(&self, step: &mut Step) {
        match self.state.cron.as_ref().and_then(|cron| cron.next_run_millis) {
            Some(time) => step.wake_at(self.timer(TIMER), millis(time)),
            None => step.cancel_timer(&self.timer(TIMER)),
        }
    }

    /// Runs that were missed without a leader count as one.
    pub(crate) fn on_cron_timer(&mut self, step: &mut Step) {
        let Some(mut cron) = self.state.cron.take() else { return };
        cron.next_run_millis = next_run(&cron.schedule, step).ok().flatten();
        self.set_cron(Some(cron), step);
        self.trigger_run(step);
    }

    /// Returns false if the collision policy cancels the run.
    pub(crate) fn trigger_run(&mut self, step: &mut Step) -> bool {
        let Some(cron) = &mut self.state.cron else { return false };
        if cron.collision_policy == CronCollisionPolicy::CancelNew && !self.state.instances.is_empty() {
            return false;
        }
        cron.is_due = true;
        self.kill(&Vec::from_iter(self.state.instances.keys().copied()), "Killed for the next cron run", step);
        true
    }

    pub(super) fn start_due_run(&mut self, step: &mut Step) {
        if self.replicas.has_tasks() || !self.state.cron.as_ref().is_some_and(|cron| cron.is_due) {
            return;
        }
        // This drops the replicas and waiting tasks of the last run, so the new one inherits no failures.
        self.advance_replicas(step);
        self.sync_tasks(step);
        if let Some(cron) = &mut self.state.cron {
            cron.is_due = false;
            self.state.instances = (0..cron.instance_count).map(|instance| (instance, cron.version)).collect_map();
        }
        self.save(step);
    }
}
