//! Yields a few turns before reading on when a receiver is full.
//!
//! The receiver may share this thread and free capacity, and direct delivery is cheaper than a backlog. A stuck receiver is
//! not waited for again until its backlog clears.

/// So many turns the others have.
const TURNS: u32 = 4;

/// What the reader of a lane knows of lines in front of full mailboxes.
#[derive(Default)]
pub(crate) struct ReadBackoff {
    /// Lines that were waited for in vain.
    standing: usize,
    waited: u32,
}

impl ReadBackoff {
    /// A line is new: the reader has reason to stop.
    #[inline]
    pub(crate) fn is_wanted(&self, lines: usize) -> bool {
        lines > self.standing
    }

    /// Before the lane is read on, while there are so many lines: true if others are to have a turn first.
    pub(crate) fn waits(&mut self, lines: usize) -> bool {
        self.standing = self.standing.min(lines);
        if self.is_wanted(lines) && self.waited < TURNS {
            self.waited += 1;
            return true;
        }
        (self.standing, self.waited) = (lines, 0);
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_lines_are_waited_for_a_while_and_those_that_stand_no_more() {
        let mut backoff = ReadBackoff::default();
        assert!(!backoff.waits(0) && backoff.is_wanted(1));
        assert_eq!((0..9).filter(|_| backoff.waits(1)).count(), 4, "then it stands");
        assert!(!backoff.is_wanted(1) && backoff.is_wanted(2));
        assert!(backoff.waits(2) && !backoff.waits(1), "the second one is gone after one turn");
        assert!(!backoff.waits(0) && backoff.is_wanted(1), "and now the first one");
    }
}
