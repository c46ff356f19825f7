//! Time slices: an actor yields after a number of messages or a duration.
//!
//! The precise clock is read after 32 messages and then each time the count doubles. Before that, a coarse clock catches
//! large overruns. An actor that used up its slice is checked from the first message of its next turn.

use std::time::Duration;

/// Number of messages in a turn before the precise clock is first read.
const FIRST: u16 = 32;

/// Number of messages before the coarse clock is first read. Shorter turns read no clock.
const FIRST_COARSE: u16 = 4;

/// A turn that exceeds this on the coarse clock ends early.
const FAR_TOO_LONG: Duration = Duration::from_millis(10);

/// The unit of slice time. 65,536 ticks are about a second, far longer than any turn should be.
const TICK_NANOS: u128 = 1 << 14;

/// An actor's budget for one turn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slice {
    messages: u16,
    ticks: u16,
}

impl Slice {
    pub(crate) fn new(messages: u32, time: Duration) -> Slice {
        let ticks = (time.as_nanos() / TICK_NANOS).clamp(1, u128::from(u16::MAX / 2)) as u16;
        // A slice cannot end before the first precise clock check.
        Slice { messages: u16::try_from(messages).unwrap_or(u16::MAX).max(FIRST), ticks }
    }
}

impl Default for Slice {
    fn default() -> Self {
        Slice::new(256, Duration::from_micros(500))
    }
}

/// How much of its slice an actor has used.
pub(crate) struct SliceUsage {
    /// Messages left until the next check.
    pub(crate) left: u16,
    /// Messages granted in this turn, including `left`.
    granted: u16,
    /// Time of the first clock check in ticks, always odd; 0 before that check.
    began: u16,
    slow: bool,
    /// Unrelated to the slice. It uses this struct's padding, to keep an idle actor small.
    pub(crate) traps_exits: bool,
}

impl SliceUsage {
    pub(crate) fn new() -> SliceUsage {
        SliceUsage { left: FIRST_COARSE, granted: FIRST_COARSE, began: 0, slow: false, traps_exits: false }
    }

    /// Resets the usage for the next turn.
    pub(crate) fn rest(&mut self) {
        self.granted = self.first();
        self.left = self.granted;
        self.began = 0;
    }

    /// True before the first message of a turn.
    #[inline]
    pub(crate) fn is_fresh(&self) -> bool {
        self.granted == self.left
    }

    /// True for the first message of a turn, while it is handled.
    #[inline]
    pub(crate) fn is_first(&self) -> bool {
        self.granted.wrapping_sub(self.left) == 1
    }

    /// Called when the mailbox is empty. Clears `slow`, since the turn delayed no other message of this actor.
    pub(crate) fn run_dry(&mut self) {
        self.slow = false;
        self.rest();
    }

    fn first(&self) -> u16 {
        if self.slow { 1 } else { FIRST_COARSE }
    }

    /// Grants one message, if none is left.
    pub(crate) fn grant_one(&mut self) {
        if self.left == 0 {
            self.left = 1;
            self.granted = self.granted.saturating_add(1);
        }
    }

    /// Forces a check before the next message. [`SliceUsage::go_on`] restores the remaining budget.
    pub(crate) fn stand(&mut self) {
        self.granted = self.granted.saturating_sub(self.left);
        self.left = 0;
    }

    /// After [`SliceUsage::stand`], restores the budget up to the next clock check, which may be zero.
    pub(crate) fn go_on(&mut self, slice: Slice) {
        let until = self.granted.checked_next_power_of_two().unwrap_or(u16::MAX).clamp(self.first(), slice.messages);
        self.left = until.saturating_sub(self.granted);
        self.granted += self.left;
    }

    /// Called when the budget is used up. Returns true if the turn is over, or grants more messages. `lasts` is the turn's
    /// duration on the coarse clock.
    #[cold]
    pub(crate) fn is_over(
        &mut self,
        slice: Slice,
        lasts: impl FnOnce() -> Duration,
        now: impl FnOnce() -> Duration,
    ) -> bool {
        if self.granted >= slice.messages {
            self.slow = false;
            return true;
        }
        if !self.slow && self.granted < FIRST {
            self.slow = lasts() > FAR_TOO_LONG;
            self.grant_as_many(slice);
            return self.slow;
        }
        let now = (now().as_nanos() / TICK_NANOS) as u16 | 1;
        if self.began != 0 && now.wrapping_sub(self.began) >= slice.ticks {
            self.slow = true;
            return true;
        }
        if self.began == 0 {
            self.began = now;
        }
        self.grant_as_many(slice);
        false
    }

    /// Doubles this turn's budget, up to the slice's limit.
    fn grant_as_many(&mut self, slice: Slice) {
        self.left = self.granted.min(slice.messages - self.granted);
        self.granted += self.left;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Messages per turn when a message takes `each`.
    fn turns(each: Duration, slice: Slice) -> Vec<u32> {
        let (mut pace, mut now, mut turns, mut handled) = (SliceUsage::new(), Duration::from_secs(3), Vec::new(), 0);
        let mut began = now;
        while turns.len() < 5 {
            if pace.left == 0 && pace.is_over(slice, || now - began, || now) {
                turns.push(std::mem::take(&mut handled));
                began = now;
                pace.rest();
                continue;
            }
            pace.left -= 1;
            handled += 1;
            now += each;
        }
        turns
    }

    #[test]
    fn quick_messages_come_by_number_and_slow_ones_by_time() {
        let slice = Slice::new(256, Duration::from_micros(500));
        assert_eq!(turns(Duration::from_nanos(30), slice), [256; 5]);
        assert_eq!(turns(Duration::from_micros(1), slice), [256; 5]);
        // The first turn detects the slow handler. Later turns stay within twice the slice.
        assert_eq!(turns(Duration::from_micros(100), slice), [64, 8, 8, 8, 8]);
        assert_eq!(turns(Duration::from_millis(1), slice), [16, 2, 2, 2, 2]);
        assert_eq!(turns(Duration::from_millis(10), slice), [4, 2, 2, 2, 2]);
    }

    #[test]
    fn a_slice_has_thirty_two_messages_at_least() {
        assert_eq!(turns(Duration::from_nanos(30), Slice::new(100, Duration::from_secs(1))), [100; 5]);
        assert_eq!(turns(Duration::from_nanos(30), Slice::new(0, Duration::ZERO)), [32; 5]);
    }

    #[test]
    fn standing_still_in_between_changes_no_turn() {
        for messages in [32, 100, 256] {
            let slice = Slice::new(messages, Duration::from_secs(1));
            for every in [1, 3, 32] {
                let (mut pace, mut handled) = (SliceUsage::new(), 0);
                loop {
                    if pace.left == 0 && handled % every == 0 && handled > 0 {
                        pace.go_on(slice);
                    }
                    if pace.left == 0 && pace.is_over(slice, || Duration::ZERO, || Duration::ZERO) {
                        break;
                    }
                    pace.left -= 1;
                    handled += 1;
                    if handled % every == 0 {
                        pace.stand();
                    }
                }
                assert_eq!(handled, messages, "standing every {every}");
            }
        }
    }
}
