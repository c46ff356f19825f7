//! Commits the writes of one round. Rounds do not overlap, so the rows and totals that one reads are those that it changes.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use libprocess_raft::{
    Error,
    table::{RowChange, Rows, Table, row_size},
};

use super::{Tenure, mail::is_tracked, streams::Wakeups};
use crate::{
    awake::Awake,
    errors::ReadError,
    formats::Formats,
    state::{
        Applied, Change, Command, Extent, Outcome,
        batch::{Batch, Exempt, Operation},
        rows::{self, IndexEntry},
        stream::{self, Catalog},
        v1,
    },
};

/// A command ends with the write that exceeds this size. A round's rows can be far larger than its writes suggest.
const COMMAND_BYTES: usize = 2 << 20;
/// A refused write is reported for this long, which is more than the time until a refused stored message is tried again.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(15);

pub(super) struct Round {
    pub(super) writes: Vec<Write>,
    pub(super) new_formats: Formats,
    /// See [`Batch`].
    pub(super) exempt: Exempt,
    pub(super) is_congested: bool,
}

pub(super) struct Write {
    pub(super) operation: Operation,
    /// `None` for the owner's own writes, which change no events.
    pub(super) awake: Option<Arc<Awake>>,
    /// Its actor has gone on as if it were stored.
    pub(super) is_admitted: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Committed {
    pub(super) outcomes: Vec<Outcome>,
    /// The new rows of the outbox and the inbox.
    pub(super) tracked: Rows,
}

/// The row of the events that the operation deletes. An operator can delete a key whose actor has not read them.
fn forgotten_row(operation: &Operation) -> Option<Vec<u8>> {
    match operation {
        Operation::Change { key, .. } if operation.clears_key() => Some(rows::history(key)),
        _ => None,
    }
}

impl Tenure {
    pub(crate) fn is_on_disk(&self) -> bool {
        self.replica.read(|state| state.table.is_on_disk())
    }

    pub(super) fn free_bytes(&self) -> u64 {
        self.limit().bytes.saturating_sub(self.replica.read(|state| state.summary.totals.bytes()))
    }

    /// A large commit may not fit although the partition is far from its limit.
    pub(crate) fn has_refused_writes(&self) -> bool {
        let Some((time, free_bytes)) = *self.last_refusal.lock() else { return false };
        self.node.clock().now() < time + REFUSAL_LIFETIME && self.free_bytes() <= free_bytes
    }

    pub(super) fn should_move_to_disk(&self) -> bool {
        !self.is_on_disk() && self.keyed.overview.lock().may_move_to_disk
    }

    /// Without writes, it only confirms the leadership.
    pub(super) async fn commit(&self, round: Round) -> Result<Committed, Error> {
        if self.should_move_to_disk() {
            match self.propose(Command::MoveToDisk { epoch: self.epoch }).await {
                // A refusal means that Raft has not heard from all members yet.
                Ok(_) | Err(Error::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        if round.writes.is_empty() {
            self.replica.barrier().await.map(|()| Committed::default())
        } else if self.is_on_disk() {
            self.commit_rows(round).await
        } else {
            Ok(Committed { outcomes: self.commit_v1(round.writes, round.new_formats).await?, tracked: Rows::new() })
        }
    }

    async fn propose(&self, command: Command) -> Result<Applied, Error> {
        let applied = self.replica.propose(command).await?;
        if applied.epoch == self.epoch { Ok(applied) } else { Err(Error::NotLeader) }
    }

    async fn commit_rows(&self, Round { writes, new_formats, exempt, is_congested }: Round) -> Result<Committed, Error> {
        let mut batch = Batch {
            table: self.read_rows(&writes).await.map_err(|cause| Error::Refused(cause.to_string()))?,
            totals: self.replica.read(|state| state.summary.totals.clone()),
            rows: Rows::with_capacity(writes.len()),
            max_bytes: self.limit().bytes,
            limits: self.keyed.config.limits,
            exempt,
            is_congested,
            now: self.node.clock().since_epoch(),
            receipt_lifetime: self.keyed.config.keep_idempotency_keys,
            projections: self.projections(),
        };
        let mut committed = Committed { outcomes: Vec::with_capacity(writes.len()), tracked: Rows::new() };
        let mut bytes = 0;
        for Write { operation, awake, is_admitted } in writes {
            if bytes >= COMMAND_BYTES {
                self.propose_rows(&mut batch, new_formats.clone(), &mut committed).await?;
                bytes = 0;
            }
            let first_row = batch.rows.len();
            let known = awake.as_ref().and_then(|awake| awake.extent());
            let stored = || Some(Extent::of(batch.table.in_memory(&forgotten_row(&operation)?)));
            let mut extent = known.or_else(stored).unwrap_or_default();
            let index_row = operation.reminder_index();
            let outcome =
                if is_admitted { batch.apply_admitted(operation, &mut extent) } else { batch.apply(operation, &mut extent) };
            if is_admitted && !outcome.is_success() {
                // The key's later writes and its output depend on this one, so the round must fail.
                return Err(Error::Refused(format!("cannot store a queued commit: {outcome:?}")));
            }
            committed.outcomes.push(outcome);
            if let (Some(awake), Some(row)) = (&awake, index_row) {
                awake.set_reminders(IndexEntry::decode_all(batch.table.in_memory(&row)).ok().map(|index| index.len()));
            }
            bytes += batch.rows[first_row..].iter().map(|(row, change)| row_size(row, change)).sum::<usize>();
            // An actor can set reminders before it has read its events. If the round fails, the owner exits with its actors.
            if let (Some(awake), Some(_)) = (awake, known) {
                awake.set_extent(extent);
            }
        }
        self.propose_rows(&mut batch, new_formats, &mut committed).await?;
        if let Some(catalog) = batch.table.in_memory(&stream::catalog_row()) {
            *self.streams.catalog.lock() = Some(catalog.to_vec());
        }
        if committed.outcomes.iter().any(|outcome| matches!(outcome, Outcome::PartitionFull)) {
            *self.last_refusal.lock() = Some((self.node.clock().now(), self.free_bytes()));
        }
        Ok(committed)
    }

    async fn propose_rows(&self, batch: &mut Batch, new_formats: Formats, committed: &mut Committed) -> Result<(), Error> {
        let mut rows = std::mem::take(&mut batch.rows);
        stream::drop_replaced_rows(&mut rows);
        committed.tracked.extend(rows.iter().filter(|row| is_tracked(row)).cloned());
        let wakeups = Wakeups::of(&rows);
        self.propose(Command::Update { epoch: self.epoch, new_formats, totals: batch.totals.clone(), rows }).await?;
        self.streams.wake(wakeups);
        Ok(())
    }

    /// A table in memory with the rows that a [`Batch`] needs for these writes.
    async fn read_rows(&self, writes: &[Write]) -> Result<Table, ReadError> {
        let mut table = Table::default();
        self.read_into(&mut table, writes.iter().flat_map(|write| write.operation.reads()).collect()).await?;
        let unread = writes.iter().filter(|write| write.awake.as_ref().is_none_or(|awake| awake.extent().is_none()));
        self.read_into(&mut table, unread.filter_map(|write| forgotten_row(&write.operation)).collect()).await?;
        let mut postponed = BTreeSet::new();
        for write in writes {
            if let Operation::Change { key, change: Change::Fired { serial, retry_at_ms: Some(_), .. }, .. } =
                &write.operation
            {
                let index = IndexEntry::decode_all(table.in_memory(&rows::index(key)))?;
                postponed.extend(index.iter().find(|entry| entry.serial == *serial).map(|entry| entry.row_key(key)));
            }
        }
        self.read_into(&mut table, postponed).await?;
        if self.keyed.types.item.is_some() && writes.iter().any(|write| write.operation.affects_streams()) {
            self.read_stream_rows(&mut table, writes).await?;
        }
        Ok(table)
    }

    async fn read_stream_rows(&self, table: &mut Table, writes: &[Write]) -> Result<(), ReadError> {
        // It is taken, so that a round which fails leaves none.
        let known = self.streams.catalog.lock().take();
        match known {
            Some(value) => table.apply(vec![(stream::catalog_row().into(), RowChange::put(value))]),
            None => self.read_into(table, BTreeSet::from([stream::catalog_row()])).await?,
        }
        let catalog = table.in_memory(&stream::catalog_row()).map(stream::decode::<Catalog>).transpose()?;
        // One of these writes may add a projection of the program to the catalog.
        let mut projections = self.projections();
        projections.extend(catalog.unwrap_or_default().projections.into_keys());
        self.read_into(table, writes.iter().flat_map(|write| write.operation.stream_reads(&projections)).collect()).await
    }

    fn projections(&self) -> Vec<Arc<str>> {
        self.keyed.config.streams.iter().flat_map(|streams| streams.projection_names().cloned()).collect()
    }

    async fn read_into(&self, table: &mut Table, rows: BTreeSet<Vec<u8>>) -> Result<(), ReadError> {
        if rows.is_empty() {
            return Ok(());
        }
        let reading = self.replica.read(|state| state.table.get(rows.iter().cloned().collect()));
        let values = reading.await?;
        table.apply(
            rows.into_iter().zip(values).filter_map(|(row, value)| Some((row.into(), RowChange::put(value?)))).collect(),
        );
        Ok(())
    }

    async fn commit_v1(&self, writes: Vec<Write>, new_formats: Formats) -> Result<Vec<Outcome>, Error> {
        let mut changes = Vec::new();
        let mut recovered = Vec::new();
        for Write { operation, awake, .. } in writes {
            let Operation::Change { key, change, effects: None } = operation else {
                return Err(Error::Refused("a partition in memory has no stored messages".to_owned()));
            };
            recovered.extend(awake.filter(|awake| awake.extent().is_some()).map(|awake| (rows::history(&key), awake)));
            changes.push((key, change));
        }
        let write = v1::Command::Write { epoch: self.epoch, max_bytes: self.limit().bytes, new_formats, changes };
        let applied = self.propose(Command::V1(write)).await?;
        self.replica.read(|state| {
            for (row, awake) in recovered {
                awake.set_extent(Extent::of(state.table.in_memory(&row)));
            }
        });
        Ok(applied.outcomes)
    }
}
