//! The types and senders of an incarnation's last messages, for its exit record.

use std::cell::Cell;

const KEPT: usize = 16;

/// Packed, because every actor that has handled a message holds some.
#[derive(Clone, Copy, Default)]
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
    count: usize,
}

thread_local! {
    /// An incarnation's context is dropped with its future, just before the same thread records the exit.
    static OF_LAST_EXIT: Cell<Option<RecentMessages>> = const { Cell::new(None) };
}

impl RecentMessages {
    #[inline]
    pub(crate) fn record(&mut self, message: Handled) {
        match self.entries.get_mut(self.count % KEPT) {
            Some(entry) => *entry = message,
            None => self.grow(message),
        }
        self.count = self.count.wrapping_add(1);
    }

    #[cold]
    fn grow(&mut self, message: Handled) {
        let mut larger = vec![message; (4 * self.entries.len()).clamp(1, KEPT)];
        larger[..self.entries.len()].copy_from_slice(&self.entries);
        self.entries = larger.into();
    }

    pub(crate) fn oldest_first(&self) -> impl Iterator<Item = Handled> {
        (self.count.saturating_sub(KEPT)..self.count).map(|number| self.entries[number % KEPT])
    }

    pub(crate) fn leave_for_exit(&mut self) {
        // This fails while the thread exits, when no exit is recorded.
        let _ = OF_LAST_EXIT.try_with(|last| last.set(Some(std::mem::take(self))));
    }

    pub(crate) fn take_for_exit() -> RecentMessages {
        OF_LAST_EXIT.take().unwrap_or_default()
    }
}
