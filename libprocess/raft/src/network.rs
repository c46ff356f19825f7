//! Requests to other replicas.

mod pacing;
mod queueing;

use std::{borrow::Cow, collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{
    FutureExt, Stream, StreamExt,
    future::{BoxFuture, Shared, select_ok},
    stream::BoxStream,
};
use libprocess::{
    Address, AskError, ConnectError, Name, Node, Pid, Reply, Role, Wire,
    conditions::{Condition, Kind},
    membership::Seed,
    os::names,
    time::secs,
    wire::layout::Layouts,
};
use openraft::{
    BasicNode, RaftNetworkFactory, RaftNetworkV2,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
    type_config::alias::{SnapshotOf, VoteOf},
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::pacing::Pacing;
use crate::{
    Config, Member,
    config::Resolver,
    machine::SnapshotData,
    protocol::{CopyTable, GetLayouts, Identity, Pulled, Rejection, Request, Response, Rpc},
    runtime::{race, timeout},
    storage::{Image, Store},
    types::{Entry, Types},
};

const MAX_ROUTES: usize = 256;
const WARNING_INTERVAL: Duration = secs(60);

/// A connection attempt. Callers share it, so that a slow name server occupies only one thread per address.
type Route = Shared<BoxFuture<'static, Result<Pid<Rpc>, Rejection>>>;

pub(crate) struct Network {
    store: Arc<Store>,
    name: Name,
    timeout: Duration,
    resolver: Option<Resolver>,
    routes: Mutex<BTreeMap<String, Route>>,
    /// The current address of each member. openraft keeps its [`Peer`] for a member that has moved.
    addresses: Mutex<BTreeMap<u64, String>>,
    /// The version of the command type that each node last reported, by its id.
    versions: Mutex<BTreeMap<u64, u16>>,
    /// When each member was last reported as unavailable.
    warned: Mutex<BTreeMap<u64, Duration>>,
    /// The last index that this node wants to purge from its log, if it has a budget.
    purging: Mutex<Option<u64>>,
    purging_changed: Notify,
    /// The index of the snapshot that each member was last asked to install.
    pub(crate) installs: Mutex<BTreeMap<u64, u64>>,
    /// The members whose last request failed.
    pub(crate) failures: Mutex<BTreeMap<u64, Rejection>>,
}

async fn resolve(node: &Node, address: &str) -> Result<Vec<SocketAddr>, Rejection> {
    match address.parse().map_err(Rejection::unavailable)? {
        Seed::At(address) => Ok(vec![address]),
        Seed::Host { name, port } => {
            node.offload(move || names::addresses_of(&name, port)).await.flatten().map_err(Rejection::unavailable)
        }
    }
}

async fn connect(node: Node, name: Name, address: String) -> Result<Pid<Rpc>, Rejection> {
    let mut candidates = resolve(&node, &address).await?;
    if candidates.contains(&node.address()) {
        candidates = vec![node.address()];
    }
    // Masters share their log only with holders of the cluster key.
    let protect = |at: SocketAddr| {
        if node.role() == Role::Master {
            node.require_cluster_key(at);
        }
    };
    candidates.iter().copied().for_each(protect);
    let attempts = candidates.into_iter().map(|at| node.connect::<Rpc>(Address::new(name.clone(), at).to_string()).boxed());
    match select_ok(attempts).await {
        Ok((pid, _)) => {
            protect(pid.address().node);
            Ok(pid.unpin())
        }
        Err(ConnectError::Failed { cause, .. }) => Err(Rejection::unavailable(cause)),
        Err(error) => Err(Rejection::unavailable(error)),
    }
}

impl Network {
    pub(crate) fn new(store: Arc<Store>, name: Name, config: &Config) -> Arc<Self> {
        Arc::new(Network {
            store,
            name,
            timeout: config.election_timeout,
            resolver: config.resolver.clone(),
            routes: Mutex::default(),
            addresses: Mutex::default(),
            versions: Mutex::default(),
            warned: Mutex::default(),
            purging: Mutex::default(),
            purging_changed: Notify::new(),
            installs: Mutex::default(),
            failures: Mutex::default(),
        })
    }

    pub(crate) fn set_addresses(&self, members: &[Member]) {
        *self.addresses.lock() = members.iter().map(|member| (member.id, member.address.clone())).collect();
    }

    /// Fails the requests that send entries up to `index`. openraft purges no entry that is in flight, and a silent member would
    /// keep it so for many seconds, in which the log grows beyond its budget.
    pub(crate) fn abandon_entries(&self, index: u64) {
        let mut purging = self.purging.lock();
        *purging = Some(index).max(*purging);
        drop(purging);
        self.purging_changed.notify_waiters();
    }

    /// A request that has only a commit index also keeps all entries after `previous_index` in flight. It looks like a heartbeat,
    /// which a member that is far behind must still be able to answer, so only a later purge fails it.
    async fn until_abandoned(&self, previous_index: Option<u64>, has_entries: bool) -> Unreachable<Types> {
        let harmless = if has_entries { previous_index } else { previous_index.max(*self.purging.lock()) };
        loop {
            let changed = self.purging_changed.notified();
            if *self.purging.lock() > harmless {
                return Unreachable::new(&Rejection::unavailable("it is too far behind"));
            }
            changed.await;
        }
    }

    pub(crate) async fn resolve(&self, address: &str) -> Result<Vec<SocketAddr>, Rejection> {
        resolve(&self.store.node, &self.translate(address)?).await
    }

    /// Replaces a name of the application's by the member's current address.
    fn translate<'a>(&self, address: &'a str) -> Result<Cow<'a, str>, Rejection> {
        match &self.resolver {
            Some(resolver) if address.parse::<SocketAddr>().is_err() => match resolver(address) {
                Some(node) => Ok(node.to_string().into()),
                None => Err(Rejection::unavailable("its address is not known yet")),
            },
            _ => Ok(address.into()),
        }
    }

    fn route(&self, address: &str) -> Route {
        let mut routes = self.routes.lock();
        // An attempt whose callers gave up may have failed long ago.
        if routes
            .get(address)
            .is_some_and(|route| route.strong_count() == Some(1) && matches!(route.clone().now_or_never(), Some(Err(_))))
        {
            routes.remove(address);
        }
        if routes.len() > MAX_ROUTES {
            routes.clear();
        }
        let connect = || connect(self.store.node.clone(), self.name.clone(), address.to_owned()).boxed().shared();
        routes.entry(address.to_owned()).or_insert_with(connect).clone()
    }

    async fn ask<T: Send + 'static>(
        &self,
        address: &str,
        within: Duration,
        rpc: impl FnOnce(Reply<T>) -> Rpc,
    ) -> Result<T, Rejection> {
        let address = &*self.translate(address)?;
        let pid = timeout(self.timeout, self.route(address)).await.ok_or_else(|| Rejection::unavailable("no reply"))?;
        let result =
            async { queueing::ask(&self.store.node, &pid?, rpc, within).await.map_err(Rejection::unavailable) }.await;
        result.inspect_err(|_| self.forget(address))
    }

    /// Makes the next request resolve the name again.
    fn forget(&self, address: &str) {
        self.routes.lock().retain(|to, route| to != address || route.peek().is_none());
    }

    pub(crate) async fn identify(&self, address: &str) -> Result<Identity, Rejection> {
        let identity = self.ask(address, self.timeout, Rpc::Identify).await?;
        if identity.schema.name != self.store.schema.name {
            return Err(Rejection::Unavailable(format!(
                "it replicates {}, not {}",
                identity.schema.name, self.store.schema.name
            )));
        }
        let mut versions = self.versions.lock();
        if versions.len() > MAX_ROUTES {
            versions.clear();
        }
        versions.insert(identity.id, identity.schema.version);
        Ok(identity)
    }

    pub(crate) fn version_of(&self, member: u64) -> Option<u16> {
        self.versions.lock().get(&member).copied()
    }

    /// The layouts of a member's commands and snapshots. A member of an earlier release has none.
    pub(crate) async fn layouts_of(&self, member: SocketAddr) -> Result<Layouts, Rejection> {
        let connect = self.store.node.connect::<GetLayouts>(Address::new(self.name.clone(), member).to_string());
        let pid = match timeout(self.timeout, connect.boxed()).await.ok_or_else(|| Rejection::unavailable("no reply"))? {
            Err(ConnectError::Failed { cause: AskError::NotUnderstood, .. }) => return Ok(Layouts::default()),
            connected => connected.map_err(Rejection::unavailable)?,
        };
        let text = pid.ask(GetLayouts, self.timeout).await.map_err(Rejection::unavailable)?;
        text.parse().map_err(Rejection::unavailable)
    }

    /// `None` if the member is down, or its release lacks the protocol.
    pub(crate) async fn port<P: Wire + std::fmt::Debug>(&self, address: &str) -> Option<Pid<P>> {
        let member = self.identify(address).await.ok()?.advertised;
        let connect = self.store.node.connect(Address::new(self.name.clone(), member).to_string());
        timeout(self.timeout, connect.boxed()).await?.ok()
    }

    /// Raises or clears the alarm about this group's replicas.
    pub(crate) fn set_alarm(&self, message: Option<String>) {
        let condition = message.map(|message| Condition::new(Kind::ReplicasDiffer, format!("{}: {message}", self.name)));
        self.store.node.conditions().set(&self.name, condition);
    }

    fn table_port(&self, member: SocketAddr) -> Pid<CopyTable> {
        self.store.node.pid(&Address::new(self.name.clone(), member))
    }

    /// The next rows of a copy of a member's table.
    pub(crate) async fn pull(&self, from: SocketAddr, id: u64, is_first: bool) -> Result<Pulled, Rejection> {
        let pull = |reply| CopyTable::Pull { id, is_first, reply };
        let pulled = queueing::ask(&self.store.node, &self.table_port(from), pull, self.timeout + secs(40)).await;
        pulled.map_err(Rejection::unavailable)?
    }

    /// If this is lost, the copy expires.
    pub(crate) fn end_pull(&self, from: SocketAddr, id: u64) {
        let _ = self.table_port(from).tell(CopyTable::End { id });
    }

    /// Downloads and verifies the snapshot of a member of `group`.
    pub(crate) async fn download(&self, from: SocketAddr, group: u64) -> Result<Image, Rejection> {
        let (address, mut bytes, mut extent) = (from.to_string(), Vec::new(), None);
        while extent.is_none_or(|(_, size)| (bytes.len() as u64) < size) {
            let offset = bytes.len() as u64;
            let chunk = self.ask(&address, self.timeout + secs(20), |reply| Rpc::Download { offset, reply }).await??;
            if *extent.get_or_insert(chunk.extent) != chunk.extent || chunk.bytes.is_empty() {
                return Err(Rejection::unavailable("the snapshot changed during the download"));
            }
            bytes.try_reserve_exact(chunk.extent.1.saturating_sub(offset) as usize).map_err(Rejection::unavailable)?;
            bytes.extend_from_slice(&chunk.bytes);
        }
        let schema = self.store.schema.clone();
        let image = self
            .store
            .node
            .offload_for_store(move || Image::decode(bytes, &schema))
            .await
            .map_err(Rejection::unavailable)?;
        let image = image.map_err(|invalid| Rejection::Unavailable(format!("the snapshot of {from} {invalid}")))?;
        if image.header.origin.group != group {
            return Err(Rejection::Unavailable(format!("{from} belongs to another group")));
        }
        if let Some(snapshot) = self.store.types.snapshot {
            let layouts = self.layouts_of(from).await?;
            self.store.adopt_layouts(snapshot, image.header.schema.version, &layouts).map_err(Rejection::unavailable)?;
        }
        Ok(image)
    }
}

impl RaftNetworkFactory<Types> for Arc<Network> {
    type Network = Peer;

    async fn new_client(&mut self, id: u64, node: &BasicNode) -> Peer {
        Peer {
            network: self.clone(),
            group: self.store.origin().unwrap_or_default().group,
            id,
            address: node.addr.clone(),
            acknowledged: None,
            pacing: Pacing::new(self.store.clone()),
        }
    }
}

pub(crate) struct Peer {
    network: Arc<Network>,
    group: u64,
    id: u64,
    address: String,
    /// The last index that the member has confirmed to this leader.
    acknowledged: Option<u64>,
    pacing: Arc<Pacing>,
}

fn unexpected(response: &Response) -> Unreachable<Types> {
    Unreachable::new(&Rejection::Unavailable(format!("unexpected reply {response:?}")))
}

impl Peer {
    /// Sends a request that moves `bytes`. The timeout allows for 25 KB/s, because large messages yield to others.
    async fn call(&self, request: Request, bytes: u64) -> Result<Response, Unreachable<Types>> {
        let Peer { network, group, id, address, .. } = self;
        let address = &network.addresses.lock().get(id).unwrap_or(address).clone();
        let within = network.timeout + Duration::from_micros(40 * bytes);
        let answer = network.ask(address, within, |reply| Rpc::Raft { group: *group, to: *id, request, reply }).await;
        // A node has many groups with tables, so their application reports a silent node, once for all.
        let is_reported = answer.is_err() && network.store.table.is_some();
        let result = answer.flatten();
        match &result {
            Ok(_) => drop(network.failures.lock().remove(id)),
            Err(rejection) => {
                if *rejection == Rejection::WrongNode {
                    network.forget(address);
                }
                network.failures.lock().insert(*id, rejection.clone());
                let (mut warned, now) = (network.warned.lock(), network.store.node.clock().now());
                warned.retain(|_, at| now < *at + WARNING_INTERVAL);
                let is_located = network.translate(address).is_ok();
                if is_located && !is_reported && matches!(rejection, Rejection::Unavailable(_)) && !warned.contains_key(id) {
                    warned.insert(*id, now);
                    tracing::warn!(group = %network.name, "Raft member {address} is unavailable: {rejection}");
                }
            }
        }
        result.map_err(|rejection| Unreachable::new(&rejection))
    }

    async fn request_vote(&self, rpc: VoteRequest<Types>, pre_vote: bool) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let (vote, last) = (rpc.vote.into(), rpc.last_log_id.map(Into::into));
        match self.call(Request::Vote { vote, last, pre_vote, transfer: rpc.leadership_transfer_from.is_some() }, 0).await? {
            Response::Ballot { vote, last, granted } => {
                Ok(VoteResponse { vote: vote.into(), vote_granted: granted, last_log_id: last.map(Into::into) })
            }
            other => Err(unexpected(&other).into()),
        }
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let entries: Vec<Entry> = rpc.entries.into_iter().map(Into::into).collect();
        let bytes = entries.iter().map(Entry::size).sum::<usize>() as u64;
        let (previous, committed) = (rpc.prev_log_id.map(Into::into), rpc.leader_commit.map(Into::into));
        let previous_index = rpc.prev_log_id.map(|previous| previous.index);
        let last = entries.last().map(|entry| entry.id).or(previous);
        let last_index = last.map(|last| last.index);
        let abandoned = self.network.until_abandoned(previous_index, !entries.is_empty());
        let call = self.call(Request::Append { vote: rpc.vote.into(), previous, committed, entries }, bytes);
        let response = race(call, abandoned.map(Err)).await?;
        match response {
            Response::Done => {
                self.acknowledged = self.acknowledged.max(last_index);
                self.pacing.on_acknowledged(bytes, self.network.store.committed_index() >= last_index);
                Ok(Ok(last.map(Into::into)))
            }
            Response::Partial(last) => Ok(Ok(last.map(Into::into))),
            Response::Conflict if let Some(log_id) = rpc.prev_log_id => {
                if previous_index <= self.acknowledged.take() {
                    self.network.set_alarm(Some(format!(
                        "{} had lost entries that it acknowledged, and gets them again; check its disk",
                        self.address
                    )));
                }
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            Response::CurrentVote(vote) => Ok(Err(AppendError::HigherVote(vote.into()))),
            other => Err(unexpected(&other).into()),
        }
    }

    fn stream_append<'s, S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>> {
        let requests = self.pacing.clone().apply(input).boxed();
        stream_append_sequential(self, requests, option)
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.request_vote(rpc, false).await
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.request_vote(rpc, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        if let Some(last) = snapshot.meta.last_log_id {
            self.network.installs.lock().insert(self.id, last.index);
        }
        let request = Request::Install { vote: vote.into(), last: snapshot.meta.last_log_id.map(Into::into) };
        let install = async {
            match self.call(request, self.network.store.snapshot_extent().1).await? {
                Response::CurrentVote(vote) => Ok(SnapshotResponse::new(vote.into())),
                other => Err(unexpected(&other).into()),
            }
        };
        race(cancel.map(|closed| Err(closed.into())), install).await
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let (vote, last) = ((*rpc.from_leader()).into(), rpc.last_log_id().copied().map(Into::into));
        self.call(Request::Transfer { vote, to: *rpc.to_node_id(), last }, 0).await?;
        Ok(Ok(()))
    }
}
