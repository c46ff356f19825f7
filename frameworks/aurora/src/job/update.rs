//! An update of a job: its status, the size of its batches, and its events. The replicas replace and watch the instances.

mod control;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::collections::Collect;
use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

pub(crate) use self::control::Command;
use super::Job;
use crate::{
    model::{JobUpdateAction as Action, JobUpdateStatus as Status, *},
    storage::now_millis,
};

const MAX_EVENTS: usize = 100;

#[derive(Serialize, Deserialize)]
pub(crate) struct Update {
    pub(crate) summary: JobUpdateSummary,
    /// Its strategy is set.
    pub(crate) settings: JobUpdateSettings,
    pub(crate) version: u64,
    /// The instances that get `version`, including added ones.
    pub(crate) changed: BTreeSet<u32>,
    /// The earlier versions of the instances that it changes or removes.
    initial: BTreeMap<u32, u64>,
    /// The instances that are being replaced or watched.
    batch: BTreeSet<u32>,
    /// The instances that have entered a batch in this direction.
    begun: u32,
    events: Vec<JobUpdateEvent>,
    /// Each has an instance and a time. They are tuples because the record is written for each of them.
    instance_events: Vec<(u32, u64, Action)>,
    #[serde(skip)]
    pulse_expires_at: Duration,
}

/// What a request does to each instance within its scope.
#[derive(Default)]
pub(crate) struct Difference {
    pub(crate) added: BTreeSet<u32>,
    pub(crate) updated: BTreeSet<u32>,
    pub(crate) removed: BTreeSet<u32>,
}

impl Difference {
    pub(crate) fn new(job: Option<&Job>, request: &JobUpdateRequest) -> Difference {
        let scope = &request.settings.update_only_these_instances;
        let is_in_scope = |id: &u32| scope.is_empty() || scope.iter().any(|range| (range.first..=range.last).contains(id));
        let mut difference =
            Difference { added: (0..request.instance_count).filter(is_in_scope).collect_set(), ..Self::default() };
        let Some(job) = job else { return difference };
        let same = job.versions.iter().find(|(_, version)| version.config == request.task_config).map(|(number, _)| number);
        for (instance, version) in job.state.instances.iter().filter(|(instance, _)| is_in_scope(instance)) {
            if !difference.added.remove(instance) {
                difference.removed.insert(*instance);
            } else if same != Some(version) {
                difference.updated.insert(*instance);
            }
        }
        difference
    }

    pub(crate) fn changed(&self) -> BTreeSet<u32> {
        &self.added | &self.updated
    }
}

impl Update {
    pub(crate) fn status(&self) -> Status {
        self.summary.state.status
    }

    pub(super) fn versions(&self) -> impl Iterator<Item = u64> {
        self.initial.values().copied().chain([self.version])
    }

    /// The version that the update wants for an instance, in place of the job's.
    pub(super) fn version_of(&self, instance: u32) -> Option<u64> {
        (!self.status().is_backwards() && self.changed.contains(&instance)).then_some(self.version)
    }

    pub(super) fn watch(&self) -> Duration {
        millis(self.settings.min_wait_in_instance_running_ms.into())
    }

    /// The number of instances that may be in a batch. While it is 0, those that are go on, and no others begin.
    pub(super) fn capacity(&self) -> u32 {
        match &self.settings.update_strategy {
            _ if !self.status().is_rolling() => 0,
            Some(JobUpdateStrategy::Queue(queue)) => queue.group_size,
            _ if !self.batch.is_empty() => 0,
            Some(JobUpdateStrategy::Batch(batch)) => batch.group_size,
            Some(JobUpdateStrategy::VariableBatch(batches)) => {
                let mut rest = self.begun;
                for size in &batches.group_sizes {
                    match rest.checked_sub(*size) {
                        Some(later) => rest = later,
                        None => return size - rest,
                    }
                }
                batches.group_sizes.last().copied().unwrap_or(1)
            }
            None => 1,
        }
    }

    fn pauses_after_batch(&self) -> bool {
        match &self.settings.update_strategy {
            Some(JobUpdateStrategy::Batch(batch)) => batch.autopause_after_batch,
            Some(JobUpdateStrategy::VariableBatch(batches)) => batches.autopause_after_batch,
            _ => false,
        }
    }

    fn set_status(&mut self, status: Status, user: Option<&str>, message: &str, step: &Step) {
        if self.events.len() >= MAX_EVENTS {
            // The first one says who has started the update.
            self.events.remove(1);
        }
        let timestamp_ms = now_millis(step);
        let message = (!message.is_empty()).then(|| message.to_owned());
        self.events.push(JobUpdateEvent { status, timestamp_ms, user: user.map(str::to_owned), message });
        self.summary.state.status = status;
        self.summary.state.last_modified_timestamp_ms = timestamp_ms;
    }

    fn note(&mut self, instance: u32, forwards: Action, backwards: Action, step: &Step) {
        let action = if self.status().is_backwards() { backwards } else { forwards };
        self.instance_events.push((instance, now_millis(step), action));
        self.summary.state.last_modified_timestamp_ms = now_millis(step);
    }

    /// The status in which it moves in a direction, or waits for a pulse to do so.
    fn moving(&self, is_backwards: bool, step: &Step) -> Status {
        let lacks_pulse = self.settings.block_if_no_pulses_after_ms.is_some() && self.pulse_expires_at <= step.now();
        match (is_backwards, lacks_pulse) {
            (false, false) => Status::RollingForward,
            (false, true) => Status::RollForwardAwaitingPulse,
            (true, false) => Status::RollingBack,
            (true, true) => Status::RollBackAwaitingPulse,
        }
    }

    fn paused(&self) -> Status {
        if self.status().is_backwards() { Status::RollBackPaused } else { Status::RollForwardPaused }
    }
}
