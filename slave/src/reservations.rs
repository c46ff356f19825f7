//! The agent's dynamic reservations and persistent volumes, in `meta/resources.json`.
//!
//! They belong to the machine, so they outlive the agent's id. A volume's directory is created before the file lists the
//! volume, and moved aside after the file says that it is destroyed.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess::os::{checked_json, files::Disk};
use mesos_containerizer::host::Volumes;
use mesos_protocol::{
    ids::{AgentId, UpdateUuid},
    messages::operations::Record,
    operation::Operation,
    resources::{DiskInfo, DiskSourceKind, Resource, Resources},
};
use serde::{Deserialize, Serialize};

const FILE: &str = "meta/resources.json";
const VERSION: u64 = 1;
/// A copy, which repairs a damaged file. It is padded, so that its space suffices to destroy a volume on a full disk.
const SPARE: &str = "meta/resources.spare";
/// The last spare copy, after the file was found missing.
const RELEASED: &str = "meta/resources.released";
const SPARE_STEP: usize = 16 << 10;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Stored {
    version: u64,
    /// Dynamic reservations and persistent volumes.
    resources: Resources,
    /// Destroyed volumes whose data may still exist.
    destroyed: BTreeSet<Directory>,
    /// The id under which the operations ran.
    agent_id: Option<AgentId>,
    operations: Vec<Record>,
}

/// Where a volume's data is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Directory {
    /// Absolute, or relative to the work directory.
    path: PathBuf,
    /// The root of a MOUNT disk is emptied, not removed.
    is_mount: bool,
}

impl Directory {
    fn of(volume: &Resource) -> io::Result<Directory> {
        let invalid = || io::Error::other(format!("{volume} is not a valid persistent volume"));
        let (disk, role) = volume.disk().zip(volume.reserved_for()).ok_or_else(invalid)?;
        let id = disk.persistence.as_ref().map(|persistence| persistence.id.as_str());
        let id = id.filter(|id| !matches!(*id, "" | "." | "..") && !id.contains('/')).ok_or_else(invalid)?;
        let mut path = PathBuf::from(disk.source.as_ref().and_then(|source| source.root.as_deref()).unwrap_or_default());
        let is_mount = disk.source.as_ref().is_some_and(|source| source.kind == DiskSourceKind::Mount);
        if !is_mount {
            // As in Mesos, so that a nested role's directory is not inside a volume of its parent.
            path.extend(["volumes/roles", &role.as_str().replace('/', " "), id]);
        }
        Ok(Directory { path, is_mount })
    }
}

#[derive(Clone)]
pub(crate) struct Reservations {
    disk: Arc<dyn Disk>,
    volumes: Arc<dyn Volumes>,
    work_dir: PathBuf,
    total: Resources,
    stored: Stored,
}

impl std::fmt::Debug for Reservations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Reservations({})", self.stored.resources)
    }
}

pub(crate) fn is_checkpointed(resource: &Resource) -> bool {
    resource.is_dynamically_reserved() || resource.is_persistent_volume()
}

/// The part of `--resources` that a reservation or volume was made from.
fn origin(resource: &Resource) -> Option<Resource> {
    let mut origin = resource.clone().without_disk();
    while origin.is_dynamically_reserved() {
        origin = origin.pop_reservation().ok()?;
    }
    match resource.disk().and_then(|disk| disk.source.clone()) {
        Some(source) => origin.with_disk(DiskInfo::from_source(source)).ok(),
        None => Some(origin),
    }
}

fn newer_version(bytes: &[u8]) -> Option<u64> {
    let json: serde_json::Value = serde_json::from_slice(bytes).ok()?;
    json["version"].as_u64().filter(|version| *version > VERSION)
}

fn decode(bytes: &[u8]) -> Result<Stored, String> {
    checked_json::verify(bytes).map_err(|error| error.to_string())?;
    match newer_version(bytes) {
        Some(version) => Err(format!("its version {version} needs a newer agent")),
        None => serde_json::from_slice(bytes).map_err(|error| error.to_string()),
    }
}

impl Reservations {
    /// Applies the stored reservations and volumes to the configured resources.
    pub(crate) async fn load(
        disk: Arc<dyn Disk>,
        volumes: Arc<dyn Volumes>,
        work_dir: &Path,
        mut total: Resources,
    ) -> Result<Reservations, String> {
        let path = work_dir.join(FILE);
        let unusable = |why: String| {
            let path = path.display();
            format!(
                "cannot recover {path}: {why}. Removing the file releases all reservations, and keeps the volumes' data, \
                 which you must copy into new volumes. It is in volumes/roles of the work directory or of a PATH disk, or in the \
                 root of a MOUNT disk"
            )
        };
        let stored = match disk.read(&path).await {
            Ok(bytes) => match decode(&bytes) {
                Ok(stored) => stored,
                Err(why) => {
                    let spare = disk.read(&work_dir.join(SPARE)).await.unwrap_or_default();
                    // An intact file of a newer agent is no damage.
                    let is_newer = checked_json::verify(&bytes).is_ok() && newer_version(&bytes).is_some();
                    let (Ok(stored), false) = (decode(&spare), is_newer) else { return Err(unusable(why)) };
                    tracing::warn!("repairing {} from its copy: {why}", path.display());
                    disk.write_atomic(&path, spare.trim_ascii_end().to_vec()).await.map_err(|error| error.to_string())?;
                    stored
                }
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // Removing the file is the way to release everything, but it may also have been lost.
                if let Ok(spare) = disk.read(&work_dir.join(SPARE)).await {
                    let kept = work_dir.join(RELEASED);
                    disk.write_atomic(&kept, spare.trim_ascii_end().to_vec()).await.map_err(|error| error.to_string())?;
                    tracing::warn!(
                        "{} is missing, so all reservations are released; to undo that, stop the agent and move {} there",
                        path.display(),
                        kept.display()
                    );
                }
                Stored { version: VERSION, ..Stored::default() }
            }
            Err(error) => return Err(error.to_string()),
        };
        for resource in &stored.resources {
            if origin(resource).is_none_or(|origin| total.subtract(&origin.into()).is_err()) {
                return Err(unusable(format!("{resource} no longer fits; restore the previous --resources")));
            }
        }
        total.add(&stored.resources);
        let reservations = Reservations { disk, volumes, work_dir: work_dir.to_owned(), total, stored };
        reservations.renew_spare().await;
        Ok(reservations)
    }

    pub(crate) fn total(&self) -> &Resources {
        &self.total
    }

    pub(crate) fn operations(&self) -> &[Record] {
        &self.stored.operations
    }

    /// Forgets the operations of a previous agent id.
    pub(crate) fn set_agent_id(&mut self, id: &AgentId) {
        if self.stored.agent_id.replace(id.clone()).as_ref() != Some(id) {
            self.stored.operations.clear();
        }
    }

    /// Applies an operation durably, or records why it failed.
    pub(crate) async fn apply(&mut self, mut record: Record) {
        let mut next = self.clone();
        next.stored.operations.push(record.clone());
        match next.convert(&record.operation).await {
            Ok(()) => *self = next,
            Err(error) => {
                tracing::warn!(operation = record.operation.name(), %error, "an operation failed");
                record.error = Some(error.to_string());
                self.stored.operations.push(record);
            }
        }
    }

    async fn convert(&mut self, operation: &Operation) -> io::Result<()> {
        self.total.apply(operation).map_err(io::Error::other)?;
        self.stored.resources = self.total.filter(is_checkpointed);
        if let Operation::Create { volumes } = operation {
            for volume in volumes {
                let directory = Directory::of(volume)?;
                self.purge(&directory).await?;
                self.disk.create_dir_all(&self.work_dir.join(&directory.path)).await?;
                self.volumes.create(directory.path).await.map_err(io::Error::other)?;
            }
        } else if let Operation::Destroy { volumes } = operation {
            for volume in volumes {
                self.stored.destroyed.insert(Directory::of(volume)?);
            }
            self.disk.remove(&self.work_dir.join(SPARE)).await?;
        }
        self.save().await
    }

    /// Removes the data of destroyed volumes, and forgets acknowledged operations. Failures leave work for the next call.
    pub(crate) async fn clean_up(&mut self, acknowledged: &BTreeSet<UpdateUuid>) {
        let before = (self.stored.destroyed.len(), self.stored.operations.len());
        self.stored.operations.retain(|record| !acknowledged.contains(&record.uuid));
        for directory in self.stored.destroyed.clone() {
            if let Err(error) = self.purge(&directory).await {
                tracing::error!(%error, "cannot remove a destroyed volume; retrying after the next operation");
            }
        }
        if before != (self.stored.destroyed.len(), self.stored.operations.len())
            && let Err(error) = self.save().await
        {
            tracing::warn!(%error, "cannot checkpoint acknowledged operations");
        }
    }

    async fn purge(&mut self, directory: &Directory) -> io::Result<()> {
        if !self.stored.destroyed.contains(directory) {
            return Ok(());
        }
        let is_removed = self.volumes.destroy(directory.path.clone(), directory.is_mount);
        if !is_removed.await.map_err(io::Error::other)? {
            self.delete(directory).await?;
        }
        self.stored.destroyed.remove(directory);
        Ok(())
    }

    async fn delete(&self, directory: &Directory) -> io::Result<()> {
        let path = self.work_dir.join(&directory.path);
        if directory.is_mount {
            for entry in self.disk.list(&path).await? {
                self.disk.remove(&path.join(&entry.name)).await?;
            }
            Ok(())
        } else {
            self.disk.remove(&path).await
        }
    }

    async fn save(&self) -> io::Result<()> {
        self.disk.create_dir_all(&self.work_dir.join("meta")).await?;
        self.disk.write_atomic(&self.work_dir.join(FILE), checked_json::encode(&self.stored)?).await?;
        self.renew_spare().await;
        Ok(())
    }

    async fn renew_spare(&self) {
        let path = self.work_dir.join(SPARE);
        if !self.stored.resources.is_empty()
            && let Ok(mut bytes) = checked_json::encode(&self.stored)
        {
            bytes.resize((2 * bytes.len()).next_multiple_of(SPARE_STEP), b' ');
            // On a full disk, an identical copy must not be given up.
            let is_current = self.disk.read(&path).await.is_ok_and(|old| old == bytes);
            if is_current || self.disk.write_atomic(&path, bytes).await.is_ok() {
                return;
            }
        }
        if let Err(error) = self.disk.remove(&path).await {
            tracing::warn!(%error, "cannot remove an outdated copy of the reservations");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = include_str!("../fixtures/resources-v1.json");

    #[test]
    fn version_1_opens_whole() {
        let stored = decode(V1.as_bytes()).unwrap();
        assert_eq!(serde_json::to_string(&stored).unwrap(), V1);
        assert_eq!((stored.resources.persistent_volumes().len(), stored.operations.len()), (2, 1));
        let origins: Resources = stored.resources.iter().filter_map(origin).collect();
        assert_eq!(origins, "cpus:1;mem:64;disk:45;ports:[31000-31000,31002-31005]".parse().unwrap());
    }

    #[test]
    fn newer_and_truncated_files_are_refused() {
        assert!(decode(br#"{"version":2}"#).unwrap_err().contains("newer agent"));
        assert!(decode(&V1.as_bytes()[..V1.len() - 1]).is_err());
    }
}
