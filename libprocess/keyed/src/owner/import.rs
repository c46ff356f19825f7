//! Replaces a key's events and reminders with those of a line that an export has written.

use std::sync::Arc;

use libprocess::{WireType, prelude::*};
use serde_bytes::ByteBuf;
use serde_json::value::RawValue;

use super::{Message, PendingWrite, Tenure, control::ControlError, streams::ItemsLine};
use crate::{
    config::{MAX_KEY_BYTES, MAX_VALUE_BYTES},
    context::convert,
    errors::{ReadError, StoreError},
    formats::Encoded,
    json::ValueError,
    protocol::actor_name,
    state::{
        Change, MAX_HISTORY_BYTES, MAX_REMINDERS,
        batch::{Effects, Operation, Overwrite},
        events_of,
        mail::Stamp,
        rows::{self, IndexEntry},
    },
    stream::MAX_PAGE_ITEMS,
};

#[derive(Debug, thiserror::Error)]
pub(super) enum ImportError {
    #[error("it is not a line of `mesos keys export`: {0}")]
    Syntax(serde_json::Error),
    #[error("event {0} does not fit the program's type: {1}")]
    Event(usize, ValueError),
    #[error("the reminder {0:?} does not fit the program's type: {1}")]
    Reminder(String, ValueError),
    #[error("the id of the reminder {0:?} is not hexadecimal; copy it from the export, or leave it out")]
    ReminderId(String),
    #[error("item {0} does not fit the program's type: {1}")]
    Item(usize, ValueError),
    #[error("it has {0} items, and the limit is {MAX_PAGE_ITEMS}; split the line")]
    TooManyItems(usize),
    #[error(
        "the key's stream has other items than its earlier lines; to replace it, import all its lines with --destroy-data"
    )]
    OtherItems,
    #[error(transparent)]
    Refused(#[from] StoreError),
}

/// Its other members describe stored messages, the stream and the actor, and are not imported.
#[derive(Deserialize)]
struct Line<'a> {
    #[serde(borrow)]
    events: Vec<&'a RawValue>,
    #[serde(borrow)]
    reminders: Vec<LineReminder<'a>>,
}

#[derive(Deserialize)]
struct LineReminder<'a> {
    name: String,
    due_ms: u64,
    /// Only for one that was set in a commit.
    id: Option<String>,
    #[serde(borrow)]
    message: &'a RawValue,
}

enum Parsed {
    Key(KeyData),
    Items(ItemsLine),
}

/// In the versions that all instances read.
struct KeyData {
    events: Vec<Vec<u8>>,
    event_wire: &'static WireType,
    reminders: Vec<(Change, Option<Stamp>)>,
    reminder_wire: Option<&'static WireType>,
}

impl Tenure {
    /// False if the key has this data already, so that an import can be repeated.
    pub(super) async fn import(
        self: Arc<Self>,
        key: Arc<str>,
        line: Arc<str>,
        overwrite: Overwrite,
        caller: String,
        owner: Pid<Message>,
    ) -> Result<bool, ControlError> {
        if !self.is_on_disk() {
            return Err(StoreError::NotOnDisk.into());
        }
        let tenure = self.clone();
        let parse = move || match ItemsLine::parse(&line)? {
            Some(items) => Ok(Parsed::Items(items)),
            None => tenure.parse_line(&line).map(Parsed::Key),
        };
        let data = match self.node.offload(parse).await.map_err(|_| ControlError::Interrupted)?? {
            Parsed::Items(items) => return self.import_items(key, items, overwrite, &caller, &owner).await,
            Parsed::Key(data) => data,
        };
        if self.has_data(&key, &data).await? {
            return Ok(false);
        }
        let KeyData { events, event_wire, reminders, reminder_wire } = data;
        let wire = (!events.is_empty()).then_some(event_wire);
        let change =
            Change::Replace { version: event_wire.version(), events: events.into_iter().map(ByteBuf::from).collect() };
        if change.size() > MAX_HISTORY_BYTES {
            return Err(StoreError::HistoryFull.into());
        }
        let effects = Effects { reminders, reminder_wire, overwrite: Some(overwrite), ..Effects::default() };
        if effects.size() > MAX_VALUE_BYTES {
            return Err(StoreError::WriteTooLarge(effects.size()).into());
        }
        tracing::info!(target: "audit", caller, actor = ?actor_name(&self.keyed.public_name, &key), ?overwrite, "import a key");
        let operation = Operation::Change { key: key.clone(), change, effects: Some(Arc::new(effects)) };
        self.overwrite(key, PendingWrite { wire, ..PendingWrite::own(operation) }, &owner).await?;
        Ok(true)
    }

    fn parse_line(&self, line: &str) -> Result<KeyData, ImportError> {
        let keyed = &self.keyed;
        let line: Line = serde_json::from_str(line).map_err(ImportError::Syntax)?;
        if line.reminders.len() > MAX_REMINDERS {
            return Err(StoreError::TooManyReminders.into());
        }
        let common = keyed.overview.lock().common;
        let mut events = Vec::new();
        for (number, event) in (1..).zip(line.events) {
            events.push(keyed.factory.event_from_json(event.get()).map_err(|cause| ImportError::Event(number, cause))?);
        }
        let event_wire = convert(keyed.types.event, common.event.max(self.stored_version), &mut events)?;

        let mut data = KeyData { events, event_wire, reminders: Vec::new(), reminder_wire: None };
        for LineReminder { name, due_ms, id, message } in line.reminders {
            if name.len() > MAX_KEY_BYTES {
                return Err(StoreError::LongReminderName(name.len()).into());
            }
            let Ok(id) = id.map(|id| u128::from_str_radix(&id, 16)).transpose() else {
                return Err(ImportError::ReminderId(name));
            };
            let encoded = keyed.factory.message_from_json(message.get());
            let mut bytes = encoded.map_err(|cause| ImportError::Reminder(name.clone(), cause))?;
            let wire = convert(keyed.types.message, common.message, std::slice::from_mut(&mut bytes))?;
            let change = Change::Remind { name: name.into(), due_ms, message: Encoded::new(wire.version(), bytes) };
            data.reminders.push((change, id.map(|id| Stamp { id, span: None })));
            data.reminder_wire = Some(wire);
        }
        Ok(data)
    }

    async fn has_data(&self, key: &str, data: &KeyData) -> Result<bool, ReadError> {
        let mut values = self.read(vec![rows::history(key), rows::index(key)]).await?;
        // An import may repair a damaged key.
        let Ok(index) = IndexEntry::decode_all(values.pop().flatten().as_deref()) else { return Ok(false) };
        let Some(events) = events_of(&values.pop().flatten().unwrap_or_default()) else { return Ok(false) };
        let version = data.event_wire.version();
        let has_events =
            events.iter().map(|(version, bytes)| (*version, bytes)).eq(data.events.iter().map(|it| (version, it)));
        if !has_events || index.len() != data.reminders.len() {
            return Ok(false);
        }
        let rows = Vec::from_iter(index.iter().map(|entry| entry.row_key(key)));
        for ((row, value), (change, _)) in rows.iter().zip(self.read(rows.clone()).await?).zip(&data.reminders) {
            let stored = rows::Reminder::decode(row, &value.unwrap_or_default());
            let (Ok(stored), Change::Remind { name, due_ms, message }) = (stored, change) else { return Ok(false) };
            if stored.name != *name || stored.due_ms != *due_ms || stored.message.bytes != message.bytes {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
