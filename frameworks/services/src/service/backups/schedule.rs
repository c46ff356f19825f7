//! Starts backups on a schedule.

use mesos_framework::prelude::*;

use crate::{
    model::BackupKind,
    service::{
        Service,
        schedule::{Next, RETRY_INTERVAL},
    },
};

impl Service {
    pub(super) fn follow_schedule(&mut self, step: &mut Step) {
        let spec = self.spec.clone();
        let is_active = self.index_limit() > 0;
        let Some(settings) = spec.service.backup.as_ref().filter(|backup| is_active && !backup.schedule.is_empty()) else {
            return self.change(step, |state| state.backups.next = None);
        };
        if self.state.backups.operation.is_some() || self.awaits_lost_data() {
            return;
        }
        let mut next = Next::of(self.state.backups.next.clone(), &settings.schedule, || settings.cron().ok(), step);
        match next.as_ref().map(Next::time) {
            Some(time) if time > step.now() => self.wake_for_backups(time, step),
            Some(_) => match self.start_backup(BackupKind::Scheduled, settings.to.clone(), step) {
                // The next time is chosen when this one has ended, so that slow backups do not follow each other at once.
                Ok(_) => next = None,
                Err(_) => self.wake_for_backups(step.now() + RETRY_INTERVAL, step),
            },
            None => {}
        }
        self.change(step, |state| state.backups.next = next);
    }

    /// Why a scheduled backup is overdue.
    pub(in crate::service) fn backup_delay(&self, step: &Step) -> Option<String> {
        if self.state.backups.next.as_ref()?.is_overdue(step) { self.backup_worker().err() } else { None }
    }
}
