//! Passes a partition's pending entries to a projection. The keys take turns, so a long stream delays others by one batch.

use std::{convert::Infallible, ops::Range, sync::Arc, time::Duration};

use libprocess::{backoff::doubled, prelude::*};
use libprocess_raft::table::{ScanLimit, key_after};

use super::{Signals, Worker};
use crate::{
    errors::{Damage, ReadError},
    owner::{control::ControlError, listing::subtract},
    protocol::partition_of,
    state::{
        batch::{Progress, Upkeep},
        mail,
        stream::{self, Entry, Head, Pending, Stage},
    },
    stream::{NamedProjection, ProjectionError, RawChange, Streams},
};

const KEYS: ScanLimit = ScanLimit { rows: 256, bytes: 1 << 20 };
const BATCH: ScanLimit = ScanLimit { rows: 1000, bytes: 256 << 10 };
const BATCH_TIMEOUT: Duration = mins(1);
/// After a projection has caught up, entries collect for this long, since each batch costs a round.
const BATCHING_DELAY: Duration = millis(50);
/// After so many keys of a batch have failed alone, the database is probably down, and the others wait for the next batch.
const MAX_FAILED_KEYS: usize = 3;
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
    Failure {
        key: String,
        number: u64,
        error: ProjectionError,
    },
    /// It fails to list its keys, or to undo their lost items.
    Restore(ProjectionError),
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
        let late = lags.iter().filter(|(_, lag)| time >= lag.since + PROBLEM_LAG);
        let problems = late.map(|(name, lag)| {
            let explanation = match &lag.cause {
                LagCause::Backlog => "unless it is catching up, make it faster".to_owned(),
                LagCause::Failure { key, number, error } => format!(
                    "it fails on the key {key:?} from item {number} on, and goes on once its database or its code is fixed: {error}"
                ),
                LagCause::Restore(error) => {
                    format!("it fails to undo what a restore took back, and goes on once its database or its code is fixed: {error}")
                }
                LagCause::Absent => {
                    format!("the program lacks it; add it again, or remove it with StreamConfig::without_projection({name:?})")
                }
            };
            // In minutes, because each new text of a condition is logged and reported.
            let minutes = (time - lag.since).as_secs() / 60;
            format!("the projection {name} of {type_name} is {minutes} min behind; {explanation}")
        });
        problems.reduce(|all, next| format!("{all}; and {next}"))
    }

    fn set_lag(&self, name: &Arc<str>, since_ms: Option<u64>, cause: LagCause) {
        let mut lags = self.lags.lock();
        let Some(since) = since_ms.map(millis) else { return drop(lags.remove(name)) };
        lags.insert(name.clone(), Lag { since, cause });
    }
}

/// One key's part of a batch.
struct KeyBatch {
    changes: Vec<RawChange>,
    first_number: u64,
    since_ms: u64,
    progress: Progress,
}

struct PendingBatch {
    keys: Vec<KeyBatch>,
    /// Whether later keys may have pending entries.
    has_more: bool,
}

/// The failures of a projection. They are shown until a pass over all keys has had none.
#[derive(Default)]
struct Failures {
    /// Of the failing entry that has waited longest in this pass.
    since_ms: Option<u64>,
    in_last_pass: bool,
}

impl Failures {
    fn are_shown(&self) -> bool {
        self.since_ms.is_some() || self.in_last_pass
    }
}

impl Worker {
    /// `position` is that of the projection among those of the program.
    pub(super) async fn project(self, projection: NamedProjection, position: usize) {
        loop {
            let Err(error) = self.try_project(&projection, position).await;
            self.pause_after(&format!("run the projection {}", projection.name), error).await;
        }
    }

    async fn try_project(&self, projection: &NamedProjection, position: usize) -> Result<Infallible, ControlError> {
        let signal = &self.tenure.streams.projectors[position];
        while !self.register(projection).await? {
            signal.notified().await;
        }
        let mut failures = Failures::default();
        let mut delay = FIRST_RETRY_DELAY;
        loop {
            failures = Failures { in_last_pass: failures.since_ms.is_some(), since_ms: None };
            let has_entries = self.run_pass(projection, &mut failures, &mut delay).await?;
            if !has_entries {
                self.tenure.streams.set_lag(&projection.name, None, LagCause::Backlog);
                signal.notified().await;
            }
            self.tenure.node.sleep(BATCHING_DELAY).await;
        }
    }

    /// Gives each key one turn. False if none has pending entries. `delay` is the pause after a batch that wholly fails.
    async fn run_pass(
        &self,
        projection: &NamedProjection,
        failures: &mut Failures,
        delay: &mut Duration,
    ) -> Result<bool, ControlError> {
        let mut range = stream::pending_rows(&projection.name);
        let mut has_entries = false;
        loop {
            let batch = self.read_batch(range.clone()).await?;
            if batch.keys.is_empty() {
                return Ok(has_entries);
            }
            has_entries = true;
            let count = batch.keys.len();
            let (taken, tried) = self.deliver(projection, &batch.keys, failures).await;
            range.start = key_after(&stream::pending_row(&projection.name, &batch.keys[tried - 1].progress.key));
            if taken.is_empty() {
                self.tenure.node.sleep(*delay).await;
                *delay = doubled(*delay, MAX_RETRY_DELAY);
            } else {
                *delay = FIRST_RETRY_DELAY;
                self.submit(Upkeep::Acknowledge(projection.name.clone(), taken)).await?;
            }
            if tried == count && !batch.has_more {
                return Ok(true);
            }
        }
    }

    /// Returns the progress of the keys that the projection has taken, and how many of the first keys have had their turn.
    ///
    /// If the batch fails, its keys are tried alone, so that an item which the projection refuses holds up only its own key.
    async fn deliver(
        &self,
        projection: &NamedProjection,
        keys: &[KeyBatch],
        failures: &mut Failures,
    ) -> (Vec<Progress>, usize) {
        if !failures.are_shown() {
            self.tenure.streams.set_lag(&projection.name, keys.iter().map(|key| key.since_ms).min(), LagCause::Backlog);
        }
        if keys.len() > 1 && self.run(projection, keys.iter().flat_map(|key| key.changes.clone()).collect()).await.is_ok() {
            return (keys.iter().map(|key| key.progress.clone()).collect(), keys.len());
        }
        let mut taken = Vec::new();
        let mut failed = 0;
        for key in keys {
            match self.run(projection, key.changes.clone()).await {
                Ok(()) => taken.push(key.progress.clone()),
                Err(error) => {
                    self.report_failure(projection, key, error, failures);
                    failed += 1;
                }
            }
            if failed == MAX_FAILED_KEYS {
                break;
            }
        }
        let tried = taken.len() + failed;
        (taken, tried)
    }

    async fn run(&self, projection: &NamedProjection, changes: Vec<RawChange>) -> Result<(), ProjectionError> {
        self.with_timeout(projection.apply(changes)).await
    }

    async fn with_timeout<T>(&self, call: impl Future<Output = Result<T, ProjectionError>>) -> Result<T, ProjectionError> {
        self.tenure.node.within(BATCH_TIMEOUT, call).await.unwrap_or(Err(ProjectionError::TimedOut(BATCH_TIMEOUT)))
    }

    fn report_failure(
        &self,
        projection: &NamedProjection,
        batch: &KeyBatch,
        error: ProjectionError,
        failures: &mut Failures,
    ) {
        let key = &*batch.progress.key;
        let KeyBatch { first_number: number, since_ms, .. } = *batch;
        if !failures.are_shown() {
            let type_name = &self.tenure.keyed.public_name;
            tracing::warn!(
                ?key,
                number,
                "the projection {} of {type_name} has failed: {error}; will retry",
                projection.name
            );
        }
        if failures.since_ms.is_none_or(|longest| since_ms < longest) {
            failures.since_ms = Some(since_ms);
            let cause = LagCause::Failure { key: key.to_owned(), number, error };
            self.tenure.streams.set_lag(&projection.name, Some(since_ms), cause);
        }
    }

    /// Makes the projection active. False if the partition has had no stream yet.
    async fn register(&self, projection: &NamedProjection) -> Result<bool, ControlError> {
        let name = &projection.name;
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
            let mut keys = Vec::new();
            let mut restored = Vec::new();
            for (row, value) in &heads {
                let key = stream::actor_key(row)?;
                keys.push(key.into());
                for lost in stream::decode::<Head>(value)?.lost_before(catalog.min_number) {
                    restored.push(RawChange::Restored { key: key.to_owned(), lost });
                }
            }
            self.submit(Upkeep::Backfill(name.clone(), keys)).await?;
            self.announce_restore(projection, restored).await;
        }
        if catalog.min_number > 0 {
            self.undo_later_streams(projection, catalog.min_number).await?;
        }
        self.submit(Upkeep::SetStage(name.clone(), Some(Stage::Active))).await?;
        Ok(true)
    }

    /// Announces the restore for this partition's keys that the projection has, and whose streams the backup lacks.
    async fn undo_later_streams(&self, projection: &NamedProjection, min_number: u64) -> Result<(), ReadError> {
        let partitions = self.tenure.keyed.config.partitions;
        let mut last_key = None;
        loop {
            let mut keys = self.repeat(projection, || projection.keys_after(last_key.clone())).await;
            // A projection that ignores the position returns the same page again.
            if keys.is_empty() || keys.last() == last_key.as_ref() {
                return Ok(());
            }
            last_key = keys.last().cloned();
            keys.retain(|key| partition_of(key, partitions) == self.tenure.partition);
            for keys in keys.chunks(KEYS.rows) {
                let heads = self.tenure.read(keys.iter().map(|key| stream::head_row(key)).collect()).await?;
                let mut restored = Vec::new();
                for (key, head) in keys.iter().zip(heads) {
                    let head = head.as_deref().map(stream::decode::<Head>).transpose()?.unwrap_or_default();
                    if head.lost_before(min_number).is_empty() {
                        restored.push(RawChange::Restored { key: key.clone(), lost: 0..min_number });
                    }
                }
                self.announce_restore(projection, restored).await;
            }
        }
    }

    async fn announce_restore(&self, projection: &NamedProjection, changes: Vec<RawChange>) {
        for batch in changes.chunks(BATCH.rows) {
            self.repeat(projection, || projection.apply(batch.to_vec())).await;
        }
    }

    /// Repeats a call about a restore until it succeeds, since no item may pass it.
    async fn repeat<T, F>(&self, projection: &NamedProjection, call: impl Fn() -> F) -> T
    where
        F: Future<Output = Result<T, ProjectionError>>,
    {
        let since_ms = self.tenure.node.clock().since_epoch().as_millis() as u64;
        let mut delay = FIRST_RETRY_DELAY;
        loop {
            let error = match self.with_timeout(call()).await {
                Ok(value) => return value,
                Err(error) => error,
            };
            if delay == FIRST_RETRY_DELAY {
                let type_name = &self.tenure.keyed.public_name;
                tracing::warn!(
                    "the projection {} of {type_name} has failed after a restore: {error}; will retry",
                    projection.name
                );
            }
            self.tenure.streams.set_lag(&projection.name, Some(since_ms), LagCause::Restore(error));
            self.tenure.node.sleep(delay).await;
            delay = doubled(delay, MAX_RETRY_DELAY);
        }
    }

    async fn read_batch(&self, range: Range<Vec<u8>>) -> Result<PendingBatch, ReadError> {
        let now_ms = self.tenure.node.clock().since_epoch().as_millis() as u64;
        let (keys, has_more) = self.tenure.scan_up_to(range, KEYS).await?;
        let mut batch = PendingBatch { keys: Vec::new(), has_more };
        let mut left = BATCH;
        for (row, value) in &keys {
            let key = stream::actor_key(row)?;
            let Pending { numbers, since_ms } = stream::decode(value)?;
            let (entries, is_full) = self.tenure.scan_up_to(stream::entry_rows(key, numbers.clone()), left).await?;
            subtract(&mut left, &entries);
            let (last, _) = entries.last_key_value().ok_or(Damage::Missing)?;
            let next = stream::entry_number(last)? + 1;
            let mut changes = Vec::with_capacity(entries.len());
            for (row, value) in &entries {
                let number = stream::entry_number(row)?;
                changes.push(match stream::decode(value)? {
                    Entry::Item(item) => RawChange::Appended { key: key.to_owned(), number, item },
                    Entry::Deleted => RawChange::Deleted { key: key.to_owned(), number },
                });
            }
            // Any entries beyond those that were pending are newer than this read.
            let progress = Progress { key: key.into(), next, since_ms: if next == numbers.end { now_ms } else { since_ms } };
            batch.keys.push(KeyBatch { changes, first_number: numbers.start, since_ms, progress });
            if is_full {
                batch.has_more = true;
                break;
            }
        }
        Ok(batch)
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
