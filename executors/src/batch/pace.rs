//! How many items to take ahead of time.
//!
//! A queue keeps the slots busy while the scheduler commits. But another executor could run a queued item sooner, so the queue
//! holds only what the slots will start shortly.

use std::time::Duration;

use libprocess::time::millis;

use super::protocol::MAX_QUEUED;

/// The queue covers this time, plus two round trips to the scheduler.
const HORIZON: Duration = millis(250);
/// A longer round trip is an outage, which says nothing about the next one.
const ROUND_TRIP_MAX: Duration = millis(375);
/// The first items may be untypical, so each completed item allows only this many queued ones.
const GROWTH: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Pace {
    completed: u32,
    /// A moving average of the items' durations.
    duration: Duration,
    round_trip: Duration,
}

impl Pace {
    pub(super) fn record_item(&mut self, duration: Duration) {
        self.completed = self.completed.saturating_add(1);
        let weight = self.completed.min(16);
        self.duration = (self.duration * (weight - 1) + duration) / weight;
    }

    pub(super) fn has_samples(&self) -> bool {
        self.completed > 0
    }

    pub(super) fn record_round_trip(&mut self, round_trip: Duration) {
        self.round_trip = round_trip.min(ROUND_TRIP_MAX);
    }

    /// The length that the queue should have. `ages` has, for each slot, how long its current item has run.
    pub(super) fn queue_length(&self, ages: impl Iterator<Item = Duration>) -> u32 {
        let horizon = (HORIZON + 2 * self.round_trip).as_micros() as u64;
        let items: u64 = ages.map(|age| horizon / (age.max(self.duration).as_micros() as u64).max(1)).sum();
        items.min(self.completed.saturating_mul(GROWTH).min(MAX_QUEUED).into()) as u32
    }
}

#[cfg(test)]
mod tests {
    use libprocess::time::secs;

    use super::*;

    fn after(count: u32, duration: Duration) -> Pace {
        let mut pace = Pace::default();
        (0..count).for_each(|_| pace.record_item(duration));
        pace
    }

    fn idle(slots: usize) -> impl Iterator<Item = Duration> {
        std::iter::repeat_n(Duration::ZERO, slots)
    }

    #[test]
    fn nothing_is_queued_at_first_or_for_long_items() {
        assert_eq!(Pace::default().queue_length(idle(8)), 0);
        assert_eq!(after(1000, secs(2)).queue_length(idle(64)), 0);
    }

    #[test]
    fn queue_covers_the_horizon() {
        let mut pace = after(1000, millis(10));
        assert_eq!(pace.queue_length(idle(2)), 50);
        assert_eq!(pace.queue_length([Duration::ZERO, secs(3)].into_iter()), 25, "a straggler's slot takes none");
        pace.record_round_trip(secs(60));
        assert_eq!(pace.queue_length(idle(2)), 200);
    }

    #[test]
    fn queue_grows_gradually_to_its_limit() {
        assert_eq!(after(2, Duration::ZERO).queue_length(idle(2)), 8);
        assert_eq!(after(5000, Duration::ZERO).queue_length(idle(2)), MAX_QUEUED);
    }
}
