//! Named timers on the wall clock.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

#[derive(Default)]
pub(crate) struct Timers {
    by_key: BTreeMap<String, Duration>,
    by_time: BTreeSet<(Duration, String)>,
}

impl Timers {
    pub(crate) fn set(&mut self, key: String, time: Duration) {
        self.cancel(&key);
        self.by_time.insert((time, key.clone()));
        self.by_key.insert(key, time);
    }

    pub(crate) fn cancel(&mut self, key: &str) {
        if let Some((key, time)) = self.by_key.remove_entry(key) {
            self.by_time.remove(&(time, key));
        }
    }

    pub(crate) fn next(&self) -> Option<Duration> {
        self.by_time.first().map(|(time, _)| *time)
    }

    /// Removes the earliest timer, if it is due.
    pub(crate) fn pop_due(&mut self, now: Duration) -> Option<String> {
        let (_, key) = self.by_time.first().filter(|(time, _)| *time <= now)?.clone();
        self.cancel(&key);
        Some(key)
    }
}
