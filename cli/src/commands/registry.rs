//! `mesos registry`: backs up, restores and recovers the registry and all framework state.

mod directory;

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use clap::Subcommand;
use libprocess::{
    http::Request,
    os::{Durability, FileAccess},
};
use mesos_client::plan::{Action, ConsentFlags, Effect, Plan};
use mesos_master::{BackupSummary, RecoverySummary};
use serde_json::json;

use self::directory::DirectoryFlags;
use super::on;
use crate::{daemons::with_master_stopped, failure::Failure, output, remote::RemoteFlags};

const AFTER_RESTORE: &str = "note: secrets are as in the backup; repeat each `mesos secret put` and `mesos secret remove` that \
    followed it, before you start the schedulers\n\
    note: if the old work directory is lost, users cannot log in until an agent has returned; the cluster key works";

const MAX_BACKUP_BYTES: usize = 2 << 30;

#[derive(Subcommand, Debug)]
pub(crate) enum RegistryCommand {
    /// Save a consistent backup from the running leader.
    #[command(after_help = "Example:\n  mesos registry backup mesos.backup --master a,b,c")]
    Backup {
        /// The file to write. An earlier backup of this cluster is replaced, once the new one is complete.
        file: PathBuf,
        /// Replace the file even if it has other content.
        #[arg(long)]
        destroy_data: bool,
        #[command(flatten)]
        remote: RemoteFlags,
    },
    /// Restore a backup into the empty work directory of one stopped master.
    #[command(
        after_help = "Stop all masters and move their work directories away. Restore on one of them, then start them all.\n\n\
                            Example:\n  mesos registry restore mesos.backup"
    )]
    Restore {
        /// A backup, periodic or manual, or the registry file of release 0.1.0.
        file: PathBuf,
        #[command(flatten)]
        directory: DirectoryFlags,
    },
    /// Start a new group from one stopped master's work directory, when the majority is lost or all addresses changed.
    #[command(
        after_help = "Stop all masters. Recover the one whose last log entry is the highest, and move the work directories \
                            of the others away. Then start them with their new --masters.\n\n\
                            Example:\n  mesos registry recover"
    )]
    Recover {
        #[command(flatten)]
        directory: DirectoryFlags,
        /// Only show what the directory holds.
        #[arg(long = "dry_run")]
        dry_run: bool,
    },
}

pub(super) fn run(command: &RegistryCommand, as_json: bool) -> Result<(), Failure> {
    match command {
        RegistryCommand::Backup { file, destroy_data, remote } => on(remote, async |cluster| {
            let response = cluster.operate(Request::post("/master/registry/backup", &json!({}))).await?;
            let backup = match response.stream {
                Some(stream) => stream.read_all(MAX_BACKUP_BYTES).await,
                None => Ok(response.body),
            };
            let backup = backup.map_err(|why| Failure::new(format!("the download failed: {why}; run the backup again")))?;
            let summary = mesos_master::check_backup(&backup)?;
            ConsentFlags { yes: false, destroy_data: *destroy_data }.require(&Plan::from_iter(loss(file, &summary)))?;
            write_private(file, &backup)
                .map_err(|error| Failure::new(format!("cannot write {}: {error}", file.display())))?;
            report("saved", file, &summary, as_json)
        }),
        RegistryCommand::Restore { file, directory } => {
            let work_dir = &directory.for_next_start()?;
            let explain = |failure: Failure| Failure::new(format!("cannot restore {}: {}", file.display(), failure.why));
            report("restored", work_dir, &restore(file, work_dir).map_err(explain)?, as_json)?;
            eprintln!("{AFTER_RESTORE}");
            Ok(())
        }
        RegistryCommand::Recover { directory, dry_run } => {
            let work_dir = &if *dry_run { directory.for_reading()? } else { directory.for_next_start()? };
            let explain = |failure: Failure| Failure::new(format!("cannot recover {}: {}", work_dir.display(), failure.why));
            report_recovery(work_dir, &recover(work_dir, *dry_run).map_err(explain)?, as_json)
        }
    }
}

fn restore(file: &Path, work_dir: &Path) -> Result<BackupSummary, Failure> {
    let backup = read_file(file).map_err(Failure::new)?;
    with_master_stopped(work_dir, async |node| mesos_master::restore(node, work_dir, &backup).await)
}

fn recover(work_dir: &Path, dry_run: bool) -> Result<RecoverySummary, Failure> {
    // Taking the lock would create it.
    if !work_dir.is_dir() {
        return Err(Failure::new("there is no such directory; set --work_dir to that of a stopped master"));
    }
    with_master_stopped(work_dir, async |node| match dry_run {
        true => mesos_master::check_recovery(node, work_dir).await,
        false => mesos_master::recover(node, work_dir).await,
    })
}

/// What a backup would overwrite, unless that is an earlier backup of its cluster. Masters that have lost their state form
/// another cluster, whose backup must not replace the one that is needed then.
fn loss(file: &Path, new: &BackupSummary) -> Option<Effect> {
    if !fs::symlink_metadata(file).is_ok_and(|metadata| metadata.is_file() && metadata.len() > 0) {
        return None;
    }
    let content = match read_file(file).ok().and_then(|bytes| mesos_master::check_backup(&bytes).ok()) {
        Some(old) if old.cluster_id == new.cluster_id => return None,
        Some(old) => format!("a backup of the cluster {}", old.cluster_id),
        None => "not a readable backup".to_owned(),
    };
    let name = file.display().to_string();
    Some(Effect::implied(Action::DestroyData, &name, format!("overwrite {name}, which is {content}")))
}

fn read_file(file: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(file)?.take(MAX_BACKUP_BYTES as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Replaces the file atomically, with mode 0600: framework state may hold secrets.
fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
        return Err(io::Error::other("it is not a regular file; choose another name"));
    }
    libprocess::os::replace_file(path, bytes, FileAccess::Private, Durability::Synced)
}

fn report(verb: &str, path: &Path, summary: &BackupSummary, as_json: bool) -> Result<(), Failure> {
    if as_json {
        return output::json(&json!(summary));
    }
    output::line(format!("{verb} cluster {} to {} ({})", summary.cluster_id, path.display(), contents(summary)))
}

fn contents(BackupSummary { term, agents, namespaces, .. }: &BackupSummary) -> String {
    format!("term: {term}, agents: {agents}, state namespaces: {namespaces}")
}

fn report_recovery(work_dir: &Path, summary: &RecoverySummary, as_json: bool) -> Result<(), Failure> {
    if as_json {
        return output::json(&json!(summary));
    }
    let RecoverySummary { state, masters, last_entry: (term, index), old_log, .. } = summary;
    let verb = if old_log.is_some() { "recovered" } else { "found" };
    output::line(format!("{verb} cluster {} in {} ({})", state.cluster_id, work_dir.display(), contents(state)))?;
    output::line(format!("last log entry: Raft term {term}, index {index}"))?;
    output::line(format!("masters until now: {}", masters.join(",")))?;
    if let Some(old_log) = old_log {
        output::line(format!("the old log is kept in {}", old_log.display()))?;
        output::line(
            "next, start this master and any others with the new --masters; the others need empty work directories",
        )?;
    }
    Ok(())
}
