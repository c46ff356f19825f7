//! Starts a keyed type. The rest of the crate does not depend on the actor's type, so it is compiled once.

mod alias;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, Weak, atomic::AtomicBool},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use libprocess::{
    Durable, WireType, codec,
    conditions::{Condition, Kind},
    hosted::{History, Hosted},
    prelude::*,
    wire::{self, Dropped, EncodedReply, Term},
};
use parking_lot::Mutex;
use serde_json::json;

use self::alias::Alias;
pub(crate) use self::alias::GetStoredName;
use crate::{
    Config, Keys, Site, SiteConfig,
    budget::{Budget, Limit, LimitCause},
    config::check_name,
    errors::StoreError,
    formats::{Encoded, Types},
    host::{Host, Overview},
    json,
    keys::Gateway,
    needs::Needs,
    owner::Owner,
    pacing::Pacing,
    protocol::{Parking, actor_name},
    router::{self, Router},
    site::Started,
    state::v1,
    stream::{self, Streams},
};

/// How long an actor may take to stop after its owner was deposed.
const STOP_TIMEOUT: Duration = millis(100);

/// The actors of type `A`, one for each key. Cheap to clone. They keep running when it is dropped.
pub struct Keyed<A: Actor> {
    keys: Keys<A::Message>,
    stored_name: Arc<str>,
    /// `None` if the type has no streams.
    stream_server: Option<Arc<stream::http::Server>>,
}

impl<A: Actor> Clone for Keyed<A> {
    fn clone(&self) -> Self {
        Keyed { keys: self.keys.clone(), stored_name: self.stored_name.clone(), stream_server: self.stream_server.clone() }
    }
}

impl<A: Durable<Message: Wire>> Keyed<A> {
    /// Starts this node's share of the type `name`, with the default settings. It does not wait for the other instances.
    ///
    /// # Errors
    /// The node has no [`Site`], or this program cannot read the stored data.
    pub async fn start(node: &Node, name: &str) -> Result<Self, Exit>
    where
        A: Actor<Args = ()>,
    {
        Self::start_with(node, name, (), Config::new()).await
    }

    /// Like [`Keyed::start`], with settings, and with arguments that each actor gets a clone of.
    pub async fn start_with(node: &Node, name: &str, args: A::Args, config: Config) -> Result<Self, Exit> {
        let item = config.streams.as_ref().map(|streams| (streams.wire)());
        let types = Types { event: WireType::of::<A::Event>(), message: WireType::of::<A::Message>(), item };
        let factory = Box::new(Typed::<A> { args: Mutex::new(args), capacity: config.capacity });
        let Started { keyed, gateway } = start(node, name, config, types, factory).await?;
        let new_server = |streams| stream::http::Server::new(&gateway, streams, keyed.budget.followers.clone());
        let stream_server = keyed.config.streams.clone().map(new_server);
        Ok(Keyed { keys: Keys::new(gateway), stored_name: keyed.name.clone(), stream_server })
    }

    /// See [`Keys::pid`].
    pub fn pid(&self, key: impl AsRef<str>) -> Pid<A::Message> {
        self.keys.pid(key)
    }

    /// Lets callers with write access send this type's messages as JSON, at `POST /call/TYPE/KEY/VARIANT`, and follow
    /// its streams at `GET /call/TYPE/KEY/stream`. See [`Node::accept_json`].
    pub fn accept_json(&self) -> Result<(), Exit> {
        if self.stored_name != self.keys.gateway.name {
            json::accept(&self.keys, &self.stored_name, self.stream_server.clone())?;
        }
        json::accept(&self.keys, &self.keys.gateway.name, self.stream_server.clone())
    }

    /// A handle that names only the message type.
    pub fn keys(&self) -> Keys<A::Message> {
        self.keys.clone()
    }
}

fn start<'a>(
    node: &'a Node,
    public_name: &'a str,
    config: Config,
    types: Types,
    factory: Box<dyn Factory>,
) -> BoxFuture<'a, Result<Started, Exit>> {
    Box::pin(async move {
        let name: Arc<str> = config.stored_as.as_deref().unwrap_or(public_name).into();
        check_name(public_name)?;
        check_name(&name)?;
        config.validate()?;
        let site = Site::of(node).await?;
        let has_data = site.unstarted_types.lock().remove(&*name);
        let keyed = Arc::new(KeyedType {
            name: name.clone(),
            public_name: public_name.into(),
            config,
            site: site.config.clone(),
            budget: site.budget.clone(),
            pacing: site.pacing.clone(),
            types,
            factory,
            overview: Mutex::new(Overview::starting()),
            parked: Mutex::default(),
            is_new: AtomicBool::new(!has_data),
            unstarted_types: site.unstarted_types.clone(),
            siblings: Arc::downgrade(&site.started),
        });
        check_names_are_free(&site, &keyed)?;
        let supervisor = node.supervisor(format!("{name}.supervisor")).start().await?;

        let own = node.address();
        let args = router::Args {
            name: name.clone(),
            wire: types.message,
            look_up: Arc::new(move || async move { vec![own] }.boxed()),
        };
        let router = supervisor.child::<Router>(format!("{name}.router"), args).restart(Restart::Transient);
        let gateway = Gateway::new(node, public_name, router.capacity(router::CAPACITY).start().await?);
        let started = Started { keyed: keyed.clone(), gateway };
        // Before the host starts, since a reminder may start an actor that calls `Keys::local`.
        site.started.lock().insert(public_name.to_owned(), started.clone());

        let Err(error) = start_host(&supervisor, keyed).await else {
            warn_of_defects(node, public_name, types);
            return Ok(started);
        };
        site.started.lock().remove(public_name);
        node.stop(&supervisor.pid(), secs(5)).await;
        Err(match error {
            SpawnError::Failed(Exit::Failed(cause)) => {
                Exit::failed(format!("cannot start the keyed type {public_name}: {cause}"))
            }
            error => error.into(),
        })
    })
}

fn check_names_are_free(site: &Site, keyed: &KeyedType) -> Result<(), Exit> {
    for other in site.types() {
        for name in [&keyed.public_name, &keyed.name] {
            if *name == other.public_name || *name == other.name {
                return Err(Exit::failed(format!(
                    "cannot start the keyed type {}: the running type {} already uses the name {name}; choose another name",
                    keyed.public_name, other.public_name
                )));
            }
        }
    }
    Ok(())
}

async fn start_host(supervisor: &Supervisor, keyed: Arc<KeyedType>) -> Result<(), SpawnError> {
    if keyed.public_name != keyed.name {
        supervisor.child::<Alias>(&*keyed.public_name, keyed.name.clone()).start().await?;
    }
    // The host has its own thread, and its replicas run on the network's, so that busy actors cannot make the instance look dead.
    supervisor.child::<Host>(&*keyed.name, keyed.clone()).pinned().start().await?;
    Ok(())
}

/// The type still starts, because its other messages and events work.
fn warn_of_defects(node: &Node, name: &str, types: Types) {
    if let Some(defect) = types.message.defect().or_else(|| types.event.defect()).or_else(|| types.item?.defect()) {
        let message = format!("calls to the keyed type {name} will fail, because {defect}");
        node.conditions().set(&format!("{name} types"), Some(Condition::new(Kind::TypeDefective, message)));
    }
}

/// What the actors of one type on a node share.
pub(crate) struct KeyedType {
    /// The name in files, rows and messages between instances, which never changes.
    pub(crate) name: Arc<str>,
    /// The name that the program uses, and that the keys' actors have.
    pub(crate) public_name: Arc<str>,
    pub(crate) config: Config,
    pub(crate) site: Arc<Mutex<SiteConfig>>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) pacing: Arc<Pacing>,
    pub(crate) types: Types,
    pub(crate) factory: Box<dyn Factory>,
    pub(crate) overview: Mutex<Overview>,
    /// The keys that have blocked a thread or crashed the process. They do not run until an operator has acted.
    pub(crate) parked: Mutex<BTreeSet<Arc<str>>>,
    /// No partition has formed anywhere, as far as this node knows, and no backup is being restored.
    pub(crate) is_new: AtomicBool,
    /// See [`Site::unstarted_types`].
    pub(crate) unstarted_types: Arc<Mutex<BTreeSet<String>>>,
    siblings: Weak<Mutex<BTreeMap<String, Started>>>,
}

impl KeyedType {
    pub(crate) fn streams(&self) -> Result<&Streams, StoreError> {
        self.config.streams.as_ref().ok_or_else(|| StoreError::NoStreams(self.public_name.clone()))
    }

    pub(crate) fn check_item_type(&self, given: &'static WireType) -> Result<(), StoreError> {
        let expected = (self.streams()?.wire)();
        if std::ptr::eq(expected, given) { Ok(()) } else { Err(StoreError::WrongItemType { expected, given }) }
    }

    /// A type that this node has started, which may be this one, by its stored name.
    pub(crate) fn sibling(&self, name: &str) -> Option<Arc<KeyedType>> {
        Some(self.siblings.upgrade()?.lock().values().find(|started| *started.keyed.name == *name)?.keyed.clone())
    }

    /// Like [`KeyedType::sibling`], by the name that the program uses. A type that seems to be renamed does not count, since the
    /// stored messages to it would never arrive once it has its `stored_as`.
    pub(crate) fn sibling_called(&self, public_name: &str) -> Option<Arc<KeyedType>> {
        let sibling = self.siblings.upgrade()?.lock().get(public_name)?.keyed.clone();
        sibling.check_is_no_rename().is_ok().then_some(sibling)
    }

    /// Of all types that this node has started. `None` once the node has shut down.
    pub(crate) fn needs(&self) -> Option<Needs> {
        let instances = self.site.lock().instances;
        Some(Needs::of(&self.siblings.upgrade()?.lock(), instances))
    }

    /// The node that leads a partition, as far as this one knows.
    pub(crate) fn leader_of(&self, partition: u32) -> Option<SocketAddr> {
        self.overview.lock().partitions.get(partition as usize)?.node
    }

    /// Of the instances that answer, including this one.
    pub(crate) fn hosts(&self, node: &Node) -> Vec<Pid<Parking>> {
        self.overview.lock().nodes.iter().map(|at| node.pid(&Address::new(&*self.name, *at))).collect()
    }

    /// False if the key is not parked. An instance that misses this shows the key as parked again when it leads.
    pub(crate) fn unpark(&self, node: &Node, key: &Arc<str>) -> bool {
        let was_parked = self.parked.lock().remove(key);
        if was_parked {
            for host in self.hosts(node) {
                let _ = host.tell(Parking::Unpark(key.clone()));
            }
        }
        was_parked
    }

    pub(crate) fn directory(&self) -> PathBuf {
        self.site.lock().directory.join(&*self.name)
    }

    pub(crate) fn replica_directory(&self, partition: u32) -> PathBuf {
        self.directory().join(partition.to_string())
    }

    /// A partition's share of [`SiteConfig::max_state_bytes`].
    pub(crate) fn type_limit(&self) -> Limit {
        Limit {
            bytes: self.site.lock().max_state_bytes / u64::from(self.config.partitions),
            cause: LimitCause::MaxStateBytes,
        }
    }

    /// The limit of release 0.4.0, whose instances may hold the partition until it moves to disk.
    pub(crate) fn memory_limit(&self) -> Limit {
        let site = self.site.lock();
        let quarter = [site.memory_bytes, site.disk_bytes].into_iter().flatten().min().map_or(u64::MAX, |bytes| bytes / 4);
        let share = site.max_state_bytes.min(quarter) / u64::from(self.config.partitions);
        Limit { bytes: share.min(v1::MAX_PARTITION_BYTES), cause: LimitCause::InMemory }
    }

    pub(crate) fn describe(&self) -> serde_json::Value {
        let limit = self.type_limit().bytes;
        let free = self.budget.usage().free();
        let Overview { waiting_for, partitions, is_on_disk, .. } = &*self.overview.lock();
        let largest = partitions.iter().map(|view| view.led.bytes).max().unwrap_or(0);
        let limit =
            if *is_on_disk { limit.min(free.map_or(u64::MAX, |free| largest + free)) } else { self.memory_limit().bytes };
        json!({
            "name": self.public_name,
            "waiting_for": waiting_for,
            "is_on_disk": is_on_disk,
            "max_partition_bytes": limit,
            "partitions": partitions,
        })
    }
}

pub(crate) trait Factory: Send + Sync {
    fn spawn(&self, ctx: &mut Context<Owner>, name: String, history: Arc<dyn History>) -> Result<Hosted, SpawnError>;
    fn deliver(
        &self,
        to: &Hosted,
        message: &Encoded,
        reply: Option<EncodedReply>,
        term: Option<Term>,
        tag: Option<u32>,
    ) -> Result<(), AskError>;
    /// Whether the encoding of a request differs from one time to the next.
    fn has_random_order(&self, request: &Encoded) -> bool;
    fn is_running(&self, node: &Node, type_name: &str, key: &str) -> bool;
    fn event_as_json(&self, version: u16, bytes: &[u8]) -> String;
    fn message_as_json(&self, message: &Encoded) -> String;
    fn event_from_json(&self, text: &str) -> Result<Vec<u8>, json::ValueError>;
    fn message_from_json(&self, text: &str) -> Result<Vec<u8>, json::ValueError>;
}

struct Typed<A: Actor> {
    args: Mutex<A::Args>,
    capacity: usize,
}

impl<A: Durable<Message: Wire>> Factory for Typed<A> {
    fn spawn(&self, ctx: &mut Context<Owner>, name: String, history: Arc<dyn History>) -> Result<Hosted, SpawnError> {
        let args = self.args.lock().clone();
        Hosted::spawn(ctx.spawn::<A>(name, args).capacity(self.capacity).shutdown(STOP_TIMEOUT), history)
    }

    fn deliver(
        &self,
        to: &Hosted,
        message: &Encoded,
        reply: Option<EncodedReply>,
        term: Option<Term>,
        tag: Option<u32>,
    ) -> Result<(), AskError> {
        wire::dropping_because(Dropped::TakenBack, || {
            let (decoded, _) = libprocess::wire::relay(reply, || {
                libprocess::wire::WireType::decode::<A::Message>(message.version, &message.bytes)
            });
            let mut message = Some(decoded.map_err(|_| AskError::NotUnderstood)?);
            match (tag, term) {
                (Some(tag), term) => to.deliver_tagged(&mut message, term, tag),
                (None, Some(term)) => to.pid().route().ask(None, &mut message, term),
                (None, None) => to.pid().route().offer(None, &mut message),
            }
        })
    }

    fn has_random_order(&self, request: &Encoded) -> bool {
        let encode_again = || {
            let decode = || wire::WireType::decode::<A::Message>(request.version, &request.bytes);
            wire::relay(Some(Reply::pair().0), || codec::encode(&decode().ok()?).ok()).0
        };
        // A map of two entries has the same order by chance, half of the time.
        let first = encode_again();
        (0..32).any(|_| encode_again() != first)
    }

    fn is_running(&self, node: &Node, type_name: &str, key: &str) -> bool {
        node.find::<A::Message>(&actor_name(type_name, key)).is_some()
    }

    fn event_as_json(&self, version: u16, bytes: &[u8]) -> String {
        json::stored::<A::Event>(version, bytes)
    }

    fn message_as_json(&self, message: &Encoded) -> String {
        json::stored::<A::Message>(message.version, &message.bytes)
    }

    fn event_from_json(&self, text: &str) -> Result<Vec<u8>, json::ValueError> {
        json::to_stored::<A::Event>(text)
    }

    fn message_from_json(&self, text: &str) -> Result<Vec<u8>, json::ValueError> {
        json::to_stored::<A::Message>(text)
    }
}
