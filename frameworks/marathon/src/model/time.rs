//! Timestamps, which are also versions.

use std::{fmt, ops::Add, str::FromStr, time::Duration};

use jiff::Timestamp;
use libprocess::Clock;
use serde::{Deserialize, Serialize};

/// The start of the year 9999, which can still be printed.
const LATEST: i64 = 253_370_764_800_000;

/// Milliseconds since the Unix epoch, written as `2015-03-27T17:14:09.123Z`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Time(i64);

impl Time {
    pub(crate) fn now(clock: &Clock) -> Time {
        Time(0) + clock.since_epoch()
    }

    /// Zero if `earlier` is later.
    pub(crate) fn since(self, earlier: Time) -> Duration {
        Duration::from_millis((self.0 - earlier.0).try_into().unwrap_or(0))
    }

    pub(crate) fn plus_seconds(self, seconds: u32) -> Time {
        self + Duration::from_secs(seconds.into())
    }
}

impl Add<Duration> for Time {
    type Output = Time;

    fn add(self, duration: Duration) -> Time {
        let sum = self.0.saturating_add(duration.as_millis().try_into().unwrap_or(i64::MAX));
        Time(sum.min(LATEST))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3}", Timestamp::from_millisecond(self.0).unwrap_or(Timestamp::MAX))
    }
}

impl FromStr for Time {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Time, Self::Err> {
        let parsed = text.parse::<Timestamp>().map_err(|_| "must be a timestamp such as 2015-03-27T17:14:09.123Z")?;
        Ok(Time(parsed.as_millisecond()))
    }
}

impl TryFrom<String> for Time {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Time, Self::Error> {
        text.parse()
    }
}

impl From<Time> for String {
    fn from(time: Time) -> String {
        time.to_string()
    }
}
