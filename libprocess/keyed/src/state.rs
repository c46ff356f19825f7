//! The replicated state of a partition. Applying a command runs no code of the user's, so a bad event harms only its key.

mod history;
mod reminders;

use std::sync::Arc;

use compact_str::CompactString;
use indexmap::IndexMap;
use libprocess::{WireType, codec, internal::hosted::Event, prelude::*};
use libprocess_raft::StateMachine;
use serde_bytes::ByteBuf;

pub(crate) use self::reminders::{Reminder, ReminderId};
use self::{history::History, reminders::Reminders};
use crate::{
    formats::{Encoded, Formats},
    protocol::partition_of,
};

// Replicas must agree on what they refuse, so these are part of the format.
pub(crate) const MAX_HISTORY_BYTES: usize = 4 << 20;
pub(crate) const MAX_REMINDERS: usize = 64;
/// What a key or a reminder counts beside its own bytes.
const OVERHEAD_BYTES: usize = 64;

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    /// Begins a new epoch, which fences off the previous owner.
    Claim,
    Write {
        epoch: u64,
        max_bytes: u64,
        new_formats: Formats,
        changes: Vec<(Arc<str>, Change)>,
    },
}

impl Wire for Command {
    const NAME: &'static str = "libprocess.keyed.command";
    const VERSION: u16 = 1;
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Change {
    Append {
        version: u16,
        events: Vec<ByteBuf>,
    },
    Replace {
        version: u16,
        events: Vec<ByteBuf>,
    },
    /// Deletes the key's events and reminders.
    Forget,
    Remind {
        name: Arc<str>,
        due_ms: u64,
        message: Encoded,
    },
    Cancel {
        name: Arc<str>,
    },
    /// Deletes or postpones a reminder, unless its handler has set it again.
    Fired {
        name: Arc<str>,
        serial: u64,
        retry_at_ms: Option<u64>,
    },
}

impl Change {
    /// The approximate size of the user's data.
    pub(crate) fn size(&self) -> usize {
        match self {
            Change::Append { events, .. } | Change::Replace { events, .. } => History::size_of(events),
            Change::Remind { message, .. } => message.bytes.len(),
            Change::Forget | Change::Cancel { .. } | Change::Fired { .. } => 0,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Done,
    ShouldCompact,
    PartitionFull,
    HistoryFull,
    TooManyReminders,
}

pub(crate) struct Applied {
    /// A write of another epoch has had no effect.
    pub(crate) epoch: u64,
    pub(crate) outcomes: Vec<Outcome>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct State {
    epoch: u64,
    pub(crate) formats: Formats,
    histories: IndexMap<CompactString, History>,
    history_bytes: usize,
    pub(crate) reminders: Reminders,
}

impl Wire for State {
    const NAME: &'static str = "libprocess.keyed.state";
    const VERSION: u16 = Command::VERSION;
}

fn counted(key: &str, history_bytes: usize) -> usize {
    if history_bytes == 0 { 0 } else { OVERHEAD_BYTES + key.len() + history_bytes }
}

impl State {
    pub(crate) fn keys(&self) -> usize {
        self.histories.len()
    }

    pub(crate) fn bytes(&self) -> u64 {
        (self.history_bytes + self.reminders.bytes()) as u64
    }

    /// `None` if the history is damaged.
    pub(crate) fn events(&self, key: &str) -> Option<Vec<Event>> {
        self.histories.get(key).map_or(Some(Vec::new()), History::events)
    }

    /// Moves each key to its place among `partitions`.
    pub(crate) fn distribute(self, partitions: &mut [State]) {
        let count = partitions.len() as u32;
        for (key, history) in self.histories {
            let target = &mut partitions[partition_of(&key, count) as usize];
            target.history_bytes += counted(&key, history.len());
            target.histories.insert(key, history);
        }
        for (id, reminder) in self.reminders.iter() {
            let target = &mut partitions[partition_of(&id.key, count) as usize];
            target.reminders.set(id.clone(), reminder.due_ms, reminder.message.clone());
        }
        for target in partitions {
            target.formats.extend(&self.formats);
        }
    }

    fn change(&mut self, key: Arc<str>, change: Change, max_bytes: u64) -> Outcome {
        let free = max_bytes.saturating_sub(self.bytes()) as usize;
        match change {
            Change::Append { version, events } => return self.append(&key, version, &events, free),
            Change::Replace { version, events } => return self.replace(&key, History::compacted(version, &events), free),
            Change::Forget => {
                self.replace(&key, History::default(), free);
                self.reminders.remove_all(&key);
            }
            Change::Remind { name, due_ms, message } => {
                let id = ReminderId { key, name };
                if let Err(refusal) = self.reminders.check_fits(&id, &message, free) {
                    return refusal;
                }
                self.reminders.set(id, due_ms, message);
            }
            Change::Cancel { name } => drop(self.reminders.remove(&ReminderId { key, name })),
            Change::Fired { name, serial, retry_at_ms } => {
                self.reminders.fired(ReminderId { key, name }, serial, retry_at_ms)
            }
        }
        Outcome::Done
    }

    fn append(&mut self, key: &str, version: u16, events: &[ByteBuf], free: usize) -> Outcome {
        if events.is_empty() {
            return Outcome::Done;
        }
        let existing = self.histories.get_mut(key);
        let before = existing.as_ref().map_or(0, |history| history.len());
        let after = before + History::size_of(events);
        let growth = counted(key, after) - counted(key, before);
        if after > MAX_HISTORY_BYTES {
            return Outcome::HistoryFull;
        }
        if growth > free {
            return Outcome::PartitionFull;
        }
        let history = match existing {
            Some(history) => history,
            None => self.histories.entry(key.into()).or_default(),
        };
        history.append(version, events);
        self.history_bytes += growth;
        if history.is_long() { Outcome::ShouldCompact } else { Outcome::Done }
    }

    fn replace(&mut self, key: &str, history: History, free: usize) -> Outcome {
        let before = counted(key, self.histories.get(key).map_or(0, History::len));
        let after = counted(key, history.len());
        if after.saturating_sub(before) > free {
            return Outcome::PartitionFull;
        }
        self.history_bytes = self.history_bytes + after - before;
        if after == 0 {
            self.histories.swap_remove(key);
        } else {
            self.histories.insert(key.into(), history);
        }
        Outcome::Done
    }
}

impl StateMachine for State {
    type Command = Command;
    type Output = Applied;

    fn apply(&mut self, command: Command) -> Applied {
        let mut outcomes = Vec::new();
        match command {
            Command::Claim => self.epoch += 1,
            Command::Write { epoch, .. } if epoch != self.epoch => {}
            Command::Write { max_bytes, new_formats, changes, .. } => {
                self.formats.extend(&new_formats);
                outcomes.extend(changes.into_iter().map(|(key, change)| self.change(key, change, max_bytes)));
                self.formats.reminders.retain(|format| self.reminders.has_version(format.version));
            }
        }
        Applied { epoch: self.epoch, outcomes }
    }

    fn snapshot(&self) -> Result<Vec<u8>, String> {
        codec::encode(self).map_err(|error| error.to_string())
    }

    fn restore(bytes: &[u8]) -> Result<Self, String> {
        let mut state: State = codec::decode(bytes).map_err(|error| error.to_string())?;
        state.reminders.build_index();
        Ok(state)
    }

    fn snapshot_type() -> Option<&'static WireType> {
        Some(WireType::of::<State>())
    }
}
