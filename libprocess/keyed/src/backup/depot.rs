//! A node's *depot* writes its part of a backup, and lets the other instances read the files that a restore has put here.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use libprocess::{os::files::Disk, prelude::*};
use parking_lot::Mutex;

use super::{
    BackupError, BackupPart, DIRECTORY, PULL_TIMEOUT, Record,
    file::{MAX_RECORD_BYTES, Writer},
    flatten,
    protocol::{FileId, Held, Pulled, Saved, Step, ToDepot},
};
use crate::{
    Site,
    config::check_name,
    protocol::{POLL_INTERVAL, ToExporter, owner_name},
    state::mail,
};

pub(crate) const NAME: &str = "keyed.depot";
/// In each part of a backup that has several, this file in each type's [`DIRECTORY`] has the backup's id.
const ID_FILE: &str = "id-1";
/// The coordinator and the other depots wait for each other for this long.
pub(super) const SILENCE_TIMEOUT: Duration = mins(2);

/// The parts that are being written, by the ids of their backups.
pub(crate) type Sessions = Mutex<BTreeMap<String, Arc<Session>>>;

#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error("it has no such backup in progress")]
    UnknownBackup,
    #[error("it has no such file")]
    UnknownFile,
    #[error(transparent)]
    Disk(#[from] io::Error),
}

pub(crate) struct Session {
    part: BackupPart,
    directory: PathBuf,
    files: Mutex<BTreeMap<FileId, Writer>>,
    last_heard: Mutex<Duration>,
    outcome: OnceLock<Result<(), String>>,
}

/// The depot takes the steps of a backup until this is dropped.
pub(super) struct OpenSession<'a> {
    site: &'a Site,
    session: Arc<Session>,
}

impl<'a> OpenSession<'a> {
    pub(super) fn new(site: &'a Site, part: &BackupPart, directory: &Path) -> OpenSession<'a> {
        let session = Arc::new(Session {
            part: part.clone(),
            directory: directory.to_owned(),
            files: Mutex::default(),
            last_heard: site.node.clock().now().into(),
            outcome: OnceLock::new(),
        });
        site.backups.lock().insert(part.backup.clone(), session.clone());
        OpenSession { site, session }
    }

    /// Waits until the coordinator on another node has ended the backup.
    pub(super) async fn outcome(&self) -> Result<(), BackupError> {
        let node = &self.site.node;
        loop {
            if let Some(outcome) = self.session.outcome.get() {
                return outcome.clone().map_err(BackupError::Reported);
            }
            if node.clock().now() >= *self.session.last_heard.lock() + SILENCE_TIMEOUT {
                return Err(BackupError::SilentPart(0));
            }
            node.sleep(POLL_INTERVAL).await;
        }
    }
}

impl Drop for OpenSession<'_> {
    fn drop(&mut self) {
        self.site.backups.lock().remove(&self.session.part.backup);
    }
}

/// `root` is a backup, or a site's directory. The name comes from another node, so it is checked.
fn files_of(root: &Path, name: &str) -> Result<PathBuf, StepError> {
    check_name(name).map_err(|_| StepError::UnknownFile)?;
    Ok(root.join(name).join(DIRECTORY))
}

/// The id of the backup in a type's directory, if that has several parts.
pub(crate) async fn id_of_parts(disk: &dyn Disk, type_directory: &Path) -> io::Result<Option<String>> {
    match disk.read(&type_directory.join(DIRECTORY).join(ID_FILE)).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => Ok(Some(String::from_utf8_lossy(&bytes?).into_owned())),
    }
}

/// The partitions whose files are in a type's directory.
pub(crate) async fn file_numbers(disk: &dyn Disk, type_directory: &Path) -> io::Result<BTreeSet<u32>> {
    match disk.list(&type_directory.join(DIRECTORY)).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        entries => Ok(entries?.iter().filter_map(|entry| entry.name.parse().ok()).collect()),
    }
}

impl Session {
    async fn take(&self, site: &Site, step: Step) -> Result<Saved, StepError> {
        let disk = site.node.disk();
        *self.last_heard.lock() = site.node.clock().now();
        match step {
            Step::Ping => {}
            Step::Begin(names) => {
                for name in names {
                    let directory = files_of(&self.directory, &name)?;
                    disk.create_dir_all(&directory).await?;
                    if self.part.count > 1 {
                        disk.write_atomic(&directory.join(ID_FILE), self.part.backup.clone().into_bytes()).await?;
                    }
                }
            }
            Step::Create { file, partitions } => {
                let path = files_of(&self.directory, &file.name)?.join(file.number.to_string());
                let writer = Writer::create(&*disk, &path, file.number, partitions).await?;
                self.files.lock().insert(file, writer);
            }
            Step::Pull { file, owner, export, is_first } => return self.pull(site, &file, owner, export, is_first).await,
            Step::Write(file, record) => self.writer(&file)?.write(&record).await?,
            Step::End(outcome) => drop(self.outcome.set(outcome)),
        }
        Ok(Saved::Part(self.part.number))
    }

    fn writer(&self, file: &FileId) -> Result<Writer, StepError> {
        self.files.lock().get(file).cloned().ok_or(StepError::UnknownFile)
    }

    async fn pull(
        &self,
        site: &Site,
        file: &FileId,
        owner: SocketAddr,
        export: u64,
        is_first: bool,
    ) -> Result<Saved, StepError> {
        let writer = self.writer(file)?;
        let owner: Pid<ToExporter> = site.node.pid(&Address::new(owner_name(&file.name, file.number), owner));
        let batch = match flatten(owner.ask(|reply| ToExporter::Pull { export, is_first, reply }, PULL_TIMEOUT).await) {
            Ok(batch) => batch,
            Err(cause) => return Ok(Saved::Pulled(Err(cause))),
        };
        site.budget.tables.pace_transfer(&site.node, batch.size()).await;
        let marks = batch.rows.iter().filter(|(row, _)| row.first() == Some(&mail::MARK)).cloned().collect();
        if !batch.rows.is_empty() {
            writer.write(&Record::Rows(batch.rows)).await?;
        }
        Ok(Saved::Pulled(Ok(Pulled { marks, is_complete: batch.is_complete })))
    }
}

async fn save(site: &Site, backup: &str, step: Step) -> Result<Saved, StepError> {
    let session = site.backups.lock().get(backup).cloned().ok_or(StepError::UnknownBackup)?;
    session.take(site, step).await
}

async fn list(site: &Site, name: &str) -> Result<Held, StepError> {
    check_name(name).map_err(|_| StepError::UnknownFile)?;
    let config = site.config.lock().clone();
    let directory = config.directory.join(name);
    let disk = site.node.disk();
    let backup = id_of_parts(&*disk, &directory).await?;
    Ok(Held { instance: config.instance, backup, numbers: file_numbers(&*disk, &directory).await? })
}

async fn read(site: &Site, name: &str, number: u32, offset: u64, length: u32) -> Result<Vec<u8>, StepError> {
    let path = files_of(&site.config.lock().directory, name)?.join(number.to_string());
    Ok(site.node.disk().read_at(&path, offset, MAX_RECORD_BYTES.min(length as usize)).await?)
}

async fn serve(site: Site, request: ToDepot) {
    let text = |error: StepError| error.to_string();
    match request {
        ToDepot::Save { backup, step, reply } => reply.send(save(&site, &backup, step).await.map_err(text)),
        ToDepot::List { name, reply } => reply.send(list(&site, &name).await.map_err(text)),
        ToDepot::Read { name, number, offset, length, reply } => {
            reply.send(read(&site, &name, number, offset, length).await.map(Into::into).map_err(text));
        }
    }
}

#[derive(Debug)]
pub(crate) enum Message {
    Request(ToDepot),
    Served,
}

pub(crate) struct Depot(Site);

impl Actor for Depot {
    type Args = Site;
    type Message = Message;

    async fn start(site: Site, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, request| Message::Request(request));
        Ok(Depot(site))
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        // A coordinator has at most one step in flight for each file, and a restoring instance one read.
        if let Message::Request(request) = message {
            ctx.pipe(serve(self.0.clone(), request), |()| Message::Served);
        }
        Ok(())
    }
}
