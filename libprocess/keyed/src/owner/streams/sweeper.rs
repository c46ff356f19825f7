//! Deletes the entries that are trimmed or forgotten, in pages, once all projections have got them.

use std::{ops::Range, time::Duration};

use libprocess::prelude::*;
use libprocess_raft::table::{ScanLimit, key_after};

use super::Worker;
use crate::{
    errors::ReadError,
    owner::{control::ControlError, listing::subtract},
    state::{
        batch::{Swept, Upkeep},
        mail,
        stream::{self, Catalog, Pending},
    },
};

const KEYS: ScanLimit = ScanLimit { rows: 256, bytes: 1 << 20 };
/// For the entries that one write deletes.
const ENTRIES: ScanLimit = ScanLimit { rows: 2048, bytes: 1 << 20 };
const MIN_PAUSE: Duration = secs(1);
/// A pass that can delete nothing is followed by a pause that is so many times as long.
const BLOCKED_PAUSE_FACTOR: u32 = 10;

impl Worker {
    pub(super) async fn sweep(self) {
        let node = &self.tenure.node;
        loop {
            let began = node.clock().now();
            match self.sweep_all().await {
                Ok(has_deleted) => {
                    let blocked_time = if has_deleted { Duration::ZERO } else { node.clock().now() - began };
                    node.sleep(MIN_PAUSE.max(BLOCKED_PAUSE_FACTOR * blocked_time)).await;
                    self.tenure.streams.sweeper.notified().await;
                }
                Err(error) => self.pause_after("delete trimmed items", error).await,
            }
        }
    }

    /// False if there was nothing that it may delete.
    async fn sweep_all(&self) -> Result<bool, ControlError> {
        let mut has_deleted = false;
        let mut range = mail::all(stream::GARBAGE);
        loop {
            let (keys, _) = self.tenure.scan_up_to(range.clone(), KEYS).await?;
            let Some((last, _)) = keys.last_key_value() else { return Ok(has_deleted) };
            range.start = key_after(last);
            // After the garbage, so that it has each projection that any of those entries were pending for.
            let catalog = self.tenure.read_catalog().await?.unwrap_or_default();
            let mut batch = Vec::new();
            let mut left = ENTRIES;
            for (row, value) in &keys {
                let key = stream::actor_key(row)?;
                let mut numbers = self.deletable(key, stream::decode(value)?, &catalog).await?;
                while !numbers.is_empty() {
                    has_deleted = true;
                    let swept = self.find_entries(key, numbers.clone(), &mut left).await?;
                    numbers.start = swept.next;
                    batch.push(swept);
                    if left.rows == 0 || left.bytes == 0 {
                        self.submit(Upkeep::Sweep(std::mem::take(&mut batch))).await?;
                        left = ENTRIES;
                    }
                }
            }
            if !batch.is_empty() {
                self.submit(Upkeep::Sweep(batch)).await?;
            }
        }
    }

    /// The first part of a key's garbage, which no projection needs.
    async fn deletable(&self, key: &str, mut garbage: Range<u64>, catalog: &Catalog) -> Result<Range<u64>, ReadError> {
        for name in catalog.readers() {
            if let Some(pending) = self.tenure.read_stream_row::<Pending>(stream::pending_row(name, key)).await? {
                garbage.end = garbage.end.min(pending.numbers.start);
            }
        }
        Ok(garbage)
    }

    /// It either reaches the end of `numbers`, or uses up `left`.
    async fn find_entries(&self, key: &str, numbers: Range<u64>, left: &mut ScanLimit) -> Result<Swept, ReadError> {
        let (rows, has_reached_limit) = self.tenure.scan_up_to(stream::entry_rows(key, numbers.clone()), *left).await?;
        subtract(left, &rows);
        let next = match rows.last_key_value() {
            Some((last, _)) if has_reached_limit => stream::entry_number(last)? + 1,
            _ => numbers.end,
        };
        let bytes = rows.iter().map(|(row, value)| stream::size_of(row, value)).sum();
        Ok(Swept { key: key.into(), rows: rows.into_keys().collect(), bytes, next })
    }
}
