//! Copies the partitions of the running types as they are at one instant.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::{join_all, try_join_all};
use libprocess::prelude::*;

use super::{
    BackupError,
    depots::{Depots, File},
    flatten,
    outboxes::Marks,
};
use crate::{
    formats::Formats,
    keyed::KeyedType,
    protocol::{HOLD_TIMEOUT, POLL_INTERVAL, ToExporter, owner_name},
};

/// A partition fails the backup if its copy makes no progress for this long, or starts over too often.
const LEADER_TIMEOUT: Duration = secs(30);
const MAX_RESTARTS: u32 = 10;
const MAX_HOLDS: u32 = 20;
/// How often a complete copy fetches the changes.
const FOLLOW_INTERVAL: Duration = millis(100);

/// The cause is the text that the partition's owner has sent, or says why it has sent none.
#[derive(Debug, thiserror::Error)]
#[error("partition {number} of {name}: {cause}")]
pub(crate) struct PartitionError {
    name: Arc<str>,
    number: u32,
    cause: String,
}

/// A partition whose file lacks only its last records, which depend on the other partitions.
pub(super) struct Copied<'a> {
    pub(super) file: File<'a>,
    pub(super) marks: Marks,
    pub(super) formats: Formats,
}

pub(super) async fn copy_one_instant<'a>(
    node: &Node,
    types: &[Arc<KeyedType>],
    depots: &'a Depots,
) -> Result<Vec<Copied<'a>>, BackupError> {
    let shared = Arc::new(Shared { node: node.clone(), incomplete: AtomicUsize::new(0) });
    let mut copies = Vec::new();
    for keyed in types {
        for number in 0..keyed.config.partitions {
            copies.push(PartitionCopy::new(&shared, keyed, depots.file(&keyed.name, number, keyed.leader_of(number))));
        }
    }
    let formats = copy_until_held(node, &mut copies).await?;
    let copied = |(copy, formats): (PartitionCopy<'a>, Formats)| Copied { file: copy.file, marks: copy.marks, formats };
    Ok(copies.into_iter().zip(formats).map(copied).collect())
}

/// Returns the formats of each partition.
async fn copy_until_held(node: &Node, copies: &mut [PartitionCopy<'_>]) -> Result<Vec<Formats>, BackupError> {
    let mut attempts = 0;
    loop {
        // The pause lets the writes through that the last attempt has held.
        let pause = if attempts == 0 { Duration::ZERO } else { secs(1) };
        let not_before = node.clock().now() + pause;
        try_join_all(copies.iter_mut().map(|copy| copy.run(not_before))).await?;
        attempts += 1;
        match take_instant(node, copies).await {
            Ok(formats) => return Ok(formats),
            Err(cause) if attempts == MAX_HOLDS => return Err(BackupError::NoInstant(cause)),
            Err(_) => {}
        }
    }
}

/// Holds all partitions, and writes the rows that their files lack. After an error, the copies can go on.
async fn take_instant(node: &Node, copies: &mut [PartitionCopy<'_>]) -> Result<Vec<Formats>, PartitionError> {
    let hold = node.random().bits();
    let held: Result<Vec<()>, _> = join_all(copies.iter().map(|copy| copy.hold(hold))).await.into_iter().collect();
    // This also ends the holds of a failed attempt.
    let released: Result<Vec<Formats>, _> =
        join_all(copies.iter().map(|copy| copy.release(hold))).await.into_iter().collect();
    let formats = match held.and(released) {
        Ok(formats) => formats,
        Err(cause) => {
            for source in copies.iter().filter_map(|copy| copy.source.as_ref()) {
                let _ = source.owner.tell(ToExporter::End { export: hold });
            }
            return Err(cause);
        }
    };
    let pulled: Result<(), _> = join_all(copies.iter_mut().map(|copy| copy.pull_captured(hold))).await.into_iter().collect();
    if pulled.is_err() {
        // The files cannot be continued after the captured rows.
        for copy in copies {
            copy.start_over();
        }
    }
    pulled.map(|()| formats)
}

struct Shared {
    node: Node,
    /// The number of partitions whose copy has not completed once.
    incomplete: AtomicUsize,
}

/// An export at a partition's owner.
struct Source {
    owner: Pid<ToExporter>,
    export: u64,
    has_begun: bool,
}

impl Drop for Source {
    fn drop(&mut self) {
        // If this is lost, the export expires.
        let _ = self.owner.tell(ToExporter::End { export: self.export });
    }
}

struct PartitionCopy<'a> {
    shared: Arc<Shared>,
    keyed: Arc<KeyedType>,
    file: File<'a>,
    /// Those among the rows that the file has.
    marks: Marks,
    source: Option<Source>,
    is_complete: bool,
    restarts: u32,
}

enum Failure {
    /// The copy can start over.
    Source(String),
    Depot(BackupError),
}

impl<'a> PartitionCopy<'a> {
    fn new(shared: &Arc<Shared>, keyed: &Arc<KeyedType>, file: File<'a>) -> PartitionCopy<'a> {
        shared.incomplete.fetch_add(1, Relaxed);
        PartitionCopy {
            shared: shared.clone(),
            keyed: keyed.clone(),
            file,
            marks: Marks::default(),
            source: None,
            is_complete: false,
            restarts: 0,
        }
    }

    fn describe(&self, cause: impl ToString) -> PartitionError {
        PartitionError { name: self.keyed.public_name.clone(), number: self.file.id.number, cause: cause.to_string() }
    }

    fn set_complete(&mut self, is_complete: bool) {
        match (std::mem::replace(&mut self.is_complete, is_complete), is_complete) {
            (false, true) => self.shared.incomplete.fetch_sub(1, Relaxed),
            (true, false) => self.shared.incomplete.fetch_add(1, Relaxed),
            _ => return,
        };
    }

    fn start_over(&mut self) {
        if self.source.take().is_some_and(|source| source.has_begun) {
            self.restarts += 1;
        }
        self.set_complete(false);
    }

    /// Copies the partition, and follows its changes until all copies are complete.
    async fn run(&mut self, not_before: Duration) -> Result<(), BackupError> {
        let node = self.shared.node.clone();
        let mut deadline = node.clock().now() + LEADER_TIMEOUT;
        loop {
            match self.pull().await {
                Ok(is_current) => {
                    deadline = node.clock().now() + LEADER_TIMEOUT;
                    if !is_current {
                        continue;
                    }
                    self.set_complete(true);
                    if self.shared.incomplete.load(Relaxed) == 0 && node.clock().now() >= not_before {
                        return Ok(());
                    }
                    node.sleep(FOLLOW_INTERVAL).await;
                }
                Err(Failure::Depot(error)) => return Err(error),
                Err(Failure::Source(cause)) => {
                    self.start_over();
                    if node.clock().now() >= deadline || self.restarts > MAX_RESTARTS {
                        return Err(BackupError::Partition(self.describe(cause)));
                    }
                    node.sleep(POLL_INTERVAL).await;
                }
            }
        }
    }

    async fn open(&mut self) -> Result<Source, Failure> {
        let number = self.file.id.number;
        let leader = self.keyed.leader_of(number);
        let leader = leader.ok_or_else(|| Failure::Source("it has no leader; start its instances".to_owned()))?;
        self.file.create(self.keyed.config.partitions).await.map_err(Failure::Depot)?;
        self.marks = Marks::default();
        let node = &self.shared.node;
        let owner = node.pid(&Address::new(owner_name(&self.keyed.name, number), leader));
        Ok(Source { owner, export: node.random().bits(), has_begun: false })
    }

    /// Writes the next rows. True if the copy is then complete.
    async fn pull(&mut self) -> Result<bool, Failure> {
        let source = match self.source.take() {
            Some(source) => source,
            None => self.open().await?,
        };
        let source = self.source.insert(source);
        let pulled = self.file.pull(source.owner.address().node, source.export, !source.has_begun).await;
        let pulled = pulled.map_err(Failure::Depot)?.map_err(Failure::Source)?;
        source.has_begun = true;
        self.marks.note(&pulled.marks).map_err(|damage| Failure::Source(damage.to_string()))?;
        Ok(pulled.is_complete)
    }

    fn source(&self) -> Result<&Source, PartitionError> {
        self.source.as_ref().ok_or_else(|| self.describe("its copy has ended"))
    }

    async fn hold(&self, hold: u64) -> Result<(), PartitionError> {
        let Source { owner, export, .. } = self.source()?;
        let held = owner.ask(|reply| ToExporter::Hold { export: *export, hold, reply }, HOLD_TIMEOUT).await;
        flatten(held).map_err(|cause| self.describe(cause))
    }

    async fn release(&self, hold: u64) -> Result<Formats, PartitionError> {
        let released = self.source()?.owner.ask(|reply| ToExporter::Release { hold, reply }, secs(5)).await;
        flatten(released).map_err(|cause| self.describe(cause))
    }

    /// Writes the rows that the hold has captured.
    async fn pull_captured(&mut self, hold: u64) -> Result<(), PartitionError> {
        if let Some(source) = &mut self.source {
            let _ = source.owner.tell(ToExporter::End { export: source.export });
            source.export = hold;
        }
        loop {
            match self.pull().await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(Failure::Source(cause)) => return Err(self.describe(cause)),
                Err(Failure::Depot(error)) => return Err(self.describe(error)),
            }
        }
    }
}
