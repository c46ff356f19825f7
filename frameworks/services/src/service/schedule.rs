//! The next time of a scheduled backup or job. One that is due waits until it can begin, and covers all times that were missed.

use std::time::Duration;

use mesos_framework::{prelude::*, schedule::Cron};
use serde::{Deserialize, Serialize};

pub(super) const RETRY_INTERVAL: Duration = secs(10);
/// One that has waited this long is reported.
pub(super) const MAX_DELAY: Duration = secs(600);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Next {
    /// The expression that gave the time.
    schedule: String,
    /// In seconds since the Unix epoch.
    time: u64,
}

impl Next {
    /// Keeps the stored time, unless the schedule has changed.
    pub(super) fn of(
        stored: Option<Next>,
        schedule: &str,
        cron: impl FnOnce() -> Option<Cron>,
        step: &Step,
    ) -> Option<Next> {
        stored.filter(|next| next.schedule == schedule).or_else(|| {
            let millis = cron()?.after(step.now().as_millis() as i64)?;
            Some(Next { schedule: schedule.to_owned(), time: millis as u64 / 1000 })
        })
    }

    pub(super) fn time(&self) -> Duration {
        secs(self.time)
    }

    pub(super) fn is_overdue(&self, step: &Step) -> bool {
        step.now() > self.time() + MAX_DELAY
    }
}
