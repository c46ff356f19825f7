//! The types and senders of an incarnation's last messages, for its exit record.

use std::cell::Cell;

const KEPT: usize = 16;

/// Packed, because every actor that has handled a message holds some.
#[derive(Clone, Copy, Default, PartialEq)]
#[repr(C, packed(4))]
pub(crate) struct Handled {
    /// The number in the node's variant table.
    pub(crate) variant: u32,
    pub(crate) from: u64,
}

/// A ring buffer that grows as it fills, so that an actor with few messages stays small.
#[derive(Default)]
pub(crate) struct RecentMessages {
    entries: Box<[Handled]>,
    /// The messages that were pushed, kept below twice the capacity.
    count: u8,
    /// The newest messages, if they are alike. Counting them is faster than pushing each.
    newest: Handled,
    repeats: u8,
}

thread_local! {
    /// An incarnation's context is dropped with its future, just before the same thread records the exit.
    static OF_LAST_EXIT: Cell<Option<RecentMessages>> = const { Cell::new(None) };
}

impl RecentMessages {
    #[inline]
    pub(crate) fn record(&mut self, message: Handled) {
        if message != self.newest {
            for _ in 0..self.repeats {
                self.push(self.newest);
            }
            self.newest = message;
            self.repeats = 1;
        } else if usize::from(self.repeats) < KEPT {
            self.repeats += 1;
        }
    }

    fn push(&mut self, message: Handled) {
        match self.entries.get_mut(usize::from(self.count) % KEPT) {
            Some(entry) => *entry = message,
            None => self.grow(message),
        }
        self.count = if usize::from(self.count) + 1 == 2 * KEPT { KEPT as u8 } else { self.count + 1 };
    }

    #[cold]
    fn grow(&mut self, message: Handled) {
        let mut larger = vec![message; (4 * self.entries.len()).clamp(1, KEPT)];
        larger[..self.entries.len()].copy_from_slice(&self.entries);
        self.entries = larger.into();
    }

    pub(crate) fn oldest_first(&self) -> impl Iterator<Item = Handled> {
        let (count, repeats) = (usize::from(self.count), usize::from(self.repeats));
        let older = (count.saturating_sub(KEPT - repeats)..count).map(|number| self.entries[number % KEPT]);
        older.chain(std::iter::repeat_n(self.newest, repeats))
    }

    pub(crate) fn leave_for_exit(&mut self) {
        // This fails while the thread exits, when no exit is recorded.
        let _ = OF_LAST_EXIT.try_with(|last| last.set(Some(std::mem::take(self))));
    }

    pub(crate) fn take_for_exit() -> RecentMessages {
        OF_LAST_EXIT.take().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_messages_are_kept_for_any_run_length() {
        for run_length in 1..40 {
            let mut recent = RecentMessages::default();
            let mut senders = Vec::new();
            for from in (0..300).map(|number| number / run_length) {
                recent.record(Handled { variant: 0, from });
                senders.push(from);
                let kept = Vec::from_iter(recent.oldest_first().map(|message| message.from));
                assert_eq!(kept, senders[senders.len().saturating_sub(KEPT)..]);
            }
        }
    }
}
