//! Notices that the renewals of a leader's lease fall behind, as they do when a node has more work than CPU time.
//!
//! The owner then admits no calls. That leaves the CPU to the thread that runs Raft, which catches up before the lease ends.

use std::time::Duration;

use super::Owner;

/// Renewals are late once the lease is shorter than usual by this part of its length. Heartbeats alone cause an eighth.
const LATE_DIVISOR: u32 = 4;
/// After so many lengths of a lease, the delay counts as usual. It is then the network's, which no pause can shorten.
const MAX_PAUSE_LEASES: u32 = 2;

#[derive(Default)]
pub(super) struct Renewals {
    /// The most that has been left of the lease.
    usual: Duration,
    late_since: Option<Duration>,
}

impl Renewals {
    /// `left` is what remains of a lease of this `length`.
    fn record(&mut self, left: Duration, length: Duration, now: Duration) {
        let has_paused_enough = self.late_since.is_some_and(|since| now >= since + length * MAX_PAUSE_LEASES);
        if left > self.usual || has_paused_enough {
            self.usual = left;
        }
        if left + length / LATE_DIVISOR < self.usual {
            self.late_since.get_or_insert(now);
        } else {
            self.late_since = None;
        }
    }

    pub(super) fn are_late(&self) -> bool {
        self.late_since.is_some()
    }
}

impl Owner {
    pub(super) fn watch_renewals(&mut self, now: Duration) {
        match self.tenure.replica.lease_left() {
            Some(left) => self.renewals.record(left, self.tenure.keyed.config.election_timeout, now),
            None => self.renewals = Renewals::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use libprocess::time::{millis, secs};

    use super::*;

    #[test]
    fn pause_ends_with_a_renewal_or_when_the_delay_lasts() {
        let mut renewals = Renewals::default();
        let mut are_late = |left, now| {
            renewals.record(millis(left), secs(2), millis(now));
            renewals.are_late()
        };
        assert!(!are_late(1990, 0) && !are_late(1740, 250));
        assert!(are_late(1400, 590) && !are_late(1900, 700));
        assert!(are_late(1200, 1000) && are_late(1200, 4900));
        assert!(!are_late(1200, 5000) && !are_late(900, 5300));
    }
}
