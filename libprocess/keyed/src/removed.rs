//! The data of *removed* types, which are in the directory, but which the program does not start.
//!
//! Their replicas do not run. On each node, the *keeper* warns of them, reads them for backups, and deletes them on request.

mod protocol;
mod renames;
mod source;
mod survey;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use libprocess::{
    conditions::{Condition, Kind},
    os::files::{Disk, Entry},
    prelude::*,
};

use self::source::Source;
pub use self::survey::DeleteTypeError;
pub(crate) use self::{
    protocol::{Kept, Listing, Opened, ToKeeper},
    renames::{LikelyRename, types_with_data},
    survey::{Survey, delete},
};
use crate::{Site, backup, backup::Record, config::check_name, host::Manifest, protocol::POLL_INTERVAL};

pub(crate) const NAME: &str = "keyed.keeper";
/// The first check also waits for this long, in which the program starts its types.
const CHECK_INTERVAL: Duration = secs(15);
/// A partition that no backup has read for this long is closed.
const CLOSE_AFTER: Duration = mins(1);
const TOMBSTONE_EXTENSION: &str = "deleted";
/// The content of a type's tombstone once its directory is gone. A directory that exists then was written by a rollback to a
/// release that knows no tombstones, and is kept.
const FINISHED: &[u8] = b"finished";
/// Of an empty file that names a removed type whose data other instances have. So the loss of their volumes is noticed.
const NOTE_EXTENSION: &str = "elsewhere";

/// The file that marks a directory as deleted. Deleting the directory itself is not atomic.
pub(crate) fn tombstone(directory: &Path) -> PathBuf {
    directory.with_extension(TOMBSTONE_EXTENSION)
}

/// The data in a type's directory, if it has any.
async fn kept_in(disk: &dyn Disk, directory: &Path) -> io::Result<Option<Kept>> {
    Ok(match Manifest::read(disk, directory).await {
        Err(error) => Some(Kept::Unreadable(error.to_string())),
        Ok(Some(Manifest { partitions, formed, .. })) if !formed.is_empty() => Some(Kept::Replicas { partitions, formed }),
        Ok(_) if disk.exists(&directory.join(backup::DIRECTORY)).await? => Some(Kept::Backup),
        Ok(_) => None,
    })
}

#[derive(Debug)]
pub(crate) enum Message {
    Request(ToKeeper),
    Check,
    LookForPeers,
    Surveyed(Survey),
}

pub(crate) struct Keeper {
    site: Site,
    directory: PathBuf,
    /// Only one partition is open at a time, because its log is in memory.
    reading: Option<Reading>,
    /// The nodes that the last survey has asked.
    surveyed: BTreeSet<SocketAddr>,
}

/// Why a removed type cannot be read for a backup. The coordinator gets it as text.
#[derive(Debug, thiserror::Error)]
enum KeeperError {
    #[error("another backup is running")]
    OtherBackup,
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Source(#[from] source::SourceError),
}

struct Reading {
    id: u64,
    source: Source,
    last_used: Duration,
}

impl Actor for Keeper {
    type Args = Site;
    type Message = Message;

    async fn start(site: Site, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, request| Message::Request(request));
        ctx.every(CHECK_INTERVAL, "check", || Message::Check);
        ctx.every(POLL_INTERVAL, "peers", || Message::LookForPeers);
        let directory = site.config.lock().directory.clone();
        // The hosts report a failing disk.
        for entry in ctx.disk().list(&directory).await.unwrap_or_default() {
            if let Some((name, TOMBSTONE_EXTENSION)) = entry.name.rsplit_once('.') {
                site.deleted_types.lock().insert(name.to_owned());
            }
        }
        Ok(Keeper { site, directory, reading: None, surveyed: BTreeSet::new() })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let now = ctx.clock().now();
        match message {
            Message::Request(ToKeeper::List(reply)) => reply.send(self.list().await.map_err(|error| error.to_string())),
            Message::Request(ToKeeper::Open { id, name, partition, reply }) => {
                reply.send(self.open(id, &name, partition, now).await.map_err(|error| error.to_string()));
            }
            Message::Request(ToKeeper::Read { id, reply }) => {
                reply.send(self.read(id, now).await.map_err(|error| error.to_string()))
            }
            Message::Request(ToKeeper::Delete { name, caller, reply }) => {
                reply.send(self.record_deletion(&name, &caller).await.map_err(|error| error.to_string()));
                self.check(now).await;
            }
            Message::Check => {
                self.check(now).await;
                self.survey(ctx);
            }
            // After a restore, one instance may have a type's only copy, and its loss must be noticed from the start.
            Message::LookForPeers if !self.site.peer_nodes().is_subset(&self.surveyed) => self.survey(ctx),
            Message::LookForPeers => {}
            Message::Surveyed(survey) => {
                self.report_losses(&survey);
                if let Err(error) = self.update_notes(&survey).await {
                    tracing::warn!("cannot note which keyed types are removed: {error}; will retry");
                }
            }
        }
        Ok(())
    }
}

impl Keeper {
    fn survey(&mut self, ctx: &mut Context<Self>) {
        self.surveyed = self.site.peer_nodes();
        let site = self.site.clone();
        ctx.pipe_named("survey", async move { Survey::take(&site).await }, Message::Surveyed);
    }

    fn started(&self) -> BTreeSet<String> {
        self.site.types().iter().map(|keyed| keyed.name.to_string()).collect()
    }

    async fn entries(&self) -> io::Result<Vec<Entry>> {
        match self.site.node.disk().list(&self.directory).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            entries => entries,
        }
    }

    /// The names of the directories that could be those of removed types.
    async fn unused_directories(&self) -> io::Result<Vec<String>> {
        let entries = self.entries().await?;
        let started = self.started();
        let names = entries.into_iter().filter(|entry| entry.is_dir).map(|entry| entry.name);
        Ok(names.filter(|name| check_name(name).is_ok() && !started.contains(name)).collect())
    }

    async fn list(&self) -> io::Result<Listing> {
        let disk = self.site.node.disk();
        let mut removed = BTreeMap::new();
        for name in self.unused_directories().await? {
            let directory = self.directory.join(&name);
            if self.is_being_deleted(&name).await? {
                continue;
            }
            if let Some(kept) = kept_in(&*disk, &directory).await? {
                removed.insert(name, kept);
            }
        }
        for name in self.notes().await?.into_iter().filter(|name| !self.is_settled(name)) {
            removed.entry(name).or_insert(Kept::Elsewhere);
        }
        let instance = self.site.config.lock().instance;
        Ok(Listing { instance, started: self.started(), removed })
    }

    async fn check(&mut self, now: Duration) {
        self.reading.take_if(|reading| now >= reading.last_used + CLOSE_AFTER);
        if let Err(error) = self.finish_deletions().await {
            tracing::warn!("cannot delete the data of a removed keyed type: {error}; will retry");
        }
        // The hosts report a failing disk.
        let Ok(mut listing) = self.list().await else { return };
        listing.removed.retain(|_, kept| !matches!(kept, Kept::Elsewhere));
        let condition = listing.removed.keys().next().map(|name| {
            let all = Vec::from_iter(listing.removed.keys().map(String::as_str)).join(", ");
            let mut message = format!("the volume has data of keyed types that this program does not start: {all}; ");
            if let Some(renamed) = self.site.started.lock().get(name) {
                let stored = &renamed.keyed.name;
                message +=
                    &format!("{name} uses the data of {stored}, and not what it has stored before it got `stored_as`; ");
            } else {
                message += &format!("if you renamed one, start it with Config::new().stored_as(\"{name}\"); ");
            }
            message += "to delete the unused data, use `mesos keys delete-type`";
            Condition::new(Kind::TypeRemoved, message)
        });
        self.site.node.conditions().set(NAME, condition);
    }

    async fn finish_deletions(&self) -> io::Result<()> {
        let disk = self.site.node.disk();
        let deleted = self.site.deleted_types.lock().clone();
        for name in deleted {
            if self.is_being_deleted(&name).await? {
                let directory = self.directory.join(name);
                disk.remove(&directory).await?;
                disk.write_atomic(&tombstone(&directory), FINISHED.to_vec()).await?;
            }
        }
        Ok(())
    }

    async fn is_being_deleted(&self, name: &str) -> io::Result<bool> {
        match self.site.node.disk().read(&tombstone(&self.directory.join(name))).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            content => Ok(content? != FINISHED),
        }
    }

    /// Whether the type runs again, or was deleted.
    fn is_settled(&self, name: &str) -> bool {
        self.started().contains(name) || self.site.deleted_types.lock().contains(name)
    }

    async fn notes(&self) -> io::Result<BTreeSet<String>> {
        let entries = self.entries().await?;
        let notes = entries.iter().filter_map(|entry| entry.name.strip_suffix(NOTE_EXTENSION)?.strip_suffix('.'));
        Ok(notes.map(str::to_owned).collect())
    }

    async fn update_notes(&self, survey: &Survey) -> io::Result<()> {
        let disk = self.site.node.disk();
        let path = |name: &str| self.directory.join(name).with_extension(NOTE_EXTENSION);
        let noted = self.notes().await?;
        for name in noted.iter().filter(|name| self.is_settled(name)) {
            disk.remove(&path(name)).await?;
        }
        for name in survey.removed_names() {
            if check_name(name).is_ok() && !noted.contains(name) && !self.is_settled(name) {
                disk.write_atomic(&path(name), Vec::new()).await?;
            }
        }
        Ok(())
    }

    fn report_losses(&self, survey: &Survey) {
        let condition = survey.lost_name().map(|name| {
            let message = format!(
                "no volume has the data of the removed keyed type {name} any more, so backups fail; scale up again or restore a \
                 backup, or give it up with `mesos keys delete-type`"
            );
            Condition::new(Kind::TypeRemoved, message)
        });
        self.site.node.conditions().set("keyed.keeper losses", condition);
    }

    /// The tombstone stays, because the other types remember which of this one's stored messages they have had.
    async fn record_deletion(&mut self, name: &str, caller: &str) -> io::Result<()> {
        if check_name(name).is_err() || self.started().contains(name) {
            return Err(io::Error::other(format!("{name:.100?} is not a removed type")));
        }
        self.reading = None;
        tracing::info!(target: "audit", caller, name, "delete a keyed type");
        let disk = self.site.node.disk();
        disk.create_dir_all(&self.directory).await?;
        disk.write_atomic(&tombstone(&self.directory.join(name)), Vec::new()).await?;
        self.site.deleted_types.lock().insert(name.to_owned());
        self.site.unstarted_types.lock().remove(name);
        Ok(())
    }

    async fn open(&mut self, id: u64, name: &str, partition: u32, now: Duration) -> Result<Option<Opened>, KeeperError> {
        self.reading = None;
        let listing = self.list().await?;
        let Some(kept) = listing.removed.get(name) else { return Ok(None) };
        let opened = Source::open(&self.site.node, &self.directory.join(name), kept, partition).await;
        let Some((source, opened)) = opened? else { return Ok(None) };
        self.reading = Some(Reading { id, source, last_used: now });
        Ok(Some(opened))
    }

    async fn read(&mut self, id: u64, now: Duration) -> Result<Record, KeeperError> {
        let mut reading = self.reading.take_if(|reading| reading.id == id).ok_or(KeeperError::OtherBackup)?;
        let record = reading.source.next().await?;
        if !matches!(record, Record::End(_)) {
            self.reading = Some(Reading { last_used: now, ..reading });
        }
        Ok(record)
    }
}
