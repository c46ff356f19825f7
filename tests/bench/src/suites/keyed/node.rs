//! One of the processes that run the keyed counters.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use libprocess::{Durable, prelude::*};
use libprocess_keyed::{Commit, CommitContext, Config, Keyed, Site, SiteConfig, StreamConfig};
use serde_bytes::ByteBuf;

use super::{NODES, Outcome, PARTITIONS};

pub(super) const ROUND: &str = "keyed_node";
const TYPE_NAMES: [&str; 3] = [TYPE_NAME, "counter-2", "counter-3"];
pub(super) const TYPE_NAME: &str = "counter";

/// With streams, few keys are awake at a time, and not for long. Followers could otherwise reuse the memory that they free.
pub(super) const IDLE_AFTER: Duration = secs(2);
const MAX_ACTIVE: usize = 1024;

/// The process's argument, as JSON.
#[derive(Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) instance: u16,
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) key_file: PathBuf,
    pub(super) directory: PathBuf,
    pub(super) variant: Variant,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Variant {
    pub(super) memory_bytes: Option<u64>,
    /// The bytes that each counter stores with its first increment.
    pub(super) padding: usize,
    pub(super) has_all_types: bool,
    pub(super) has_streams: bool,
    pub(super) partitions: Option<u16>,
}

impl Variant {
    pub(super) fn type_names(self) -> &'static [&'static str] {
        if self.has_all_types { &TYPE_NAMES } else { &[TYPE_NAME] }
    }
}

/// Runs until the process is killed.
pub(super) async fn serve(arguments: &[String]) -> Outcome<Vec<f64>> {
    // A program from `mesos new actors --keyed` has the system's allocator.
    mesos_memory::bypass();
    mesos_keyed::return_large_blocks();
    libprocess::os::limits::raise_open_files()?;
    let settings: Settings = serde_json::from_str(&arguments.concat())?;
    let address = settings.addresses[usize::from(settings.instance)];
    let builder = Node::builder().bind(address.to_string()).cluster_key(settings.key_file);
    let node = builder.threads(1).start().await?;
    node.join(settings.addresses.into_iter().filter(|seed| *seed != address))?;

    let mut site = SiteConfig::new(settings.instance.into(), NODES.into(), settings.directory);
    if let Some(bytes) = settings.variant.memory_bytes {
        site = site.memory_bytes(bytes);
    }
    let _site = Site::open(&node, site).await.map_err(|exit| exit.to_string())?;
    let mut config = Config::new().partitions(settings.variant.partitions.unwrap_or(PARTITIONS).into());
    if settings.variant.has_streams {
        config = config.stream(StreamConfig::<Item>::new()).idle_after(IDLE_AFTER).max_active(MAX_ACTIVE);
    }
    for name in settings.variant.type_names() {
        let started = Keyed::<Counter>::start_with(&node, name, settings.variant.padding, config.clone()).await;
        started.and_then(|counters| counters.accept_json()).map_err(|exit| exit.to_string())?;
    }
    std::future::pending().await
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "bench.keyed.message", version = 1)]
pub(super) enum Message {
    Add(u64, Reply<u64>),
    /// Stores the reply too.
    AddOnce(u64, Reply<u64>),
    Transfer(String, Reply<u64>),
    Credit,
    AddQueued(u64, Reply<u64>),
    Get(Reply<u64>),
    Append(String, Reply<()>),
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "bench.keyed.item", version = 1)]
struct Item(String);

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "bench.keyed.added", version = 1)]
struct Added(u64, ByteBuf);

struct Counter {
    total: u64,
    padding: usize,
}

impl Durable for Counter {
    type Event = Added;

    fn apply(&mut self, Added(amount, _): &Added) {
        self.total += amount;
    }

    fn compact(&self) -> Option<Vec<Added>> {
        Some(vec![Added(self.total, vec![0; self.padding].into())])
    }
}

impl Actor for Counter {
    type Args = usize;
    type Message = Message;

    async fn start(padding: usize, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Counter { total: 0, padding }).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let padding = if self.total == 0 { self.padding } else { 0 };
        let added = |amount| Added(amount, vec![0; padding].into());
        let commit = match message {
            Message::Add(amount, reply) => {
                ctx.persist(self, added(amount)).await?;
                reply.send(self.total);
                return Ok(());
            }
            Message::AddOnce(amount, reply) => Commit::new().event(added(amount)).reply(reply, self.total + amount),
            Message::Transfer(to, reply) => {
                Commit::new().event(added(1)).send(TYPE_NAME, to, Message::Credit).reply(reply, self.total + 1)
            }
            Message::Credit => Commit::new().event(added(1)),
            Message::AddQueued(amount, reply) => Commit::queued().event(added(amount)).reply(reply, self.total + amount),
            Message::Append(text, reply) => Commit::queued().append(Item(text)).reply(reply, ()),
            Message::Get(reply) => {
                reply.send(self.total);
                return Ok(());
            }
        };
        Ok(ctx.commit(self, commit).await?)
    }
}
