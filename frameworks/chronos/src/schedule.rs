//! When a job is due: an ISO 8601 repeating interval or a cron expression, in a time zone.

mod interval;
#[cfg(test)]
mod tests;

use jiff::tz::TimeZone;
use mesos_driver::json::Error;
use mesos_framework::schedule::{Cron, time_zone};
use serde::{Deserialize, Serialize};

use crate::time::Millis;

#[derive(Clone, Debug)]
pub(crate) enum Schedule {
    Interval(interval::Interval),
    Cron(Cron),
}

/// A job's position in its schedule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    /// When the schedule was set. It stands in for an empty start.
    pub(crate) since: Millis,
    pub(crate) next: Option<Millis>,
    /// Repetitions left, if they are limited.
    pub(crate) remaining: Option<u64>,
}

impl Cursor {
    pub(crate) fn due(&self) -> Option<Millis> {
        if self.remaining == Some(0) { None } else { self.next }
    }
}

impl Schedule {
    pub(crate) fn parse(text: &str, zone: &str, since: Millis) -> Result<Schedule, Error> {
        let unknown = || {
            Error::at("/scheduleTimeZone", format!("unknown time zone {zone:?}; use a name such as Europe/Berlin or GMT+8"))
        };
        let zone = (!zone.is_empty()).then(|| time_zone(zone).ok_or_else(unknown)).transpose()?;
        let schedule = match text.strip_prefix(['R', 'r']) {
            Some(rest) => interval::Interval::parse(rest, zone, since).map(Schedule::Interval),
            None => Cron::parse(text, zone.unwrap_or(TimeZone::UTC), since).map(Schedule::Cron),
        };
        let examples = "write R/2030-01-01T02:00:00Z/P1D, R//PT10M or a cron expression such as */5 * * * *";
        schedule.map_err(|why| Error::at("/schedule", format!("invalid schedule {text:?}: {why}; {examples}")))
    }

    pub(crate) fn start(&self, since: Millis) -> Cursor {
        match self {
            Schedule::Interval(interval) => Cursor { since, next: interval.nth(0), remaining: interval.repetitions },
            Schedule::Cron(cron) => Cursor { since, next: cron.after(since), remaining: None },
        }
    }

    /// The first instant later than `time`.
    pub(crate) fn after(&self, time: Millis) -> Option<Millis> {
        match self {
            Schedule::Interval(interval) => interval.nth(interval.count_until(time)),
            Schedule::Cron(cron) => cron.after(time),
        }
    }

    /// The last instant up to and including `time`.
    pub(crate) fn latest(&self, time: Millis) -> Option<Millis> {
        match self {
            Schedule::Interval(interval) => match interval.count_until(time) {
                0 => None,
                count => interval.nth(count - 1),
            },
            Schedule::Cron(cron) => cron.latest(time),
        }
    }

    /// What is left of an interval, as the API shows it. A cron expression does not change.
    pub(crate) fn advanced(&self, cursor: &Cursor) -> Option<String> {
        match self {
            Schedule::Interval(interval) => Some(interval.format(cursor.remaining, cursor.next?)),
            Schedule::Cron(_) => None,
        }
    }
}
