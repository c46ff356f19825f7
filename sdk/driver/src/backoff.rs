//! Exponential backoff.

use std::time::Duration;

/// A delay that grows with each failure. Times are readings of one clock, such as `ctx.clock().now()`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Backoff {
    initial: Duration,
    factor: f64,
    max: Duration,
    failures: u32,
    until: Duration,
}

impl Backoff {
    /// The n-th failure in a row delays by `initial × factor^(n-1)`, up to `max`.
    pub const fn new(initial: Duration, factor: f64, max: Duration) -> Backoff {
        Backoff { initial, factor, max, failures: 0, until: Duration::ZERO }
    }

    /// Counts a failure and returns its delay. The count restarts if the last delay ended more than `max` ago.
    pub fn fail(&mut self, now: Duration) -> Duration {
        if now > self.until.saturating_add(self.max) {
            self.reset();
        }
        let delay = libprocess::backoff::exponential(self.initial, self.factor, self.failures, self.max);
        self.failures = self.failures.saturating_add(1);
        self.until = now.saturating_add(delay);
        delay
    }

    /// The time left until the next attempt.
    pub fn remaining(&self, now: Duration) -> Duration {
        self.until.saturating_sub(now)
    }

    /// The number of failures in a row.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Forgets all failures.
    pub fn reset(&mut self) {
        self.failures = 0;
        self.until = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use libprocess::time::secs;

    use super::*;

    #[test]
    fn grows_to_the_cap_and_restarts_after_a_quiet_time() {
        let mut backoff = Backoff::new(secs(1), 1.15, secs(300));
        assert_eq!((1..100).find(|_| backoff.fail(secs(0)) == secs(300)), Some(42));
        assert_eq!(backoff.remaining(secs(100)), secs(200));
        assert_eq!(backoff.fail(secs(301)), secs(300));
        assert_eq!(backoff.fail(secs(902)), secs(1));
    }
}
