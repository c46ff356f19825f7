//! Passes a partition's pending entries to a projection. The keys take turns, so a long stream delays others by one batch.

use std::{sync::Arc, time::Duration};

use libprocess::{
    internal::{backoff::doubled, within},
    prelude::*,
};
use libprocess_raft::internal::table::{ScanLimit, key_after};

use super::{Signals, Worker};
use crate::{
    errors::{Damage, ReadError},
    owner::{control::ControlError, listing::subtract},
    state::{
        batch::{Progress, Upkeep},
        mail,
        stream::{self, Pending, Stage},
    },
    stream::{Projection, ProjectionError, RawChange, Streams},
};

const KEYS: ScanLimit = ScanLimit { rows: 256, bytes: 1 << 20 };
const BATCH: ScanLimit = ScanLimit { rows: 1000, bytes: 256 << 10 };
const BATCH_TIMEOUT: Duration = mins(1);
/// After a projection has caught up, entries collect for this long, since each batch costs a round.
const BATCHING_DELAY: Duration = millis(50);
const FIRST_RETRY_DELAY: Duration = millis(100);
const MAX_RETRY_DELAY: Duration = secs(5);
/// A projection whose entries have waited for this long is a problem.
const PROBLEM_LAG: Duration = mins(1);
/// How often the lag of a projection that the program lacks is read.
const ABSENT_INTERVAL: Duration = secs(10);

pub(super) struct Lag {
    /// Since when the entries of its current batch have waited, counted from the Unix epoch.
    since: Duration,
    cause: LagCause,
}

enum LagCause {
    Backlog,
    Failure(ProjectionError),
    /// The program does not have the projection.
    Absent,
}

impl Signals {
    /// Of the projection that is furthest behind.
    pub(crate) fn lag(&self, time: Duration) -> Duration {
        self.lags.lock().values().map(|lag| time.saturating_sub(lag.since)).max().unwrap_or_default()
    }

    pub(crate) fn problem(&self, type_name: &str, time: Duration) -> Option<String> {
        let lags = self.lags.lock();
        let (name, lag) = lags.iter().min_by_key(|(_, lag)| lag.since).filter(|(_, lag)| time >= lag.since + PROBLEM_LAG)?;
        let explanation = match &lag.cause {
            LagCause::Backlog => "unless it is catching up, make it faster".to_owned(),
            LagCause::Failure(cause) => format!("it fails, and goes on by itself once this is fixed: {cause}"),
            LagCause::Absent => {
                format!("the program lacks it; add it again, or remove it with StreamConfig::without_projection({name:?})")
            }
        };
        // In minutes, because each new text of a condition is logged and reported.
        let minutes = (time - lag.since).as_secs() / 60;
        Some(format!("the projection {name} of {type_name} is {minutes} min behind; {explanation}"))
    }

    fn set_lag(&self, name: &Arc<str>, since_ms: Option<u64>, cause: LagCause) {
        let mut lags = self.lags.lock();
        let Some(since) = since_ms.map(millis) else { return drop(lags.remove(name)) };
        lags.insert(name.clone(), Lag { since, cause });
    }
}

#[derive(Default)]
struct PendingBatch {
    changes: Vec<RawChange>,
    progress: Vec<Progress>,
    /// Of the entry that has waited longest. `None` if there are no entries.
    since_ms: Option<u64>,
    /// The first row for the next batch. `None` if this one has taken all up to the last key.
    next_row: Option<Vec<u8>>,
}

impl Worker {
    /// `position` is that of the projection among those of the program.
    pub(super) async fn project(self, projection: Projection, position: usize) {
        loop {
            let Err(error) = self.try_project(&projection, position).await;
            self.pause_after(&format!("run the projection {}", projection.name), error).await;
        }
    }

    async fn try_project(&self, projection: &Projection, position: usize) -> Result<std::convert::Infallible, ControlError> {
        let signal = &self.tenure.streams.projectors[position];
        while !self.register(&projection.name).await? {
            signal.notified().await;
        }
        let mut first_row = None;
        loop {
            let is_first_of_pass = first_row.is_none();
            let batch = self.read_batch(&projection.name, first_row.take()).await?;
            if batch.changes.is_empty() {
                if is_first_of_pass {
                    self.tenure.streams.set_lag(&projection.name, None, LagCause::Backlog);
                    signal.notified().await;
                    self.tenure.node.sleep(BATCHING_DELAY).await;
                }
                continue;
            }
            self.deliver(projection, &batch).await;
            self.submit(Upkeep::Acknowledge(projection.name.clone(), batch.progress)).await?;
            first_row = batch.next_row;
            if first_row.is_none() {
                self.tenure.node.sleep(BATCHING_DELAY).await;
            }
        }
    }

    /// Makes the projection active. False if the partition has had no stream yet.
    async fn register(&self, name: &Arc<str>) -> Result<bool, ControlError> {
        let Some(catalog) = self.tenure.read_catalog().await? else { return Ok(false) };
        let stage = catalog.projections.get(name).copied();
        if stage == Some(Stage::Active) {
            return Ok(true);
        }
        // Its rows may name entries that are deleted by now.
        if stage == Some(Stage::Removing) {
            self.remove_projection(name).await?;
        }
        self.submit(Upkeep::SetStage(name.clone(), Some(Stage::Backfilling))).await?;
        let mut range = mail::all(stream::HEAD);
        loop {
            let (heads, _) = self.tenure.scan_up_to(range.clone(), KEYS).await?;
            let Some((last, _)) = heads.last_key_value() else { break };
            range.start = key_after(last);
            let keys = heads.keys().map(|row| stream::actor_key(row).map(Arc::from)).collect::<Result<_, _>>()?;
            self.submit(Upkeep::Backfill(name.clone(), keys)).await?;
        }
        self.submit(Upkeep::SetStage(name.clone(), Some(Stage::Active))).await?;
        Ok(true)
    }

    async fn read_batch(&self, name: &str, first_row: Option<Vec<u8>>) -> Result<PendingBatch, ReadError> {
        let now_ms = self.tenure.node.clock().since_epoch().as_millis() as u64;
        let all = stream::pending_rows(name);
        let (keys, has_more_keys) = self.tenure.scan_up_to(first_row.unwrap_or(all.start)..all.end, KEYS).await?;
        let mut batch = PendingBatch::default();
        let mut left = BATCH;
        for (row, value) in &keys {
            let key = stream::actor_key(row)?;
            let Pending { numbers, since_ms } = stream::decode(value)?;
            let (entries, is_full) = self.tenure.scan_up_to(stream::entry_rows(key, numbers.clone()), left).await?;
            subtract(&mut left, &entries);
            let (last, _) = entries.last_key_value().ok_or(Damage::Missing)?;
            let next = stream::entry_number(last)? + 1;
            for (row, value) in &entries {
                let number = stream::entry_number(row)?;
                batch.changes.push(RawChange { key: key.to_owned(), number, entry: stream::decode(value)? });
            }
            batch.since_ms = Some(batch.since_ms.unwrap_or(u64::MAX).min(since_ms));
            // Any entries beyond those that were pending are newer than this read.
            let since_ms = if next == numbers.end { now_ms } else { since_ms };
            batch.progress.push(Progress { key: key.into(), next, since_ms });
            batch.next_row = (is_full || has_more_keys).then(|| key_after(row));
            if is_full {
                break;
            }
        }
        Ok(batch)
    }

    /// Repeats the batch until the projection has taken it.
    async fn deliver(&self, projection: &Projection, batch: &PendingBatch) {
        let node = &self.tenure.node;
        let signals = &self.tenure.streams;
        signals.set_lag(&projection.name, batch.since_ms, LagCause::Backlog);
        let mut delay = FIRST_RETRY_DELAY;
        loop {
            let result = within(node, BATCH_TIMEOUT, projection.run(batch.changes.clone())).await;
            let Err(error) = result.unwrap_or(Err(ProjectionError::TimedOut(BATCH_TIMEOUT))) else { return };
            if delay == FIRST_RETRY_DELAY {
                let type_name = &self.tenure.keyed.public_name;
                tracing::warn!("the projection {} of {type_name} has failed: {error}; will retry", projection.name);
            }
            signals.set_lag(&projection.name, batch.since_ms, LagCause::Failure(error));
            node.sleep(delay).await;
            delay = doubled(delay, MAX_RETRY_DELAY);
        }
    }

    /// Removes the projections that the program asks to, and reports the lag of those that it merely lacks.
    pub(super) async fn watch_other_projections(self, streams: Streams) {
        loop {
            match self.check_other_projections(&streams).await {
                Ok(true) => self.tenure.node.sleep(ABSENT_INTERVAL).await,
                // Only this owner's projectors add to the catalog from now on.
                Ok(false) => return,
                Err(error) => self.pause_after("remove a projection", error).await,
            }
        }
    }

    /// False if the catalog has only the program's projections now.
    async fn check_other_projections(&self, streams: &Streams) -> Result<bool, ControlError> {
        let mut has_absent = false;
        for (name, stage) in self.tenure.read_catalog().await?.unwrap_or_default().projections {
            if streams.projection_names().any(|own| *own == name) {
                continue;
            }
            if stage == Stage::Removing || streams.removed.contains(&name) {
                let type_name = &*self.tenure.keyed.public_name;
                tracing::info!(target: "audit", caller = "the program", type_name, projection = &*name, "remove a projection");
                self.remove_projection(&name).await?;
                continue;
            }
            has_absent = true;
            let (keys, _) = self.tenure.scan_up_to(stream::pending_rows(&name), KEYS).await?;
            let pending = keys.values().map(|value| stream::decode::<Pending>(value)).collect::<Result<Vec<_>, _>>()?;
            self.tenure.streams.set_lag(&name, pending.iter().map(|pending| pending.since_ms).min(), LagCause::Absent);
        }
        Ok(has_absent)
    }

    async fn remove_projection(&self, name: &Arc<str>) -> Result<(), ControlError> {
        self.submit(Upkeep::SetStage(name.clone(), Some(Stage::Removing))).await?;
        let mut range = stream::pending_rows(name);
        loop {
            let (rows, _) = self.tenure.scan_up_to(range.clone(), KEYS).await?;
            let Some((last, _)) = rows.last_key_value() else { break };
            range.start = key_after(last);
            self.submit(Upkeep::DeletePending(rows.into_keys().collect())).await?;
        }
        self.submit(Upkeep::SetStage(name.clone(), None)).await
    }
}
