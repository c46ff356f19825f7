//! Cron expressions, with an optional leading field for seconds.

use std::cmp::Ordering;

use croner::{
    CivilDate, CivilDateTime, CivilTime, Cron, CronDateTime, CronError, Resolution, Weekday,
    parser::{CronParser, FixedTimeRule},
};
use jiff::{civil::DateTime, tz::TimeZone};

use crate::time::{Millis, timestamp};

#[derive(Clone, Debug)]
pub(crate) struct Expression {
    cron: Box<Cron>,
    zone: TimeZone,
}

impl Expression {
    pub(super) fn parse(text: &str, zone: TimeZone, since: Millis) -> Result<Expression, String> {
        let parser = CronParser::builder().sloppy_ranges(true).fixed_time_rule(FixedTimeRule::NoWildcard).build();
        let cron = parser.parse(text).map_err(|error| error.to_string().trim_end_matches('.').to_owned())?;
        let expression = Expression { cron: Box::new(cron), zone };
        expression.after(since).map(|_| expression).ok_or_else(|| "it matches no future date".into())
    }

    pub(super) fn after(&self, time: Millis) -> Option<Millis> {
        Some(self.cron.find_next_occurrence(&self.at(time), false).ok()?.second * 1000)
    }

    pub(super) fn latest(&self, time: Millis) -> Option<Millis> {
        Some(self.cron.find_previous_occurrence(&self.at(time), true).ok()?.second * 1000)
    }

    fn at(&self, time: Millis) -> Second<'_> {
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
        self.zone.to_datetime(timestamp(self.second * 1000))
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
