//! One lane's retransmit buffer.
//!
//! ```text
//!   acknowledged ─┬─ segment ─ segment ─ segment ─┬─ filling
//!                 └ sent again from here          └ written from here on
//! ```
//!
//! Both sides number frames by counting them. A segment holds whole frames and is reused once acknowledged, so frames need
//! no allocation. A new link sends a prelude and then all remaining segments.

use std::collections::VecDeque;

/// Maximum size of one write to the link.
const WRITE: usize = 64 << 10;

/// New frames are appended to the last segment up to this size.
const JOINED_MAX: usize = 64 << 10;

/// Maximum number of spare buffers.
const SPARE_MAX: usize = 4;

/// Buffers that grew beyond this in a burst are freed once their content is acknowledged.
const SPARE_BYTES_MAX: usize = 128 << 10;

/// Consecutive complete frames.
struct Segment {
    bytes: Vec<u8>,
    /// Number of the frame that follows it.
    end: u64,
}

/// The frames of one lane between the writer and the peer's acknowledgement.
#[derive(Default)]
pub(crate) struct RetransmitBuffer {
    /// The current link's opening frames, which have no sequence numbers.
    prelude: Vec<u8>,
    prelude_sent: usize,
    segments: VecDeque<Segment>,
    /// The segment being written, and the number of its bytes already written.
    at: usize,
    sent: usize,
    /// Sequence numbers of the first retained frame and the first unacknowledged one.
    first: u64,
    acknowledged: u64,
    bytes: usize,
    spare: Vec<Vec<u8>>,
}

impl RetransmitBuffer {
    /// The next bytes to write.
    pub(crate) fn rest(&self) -> &[u8] {
        let rest = if self.prelude_sent < self.prelude.len() {
            &self.prelude[self.prelude_sent..]
        } else {
            self.segments.get(self.at).map_or(&[][..], |segment| &segment.bytes[self.sent..])
        };
        &rest[..rest.len().min(WRITE)]
    }

    /// Records that `n` bytes were written.
    pub(crate) fn advance(&mut self, n: usize) {
        if self.prelude_sent < self.prelude.len() {
            self.prelude_sent += n;
            return;
        }
        self.sent += n;
        if self.segments.get(self.at).is_some_and(|segment| segment.bytes.len() == self.sent) {
            self.at += 1;
            self.sent = 0;
        }
    }

    /// Whether everything was written to the link.
    pub(crate) fn is_written(&self) -> bool {
        self.prelude_sent == self.prelude.len() && self.at == self.segments.len()
    }

    /// Sequence number of the first unacknowledged frame.
    pub(crate) fn acknowledged_to(&self) -> u64 {
        self.acknowledged
    }

    /// Number of the first frame that is kept.
    pub(crate) fn first(&self) -> u64 {
        self.first
    }

    /// The retained segments, each of complete frames.
    pub(crate) fn segments(&self) -> impl Iterator<Item = &[u8]> {
        self.segments.iter().map(|segment| &segment.bytes[..])
    }

    /// Number of retained bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes the frames in `filling`, which end before number `end`, and leaves it empty.
    pub(crate) fn take(&mut self, filling: &mut Vec<u8>, end: u64) {
        self.bytes += filling.len();
        let written = self.at == self.segments.len();
        if let Some(last) = self.segments.back_mut()
            && last.bytes.len() + filling.len() <= JOINED_MAX
        {
            if written {
                self.at -= 1;
                self.sent = last.bytes.len();
            }
            last.bytes.append(filling);
            last.end = end;
            return;
        }
        // Keep the capacity to avoid regrowth, but not the full size reached in a burst.
        let capacity = filling.capacity().min(2 * SPARE_BYTES_MAX);
        let empty = self.spare.pop().unwrap_or_else(|| Vec::with_capacity(capacity));
        self.segments.push_back(Segment { bytes: std::mem::replace(filling, empty), end });
    }

    /// Starts a new link, which gets `prelude` and then all retained frames.
    pub(crate) fn begin(&mut self, prelude: Vec<u8>) {
        self.prelude = prelude;
        self.prelude_sent = 0;
        self.at = 0;
        self.sent = 0;
    }

    /// Handles an acknowledgement of all frames below `number`.
    pub(crate) fn acknowledged(&mut self, number: u64) {
        self.acknowledged = self.acknowledged.max(number);
        while self.at > 0
            && let Some(segment) = self.segments.pop_front_if(|segment| segment.end <= number)
        {
            self.at -= 1;
            self.first = segment.end;
            self.bytes -= segment.bytes.len();
            let mut bytes = segment.bytes;
            if self.spare.len() < SPARE_MAX {
                bytes.clear();
                self.spare.push(bytes);
            }
        }
        if self.segments.is_empty() && self.prelude_sent == self.prelude.len() {
            self.prelude = Vec::new();
            self.prelude_sent = 0;
        }
    }

    /// Injects a bug: drops all retained frames.
    #[cfg(test)]
    pub(crate) fn lose(&mut self) {
        if let Some(last) = self.segments.back() {
            self.first = last.end;
        }
        self.segments.clear();
        (self.at, self.sent) = (0, 0);
    }

    /// Frees all spare buffers.
    pub(crate) fn release(&mut self) {
        self.spare = Vec::new();
    }

    /// Frees large spare buffers while the lane is idle.
    pub(crate) fn rest_a_while(&mut self) {
        if self.segments.is_empty() {
            self.spare.retain(|spare| spare.capacity() <= SPARE_BYTES_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(kept: &mut RetransmitBuffer, bytes: &[u8], end: u64) {
        let mut filling = bytes.to_vec();
        kept.take(&mut filling, end);
        assert!(filling.is_empty());
    }

    /// Writes all that is left, in steps.
    fn written(kept: &mut RetransmitBuffer, step: usize) -> Vec<u8> {
        let mut all = Vec::new();
        while !kept.is_written() {
            let n = kept.rest().len().min(step);
            assert!(n > 0);
            all.extend_from_slice(&kept.rest()[..n]);
            kept.advance(n);
        }
        all
    }

    #[test]
    fn what_is_not_acknowledged_is_written_again_behind_the_prelude() {
        let mut kept = RetransmitBuffer::default();
        kept.begin(b"<".to_vec());
        let large = vec![7; JOINED_MAX];
        filled(&mut kept, b"ab", 2);
        filled(&mut kept, &large, 3);
        filled(&mut kept, b"cd", 5);
        assert_eq!(written(&mut kept, 3).len(), 1 + 2 + large.len() + 2);
        kept.acknowledged(1);
        assert_eq!((kept.first(), kept.bytes()), (0, large.len() + 4), "a segment is kept whole");
        kept.acknowledged(3);
        assert_eq!((kept.first(), kept.bytes()), (3, 2));
        kept.begin(b">".to_vec());
        filled(&mut kept, b"e", 6);
        assert_eq!(written(&mut kept, 2), b">cde");
        kept.acknowledged(6);
        assert_eq!((kept.bytes(), kept.first(), kept.acknowledged_to()), (0, 6, 6));
    }

    #[test]
    fn what_was_not_written_is_not_let_go_of() {
        let mut kept = RetransmitBuffer::default();
        filled(&mut kept, b"abc", 1);
        kept.advance(1);
        kept.acknowledged(1);
        assert_eq!(kept.rest(), b"bc");
        assert_eq!(written(&mut kept, 9), b"bc");
        filled(&mut kept, b"d", 2);
        assert_eq!(written(&mut kept, 9), b"d", "joined behind what was written");
        kept.acknowledged(1);
        assert_eq!(kept.bytes(), 4);
    }
}
