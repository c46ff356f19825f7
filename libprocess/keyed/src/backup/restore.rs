//! Turns the backup in a type's directory into the first states of its partitions, whose number may differ.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess::{codec, os::files::Disk, prelude::*};
use libprocess_raft::internal::table::{RowChange, Rows, ScanLimit, SeedTable, key_after, row_size};
use serde_bytes::ByteBuf;

use super::{
    DIRECTORY,
    file::{self, FileError, Reader, Record},
    outboxes::{Arrived, Outboxes},
};
use crate::{
    Site,
    budget::Limit,
    formats::Formats,
    keyed::KeyedType,
    protocol::partition_of,
    state::{Summary, rows},
};

const BUFFER_BYTES: usize = 8 << 20;
const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 8192, bytes: 1 << 20 };

#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreError {
    #[error("cannot restore {}: {cause}", path.display())]
    File { path: PathBuf, cause: FileError },
    /// The cause says what to change in the program.
    #[error("cannot restore the keyed type {name}: {cause}")]
    OtherProgram { name: Arc<str>, cause: String },
    #[error("cannot restore the backup: {}", .0.explain())]
    TooLarge(Limit),
    #[error(
        "cannot restore the backup: instance 0 needs a volume of {} MiB for it, and has {}; raise the service's volume (without \
         Mesos, disk_bytes)",
        needed.div_ceil(1 << 20),
        volume >> 20
    )]
    SmallVolume { needed: u64, volume: u64 },
    #[error("cannot restore the backup: {0}")]
    Disk(#[from] io::Error),
}

/// The partitions that have not formed yet, with the rows that wait to be written to each.
struct Targets {
    partitions: u32,
    tables: BTreeMap<u32, (SeedTable, Rows)>,
    buffered: usize,
    outboxes: Outboxes,
}

impl Targets {
    fn new(partitions: u32) -> Targets {
        Targets { partitions, tables: BTreeMap::new(), buffered: 0, outboxes: Outboxes::default() }
    }

    fn push(&mut self, partition: u32, row: ByteBuf, change: RowChange) {
        if let Some((_, buffer)) = self.tables.get_mut(&partition) {
            self.buffered += row_size(&row, &change);
            buffer.push((row, change));
        }
    }

    fn settle_outbox(&mut self, arrived: &Arrived) -> Result<(), FileError> {
        for (key, rows) in self.outboxes.settle(arrived).map_err(FileError::InvalidRow)? {
            for (row, change) in rows {
                self.push(partition_of(&key, self.partitions), row, change);
            }
        }
        Ok(())
    }

    fn add(&mut self, mut rows: Rows) -> Result<(), FileError> {
        self.outboxes.take_from(&mut rows);
        for (row, change) in rows {
            let key = rows::actor_key(&row).map_err(FileError::InvalidRow)?;
            self.push(partition_of(key, self.partitions), row, change);
        }
        Ok(())
    }

    async fn write_if_full(&mut self) -> io::Result<()> {
        if self.buffered >= BUFFER_BYTES {
            self.buffered = 0;
            for (table, buffer) in self.tables.values_mut().filter(|(_, buffer)| !buffer.is_empty()) {
                table.write(std::mem::take(buffer)).await?;
            }
        }
        Ok(())
    }
}

/// Writes a table for each partition that has not formed yet, and returns their seeds.
pub(crate) async fn restore(node: &Node, keyed: &KeyedType) -> Result<BTreeMap<u32, Vec<u8>>, RestoreError> {
    check_space(&*node.disk(), keyed).await?;
    let mut targets = Targets::new(keyed.config.partitions);
    for partition in 0..targets.partitions {
        if let Some(table) = SeedTable::create(node, &keyed.replica_directory(partition)).await? {
            targets.tables.insert(partition, (table, Rows::new()));
        }
    }
    let mut seeds = BTreeMap::new();
    if targets.tables.is_empty() {
        return Ok(seeds);
    }
    let formats = read_files(node, keyed, &keyed.directory(), &mut targets).await?;
    let limit = keyed.type_limit();
    for (partition, (table, rest)) in targets.tables {
        let summary = summarise(&table, rest, &formats).await?;
        if summary.totals.bytes() > limit.bytes {
            return Err(RestoreError::TooLarge(limit));
        }
        seeds.insert(partition, codec::encode(&summary).map_err(io::Error::other)?);
    }
    Ok(seeds)
}

/// Reads a whole backup as a restore would, and writes nothing.
pub(crate) async fn check(site: &Site, backup: &Path) -> Result<(), RestoreError> {
    let entries = site.node.disk().list(backup).await?;
    for keyed in site.types() {
        if entries.iter().any(|entry| entry.name == *keyed.name) {
            read_files(&site.node, &keyed, &backup.join(&*keyed.name), &mut Targets::new(keyed.config.partitions)).await?;
        }
    }
    Ok(())
}

/// Reads the backup in a type's directory, and returns its formats.
async fn read_files(
    node: &Node,
    keyed: &KeyedType,
    directory: &Path,
    targets: &mut Targets,
) -> Result<Formats, RestoreError> {
    let mut formats = Formats::default();
    let mut partition = 0;
    let mut files = 1;
    while partition < files {
        let path = directory.join(DIRECTORY).join(partition.to_string());
        let (partitions, stored) = read_file(node, &path, partition, targets).await?;
        stored.check(keyed.types).map_err(|cause| RestoreError::OtherProgram { name: keyed.public_name.clone(), cause })?;
        formats.extend(&stored);
        files = files.max(partitions);
        partition += 1;
    }
    Ok(formats)
}

/// Returns the backup's number of partitions, and the formats of this one.
async fn read_file(node: &Node, path: &Path, partition: u32, targets: &mut Targets) -> Result<(u32, Formats), RestoreError> {
    let failed = |cause| RestoreError::File { path: path.to_owned(), cause };
    let (mut reader, partitions) = Reader::open(node.disk(), path, partition).await.map_err(failed)?;
    loop {
        match reader.next().await.map_err(failed)? {
            Record::Rows(rows) => targets.add(rows).map_err(failed)?,
            Record::Arrived(arrived) => targets.settle_outbox(&arrived).map_err(failed)?,
            Record::End(formats) => return Ok((partitions, formats)),
            Record::Start { .. } => return Err(failed(FileError::OutOfOrder)),
        }
        targets.write_if_full().await?;
    }
}

/// Writes the last rows, and counts them all.
async fn summarise(table: &SeedTable, rest: Rows, formats: &Formats) -> io::Result<Summary> {
    let table = table.write(rest).await?;
    let mut summary = Summary::default();
    let mut range = rows::all();
    loop {
        let page = table.scan(range.clone(), SCAN_LIMIT).await?;
        let Some((last, _)) = page.last_key_value() else { break };
        range.start = key_after(last);
        for (row, value) in &page {
            summary.totals.add_row(row, value).map_err(io::Error::other)?;
        }
    }
    summary.update_formats(formats);
    Ok(summary)
}

/// The volume holds the backups of all types, and their tables, whose pages are three quarters full.
async fn check_space(disk: &dyn Disk, keyed: &KeyedType) -> Result<(), RestoreError> {
    let site = keyed.site.lock().clone();
    let Some(volume) = site.disk_bytes else { return Ok(()) };
    let mut bytes = 0;
    for entry in disk.list(&site.directory).await? {
        let directory = site.directory.join(entry.name).join(DIRECTORY);
        if entry.is_dir && disk.exists(&directory).await? {
            bytes += disk.list(&directory).await?.iter().map(|file| file.len).sum::<u64>();
        }
    }
    let needed = bytes / 2 * 5;
    if needed > volume {
        return Err(RestoreError::SmallVolume { needed, volume });
    }
    Ok(())
}

/// Frees the space of a backup that is restored and replicated. One of format 1 is small, and stays, as its release promised.
pub(crate) async fn delete_restored(disk: &dyn Disk, keyed: &KeyedType) -> io::Result<()> {
    let directory = keyed.directory().join(DIRECTORY);
    if file::has_format_2(disk, &directory.join("0")).await { disk.remove(&directory).await } else { Ok(()) }
}
