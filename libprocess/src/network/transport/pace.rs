//! Keeps large messages from filling the queues of a slow link, in which heartbeats and Raft's messages would wait too.
//!
//! The window shrinks while the round trip shows a queue in the network, and grows otherwise. The rate of delivery bounds it too,
//! which limits what waits inside QUIC on a link that loses packets.

use std::time::Duration;

const WINDOW_MIN: usize = 12 << 10;
const WINDOW_INITIAL: usize = 32 << 10;
/// The queueing delay to aim at is a third of the round trip, and at least this.
const DELAY_MIN: Duration = Duration::from_millis(20);
/// The best of this many measurements counts, because a lost packet spoils one or two.
const SAMPLES: usize = 6;
/// How much of other traffic's queue counts as part of the idle round trip. Without a limit, two senders would outbid each other.
const OTHERS_DELAY_MAX: Duration = Duration::from_millis(100);
/// After a pause this long, the link may have become slower.
const MEASUREMENTS_EXPIRE: Duration = Duration::from_secs(2);

pub(super) struct Pace {
    window: usize,
    idle_rtt: Duration,
    least_rtt: Duration,
    last_acknowledged: Duration,
    /// In bytes per second, newest first.
    rates: [f32; SAMPLES],
    /// The start of the current measurement, and the bytes acknowledged since.
    measuring: Option<(Duration, usize)>,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace {
            window: WINDOW_INITIAL,
            idle_rtt: Duration::MAX,
            least_rtt: Duration::MAX,
            last_acknowledged: Duration::ZERO,
            rates: [0.0; SAMPLES],
            measuring: None,
        }
    }
}

impl Pace {
    pub(super) fn window(&self) -> usize {
        self.window
    }

    /// The time without traffic must not count as a slow link.
    pub(super) fn pause(&mut self, now: Duration) {
        if now > self.last_acknowledged + MEASUREMENTS_EXPIRE {
            *self = Pace::default();
        }
        self.measuring = None;
    }

    pub(super) fn on_acknowledged(&mut self, bytes: usize, now: Duration, rtt: Duration) {
        self.last_acknowledged = now;
        self.least_rtt = self.least_rtt.min(rtt);
        // A delay that remains at the smallest window comes from other traffic or from a new route.
        self.idle_rtt =
            if self.window == WINDOW_MIN { rtt.min(self.least_rtt + OTHERS_DELAY_MAX) } else { self.idle_rtt.min(rtt) };
        let Some((since, total)) = &mut self.measuring else {
            self.measuring = Some((now, 0));
            return;
        };
        *total += bytes;
        let time = now.saturating_sub(*since);
        if time < rtt.max(DELAY_MIN) && *total < self.window {
            return;
        }
        self.rates.rotate_right(1);
        self.rates[0] = *total as f32 / time.max(self.idle_rtt).as_secs_f32().max(f32::EPSILON);
        self.measuring = Some((now, 0));
        self.resize(rtt);
    }

    fn resize(&mut self, rtt: Duration) {
        let target = (self.idle_rtt + DELAY_MIN.max(self.idle_rtt / 3)).as_secs_f32();
        let headroom = target / rtt.as_secs_f32();
        // The root damps it, because a change shows only a round trip later.
        let mut wanted = self.window as f32 * headroom.sqrt();
        if headroom > 1.0 {
            wanted = wanted.max(self.rates[0] * target);
        }
        // What follows a lost packet is acknowledged a round trip late.
        wanted = wanted.min(2.0 * target * self.rates.into_iter().fold(0.0, f32::max));
        self.window = (wanted as usize).clamp(WINDOW_MIN, 2 * self.window).min(super::in_flight::MOST);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_measurements_expire() {
        let mut pace = Pace { window: 1 << 20, ..Pace::default() };
        pace.pause(MEASUREMENTS_EXPIRE / 2);
        assert_eq!(pace.window, 1 << 20);
        pace.pause(2 * MEASUREMENTS_EXPIRE);
        assert_eq!(pace.window, WINDOW_INITIAL);
    }

    #[test]
    fn link_is_filled_and_its_queue_is_not() {
        for (idle, speed, longest) in [(0.001, 125e3, 0.15), (0.08, 125e3, 0.15), (0.08, 2.5e6, 0.11), (0.3, 2.5e6, 0.41)] {
            let mut pace = Pace::default();
            let mut now = Duration::ZERO;
            pace.on_acknowledged(1, now, Duration::from_secs_f64(idle));
            for _ in 0..30 {
                let rtt = Duration::from_secs_f64(f64::max(idle, pace.window as f64 / speed));
                now += rtt;
                pace.on_acknowledged(pace.window, now, rtt);
            }
            assert!((idle..longest).contains(&(pace.window as f64 / speed)), "{idle} s, {speed} B/s: {}", pace.window);
        }
    }
}
