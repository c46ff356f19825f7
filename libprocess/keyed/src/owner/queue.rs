//! What an owner keeps in memory about the stored messages of one key.
//!
//! The messages behind the first page, or behind one that has failed, are the key's *backlog*. They are only counted, do not
//! take the inbox's capacity from other keys, and are read in pages when their turn comes.

use std::{collections::VecDeque, ops::Range, time::Duration};

use libprocess_raft::table::ScanLimit;

use crate::{
    errors::Damage,
    state::mail::{self, Count},
};

pub(super) const PAGE: ScanLimit = ScanLimit { rows: 64, bytes: 16 << 10 };

#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(super) serial: u64,
    size: u64,
    pub(super) failures: u32,
    /// How often the failure of another message has ended its piped work. That delays and parks nothing.
    pub(super) interruptions: u32,
    /// `Duration::MAX` while it is parked.
    pub(super) retry_at: Duration,
    /// Its actor has stashed it or piped its work, now or in an earlier attempt.
    pub(super) was_held: bool,
}

impl Entry {
    /// With the key that the row belongs to.
    pub(super) fn of_row<'a>(row: &'a [u8], value: &[u8]) -> Result<(&'a str, Entry), Damage> {
        let (key, serial) = mail::decode_inbox_row(row)?;
        let size = mail::size_of(row, value);
        Ok((key, Entry { serial, size, failures: 0, interruptions: 0, retry_at: Duration::ZERO, was_held: false }))
    }

    pub(super) fn count(self) -> Count {
        Count { rows: 1, bytes: self.size }
    }

    pub(super) fn failed_attempts(self) -> u32 {
        self.failures + self.interruptions
    }

    pub(super) fn is_parked(self) -> bool {
        self.retry_at == Duration::MAX
    }
}

/// The methods that change the backlog also change `all_backlogs`, which is the partition's sum.
#[derive(Default)]
pub(super) struct Queue {
    /// Earlier messages that an actor has held, and left unfinished. They come first.
    returned: VecDeque<Entry>,
    /// Those before the backlog.
    entries: VecDeque<Entry>,
    backlog: Count,
    /// The backlog has no message below this serial, though rows of handled ones may still exist there.
    first_serial: u64,
}

impl Queue {
    pub(super) fn len(&self) -> u64 {
        (self.returned.len() + self.entries.len()) as u64 + self.backlog.rows
    }

    pub(super) fn backlog_len(&self) -> u64 {
        self.backlog.rows
    }

    /// `None` while the next message is in the backlog.
    pub(super) fn first(&self) -> Option<Entry> {
        self.returned.front().or(self.entries.front()).copied()
    }

    pub(super) fn first_mut(&mut self) -> Option<&mut Entry> {
        self.returned.front_mut().or(self.entries.front_mut())
    }

    /// The messages that may have been delivered before.
    pub(super) fn tried(&self) -> impl Iterator<Item = &Entry> {
        self.returned.iter().chain(self.entries.front())
    }

    pub(super) fn tried_mut(&mut self) -> impl Iterator<Item = &mut Entry> {
        self.returned.iter_mut().chain(self.entries.front_mut())
    }

    pub(super) fn has_returned(&self) -> bool {
        !self.returned.is_empty()
    }

    /// When the first message behind the returned ones is due. `Duration::MAX` if there is none.
    pub(super) fn next_due(&self) -> Duration {
        match self.entries.front() {
            Some(entry) => entry.retry_at,
            None if self.backlog.rows > 0 => Duration::ZERO,
            None => Duration::MAX,
        }
    }

    /// No message of the queue has a lower serial.
    pub(super) fn first_serial(&self) -> u64 {
        self.first().map_or(self.first_serial, |entry| entry.serial)
    }

    /// While [`Queue::first`] is `None`, the backlog is the first rows in this range.
    pub(super) fn backlog_rows(&self, key: &str) -> Range<Vec<u8>> {
        mail::inbox_rows(key, self.first_serial)
    }

    pub(super) fn push(&mut self, entry: Entry, may_be_held_up: bool, all_backlogs: &mut Count) {
        let is_held_up = self.entries.front().is_some_and(|first| may_be_held_up || first.failures > 0);
        if self.backlog.rows > 0 || self.has_full_page() || is_held_up {
            self.backlog += entry.count();
            *all_backlogs += entry.count();
        } else {
            self.entries.push_back(entry);
        }
    }

    fn has_full_page(&self) -> bool {
        self.entries.len() >= PAGE.rows || self.entries.iter().map(|entry| entry.size).sum::<u64>() >= PAGE.bytes as u64
    }

    pub(super) fn pop(&mut self) -> Option<Entry> {
        self.remove(self.first()?.serial)
    }

    /// Removes one of [`Queue::tried`].
    pub(super) fn remove(&mut self, serial: u64) -> Option<Entry> {
        if let Some(position) = self.returned.iter().position(|entry| entry.serial == serial) {
            return self.returned.remove(position);
        }
        self.first_serial = serial + 1;
        self.entries.pop_front()
    }

    /// Takes a message that [`Queue::pop`] has returned.
    pub(super) fn put_back(&mut self, entry: Entry) {
        let position = self.returned.partition_point(|other| other.serial < entry.serial);
        self.returned.insert(position, entry);
    }

    /// Moves the messages that were never delivered, apart from the first, to the backlog.
    pub(super) fn hold_up(&mut self, all_backlogs: &mut Count) {
        for entry in self.entries.split_off(self.entries.len().min(1)) {
            self.backlog += entry.count();
            *all_backlogs += entry.count();
        }
        self.entries.shrink_to_fit();
    }

    /// `page` has the first messages of the backlog.
    pub(super) fn refill(&mut self, page: Vec<Entry>, all_backlogs: &mut Count) {
        for entry in page {
            self.backlog -= entry.count();
            *all_backlogs -= entry.count();
            self.entries.push_back(entry);
        }
    }
}
