//! Adds the types that the program no longer starts to a backup. Their data does not change, so it needs no hold.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use libprocess::prelude::*;
use libprocess_raft::table::row_size;

use super::{
    BackupError, PULL_TIMEOUT, Record,
    copying::Copied,
    depots::{Depots, File},
    flatten,
    outboxes::Marks,
};
use crate::{
    Site,
    formats::Formats,
    removed::{Kept, Opened, Survey, ToKeeper},
};

/// Why a removed type cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RemovedError {
    #[error("instance {0} still runs it; finish the update, or roll it back")]
    Running(u32),
    #[error("instances {0:?} do not answer; start them")]
    Silent(Vec<u32>),
    #[error("no instance has partition {0}; scale up again if a removed instance has it, or use `mesos keys delete-type`")]
    Lost(u32),
    #[error("instance {instance} cannot read it: {cause}")]
    Unreadable { instance: u32, cause: String },
}

/// An instance that has opened a partition.
struct Holder<'a> {
    keeper: &'a Pid<ToKeeper>,
    instance: u32,
    id: u64,
    opened: Opened,
}

pub(super) struct RemovedType<'a> {
    pub(super) site: &'a Site,
    pub(super) survey: &'a Survey,
    pub(super) depots: &'a Depots,
    pub(super) name: &'a str,
}

impl<'a> RemovedType<'a> {
    fn fail(&self, cause: RemovedError) -> BackupError {
        BackupError::Removed { name: self.name.to_owned(), cause }
    }

    pub(super) async fn copy(&self) -> Result<Vec<Copied<'a>>, BackupError> {
        if let Some(instance) = self.survey.instance_running(self.name) {
            return Err(self.fail(RemovedError::Running(instance)));
        }
        let mut count = None;
        let mut all_formed = BTreeSet::new();
        let mut unreadable = None;
        for (_, listing) in &self.survey.answers {
            match listing.removed.get(self.name) {
                Some(Kept::Replicas { partitions, formed }) => {
                    count = Some(*partitions);
                    all_formed.extend(formed);
                }
                Some(Kept::Unreadable(cause)) => {
                    unreadable = Some(RemovedError::Unreadable { instance: listing.instance, cause: cause.clone() });
                }
                Some(Kept::Backup | Kept::Elsewhere) | None => {}
            }
        }
        match (count, unreadable) {
            (Some(partitions), _) => self.copy_replicas(partitions, &all_formed).await,
            (None, Some(cause)) => Err(self.fail(cause)),
            (None, None) => self.copy_backup().await.map(|()| Vec::new()),
        }
    }

    async fn copy_replicas(&self, partitions: u32, formed: &BTreeSet<u32>) -> Result<Vec<Copied<'a>>, BackupError> {
        let mut all = Vec::new();
        for number in 0..partitions {
            let file = self.create(number, partitions).await?;
            let mut marks = Marks::default();
            let formats = match self.open(number).await {
                Ok(holder) => self.copy_records(&holder, &file, &mut marks).await?,
                Err(RemovedError::Lost(_)) if !formed.contains(&number) => Formats::default(),
                Err(cause) => return Err(self.fail(cause)),
            };
            all.push(Copied { file, marks, formats });
        }
        Ok(all)
    }

    /// The files stay as they are. Their marks mean nothing to the other types, whose messages the restore has numbered anew.
    async fn copy_backup(&self) -> Result<(), BackupError> {
        let mut number = 0;
        let mut files = 1;
        while number < files {
            let holder = self.open(number).await.map_err(|cause| self.fail(cause))?;
            if let Opened::Backup { partitions } = holder.opened {
                files = partitions;
            }
            let file = self.create(number, files).await?;
            let formats = self.copy_records(&holder, &file, &mut Marks::default()).await?;
            file.write(Record::End(formats)).await?;
            number += 1;
        }
        Ok(())
    }

    async fn create(&self, number: u32, partitions: u32) -> Result<File<'a>, BackupError> {
        let file = self.depots.file(self.name, number, None);
        file.create(partitions).await?;
        Ok(file)
    }

    /// As in an election, the newest log among those of a majority has all committed writes.
    async fn open(&self, partition: u32) -> Result<Holder<'_>, RemovedError> {
        let id = self.site.node.random().bits();
        let asks = self.survey.answers.iter().map(|(keeper, _)| {
            keeper.ask(move |reply| ToKeeper::Open { id, name: self.name.to_owned(), partition, reply }, PULL_TIMEOUT)
        });
        let mut holders = Vec::new();
        let mut failure = (!self.survey.silent.is_empty()).then(|| RemovedError::Silent(self.survey.silent.clone()));
        for ((keeper, listing), result) in self.survey.answers.iter().zip(join_all(asks).await) {
            match flatten(result) {
                Ok(Some(opened)) => holders.push(Holder { keeper, instance: listing.instance, id, opened }),
                Ok(None) => {}
                Err(cause) => failure = Some(RemovedError::Unreadable { instance: listing.instance, cause }),
            }
        }
        let count = holders.len() as u32;
        let newest = holders.into_iter().max_by_key(|holder| match holder.opened {
            Opened::Replica { last_entry, .. } => Some(last_entry),
            Opened::Backup { .. } => None,
        });
        match (newest, failure) {
            (Some(Holder { opened: Opened::Replica { members, .. }, .. }), Some(failure)) if count <= members / 2 => {
                Err(failure)
            }
            (Some(holder), _) => Ok(holder),
            (None, failure) => Err(failure.unwrap_or(RemovedError::Lost(partition))),
        }
    }

    /// Writes all records but the last, and returns the formats in that one.
    async fn copy_records(&self, holder: &Holder<'_>, file: &File<'_>, marks: &mut Marks) -> Result<Formats, BackupError> {
        let unreadable = |cause| self.fail(RemovedError::Unreadable { instance: holder.instance, cause });
        loop {
            let read = holder.keeper.ask(|reply| ToKeeper::Read { id: holder.id, reply }, PULL_TIMEOUT).await;
            let record = flatten(read).map_err(unreadable)?;
            match &record {
                Record::End(formats) => return Ok(formats.clone()),
                Record::Rows(rows) => {
                    let bytes = rows.iter().map(|(row, change)| row_size(row, change)).sum();
                    self.site.budget.tables.pace_transfer(&self.site.node, bytes).await;
                    marks.note(rows).map_err(|damage| unreadable(damage.to_string()))?;
                }
                Record::Start { .. } | Record::Arrived(_) => {}
            }
            file.write(record).await?;
        }
    }
}
