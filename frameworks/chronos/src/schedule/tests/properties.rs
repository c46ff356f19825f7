//! Properties of schedules.

use jiff::{ToSpan, tz::TimeZone};
use mesos_framework::schedule::time_zone;
use proptest::{collection::btree_set, prelude::*};

use crate::{
    schedule::Schedule,
    time::{Millis, iso, timestamp},
};

const MINUTE: Millis = 60_000;
/// Includes a half-hour change of the clocks, and one at midnight.
const ZONE: &str = r"|Europe/Berlin|PST|Australia/Lord_Howe|America/Santiago|GMT\+0545";
const PERIOD: &str = "PT[1-9][0-9]?[HMS]|P[1-9][DWMY]|P[1-3]M[1-9]DT[1-9]H";
const CRON: &str = r"(\*|\*/[1-9]|[0-5]?[0-9]) (\*|\*/[1-5]|[0-3]|1-3) \* \* (\*|sun|1-5)";

/// From 2020 to 2033.
fn instant() -> impl Strategy<Value = Millis> {
    1_577_836_800_000..2_000_000_000_000_i64
}

/// Often within days of a change of the clocks.
fn near_transition(zone: &str, time: Millis, shift: Millis) -> Millis {
    let zone = time_zone(zone).unwrap_or(TimeZone::UTC);
    let transition = zone.following(timestamp(time)).next();
    transition.map_or(time, |transition| transition.timestamp().as_millisecond()) + shift
}

proptest! {
    #[test]
    fn any_text_is_refused_or_moves_forward(
        text in r"R[0-9]{0,20}/([0-9]{4}-[0-9W]{1,3}-[0-9]{1,2}(T[0-9:]{0,8}[Z+-]?[0-9]{0,2})?)?/P(T?[0-9]{1,12}[YMWDHS]){0,2}|([0-9*/,L#?-]{1,3} ){4,5}\*|\PC{0,20}",
        zone in prop_oneof![4 => ZONE, 1 => r"GMT[+-][0-9:]{0,12}|\PC{0,6}"],
        now in instant(),
    ) {
        if let Ok(schedule) = Schedule::parse(&text, &zone, now) {
            prop_assert!(schedule.after(now).is_none_or(|next| next > now));
            prop_assert!(schedule.latest(now).is_none_or(|last| last <= now));
        }
    }

    #[test]
    fn no_run_lies_between_two_neighbours(
        text in prop_oneof![PERIOD.prop_map(|period| format!("R/2019-01-31T02:30:00Z/{period}")), CRON],
        zone in ZONE,
        time in instant(),
        shift in prop_oneof![-180 * MINUTE..180 * MINUTE, -3000 * MINUTE..3000 * MINUTE],
    ) {
        let now = near_transition(&zone, time, shift);
        let schedule = Schedule::parse(&text, &zone, now).unwrap();
        let next = schedule.after(now).unwrap();
        prop_assert!(next > now);
        prop_assert_eq!(schedule.latest(next), Some(next));
        prop_assert_eq!(schedule.latest(next - 1), schedule.latest(now));
        if let Some(last) = schedule.latest(now) {
            prop_assert!(last <= now);
            prop_assert_eq!(schedule.after(last), Some(next));
        }
    }

    #[test]
    fn a_fixed_period_is_added_to_the_start(start in instant(), seconds in 1..1_000_000_i64, runs in 0..1000_i64) {
        let schedule = Schedule::parse(&format!("R/{}/PT{seconds}S", iso(start)), "", 0).unwrap();
        let run = start + runs * seconds * 1000;
        prop_assert_eq!((schedule.after(run - 1), schedule.latest(start - 1)), (Some(run), None));
    }

    #[test]
    fn the_shown_interval_continues_the_same_runs(period in "PT[1-9][HM]|P[1-9][DW]", zone in ZONE, now in instant()) {
        // Noon is never skipped or repeated, and elapsed time needs no zone.
        let zone = if period.starts_with("PT") { "" } else { zone.as_str() };
        let schedule = Schedule::parse(&format!("R/2019-01-01T12:00:00Z/{period}"), zone, 0).unwrap();
        let mut cursor = schedule.start(0);
        cursor.next = schedule.after(now);
        let again = Schedule::parse(&schedule.advanced(&cursor).unwrap(), zone, 0).unwrap();
        prop_assert_eq!(again.start(0).next, cursor.next);
        let later = now + 200 * 24 * 60 * MINUTE;
        prop_assert_eq!(again.after(later), schedule.after(later));
    }

    #[test]
    fn cron_finds_the_first_matching_minute(
        minutes in btree_set(0..60_i8, 1..4),
        hours in btree_set(0..24_i8, 1..4),
        weekdays in btree_set(0..7_i8, 1..4),
        east in -12..13_i64,
        now in instant(),
    ) {
        let [m, h, w] = [&minutes, &hours, &weekdays].map(|set| set.iter().map(i8::to_string).collect::<Vec<_>>().join(","));
        let schedule = Schedule::parse(&format!("{m} {h} * * {w}"), &format!("GMT{east:+}"), now).unwrap();
        let matches = |minute: &Millis| {
            let local = TimeZone::UTC.to_datetime(timestamp(*minute)) + east.hours();
            minutes.contains(&local.minute())
                && hours.contains(&local.hour())
                && weekdays.contains(&local.weekday().to_sunday_zero_offset())
        };
        prop_assert_eq!(schedule.after(now), (now / MINUTE + 1..).map(|minute| minute * MINUTE).find(matches));
    }
}
