//! The actor of a replica. It opens the store, owns the tasks that run Raft, and hands each message to one of them.

use std::{
    convert::Infallible,
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::FutureExt;
use libprocess::{Phase, prelude::*};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::{
    Config, Error,
    formation::{Formation, Seed},
    group::{Call, Caller, Group},
    machine::{Applier, Machine},
    network::Network,
    protocol::{
        Chunk, CopyTable, Digest, GetDigest, GetLayouts, GetTableDigest, Identity, Rejection, Request, Response, Rpc,
    },
    runtime::{self, Spawner, race},
    status::Published,
    storage::{Contents, Store},
    types::Output,
};

const MAX_PEER_REQUESTS: usize = 256;

/// What outlives restarts of the actor.
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) machine: Arc<dyn Machine>,
    pub(crate) status: Published,
    /// The configured or the last discovered first members.
    pub(crate) peers: Mutex<Vec<String>>,
    /// Dropped once the node holds a group.
    pub(crate) seed: Mutex<Option<Arc<Vec<u8>>>>,
    /// A storage failure is permanent: after a failed fsync, nothing is known about the disk.
    pub(crate) failure: OnceLock<Exit>,
    /// How long the last call waited for the replica's thread.
    pub(crate) queueing_delay: Mutex<Duration>,
    memory: Arc<Mutex<Contents>>,
}

impl Shared {
    pub(crate) fn new(node: &Node, mut config: Config, machine: Arc<dyn Machine>) -> Self {
        let (seed, status) = (Mutex::new(config.seed.take()), Published::new(node.clock()));
        let peers = Mutex::new(config.peers.clone());
        Shared {
            config,
            machine,
            status,
            peers,
            seed,
            failure: OnceLock::new(),
            queueing_delay: Mutex::default(),
            memory: Arc::default(),
        }
    }
}

/// Publishes the end of an incarnation, also after a panic or kill.
struct Running(Arc<Shared>);

impl Running {
    fn fail(self, error: &io::Error) -> Exit {
        self.0.failure.get_or_init(|| Exit::failed(error)).clone()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let state = self.0.failure.get().map_or_else(|| "stopped".to_owned(), Exit::to_string);
        self.0.status.set_waiting(Some(format!("the replica has {state}")));
    }
}

#[derive(Debug)]
pub(crate) enum Message {
    Call {
        call: Call,
        term: u64,
        sent_at: Duration,
        reply: oneshot::Sender<Result<Output, Error>>,
        permit: OwnedSemaphorePermit,
    },
    Peer(Sender, Rpc),
    GetLayouts(Reply<String>),
    GetDigest(Reply<Digest>),
    GetTableDigest(GetTableDigest),
    CopyTable(CopyTable),
    Leave(Reply<()>),
    Failed(Exit),
}

pub(crate) struct ReplicaActor {
    shared: Arc<Shared>,
    store: Arc<Store>,
    formation: Arc<Formation>,
    /// Set once Raft runs.
    group: Arc<OnceLock<Arc<Group>>>,
    tasks: Spawner,
    peer_requests: Arc<Semaphore>,
    /// The leader's actor and the monitor on it.
    monitored: Option<(Pid, u64)>,
}

fn open_port<P: Wire + std::fmt::Debug>(config: &Config, ctx: &mut Context<ReplicaActor>, wrap: fn(Sender, P) -> Message) {
    match &config.roles {
        Some(roles) => ctx.port_for(roles, wrap),
        None => ctx.port(wrap),
    };
}

impl Actor for ReplicaActor {
    type Args = Arc<Shared>;
    type Message = Message;

    async fn start(shared: Arc<Shared>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        if let Some(failure) = shared.failure.get() {
            return Err(failure.clone());
        }
        let (node, config) = (ctx.node(), &shared.config);
        // This port opens first, because a replica that has only the last one is taken for an earlier release.
        open_port(config, ctx, |_, GetLayouts(reply)| Message::GetLayouts(reply));
        open_port(config, ctx, |_, GetDigest(reply)| Message::GetDigest(reply));
        if config.table.is_some() {
            open_port(config, ctx, |_, request| Message::CopyTable(request));
            open_port(config, ctx, |_, request| Message::GetTableDigest(request));
        }
        open_port(config, ctx, Message::Peer);
        let types = shared.machine.types();
        let (store, snapshot) =
            Store::open(&node, types, config.directory.as_deref(), &shared.memory, config.table.clone()).await?;
        let mut applier = Applier::new(shared.machine.clone(), store.clone());
        let seed = match snapshot {
            Some((image, base)) => applier.restore(image, base).await.map(|()| None)?,
            None => Seed::verify(&node, &shared).await?,
        };
        let network = Network::new(store.clone(), ctx.name().clone(), config);
        let formation = Arc::new(Formation::new(shared.clone(), store.clone(), network.clone(), seed));
        ctx.join_shutdown(Phase::Leave, Message::Leave);

        let (tasks, executor) = runtime::executor(&node);
        let peer_requests = Arc::new(Semaphore::new(MAX_PEER_REQUESTS));
        let actor = ReplicaActor { shared, store, formation, group: Arc::default(), tasks, peer_requests, monitored: None };
        let (running, failure) = (Running(actor.shared.clone()), actor.run(network, applier));
        let job = race(failure, executor.map(|never| match never {})).map(move |error| running.fail(&error));
        ctx.without_deadline(|ctx| ctx.pipe(job, Message::Failed));
        Ok(actor)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Call { call, term, sent_at, reply, permit } => {
                *self.shared.queueing_delay.lock() = ctx.clock().now().saturating_sub(sent_at);
                self.with_group(|group| async move {
                    let result = group.call(call, term).await;
                    drop(permit);
                    let _ = reply.send(result);
                });
            }
            Message::Peer(_, Rpc::Identify(reply)) => reply.send(self.identity()),
            Message::Peer(_, Rpc::Download { offset, reply }) => self.upload(offset, reply),
            Message::Peer(from, Rpc::Raft { group, to, request, reply }) => {
                self.receive(from, group, to, request, reply, ctx)
            }
            Message::GetLayouts(reply) => reply.send(self.store.offered_layouts().to_string()),
            Message::GetDigest(reply) => self.with_group(|group| async move {
                if let Some((digest, _)) = group.next_digest().await {
                    reply.send(digest);
                }
            }),
            Message::GetTableDigest(GetTableDigest { start, reply }) => self.with_group(|group| async move {
                if let Some(digest) = group.next_table_digest(start.into_vec()).await {
                    reply.send(digest);
                }
            }),
            Message::CopyTable(CopyTable::Pull { id, is_first, reply }) => match self.group.get().cloned() {
                Some(group) => self.serve(reply, async move { group.pull(id, is_first).await }),
                None => reply.send(Err(Rejection::Joining)),
            },
            Message::CopyTable(CopyTable::End { id }) => self.with_group(|group| async move { group.end_pull(id) }),
            Message::Leave(reply) if self.group.get().is_none() => reply.send(()),
            Message::Leave(reply) => self.with_group(|group| async move {
                group.leave().await;
                reply.send(());
            }),
            Message::Failed(exit) => return Err(exit),
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, _: &mut Context<Self>) -> Result<(), Exit> {
        if self.monitored.take_if(|(_, monitor)| notice.relation == Relation::Monitor(*monitor)).is_some()
            && let Some(group) = self.group.get()
        {
            group.leader_exited();
        }
        Ok(())
    }

    async fn stop(&mut self, _: &Exit, _: &mut Context<Self>) {
        let (store, (done, closed)) = (self.store.clone(), oneshot::channel());
        self.tasks.spawn(async move { drop(done.send(store.close().await)) });
        if let Ok(Err(error)) = closed.await {
            tracing::warn!("cannot close the Raft log: {error}");
        }
    }

    fn inspect(&self) -> Inspection {
        let (identity, (snapshot, snapshot_bytes)) = (self.identity(), self.store.snapshot_extent());
        let (status, errors) = (self.shared.status.get(), self.group.get().map(|group| group.member_errors()));
        let contents = self.store.contents.lock();
        Inspection(serde_json::json!({
            "id": identity.id,
            "group": identity.group,
            "directory": self.shared.config.directory.as_ref().map(|path| path.to_string_lossy()),
            "status": status,
            "member_errors": errors,
            "vote": contents.state.vote,
            "log": { "entries": contents.entries.len(), "purged": contents.state.purged, "committed": contents.state.committed },
            "snapshot": { "last": snapshot, "bytes": snapshot_bytes },
        }))
    }
}

impl ReplicaActor {
    /// Starts the main task, and returns the error that ends it.
    fn run(&self, network: Arc<Network>, mut applier: Applier) -> impl Future<Output = io::Error> + use<> {
        let (shared, store) = (self.shared.clone(), self.store.clone());
        let (formation, slot) = (self.formation.clone(), self.group.clone());
        let (sender, failure) = oneshot::channel();
        self.tasks.spawn(async move {
            let serve = async {
                formation.run(&mut applier).boxed().await?;
                let group = Group::start(shared, store.clone(), network, applier).boxed().await?;
                slot.get_or_init(|| group).run().boxed().await
            };
            let Err(error): io::Result<Infallible> = race(store.write_batches().map(Err), serve).await;
            let _ = sender.send(error);
        });
        failure.map(|error| error.unwrap_or_else(io::Error::other))
    }

    fn with_group<F: Future<Output = ()> + Send + 'static>(&self, task: impl FnOnce(Arc<Group>) -> F) {
        if let Some(group) = self.group.get() {
            self.tasks.spawn(task(group.clone()));
        }
    }

    fn identity(&self) -> Identity {
        Identity { available: self.group.get().is_some_and(|group| group.can_take_over()), ..self.formation.identity() }
    }

    fn upload(&self, offset: u64, reply: Reply<Result<Chunk, Rejection>>) {
        let store = self.store.clone();
        self.serve(reply, async move {
            let bytes = store.snapshot_chunk(offset).await.map_err(Rejection::unavailable)?;
            Ok(Chunk { extent: store.snapshot_extent(), bytes })
        });
    }

    fn receive(
        &mut self,
        sender: Sender,
        group: u64,
        to: u64,
        request: Request,
        reply: Reply<Result<Response, Rejection>>,
        ctx: &mut Context<Self>,
    ) {
        let for_me = to == self.store.id() && self.store.origin().is_none_or(|origin| origin.group == group);
        let Some(from) = sender.address.filter(|_| for_me) else { return reply.send(Err(Rejection::WrongNode)) };
        let Some(group) = self.group.get().cloned() else {
            self.formation.invite(from, group);
            return reply.send(Err(Rejection::Joining));
        };
        let caller = Caller { address: from, incarnation: sender.pid.as_ref().and_then(Pid::incarnation) };
        if let Request::Append { vote, .. } = &request
            && group.heard_leader(*vote, from)
            && let Some(leader) = sender.pid
        {
            self.monitor(leader, ctx);
        }
        self.serve(reply, async move { group.serve(caller, request).await });
    }

    fn monitor(&mut self, leader: Pid, ctx: &mut Context<Self>) {
        if let Some((old, monitor)) = self.monitored.take_if(|(pid, _)| *pid != leader) {
            ctx.demonitor(&old, monitor);
        }
        self.monitored.get_or_insert_with(|| (leader.clone(), ctx.monitor(&leader)));
    }

    fn serve<T: Send + 'static>(
        &self,
        reply: Reply<Result<T, Rejection>>,
        work: impl Future<Output = Result<T, Rejection>> + Send + 'static,
    ) {
        let Ok(permit) = self.peer_requests.clone().try_acquire_owned() else {
            return reply.send(Err(Rejection::unavailable("it is overloaded")));
        };
        self.tasks.spawn(work.map(move |result| {
            drop(permit);
            reply.send(result);
        }));
    }
}
