//! Deletes all rows of a key, which is the first half of an [erasure](crate::erasure).

use std::{sync::Arc, time::Duration};

use libprocess::prelude::*;
use libprocess_raft::table::{ScanLimit, key_after};

use super::{Message, PendingWrite, Tenure, control::ControlError};
use crate::{
    errors::{ReadError, StoreError},
    protocol::{Cleared, actor_name},
    state::{
        Change,
        batch::Operation,
        mail::{self, Outgoing},
    },
};

const PAGE: ScanLimit = ScanLimit { rows: 1024, bytes: 1 << 20 };
/// One request deletes stored replies for this long, so that it ends before its timeout.
const WORK_TIME: Duration = secs(2);

impl Tenure {
    /// The owner has begun to drop the key's inbox.
    pub(super) async fn clear(
        self: Arc<Self>,
        key: Arc<str>,
        caller: String,
        owner: Pid<Message>,
    ) -> Result<Cleared, ControlError> {
        if !self.is_on_disk() {
            return Err(StoreError::NotOnDisk.into());
        }
        let first_message = self.scan(mail::inbox_rows(&key, 0), ScanLimit { rows: 1, ..PAGE });
        if !first_message.await.map_err(ReadError::from)?.is_empty() {
            return Ok(Cleared::AwaitsInbox);
        }
        tracing::info!(target: "audit", caller, actor = ?actor_name(&self.keyed.public_name, &key), "erase a key");
        let operation = Operation::Change { key: key.clone(), change: Change::Forget, effects: None };
        self.overwrite(key.clone(), PendingWrite::own(operation), &owner).await?;
        if !self.remove_receipts(&key, &owner).await? {
            return Ok(Cleared::AwaitsReplies);
        }
        if self.has_sent_messages(&key).await? {
            return Ok(Cleared::AwaitsOutbox);
        }
        if self.has_stream_rows(&key).await? {
            return Ok(Cleared::AwaitsStream);
        }
        let index = self.replica.committed_index().await.map_err(|_| ControlError::Moving)?;
        Ok(Cleared::Done { index })
    }

    /// False if some may be left.
    async fn remove_receipts(&self, key: &str, owner: &Pid<Message>) -> Result<bool, ControlError> {
        let deadline = self.node.clock().now() + WORK_TIME;
        while self.node.clock().now() < deadline {
            let page = self.scan(mail::receipt_rows(key), PAGE).await.map_err(ReadError::from)?;
            if page.is_empty() {
                return Ok(true);
            }
            let removal = PendingWrite::own(Operation::Remove(page.into_keys().collect()));
            self.submit(removal, Message::Write, owner).await?;
        }
        Ok(false)
    }

    async fn has_sent_messages(&self, key: &str) -> Result<bool, ReadError> {
        let mut range = mail::all(mail::OUTBOX);
        loop {
            let page = self.scan(range.clone(), PAGE).await?;
            for value in page.values() {
                if *mail::decode::<Outgoing>(value)?.from == *key {
                    return Ok(true);
                }
            }
            let Some((last, _)) = page.last_key_value() else { return Ok(false) };
            range.start = key_after(last);
        }
    }
}
