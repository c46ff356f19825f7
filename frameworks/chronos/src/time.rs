//! Points in time, and their formats in the API.

use std::time::Duration;

use jiff::Timestamp;
use mesos_framework::Step;

/// Milliseconds since the Unix epoch.
pub(crate) type Millis = i64;

pub(crate) fn timestamp(time: Millis) -> Timestamp {
    Timestamp::from_millisecond(time).unwrap_or(Timestamp::MAX)
}

/// `2026-01-01T00:00:00.000Z`.
pub(crate) fn iso(time: Millis) -> String {
    format!("{:.3}", timestamp(time))
}

pub(crate) fn now(step: &Step) -> Millis {
    step.now().as_millis() as Millis
}

/// A time before 1970 becomes zero.
pub(crate) fn since_epoch(time: Millis) -> Duration {
    Duration::from_millis(time.max(0).unsigned_abs())
}
