//! Points in time, and their formats in the API.

use jiff::Timestamp;

/// Milliseconds since the Unix epoch.
pub(crate) type Millis = i64;

pub(crate) fn timestamp(time: Millis) -> Timestamp {
    Timestamp::from_millisecond(time).unwrap_or(Timestamp::MAX)
}

/// `2026-01-01T00:00:00.000Z`.
pub(crate) fn iso(time: Millis) -> String {
    format!("{:.3}", timestamp(time))
}
