//! Copies the leader's table to a member that its log cannot bring up to date, and verifies the own table.
//!
//! The leader repeats its request to install a snapshot, and the member copies for a short time in each. So the request that
//! completes the copy names a recent snapshot, after which the leader still has the log.

use std::{collections::BTreeMap, convert::Infallible, future::pending, net::SocketAddr, sync::Arc, time::Duration};

use libprocess::time::{hours, millis, mins, secs};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Group;
use crate::{
    protocol::{Pulled, Rejection},
    runtime::{Instant, now, sleep},
    storage::{CopyWriter, FIRST_KEY, Image, TableFile},
    table::{Batch, Export},
    types::LogId,
};

/// A copy that the other side has not asked for in this time is given up.
const ABANDON_AFTER: Duration = secs(20);
const MAX_OUTGOING: usize = 8;

const SCRUB_DELAY: Duration = mins(1);
const SCRUB_INTERVAL: Duration = hours(24);
/// With the pause, a node verifies at most 4 MiB a second.
const SCRUB_BYTES: usize = 256 << 10;
const SCRUB_PAUSE: Duration = millis(64);

/// The copies that other members fetch, by their ids, and when each was last used.
pub(super) type Outgoing = BTreeMap<u64, (Export, Instant)>;

pub(super) struct Incoming {
    from: SocketAddr,
    id: u64,
    writer: CopyWriter,
    has_begun: bool,
    /// The snapshot that the file equals.
    image: Option<Image>,
    last_used: Instant,
    _turn: OwnedSemaphorePermit,
    /// `None` if the replica has no state that the copy replaces.
    _second_copy: Option<OwnedSemaphorePermit>,
}

impl Incoming {
    pub(super) fn is_from(&self, leader: SocketAddr) -> bool {
        self.from == leader
    }

    pub(super) fn file(&self) -> Arc<TableFile> {
        self.writer.file()
    }
}

impl Group {
    /// Serves the next rows of a member's copy.
    pub(crate) async fn pull(&self, id: u64, is_first: bool) -> Result<Pulled, Rejection> {
        let table = self.store.table_on_disk().ok_or_else(|| Rejection::unavailable("it has no table"))?;
        let export = {
            let mut outgoing = self.outgoing.lock();
            if is_first && outgoing.len() < MAX_OUTGOING {
                self.shared.machine.with_table(&mut |rows| {
                    outgoing.insert(id, (rows.export(&table.config.budget), now()));
                });
            }
            let (export, last_used) = outgoing.get_mut(&id).ok_or_else(|| Rejection::unavailable("the copy has ended"))?;
            *last_used = now();
            export.clone()
        };
        let (batch, image) = export.next_with_image().await.map_err(|error| Rejection::Unavailable(error.to_string()))?;
        Ok(Pulled { rows: batch.rows, image: image.map(|image| image.bytes().to_vec().into()) })
    }

    pub(crate) fn end_pull(&self, id: u64) {
        self.outgoing.lock().remove(&id);
    }

    /// Starts a copy, unless this node has no memory or disk space left for another one.
    pub(super) async fn begin_copy(&self, from: SocketAddr) -> Result<Incoming, Rejection> {
        let table = self.store.table.as_ref().ok_or_else(|| Rejection::unavailable("it has no table"))?;
        let acquire = |permits: &Arc<Semaphore>| permits.clone().try_acquire_owned().map_err(|_| Rejection::Joining);
        let turn = acquire(&table.config.budget.incoming_copies)?;
        let has_state = self.store.snapshot_extent().0.is_some();
        let second_copy = has_state.then(|| acquire(&table.config.budget.second_copy)).transpose()?;
        let file = self.store.create_table().await.map_err(Rejection::unavailable)?;
        let id = self.store.node.random().bits();
        let writer = CopyWriter::new(file);
        Ok(Incoming {
            from,
            id,
            writer,
            has_begun: false,
            image: None,
            last_used: now(),
            _turn: turn,
            _second_copy: second_copy,
        })
    }

    /// Copies for part of the leader's timeout. Returns the snapshot if the copy is complete, and not older than `last`.
    pub(super) async fn continue_copy(&self, copy: &mut Incoming, last: Option<LogId>) -> Result<Option<Image>, Rejection> {
        let deadline = now() + self.shared.config.election_timeout / 2;
        while now() < deadline {
            if let Some(image) = copy.image.as_ref().filter(|image| image.header.last >= last) {
                copy.writer.flush().await.map_err(Rejection::unavailable)?;
                return Ok(Some(image.clone()));
            }
            let Pulled { rows, image } = self.network.pull(copy.from, copy.id, !copy.has_begun).await?;
            copy.has_begun = true;
            let batch = Batch { rows, is_complete: image.is_some() };
            if let Some(table) = &self.store.table {
                table.config.budget.pace_transfer(&self.store.node, batch.size()).await;
            }
            copy.writer.add(batch).await.map_err(Rejection::unavailable)?;
            copy.image = image.map(|bytes| self.verify_image(bytes.into_vec())).transpose()?;
            copy.last_used = now();
        }
        Ok(None)
    }

    fn verify_image(&self, bytes: Vec<u8>) -> Result<Image, Rejection> {
        let image = Image::decode(bytes, &self.store.schema);
        let image = image.map_err(|invalid| Rejection::Unavailable(format!("the leader's snapshot {invalid}")))?;
        if Some(image.header.origin) != self.store.origin() {
            return Err(Rejection::unavailable("the leader belongs to another group"));
        }
        Ok(image)
    }

    /// Deletes the file, unless it was installed.
    pub(super) async fn end_copy(&self, copy: Option<Incoming>) {
        let Some(copy) = copy else { return };
        self.network.end_pull(copy.from, copy.id);
        if let Err(error) = self.store.discard_table(copy.writer.abandon().await).await {
            tracing::warn!("cannot delete an incomplete copy of the state: {error}");
        }
    }

    pub(super) async fn expire_copies(&self) -> Infallible {
        if self.store.table.is_none() {
            pending::<Infallible>().await;
        }
        loop {
            sleep(ABANDON_AFTER / 4).await;
            self.outgoing.lock().retain(|_, (_, last_used)| now() < *last_used + 3 * ABANDON_AFTER);
            if let Ok(mut incoming) = self.incoming.try_lock() {
                self.end_copy(incoming.take_if(|copy| now() >= copy.last_used + ABANDON_AFTER)).await;
            }
        }
    }

    /// Reads all rows now and then, so that damage is found while the other members still have good copies.
    pub(super) async fn scrub(&self) -> Infallible {
        let Some(table) = &self.store.table else { pending::<Infallible>().await };
        sleep(SCRUB_DELAY).await;
        loop {
            let turn = table.config.budget.scrubbing.acquire().await;
            let mut cursor = self.store.table_on_disk().map(|_| FIRST_KEY.to_vec());
            while let Some(start) = cursor.take() {
                let mut page = None;
                self.shared
                    .machine
                    .with_table(&mut |rows| page = rows.base().map(|base| base.page(start.clone(), SCRUB_BYTES)));
                let Some(page) = page else { break };
                match page.await {
                    Ok(page) => cursor = page.next,
                    Err(error) => tracing::warn!("cannot verify the replica: {error}"),
                }
                sleep(SCRUB_PAUSE).await;
            }
            drop(turn);
            sleep(SCRUB_INTERVAL).await;
        }
    }
}
