//! Appends the items in a line of an export. A stream takes several lines, which follow the line with its key's events.

use std::{error::Error, sync::Arc};

use libprocess::prelude::*;
use serde_json::value::RawValue;

use crate::{
    config::MAX_VALUE_BYTES,
    errors::StoreError,
    keyed::KeyedType,
    owner::{Message, PendingWrite, Tenure, control::ControlError, import::ImportError},
    protocol::actor_name,
    state::{
        Change,
        batch::{Effects, Import, Operation, Overwrite, StreamEdit},
    },
    stream::{MAX_ITEM_BYTES, MAX_PAGE_ITEMS, Start},
};

/// JavaScript cannot tell higher numbers apart, and later items need some too.
const MAX_NUMBER: u64 = 1 << 52;

#[derive(Deserialize)]
pub(in crate::owner) struct ItemsLine {
    /// How many items the key's earlier lines have.
    offset: u64,
    items: Vec<LineItem>,
}

#[derive(Deserialize)]
struct LineItem {
    #[serde(default)]
    number: u64,
    item: Box<RawValue>,
}

impl ItemsLine {
    /// `None` for a line of another kind.
    pub(in crate::owner) fn parse(line: &str) -> Result<Option<ItemsLine>, ImportError> {
        #[derive(Deserialize)]
        struct Kind {
            items: Option<serde::de::IgnoredAny>,
        }
        let kind: Kind = serde_json::from_str(line).map_err(ImportError::Syntax)?;
        kind.items.map(|_| serde_json::from_str(line).map_err(ImportError::Syntax)).transpose()
    }

    /// The items in the program's own type and version.
    fn encode(&self, keyed: &KeyedType) -> Result<Vec<Vec<u8>>, ImportError> {
        let streams = keyed.streams()?;
        if self.items.len() > MAX_PAGE_ITEMS {
            return Err(ImportError::TooManyItems(self.items.len()));
        }
        let mut values = Vec::new();
        for (position, LineItem { item, .. }) in (1..).zip(&self.items) {
            let value = (streams.from_json)(item.get()).map_err(|cause| ImportError::Item(position, cause))?;
            if value.len() > MAX_ITEM_BYTES {
                return Err(StoreError::ItemTooLarge(value.len()).into());
            }
            values.push(value);
        }
        let size = values.iter().map(Vec::len).sum();
        if size > MAX_VALUE_BYTES {
            return Err(StoreError::WriteTooLarge(size).into());
        }
        Ok(values)
    }
}

/// Checks that a line's items fit the program, so that a stream is not replaced by only its first lines. It changes nothing.
pub(crate) fn check_items(keyed: &KeyedType, line: &[u8]) -> Result<(), impl Error + use<>> {
    let line: ItemsLine = serde_json::from_slice(line).map_err(ImportError::Syntax)?;
    line.encode(keyed).map(drop)
}

impl Tenure {
    /// False if the stream has these items already, so that an import can be repeated.
    pub(in crate::owner) async fn import_items(
        &self,
        key: Arc<str>,
        line: ItemsLine,
        overwrite: Overwrite,
        caller: &str,
        owner: &Pid<Message>,
    ) -> Result<bool, ControlError> {
        let mut edit = self.stream_edit(line.encode(&self.keyed)?).await?;
        let ItemsLine { offset, items } = line;
        if edit.size() > MAX_VALUE_BYTES {
            return Err(StoreError::WriteTooLarge(edit.size()).into());
        }
        for (new, LineItem { number, .. }) in edit.items.iter_mut().zip(items) {
            new.min_number = if number < MAX_NUMBER { number } else { 0 };
        }
        let is_replacing = offset == 0 && overwrite == Overwrite::Replace;
        if !is_replacing && self.has_items(&key, offset, &edit).await? {
            return Ok(false);
        }
        if offset == 0 {
            let actor = actor_name(&self.keyed.public_name, &key);
            tracing::info!(target: "audit", caller, ?actor, ?overwrite, "import a stream");
        }
        edit.import = Some(Import { offset, overwrite });
        let effects = Some(Arc::new(Effects { stream: Some(edit), ..Effects::default() }));
        let operation = Operation::Change { key, change: Change::Append { version: 0, events: Vec::new() }, effects };
        match self.submit(PendingWrite::own(operation), Message::Upkeep, owner).await {
            Err(ControlError::Refused(StoreError::Occupied)) => Err(ImportError::OtherItems.into()),
            result => result.map(|()| true),
        }
    }

    async fn has_items(&self, key: &str, offset: u64, edit: &StreamEdit) -> Result<bool, ControlError> {
        let stored = self.read_page(key, Start::Offset(offset), edit.items.len(), usize::MAX).await?.items;
        let stored = stored.iter().map(|(_, item)| (item.version, &item.bytes));
        Ok(stored.eq(edit.items.iter().map(|item| (item.value.version, &item.value.bytes))))
    }
}
