//! What the scheduler has not acknowledged yet, and when the next report is due.

use std::time::Duration;

use libprocess::{
    backoff,
    time::{millis, secs},
};

use super::protocol::{Details, ItemResult, Report};

const RESEND_MIN: Duration = secs(1);
const RESEND_MAX: Duration = secs(5);

/// The longest time between a change of state and the next report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// Nothing has changed.
    #[default]
    Heartbeat,
    /// A slot waits for an item, or an item for a slot.
    Waiting,
    /// Items have started or ended.
    Progress,
    /// As soon as no report is in flight.
    Now,
}

impl Urgency {
    fn interval(self) -> Duration {
        match self {
            Urgency::Heartbeat => secs(5),
            Urgency::Waiting => secs(1),
            Urgency::Progress => millis(200),
            Urgency::Now => Duration::ZERO,
        }
    }
}

/// The part of the unacknowledged lists that the report in flight contains.
#[derive(Debug)]
struct InFlight {
    results: usize,
    returned: usize,
    timeout: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Reports {
    results: Vec<ItemResult>,
    /// One for each result.
    details: Vec<Details>,
    returned: Vec<u32>,
    /// That of the latest report.
    sequence: u64,
    sent_at: Duration,
    in_flight: Option<InFlight>,
    /// The sequence number of the latest reply.
    acknowledged: u64,
    urgency: Urgency,
}

impl Reports {
    pub(super) fn add_result(&mut self, result: ItemResult, details: Details) {
        let has_failed = result.exit_code != 0 || result.timed_out;
        self.raise(if has_failed { Urgency::Now } else { Urgency::Progress });
        self.results.push(result);
        self.details.push(details);
    }

    pub(super) fn details(&self) -> &[Details] {
        &self.details
    }

    pub(super) fn give_back(&mut self, position: u32) {
        self.raise(Urgency::Now);
        self.returned.push(position);
    }

    pub(super) fn raise(&mut self, urgency: Urgency) {
        self.urgency = self.urgency.max(urgency);
    }

    /// The number of results and returned items without an acknowledgement.
    pub(super) fn unacknowledged(&self) -> usize {
        self.results.len() + self.returned.len()
    }

    /// Returns a mark for [`Reports::is_acknowledged`] that covers all results and returned items so far.
    pub(super) fn flush(&mut self) -> u64 {
        if self.unacknowledged() == 0 {
            return self.acknowledged;
        }
        self.raise(Urgency::Now);
        self.sequence + 1
    }

    pub(super) fn is_acknowledged(&self, mark: u64) -> bool {
        self.acknowledged >= mark || self.unacknowledged() == 0
    }

    /// Stops waiting for a reply, so that the next report is due at once.
    pub(super) fn restart(&mut self) {
        self.in_flight = None;
        self.raise(Urgency::Now);
    }

    pub(super) fn due_at(&self) -> Duration {
        self.sent_at + self.in_flight.as_ref().map_or(self.urgency.interval(), |report| report.timeout)
    }

    /// Begins the next report. The caller adds what it holds and wants.
    pub(super) fn begin(&mut self, now: Duration) -> Report {
        let timeout = self.in_flight.as_ref().map_or(RESEND_MIN, |lost| backoff::doubled(lost.timeout, RESEND_MAX));
        self.in_flight = Some(InFlight { results: self.results.len(), returned: self.returned.len(), timeout });
        self.sequence += 1;
        self.sent_at = now;
        self.urgency = Urgency::Heartbeat;
        Report {
            sequence: self.sequence,
            results: self.results.clone(),
            returned: self.returned.clone(),
            ..Report::default()
        }
    }

    /// Returns the round-trip time, or `None` if the reply must be ignored.
    pub(super) fn acknowledge(&mut self, sequence: u64, now: Duration) -> Option<Duration> {
        let report = self.in_flight.take_if(|_| sequence == self.sequence)?;
        self.results.drain(..report.results);
        self.details.drain(..report.results);
        self.returned.drain(..report.returned);
        self.acknowledged = sequence;
        Some(now - self.sent_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(position: u32, exit_code: u8) -> ItemResult {
        ItemResult { position, attempt: 0, exit_code, timed_out: false, tail: String::new() }
    }

    #[test]
    fn reply_acknowledges_only_its_own_report() {
        let mut reports = Reports::default();
        reports.add_result(result(0, 0), Details::default());
        let lost = reports.begin(secs(0));
        reports.give_back(7);
        let resent = reports.begin(secs(1));
        assert_eq!((resent.results.len(), &resent.returned[..]), (1, &[7][..]));
        reports.add_result(result(1, 0), Details::default());
        let mark = reports.flush();

        assert_eq!(reports.acknowledge(lost.sequence, secs(2)), None);
        assert_eq!(reports.acknowledge(resent.sequence, secs(2)), Some(secs(1)));
        assert_eq!(reports.acknowledge(resent.sequence, secs(2)), None, "a duplicate");
        assert!(!reports.is_acknowledged(mark));

        let next = reports.begin(secs(2));
        assert_eq!((next.results, next.returned), (vec![result(1, 0)], vec![]));
        reports.add_result(result(2, 0), Details::default());
        reports.acknowledge(next.sequence, secs(2));
        assert!(reports.is_acknowledged(mark));
    }

    #[test]
    fn resends_back_off_until_a_restart() {
        let mut reports = Reports::default();
        let mut now = Duration::ZERO;
        for expected in [1, 3, 7, 12, 17] {
            reports.begin(now);
            now = reports.due_at();
            assert_eq!(now, secs(expected));
        }
        reports.restart();
        assert_eq!(reports.due_at(), secs(12));
    }

    #[test]
    fn successes_are_batched_and_failures_are_not() {
        let mut reports = Reports::default();
        let first = reports.begin(secs(10));
        reports.acknowledge(first.sequence, secs(10));
        assert_eq!(reports.due_at(), secs(15));
        reports.add_result(result(0, 0), Details::default());
        assert_eq!(reports.due_at(), millis(10_200));
        reports.add_result(result(1, 3), Details::default());
        assert_eq!(reports.due_at(), secs(10));
    }
}
