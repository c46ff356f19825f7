//! Limits the bytes of large messages in flight, which bounds head-of-line blocking.
//!
//! Data handed to QUIC cannot be overtaken, so large messages are sent only as the peer reports reading earlier ones. The
//! limit is kept somewhat above the measured bandwidth-delay product. On a slow link, [`Pace`] lowers it further.

use std::{collections::VecDeque, time::Duration};

use super::{frame::PART_MAX, pace::Pace};

/// The minimum window: twice the peer's acknowledgement interval.
const LEAST: usize = 2 * super::inbox::ACKNOWLEDGED_EVERY;

/// The maximum window: QUIC's limit for one stream.
pub(super) const MOST: usize = 1280 << 10;

/// The minimum interval for measuring the peer's read rate.
const MEASURED: Duration = Duration::from_millis(1);

/// Large messages between this node's writer and the peer's reader.
pub(crate) struct InFlight {
    /// Number of the frame after each piece, and its bytes.
    pieces: VecDeque<(u64, usize)>,
    bytes: usize,
    window: usize,
    /// The start of the current measurement, and the bytes acknowledged since.
    since: Duration,
    read: usize,
    /// `None` if the peer acknowledges too rarely.
    pace: Option<Pace>,
}

impl Default for InFlight {
    fn default() -> Self {
        InFlight { pieces: VecDeque::new(), bytes: 0, window: LEAST, since: Duration::ZERO, read: 0, pace: None }
    }
}

impl InFlight {
    /// Whether another piece may be sent.
    #[inline]
    pub(crate) fn has_capacity(&self) -> bool {
        self.bytes < self.window && self.pace.as_ref().is_none_or(|pace| self.bytes < pace.window())
    }

    pub(crate) fn part_size(&self) -> usize {
        self.pace.as_ref().map_or(PART_MAX, |pace| (pace.window() / 8).clamp(4 << 10, PART_MAX))
    }

    pub(crate) fn pace(&mut self) {
        self.pace = Some(Pace::default());
    }

    /// Notes that nothing waits to be sent.
    pub(crate) fn pause(&mut self, now: Duration) {
        if let Some(pace) = self.pace.as_mut().filter(|_| self.bytes == 0) {
            pace.pause(now);
        }
    }

    /// Records a sent piece. `end` is the number of the frame after it.
    pub(crate) fn put(&mut self, end: u64, bytes: usize) {
        self.pieces.push_back((end, bytes));
        self.bytes += bytes;
    }

    /// Handles an acknowledgement of all frames before `below`. `rtt` gives the link's round-trip time.
    pub(crate) fn read(&mut self, below: u64, now: Duration, rtt: impl Fn() -> Duration) {
        let before = self.bytes;
        while let Some((_, bytes)) = self.pieces.pop_front_if(|(end, _)| *end <= below) {
            self.bytes -= bytes;
            self.read += bytes;
        }
        if let Some(pace) = self.pace.as_mut().filter(|_| self.bytes < before) {
            pace.on_acknowledged(before - self.bytes, now, rtt());
        }
        let time = now.saturating_sub(self.since);
        if time < MEASURED {
            return;
        }
        let rtt = rtt();
        if time < rtt {
            return;
        }
        // Add the minimum as headroom, so that the window grows while the link has spare bandwidth.
        let trip = self.read as f64 * rtt.as_secs_f64() / time.as_secs_f64();
        self.window = (LEAST + trip as usize).min(MOST);
        (self.since, self.read) = (now, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window after `trips` round trips on a saturated link of `speed` bytes per second, to a peer that reads at once.
    fn window_after(trips: u32, rtt: Duration, speed: f64) -> usize {
        let (mut ahead, mut number, mut now) = (InFlight::default(), 0, Duration::from_secs(5));
        for _ in 0..trips {
            let begun = number;
            while ahead.has_capacity() {
                number += 1;
                ahead.put(number, 64 << 10);
            }
            let sent = (number - begun) as f64 * 65536.0;
            now += rtt.max(Duration::from_secs_f64(sent / speed));
            ahead.read(number, now, || rtt);
        }
        ahead.window
    }

    #[test]
    fn as_much_is_on_its_way_as_the_link_takes_and_little_more() {
        let near = window_after(50, Duration::from_micros(200), 1e9);
        assert!((420 << 10..500 << 10).contains(&near), "{near}: 256 KiB and a round trip of 200 KB");
        let slow = window_after(50, Duration::from_micros(200), 1e8);
        assert!(slow < 300 << 10, "{slow}: a slow link needs no more than the least");
        assert_eq!(window_after(50, Duration::from_millis(50), 1e9), MOST, "a long one takes all that QUIC does");
    }

    #[test]
    fn what_was_read_makes_capacity_and_a_pause_leads_back_to_the_least() {
        let mut ahead = InFlight::default();
        for number in 1..=4 {
            assert!(ahead.has_capacity());
            ahead.put(number, 64 << 10);
        }
        assert!(!ahead.has_capacity());
        ahead.read(1, Duration::from_micros(10), || panic!("nothing is measured over so short a time"));
        assert!(ahead.has_capacity());
        ahead.put(5, 64 << 10);
        ahead.read(6, Duration::from_secs(60), || Duration::from_millis(50));
        assert_eq!(ahead.window - LEAST, (320.0 * 1024.0 * 0.05 / 60.0) as usize);
    }
}
