//! Turns the backup in a type's directory into the first states of its partitions, whose number may differ.
//!
//! If the backup has several parts, each instance restores the partitions that it will lead, and reads the files that it lacks from
//! the others.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess::{codec, os::files::Disk};
use libprocess_raft::table::{RowChange, Rows, ScanLimit, SeedTable, key_after, row_size};
use serde_bytes::ByteBuf;

use super::{
    DIRECTORY,
    depot::{file_numbers, id_of_parts},
    file::{self, FileError, Location, Reader, Record},
    holders::Holders,
    outboxes::Outbox,
};
use crate::{
    Site,
    formats::{Format, FormatError, Formats},
    host::nearest_instance,
    keyed::KeyedType,
    protocol::partition_of,
    removed::LikelyRename,
    state::{
        Summary, rows,
        stream::{self, Catalog},
    },
};

const BUFFER_BYTES: usize = 8 << 20;
const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 8192, bytes: 1 << 20 };

#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreError {
    #[error("cannot restore {}: {cause}", path.display())]
    File { path: PathBuf, cause: FileError },
    /// The cause says what to change in the program.
    #[error("cannot restore the keyed type {name}: {cause}")]
    OtherProgram { name: Arc<str>, cause: FormatError },
    #[error(
        "cannot restore the backup: instance 0 needs a volume of {} MiB for it, and has {}; raise the service's volume (without \
         Mesos, disk_bytes)",
        needed.div_ceil(1 << 20),
        volume >> 20
    )]
    SmallVolume { needed: u64, volume: u64 },
    #[error("cannot restore the backup: {0}")]
    Rename(#[from] LikelyRename),
    #[error("cannot restore the backup: {0}")]
    Disk(#[from] io::Error),
}

/// The partitions that have not formed yet, with the rows that wait to be written to each.
struct Targets {
    partitions: u32,
    tables: BTreeMap<u32, (SeedTable, Rows)>,
    buffered: usize,
    /// The outboxes of the earlier files have the serials up to this.
    last_serial: u64,
    /// Of all files that were read.
    catalog: Catalog,
}

impl Targets {
    fn new(partitions: u32) -> Targets {
        Targets { partitions, tables: BTreeMap::new(), buffered: 0, last_serial: 0, catalog: Catalog::default() }
    }

    fn push(&mut self, partition: u32, row: ByteBuf, change: RowChange) {
        if let Some((_, buffer)) = self.tables.get_mut(&partition) {
            self.buffered += row_size(&row, &change);
            buffer.push((row, change));
        }
    }

    fn add_messages(&mut self, rows: Rows, outbox: &Outbox) -> Result<(), FileError> {
        for (key, rows) in outbox.settle(rows, self.last_serial).map_err(FileError::InvalidRow)? {
            for (row, change) in rows {
                self.push(partition_of(&key, self.partitions), row, change);
            }
        }
        Ok(())
    }

    fn add(&mut self, mut rows: Rows, outbox: &mut Outbox) -> Result<(), FileError> {
        outbox.take_from(&mut rows).map_err(FileError::InvalidRow)?;
        for (row, change) in rows {
            if row.first() == Some(&stream::CATALOG) {
                self.catalog.merge_restored(stream::decode(change.bytes()).map_err(FileError::InvalidRow)?);
                continue;
            }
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

/// The first states of the partitions that this instance restores.
#[derive(Default)]
pub(crate) struct Seeds {
    pub(crate) by_partition: BTreeMap<u32, Vec<u8>>,
    /// If the backup has several parts, the number of instances that share the work. Otherwise instance 0 does all of it.
    pub(crate) instances: Option<u32>,
}

/// The files of one type.
struct Files {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    /// Those in `directory`.
    local: BTreeSet<u32>,
    /// Set if the backup has several parts.
    others: Option<Arc<Holders>>,
}

impl Files {
    async fn open(site: &Site, name: &str, type_directory: &Path) -> io::Result<Files> {
        let disk = site.node.disk();
        let others = id_of_parts(&*disk, type_directory).await?.map(|id| Arc::new(Holders::new(site, name, id)));
        let local = file_numbers(&*disk, type_directory).await?;
        Ok(Files { disk, directory: type_directory.join(DIRECTORY), local, others })
    }

    fn fail(&self, number: u32, cause: FileError) -> RestoreError {
        RestoreError::File { path: self.directory.join(number.to_string()), cause }
    }

    /// Also returns the backup's number of partitions.
    async fn reader(&self, number: u32) -> Result<(Reader, u32), RestoreError> {
        let location = match &self.others {
            Some(others) if !self.local.contains(&number) => Location::Remote(others.clone(), number),
            _ => Location::Local(self.disk.clone(), self.directory.join(number.to_string())),
        };
        Reader::open(location, number).await.map_err(|cause| self.fail(number, cause))
    }

    async fn count(&self) -> Result<u32, RestoreError> {
        Ok(self.reader(self.local.first().copied().unwrap_or(0)).await?.1)
    }

    /// Returns the file's formats, which the program can read.
    async fn read(&self, number: u32, keyed: &KeyedType, targets: &mut Targets) -> Result<Formats, RestoreError> {
        let failed = |cause| self.fail(number, cause);
        let (mut reader, _) = self.reader(number).await?;
        let mut outbox = Outbox::default();
        let mut first_message = reader.position();
        let formats = loop {
            if outbox.span() == 0 {
                first_message = reader.position();
            }
            match reader.next().await.map_err(failed)? {
                Record::Rows(rows) => targets.add(rows, &mut outbox).map_err(failed)?,
                Record::Arrived(arrived) => outbox.arrived = arrived,
                Record::End(formats) => break formats,
                Record::Start { .. } => return Err(failed(FileError::OutOfOrder)),
            }
            targets.write_if_full().await?;
        };
        formats.check(keyed.types).map_err(|cause| RestoreError::OtherProgram { name: keyed.public_name.clone(), cause })?;
        if outbox.span() > 0 {
            reader.seek(first_message);
            while let Record::Rows(rows) = reader.next().await.map_err(failed)? {
                targets.add_messages(rows, &outbox).map_err(failed)?;
                targets.write_if_full().await?;
            }
            targets.last_serial += outbox.span();
        }
        Ok(formats)
    }
}

/// Writes a table for each partition that this instance restores, unless it has `formed` or holds a group here.
pub(crate) async fn restore(site: &Site, keyed: &KeyedType, formed: &BTreeSet<u32>) -> Result<Seeds, RestoreError> {
    let files = Files::open(site, &keyed.name, &keyed.directory()).await?;
    let config = keyed.site.lock().clone();
    let mut seeds = Seeds::default();
    match files.others {
        Some(_) => seeds.instances = Some(config.instances),
        None => check_space(&*files.disk, keyed).await?,
    }
    let mut targets = Targets::new(keyed.config.partitions);
    for partition in (0..targets.partitions).filter(|partition| !formed.contains(partition)) {
        if nearest_instance(partition, targets.partitions, seeds.instances.unwrap_or(1)) == config.instance
            && let Some(table) = SeedTable::create(&site.node, &keyed.replica_directory(partition)).await?
        {
            targets.tables.insert(partition, (table, Rows::new()));
        }
    }
    if targets.tables.is_empty() {
        return Ok(seeds);
    }
    let count = files.count().await?;
    let mut formats = Formats::default();
    for number in 0..count {
        if targets.tables.keys().any(|partition| share_keys((number, count), (*partition, targets.partitions))) {
            formats.extend(&files.read(number, keyed, &mut targets).await?);
        }
    }
    // Even if the backup has no stream, the deployment that it is from may have had some later.
    if let Some(item) = keyed.types.item {
        targets.catalog.min_number = targets.catalog.min_number.max(site.node.clock().since_epoch().as_micros() as u64);
        for (_, rest) in targets.tables.values_mut() {
            rest.push((stream::catalog_row().into(), rows::encode(&targets.catalog)));
        }
        if formats.newest_item().is_none() {
            formats.events.insert(Format::of_items(item));
        }
    }
    // A partition may start above its limit, as stored messages or another number of partitions can make it. It then refuses new data.
    for (partition, (table, rest)) in targets.tables {
        let summary = summarise(&table, rest, &formats).await?;
        seeds.by_partition.insert(partition, codec::encode(&summary).map_err(io::Error::other)?);
    }
    Ok(seeds)
}

/// Whether two partitions, each out of its own count, can have the same key. [`partition_of`] cuts the hashes into equal ranges.
fn share_keys((first, first_count): (u32, u32), (second, second_count): (u32, u32)) -> bool {
    let starts_before_end = |start: u32, start_count: u32, other: u32, other_count: u32| {
        u64::from(start) * u64::from(other_count) < (u64::from(other) + 1) * u64::from(start_count)
    };
    starts_before_end(first, first_count, second, second_count)
        && starts_before_end(second, second_count, first, first_count)
}

/// Reads a backup, or one part of it, as a restore would, and writes nothing.
pub(crate) async fn check(site: &Site, backup: &Path) -> Result<(), RestoreError> {
    let entries = site.node.disk().list(backup).await?;
    let types = site.types();
    let mut removed = BTreeSet::from_iter(entries.iter().filter(|entry| entry.is_dir).map(|entry| entry.name.clone()));
    removed.retain(|name| types.iter().all(|keyed| *name != *keyed.name));
    for keyed in types {
        if entries.iter().all(|entry| entry.name != *keyed.name) {
            keyed.check_is_unrelated_to(&removed)?;
            continue;
        }
        let files = Files::open(site, &keyed.name, &backup.join(&*keyed.name)).await?;
        let numbers = if files.others.is_some() { files.local.clone() } else { (0..files.count().await?).collect() };
        for number in numbers {
            files.read(number, &keyed, &mut Targets::new(keyed.config.partitions)).await?;
        }
    }
    Ok(())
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
pub(crate) async fn delete_restored(disk: Arc<dyn Disk>, keyed: &KeyedType) -> io::Result<()> {
    let directory = keyed.directory().join(DIRECTORY);
    if file::has_format_1(&Location::Local(disk.clone(), directory.join("0"))).await {
        return Ok(());
    }
    disk.remove(&directory).await
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn partitions_of_one_key_share_keys(key in ".{0,8}", first in 1..=256_u32, second in 1..=256_u32) {
            prop_assert!(share_keys((partition_of(&key, first), first), (partition_of(&key, second), second)));
            prop_assert_eq!((0..first).filter(|other| share_keys((0, first), (*other, first))).count(), 1);
        }
    }
}
