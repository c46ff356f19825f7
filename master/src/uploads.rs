//! The actor `uploads`, on every master: stores the files that users upload, and serves them to agents.
//!
//! ```text
//!  client ── begin, append, commit ──▶ leader ◀── Download ── agents
//!                                       │  ▲
//!                                  Copy ▼  │ Read
//!                                   other masters
//! ```
//!
//! The log lists a file only after a majority of the masters has it on disk. The bytes never enter the log.

mod api;
pub(crate) mod catalogue;
mod directory;
mod expiry;
mod references;
mod replication;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use libprocess::conditions::{Condition, Kind};
use libprocess::http::{Request, Response};
use libprocess::prelude::*;
use mesos_access::Approver;
use mesos_access::shares::{Slot, Slots};
use mesos_protocol::uploads::{Download, DownloadError, FileId};
use mesos_protocol::values::Blob;
use serde_json::json;

use crate::http::redirect;
use crate::master_actor;
use crate::replicated::Replica;
use directory::Directory;
pub(crate) use replication::PeerRequest;
use replication::Repair;

/// Requests in progress of each kind. Each holds at most one chunk.
const MAX_RUNNING: usize = 64;
const MAINTENANCE_INTERVAL: Duration = secs(10);
const MASTER_ACTOR_TIMEOUT: Duration = secs(5);
const EXPIRY: &str = "expiry";
const REPAIR: &str = "repair";
const NO_DIRECTORY: &str = "the master has no directory for uploads; start it with --work_dir";

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) directory: PathBuf,
    /// In bytes, for all roles together.
    pub(crate) limit: u64,
    pub(crate) retention: Duration,
}

/// What the requests in progress share.
struct Store {
    node: Node,
    replica: Replica,
    settings: Settings,
    directory: Directory,
    /// Held from the decision to edit the catalogue until the edit is applied, so that no file is acknowledged while its
    /// removal is on its way into the log.
    editing: futures_util::lock::Mutex<()>,
}

#[derive(Debug)]
pub(crate) enum Message {
    Http(api::Route, Request, Reply<Response>),
    Agent(Sender, Download),
    Peer(PeerRequest),
    Finished(Slot),
    ExpiryDue,
    Expired(Result<(), String>),
    RepairDue,
    Repaired(Repair),
}

pub(crate) struct Server {
    /// Or why this master stores no uploads. It does its other work regardless.
    store: Result<Arc<Store>, String>,
    requests: Slots,
    downloads: Slots,
    peer_requests: Slots,
    /// The last Raft term in which this master was seen to lead.
    led_term: Option<u64>,
    /// As of the last repair.
    abandoned_files: usize,
}

impl Actor for Server {
    type Args = (Option<Settings>, Replica);
    type Message = Message;

    async fn start((settings, replica): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let store = match settings {
            Some(settings) => Store::open(ctx.node(), replica, settings).await.inspect_err(|why| tracing::warn!("{why}")),
            None => Err(NO_DIRECTORY.to_owned()),
        };
        // The agents of an embedded cluster have the master role.
        ctx.port_for(&[Role::Master, Role::Agent], Message::Agent);
        ctx.port_for(&[Role::Master], |_, request| Message::Peer(request));
        for &(path, access, help, route) in api::ROUTES {
            ctx.route(path, access, help, move |request, reply| Message::Http(route, request, reply));
            // A scheduler uploads its program for its typed tasks. The handler checks the role.
            ctx.node().admit_enrolled(path, Role::Framework);
            ctx.node().admit_key_holders(path, Role::Framework);
        }
        ctx.after(MAINTENANCE_INTERVAL, EXPIRY, Message::ExpiryDue);
        ctx.after(MAINTENANCE_INTERVAL, REPAIR, Message::RepairDue);
        Ok(Server {
            store,
            // A client has four chunks in flight.
            requests: Slots::new("upload requests in progress", 4 * MAX_RUNNING),
            downloads: Slots::new("downloads in progress", MAX_RUNNING),
            peer_requests: Slots::new("requests of other masters in progress", MAX_RUNNING),
            led_term: None,
            abandoned_files: 0,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let store = match &self.store {
            Ok(store) => store.clone(),
            Err(why) => {
                refuse(message, why, &ctx.node());
                return Ok(());
            }
        };
        match message {
            Message::Http(_, request, reply) if !store.replica.is_leading() => {
                reply.send(redirect::to_leader(&store.replica.status(), &request));
            }
            Message::Http(route, request, reply) => match self.requests.take(&Approver::of(&store.node, &request)) {
                Ok(slot) => run(slot, ctx, async move { reply.send(api::serve(&store, route, request).await) }),
                Err(why) => reply.send(Response::error(503, &why)),
            },
            Message::Agent(sender, Download { file, offset, reply }) => match self.downloads.take_for(None, 1) {
                Ok(slot) => run(slot, ctx, async move { reply.send(store.download(sender, &file, offset).await) }),
                Err(why) => reply.send(Err(DownloadError::Unavailable(why))),
            },
            Message::Peer(request) => match self.peer_requests.take_for(None, 1) {
                Ok(slot) => run(slot, ctx, async move { store.serve_peer(request).await }),
                Err(why) => request.refuse(why),
            },
            Message::Finished(slot) => drop(slot),
            Message::ExpiryDue => self.expire(store, ctx),
            Message::Expired(outcome) => {
                if let Err(why) = outcome {
                    tracing::warn!("cannot delete unused uploads: {why}");
                }
                ctx.after(MAINTENANCE_INTERVAL, EXPIRY, Message::ExpiryDue);
            }
            Message::RepairDue => ctx.pipe(async move { store.repair().await }, Message::Repaired),
            Message::Repaired(Repair { errors, abandoned }) => {
                self.abandoned_files = abandoned;
                // An error names a file and its role, and users of every role can read a condition.
                if let Some(first) = errors.first() {
                    tracing::warn!("cannot copy an uploaded file from the other masters: {first}");
                }
                let message = (!errors.is_empty()).then(|| {
                    format!(
                        "it lacks {} of the uploaded files; `mesos status` names their workloads, and its log says why",
                        errors.len()
                    )
                });
                ctx.node().conditions().set("uploads", message.map(|message| Condition::new(Kind::UploadsMissing, message)));
                ctx.after(MAINTENANCE_INTERVAL, REPAIR, Message::RepairDue);
            }
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(match &self.store {
            Ok(store) => json!({
                "missing_files": store.unverified().len().saturating_sub(self.abandoned_files),
                "abandoned_files": self.abandoned_files,
                "requests": self.requests.used(),
                "downloads": self.downloads.used(),
            }),
            Err(why) => json!({ "error": why }),
        })
    }
}

impl Server {
    fn expire(&mut self, store: Arc<Store>, ctx: &mut Context<Self>) {
        let status = store.replica.status();
        if status.leading && self.led_term != Some(status.term) {
            self.led_term = Some(status.term);
            // Only the previous leader knew when each file was last used.
            store.directory.touch(&store.catalogue());
        }
        ctx.pipe(async move { store.expire(&status).await }, Message::Expired);
    }
}

/// The caller's deadline must not cut a write or a copy short.
fn run(slot: Slot, ctx: &mut Context<Server>, work: impl Future<Output = ()> + Send + 'static) {
    ctx.without_deadline(|ctx| ctx.pipe(work, |()| Message::Finished(slot)));
}

/// Replies for a master that has no store.
fn refuse(message: Message, why: &str, node: &Node) {
    match message {
        Message::Http(route, request, reply) => reply.send(api::refuse(node, route, request, why)),
        Message::Agent(_, download) => download.reply.send(Err(DownloadError::Failed(why.to_owned()))),
        Message::Peer(request) => request.refuse(why.to_owned()),
        _ => {}
    }
}

impl Store {
    async fn open(node: Node, replica: Replica, settings: Settings) -> Result<Arc<Store>, String> {
        let directory = Directory::open(node.clone(), settings.directory.clone()).await.map_err(|error| {
            format!("cannot open the upload store: {error}; give the master's user access, and restart the master")
        })?;
        Ok(Arc::new(Store { node, replica, settings, directory, editing: Default::default() }))
    }

    fn catalogue(&self) -> catalogue::Catalogue {
        self.replica.read(|state| state.access.uploads.clone())
    }

    fn is_in_catalogue(&self, file: &FileId) -> bool {
        self.replica.read(|state| state.access.uploads.contains(file))
    }

    async fn download(&self, agent: Sender, file: &FileId, offset: u64) -> Result<Blob, DownloadError> {
        // Before the lookup, so that a refusal does not tell whether the file exists. The refusal is temporary for an agent
        // that has not yet reregistered with a new leader.
        self.authorize_agent(agent, file).await.map_err(DownloadError::Unavailable)?;
        if !self.is_in_catalogue(file) {
            return Err(DownloadError::Failed(format!("the masters have no {file}; upload the file again in that role")));
        }
        self.directory.touch([file]);
        self.copy(file).await.map_err(DownloadError::Unavailable)?;
        self.directory.read(file, offset).await.map_err(|error| DownloadError::Unavailable(error.to_string()))
    }

    async fn authorize_agent(&self, agent: Sender, file: &FileId) -> Result<(), String> {
        let master = self.node.find::<master_actor::Message>("master").ok_or("the agent's master no longer leads")?;
        let request = |reply| master_actor::Message::RunsRole(agent, file.role.clone(), reply);
        match master.ask(request, MASTER_ACTOR_TIMEOUT).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(format!("the leading master knows no task of role {} on this agent", file.role)),
            Err(error) => Err(format!("the leading master is not ready: {error}")),
        }
    }
}
