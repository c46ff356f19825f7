//! A command's connection to a cluster: HTTP endpoints called over QUIC in the operator role.

mod findings;
mod labels;
mod leader;
pub mod names;
mod operations;
pub mod replies;
mod schedulers;
mod stuck;
mod task_nodes;

use std::{
    collections::{BTreeMap, BTreeSet},
    future::{Future, poll_fn},
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::AtomicBool},
    task::Poll,
    time::Duration,
};

use clap::Args;
use libprocess::{
    AskError, Node, RELAYING_MASTER,
    http::{Reader, Request, Response},
    os::blocking,
    time::{millis, secs},
};
use mesos_daemon::KeyFlags;
use mesos_detector::Detector;
use mesos_node::login::{NO_CONTEXT, Options, Selection};
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::replies::{Agents, Neighbours, Task, TaskPage};
pub use self::{
    findings::ActorFindings,
    labels::Names,
    leader::{FAILOVER_TIMEOUT, why_master_waits},
    schedulers::Scheduler,
    stuck::StuckActor,
    task_nodes::TaskNode,
};
use crate::{failure::Failure, identity::Identity};

/// Timeout for a node's reply.
pub const ANSWER_MAX: Duration = millis(4000);

/// Longer than the master waits for a task's node, or a node for an actor's state, so that their errors arrive.
const RELAYED_ANSWER_MAX: Duration = secs(8);

/// Timeout for the master's agent list when querying all nodes.
const AGENTS_WITHIN: Duration = millis(1000);

/// Tasks per page, to keep the master's reply below the message size limit.
const TASKS_AT_ONCE: usize = 200;

/// The master of a command for which nothing selects a cluster.
const DEFAULT_MASTER: &str = "127.0.0.1:5050";

/// Which cluster is meant.
#[derive(Args, Clone, Debug)]
pub struct RemoteFlags {
    /// The masters, separated by commas, any one of them, or an https:// or zk:// URL [default: the context's, this host's
    /// cluster, or 127.0.0.1:5050].
    #[arg(long, env = "MESOS_MASTER", value_name = "HOST:PORT")]
    pub master: Option<String>,
    /// The context of `mesos login` to use, or `none` [default: the one that has --master, or else the current one].
    #[arg(long, env = "MESOS_CONTEXT", value_name = "NAME")]
    pub context: Option<String>,
    #[command(flatten)]
    pub key: KeyFlags,
    /// A node to ask in place of the master. It may belong to no cluster.
    #[arg(skip)]
    pub only_node: Option<String>,
    /// The stable name of the tasks' nodes to inspect, in place of all nodes.
    #[arg(skip)]
    pub only_tasks: Option<String>,
    /// The address that the command has for its scheduler comes from these masters.
    #[arg(skip)]
    pub has_found_scheduler: bool,
}

/// The cluster that [`RemoteFlags`] select.
pub struct Selected {
    /// `None` if no flag, context or file names a cluster.
    pub masters: Option<String>,
    /// With the login for that cluster.
    pub key: KeyFlags,
}

impl Selected {
    pub fn masters_or_default(&self) -> &str {
        self.masters.as_deref().unwrap_or(DEFAULT_MASTER)
    }
}

impl RemoteFlags {
    /// The flags for these masters. A context that has one of them supplies the login.
    pub fn new(master: String, key: KeyFlags) -> RemoteFlags {
        RemoteFlags {
            master: Some(master),
            context: None,
            key,
            only_node: None,
            only_tasks: None,
            has_found_scheduler: false,
        }
    }

    /// Like [`new`](Self::new), but no saved login is used.
    pub fn without_contexts(master: String, key: KeyFlags) -> RemoteFlags {
        RemoteFlags { context: Some(NO_CONTEXT.to_owned()), ..RemoteFlags::new(master, key) }
    }

    /// Targets the named node instead.
    pub fn of_node(self, node: &str) -> RemoteFlags {
        RemoteFlags { only_node: Some(node.to_owned()), ..self }
    }

    /// Targets the actor's node instead, if `actor` is a full address.
    pub fn of_actor(self, actor: &str) -> RemoteFlags {
        match split_address(actor) {
            // Printed addresses have the incarnation after `#`.
            Some((_, node)) => self.of_node(node.split('#').next().unwrap_or_default()),
            None => self,
        }
    }

    /// Applies the flags, the contexts and the host's files.
    pub fn select(&self) -> Result<Selected, Failure> {
        let options = Options { master: self.master.as_deref(), context: self.context.as_deref(), ..self.key.options() };
        let Selection { masters, login } = options.select().map_err(Failure::new)?;
        let key = self.key.enrol_at(masters.as_deref().unwrap_or(DEFAULT_MASTER)).with_login(login);
        Ok(Selected { masters, key })
    }

    /// Reaches the cluster.
    ///
    /// # Errors
    /// No such host, no key, or no master that answers within 4 s.
    pub async fn connect(&self) -> Result<Remote, Failure> {
        let mut remote = self.open().await?;
        if remote.is_node {
            let health = remote.node.fetch(remote.master, Request::get("/health"), ANSWER_MAX).await;
            if matches!(health, Err(AskError::Refused))
                && let Some(through_master) = self.connect_to_task(remote.master).await
            {
                remote.close().await;
                return Ok(through_master);
            }
            // A stuck node fails its health check, and is the one that most needs inspection.
            if !health.as_ref().is_ok_and(|response| response.status == 503) {
                remote.checked(remote.master, "/health", health)?;
            }
        } else {
            remote.master = remote.find_any_master(leader::CONNECT_TIMEOUT).await?;
            *remote.leader() = remote.master;
        }
        Ok(remote)
    }

    /// Like [`connect`](Self::connect), and also returns the leader's response to a `GET` that costs no further round trip.
    /// There is none if the request has failed, or if no saved login has the leader's address.
    pub(crate) async fn connect_and_get(&self, path: &str) -> Result<(Remote, Option<Response>), Failure> {
        if self.only_node.is_some() {
            return Ok((self.connect().await?, None));
        }
        let mut remote = self.open().await?;
        let (master, response) = remote.find_any_master_and_get(path).await?;
        remote.master = master;
        *remote.leader() = master;
        Ok((remote, response))
    }

    /// Reaches the cluster, if it has a task's node at this address.
    async fn connect_to_task(&self, address: SocketAddr) -> Option<Remote> {
        let flags = RemoteFlags { only_node: None, only_tasks: Some(address.to_string()), ..self.clone() };
        let remote = Box::pin(flags.connect()).await.ok()?;
        remote.task_nodes_named(&address.to_string()).await.ok()?;
        Some(remote)
    }

    /// Starts the command's node without contacting the cluster, unless it has to enrol.
    pub async fn open(&self) -> Result<Remote, Failure> {
        let selected = self.select()?;
        let target = self.only_node.as_deref().unwrap_or(selected.masters_or_default());
        let node = selected.key.operator(node_at(target)?).await?;
        Ok(Remote {
            is_node: self.only_node.is_some(),
            only_tasks: self.only_tasks.clone(),
            ..Remote::new(node, target, selected.key.clone())?
        })
    }
}

/// Splits `NAME@NODE`. In `STACK/TYPE/KEY`, an `@` belongs to the key unless a port follows, as keys are often mail addresses.
pub fn split_address(actor: &str) -> Option<(&str, &str)> {
    let (name, node) = actor.rsplit_once('@')?;
    let host_and_port = node.split('#').next().unwrap_or_default();
    let has_port = host_and_port.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let is_key = name.matches('/').count() >= 2 && !has_port;
    if is_key { None } else { Some((name, node)) }
}

/// Resolves `host:port`, or the first known host of a list or of a `zk://` URL.
pub fn node_at(text: &str) -> Result<SocketAddr, Failure> {
    Detector::new(text).and_then(|detector| detector.route()).map_err(Failure::new)
}

/// A connection to a cluster. Cheap to clone.
#[derive(Clone)]
pub struct Remote {
    pub node: Node,
    /// The leader when the command connected, or the one node that was named. Requests to this address for `/master/*` go
    /// to the current leader.
    pub master: SocketAddr,
    detector: Detector,
    /// The last known leader.
    leader: Arc<Mutex<SocketAddr>>,
    key: KeyFlags,
    has_updated_context: Arc<AtomicBool>,
    /// One node was named in place of a master.
    pub is_node: bool,
    /// See [`RemoteFlags::only_tasks`].
    pub only_tasks: Option<String>,
    /// The last listing, by address.
    task_nodes: Arc<Mutex<BTreeMap<SocketAddr, task_nodes::TaskNode>>>,
}

impl Remote {
    /// A connection from a node that is already running.
    pub fn new(node: Node, masters: &str, key: KeyFlags) -> Result<Remote, Failure> {
        let (master, detector) = (node_at(masters)?, Detector::new(masters).map_err(Failure::new)?);
        Ok(Remote {
            node,
            master,
            detector,
            leader: Arc::new(Mutex::new(master)),
            key,
            has_updated_context: Arc::default(),
            is_node: false,
            only_tasks: None,
            task_nodes: Arc::default(),
        })
    }

    pub(crate) fn leader(&self) -> MutexGuard<'_, SocketAddr> {
        self.leader.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The configured and the discovered masters, in the syntax of `--master`.
    pub fn master_list(&self) -> String {
        self.detector.spec_with_members()
    }

    /// Whether the master is reached over loopback, as that of `mesos local` is.
    pub fn is_local(&self) -> bool {
        self.master.ip().is_loopback()
    }

    /// The masters that the cluster has reported.
    pub fn members(&self) -> Vec<String> {
        self.detector.members()
    }

    async fn fetch(&self, at: SocketAddr, request: Request) -> Result<Response, Failure> {
        if at == self.master && !self.is_node && request.path.starts_with("/master/") {
            return self.fetch_from_leader(request).await;
        }
        let path = request.path.clone();
        self.checked(at, &path, Ok(self.fetch_any_status(at, request).await?))
    }

    async fn fetch_any_status(&self, at: SocketAddr, request: Request) -> Result<Response, Failure> {
        let at = if at == RELAYING_MASTER { *self.leader() } else { at };
        let (to, request) = self.route(at, request);
        let is_relayed = to != at;
        let timeout =
            if is_relayed || request.path.starts_with("/inspect/state/") { RELAYED_ANSWER_MAX } else { ANSWER_MAX };
        let mut response = self.node.fetch(to, request, timeout).await.map_err(|error| self.unreached(to, error))?;
        if is_relayed && !response.is_success() {
            // The task chooses the text of its errors.
            response.body = crate::table::printable(String::from_utf8_lossy(&response.body).trim()).into_bytes();
        }
        Ok(response)
    }

    /// Like [`json`](Self::json), for a path below `/inspect`. `None` if the node has no such actor.
    pub async fn json_if_found(&self, at: SocketAddr, path: &str) -> Result<Option<Value>, Failure> {
        let response = self.fetch_any_status(at, Request::get(path)).await?;
        if response.status == 404 {
            return Ok(None);
        }
        decoded(at, path, &self.checked(at, path, Ok(response))?).map(Some)
    }

    /// Sends a `GET` to a node.
    pub async fn get(&self, at: SocketAddr, path: &str) -> Result<Response, Failure> {
        self.fetch(at, Request::get(path)).await
    }

    /// Sends a `GET` to a node and parses the JSON reply.
    pub async fn json(&self, at: SocketAddr, path: &str) -> Result<Value, Failure> {
        self.read(at, path).await
    }

    /// Like [`json`](Self::json), for a reply of a known type.
    pub async fn read<T: DeserializeOwned>(&self, at: SocketAddr, path: &str) -> Result<T, Failure> {
        decoded(at, path, &self.get(at, path).await?)
    }

    pub async fn agents(&self) -> Result<Agents, Failure> {
        self.read(self.master, "/master/slaves").await
    }

    /// Sends a request to a node and parses the JSON reply.
    pub async fn ask(&self, at: SocketAddr, request: Request) -> Result<Value, Failure> {
        let path = request.path.clone();
        parsed(at, &path, &self.fetch(at, request).await?)
    }

    /// Sends a request to a node and streams the reply.
    pub async fn stream(&self, at: SocketAddr, request: Request) -> Result<Reader, Failure> {
        let (at, request) = self.route(at, request);
        let path = request.path.clone();
        let answer = self.node.fetch_stream(at, request, ANSWER_MAX).await;
        let stream = self.checked(at, &path, answer)?.stream;
        stream.ok_or_else(|| Failure::new(format!("{at}{path} did not return a stream; check the node's version")))
    }

    /// Posts JSON to the master and returns the reply.
    pub async fn post(&self, path: &str, body: &Value) -> Result<Value, Failure> {
        self.ask(self.master, Request::post(path, body)).await
    }

    /// Fetches all pages of the master's tasks that match `query`.
    pub async fn tasks(&self, query: &[(&str, &str)]) -> Result<Vec<Task>, Failure> {
        let narrowed: String = query.iter().map(|(key, value)| format!("&{key}={}", escaped(value))).collect();
        let mut tasks = Vec::new();
        loop {
            let path = format!("/master/tasks?order=asc&limit={TASKS_AT_ONCE}&offset={}{narrowed}", tasks.len());
            let page: TaskPage = self.read(self.master, &path).await?;
            let last = page.tasks.len() < TASKS_AT_ONCE;
            tasks.extend(page.tasks);
            if last {
                return Ok(tasks);
            }
        }
    }

    /// The nodes to inspect: the named node and its cluster's members, the named tasks, or else all nodes.
    pub async fn nodes(&self) -> Result<Vec<SocketAddr>, Failure> {
        if self.is_node {
            return self.nodes_around(self.master, &["/inspect/cluster"], Vec::new()).await;
        }
        if let Some(name) = &self.only_tasks {
            let scheduler = self.inspectable_scheduler(name).await;
            let of_tasks = match self.task_nodes_named(name).await {
                Err(_) if scheduler.is_some() => Vec::new(),
                nodes => nodes?,
            };
            return Ok(scheduler.into_iter().chain(of_tasks.iter().map(|node| node.address)).collect());
        }
        let daemons = self.daemons().await;
        let leader = *self.leader();
        let of_tasks = self.all_task_nodes(leader).await;
        // A member may inspect its tasks, but not the daemons.
        let mut nodes = match daemons {
            Err(failure) if of_tasks.is_empty() => return Err(self.advice_for_member(leader).await.unwrap_or(failure)),
            daemons => daemons.unwrap_or_default(),
        };
        nodes.extend(of_tasks.iter().map(|node| node.address));
        Ok(nodes)
    }

    /// Replaces the daemons' refusal, which would send a member to ask for a wider grant.
    async fn advice_for_member(&self, leader: SocketAddr) -> Option<Failure> {
        let response = self.node.fetch(leader, Request::get("/inspect/connections"), ANSWER_MAX).await.ok()?;
        if response.status != 403 {
            return None;
        }
        let user = Identity::of(self).await.ok()?.user.filter(|user| user.as_member().is_some())?;
        Some(Failure::new(format!(
            "no task of your roles runs actors, and user {:?} is not authorized to inspect the daemons; `mesos list` shows \
             your workloads, and `mesos new actors NAME` creates a program with actors",
            user.name
        )))
    }

    /// All masters, agents and frameworks.
    async fn daemons(&self) -> Result<Vec<SocketAddr>, Failure> {
        let mut master = *self.leader();
        let mut agents = self.agent_addresses(master).await;
        let members = self.detector.members();
        if agents.is_none() && members.len() > 1 {
            master = self.find_any_master(Duration::ZERO).await?;
            agents = self.agent_addresses(master).await;
        }
        // A lone master may be reached under another address than the one it advertises.
        let members = if members.len() > 1 { members } else { Vec::new() };
        let masters = blocking::run(move || Ok(members.iter().filter_map(|member| node_at(member).ok()).collect()));
        let known = [masters.await.map_err(Failure::new)?, agents.unwrap_or_default()].concat();
        self.nodes_around(master, &["/inspect/connections", "/inspect/cluster"], known).await
    }

    /// `first`, then `known`, then the nodes that `first` lists at `paths`, without duplicates.
    async fn nodes_around(
        &self,
        first: SocketAddr,
        paths: &[&str],
        known: Vec<SocketAddr>,
    ) -> Result<Vec<SocketAddr>, Failure> {
        let answers = all(paths.iter().map(|path| self.read(first, path))).await;
        let answers = answers.into_iter().collect::<Result<Vec<Neighbours>, Failure>>()?;
        let mut seen = BTreeSet::from([self.node.address()]);
        let nodes = std::iter::once(first).chain(known).chain(answers.iter().flat_map(Neighbours::nodes));
        Ok(nodes.filter(|node| seen.insert(*node)).collect())
    }

    /// The master's agents, or `None` if it does not lead or is stuck. Connected agents are also found without this list.
    async fn agent_addresses(&self, master: SocketAddr) -> Option<Vec<SocketAddr>> {
        let answer = self.node.fetch(master, Request::get("/master/slaves"), AGENTS_WITHIN).await.ok()?;
        let agents: Agents = serde_json::from_slice(&answer.body).ok()?;
        Some(agents.registered.iter().filter_map(|agent| agent.address).collect())
    }

    pub fn checked(&self, at: SocketAddr, path: &str, answer: Result<Response, AskError>) -> Result<Response, Failure> {
        match answer {
            Ok(response) if response.is_success() => Ok(response),
            Ok(response) => {
                let why = String::from_utf8_lossy(&response.body).trim().to_owned();
                Err(Failure::new(if why.is_empty() { format!("{at}{path} answered {}", response.status) } else { why }))
            }
            Err(error) => Err(self.unreached(at, error)),
        }
    }

    /// A warning, if the caller's login is about to end.
    pub fn login_warning(&self) -> Option<String> {
        self.key.context()?.expiry_warning(self.node.clock().since_epoch())
    }

    pub(crate) fn unreached(&self, at: SocketAddr, error: AskError) -> Failure {
        if error == AskError::Refused {
            return Failure::new(format!("the node at {at} refused the connection: {}", self.key.refusal(&self.node, at)));
        }
        let advice = match at == *self.leader() && !self.is_node {
            true => "check --master and that `mesos master` is running",
            false => "is a node there? `mesos agents` lists the agents' addresses",
        };
        Failure::new(format!("nothing answers at {at}: {error}; {advice}"))
    }

    /// Ends the node without waiting for distant peers, or for unreachable ones, which a second request to shut down skips.
    pub async fn disconnect(&self) {
        self.node.skip_confirmations_at_shutdown();
        all([secs(1), millis(200)].map(|timeout| self.node.shut_down(timeout))).await;
    }

    /// Ends the node of this command.
    pub async fn close(self) {
        self.node.shut_down(secs(1)).await;
    }
}

/// Runs the futures concurrently and returns their results in order.
pub async fn all<T>(futures: impl IntoIterator<Item = impl Future<Output = T>>) -> Vec<T> {
    let mut running: Vec<_> = futures.into_iter().map(|future| (Box::pin(future), None)).collect();
    poll_fn(|cx| {
        let mut waits = false;
        for (future, value) in running.iter_mut().filter(|(_, value)| value.is_none()) {
            match future.as_mut().poll(cx) {
                Poll::Ready(ready) => *value = Some(ready),
                Poll::Pending => waits = true,
            }
        }
        if waits { Poll::Pending } else { Poll::Ready(()) }
    })
    .await;
    running.into_iter().filter_map(|(_, value)| value).collect()
}

/// Escapes a value for a query string.
pub fn escaped(value: &str) -> String {
    libprocess::wire::address::escape(value).to_string()
}

pub fn parsed(at: SocketAddr, path: &str, response: &Response) -> Result<Value, Failure> {
    decoded(at, path, response)
}

pub(crate) fn decoded<T: DeserializeOwned>(at: SocketAddr, path: &str, response: &Response) -> Result<T, Failure> {
    serde_json::from_slice(&response.body).map_err(|error| {
        Failure::new(format!("{at}{path} did not return the expected JSON: {error}; check the node's version"))
    })
}

/// Connects to the cluster, runs `act`, and disconnects.
pub fn on<T>(flags: &RemoteFlags, act: impl AsyncFnOnce(&Remote) -> Result<T, Failure>) -> Result<T, Failure> {
    blocking::wait(async {
        let cluster = flags.connect().await?;
        let done = act(&cluster).await;
        cluster.close().await;
        done
    })
}
