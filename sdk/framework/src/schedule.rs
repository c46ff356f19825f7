//! Cron expressions and time zones. Times are milliseconds since the Unix epoch.
//!
//! Store the next time of a schedule, and set a [timer](crate::Step::wake_at) for it.
//!
//! # Example
//! ```
//! use mesos_framework::schedule::{Cron, time_zone};
//!
//! const HOUR: i64 = 3_600_000;
//! let now = 1_767_225_600_000; // 2026-01-01T00:00:00Z
//! let daily = Cron::parse("0 9 * * *", time_zone("Europe/Berlin").unwrap(), now).unwrap();
//! assert_eq!(daily.after(now), Some(now + 8 * HOUR));
//! assert_eq!(daily.latest(now), Some(now - 16 * HOUR));
//! ```

mod zone;

use std::cmp::Ordering;

use croner::{
    CivilDate, CivilDateTime, CivilTime, CronDateTime, CronError, Resolution, Weekday,
    parser::{CronParser, CronParserBuilder, FixedTimeRule, Seconds},
};
pub use jiff::tz::TimeZone;
use jiff::{Timestamp, civil::DateTime};

pub use self::zone::parse as time_zone;

const MAX_EXPRESSION_BYTES: usize = 4096;

/// A cron expression in a time zone.
#[derive(Clone, Debug)]
pub struct Cron {
    cron: Box<croner::Cron>,
    zone: TimeZone,
}

#[derive(Debug, thiserror::Error)]
enum InvalidCron {
    #[error("it is longer than 4,096 bytes")]
    TooLong,
    #[error("{}", .0.to_string().trim_end_matches('.'))]
    Syntax(CronError),
    #[error("it matches no future date")]
    NeverDue,
}

impl Cron {
    /// Parses five fields, with an optional leading one for seconds.
    ///
    /// # Errors
    /// The expression is invalid, or matches no time after `since`.
    pub fn parse(text: &str, zone: TimeZone, since: i64) -> Result<Cron, String> {
        Cron::parse_with(CronParser::builder(), text, zone, since).map_err(|error| error.to_string())
    }

    /// Like [`parse`](Self::parse), for Quartz's form: seconds come first, Sunday is 1, and a year may follow.
    pub fn parse_quartz(text: &str, zone: TimeZone, since: i64) -> Result<Cron, String> {
        let parser = CronParser::builder().seconds(Seconds::Required).alternative_weekdays(true);
        Cron::parse_with(parser, text, zone, since).map_err(|error| error.to_string())
    }

    fn parse_with(parser: CronParserBuilder, text: &str, zone: TimeZone, since: i64) -> Result<Cron, InvalidCron> {
        if text.len() > MAX_EXPRESSION_BYTES {
            return Err(InvalidCron::TooLong);
        }
        let parser = parser.sloppy_ranges(true).fixed_time_rule(FixedTimeRule::NoWildcard).build();
        let cron = parser.parse(text).map_err(InvalidCron::Syntax)?;
        let expression = Cron { cron: Box::new(cron), zone };
        expression.after(since).map(|_| expression).ok_or(InvalidCron::NeverDue)
    }

    /// The first match later than `time`.
    pub fn after(&self, time: i64) -> Option<i64> {
        Some(self.cron.find_next_occurrence(&self.at(time), false).ok()?.second * 1000)
    }

    /// The last match up to and including `time`.
    pub fn latest(&self, time: i64) -> Option<i64> {
        Some(self.cron.find_previous_occurrence(&self.at(time), true).ok()?.second * 1000)
    }

    fn at(&self, time: i64) -> Second<'_> {
        Second { second: time.div_euclid(1000), zone: &self.zone }
    }
}

/// A Unix time in a zone. croner's own adapter needs another major version of jiff.
#[derive(Clone, Copy)]
struct Second<'a> {
    second: i64,
    zone: &'a TimeZone,
}

impl Second<'_> {
    fn wall_clock(&self) -> DateTime {
        self.zone.to_datetime(Timestamp::from_second(self.second).unwrap_or(Timestamp::MAX))
    }
}

impl CronDateTime for Second<'_> {
    fn to_civil(&self) -> CivilDateTime {
        let at = self.wall_clock();
        let [month, day, hour, minute, second] =
            [at.month(), at.day(), at.hour(), at.minute(), at.second()].map(|n| n as u32);
        let date = CivilDate::from_parts_unchecked(at.year().into(), month, day);
        CivilDateTime::new(date, CivilTime::from_parts_unchecked(hour, minute, second))
    }

    fn civil_weekday(&self) -> Weekday {
        Weekday::from_days_from_sunday(self.wall_clock().weekday().to_sunday_zero_offset() as u32)
    }

    fn resolve_civil(&self, at: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        let [month, day, hour, minute, second] =
            [at.month(), at.day(), at.hour(), at.minute(), at.second()].map(|n| n as i8);
        let resolved = DateTime::new(at.year() as i16, month, day, hour, minute, second, 0).and_then(|wanted| {
            let readings = self.zone.to_ambiguous_timestamp(wanted);
            let [first, last] =
                [readings.earlier()?, readings.later()?].map(|time| Second { second: time.as_second(), ..*self });
            Ok(match (first.wall_clock() == wanted, first.second == last.second) {
                (false, _) => Resolution::Gap,
                (true, true) => Resolution::Single(first),
                (true, false) => Resolution::Ambiguous(first, last),
            })
        });
        resolved.map_err(|_| CronError::InvalidDate)
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        Some(Second { second: self.second.checked_add(seconds)?, ..*self })
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.second.cmp(&other.second)
    }
}
