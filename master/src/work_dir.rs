//! The master's work directory: migration of a format 1 registry, and restoring a backup.
//!
//! The state lives in `raft/`. The file `registry` holds either state to import (a format 1 registry or a backup) or a
//! marker. The marker replaces that state only once Raft has stored it, so a crash at any step repeats the import. It also
//! makes release 0.1.0 refuse the directory, where that release would otherwise start a new cluster and end all tasks.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use libprocess::os::files::Disk;
use libprocess::prelude::*;
use libprocess_raft::StateMachine;
use mesos_protocol::ids::{ClusterId, Term};

use crate::replicated::envelope::Damaged;
use crate::replicated::{Replicated, backup_file};

const MARKER: &[u8] = b"The registry is in the directory raft. Use `mesos registry backup` to copy it.\n";

#[derive(Clone)]
pub(crate) struct WorkDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl WorkDir {
    pub(crate) fn new(node: &Node, path: PathBuf) -> WorkDir {
        WorkDir { disk: node.disk(), path }
    }

    pub(crate) fn raft(&self) -> PathBuf {
        self.path.join("raft")
    }

    fn registry(&self) -> PathBuf {
        self.path.join("registry")
    }

    async fn read_registry(&self) -> io::Result<Option<Vec<u8>>> {
        match self.disk.read(&self.registry()).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    async fn has_log(&self) -> io::Result<bool> {
        Ok(self.disk.exists(&self.raft()).await? && !self.disk.list(&self.raft()).await?.is_empty())
    }

    /// The snapshot from which a new group starts, if there is state to import.
    pub(crate) async fn seed(&self, has_peers: bool) -> Result<Option<Vec<u8>>, Exit> {
        let unreadable = |error| Exit::failed(format!("{error}; give the master's user access, or set another --work_dir"));
        let Some(bytes) = self.read_registry().await.map_err(unreadable)? else { return Ok(None) };
        let (registry, raft) = (self.registry().display().to_string(), self.raft().display().to_string());
        if bytes == MARKER {
            if has_peers || self.has_log().await.map_err(unreadable)? {
                return Ok(None);
            }
            return Err(Exit::failed(format!(
                "the Raft log {raft} is missing; set --masters to rejoin the group, run `mesos registry restore`, or remove \
                 {registry} to begin a new cluster, which ends all tasks"
            )));
        }
        let state = Replicated::from_file(&bytes).map_err(|why| {
            let remedy = match why {
                Damaged::Format(_) => "upgrade this master",
                _ => "put back a copy, or move it away to begin a new cluster, which ends all tasks",
            };
            Exit::failed(format!("cannot read the registry {registry}: {why}; {remedy}"))
        })?;
        if self.has_log().await.map_err(unreadable)? {
            tracing::warn!("{registry} is ignored if {raft} already holds a cluster; `mesos registry restore` replaces one");
        }
        state.snapshot().map(Some).map_err(Exit::failed)
    }

    /// Writes the marker, keeping a copy of the imported file. Raft must have stored the group by now.
    pub(crate) async fn finish_import(&self) -> io::Result<()> {
        match self.read_registry().await? {
            Some(bytes) if bytes == MARKER => return Ok(()),
            Some(bytes) => self.disk.write_atomic(&self.path.join("registry.imported"), bytes).await?,
            None => {}
        }
        self.disk.write_atomic(&self.registry(), MARKER.to_vec()).await
    }
}

/// What a backup holds.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct BackupSummary {
    /// The cluster that it was taken from.
    pub cluster_id: ClusterId,
    /// The leader's term at that time.
    pub term: Term,
    /// Number of admitted agents.
    pub agents: usize,
    /// Number of framework state namespaces.
    pub namespaces: usize,
}

fn read_backup(backup: &[u8]) -> Result<(Replicated, BackupSummary), Exit> {
    if backup == MARKER {
        return Err(Exit::failed("it holds no state; take a backup with `mesos registry backup`"));
    }
    let state = Replicated::from_file(backup).map_err(Exit::failed)?;
    let registry = state.registry.as_ref().ok_or_else(|| Exit::failed("it was taken before the first election"))?;
    let summary = BackupSummary {
        cluster_id: registry.cluster_id.clone(),
        term: registry.term,
        agents: registry.agents.len(),
        namespaces: state.store.namespaces().count(),
    };
    Ok((state, summary))
}

/// Verifies the contents of a backup file.
///
/// # Errors
/// The backup is damaged or has a newer format.
pub fn check_backup(backup: &[u8]) -> Result<BackupSummary, Exit> {
    read_backup(backup).map(|(_, summary)| summary)
}

/// Prepares a work directory so that the next master starts from a backup, or from a registry file of release 0.1.0.
///
/// # Errors
/// The backup cannot be read, the directory already holds a master's state, or the disk fails.
pub async fn restore(node: &Node, work_dir: &Path, backup: &[u8]) -> Result<BackupSummary, Exit> {
    let (mut state, summary) = read_backup(backup)?;
    let target = WorkDir::new(node, work_dir.to_owned());
    if target.has_log().await? || target.read_registry().await?.is_some_and(|bytes| bytes != MARKER) {
        let work_dir = work_dir.display();
        return Err(Exit::failed(format!(
            "{work_dir} already holds a master's state; move it away, or set another --work_dir"
        )));
    }
    // The cluster issued versions and tokens after the backup, but fewer than one per microsecond.
    state.store.skip_to(u64::try_from(node.clock().since_epoch().as_micros())?);
    target.disk.create_dir_all(work_dir).await?;
    target.disk.write_atomic(&target.registry(), backup_file(&state.snapshot().map_err(Exit::failed)?)).await?;
    Ok(summary)
}
