//! The stored reminders of a partition.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use libprocess::prelude::*;

use super::{MAX_REMINDERS, OVERHEAD_BYTES, Outcome};
use crate::formats::Encoded;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ReminderId {
    pub(crate) key: Arc<str>,
    pub(crate) name: Arc<str>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Reminder {
    /// Since the Unix epoch.
    pub(crate) due_ms: u64,
    /// Tells it from an earlier one with the same id.
    pub(crate) serial: u64,
    pub(crate) message: Encoded,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Reminders {
    all: BTreeMap<ReminderId, Reminder>,
    last_serial: u64,
    bytes: usize,
    count_by_version: BTreeMap<u16, u64>,
    #[serde(skip)]
    by_time: BTreeSet<(u64, ReminderId)>,
}

fn counted(id: &ReminderId, message: &Encoded) -> usize {
    4 * OVERHEAD_BYTES + id.key.len() + id.name.len() + message.bytes.len()
}

impl Reminders {
    pub(super) fn build_index(&mut self) {
        self.by_time = self.iter().map(|(id, reminder)| (reminder.due_ms, id.clone())).collect();
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (&ReminderId, &Reminder)> {
        self.all.iter()
    }

    /// Oldest first.
    pub(crate) fn due(&self, now_ms: u64) -> impl Iterator<Item = (&ReminderId, &Reminder)> {
        self.by_time.iter().take_while(move |(due_ms, _)| *due_ms <= now_ms).map(|(_, id)| (id, &self.all[id]))
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_version(&self, version: u16) -> bool {
        self.count_by_version.get(&version).is_some_and(|count| *count > 0)
    }

    fn of_key(&self, key: &Arc<str>) -> impl Iterator<Item = &ReminderId> {
        let first = ReminderId { key: key.clone(), name: Arc::default() };
        self.all.range(first..).map(|(id, _)| id).take_while(move |id| id.key == *key)
    }

    pub(super) fn check_fits(&self, id: &ReminderId, message: &Encoded, free: usize) -> Result<(), Outcome> {
        let replaced = match self.all.get(id) {
            Some(old) => counted(id, &old.message),
            None if self.of_key(&id.key).count() >= MAX_REMINDERS => return Err(Outcome::TooManyReminders),
            None => 0,
        };
        if counted(id, message).saturating_sub(replaced) > free { Err(Outcome::PartitionFull) } else { Ok(()) }
    }

    pub(super) fn set(&mut self, id: ReminderId, due_ms: u64, message: Encoded) {
        self.remove(&id);
        self.last_serial += 1;
        self.bytes += counted(&id, &message);
        *self.count_by_version.entry(message.version).or_default() += 1;
        self.by_time.insert((due_ms, id.clone()));
        self.all.insert(id, Reminder { due_ms, serial: self.last_serial, message });
    }

    pub(super) fn remove(&mut self, id: &ReminderId) -> Option<Reminder> {
        let reminder = self.all.remove(id)?;
        self.bytes -= counted(id, &reminder.message);
        *self.count_by_version.get_mut(&reminder.message.version)? -= 1;
        self.by_time.remove(&(reminder.due_ms, id.clone()));
        Some(reminder)
    }

    pub(super) fn remove_all(&mut self, key: &Arc<str>) {
        let ids: Vec<ReminderId> = self.of_key(key).cloned().collect();
        for id in ids {
            self.remove(&id);
        }
    }

    pub(super) fn fired(&mut self, id: ReminderId, serial: u64, retry_at_ms: Option<u64>) {
        if self.all.get(&id).is_none_or(|reminder| reminder.serial != serial) {
            return;
        }
        if let (Some(reminder), Some(due_ms)) = (self.remove(&id), retry_at_ms) {
            self.set(id, due_ms, reminder.message);
        }
    }
}
