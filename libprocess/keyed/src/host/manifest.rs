//! The file `manifest.json` in a type's directory: what an instance must know before its replicas have a leader.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess::{
    os::{checked_json, files::Disk},
    prelude::*,
};

use super::{Host, Overview};
use crate::{
    backup,
    formats::{FormatError, Formats},
    keyed::KeyedType,
    removed,
};

const FORMAT: u32 = 1;

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Restore {
    None,
    Begun,
    Done,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    format: u32,
    pub(super) instance: u32,
    pub(crate) partitions: u32,
    /// The partitions that exist somewhere, and so must never be formed again.
    pub(crate) formed: BTreeSet<u32>,
    pub(super) restore: Restore,
    /// Of the local replicas, so that a program that cannot read them fails at its start.
    pub(super) formats: Formats,
    /// See [`parking`](super::parking). Release 0.5.0 ignores these two.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) parked: BTreeSet<Arc<str>>,
    /// The checksums of the keys that have crashed the process, newest first. Their names would outlast an erasure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) suspects: Vec<u32>,
}

/// Why a type cannot use its directory.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ManifestError {
    #[error("manifest.json is damaged ({0}); replace the instance, or restore a backup")]
    Damaged(io::Error),
    #[error("it has format {0}, and this release reads {FORMAT}; use the release that wrote it")]
    OtherFormat(serde_json::Value),
    #[error("it belongs to instance {stored}; give instance {own} its own directory")]
    OtherInstance { stored: u32, own: u32 },
    #[error(
        "it has {stored} partitions, and this program has {own}; undo the change, or back up with the old program and restore \
         into a new deployment"
    )]
    OtherPartitions { stored: u32, own: u32 },
    #[error("it holds a backup, which only instance 0 restores, and only in a new directory; move the backup")]
    MisplacedBackup,
    #[error(
        "the type's data was deleted, and other types would take its new stored messages for old ones; give the type another \
         stored name, as with Config::new().stored_as(\"{0}-2\")"
    )]
    Deleted(Arc<str>),
    #[error(transparent)]
    Unreadable(#[from] FormatError),
    #[error(transparent)]
    Disk(#[from] io::Error),
}

fn path(directory: &Path) -> PathBuf {
    directory.join("manifest.json")
}

impl Manifest {
    pub(super) async fn open(disk: &dyn Disk, keyed: &KeyedType) -> Result<Manifest, Exit> {
        let opened = Self::read_for(disk, keyed).await;
        opened.map_err(|cause| Exit::failed(format!("cannot use {}: {cause}", keyed.directory().display())))
    }

    async fn read_for(disk: &dyn Disk, keyed: &KeyedType) -> Result<Manifest, ManifestError> {
        let directory = keyed.directory();
        if disk.exists(&removed::tombstone(&directory)).await? {
            return Err(ManifestError::Deleted(keyed.name.clone()));
        }
        disk.create_dir_all(&directory).await?;
        let has_backup = disk.exists(&directory.join(backup::DIRECTORY)).await?;
        let has_part = backup::depot::id_of_parts(disk, &directory).await?.is_some();
        let instance = keyed.site.lock().instance;
        let partitions = keyed.config.partitions;
        let stored = Self::read(disk, &directory).await?.unwrap_or_else(|| Manifest {
            format: FORMAT,
            instance,
            partitions,
            formed: BTreeSet::new(),
            restore: if has_backup && (instance == 0 || has_part) { Restore::Begun } else { Restore::None },
            formats: Formats::default(),
            parked: BTreeSet::new(),
            suspects: Vec::new(),
        });
        if stored.instance != instance {
            return Err(ManifestError::OtherInstance { stored: stored.instance, own: instance });
        }
        if stored.partitions != partitions && !stored.formed.is_empty() {
            return Err(ManifestError::OtherPartitions { stored: stored.partitions, own: partitions });
        }
        if has_backup && stored.restore == Restore::None {
            return Err(ManifestError::MisplacedBackup);
        }
        stored.formats.check(keyed.types)?;
        Ok(Manifest { partitions, ..stored })
    }

    /// `None` if no program has started the type in this directory.
    pub(crate) async fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<Manifest>, ManifestError> {
        let bytes = match disk.read(&path(directory)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };
        let damaged = |error: serde_json::Error| ManifestError::Damaged(error.into());
        checked_json::verify(&bytes).map_err(ManifestError::Damaged)?;
        let value: serde_json::Value = serde_json::from_slice(&bytes).map_err(damaged)?;
        if value["format"] != FORMAT {
            return Err(ManifestError::OtherFormat(value["format"].clone()));
        }
        serde_json::from_value(value).map_err(damaged)
    }

    pub(super) async fn save(&self, disk: &dyn Disk, keyed: &KeyedType) -> io::Result<()> {
        disk.write_atomic(&path(&keyed.directory()), checked_json::encode(self)?).await
    }
}

impl Host {
    pub(super) async fn update_manifest(&mut self, overview: &Overview, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let mut manifest = self.manifest.clone();
        manifest.formed.extend(self.peers.live().flat_map(|peer| &peer.report.formed));
        manifest.parked.clone_from(&self.keyed.parked.lock());
        // Only replicas that have caught up show that a backup was adopted, or that old reminders are gone.
        if overview.waiting_for.is_none() {
            manifest.formats.reminders.clear();
            if manifest.restore == Restore::Begun {
                manifest.restore = Restore::Done;
                self.seeds = Default::default();
            }
        }
        for partition in self.partitions.values() {
            partition.replica.read(|state| manifest.formats.extend(&state.summary.formats));
        }
        if manifest != self.manifest {
            match manifest.save(&*ctx.disk(), &self.keyed).await {
                Ok(()) => {
                    let was_restored = self.manifest.restore != manifest.restore;
                    self.manifest = manifest;
                    if was_restored {
                        backup::delete_restored(ctx.disk(), &self.keyed).await?;
                    }
                }
                // The replicas report it, and the next tick tries again.
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::ReadOnlyFilesystem
                    ) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
