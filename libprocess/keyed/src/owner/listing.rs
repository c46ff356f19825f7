//! Lists keys. One owner asks all others for their first keys in a range, and merges the pages.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use libprocess::prelude::*;
use libprocess_raft::table::{ScanLimit, key_after};

use super::{Owner, Tenure, control::ControlError};
use crate::{
    KeyPage, KeySummary,
    browse::MAX_PAGE_KEYS,
    errors::{Damage, ReadError},
    protocol::{KeyRange, Scan, owner_name},
    state::{
        Extent,
        rows::{self, IndexEntry},
        stream::head_row,
    },
};

/// A scan reads the keys' events too, and ends with those that reach this size.
const SCAN_BYTES: usize = 1 << 20;
const CONCURRENCY: usize = 4;
/// For one partition. It covers a planned move, and most elections.
const TIMEOUT: Duration = secs(4);
const RETRY_DELAY: Duration = millis(100);

pub(super) fn subtract(left: &mut ScanLimit, rows: &BTreeMap<Vec<u8>, Vec<u8>>) {
    left.rows = left.rows.saturating_sub(rows.len());
    left.bytes = left.bytes.saturating_sub(rows.values().map(Vec::len).sum());
}

impl KeyRange {
    pub(super) fn contains(&self, key: &str) -> bool {
        key.starts_with(&self.prefix) && self.after.as_deref().is_none_or(|after| key > after)
    }
}

impl Owner {
    /// The first keys of this partition.
    pub(super) fn scan(&self, range: KeyRange) -> impl Future<Output = Result<KeyPage, ReadError>> + use<> {
        let limit = range.limit.clamp(1, MAX_PAGE_KEYS);
        let [inbox, outbox] =
            [self.inbox.summaries(&range), self.outbox.summaries(&range)].map(|keys| KeyPage { keys, next: None });
        let boxes = inbox.merge(outbox, limit);
        let tenure = self.tenure.clone();
        async move {
            let histories = tenure.scan_rows(rows::history, &range, limit, |summary, value| {
                summary.bytes = Extent::of(Some(value)).len as u64;
                Ok(())
            });
            let page = boxes.merge(histories.await?, limit);
            let reminders = tenure.scan_rows(rows::index, &range, limit, |summary, value| {
                summary.reminders = IndexEntry::decode_all(Some(value))?.len() as u64;
                Ok(())
            });
            let mut page = page.merge(reminders.await?, limit);
            if tenure.keyed.types.item.is_some() {
                page = page.merge(tenure.scan_rows(head_row, &range, limit, |_, _| Ok(())).await?, limit);
            }
            for summary in &mut page.keys {
                summary.is_parked |= tenure.keyed.parked.lock().contains(summary.key.as_str());
                summary.is_awake = tenure.keyed.factory.is_running(&tenure.node, &tenure.keyed.public_name, &summary.key);
            }
            Ok(page)
        }
    }
}

impl Tenure {
    /// `row_of` gives a key's row of one kind.
    async fn scan_rows(
        &self,
        row_of: fn(&str) -> Vec<u8>,
        range: &KeyRange,
        limit: usize,
        summarise: fn(&mut KeySummary, &[u8]) -> Result<(), Damage>,
    ) -> Result<KeyPage, ReadError> {
        let first = row_of(&range.prefix);
        // No text has this byte.
        let end = [first.as_slice(), &[0xff]].concat();
        let start = first.max(range.after.as_ref().map(|after| key_after(&row_of(after))).unwrap_or_default());
        let (rows, has_reached_limit) = self.scan_up_to(start..end, ScanLimit { rows: limit, bytes: SCAN_BYTES }).await?;
        let mut page = KeyPage::default();
        for (row, value) in &rows {
            let mut summary = KeySummary { key: rows::actor_key(row)?.to_owned(), ..KeySummary::default() };
            summarise(&mut summary, value)?;
            page.keys.push(summary);
        }
        if has_reached_limit {
            page.next = page.keys.last().map(|summary| summary.key.clone());
        }
        Ok(page)
    }

    /// Unlike [`Tenure::scan`], it ends only with the range, or at the limit. The flag is true for the latter.
    pub(super) async fn scan_up_to(
        &self,
        mut range: Range<Vec<u8>>,
        mut left: ScanLimit,
    ) -> Result<(BTreeMap<Vec<u8>, Vec<u8>>, bool), ReadError> {
        let mut rows = BTreeMap::new();
        while range.start < range.end && left.rows > 0 && left.bytes > 0 {
            let mut page = self.scan(range.clone(), left).await?;
            let Some((last, _)) = page.last_key_value() else { break };
            range.start = key_after(last);
            subtract(&mut left, &page);
            rows.append(&mut page);
        }
        Ok((rows, left.rows == 0 || left.bytes == 0))
    }

    pub(super) async fn list(self: Arc<Self>, range: KeyRange) -> Result<KeyPage, ControlError> {
        let limit = range.limit.clamp(1, MAX_PAGE_KEYS);
        let partitions = self.keyed.config.partitions;
        // Keys spread evenly, so this nearly always fills the page.
        let share = KeyRange { limit: limit.min(2 * limit / partitions as usize + 16), ..range };
        let scans = (0..partitions).map(|partition| self.clone().ask_for_keys(partition, share.clone()));
        let mut pages = stream::iter(Vec::from_iter(scans)).buffer_unordered(CONCURRENCY);
        let mut merged = KeyPage::default();
        while let Some(page) = pages.next().await {
            merged = merged.merge(page?, limit);
        }
        Ok(merged)
    }

    async fn ask_for_keys(self: Arc<Self>, partition: u32, range: KeyRange) -> Result<KeyPage, ControlError> {
        let clock = self.node.clock();
        let deadline = clock.now() + TIMEOUT;
        loop {
            let result = match self.keyed.leader_of(partition) {
                Some(leader) => {
                    let owner = self.node.pid(&Address::new(owner_name(&self.keyed.name, partition), leader));
                    let page = owner.ask(|reply| Scan(range.clone(), reply), deadline.saturating_sub(clock.now())).await;
                    page.unwrap_or_else(|cause| Err(cause.to_string()))
                }
                None => Err("it has no leader".to_owned()),
            };
            if result.is_ok() || clock.now() + RETRY_DELAY >= deadline {
                return result.map_err(|cause| ControlError::Unlisted(partition, cause));
            }
            self.node.sleep(RETRY_DELAY).await;
        }
    }
}
