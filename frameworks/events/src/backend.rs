//! The actor `backend`: starts sessions for the API nodes, and counts them.

mod reader;
mod watcher;
mod writer;

use std::{
    collections::BTreeMap,
    fmt,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use libprocess::{Phase, collections::Collect, membership::Seed, prelude::*};
use serde_json::json;
use tokio::sync::Semaphore;

use self::{
    reader::Reader,
    watcher::{ToWatcher, Watcher},
    writer::Writer,
};
use crate::{
    Error,
    kafka::{Kafka, Login},
    log::Log,
    membership,
    messages::{Outcome, Partition, Session, ToBackend},
    protocol::Mode,
};

/// Requests for topics and offsets that may wait for Kafka.
const MAX_LOOKUPS: usize = 256;
/// The mailbox of a session. Its client sends one call at a time.
const SESSION_CAPACITY: usize = 32;

/// The flags of a back end.
#[derive(clap::Args, Clone)]
#[group(id = "events_backend")]
pub struct Config {
    /// The name of the service, which all its nodes share.
    #[arg(long, env = "MESOS_EVENTS_NAME", default_value = "events")]
    pub(crate) name: String,
    /// Some of Kafka's brokers, separated by commas.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required = true)]
    pub(crate) kafka: Vec<Seed>,
    /// The user that --kafka_password belongs to.
    #[arg(long = "kafka_user", value_name = "NAME", default_value = "admin")]
    pub(crate) kafka_user: String,
    /// Log in to Kafka with SASL/PLAIN. Use the variable or file://PATH to keep the password off the command line.
    #[arg(long = "kafka_password", value_name = "SECRET")]
    pub(crate) kafka_password: Option<String>,
    /// Number of partitions of a new topic.
    #[arg(long, value_name = "NUMBER", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) partitions: u32,
    /// Further sessions are refused.
    #[arg(long = "max_sessions", value_name = "NUMBER", default_value_t = 20_000)]
    pub(crate) max_sessions: usize,
    /// Memory for the buffers of all sessions. Readers and writers get half each.
    #[arg(long = "buffer_memory", value_name = "MIB", default_value_t = 256, value_parser = clap::value_parser!(u32).range(4..=65_536))]
    pub(crate) buffer_memory: u32,
    /// A session without a call for this many seconds ends. Its cookie stays valid.
    #[arg(long = "session_timeout_secs", value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(15..))]
    pub(crate) session_timeout_secs: u32,
}

/// It hides the password.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Starts a back end on a node, and returns its top actor.
pub async fn start(node: &Node, masters: &str, config: Config) -> Result<Pid, Exit> {
    membership::join(node, masters).await?;
    let login = config.kafka_password.clone().map(|password| Login { user: config.kafka_user.clone(), password });
    let log = Arc::new(Kafka::new(config.kafka.iter().map(ToString::to_string).collect(), login));
    start_on(node, config, log).await
}

pub(crate) async fn start_on(node: &Node, config: Config, log: Arc<dyn Log>) -> Result<Pid, Exit> {
    let half = || Arc::new(Semaphore::new((config.buffer_memory as usize) << 19));
    let (read_memory, write_memory) = (half(), half());
    let shared = Arc::new(Shared { config, log, read_memory, write_memory, is_stopping: AtomicBool::new(false) });
    let top = node.supervisor("events").start().await?;
    top.child::<Backend>("backend", shared).start().await?;
    Ok(top.pid())
}

/// What the actors of a back end have in common.
struct Shared {
    config: Config,
    log: Arc<dyn Log>,
    /// One permit for each byte that may be buffered.
    read_memory: Arc<Semaphore>,
    write_memory: Arc<Semaphore>,
    is_stopping: AtomicBool,
}

impl Shared {
    fn session_timeout(&self) -> Duration {
        secs(self.config.session_timeout_secs.into())
    }
}

/// A number that one actor sets and the metrics read.
type Progress = Arc<AtomicU64>;

struct Backend {
    shared: Arc<Shared>,
    supervisor: Supervisor,
    /// By the monitor of the session's actor. The number is a reader's position, or a writer's buffered events.
    sessions: BTreeMap<u64, (Session, Progress)>,
    watchers: BTreeMap<Partition, Watched>,
    /// Gives each watcher a new name, because its predecessor may still be stopping.
    watchers_started: u64,
    lookups: usize,
}

struct Watched {
    pid: Pid<ToWatcher>,
    end: Progress,
    readers: usize,
}

#[derive(Debug)]
enum Message {
    Api(Sender, ToBackend),
    LookedUp,
    Metrics(Reply<BTreeMap<String, f64>>),
    StopAccepting(Reply<()>),
}

impl Actor for Backend {
    type Args = Arc<Shared>;
    type Message = Message;

    async fn start(shared: Arc<Shared>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let supervisor = ctx.supervisor("sessions").intensity(100, secs(1)).spread().start().await?;
        ctx.link(&supervisor.pid());
        ctx.port(Message::Api);
        ctx.join_group(membership::group(&shared.config.name)).await?;
        ctx.join_shutdown(Phase::StopAccepting, Message::StopAccepting);
        let me = ctx.me();
        ctx.node().metrics().ask_all("events/", move || {
            let metrics = me.ask(Message::Metrics, secs(5));
            async { metrics.await.map_err(|error| error.to_string()) }
        });
        let (sessions, watchers) = Default::default();
        Ok(Backend { shared, supervisor, sessions, watchers, watchers_started: 0, lookups: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Api(sender, request) if membership::is_trusted(&ctx.node(), &sender) => self.serve(request, ctx).await,
            Message::Api(..) => {}
            Message::LookedUp => self.lookups -= 1,
            Message::Metrics(reply) => reply.send(self.metrics()),
            Message::StopAccepting(reply) => {
                self.shared.is_stopping.store(true, Relaxed);
                ctx.leave_group(membership::group(&self.shared.config.name)).await?;
                reply.send(());
            }
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Relation::Monitor(monitor) = notice.relation else { return Err(notice.reason) };
        if let Some((session, _)) = self.sessions.remove(&monitor).filter(|(session, _)| session.mode == Mode::Read) {
            self.release_watcher(&session, ctx);
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(json!({ "sessions": self.sessions.len(), "watched_partitions": self.watchers.len() }))
    }
}

impl Backend {
    async fn serve(&mut self, request: ToBackend, ctx: &mut Context<Self>) {
        let log = self.shared.log.clone();
        match request {
            ToBackend::Partitions { topic, create, reply, .. } => {
                let create = create.then_some(self.shared.config.partitions);
                self.look_up(async move { log.partitions(&topic, create).await }, reply, ctx);
            }
            ToBackend::Offsets { partition, reply, .. } => {
                self.look_up(async move { log.offsets(&partition).await }, reply, ctx);
            }
            ToBackend::Open { session, reply } => reply.send(self.open(session, ctx).await),
        }
    }

    /// Waits for Kafka without holding up the mailbox.
    fn look_up<T: Send + 'static>(
        &mut self,
        lookup: impl Future<Output = Result<T, Error>> + Send + 'static,
        reply: Outcome<T>,
        ctx: &mut Context<Self>,
    ) {
        if self.lookups == MAX_LOOKUPS {
            return reply.send(Err(Error::busy("too many sessions are being allocated")));
        }
        self.lookups += 1;
        ctx.pipe(async move { reply.send(lookup.await) }, |()| Message::LookedUp);
    }

    async fn open(&mut self, session: Session, ctx: &mut Context<Self>) -> Result<SocketAddr, Error> {
        let (node, name, shared) = (ctx.node(), session.actor(), self.shared.clone());
        if shared.is_stopping.load(Relaxed) {
            return Err(Error::unavailable("the back end is shutting down"));
        }
        if self.sessions.len() >= shared.config.max_sessions {
            let message = "the back end has reached --max_sessions; dispose of sessions, or add back ends";
            return Err(Error { retry_after_ms: Some(5000), ..Error::busy(message) });
        }
        // A session is not restarted, because only its client's cookie knows where to go on.
        let progress = Progress::default();
        let started = match session.mode {
            Mode::Write => {
                let child = self.supervisor.child::<Writer>(name, (shared, session.clone(), progress.clone()));
                child.restart(Restart::Temporary).capacity(SESSION_CAPACITY).start().await.map(|pid| pid.erase())
            }
            Mode::Read => {
                let watcher = self.acquire_watcher(&session.partition).await.map_err(cannot_start)?;
                let child = self.supervisor.child::<Reader>(name, (shared, session.clone(), progress.clone(), watcher));
                let started = child.restart(Restart::Temporary).capacity(SESSION_CAPACITY).start().await;
                started.map(|pid| pid.erase()).inspect_err(|_| self.release_watcher(&session, ctx))
            }
        };
        match started {
            Ok(pid) => drop(self.sessions.insert(ctx.monitor(&pid), (session, progress))),
            Err(SpawnError::NameTaken(_)) => {}
            Err(error) => return Err(cannot_start(error)),
        }
        Ok(node.address())
    }

    /// The readers of a partition share one watcher.
    async fn acquire_watcher(&mut self, partition: &Partition) -> Result<Pid<ToWatcher>, SpawnError> {
        if let Some(watched) = self.watchers.get_mut(partition) {
            watched.readers += 1;
            return Ok(watched.pid.clone());
        }
        self.watchers_started += 1;
        let (name, end) = (format!("watcher-{partition}-{}", self.watchers_started), Progress::default());
        let child = self.supervisor.child::<Watcher>(name, (self.shared.log.clone(), partition.clone(), end.clone()));
        let capacity = 2 * self.shared.config.max_sessions;
        let pid = child.restart(Restart::Transient).capacity(capacity).start().await?;
        self.watchers.insert(partition.clone(), Watched { pid: pid.clone(), end, readers: 1 });
        Ok(pid)
    }

    fn release_watcher(&mut self, session: &Session, ctx: &mut Context<Self>) {
        let Some(watched) = self.watchers.get_mut(&session.partition) else { return };
        watched.readers -= 1;
        if watched.readers == 0 {
            ctx.finish_child(&watched.pid);
            self.watchers.remove(&session.partition);
        }
    }

    fn metrics(&self) -> BTreeMap<String, f64> {
        let lag = |(session, progress): &(Session, Progress)| {
            let lag = match self.watchers.get(&session.partition) {
                Some(watched) if session.mode == Mode::Read => {
                    watched.end.load(Relaxed).saturating_sub(progress.load(Relaxed))
                }
                _ => progress.load(Relaxed),
            };
            (format!("events/lag/{}/{}", session.partition, session.actor()), lag as f64)
        };
        let totals = [
            ("events/sessions", self.sessions.len()),
            ("events/read_buffer_free_bytes", self.shared.read_memory.available_permits()),
            ("events/write_buffer_free_bytes", self.shared.write_memory.available_permits()),
        ];
        self.sessions.values().map(lag).chain(totals.map(|(name, value)| (name.to_owned(), value as f64))).collect_map()
    }
}

fn cannot_start(error: SpawnError) -> Error {
    Error::unavailable(format!("cannot start the session: {error}"))
}
