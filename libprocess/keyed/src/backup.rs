//! A backup has one [`file`] `TYPE/backup/N` for each partition, and is one instant of all of them.
//!
//! Each file first gets a copy of its partition, which follows the changes while the others are copied. Then all owners hold
//! their rounds, and each notes the changes that its copy still lacks. If all holds have overlapped, those complete the files.
//!
//! The files may be spread over *parts*, each of which the [`depot`] of another instance writes. The instance with part 0 is the
//! *coordinator*, which tells the depots and the owners what to do.

mod copying;
pub(crate) mod depot;
mod depots;
mod file;
mod holders;
mod outboxes;
mod protocol;
mod removed;
mod restore;

use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    pin::pin,
    time::Duration,
};

use futures_util::future::{Either, select};
use libprocess::prelude::*;

#[cfg(test)]
pub(crate) use self::protocol::ToDepot;
use self::{
    copying::{Copied, PartitionError},
    depot::OpenSession,
    depots::Depots,
    outboxes::{AllMarks, Arrived},
    removed::{RemovedError, RemovedType},
};
pub(crate) use self::{
    file::{FileError, Location, Reader, Record},
    restore::{Seeds, check, delete_restored, restore},
};
use crate::{Site, removed::Survey};

pub(crate) const DIRECTORY: &str = "backup";
const PULL_TIMEOUT: Duration = secs(40);

/// One instance's share of a backup.
#[derive(Clone)]
pub(crate) struct BackupPart {
    /// The id that all parts have.
    pub(crate) backup: String,
    pub(crate) number: u32,
    pub(crate) count: u32,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    #[error("cannot back up to {}: it is not empty; name a new directory", .0.display())]
    NotEmpty(PathBuf),
    #[error("cannot back up {0}")]
    Partition(PartitionError),
    #[error("cannot back up all partitions at one instant: {0}; try again under a lighter load")]
    NoInstant(PartitionError),
    #[error(
        "cannot back up the removed keyed type {name}: {cause}; if its data is not needed, run `mesos keys delete-type \
         STACK/{name} --destroy-data`"
    )]
    Removed { name: String, cause: RemovedError },
    #[error("the instance that writes part {0} of the backup does not answer; try again")]
    SilentPart(u32),
    #[error("cannot write the backup on {node}: {cause}")]
    Depot { node: SocketAddr, cause: String },
    /// The error of the coordinator.
    #[error("{0}")]
    Reported(String),
    #[error("cannot write the backup: {0}")]
    Disk(#[from] io::Error),
}

pub(crate) async fn write(site: &Site, part: &BackupPart, directory: &Path) -> Result<(), BackupError> {
    let disk = site.node.disk();
    disk.create_dir_all(directory).await?;
    if !disk.list(directory).await?.is_empty() {
        return Err(BackupError::NotEmpty(directory.to_owned()));
    }
    let session = OpenSession::new(site, part, directory);
    if part.number > 0 {
        return session.outcome().await;
    }
    let depots = Depots::find(site, part).await?;
    let outcome = match select(pin!(coordinate(site, &depots)), pin!(depots.keep_alive(&site.node))).await {
        Either::Left((outcome, _)) => outcome,
        Either::Right((never, _)) => match never {},
    };
    depots.end(&outcome).await;
    outcome
}

async fn coordinate(site: &Site, depots: &Depots) -> Result<(), BackupError> {
    let types = site.types();
    let mut names = Vec::from_iter(types.iter().map(|keyed| keyed.name.to_string()));
    let survey = Survey::take(site).await;
    let mut removed_names = survey.removed_names();
    removed_names.retain(|removed| names.iter().all(|name| name != removed));
    names.extend(removed_names.iter().map(|name| (*name).to_owned()));
    depots.begin(&names).await?;

    let mut files = Vec::new();
    for name in removed_names {
        files.extend(RemovedType { site, survey: &survey, depots, name }.copy().await?);
    }
    files.extend(copying::copy_one_instant(&site.node, &types, depots).await?);
    complete(&files).await
}

/// Ends each file with how far its outbox has arrived, and with its formats.
async fn complete(files: &[Copied<'_>]) -> Result<(), BackupError> {
    let mut all_marks = AllMarks::new();
    for Copied { file, marks, .. } in files {
        all_marks.entry(&file.id.name).or_default().push(marks);
    }
    for Copied { file, formats, .. } in files {
        file.write(Record::Arrived(Arrived::from_partition(&file.id.name, file.id.number, &all_marks))).await?;
        file.write(Record::End(formats.clone())).await?;
    }
    Ok(())
}

fn flatten<T>(result: Result<Result<T, String>, AskError>) -> Result<T, String> {
    result.unwrap_or_else(|cause| Err(cause.to_string()))
}
