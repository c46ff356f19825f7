//! The actor `backups`: writes periodic backups while this master leads, and deletes the oldest.
//!
//! The files are the schedule: a backup is due once the newest is an interval old, so restarts neither skip nor add any. Only
//! files of this cluster count, so that a new cluster in the same directory deletes none of the old one's.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use libprocess::prelude::*;
use libprocess_raft::StateMachine;
use mesos_protocol::ids::ClusterId;

use crate::replicated::{Replica, Replicated, backup_file};

/// The pause before a leader's first backup, and after a failed one.
const PAUSE: Duration = mins(1);
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
const FAILURES: &str = "registrar/backup_failures";
const DUE: &str = "backup";

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) directory: PathBuf,
    pub(crate) in_work_dir: bool,
    pub(crate) interval: Duration,
    pub(crate) count: usize,
}

impl Settings {
    /// Refuses a `--registry_backup_dir` that cannot be created.
    pub(crate) async fn prepare(&self, node: &Node) -> Result<(), Exit> {
        if self.in_work_dir {
            return Ok(());
        }
        let created = node.disk().create_dir_all(&self.directory).await;
        created.map_err(|error| Exit::failed(format!("{error}; set --registry_backup_dir to a writable directory")))
    }
}

#[derive(Debug)]
pub(crate) enum Message {
    Due,
    /// The time until the next backup is due.
    Finished(Result<Duration, String>),
}

pub(crate) struct Backups {
    settings: Settings,
    replica: Replica,
    last_error: Option<String>,
}

impl Actor for Backups {
    type Args = (Settings, Replica);
    type Message = Message;

    async fn start((settings, replica): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.node().metrics().counter(FAILURES);
        ctx.after(settings.interval.min(PAUSE), DUE, Message::Due);
        Ok(Backups { settings, replica, last_error: None })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Due => {
                let backup = back_up_if_due(ctx.node(), self.settings.clone(), self.replica.clone());
                ctx.pipe(backup, |outcome| Message::Finished(outcome.map_err(|error| error.to_string())));
            }
            Message::Finished(Ok(pause)) => {
                self.last_error = None;
                ctx.after(pause, DUE, Message::Due);
            }
            Message::Finished(Err(error)) => {
                tracing::warn!("the periodic backup failed: {error}; check --registry_backup_dir and its free space");
                ctx.node().metrics().counter(FAILURES).increment();
                self.last_error = Some(error);
                ctx.after(self.settings.interval.min(PAUSE), DUE, Message::Due);
            }
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({
            "directory": self.settings.directory.to_string_lossy(),
            "last_error": self.last_error,
        }))
    }
}

/// Returns the time until the next backup is due.
async fn back_up_if_due(node: Node, settings: Settings, replica: Replica) -> io::Result<Duration> {
    let Settings { directory, interval, count, .. } = settings;
    let cluster_id = replica.read(|state| Some(state.registry.as_ref()?.cluster_id.clone()));
    let cluster_id = cluster_id.ok_or_else(|| io::Error::other("the registry is not loaded"))?;
    let disk = node.disk();
    disk.create_dir_all(&directory).await?;

    // Oldest first, because the listing is sorted by name.
    let mut existing = Vec::new();
    for file in disk.list(&directory).await?.into_iter().filter(|file| !file.is_dir) {
        if let Some(time) = time_of(&cluster_id, &file.name) {
            existing.push((time, file.name));
        } else if file.name.strip_suffix(".tmp").is_some_and(|name| time_of(&cluster_id, name).is_some()) {
            // A crash left it.
            disk.remove(&directory.join(&file.name)).await?;
        }
    }
    let now = Duration::from_secs(node.clock().since_epoch().as_secs());
    // A file from the future, written while the clock was wrong, must not stop the backups.
    let age = existing.iter().filter_map(|(time, _)| now.checked_sub(*time)).min();
    if let Some(age) = age.filter(|age| *age < interval) {
        return Ok(interval - age);
    }

    let encode = move || replica.read(Replicated::snapshot).map(|snapshot| backup_file(&snapshot));
    let backup = node.offload(encode).await?.map_err(io::Error::other)?;
    let path = directory.join(file_name(&cluster_id, now)?);
    disk.write_atomic(&path, backup).await?;
    tracing::debug!("wrote the backup {}", path.display());
    let surplus = (existing.len() + 1).saturating_sub(count);
    for (_, name) in &existing[..surplus] {
        disk.remove(&directory.join(name)).await?;
    }
    Ok(interval)
}

fn file_name(cluster_id: &ClusterId, since_epoch: Duration) -> io::Result<String> {
    let time = Timestamp::UNIX_EPOCH.checked_add(since_epoch).map_err(io::Error::other)?;
    Ok(format!("{cluster_id}-{}.backup", time.strftime(TIME_FORMAT)))
}

/// When a periodic backup of this cluster was written. `None` for any other file.
fn time_of(cluster_id: &ClusterId, name: &str) -> Option<Duration> {
    let text = name.strip_prefix(&format!("{cluster_id}-"))?.strip_suffix(".backup")?;
    let time = Offset::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, text).ok()?).ok()?;
    u64::try_from(time.as_second()).ok().map(Duration::from_secs)
}
