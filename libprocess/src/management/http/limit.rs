//! Rate limiting that queues excess requests.

use std::{collections::VecDeque, str::FromStr, time::Duration};

use libprocess_wire::units::lenient_duration;
use parking_lot::Mutex;

/// Requests that would be queued for longer are rejected.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// A rate, such as `2/1secs`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RateLimit {
    /// Requests per period.
    pub count: u32,
    /// The period.
    pub period: Duration,
}

impl Default for RateLimit {
    /// Two per second, as Mesos limits `/metrics/snapshot`.
    fn default() -> Self {
        RateLimit { count: 2, period: Duration::from_secs(1) }
    }
}

impl FromStr for RateLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<RateLimit, String> {
        let wrong = || format!("invalid rate {text:?}: use a count and a period, such as 5/1secs");
        let (count, period) = text.split_once('/').ok_or_else(wrong)?;
        let count = count.trim().parse().ok().filter(|count| *count > 0).ok_or_else(wrong)?;
        let period = lenient_duration(period).filter(|period| !period.is_zero()).ok_or_else(wrong)?;
        Ok(RateLimit { count, period })
    }
}

/// Schedules requests according to a [`RateLimit`].
#[derive(Default)]
pub(crate) struct Turns {
    /// Start times, past or future, of the latest requests, oldest first. Holds at most one period's count.
    given: Mutex<VecDeque<Duration>>,
}

impl Turns {
    /// The start time for a request that arrives at `now`, or `None` if too many are queued.
    pub(crate) fn next(&self, limit: Option<RateLimit>, now: Duration) -> Option<Duration> {
        let Some(limit) = limit else { return Some(now) };
        let mut given = self.given.lock();
        let full = given.len() >= limit.count as usize;
        let at = given.front().filter(|_| full).map_or(now, |earlier| now.max(earlier.saturating_add(limit.period)));
        if at > now + WAIT_MAX {
            return None;
        }
        if full {
            given.pop_front();
        }
        given.push_back(at);
        Some(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::{hours, millis, secs};

    #[test]
    fn what_comes_faster_than_the_limit_waits_its_turn() {
        let (turns, limit) = (Turns::default(), Some(RateLimit { count: 2, period: secs(1) }));
        let at: Vec<_> = (0..5).filter_map(|_| turns.next(limit, millis(10))).collect();
        assert_eq!(at, [millis(10), millis(10), millis(1010), millis(1010), millis(2010)]);
        assert_eq!(turns.next(limit, secs(60)), Some(secs(60)));
        assert_eq!(Turns::default().next(None, secs(3)), Some(secs(3)));
        let given = (0..1000).filter_map(|_| turns.next(limit, secs(60))).count();
        assert_eq!(given, 41, "nobody waits for more than 20 s");
    }

    #[test]
    fn rates_are_read_as_mesos_writes_them() {
        assert_eq!("5/1secs".parse(), Ok(RateLimit { count: 5, period: secs(1) }));
        assert_eq!("1/500ms".parse(), Ok(RateLimit { count: 1, period: millis(500) }));
        for wrong in ["", "5", "0/1secs", "5/0secs", "x/1secs", "5/soon", "-1/1secs", "5/-1secs"] {
            assert!(wrong.parse::<RateLimit>().is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn mutated_rates_are_refused_or_give_turns() {
        crate::mutations::mutate_text(&["5/1secs", "1 / 500ms", "20/1.5mins", "1/18446744073709549568secs"], |text| {
            let Ok(limit) = text.parse::<RateLimit>() else { return false };
            let turns = Turns::default();
            (0..3).for_each(|_| _ = turns.next(Some(limit), hours(1)));
            true
        });
    }
}
