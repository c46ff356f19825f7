//! What an owner keeps in memory about the stored messages of one key.
//!
//! The messages behind the first page, or behind one that has failed, are the key's *backlog*. They are only counted, do not
//! take the inbox's capacity from other keys, and are read in pages when their turn comes.

use std::{collections::VecDeque, ops::Range};

use libprocess_raft::internal::table::ScanLimit;

use crate::state::mail::{self, Count};

pub(super) const PAGE: ScanLimit = ScanLimit { rows: 64, bytes: 16 << 10 };

#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    serial: u64,
    size: u64,
}

impl Entry {
    /// With the key that the row belongs to.
    pub(super) fn of_row<'a>(row: &'a [u8], value: &[u8]) -> Result<(&'a str, Entry), String> {
        let (key, serial) = mail::decode_inbox_row(row)?;
        Ok((key, Entry { serial, size: mail::size_of(row, value) }))
    }

    fn count(self) -> Count {
        Count { rows: 1, bytes: self.size }
    }
}

/// The methods that change the backlog also change `all_backlogs`, which is the partition's sum.
#[derive(Default)]
pub(super) struct Queue {
    /// Those before the backlog.
    entries: VecDeque<Entry>,
    backlog: Count,
    /// Messages below this serial are handled, though their rows may still exist.
    first_serial: u64,
}

impl Queue {
    pub(super) fn len(&self) -> u64 {
        self.entries.len() as u64 + self.backlog.rows
    }

    pub(super) fn backlog_len(&self) -> u64 {
        self.backlog.rows
    }

    /// `None` while the next message is in the backlog.
    pub(super) fn first_row(&self, key: &str) -> Option<Vec<u8>> {
        Some(mail::inbox_row(key, self.entries.front()?.serial))
    }

    /// The first [`Queue::len`] rows in this range are the queue's messages.
    pub(super) fn rows(&self, key: &str) -> Range<Vec<u8>> {
        let first = self.entries.front().map_or(self.first_serial, |entry| entry.serial);
        mail::inbox_row(key, first)..mail::inbox_row(key, u64::MAX)
    }

    pub(super) fn push(&mut self, entry: Entry, may_be_held_up: bool, all_backlogs: &mut Count) {
        if self.backlog.rows > 0 || self.has_full_page() || (may_be_held_up && !self.entries.is_empty()) {
            self.backlog += entry.count();
            *all_backlogs += entry.count();
        } else {
            self.entries.push_back(entry);
        }
    }

    fn has_full_page(&self) -> bool {
        self.entries.len() >= PAGE.rows || self.entries.iter().map(|entry| entry.size).sum::<u64>() >= PAGE.bytes as u64
    }

    pub(super) fn pop(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.first_serial = entry.serial + 1;
        }
    }

    /// Moves all messages but the first to the backlog.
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
