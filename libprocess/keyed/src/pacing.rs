//! When the rounds of a node's partitions start.
//!
//! A round costs much more CPU time than a write in it. So a node that is short of CPU pauses between rounds, which makes them
//! larger. Its partitions share the pause, and then start together: their messages to a peer share datagrams and wake-ups.

use std::time::Duration;

use libprocess::time::millis;
use parking_lot::Mutex;

/// The resolution of timers. A shorter pause is left out.
const MIN_PAUSE: Duration = millis(1);
const MAX_PAUSE: Duration = millis(10);
/// About how often a round and its calls wait for a thread.
const WAITS_PER_ROUND: u32 = 16;
/// The weight of a new sample in the mean delay is one in this many.
const SMOOTHING: u32 = 16;
/// So that a single stall does not look like a lack of CPU for long.
const MAX_SAMPLE: Duration = millis(2);

pub(crate) struct FinishedRound {
    pub(crate) duration: Duration,
    /// How long it waited for the replica's thread.
    pub(crate) queueing_delay: Duration,
    /// Those that it had, and those that wait for the next.
    pub(crate) writes: usize,
}

#[derive(Default)]
pub(crate) struct Pacing(Mutex<State>);

#[derive(Default)]
struct State {
    mean_delay: Duration,
    paused_until: Duration,
}

impl Pacing {
    /// How long a round that is ready now must wait.
    pub(crate) fn pause_left(&self, now: Duration) -> Duration {
        self.0.lock().paused_until.saturating_sub(now)
    }

    /// Begins a pause as long as the part of the round that it has waited for a CPU, unless one is under way.
    pub(crate) fn on_round(&self, round: FinishedRound, now: Duration) {
        let mut state = self.0.lock();
        let sample = (round.queueing_delay + injected_delay()).min(MAX_SAMPLE);
        state.mean_delay = (state.mean_delay * (SMOOTHING - 1) + sample) / SMOOTHING;
        let pause = (state.mean_delay * WAITS_PER_ROUND).min(round.duration).min(MAX_PAUSE);
        // A single caller would only wait.
        if round.writes > 1 && pause >= MIN_PAUSE && now >= state.paused_until {
            state.paused_until = now + pause;
        }
    }
}

/// Simulated nodes are never short of CPU by themselves.
#[cfg(test)]
fn injected_delay() -> Duration {
    crate::tests::QUEUEING_DELAY.get()
}

#[cfg(not(test))]
fn injected_delay() -> Duration {
    Duration::ZERO
}
