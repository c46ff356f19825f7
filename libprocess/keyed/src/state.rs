//! The replicated state of a partition: a table of [`rows`], and a summary. Applying a command runs no code of the user's, so a
//! bad event harms only its key.
//!
//! A partition starts in memory, with the commands and snapshots of [`v1`]. It moves to disk once all instances can read that.
//! From then on, the owner turns changes into rows, so that replicas apply them without reading.

pub(crate) mod batch;
mod changes;
mod history;
pub(crate) mod mail;
pub(crate) mod rows;
pub(crate) mod stream;
pub(crate) mod v1;

use std::collections::BTreeMap;

use libprocess::{Conversions, codec, prelude::*};
use libprocess_raft::{
    StateMachine,
    table::{Rows, Table},
};

pub(crate) use self::{
    changes::{Change, Editor, MAX_HISTORY_BYTES, MAX_REMINDERS, Outcome},
    history::{Extent, events_of},
};
use crate::{budget::large_part, formats::Formats};

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    V1(v1::Command),
    /// Earlier releases cannot read the partition after this.
    MoveToDisk {
        epoch: u64,
    },
    Update {
        epoch: u64,
        new_formats: Formats,
        totals: Totals,
        rows: Rows,
    },
}

impl Wire for Command {
    const NAME: &'static str = v1::Command::NAME;
    const VERSION: u16 = 2;

    #[expect(clippy::result_large_err, reason = "a conversion returns the value that it cannot convert")]
    fn conversions() -> Conversions<Self> {
        Conversions::new().up(Command::V1).down(|command| match command {
            Command::V1(command) => Ok(command),
            command => Err(command),
        })
    }
}

pub(crate) struct Applied {
    /// A write of another epoch has had no effect.
    pub(crate) epoch: u64,
    /// For a write of version 1.
    pub(crate) outcomes: Vec<Outcome>,
}

/// Sums over the rows. The sizes are those that count against the limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) keys: u64,
    /// Of events and streams.
    history_bytes: u64,
    reminder_bytes: u64,
    reminders_by_version: BTreeMap<u16, u64>,
    /// Of reminders and stored messages.
    last_serial: u64,
    pub(crate) mail: mail::MailTotals,
}

impl Totals {
    pub(crate) fn bytes(&self) -> u64 {
        self.history_bytes + self.reminder_bytes + self.mail.bytes()
    }

    fn add_stream_bytes(&mut self, bytes: u64) {
        self.history_bytes += bytes;
    }

    fn remove_stream_bytes(&mut self, bytes: u64) {
        self.history_bytes -= bytes;
    }

    /// No message in the outbox has a higher serial. `None` if that is empty.
    pub(crate) fn newest_in_outbox(&self) -> Option<u64> {
        (self.mail.outbox.rows > 0).then_some(self.last_serial)
    }

    /// The size of the idempotency keys, if they are a large part of all.
    pub(crate) fn large_receipts(&self) -> Option<u64> {
        large_part(self.mail.receipts.bytes, self.bytes())
    }

    pub(crate) fn reminders(&self) -> u64 {
        self.reminders_by_version.values().sum()
    }
}

/// The state apart from its rows.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) epoch: u64,
    pub(crate) formats: Formats,
    pub(crate) totals: Totals,
}

impl Wire for Summary {
    const NAME: &'static str = "libprocess.keyed.summary";
    const VERSION: u16 = Command::VERSION;
}

impl Summary {
    /// Call it after the totals have changed.
    pub(crate) fn update_formats(&mut self, new: &Formats) {
        self.formats.extend(new);
        let counts = [&self.totals.reminders_by_version, &self.totals.mail.inbox_by_version];
        self.formats.reminders.retain(|format| counts.iter().any(|count| count.contains_key(&format.version)));
    }
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) summary: Summary,
    pub(crate) table: Table,
}

impl StateMachine for State {
    type Command = Command;
    type Output = Applied;

    fn apply(&mut self, command: Command) -> Applied {
        let mut outcomes = Vec::new();
        let current = self.summary.epoch;
        match command {
            Command::V1(v1::Command::Claim) => self.summary.epoch += 1,
            // Only the owner of an epoch moves the table, and it waits for its earlier writes first.
            Command::V1(v1::Command::Write { epoch, max_bytes, new_formats, changes }) if epoch == current => {
                outcomes = v1::write(self, changes, max_bytes);
                self.summary.update_formats(&new_formats);
            }
            Command::MoveToDisk { epoch } if epoch == current => self.table.move_to_disk(),
            Command::Update { epoch, new_formats, totals, rows } if epoch == current => {
                self.table.apply(rows);
                self.summary.totals = totals;
                self.summary.update_formats(&new_formats);
            }
            Command::V1(v1::Command::Write { .. }) | Command::MoveToDisk { .. } | Command::Update { .. } => {}
        }
        Applied { epoch: self.summary.epoch, outcomes }
    }

    fn snapshot(&self) -> Result<Vec<u8>, String> {
        let encoded =
            if self.table.is_on_disk() { codec::encode(&self.summary) } else { codec::encode(&v1::State::of(self)?) };
        encoded.map_err(|error| error.to_string())
    }

    fn restore(bytes: &[u8]) -> Result<Self, String> {
        let (summary, rows) = v1::State::decode(bytes)?;
        let mut state = State { summary, table: Table::default() };
        state.table.apply(rows);
        Ok(state)
    }

    fn table(&mut self) -> Option<&mut Table> {
        Some(&mut self.table)
    }

    fn restore_summary(bytes: &[u8]) -> Result<Self, String> {
        Ok(State { summary: codec::decode(bytes).map_err(|error| error.to_string())?, table: Table::default() })
    }
}
