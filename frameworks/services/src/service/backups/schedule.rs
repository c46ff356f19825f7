//! Starts backups on a schedule. One that is due waits until it can begin, and covers all times that were missed.

use std::time::Duration;

use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

use crate::{model::BackupKind, service::Service};

const RETRY_INTERVAL: Duration = secs(10);
/// A backup that has waited this long is reported.
const MAX_DELAY: Duration = secs(600);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Next {
    /// The expression that gave the time.
    schedule: String,
    /// In seconds since the Unix epoch.
    time: u64,
}

impl Service {
    pub(super) fn follow_schedule(&mut self, step: &mut Step) {
        let spec = self.spec.clone();
        let is_active = self.index_limit() > 0;
        let Some(settings) = spec.service.backup.as_ref().filter(|backup| is_active && !backup.schedule.is_empty()) else {
            return self.change(step, |state| state.backups.next = None);
        };
        if self.state.backups.operation.is_some() {
            return;
        }
        let stored = self.state.backups.next.clone().filter(|next| next.schedule == settings.schedule);
        let mut next = stored.or_else(|| {
            let millis = settings.cron().ok()?.after(step.now().as_millis() as i64)?;
            Some(Next { schedule: settings.schedule.clone(), time: millis as u64 / 1000 })
        });
        match next.as_ref().map(|next| secs(next.time)) {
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
        let due = secs(self.state.backups.next.as_ref()?.time);
        if step.now() > due + MAX_DELAY { self.backup_worker().err() } else { None }
    }
}
