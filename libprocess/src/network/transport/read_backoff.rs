//! Yields a few turns before reading on when a receiver is full.
//!
//! The receiver may share this thread and free capacity, and direct delivery is cheaper than a backlog. A stuck receiver is
//! not waited for again until its backlog clears.

/// Maximum number of turns to yield.
const TURNS: u32 = 4;

/// A lane reader's backoff state.
#[derive(Default)]
pub(crate) struct ReadBackoff {
    /// Number of backlogs that yielding did not clear.
    standing: usize,
    waited: u32,
}

impl ReadBackoff {
    /// Whether there is a new backlog, for which the reader should yield.
    #[inline]
    pub(crate) fn is_wanted(&self, lines: usize) -> bool {
        lines > self.standing
    }

    /// Whether to yield before the next read, given the number of backlogs.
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
