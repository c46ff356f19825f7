//! Node configuration and start-up.

use std::{collections::BTreeMap, io, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;

use crate::{
    cluster::membership::Seed,
    management::{
        http::{self, RateLimit, routes::AnonymousAccess},
        identity::{self, Identity, JoinToken, Stored},
    },
    network::{
        keys::{ClusterKey, ExecutorCredential},
        transport::{
            bind::{Bound, adopt, anywhere, bind},
            interval::IntervalRole,
            network::{Network, Settings},
            quic::{ProbeSockets, Quic, Sockets, relayed::ClientPath},
            renewal,
            tls::{self, Trust},
        },
    },
    node::{Node, NodeCore, Options, Parts},
    runtime::{
        advice::Tool,
        engine::{
            threads::{Idling, SharedThread, Threads, cores},
            time_slice::Slice,
        },
        role::Role,
    },
};

/// The environment variable that rate-limits `/metrics/snapshot`, as in Mesos.
const SNAPSHOT_LIMIT: &str = "LIBPROCESS_METRICS_SNAPSHOT_ENDPOINT_RATE_LIMIT";

/// The most I/O threads that a master starts by default. The first receives all datagrams, which limits what more can add.
const IO_THREADS_MAX: usize = 8;

fn snapshot_limit(text: &str) -> io::Result<Option<RateLimit>> {
    let invalid = |why| io::Error::new(io::ErrorKind::InvalidInput, format!("invalid {SNAPSHOT_LIMIT}: {why}"));
    match text.trim() {
        "" => Ok(None),
        text => text.parse().map(Some).map_err(invalid),
    }
}

/// Starts a node: `Node::builder().bind("127.0.0.1:0").start().await`.
#[must_use = "call start"]
pub struct Builder {
    pub(crate) bind: Option<String>,
    port_flag: String,
    socket: Option<std::net::UdpSocket>,
    probe_sockets: Option<ProbeSockets>,
    client: Option<ClientPath>,
    pub(crate) advertise: Option<SocketAddr>,
    pub(crate) role: Role,
    pub(crate) threads: Option<usize>,
    io_threads: Option<usize>,
    minimal: bool,
    shared_thread: Option<SharedThread>,
    options: Options,
    key: Option<ClusterKey>,
    key_file: Option<PathBuf>,
    identity: identity::Options,
    insecure: bool,
    credential: Option<ExecutorCredential>,
    settings: Settings,
    certificate_lifetime: Duration,
    flags: BTreeMap<String, String>,
    join: Option<Vec<Seed>>,
    http: http::Settings,
    snapshots_set: bool,
    prepare: Option<Prepare>,
}

/// A hook that runs before the node accepts connections.
type Prepare = Box<dyn FnOnce(&Node) -> Result<(), String> + Send>;

impl Builder {
    pub(crate) fn new() -> Self {
        Builder {
            bind: None,
            port_flag: "--port".to_owned(),
            socket: None,
            probe_sockets: None,
            client: None,
            advertise: None,
            role: Role::Anyone,
            threads: None,
            io_threads: None,
            minimal: false,
            shared_thread: None,
            options: Options::default(),
            key: None,
            key_file: None,
            identity: identity::Options::default(),
            insecure: false,
            credential: None,
            settings: Settings::default(),
            certificate_lifetime: tls::VALID,
            flags: BTreeMap::new(),
            join: None,
            http: http::Settings::default(),
            snapshots_set: false,
            prepare: None,
        }
    }

    /// Sets the listen address for QUIC (UDP) and HTTP (TCP). Port 0 picks a free port. An unbound node has no network
    /// access.
    pub fn bind(mut self, address: impl Into<String>) -> Self {
        self.bind = Some(address.into());
        self
    }

    /// Names the flag that sets the port, for the error if the port cannot be bound. Default: `--port`.
    #[doc(hidden)]
    pub fn port_flag(mut self, flag: impl Into<String>) -> Self {
        self.port_flag = flag.into();
        self
    }

    /// Sets the address that peers use, which is also the node's id. Defaults to the bound address; port 0 means the bound
    /// port.
    pub fn advertise(mut self, address: SocketAddr) -> Self {
        self.advertise = Some(address);
        self
    }

    /// Uses a bound UDP socket instead of [`Builder::bind`], for example one of another network namespace. The node then
    /// serves no HTTP.
    #[doc(hidden)]
    pub fn socket(mut self, socket: std::net::UdpSocket) -> Self {
        self.socket = Some(socket);
        self
    }

    /// Sets where the TCP sockets come from that watch peers. They must be in the network namespace of [`Builder::socket`].
    #[doc(hidden)]
    pub fn probe_sockets(mut self, create: ProbeSockets) -> Self {
        self.probe_sockets = Some(create);
        self
    }

    /// Declares that the node opens its connections itself, and so can do without an address of its own.
    #[doc(hidden)]
    pub fn client(mut self, path: ClientPath) -> Self {
        self.identity.is_client = true;
        self.client = Some(path);
        self
    }

    /// Sets the cluster key file. [`ClusterKey::resolve`] describes the defaults.
    pub fn cluster_key(mut self, file: impl Into<PathBuf>) -> Self {
        self.key_file = Some(file.into());
        self
    }

    /// Sets the cluster key directly, instead of through a file.
    pub fn key(mut self, key: ClusterKey) -> Self {
        self.key = Some(key);
        self
    }

    /// Enrols with this token instead of using the cluster key. The token's role must be the node's, except that an
    /// operator node becomes a framework with a framework's token. Needs [`Builder::enrol_at`].
    pub fn join_token(mut self, token: JoinToken) -> Self {
        self.identity.token = Some(token);
        self
    }

    /// Names the masters that issue and renew this node's certificate. `masters` is called for each attempt, and may block.
    pub fn enrol_at(mut self, masters: impl Fn() -> Result<Vec<SocketAddr>, String> + Send + Sync + 'static) -> Self {
        self.identity.masters = Some(Arc::new(masters));
        self
    }

    /// Keeps the node's own key, which signs its executors' certificates, in this directory. An enrolled node also keeps its
    /// certificate there, and then starts without a token, unless it is given a cluster key.
    pub fn identity_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.identity.directory = Some(directory.into());
        self
    }

    /// Disables peer authentication. Traffic stays encrypted. The node has [`Role::Anyone`] and cannot connect to nodes
    /// that use a key.
    pub fn insecure(mut self, insecure: bool) -> Self {
        self.insecure = insecure;
        self
    }

    /// Authenticates as an executor. The node can then reach only the credential's issuer.
    pub fn executor(mut self, credential: ExecutorCredential) -> Self {
        self.credential = Some(credential);
        self
    }

    /// Like [`Builder::executor`], for a node that can get a [task certificate](crate::identity::tasks).
    #[doc(hidden)]
    pub fn task(mut self, credential: ExecutorCredential) -> Self {
        self.identity.is_task = true;
        self.role(Role::Executor).executor(credential)
    }

    /// Sets a hook that makes the memory allocator release free memory. Idle workers call it after many actors have exited,
    /// and the node's system thread calls it twice a second. It must be fast when there is nothing to release.
    pub fn on_idle(mut self, do_this: fn()) -> Self {
        self.options.when_idle = Some(do_this);
        self
    }

    /// Sets the heartbeat interval. Default: 1 s. A node with [`Role::Master`] and more than 1,024 connected agents stretches
    /// the interval between them and itself, up to 32 s, and to 100 s where neither side monitors the other.
    pub fn heartbeat(mut self, every: Duration) -> Self {
        self.settings.heartbeat = every;
        self
    }

    /// Sets how long a peer may be silent before it is lost. Default: 10 s. Between a master and an agent it is at least three
    /// of the peer's heartbeat intervals.
    pub fn peer_timeout(mut self, silence: Duration) -> Self {
        self.settings.silence = silence;
        self
    }

    /// Joins a cluster through these addresses or host names. See [`Node::join`].
    pub fn seeds(mut self, seeds: impl IntoIterator<Item = impl Into<Seed>>) -> Self {
        self.join.get_or_insert_default().extend(seeds.into_iter().map(Into::into));
        self
    }

    /// Restricts the supported frame versions, to emulate an older release.
    #[cfg(test)]
    pub(crate) fn speaks(mut self, versions: (u16, u16)) -> Self {
        self.settings.versions = versions;
        self
    }

    /// Sets the lifetime of the node's certificate, which is renewed after two thirds of it. Default: 30 days.
    pub fn certificate_lifetime(mut self, time: Duration) -> Self {
        self.certificate_lifetime = time;
        self
    }

    /// Limits the encoded size of remote messages and replies, in both directions. The default and maximum is 64 MB.
    pub fn max_message_size(mut self, bytes: usize) -> Self {
        self.settings.message_max = bytes.min(libprocess_wire::codec::LIMIT as usize);
        self
    }

    /// Sets the values that `/flags` shows. Redact secrets first.
    pub fn flags(mut self, flags: BTreeMap<String, String>) -> Self {
        self.flags = flags;
        self
    }

    /// Names the authentication realms of read-only and read-write endpoints. Defaults: `libprocess-readonly` and
    /// `libprocess-readwrite`.
    pub fn realms(mut self, read: impl Into<String>, write: impl Into<String>) -> Self {
        self.http.realms = http::Realms { read: read.into(), write: write.into() };
        self
    }

    /// Sets what other users of this host may do over HTTP on loopback, in place of [`http::LocalUsers::default`]. With `None`,
    /// they have full access.
    pub fn local_users(mut self, policy: impl Into<Option<http::LocalUsers>>) -> Self {
        self.http.local_users = policy.into();
        self
    }

    /// Serves HTTPS on the node's port.
    pub fn https(mut self, https: http::Https) -> Self {
        self.http.https = Some(https);
        self
    }

    /// Sets the credential with which this node authenticates as a principal, in addition to its certificate.
    pub fn credential(mut self, credential: http::Credential) -> Self {
        self.http.credential = Some(credential);
        self
    }

    /// Routes unmatched paths to this actor: with `master`, `/state` becomes `/master/state`.
    pub fn delegate(mut self, actor: impl Into<String>) -> Self {
        self.http.delegate = Some(actor.into());
        self
    }

    /// Declares that the node's routes are permanent. It then responds 503 instead of 404 until [`Node::set_ready`], during
    /// shutdown, and for the routes of an actor that has exited.
    pub fn daemon(mut self) -> Self {
        self.http.is_daemon = true;
        self
    }

    /// Rate-limits `/metrics/snapshot` and `/metrics`; excess requests wait. The default is
    /// `LIBPROCESS_METRICS_SNAPSHOT_ENDPOINT_RATE_LIMIT` (empty for unlimited), or else two per second.
    pub fn snapshot_limit(mut self, limit: Option<RateLimit>) -> Self {
        self.http.snapshots = limit;
        self.snapshots_set = true;
        self
    }

    /// The level at which the program logs; `/logging/toggle` only raises it. By default `info`.
    pub fn log_level(mut self, level: tracing::Level) -> Self {
        self.http.log_level = level;
        self
    }

    /// Sets the node's role.
    pub fn role(mut self, role: Role) -> Self {
        self.role = role;
        self
    }

    /// Sets the number of shared worker threads. Default: one per core.
    pub fn threads(mut self, threads: usize) -> Self {
        self.threads = Some(threads);
        self
    }

    /// Sets the number of threads that serve QUIC connections. Default: one, and for a master one more per two cores, up to 8.
    #[cfg(test)]
    pub(crate) fn io_threads(mut self, threads: usize) -> Self {
        self.io_threads = Some(threads);
        self
    }

    /// Like [`Builder::minimal`], on a thread that other nodes share.
    #[doc(hidden)]
    pub fn shared_thread(mut self, thread: &SharedThread) -> Self {
        self.shared_thread = Some(thread.clone());
        self.minimal()
    }

    /// Runs actors, timers and sockets on one thread, and serves endpoints over QUIC only. This suits hosts with hundreds of
    /// nodes. A handler that blocks stalls the whole node, including its heartbeats. Overrides [`Builder::threads`].
    pub fn minimal(mut self) -> Self {
        self.minimal = true;
        self
    }

    /// Overrides the capacity of every mailbox, for testing backpressure.
    pub fn override_capacity(mut self, messages: usize) -> Self {
        self.options.capacity = Some(messages);
        self
    }

    /// Sets the time slice after which an actor yields. Default: 256 messages (minimum 32) or 500 µs. Time is checked only
    /// between some messages, so a slice can last about twice as long.
    pub fn time_slice(mut self, messages: u32, time: Duration) -> Self {
        self.options.slice = Slice::new(messages, time);
        self
    }

    /// Shuts the node down with this timeout when a top-level supervisor fails. [`Node::wait_for_shutdown`] returns the reason.
    pub fn shut_down_on_failure(mut self, timeout: Duration) -> Self {
        self.options.ends_with_top = Some(timeout);
        self
    }

    /// Runs a hook before the node accepts connections, to install authenticators, firewall rules or span sinks.
    /// [`Builder::start`] returns its error.
    pub fn prepare(mut self, prepare: impl FnOnce(&Node) -> Result<(), String> + Send + 'static) -> Self {
        self.prepare = Some(Box::new(prepare));
        self
    }

    /// Starts the node.
    ///
    /// # Errors
    /// A thread cannot be started, the address cannot be bound, or there is no usable key.
    pub async fn start(self) -> io::Result<Node> {
        self.start_boxed().await
    }

    // Boxed, so that it is compiled once. An `async fn` is compiled in every crate that awaits it.
    fn start_boxed(mut self) -> BoxFuture<'static, io::Result<Node>> {
        Box::pin(async move {
            if !self.snapshots_set
                && let Ok(text) = std::env::var(SNAPSHOT_LIMIT)
            {
                self.http.snapshots = snapshot_limit(&text)?;
            }
            let bound = match self.socket.take() {
                Some(socket) => Some(adopt(socket, self.advertise)?),
                None if matches!(self.client, Some(ClientPath::Public(_))) => Some(anywhere()?),
                None => self.bind.as_ref().map(|text| bind(text, self.advertise, &self.port_flag)).transpose()?,
            };
            let sockets = match bound {
                Some(bound) => {
                    let stored = self.stored()?;
                    let trust = self.trust(&bound, stored.as_ref())?;
                    Some((bound, trust, stored))
                }
                None => None,
            };
            let role = match &sockets {
                Some((_, Trust::Nobody, _)) => Role::Anyone,
                Some((_, Trust::Executor(credential), _)) => credential.role(),
                Some((_, Trust::Enrolled(_), _)) => self.identity.token.as_ref().map_or(self.role, JoinToken::role),
                _ => self.role,
            };
            // Without peer authentication the node has no role, but it still does the work of one.
            let purpose = if role == Role::Anyone { self.role } else { role };
            self.settings.interval_role = IntervalRole::of(purpose);
            self.settings.is_command = self.client.is_some() && self.role == Role::Operator;
            if purpose == Role::Master {
                self.io_threads.get_or_insert((1 + cores() / 2).min(IO_THREADS_MAX));
            }
            // These daemons wait for sockets and disks, whose threads need the core on which an actor's thread would spin.
            let idling = if matches!(purpose, Role::Master | Role::Agent) { Idling::Sleep } else { Idling::SpinFirst };
            let threads = match self.minimal {
                true => Threads::start_minimal(self.shared_thread.take())?,
                false => Threads::start(self.threads, role == Role::Executor && !self.identity.is_task, idling)?,
            };
            self.http.is_silent = self.minimal || role == Role::Executor;
            self.http.runs_task = self.identity.is_task && !self.minimal;
            let leave = {
                let threads = threads.clone();
                Box::new(move |worker: &crate::runtime::engine::Worker| threads.leave(worker))
            };
            let parts = Parts {
                role,
                clock: threads.clock().clone(),
                engine: threads.clone(),
                disk: Arc::new(crate::runtime::os::files::RealDisk::default()),
                options: self.options,
                leave,
            };
            let core: Arc<NodeCore> = NodeCore::new(parts);
            core.http().settings.get_or_init(|| self.http.clone());
            let node = Node::from_core(core.clone());
            let opened = match self.prepare.take().map_or(Ok(()), |prepare| prepare(&node)) {
                Ok(()) => self.open(&node, purpose, &threads, sockets).await,
                Err(why) => Err(io::Error::new(io::ErrorKind::InvalidInput, why)),
            };
            if opened.is_err() {
                node.shut_down(Duration::ZERO).await;
            }
            opened.map(|()| node)
        })
    }

    async fn open(
        self,
        node: &Node,
        purpose: Role,
        threads: &Arc<Threads>,
        sockets: Option<(Bound, Trust, Option<Stored>)>,
    ) -> io::Result<()> {
        let core = &node.core;
        let (listener, anonymous) = match sockets {
            Some((Bound { udp, tcp, local, advertised }, trust, stored)) => {
                let valid = self.certificate_lifetime;
                let identity = Identity::new(core, advertised, trust.clone(), stored, self.identity, valid);
                core.identity.get_or_init(|| identity.clone());
                let io_threads = self.io_threads.unwrap_or(1);
                let sockets = Sockets { udp, probes: self.probe_sockets, client: self.client };
                let carrier = Quic::start(threads, io_threads, purpose, core, sockets, identity.configure(&trust)?).await?;
                identity.join(carrier.clone(), self.role != Role::Operator).await?;
                let advertised = *identity.address.lock();
                core.locate(advertised);
                let network = Network::start(core, carrier.clone(), self.settings);
                identity.refresh(core, &network);
                core.bind(advertised, network.clone());
                carrier.claim_relay(core);
                let anonymous = match trust {
                    _ if local.ip().is_loopback() => AnonymousAccess::All,
                    Trust::Nobody => AnonymousAccess::Read,
                    Trust::Cluster(_) | Trust::Enrolled(_) | Trust::Executor(_) => AnonymousAccess::Nothing,
                };
                renewal::start(core, &network, trust, valid);
                (tcp, anonymous)
            }
            None => (None, AnonymousAccess::All),
        };
        node.open(listener, anonymous, env!("CARGO_PKG_VERSION"), self.flags).await?;
        match self.join {
            Some(seeds) => node.join_now(seeds).await.map_err(io::Error::other),
            None => Ok(()),
        }
    }

    fn stored(&self) -> io::Result<Option<Stored>> {
        let Some(directory) = self.identity.directory.as_ref().filter(|_| !self.insecure) else { return Ok(None) };
        match Stored::open(directory) {
            // A holder of the cluster key can do without a key of its own.
            Err(error) if self.identity.token.is_none() && !Stored::exists(directory) => {
                tracing::debug!(%error, "deriving the key for executors from the cluster key");
                Ok(None)
            }
            stored => stored.map(Some),
        }
    }

    /// Chooses how the node authenticates itself and its peers.
    fn trust(&mut self, bound: &Bound, stored: Option<&Stored>) -> io::Result<Trust> {
        if let Some(credential) = self.credential.take() {
            return Ok(Trust::Executor(credential));
        }
        if self.insecure {
            return Ok(Trust::Nobody);
        }
        let grant = stored.and_then(|stored| stored.grant.clone());
        match (self.identity.token.as_ref().map(JoinToken::role), self.role) {
            (None, _) if grant.is_none() || self.key.is_some() || self.key_file.is_some() => {}
            (None, _) | (Some(Role::Framework), Role::Operator) | (Some(_), Role::Anyone) => {
                return Ok(Trust::Enrolled(grant));
            }
            (Some(granted), role) if granted == role => return Ok(Trust::Enrolled(grant)),
            (Some(_), Role::Master) => return Err(io::Error::other("a master needs the cluster key; remove --join_token")),
            (Some(granted), role) => {
                let why = format!("the join token has the role {granted}; create one with {}", Tool::NewToken(Some(role)));
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
            }
        }
        let key = match self.key.take() {
            Some(key) => Some(key),
            None => ClusterKey::resolve(self.key_file.as_deref(), bound.local.ip().is_loopback())?,
        };
        key.map(Trust::Cluster).ok_or_else(|| {
            let why = format!(
                "{} can be reached from other machines, so a cluster key is needed: create one with {} and {}",
                bound.local,
                Tool::NewKey,
                Tool::Identities
            );
            io::Error::new(io::ErrorKind::PermissionDenied, why)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_snapshots_is_read_as_mesos_writes_it() {
        assert_eq!(snapshot_limit(" ").unwrap(), None);
        assert_eq!(snapshot_limit("5/1secs").unwrap(), Some(RateLimit { count: 5, period: Duration::from_secs(1) }));
        assert!(snapshot_limit("often").unwrap_err().to_string().contains(SNAPSHOT_LIMIT));
    }
}
