//! Adaptive socket polling before an idle thread sleeps.
//!
//! Waking a core takes about 60 µs and loses its caches, and a remote reply often arrives sooner. After a short pause, a
//! thread that serves both actors and sockets therefore polls for about twice that pause, yielding between polls. It sleeps
//! at once under light load, and under one-way traffic, where sleeping improves batching.

use std::time::Duration;

/// The thread sleeps through longer pauses.
const PAUSE_MAX: Duration = Duration::from_micros(250);

/// A thread's polling timeout, adapted to its recent pauses.
#[derive(Debug, Default)]
pub(super) struct Polling {
    timeout: Duration,
    idle_since: Duration,
}

impl Polling {
    /// Records work from `begun` to `now`. `conversed` says whether it sent a request or reply to another node.
    pub(super) fn worked(&mut self, begun: Duration, now: Duration, conversed: bool) {
        let pause = begun.saturating_sub(self.idle_since);
        self.timeout = match pause <= PAUSE_MAX {
            _ if !conversed => Duration::ZERO,
            true => (2 * pause).min(PAUSE_MAX),
            false => self.timeout / 2,
        };
        self.idle_since = now;
    }

    /// Whether to poll again instead of sleeping.
    pub(super) fn looks_on(&self, now: Duration) -> bool {
        now.saturating_sub(self.idle_since) < self.timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the thread slept in each pause, with 1 µs of work between pauses.
    fn slept(conversed: bool, pauses: impl IntoIterator<Item = u64>) -> Vec<bool> {
        let (mut polling, mut now) = (Polling::default(), Duration::from_secs(1));
        let sleeps = |pause| {
            let end = now + Duration::from_micros(pause);
            let sleeps = !polling.looks_on(end);
            now = end + Duration::from_micros(1);
            polling.worked(end, now, conversed);
            sleeps
        };
        pauses.into_iter().map(sleeps).collect()
    }

    #[test]
    fn a_conversation_is_looked_for_and_a_quiet_time_slept_through() {
        // The first reply is delayed because the thread is asleep. After that it polls.
        assert_eq!(slept(true, [100, 100, 30, 30, 30, 55]), [true, true, false, false, false, false]);
        assert_eq!(slept(true, [100, 100, 10_000, 10_000, 10_000]), [true, true, true, true, true]);
        assert_eq!(slept(true, [240, 240, 240]), [true, true, false], "no pause is looked through for longer than 250 µs");
    }

    #[test]
    fn whoever_is_told_much_sleeps_until_there_is_more() {
        assert_eq!(slept(false, [30; 5]), [true; 5]);
    }
}
