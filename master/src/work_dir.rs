//! The master's work directory: migration of a format 1 registry, restoring a backup, and recovery without a quorum.
//!
//! The state lives in `raft/`. The file `registry` holds either state to import (a format 1 registry or a backup) or a
//! marker. The marker replaces that state only once Raft has stored it, so a crash at any step repeats the import. It also
//! makes release 0.1.0 refuse the directory, where that release would otherwise start a new cluster and end all tasks.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use libprocess::os::files::Disk;
use libprocess::prelude::*;
use libprocess_raft::StateMachine;
use mesos_access::withdrawals;
use mesos_protocol::ids::{ClusterId, Term};

use crate::access::withdrawals::hold;
use crate::framework_state::owners::belongs_to_masters;
use crate::replicated::envelope::Damaged;
use crate::replicated::{Recovery, Replicated, backup_file};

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

    /// This master's copy of the record of [withdrawals](crate::access::withdrawals).
    pub(crate) fn withdrawals(&self) -> PathBuf {
        self.path.join(withdrawals::FILE)
    }

    /// Where such copies may be after a restore: here, and in the directories that were moved aside, such as `NAME.old`.
    pub(crate) async fn earlier_withdrawals(&self) -> Vec<PathBuf> {
        let mut files = vec![self.withdrawals()];
        let Some((parent, name)) = self.path.parent().zip(self.path.file_name()) else { return files };
        let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
        let name = name.to_string_lossy();
        // The master's user may not be allowed to list the parent.
        for entry in self.disk.list(parent).await.unwrap_or_default() {
            if entry.is_dir && entry.name != *name && entry.name.starts_with(&*name) {
                files.push(parent.join(entry.name).join(withdrawals::FILE));
            }
        }
        files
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

    /// Inside `raft/`, so that it leaves with the log that it is about.
    fn superseded(&self) -> PathBuf {
        self.raft().join("superseded")
    }

    /// Records that the cluster was restored or recovered without this master.
    pub(crate) async fn mark_superseded(&self, by: &str) -> io::Result<()> {
        self.disk.write_atomic(&self.superseded(), format!("{by}\n").into_bytes()).await
    }

    pub(crate) async fn refuse_if_superseded(&self) -> Result<(), Exit> {
        let file = self.superseded();
        if !self.disk.exists(&file).await? {
            return Ok(());
        }
        let by = self.disk.read(&file).await?;
        Err(Exit::failed(format!(
            "the state in {} is outdated: the cluster was restored or recovered without it, as the master {} reported; move \
             the directory away, and add this master again; only if the recovered masters are lost too, delete {} to use it",
            self.path.display(),
            String::from_utf8_lossy(&by).trim(),
            file.display()
        )))
    }

    /// The state from which a new group starts, if there is any to import.
    pub(crate) async fn seed(&self, has_peers: bool) -> Result<Option<Replicated>, Exit> {
        let unreadable = |error| Exit::failed(format!("{error}; give the master's user access, or set another --work_dir"));
        let Some(bytes) = self.read_registry().await.map_err(unreadable)? else { return Ok(None) };
        let (registry, raft) = (self.registry().display().to_string(), self.raft().display().to_string());
        if bytes == MARKER {
            if has_peers || self.has_log().await.map_err(unreadable)? {
                return Ok(None);
            }
            return Err(Exit::failed(format!(
                "the Raft log {raft} is missing; set --masters to rejoin the group, run `mesos registry restore`, or remove \
                 {registry} to begin a new cluster, without users or workloads"
            )));
        }
        let state = Replicated::from_file(&bytes).map_err(|why| {
            let remedy = match why {
                Damaged::Format(_) => "upgrade this master",
                _ if has_peers => "put back a copy, or move it away if the other masters hold the cluster's state",
                _ => "put back a copy, or move it away to begin a new cluster, without users or workloads",
            };
            Exit::failed(format!("cannot read the registry {registry}: {why}; {remedy}"))
        })?;
        if self.has_log().await.map_err(unreadable)? {
            tracing::warn!("{registry} is ignored if {raft} already holds a cluster; `mesos registry restore` replaces one");
        }
        Ok(Some(state))
    }

    /// Leaves the state for the next start to import, as that of a group which supersedes all earlier ones.
    async fn write_seed(&self, node: &Node, mut state: Replicated, mut former_masters: Vec<String>) -> Result<(), Exit> {
        let mut time = u64::try_from(node.clock().since_epoch().as_micros())?;
        if let Some(earlier) = state.recovery.take() {
            time = time.max(earlier.time + 1);
            former_masters.extend(earlier.former_masters);
            former_masters.sort();
            former_masters.dedup();
        }
        // The cluster may have issued versions, tokens and terms that this state lacks, but fewer than one per microsecond.
        state.store.skip_to(time);
        if let Some(registry) = &mut state.registry {
            // A master of the old group finds such a term implausible, and so cannot win agents back by raising its own.
            registry.term = registry.term.max(Term(time));
        }
        state.recovery = Some(Recovery { time, former_masters });
        self.disk.create_dir_all(&self.path).await?;
        Ok(self.disk.write_atomic(&self.registry(), backup_file(&state.snapshot().map_err(Exit::failed)?)).await?)
    }

    /// Renames `raft/` to the first free name `raft.old-N`, and returns that path.
    async fn move_log_aside(&self, node: &Node) -> io::Result<PathBuf> {
        let (directory, raft) = (self.path.clone(), self.raft());
        let rename = move || {
            let mut names = (1..).map(|number: u32| directory.join(format!("raft.old-{number}")));
            let kept = names.find(|name| !name.exists()).unwrap_or_default();
            let renamed = fs::rename(&raft, &kept).and_then(|()| fs::File::open(&directory)?.sync_all());
            renamed.map_err(|error| io::Error::other(format!("cannot rename {}: {error}", raft.display())))?;
            Ok(kept)
        };
        node.offload(rename).await?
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
    let summary = summarise(&state).ok_or_else(|| Exit::failed("it was taken before the first election"))?;
    Ok((state, summary))
}

fn summarise(state: &Replicated) -> Option<BackupSummary> {
    let registry = state.registry.as_ref()?;
    Some(BackupSummary {
        cluster_id: registry.cluster_id.clone(),
        term: registry.term,
        agents: registry.agents.len(),
        namespaces: state.store.namespaces().filter(|(name, ..)| !belongs_to_masters(name)).count(),
    })
}

/// Verifies the contents of a backup file.
///
/// # Errors
/// The backup is damaged or has a newer format.
pub fn check_backup(backup: &[u8]) -> Result<BackupSummary, Exit> {
    read_backup(backup).map(|(_, summary)| summary)
}

/// Whether a stopped master's work directory has state, even damaged. A master that has only waited there leaves none.
///
/// # Errors
/// The directory cannot be read.
pub async fn holds_state(node: &Node, work_dir: &Path) -> Result<bool, Exit> {
    let work_dir = WorkDir::new(node, work_dir.to_owned());
    let has_seed = work_dir.read_registry().await?.is_some_and(|bytes| bytes != MARKER);
    Ok(has_seed || !matches!(libprocess_raft::recover::<Replicated>(node, &work_dir.raft()).await, Ok(None)))
}

/// Prepares a work directory so that the next master starts from a backup, or from a registry file of release 0.1.0.
///
/// # Errors
/// The backup cannot be read, the directory already holds a master's state, or the disk fails.
pub async fn restore(node: &Node, work_dir: &Path, backup: &[u8]) -> Result<BackupSummary, Exit> {
    let (mut state, summary) = read_backup(backup)?;
    if holds_state(node, work_dir).await? {
        let work_dir = work_dir.display();
        return Err(Exit::failed(format!(
            "{work_dir} already holds a master's state; move it away, set another --work_dir, or keep that state with \
             `mesos registry recover`"
        )));
    }
    hold::begin(node, &mut state);
    WorkDir::new(node, work_dir.to_owned()).write_seed(node, state, Vec::new()).await?;
    Ok(summary)
}

/// What a stopped master's work directory holds.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct RecoverySummary {
    /// The state at the end of its log.
    #[serde(flatten)]
    pub state: BackupSummary,
    /// The members of its group, as `host:port`.
    pub masters: Vec<String>,
    /// The Raft term and index of its last log entry. The master with the highest pair is the most up to date.
    pub last_entry: (u64, u64),
    /// Where the old log is kept, once the directory has been recovered.
    pub old_log: Option<PathBuf>,
}

async fn read_log(node: &Node, source: &WorkDir) -> Result<(Replicated, RecoverySummary), Exit> {
    source.refuse_if_superseded().await?;
    let Some(recovered) = libprocess_raft::recover::<Replicated>(node, &source.raft()).await? else {
        return Err(Exit::failed(match source.read_registry().await? {
            Some(bytes) if bytes != MARKER => "it already holds the state for a new group; start the master",
            _ => "it holds no master's state; check --work_dir, try another master, or run `mesos registry restore`",
        }));
    };
    let empty = || Exit::failed("this master has never heard of a leader; try another master");
    let state = summarise(&recovered.state).ok_or_else(empty)?;
    let summary = RecoverySummary { state, masters: recovered.members, last_entry: recovered.last_entry, old_log: None };
    Ok((recovered.state, summary))
}

/// Verifies a stopped master's work directory, and reports what [`recover`] would keep.
///
/// # Errors
/// The directory is in use, holds no state, or is damaged.
pub async fn check_recovery(node: &Node, work_dir: &Path) -> Result<RecoverySummary, Exit> {
    read_log(node, &WorkDir::new(node, work_dir.to_owned())).await.map(|(_, summary)| summary)
}

/// Prepares a stopped master's work directory so that it starts a new group with all the state that it holds. The old log is
/// kept beside it. Needs the real file system.
///
/// # Errors
/// As for [`check_recovery`], or the disk fails.
pub async fn recover(node: &Node, work_dir: &Path) -> Result<RecoverySummary, Exit> {
    let target = WorkDir::new(node, work_dir.to_owned());
    let (state, mut summary) = read_log(node, &target).await?;
    // The seed is ignored while the log is in place, so a crash before the rename changes nothing.
    target.write_seed(node, state, summary.masters.clone()).await?;
    summary.old_log = Some(target.move_log_aside(node).await?);
    Ok(summary)
}
