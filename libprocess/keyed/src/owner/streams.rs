//! The owner's work for streams. It runs in futures beside the owner, which the rounds wake: one for each read that waits, one for
//! each projection, and one that deletes garbage.

mod import;
mod projector;
mod reading;
mod sweeper;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use libprocess::{collections::LookupMap, prelude::*};
use libprocess_raft::table::Rows;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::Notify;

pub(super) use self::import::ItemsLine;
pub(crate) use self::import::check_items;
use self::projector::Lag;
use super::{Message, Owner, PendingWrite, Tenure, control::ControlError};
use crate::{
    Config,
    errors::ReadError,
    state::{
        batch::{Operation, Upkeep},
        stream::{self, Catalog},
    },
};

/// What the rounds and the futures of one owner share.
#[derive(Default)]
pub(crate) struct Signals {
    readers: Mutex<LookupMap<Arc<str>, Readers>>,
    sweeper: Notify,
    /// One for each of the program's projections.
    projectors: Vec<Notify>,
    /// Of the projections that have pending entries.
    lags: Mutex<BTreeMap<Arc<str>, Lag>>,
    /// The catalog's row as the last round that needed it has left it. Reading it would take each round to the file.
    pub(super) catalog: Mutex<Option<Vec<u8>>>,
}

/// The reads that wait for one key.
#[derive(Default)]
struct Readers {
    changed: Arc<Notify>,
    count: usize,
}

/// What the rows of a command mean for those futures.
#[derive(Default)]
pub(super) struct Wakeups {
    keys: Vec<Arc<str>>,
    has_garbage: bool,
    has_pending: bool,
}

impl Wakeups {
    pub(super) fn of(rows: &Rows) -> Wakeups {
        let mut wakeups = Wakeups::default();
        for (row, _) in rows {
            match row.first() {
                Some(&stream::HEAD) => wakeups.keys.extend(stream::actor_key(row).map(Arc::from)),
                Some(&stream::GARBAGE) => wakeups.has_garbage = true,
                Some(&(stream::PENDING | stream::CATALOG)) => wakeups.has_pending = true,
                _ => {}
            }
        }
        wakeups
    }
}

impl Signals {
    pub(crate) fn new(config: &Config) -> Signals {
        let projections = config.streams.iter().flat_map(|streams| &streams.projections);
        Signals { projectors: projections.map(|_| Notify::new()).collect(), ..Signals::default() }
    }

    /// Call it once the command is committed.
    pub(super) fn wake(&self, Wakeups { keys, has_garbage, has_pending }: Wakeups) {
        for key in keys {
            // Not under the lock, since waking a read whose thread has ended drops it.
            let readers = self.readers.lock().get(&key).map(|readers| readers.changed.clone());
            if let Some(readers) = readers {
                readers.notify_waiters();
            }
        }
        // Garbage may have waited for a projection.
        if has_garbage || has_pending {
            self.sweeper.notify_one();
        }
        if has_pending {
            for projector in &self.projectors {
                projector.notify_one();
            }
        }
    }

    fn watch<'a>(&'a self, key: &'a Arc<str>) -> Watch<'a> {
        let mut readers = self.readers.lock();
        let Readers { changed, count } = readers.entry(key.clone()).or_default();
        *count += 1;
        Watch { signals: self, key, changed: changed.clone() }
    }
}

/// While it exists, each change of the key's stream is announced.
struct Watch<'a> {
    signals: &'a Signals,
    key: &'a Arc<str>,
    changed: Arc<Notify>,
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        let mut readers = self.signals.readers.lock();
        let Some(Readers { count, .. }) = readers.get_mut(self.key) else { return };
        *count -= 1;
        if *count == 0 {
            readers.remove(self.key);
        }
    }
}

/// How long the sweeper and the removal of a projection pause after an error.
const RETRY_DELAY: Duration = secs(1);

impl Owner {
    pub(super) fn start_stream_work(&self, ctx: &mut Context<Self>) {
        let Some(streams) = &self.tenure.keyed.config.streams else { return };
        let worker = Worker { tenure: self.tenure.clone(), owner: ctx.me().pin() };
        for (position, projection) in streams.projections.iter().enumerate() {
            ctx.pipe(worker.clone().project(projection.clone(), position), |()| Message::Served);
        }
        ctx.pipe(worker.clone().watch_other_projections(streams.clone()), |()| Message::Served);
        ctx.pipe(worker.sweep(), |()| Message::Served);
    }

    /// A handover waits until no round is in flight, which these writes would delay.
    pub(super) fn keep_up(&mut self, write: PendingWrite, ctx: &mut Context<Self>) {
        if self.handover.is_some() { write.refuse(AskError::NoSuchActor) } else { self.write(write, ctx) }
    }
}

/// A future that reads the partition, and writes through its owner.
#[derive(Clone)]
struct Worker {
    tenure: Arc<Tenure>,
    owner: Pid<Message>,
}

impl Worker {
    async fn submit(&self, upkeep: Upkeep) -> Result<(), ControlError> {
        self.tenure.submit(PendingWrite::own(Operation::Upkeep(upkeep)), Message::Upkeep, &self.owner).await
    }

    async fn pause_after(&self, what: &str, error: ControlError) {
        if !matches!(error, ControlError::Moving) && self.tenure.has_lease() {
            tracing::warn!("cannot {what}: {error}; will retry");
        }
        self.tenure.node.sleep(RETRY_DELAY).await;
    }
}

impl Tenure {
    pub(super) async fn read_stream_row<T: DeserializeOwned>(&self, row: Vec<u8>) -> Result<Option<T>, ReadError> {
        let value = self.read(vec![row]).await?.pop().flatten();
        Ok(value.as_deref().map(stream::decode).transpose()?)
    }

    async fn read_catalog(&self) -> Result<Option<Catalog>, ReadError> {
        self.read_stream_row(stream::catalog_row()).await
    }

    /// Whether a key whose stream is deleted still has rows.
    pub(super) async fn has_stream_rows(&self, key: &str) -> Result<bool, ReadError> {
        let Some(catalog) = self.read_catalog().await? else { return Ok(false) };
        let mut rows = Vec::from_iter(catalog.projections.keys().map(|name| stream::pending_row(name, key)));
        rows.push(stream::garbage_row(key));
        Ok(self.read(rows).await?.iter().any(Option::is_some))
    }
}
