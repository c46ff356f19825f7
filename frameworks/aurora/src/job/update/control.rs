//! Starts an update, applies commands and pulses to it, follows the replicas' progress, and ends it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use libprocess::collections::Collect;
use mesos_framework::prelude::*;

use super::{Difference, Update};
use crate::{
    job::Job,
    model::{JobUpdateAction as Action, JobUpdateStatus as Status, *},
    storage::{self, Archive, Ended, now_millis},
};

const PULSE_TIMER: &str = "pulse";

/// What a user can do to an active update.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Command {
    Pause,
    Resume,
    Abort,
    RollBack,
}

impl Job {
    pub(crate) fn start_update(
        &mut self,
        request: JobUpdateRequest,
        difference: &Difference,
        user: &str,
        message: &str,
        step: &mut Step,
    ) -> Result<JobUpdateSummary, ApiError> {
        let earlier = |instance: &u32| (*instance, self.state.instances[instance]);
        let initial = difference.updated.union(&difference.removed).map(earlier).collect_map();
        let mut update = Update {
            version: self.add_config(&request.task_config, step)?,
            summary: JobUpdateSummary {
                user: user.to_owned(),
                state: JobUpdateState { created_timestamp_ms: now_millis(step), ..JobUpdateState::default() },
                key: JobUpdateKey { job: self.state.key.clone(), id: step.new_id() },
                metadata: request.metadata,
            },
            settings: request.settings,
            changed: difference.changed(),
            initial,
            batch: BTreeSet::new(),
            begun: 0,
            events: Vec::new(),
            instance_events: Vec::new(),
            pulse_expires_at: Duration::ZERO,
        };
        update.set_status(update.moving(false, step), Some(user), message, step);
        let summary = update.summary.clone();
        self.begin_rollout(&mut update, step);
        self.keep_update(update, step);
        Ok(summary)
    }

    /// Applies a command to the active update, or returns the status that does not allow it.
    pub(crate) fn control_update(
        &mut self,
        command: Command,
        user: &str,
        message: &str,
        archive: &mut Archive,
        step: &mut Step,
    ) -> Result<(), Status> {
        let Some(update) = self.update.take() else { return Ok(()) };
        let status = update.status();
        let next = match command {
            Command::Pause => update.paused(),
            Command::Resume if status.is_paused() => update.moving(status.is_backwards(), step),
            Command::Abort => Status::Aborted,
            Command::RollBack if !status.is_backwards() => update.moving(true, step),
            Command::Resume | Command::RollBack => {
                self.update = Some(update);
                return Err(status);
            }
        };
        self.change_status(update, next, Some(user), message, archive, step);
        Ok(())
    }

    pub(crate) fn pulse(&mut self, step: &mut Step) {
        let timer = self.timer(PULSE_TIMER);
        let Some(update) = &mut self.update else { return };
        let Some(interval) = update.settings.block_if_no_pulses_after_ms else { return };
        update.pulse_expires_at = step.now() + millis(interval.into());
        step.wake_at(timer, update.pulse_expires_at);
    }

    pub(in crate::job) fn check_pulse(&mut self, step: &mut Step) {
        let is_outdated = |update: &mut Update| {
            !update.status().is_paused() && update.status() != update.moving(update.status().is_backwards(), step)
        };
        if let Some(mut update) = self.update.take_if(is_outdated) {
            update.set_status(update.moving(update.status().is_backwards(), step), None, "", step);
            self.keep_update(update, step);
        }
    }

    /// Records what the replicas have done. Returns whether they have to be advanced again.
    pub(in crate::job) fn follow_update(&mut self, archive: &mut Archive, step: &mut Step) -> bool {
        let Some(mut update) = self.update.take() else { return false };
        let (events, was_busy) = (update.instance_events.len(), !update.batch.is_empty());
        let mut is_complete = true;
        for instance in update.changed.clone() {
            let replica = self.replicas.all().get(&instance);
            let wanted = update.version_of(instance).or_else(|| self.state.instances.get(&instance).copied());
            let is_updating = wanted.is_some() && replica.is_some_and(|replica| replica.is_updating());
            is_complete &= !is_updating && replica.map(|replica| replica.version) == wanted;
            if is_updating && update.batch.insert(instance) {
                update.begun += 1;
                update.note(instance, Action::InstanceUpdating, Action::InstanceRollingBack, step);
            } else if !is_updating && update.batch.remove(&instance) {
                if self.replicas.has_failed(instance) {
                    update.note(instance, Action::InstanceUpdateFailed, Action::InstanceRollbackFailed, step);
                } else {
                    update.note(instance, Action::InstanceUpdated, Action::InstanceRolledBack, step);
                }
            }
        }

        let (is_backwards, has_ended_batch) = (update.status().is_backwards(), was_busy && update.batch.is_empty());
        let (next, message) = match self.replicas.failure() {
            _ if !update.status().is_rolling() => (None, ""),
            Some(why) if !is_backwards && update.settings.rollback_on_failure => (Some(update.moving(true, step)), why),
            Some(why) => (Some(Status::Failed), why),
            None if is_complete => (Some(if is_backwards { Status::RolledBack } else { Status::RolledForward }), ""),
            None if has_ended_batch && update.pauses_after_batch() => (Some(update.paused()), "Paused after a batch"),
            None => (None, ""),
        };
        match next {
            Some(next) => self.change_status(update, next, None, &String::from(message), archive, step),
            None if update.instance_events.len() > events => self.keep_update(update, step),
            None => self.update = Some(update),
        }
        next.is_some() || has_ended_batch
    }

    fn change_status(
        &mut self,
        mut update: Update,
        next: Status,
        user: Option<&str>,
        message: &str,
        archive: &mut Archive,
        step: &mut Step,
    ) {
        if !next.is_active() {
            self.settle_instances(&mut update, next, step);
            update.set_status(next, user, message, step);
            let record = self.update_details(&update, |config| Arc::new(config.abridged()));
            let role = &self.state.role;
            let added = archive.updates.add_for(
                step,
                role,
                &self.group,
                &update.summary.key.id,
                Ended { role: role.clone(), record },
            );
            if let Err(cause) = added {
                tracing::warn!(%cause, "cannot add an update to the history");
            }
            step.delete(self.key(storage::UPDATES));
            return step.cancel_timer(&self.timer(PULSE_TIMER));
        }
        if next.is_backwards() && !update.status().is_backwards() {
            // The rollout's number and the update's status need one commit, and a large transaction is divided anywhere.
            step.end_transaction();
            self.begin_rollout(&mut update, step);
        }
        update.set_status(next, user, message, step);
        self.keep_update(update, step);
    }

    /// Lets the instances keep what they have when an update ends. Surplus ones go only after all others were updated.
    fn settle_instances(&mut self, update: &mut Update, end: Status, step: &mut Step) {
        for instance in &update.changed {
            let is_wanted = !update.status().is_backwards() || self.state.instances.contains_key(instance);
            if is_wanted && let Some(replica) = self.replicas.all().get(instance) {
                self.state.instances.insert(*instance, replica.version);
            }
        }
        let removed = update.initial.keys().filter(|id| end == Status::RolledForward && !update.changed.contains(id));
        for instance in Vec::from_iter(removed.copied()) {
            self.state.instances.remove(&instance);
            update.instance_events.push((instance, now_millis(step), Action::InstanceUpdated));
        }
        self.save(step);
    }

    fn begin_rollout(&mut self, update: &mut Update, step: &mut Step) {
        update.batch = BTreeSet::new();
        update.begun = 0;
        self.state.rollout = self.next_number();
        self.save(step);
    }

    fn keep_update(&mut self, update: Update, step: &mut Step) {
        storage::put(step, self.key(storage::UPDATES), &update);
        self.update = Some(update);
    }

    /// `show` gives the form in which a configuration appears.
    pub(crate) fn update_details(
        &self,
        update: &Update,
        show: impl Fn(&Arc<TaskConfig>) -> Arc<TaskConfig>,
    ) -> JobUpdateDetails {
        let initial = self.config_groups(update.initial.iter().map(|(instance, version)| (*instance, *version)));
        let state = |config, instances| InstanceTaskConfig { task: show(config), instances };
        let instructions = JobUpdateInstructions {
            initial_state: initial.iter().map(|group| state(&group.config, group.instances.clone())).collect_set(),
            desired_state: Some(state(self.config(update.version), ranges(update.changed.iter().copied())))
                .filter(|desired| !desired.instances.is_empty()),
            settings: update.settings.clone(),
        };
        let event = |&(instance_id, timestamp_ms, action)| JobInstanceUpdateEvent { instance_id, timestamp_ms, action };
        JobUpdateDetails {
            update: JobUpdate { summary: update.summary.clone(), instructions },
            update_events: update.events.clone(),
            instance_events: update.instance_events.iter().map(event).collect(),
        }
    }
}
