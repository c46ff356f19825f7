//! Drops frames that are received again after a reconnect.

use super::Unexpected;

/// Bytes received between acknowledgements. Heartbeats also acknowledge.
pub(crate) const ACKNOWLEDGED_EVERY: usize = 128 << 10;

/// Counts a lane's frames, and detects those that are resent on a new link.
#[derive(Default)]
pub(super) struct Deduplicator {
    /// The sequence numbers of the next new frame, and of the next frame on this link.
    pub(super) position: u64,
    pub(super) cursor: u64,
    /// The link has stated its first sequence number.
    pub(super) begun: bool,
    /// Bytes received and not yet acknowledged.
    pub(super) unsaid: usize,
}

impl Deduplicator {
    pub(super) fn begin(&mut self, number: u64) -> Result<(), Unexpected> {
        if number > self.position {
            return Err(Unexpected("gap in the frame sequence"));
        }
        self.cursor = number;
        self.begun = true;
        Ok(())
    }

    /// Counts a frame. Returns false for a duplicate.
    #[inline]
    pub(super) fn is_new(&mut self, bytes: usize) -> Result<bool, Unexpected> {
        if !self.begun {
            return Err(Unexpected("missing initial frame number"));
        }
        let number = self.cursor;
        self.cursor += 1;
        #[cfg(test)]
        if crate::network::transport::planted::TAKES_TWICE.get() && number < self.position {
            return Ok(true);
        }
        if number < self.position {
            return Ok(false);
        }
        self.position = self.cursor;
        self.unsaid += bytes;
        Ok(true)
    }

    /// For a frame that counts against the sender's [limit](crate::network::transport::in_flight).
    pub(super) fn acknowledge_at_once(&mut self) {
        self.unsaid += ACKNOWLEDGED_EVERY;
    }

    /// Whether an acknowledgement is due. If so, resets the byte count.
    pub(super) fn is_due(&mut self) -> bool {
        let due = self.unsaid >= ACKNOWLEDGED_EVERY;
        if due {
            self.unsaid = 0;
        }
        due
    }
}
