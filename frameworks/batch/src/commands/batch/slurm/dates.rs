//! The points in time of `sbatch --begin` and `sacct --starttime`.

use jiff::{
    SignedDuration, Span, ZonedDateTime,
    civil::{Date, DateTime, Time},
};

/// Whether a time of day that has passed means that of tomorrow.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Tense {
    Past,
    Future,
}

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("cannot read the time {0:.40?}; write one such as 16:00, now+2hours, tomorrow or 2027-01-31T08:00")]
pub(crate) struct InvalidTime(String);

const UNITS: [(&str, i64); 5] = [("seconds", 1), ("minutes", 60), ("hours", 3600), ("days", 86_400), ("weeks", 604_800)];

/// Returns seconds since the Unix epoch.
pub(crate) fn parse(text: &str, now: &ZonedDateTime, tense: Tense) -> Result<f64, InvalidTime> {
    let time = read(&text.trim().to_lowercase(), now, tense).ok_or_else(|| InvalidTime(text.to_owned()))?;
    Ok(time.timestamp().as_second() as f64)
}

fn read(text: &str, now: &ZonedDateTime, tense: Tense) -> Option<ZonedDateTime> {
    let local = |time: DateTime| time.to_zoned_datetime(now.time_zone().clone()).ok();
    if let Some(offset) = text.strip_prefix("now") {
        return now.checked_add(read_offset(offset)?).ok();
    }
    if let Some(time) = read_time_of_day(text) {
        let today = local(now.date().to_datetime(time))?;
        return if tense == Tense::Future && today < *now {
            today.checked_add(Span::new().days(1)).ok()
        } else {
            Some(today)
        };
    }
    let (date, time) = match text {
        "today" => (now.date(), Time::midnight()),
        "tomorrow" => (now.date().tomorrow().ok()?, Time::midnight()),
        _ => match text.split_once('t') {
            Some((date, time)) => (read_date(date)?, read_time_of_day(time)?),
            None => (read_date(text)?, Time::midnight()),
        },
    };
    local(date.to_datetime(time))
}

/// Reads `+COUNT[UNIT]`, `-COUNT[UNIT]` or nothing.
fn read_offset(text: &str) -> Option<SignedDuration> {
    if text.is_empty() {
        return Some(SignedDuration::ZERO);
    }
    let (count, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let (_, seconds) = UNITS.iter().find(|(name, _)| name.starts_with(unit) && count.starts_with(['+', '-']))?;
    Some(SignedDuration::from_secs(count.parse::<i64>().ok()?.checked_mul(*seconds)?))
}

fn read_time_of_day(text: &str) -> Option<Time> {
    let text = match text {
        "midnight" => "00:00",
        "noon" => "12:00",
        text => text,
    };
    Time::strptime("%H:%M:%S", text).or_else(|_| Time::strptime("%H:%M", text)).ok()
}

fn read_date(text: &str) -> Option<Date> {
    ["%Y-%m-%d", "%m/%d/%y", "%m%d%y"].iter().find_map(|format| Date::strptime(format, text).ok())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn spellings_of_a_time_agree(hour in 0..24i64, minute in 0..60i64, other in "[-+:/a-z0-9é]{0,12}") {
            let now: ZonedDateTime = "2027-01-08T12:00:00[Europe/Berlin]".parse().unwrap();
            let offset = hour * 60 + minute - 12 * 60;
            let expected = (now.timestamp().as_second() + offset * 60) as f64;
            for text in [
                format!("{hour}:{minute:02}"),
                format!("2027-01-08T{hour:02}:{minute:02}:00"),
                format!("now{offset:+}minutes"),
                format!("NOW{:+}", offset * 60),
            ] {
                prop_assert_eq!(parse(&text, &now, Tense::Past), Ok(expected), "{}", text);
            }
            let next = if offset < 0 { expected + 86_400.0 } else { expected };
            prop_assert_eq!(parse(&format!("{hour}:{minute:02}"), &now, Tense::Future), Ok(next));
            let with_garbage = format!("{other}!");
            prop_assert!(parse(&with_garbage, &now, Tense::Past).is_err());
        }
    }
}
