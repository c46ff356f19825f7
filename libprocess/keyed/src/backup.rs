//! A backup has one [`file`] `TYPE/backup/N` for each partition, and is one instant of all of them.
//!
//! Each file first gets a copy of its partition, which follows the changes while the others are copied. Then all owners hold
//! their rounds, and each notes the changes that its copy still lacks. If all holds have overlapped, those complete the files.

mod file;
mod outboxes;
mod removed;
mod restore;

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::{join_all, try_join_all};
use libprocess::prelude::*;
use tokio::sync::Semaphore;

use self::{
    file::Writer,
    outboxes::{AllMarks, Arrived, Marks},
    removed::{Copied, RemovedError, RemovedType},
};
pub(crate) use self::{
    file::{FileError, Reader, Record},
    restore::{check, delete_restored, restore},
};
use crate::{
    Site,
    formats::Formats,
    keyed::KeyedType,
    protocol::{HOLD_TIMEOUT, POLL_INTERVAL, ToExporter, owner_name},
    removed::Survey,
};

pub(crate) const DIRECTORY: &str = "backup";
const PULL_TIMEOUT: Duration = secs(40);
/// A partition fails the backup if its copy makes no progress for this long, or starts over too often.
const LEADER_TIMEOUT: Duration = secs(30);
const MAX_RESTARTS: u32 = 10;
const MAX_HOLDS: u32 = 20;
/// Each pull brings about 512 KiB.
const MAX_PULLS: usize = 8;
/// How often a complete copy fetches the changes.
const FOLLOW_INTERVAL: Duration = millis(100);

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    #[error("cannot back up to {}: it is not empty; name a new directory", .0.display())]
    NotEmpty(PathBuf),
    #[error("cannot back up {name}: instance {instance} runs release 0.4.0; finish the update, or roll it back")]
    Outdated { name: Arc<str>, instance: u32 },
    #[error("cannot back up {0}")]
    Partition(PartitionError),
    #[error("cannot back up all partitions at one instant: {0}; try again under a lighter load")]
    NoInstant(PartitionError),
    #[error(
        "cannot back up the removed keyed type {name}: {cause}; if its data is not needed, run `mesos keys delete-type \
         STACK/{name} --destroy-data`"
    )]
    Removed { name: String, cause: RemovedError },
    #[error("cannot write the backup: {0}")]
    Disk(#[from] io::Error),
}

/// The cause is the text that the partition's owner has sent, or says why it has sent none.
#[derive(Debug, thiserror::Error)]
#[error("partition {number} of {name}: {cause}")]
pub(crate) struct PartitionError {
    name: Arc<str>,
    number: u32,
    cause: String,
}

pub(crate) async fn write(site: &Site, directory: &Path) -> Result<(), BackupError> {
    let node = &site.node;
    let disk = node.disk();
    disk.create_dir_all(directory).await?;
    if !disk.list(directory).await?.is_empty() {
        return Err(BackupError::NotEmpty(directory.to_owned()));
    }
    let types = site.types();
    let shared = Shared { node: node.clone(), pulls: Semaphore::new(MAX_PULLS), incomplete: AtomicUsize::new(0) };
    let mut parts = Vec::new();
    for keyed in &types {
        if let Some(instance) = keyed.overview.lock().outdated_instance {
            return Err(BackupError::Outdated { name: keyed.public_name.clone(), instance });
        }
        let directory = directory.join(&*keyed.name).join(DIRECTORY);
        parts.extend((0..keyed.config.partitions).map(|number| Part::new(&shared, keyed, number, &directory)));
    }
    let survey = Survey::take(site).await;
    let mut removed_names = survey.removed_names();
    removed_names.retain(|name| types.iter().all(|keyed| *keyed.name != **name));

    // All directories come first, so that an interrupted backup cannot pass for one without the later types.
    for name in types.iter().map(|keyed| &*keyed.name).chain(removed_names.iter().copied()) {
        disk.create_dir_all(&directory.join(name).join(DIRECTORY)).await?;
    }
    let mut removed = Vec::new();
    for name in removed_names {
        removed.extend(RemovedType { site, survey: &survey, name }.copy(directory).await?);
    }
    let formats = copy_one_instant(node, &mut parts).await?;
    complete(&parts, formats, &removed).await
}

/// Returns the formats of each partition.
async fn copy_one_instant(node: &Node, parts: &mut [Part<'_>]) -> Result<Vec<Formats>, BackupError> {
    let mut attempts = 0;
    loop {
        // The pause lets the writes through that the last attempt has held.
        let pause = if attempts == 0 { Duration::ZERO } else { secs(1) };
        let not_before = node.clock().now() + pause;
        try_join_all(parts.iter_mut().map(|part| part.copy(not_before))).await?;
        attempts += 1;
        match take_instant(node, parts).await {
            Ok(formats) => return Ok(formats),
            Err(cause) if attempts == MAX_HOLDS => return Err(BackupError::NoInstant(cause)),
            Err(_) => {}
        }
    }
}

/// Holds all partitions, and writes the rows that their files lack. After an error, the copies can go on.
async fn take_instant(node: &Node, parts: &mut [Part<'_>]) -> Result<Vec<Formats>, PartitionError> {
    let hold = node.random().bits();
    let held: Result<Vec<()>, _> = join_all(parts.iter().map(|part| part.hold(hold))).await.into_iter().collect();
    // This also ends the holds of a failed attempt.
    let released: Result<Vec<Formats>, _> =
        join_all(parts.iter().map(|part| part.release(hold))).await.into_iter().collect();
    let formats = match held.and(released) {
        Ok(formats) => formats,
        Err(cause) => {
            for source in parts.iter().filter_map(|part| part.source.as_ref()) {
                let _ = source.owner.tell(ToExporter::End { export: hold });
            }
            return Err(cause);
        }
    };
    let pulled: Result<(), _> = join_all(parts.iter_mut().map(|part| part.pull_captured(hold))).await.into_iter().collect();
    if pulled.is_err() {
        // The files cannot be continued after the captured rows.
        for part in parts {
            part.start_over();
        }
    }
    pulled.map(|()| formats)
}

/// Ends each file with how far its outbox has arrived, and with its formats.
async fn complete(parts: &[Part<'_>], formats: Vec<Formats>, removed: &[Copied]) -> Result<(), BackupError> {
    let mut files = Vec::new();
    let mut marks = AllMarks::new();
    for (part, formats) in parts.iter().zip(formats) {
        let source = part.source().map_err(BackupError::Partition)?;
        marks.entry(&part.keyed.name).or_default().push(&source.marks);
        files.push((&*part.keyed.name, part.number, &source.file, formats));
    }
    for copied in removed {
        marks.entry(&copied.name).or_default().push(&copied.marks);
        files.push((&copied.name, copied.number, &copied.file, copied.formats.clone()));
    }
    for (name, number, file, formats) in files {
        file.write(&Record::Arrived(Arrived::from_partition(name, number, &marks))).await?;
        file.write(&Record::End(formats)).await?;
    }
    Ok(())
}

struct Shared {
    node: Node,
    pulls: Semaphore,
    /// The number of partitions whose copy has not completed once.
    incomplete: AtomicUsize,
}

/// An export at a partition's owner, and the file that has its rows so far.
struct Source {
    owner: Pid<ToExporter>,
    export: u64,
    file: Writer,
    marks: Marks,
    has_begun: bool,
}

impl Drop for Source {
    fn drop(&mut self) {
        // If this is lost, the export expires.
        let _ = self.owner.tell(ToExporter::End { export: self.export });
    }
}

struct Part<'a> {
    shared: &'a Shared,
    keyed: &'a KeyedType,
    number: u32,
    path: PathBuf,
    source: Option<Source>,
    is_complete: bool,
    restarts: u32,
}

enum Failure {
    /// The copy can start over.
    Source(String),
    Disk(io::Error),
}

impl<'a> Part<'a> {
    fn new(shared: &'a Shared, keyed: &'a KeyedType, number: u32, directory: &Path) -> Part<'a> {
        shared.incomplete.fetch_add(1, Relaxed);
        Part {
            shared,
            keyed,
            number,
            path: directory.join(number.to_string()),
            source: None,
            is_complete: false,
            restarts: 0,
        }
    }

    fn describe(&self, cause: impl ToString) -> PartitionError {
        PartitionError { name: self.keyed.public_name.clone(), number: self.number, cause: cause.to_string() }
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
    async fn copy(&mut self, not_before: Duration) -> Result<(), BackupError> {
        let node = &self.shared.node;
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
                Err(Failure::Disk(error)) => return Err(error.into()),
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

    async fn open(&self) -> Result<Source, Failure> {
        let node = &self.shared.node;
        let leader = self.keyed.overview.lock().partitions.get(self.number as usize).and_then(|view| view.node);
        let leader = leader.ok_or_else(|| Failure::Source("it has no leader; start its instances".to_owned()))?;
        let file = Writer::create(&*node.disk(), &self.path, self.number, self.keyed.config.partitions).await;
        Ok(Source {
            owner: node.pid(&Address::new(owner_name(&self.keyed.name, self.number), leader)),
            export: node.random().bits(),
            file: file.map_err(Failure::Disk)?,
            marks: Marks::default(),
            has_begun: false,
        })
    }

    /// Writes the next rows. True if the copy is then complete.
    async fn pull(&mut self) -> Result<bool, Failure> {
        let source = match self.source.take() {
            Some(source) => source,
            None => self.open().await?,
        };
        let source = self.source.insert(source);
        let _permit = self.shared.pulls.acquire().await;
        let pull = |reply| ToExporter::Pull { export: source.export, is_first: !source.has_begun, reply };
        let batch = flatten(source.owner.ask(pull, PULL_TIMEOUT).await).map_err(Failure::Source)?;
        source.has_begun = true;
        self.keyed.budget.tables.pace_transfer(&self.shared.node, batch.size()).await;
        source.marks.note(&batch.rows).map_err(Failure::Source)?;
        if !batch.rows.is_empty() {
            source.file.write(&Record::Rows(batch.rows)).await.map_err(Failure::Disk)?;
        }
        Ok(batch.is_complete)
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
                Err(Failure::Disk(error)) => return Err(self.describe(error)),
            }
        }
    }
}

fn flatten<T>(result: Result<Result<T, String>, AskError>) -> Result<T, String> {
    result.unwrap_or_else(|cause| Err(cause.to_string()))
}
