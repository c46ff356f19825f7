//! One of the processes that run the keyed counters.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use libprocess::{Durable, prelude::*};
use libprocess_keyed::{Config, Keyed, Site, SiteConfig};

use super::{NODES, Outcome, PARTITIONS};

pub(super) const ROUND: &str = "keyed_node";
pub(super) const TYPE_NAME: &str = "counter";

/// The process's argument, as JSON.
#[derive(Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) instance: u16,
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) key_file: PathBuf,
    pub(super) directory: PathBuf,
    pub(super) idle_after: Option<Duration>,
}

/// Runs until the process is killed.
pub(super) async fn serve(arguments: &[String]) -> Outcome<Vec<f64>> {
    // A program from `mesos new actors --keyed` has the system's allocator.
    mesos_memory::bypass();
    mesos_keyed::return_large_blocks();
    let settings: Settings = serde_json::from_str(&arguments.concat())?;
    let address = settings.addresses[usize::from(settings.instance)];
    let builder = Node::builder().bind(address.to_string()).cluster_key(settings.key_file);
    let node = builder.threads(1).start().await?;
    node.join(settings.addresses.into_iter().filter(|seed| *seed != address))?;

    let site = SiteConfig::new(settings.instance.into(), NODES.into(), settings.directory);
    let _site = Site::open(&node, site).await.map_err(|exit| exit.to_string())?;
    let mut config = Config::new().partitions(PARTITIONS.into());
    if let Some(idle_after) = settings.idle_after {
        config = config.idle_after(idle_after);
    }
    let _counters = Keyed::<Counter>::start_with(&node, TYPE_NAME, (), config).await.map_err(|exit| exit.to_string())?;
    std::future::pending().await
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Add(pub(super) u64, pub(super) Reply<u64>);

impl Wire for Add {
    const NAME: &'static str = "bench.keyed.add";
    const VERSION: u16 = 1;
}

#[derive(Debug, Serialize, Deserialize)]
struct Added(u64);

impl Wire for Added {
    const NAME: &'static str = "bench.keyed.added";
    const VERSION: u16 = 1;
}

#[derive(Default)]
struct Counter {
    total: u64,
}

impl Durable for Counter {
    type Event = Added;

    fn apply(&mut self, Added(amount): &Added) {
        self.total += amount;
    }

    fn compact(&self) -> Option<Vec<Added>> {
        Some(vec![Added(self.total)])
    }
}

impl Actor for Counter {
    type Args = ();
    type Message = Add;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Counter::default()).await
    }

    async fn handle(&mut self, Add(amount, reply): Add, ctx: &mut Context<Self>) -> Result<(), Exit> {
        ctx.persist(self, Added(amount)).await?;
        reply.send(self.total);
        Ok(())
    }
}
